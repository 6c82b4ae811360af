//! `kafka-console-share-consumer` and `kafka-share-groups`.

use seedlog_test_support::application::{Applications, Running, wait_until};

use crate::{kafka_parity::Subject, raw::Connection};

const SETTINGS: &str = "share.coordinator.state.topic.num.partitions=1\n\
    group.share.min.heartbeat.interval.ms=500\ngroup.share.heartbeat.interval.ms=500\n";

struct Tools {
    applications: Applications,
    is_kafka: bool,
}

impl Tools {
    fn consumer(&self, options: &str) -> Running {
        let arguments = format!("--topic t --group g {options}");
        self.applications
            .tool("consumer.ConsoleShareConsumer", &arguments)
    }

    fn groups(&self, arguments: &str) -> String {
        let mut tool = self
            .applications
            .tool("consumer.group.ShareGroupCommand", arguments);
        tool.finish()
    }

    /// Waits until the table that a command prints has these values in these columns.
    #[track_caller]
    fn shows(&self, arguments: &str, columns: &[&str], expected: &[&str]) {
        wait_until(&format!("{arguments} to show {expected:?}"), || {
            table(&self.groups(arguments), columns) == expected
        });
    }

    /// Kafka stores a new start offset only with the next acknowledgement, so only its lag is exact.
    #[track_caller]
    fn has_offset(&self, start: i64, lag: i64) {
        let (columns, row): (&[&str], _) = if self.is_kafka {
            (&["TOPIC", "LAG"], format!("t {lag}"))
        } else {
            (
                &["TOPIC", "START-OFFSET", "LAG"],
                format!("t {start} {lag}"),
            )
        };
        self.shows("--describe --offsets --group g", columns, &[&row]);
    }

    #[track_caller]
    fn reset(&self, target: &str, expected: &str) {
        let output = self.groups(&format!("--reset-offsets --group g --topic t {target}"));
        assert_eq!(table(&output, &["NEW-OFFSET"]), [expected], "{output}");
    }
}

/// The rows of the table in `output`, each reduced to some columns.
fn table(output: &str, columns: &[&str]) -> Vec<String> {
    let mut rows = output
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|row| !row.is_empty());
    let header = rows.find(|row| row[0] == "GROUP").unwrap_or_default();
    let reduce = |row: Vec<&str>| {
        let cells = header.iter().zip(row);
        let wanted = cells.filter_map(|(name, cell)| columns.contains(name).then_some(cell));
        wanted.collect::<Vec<_>>().join(" ")
    };
    rows.map(reduce).collect()
}

pub(crate) fn consume_and_administer(subject: &Subject) -> String {
    let site = subject.node(SETTINGS);
    let _broker = subject.start(&site);
    let mut producer = Connection::to(site.address());
    producer.await_topic("t");
    let tools = Tools {
        applications: subject.applications(site.address()),
        is_kafka: subject.is_kafka(),
    };
    let mut append = |value: &str| producer.append("t", value.as_bytes()).expect("a response");
    for value in ["a", "b", "c"] {
        append(value);
    }

    tools.reset("--to-earliest --execute", "0");
    tools.has_offset(0, 3);
    let mut consumer = tools.consumer("--formatter-property print.delivery=true");
    wait_until("three records", || consumer.output().lines().count() >= 3);
    assert_eq!(
        consumer.output(),
        "Delivery:1\ta\nDelivery:1\tb\nDelivery:1\tc\n"
    );
    while_active(&tools);
    consumer.stop();
    tools.shows("--list --state", &["GROUP", "STATE"], &["g Empty"]);

    append("d");
    tools.has_offset(3, 1);
    let released = tools
        .consumer("--release --max-messages 2 --formatter-property print.delivery=true")
        .finish();
    assert_eq!(released, "Delivery:1\td\nDelivery:2\td\n");
    assert_eq!(tools.consumer("--reject --max-messages 1").finish(), "d\n");
    tools.has_offset(4, 0);

    tools.reset("--to-earliest --dry-run", "0");
    tools.has_offset(4, 0);
    tools.reset("--to-earliest --execute", "0");
    assert_eq!(tools.consumer("--max-messages 4").finish(), "a\nb\nc\nd\n");
    deletion(&tools);
    "accept, release and reject; list, describe, reset and delete".to_owned()
}

fn while_active(tools: &Tools) {
    assert_eq!(tools.groups("--list"), "g\n");
    tools.has_offset(3, 0);
    tools.shows(
        "--describe --members --group g",
        &["CLIENT-ID", "#PARTITIONS", "ASSIGNMENT"],
        &["console-share-consumer 1 t:0"],
    );
    // The coordinator's column has a space in its name and in its value.
    tools.shows(
        "--describe --state --group g",
        &["(ID)", "STATE", "#MEMBERS"],
        &["(1) Stable 1"],
    );
    let output = tools.groups("--delete --group g");
    assert!(output.contains("not EMPTY"), "{output}");
}

fn deletion(tools: &Tools) {
    tools.shows("--list --state", &["GROUP", "STATE"], &["g Empty"]);
    let output = tools.groups("--delete-offsets --group g --topic t");
    assert!(output.contains("Successful"), "{output}");
    let output = tools.groups("--describe --offsets --group g");
    assert!(output.contains("has no offset information"), "{output}");
    let output = tools.groups("--delete --group g");
    assert!(output.contains("was successful"), "{output}");
    assert_eq!(tools.groups("--list"), "");
}
