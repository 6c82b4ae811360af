//! Runs the lines of `cases` and `inputs` with Kafka's tools and with ours, against a Seedlog cluster, and compares their output, exit
//! status and effect. It also checks that each flag in Kafka's help is compared, or rejected with a reason.
//!
//! Run it with `cargo test --test kafka_tools [-- cases|inputs|flags]`. `SEEDLOG_BIN` overrides the binary under test.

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
use seedlog_test_support::{broker::Process, paths, trio::Trio};

use self::oracle::{Kafka, Outcome, TOOLS, our_command, run_ours};

/// Each file runs on a cluster of its own.
const FILES: [&str; 2] = ["cases", "inputs"];
/// The standard input of the tools, until a line writes the file `stdin`.
const INPUT: &str = "a:1\nb:NULL\n";
/// The values of `$WHO`, equally long so that columns are too.
const NAMES: [&str; 2] = ["theirs", "ourown"];
const SETTINGS: &str = "broker.rack=rack$ID\nauto.leader.rebalance.enable=false\nseedlog.balance.auto.enable=false\n\
    group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=3\nsuper.users=User:ANONYMOUS\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn main() -> ExitCode {
    let selected = Vec::from_iter(std::env::args().skip(1));
    let is_selected = |name: &str| selected.is_empty() || selected.iter().any(|it| it == name);
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("kafka-tools");
    fs::create_dir_all(&work).unwrap();
    let mut kafka = Kafka::start(&work.join("kafka-tools.log"));
    let (mut compared, mut problems) = (0, Vec::new());
    if is_selected("flags") {
        problems = uncovered_flags(&kafka);
        problems.iter().for_each(|it| println!("{it}\n"));
    }
    for text in FILES.into_iter().filter(|it| is_selected(it)).map(lines_of) {
        let mut trio = Trio::with(&work, 9_000, None, SETTINGS);
        trio.start(&[1, 2, 3]);
        fs::write(work.join("stdin"), INPUT).unwrap();
        let mut run = Run {
            trio,
            kafka: &mut kafka,
            work: &work,
            members: Vec::new(),
            effect: None,
        };
        for line in text
            .lines()
            .filter(|it| !it.is_empty() && !it.starts_with('#'))
        {
            if !run.prepare(line) {
                compared += 1;
                problems.extend(run.compare(line).inspect(|it| println!("{it}\n")));
            }
        }
    }
    assert!(
        compared > 0 || is_selected("flags"),
        "{selected:?} selects nothing"
    );
    println!(
        "{compared} command lines compared, {} problems",
        problems.len()
    );
    ExitCode::from(u8::from(!problems.is_empty()))
}

/// Reads a file at run time, so that a changed case needs no build.
fn lines_of(name: &str) -> String {
    fs::read_to_string(
        paths::workspace()
            .join("node/tests/stages/kafka_tools")
            .join(name),
    )
    .unwrap()
}

fn uncovered_flags(kafka: &Kafka) -> Vec<String> {
    let has = |text: &str, flag: &str| text.split([' ', ',', ':', '|', '=']).any(|it| it == flag);
    let all = FILES
        .map(lines_of)
        .concat()
        .replace("@C", "--bootstrap-controller")
        .replace('@', "--bootstrap-server");
    let mut problems = Vec::new();
    for (tool, _) in TOOLS {
        let (flags, help) = (
            kafka.flags(tool),
            run_ours(&format!("{tool} --help"), Path::new("/dev/null"))
                .0
                .output,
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
    kafka: &'a mut Kafka,
    work: &'a Path,
    /// Consumers that run until the end.
    members: Vec<Process>,
    /// The command that shows what a tool has changed.
    effect: Option<String>,
}

impl Run<'_> {
    fn ours(&self, line: &str) -> (Outcome, String) {
        run_ours(line, &self.work.join("stdin"))
    }

    fn expand(&self, line: &str, who: &str) -> String {
        let node = self.work.join("node-1");
        let settings = fs::read_to_string(node.join("server.properties")).unwrap();
        let controller = settings
            .split("voters=1@")
            .nth(1)
            .and_then(|it| it.split(',').next())
            .unwrap();
        let described = |pattern: &str, command: &str| {
            let output = self.ours(&self.expand(command, who)).0.output;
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
        if verb == "effect" {
            self.effect = Some(rest.to_owned()).filter(|it| it != "none");
            return true;
        }
        let names = &NAMES[..if line.contains("$WHO") { 2 } else { 1 }];
        for who in names.iter().filter(|_| !verb.starts_with(['k', '['])) {
            let rest = self.expand(rest, who);
            match verb {
                "do" => {
                    let (outcome, errors) = self.ours(&rest);
                    assert_eq!(outcome.status, 0, "{rest}: {errors}");
                }
                "write" => {
                    let (name, text) = rest.split_once(' ').unwrap();
                    fs::write(self.work.join(name), unescaped(text)).unwrap();
                }
                "await" => {
                    let (pattern, command) = rest.split_once(' ').unwrap();
                    let pattern = Regex::new(pattern).unwrap();
                    self.trio.wait_for(&rest, || {
                        pattern.is_match(&self.ours(command).0.output).then_some(())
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
        let mut patterns = command.split(" ~ ");
        let command = patterns.next().unwrap();
        let (mut theirs, their_errors) = self
            .kafka
            .run(&self.expand(command, NAMES[0]), &self.work.join("stdin"));
        let (mut ours, errors) = self.ours(&self.expand(command, NAMES[1]));
        let renamed = |text: &str| match command.contains("$WHO") {
            true => text.replace(NAMES[0], NAMES[1]),
            false => text.to_owned(),
        };
        theirs.output = renamed(&theirs.output);
        let their_errors = renamed(&their_errors);
        let effects = self
            .effect
            .as_ref()
            .map(|it| NAMES.map(|who| self.ours(&self.expand(it, who))));
        let effects = effects.map_or_else(Default::default, |effects| {
            effects.map(|(outcome, errors)| {
                assert_eq!(outcome.status, 0, "{errors}");
                renamed(&outcome.output)
            })
        });
        let says_the_same = patterns.all(|pattern| {
            let pattern = Regex::new(pattern).unwrap();
            let found = [&their_errors, &errors]
                .map(|text| Vec::from_iter(pattern.find_iter(text).map(|it| it.as_str())));
            found[0].first().is_some_and(|it| found[1].contains(it))
        });
        let shown = format!(
            "{line}\nKafka's, status {}:\n{:.2000}{their_errors:.700}\nours, status {}:\n{:.2000}{errors:.700}\neffects:\n{:.700}\n{:.700}",
            theirs.status, theirs.output, ours.status, ours.output, effects[0], effects[1]
        );
        // Two equal failures must not pass for a comparison.
        let is_expected = (ours.status != 0)
            == tags
                .split(' ')
                .any(|it| matches!(it, "fails" | "untrue" | "usage" | "refused"));
        for tag in tags.split_terminator(' ') {
            allow(tag, &mut theirs, &mut ours);
        }
        (theirs != ours || !is_expected || !says_the_same || effects[0] != effects[1])
            .then_some(shown)
    }
}

/// Expands `\n`, `\r`, `\t`, the byte `\xHH`, and `\*N;`, which is N letters.
fn unescaped(text: &str) -> Vec<u8> {
    let (mut bytes, mut start) = (Vec::new(), 0);
    for found in Regex::new(r"\\(?:[nrt]|x..|\*\d+;)")
        .unwrap()
        .find_iter(text)
    {
        bytes.extend(text[start..found.start()].bytes());
        start = found.end();
        match found.as_str()[1..].split_at(1) {
            ("n", _) => bytes.push(b'\n'),
            ("r", _) => bytes.push(b'\r'),
            ("t", _) => bytes.push(b'\t'),
            ("x", digits) => bytes.push(u8::from_str_radix(digits, 16).unwrap()),
            (_, count) => bytes.extend(vec![b'x'; count.trim_end_matches(';').parse().unwrap()]),
        }
    }
    bytes.extend(text[start..].bytes());
    bytes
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
        "refused" => theirs.status = 2,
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
