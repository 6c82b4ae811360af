//! Runs the lines of `cases` with Kafka's tools and with ours, against one Seedlog cluster, and compares standard output and exit
//! status. It also checks that each flag in Kafka's help is compared, or rejected with a reason.
//!
//! Run it with `cargo test --test kafka_tools`. `SEEDLOG_BIN` overrides the binary under test.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the test"
)]

mod oracle;

use std::{
    fs,
    path::Path,
    process::{ExitCode, Stdio},
};

use regex_lite::Regex;
use seedlog_test_support::{broker::Process, trio::Trio};

use self::oracle::{Kafka, Outcome, TOOLS, our_command, run_ours};

const CASES: &str = include_str!("cases");
/// The values of `$WHO`, equally long so that columns are too.
const NAMES: [&str; 2] = ["theirs", "ourown"];
const SETTINGS: &str = "broker.rack=rack$ID\nauto.leader.rebalance.enable=false\nseedlog.balance.auto.enable=false\n\
    group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=3\nsuper.users=User:ANONYMOUS\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn main() -> ExitCode {
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("kafka-tools");
    let mut trio = Trio::with(&work, 9_000, None, SETTINGS);
    trio.start(&[1, 2, 3]);
    let kafka = Kafka::start(&work.join("kafka-tools.log"));
    let mut problems = uncovered_flags(&kafka);
    let mut run = Run {
        trio,
        kafka,
        work: &work,
        members: Vec::new(),
    };
    let mut compared = 0;
    for line in CASES
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'))
    {
        if !run.prepare(line) {
            compared += 1;
            problems.extend(run.compare(line));
        }
    }
    problems.iter().for_each(|it| println!("{it}\n"));
    println!(
        "{compared} command lines compared, {} problems",
        problems.len()
    );
    ExitCode::from(u8::from(!problems.is_empty()))
}

fn uncovered_flags(kafka: &Kafka) -> Vec<String> {
    let has = |text: &str, flag: &str| text.split([' ', ',', ':', '|', '=']).any(|it| it == flag);
    let all = CASES
        .replace("@C", "--bootstrap-controller")
        .replace('@', "--bootstrap-server");
    let mut problems = Vec::new();
    for (tool, _) in TOOLS {
        let (flags, help) = (
            kafka.flags(tool),
            run_ours(&format!("{tool} --help")).0.output,
        );
        assert!(flags.len() > 2, "the help of {tool} was not understood");
        for flag in flags
            .iter()
            .filter(|it| !matches!(it.as_str(), "--help" | "--version"))
        {
            let is_rejected = help.lines().any(|it| {
                it.starts_with("Not supported: ") && has(it.rsplit_once(": ").unwrap().0, flag)
            });
            let mut cases = all
                .lines()
                .filter(|it| it.starts_with(['k', '[']) || it.starts_with("# Tested in "));
            if !is_rejected && !cases.any(|it| has(it, tool) && has(it, flag)) {
                problems.push(format!(
                    "{tool} {flag} is neither compared nor rejected with a reason"
                ));
            }
        }
    }
    problems
}

struct Run<'a> {
    trio: Trio,
    kafka: Kafka,
    work: &'a Path,
    /// Consumers that run until the end.
    members: Vec<Process>,
}

impl Run<'_> {
    fn expand(&self, line: &str, who: &str) -> String {
        let node = self.work.join("node-1");
        let settings = fs::read_to_string(node.join("server.properties")).unwrap();
        let controller = settings
            .split("voters=1@")
            .nth(1)
            .and_then(|it| it.split(',').next())
            .unwrap();
        let described = |pattern: &str, command: &str| {
            let output = run_ours(&self.expand(command, who)).0.output;
            Regex::new(pattern).unwrap().captures(&output).unwrap()[1].to_owned()
        };
        let mut line = line.to_owned();
        if line.contains("$ORDERS_ID") {
            line = line.replace(
                "$ORDERS_ID",
                &described(
                    r"TopicId: (\S+)",
                    "kafka-topics @ --describe --topic orders",
                ),
            );
        }
        line.replace("@C", &format!("--bootstrap-controller {controller}"))
            .replace(
                " @",
                &format!(" --bootstrap-server {}", self.trio.addresses()[0]),
            )
            .replace("$DIR", &self.work.display().to_string())
            .replace("$WHO", who)
    }

    /// Runs a line that is no comparison, and returns whether it is one of those.
    fn prepare(&mut self, line: &str) -> bool {
        let (verb, rest) = line.split_once(' ').unwrap();
        let names = &NAMES[..if line.contains("$WHO") { 2 } else { 1 }];
        for who in names.iter().filter(|_| !verb.starts_with(['k', '['])) {
            let rest = self.expand(rest, who);
            match verb {
                "do" => {
                    let (outcome, errors) = run_ours(&rest);
                    assert_eq!(outcome.status, 0, "{rest}: {errors}");
                }
                "write" => {
                    let (name, text) = rest.split_once(' ').unwrap();
                    fs::write(self.work.join(name), text.replace("\\n", "\n")).unwrap();
                }
                "await" => {
                    let (pattern, command) = rest.split_once(' ').unwrap();
                    let pattern = Regex::new(pattern).unwrap();
                    self.trio.wait_for(&rest, || {
                        pattern.is_match(&run_ours(command).0.output).then_some(())
                    });
                }
                "spawn" | "spawn-java" => {
                    let mut command = if verb == "spawn" {
                        our_command(&rest)
                    } else {
                        self.kafka.command(&rest)
                    };
                    self.members.push(Process::spawn(
                        command.stdout(Stdio::null()).stderr(Stdio::null()),
                    ));
                }
                "crash" => self.trio.kill(&[rest.parse().unwrap()]),
                _ => panic!("unknown line {line}"),
            }
        }
        !verb.starts_with(['k', '['])
    }

    fn compare(&mut self, line: &str) -> Option<String> {
        let (tags, command) = line
            .strip_prefix('[')
            .and_then(|it| it.split_once("] "))
            .unwrap_or(("", line));
        let mut theirs = self.kafka.run(&self.expand(command, NAMES[0]));
        let (mut ours, errors) = run_ours(&self.expand(command, NAMES[1]));
        if command.contains("$WHO") {
            theirs.output = theirs.output.replace(NAMES[0], NAMES[1]);
        }
        let shown = format!(
            "{line}\nKafka's, status {}:\n{}\nours, status {}:\n{}{errors}",
            theirs.status, theirs.output, ours.status, ours.output
        );
        // Two equal failures must not pass for a comparison.
        let is_expected = (ours.status != 0)
            == tags
                .split(' ')
                .any(|it| matches!(it, "fails" | "untrue" | "usage"));
        for tag in tags.split_terminator(' ') {
            allow(tag, &mut theirs, &mut ours);
        }
        (theirs != ours || !is_expected).then_some(shown)
    }
}

/// Removes a difference that the head of `cases` explains.
fn allow(tag: &str, theirs: &mut Outcome, ours: &mut Outcome) {
    let replace = |text: &str, pattern: &str, with: &str| {
        Regex::new(pattern)
            .unwrap()
            .replace_all(text, with)
            .into_owned()
    };
    let sorted = |line: &str| {
        let mut items = Vec::from_iter(
            line.split_inclusive([' ', '\t', ',', '{', '}', '[', ']'])
                .map(|it| it.trim_end_matches([' ', ','])),
        );
        items.retain(|it| !it.is_empty());
        items.sort_unstable();
        items.join(" ")
    };
    match tag {
        "fails" => {}
        "untrue" => theirs.status = i32::from(theirs.status == 0),
        "usage" => theirs.status *= 2,
        "notice" => {
            theirs.output = replace(
                &theirs.output,
                r"(?m)^(Option|Warning:) --.* deprecated .*\n",
                "",
            )
        }
        _ => {
            for text in [&mut theirs.output, &mut ours.output] {
                *text = match tag {
                    "lines" | "items" => {
                        let mut lines = Vec::from_iter(text.split('\n').map(|it| {
                            if tag == "items" {
                                sorted(it)
                            } else {
                                it.to_owned()
                            }
                        }));
                        lines.sort();
                        lines.join("\n")
                    }
                    "numbers" => replace(&replace(text, r"-?\d+", "N"), " +\t", "\t"),
                    "ids" => replace(text, r"TopicId: \S+", ""),
                    "text" => String::new(),
                    _ => panic!("unknown tag {tag}"),
                };
            }
        }
    }
}
