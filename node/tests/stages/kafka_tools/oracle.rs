//! Runs a command line with Kafka's tool, or with ours.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use seedlog_test_support::{paths, tools};

/// Each command, and its class. `kafka-server-start` and `cub` have no output to compare.
pub(crate) const TOOLS: [(&str, &str); 15] = [
    ("kafka-acls", "org.apache.kafka.tools.AclCommand"),
    (
        "kafka-broker-api-versions",
        "org.apache.kafka.tools.BrokerApiVersionsCommand",
    ),
    ("kafka-cluster", "org.apache.kafka.tools.ClusterTool"),
    ("kafka-configs", "org.apache.kafka.tools.ConfigCommand"),
    (
        "kafka-console-consumer",
        "org.apache.kafka.tools.consumer.ConsoleConsumer",
    ),
    (
        "kafka-console-producer",
        "org.apache.kafka.tools.ConsoleProducer",
    ),
    (
        "kafka-consumer-groups",
        "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    ),
    (
        "kafka-delete-records",
        "org.apache.kafka.tools.DeleteRecordsCommand",
    ),
    ("kafka-get-offsets", "org.apache.kafka.tools.GetOffsetShell"),
    (
        "kafka-leader-election",
        "org.apache.kafka.tools.LeaderElectionCommand",
    ),
    ("kafka-log-dirs", "org.apache.kafka.tools.LogDirsCommand"),
    (
        "kafka-metadata-quorum",
        "org.apache.kafka.tools.MetadataQuorumCommand",
    ),
    (
        "kafka-reassign-partitions",
        "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    ),
    ("kafka-storage", "kafka.tools.StorageTool"),
    ("kafka-topics", "org.apache.kafka.tools.TopicCommand"),
];

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub status: i32,
    pub output: String,
}

pub(crate) struct Kafka {
    class_path: String,
    runner: Child,
    responses: BufReader<ChildStdout>,
}

impl Kafka {
    pub(crate) fn start(log: &Path) -> Self {
        let (clients, server) = (
            tools::install("client-tools", "clients"),
            tools::install("kafka-jars", "kafka-4.4.0"),
        );
        // The logger of the server's jars must come first, since that of the clients discards everything.
        let class_path = format!(
            "{}/node/tests/stages/kafka_tools:{1}/jars/*:{2}/java:{2}/jars/*",
            paths::workspace().display(),
            server.display(),
            clients.display()
        );
        let mut command = java(&class_path, "KafkaTools");
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(log).unwrap());
        let mut runner = command.spawn().expect("java starts");
        let responses = BufReader::new(runner.stdout.take().unwrap());
        Self {
            class_path,
            runner,
            responses,
        }
    }

    /// Also returns the standard error.
    pub(crate) fn run(&mut self, line: &str, input: &Path) -> (Outcome, String) {
        let mut requests = self.runner.stdin.as_ref().unwrap();
        writeln!(requests, "{} {}", with_class(line), input.display()).unwrap();
        let mut head = String::new();
        self.responses.read_line(&mut head).unwrap();
        let [status, output, errors] = Vec::from_iter(head.split_whitespace())[..] else {
            panic!("Kafka's JVM ended at {line}");
        };
        let [output, errors] = [output, errors].map(|size| {
            let mut text = vec![0; size.parse().unwrap()];
            self.responses.read_exact(&mut text).unwrap();
            String::from_utf8_lossy(&text).into_owned()
        });
        let status = status.parse().unwrap();
        (Outcome { status, output }, errors)
    }

    /// Returns a command that runs a line in a JVM of its own.
    pub(crate) fn command(&self, line: &str) -> Command {
        java(&self.class_path, &with_class(line))
    }

    /// Returns the long flags and the subcommands in a tool's help.
    pub(crate) fn flags(&self, tool: &str) -> BTreeSet<String> {
        let help = |line: &str| {
            let output = self.command(&format!("{line} --help")).output().unwrap();
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        };
        let mut text = help(tool);
        let choices = text
            .lines()
            .find_map(|it| it.strip_prefix("  {")?.strip_suffix('}'));
        let mut names = BTreeSet::from_iter(
            choices
                .into_iter()
                .flat_map(|it| it.split(','))
                .map(str::to_owned),
        );
        text.extend(names.iter().map(|it| help(&format!("{tool} {it}"))));
        // Descriptions mention flags too, but are indented further.
        let starts = text
            .lines()
            .filter_map(|it| it.strip_prefix("  ").unwrap_or(it).split([' ', ',']).next());
        let is_flag = |word: &&str| {
            word.strip_prefix("--")
                .is_some_and(|it| it.starts_with(char::is_alphabetic))
        };
        names.extend(starts.filter(is_flag).map(str::to_owned));
        names
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        let _ = self.runner.kill().and_then(|()| self.runner.wait());
    }
}

fn java(class_path: &str, line: &str) -> Command {
    let mut command = Command::new("java");
    command
        .args([
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            class_path,
        ])
        .args(line.split(' '));
    command
}

fn with_class(line: &str) -> String {
    let (tool, rest) = line.split_once(' ').unwrap();
    let (_, class) = TOOLS
        .iter()
        .find(|it| it.0 == tool)
        .unwrap_or_else(|| panic!("unknown tool {tool}"));
    format!("{class} {rest}")
}

pub(crate) fn our_command(line: &str) -> Command {
    let (mut command, mut words) = (Command::new(paths::binary()), line.split(' '));
    command.arg0(words.next().unwrap()).args(words);
    command
}

/// Also returns the standard error.
pub(crate) fn run_ours(line: &str, input: &Path) -> (Outcome, String) {
    let input = File::open(input).unwrap();
    let ended = our_command(line).stdin(input).output().unwrap();
    let [output, errors] =
        [ended.stdout, ended.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
    let status = ended.status.code().expect("no signal ends a tool");
    (Outcome { status, output }, errors)
}
