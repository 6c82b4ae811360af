//! The client commands against a broker of the same binary, as a shell runs them.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

mod access;
mod application_test;
mod balancing;
mod conveniences;
mod elections;
mod faults;
mod groups;
mod handovers;
mod healing;
mod ineffective_acls;
mod inspection;
mod kafka_tools;
mod kafka_volumes;
mod lifecycle;
mod link_cutovers;
mod link_protection;
mod linking;
mod operator;
mod saved_files;
mod schema_cli;
mod scripting;
mod share_groups;
mod slow_broker;
mod tenants;
mod transactions;

use std::{
    io::{self, BufRead as _, BufReader},
    net::TcpListener,
    process::{Command, Stdio},
};

use seedlog_core::batch::BatchHeader;
use seedlog_test_support::{
    paths::temp_dir,
    running,
    shell::{Broker, column, command, errors, numbers, run},
};

#[test]
fn keys_headers_offsets_and_times_are_printed_as_kafka_prints_them() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    broker.ok(
        "produce -t t --key-separator : -H a=1 -H b=2",
        b"k:v:w\n:\n",
    );
    let line = "consume -t t -p 0 -o 0 -n 2 --print-key --print-headers --print-offset \
                --print-partition";
    assert_eq!(
        broker.ok(line, b""),
        "Partition:0\tOffset:0\ta:1,b:2\tk\tv:w\nPartition:0\tOffset:1\ta:1,b:2\t\t\n"
    );
    let time = broker.ok("consume -t t -p 0 -o 1 -n 1 --print-timestamp", b"");
    let time = time.strip_prefix("CreateTime:").unwrap();
    let (millis, _) = time.split_once('\t').unwrap();
    let line = format!("consume -t t --timestamp {millis} -e");
    assert!(!broker.ok(&line, b"").is_empty());
    let line = "consume -t t --timestamp 99999999999999 -e";
    assert_eq!(broker.ok(line, b""), "", "no record is that young");
}

#[test]
fn unacknowledged_lines_have_left_when_the_command_ends() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    let input = numbers(100_000);
    broker.ok("produce -t t --acks 0", input.as_bytes());
    // The broker reads them after the command has ended.
    let line = "consume -t t --from-beginning -n 100000";
    assert!(broker.ok(line, b"") == input, "lines are missing");
}

#[test]
fn command_errors_suggest_a_fix() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 2", b"");
    let cases: [(&str, &[u8], i32, &str); 7] = [
        ("consume -t none", b"", 1, "seedlog topic create none"),
        ("consume -t t -p 5", b"", 1, "it has 2, numbered from 0"),
        ("consume -t t -p 0 -o 9", b"", 1, "does not hold"),
        ("consume -t t -o 9", b"", 2, "--partition"),
        ("topic create a/b", b"", 1, "INVALID_TOPIC_EXCEPTION"),
        ("topic create x --config a=b", b"", 1, "INVALID_CONFIG"),
        ("produce -t t --key-separator :", b"a:b\nc\n", 1, "line 2"),
    ];
    for (line, input, expected, part) in cases {
        let (code, text) = broker.fails(line, input);
        assert_eq!(code, expected, "{line}: {text}");
        assert!(text.contains(part), "{line}: {text}");
    }
    let before = broker.ok("consume -t t --from-beginning -e --print-key", b"");
    assert_eq!(before, "a\tb\n", "what came before the bad line was sent");
}

#[test]
fn reading_ends_when_nothing_comes_for_as_long_as_the_timeout() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    broker.ok("produce -t t", b"one\ntwo\n");
    let line = "consume -t t --from-beginning --timeout-ms 5000";
    assert_eq!(broker.ok(line, b""), "one\ntwo\n");
}

#[test]
fn closed_output_does_not_change_the_exit_status() {
    let unread = || {
        let (_, writer) = io::pipe().unwrap();
        Stdio::from(writer)
    };
    let broker = Broker::start();
    let create = || command(&broker.address, "topic create t --partitions 1");
    let created = create().stdout(unread()).status().unwrap();
    assert_eq!(created.code(), Some(0));
    assert_eq!(broker.ok("topic list", b""), "t\n");
    let rejected = create().stderr(unread()).status().unwrap();
    assert_eq!(rejected.code(), Some(1), "it exists already");
}

#[test]
fn unresponsive_broker_is_reported_within_the_timeout() {
    let output = Command::new(env!("CARGO_BIN_EXE_seedlog"))
        .args(["topic", "list", "-b", "127.0.0.1:1", "--timeout-ms", "300"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = errors(&output);
    assert!(
        text.contains("seedlog dev") && text.contains("refused"),
        "{text}"
    );
}

#[test]
fn silent_address_in_the_list_fails_no_command() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    // The kernel accepts connections, but no response is ever sent.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = listener.local_addr().unwrap();
    let lists = [
        format!("{silent},{}", broker.address),
        format!("{},{silent}", broker.address),
    ];
    let lines = [
        "cluster status",
        "topic list",
        "produce -t t",
        "consume -t t --from-beginning -e",
    ];
    // Each command picks its first bootstrap server at random.
    for list in lists.iter().cycle().take(4) {
        for line in lines {
            let output = run(list, &format!("{line} --timeout-ms 5000"), b"line\n");
            assert!(output.status.success(), "{line}: {}", errors(&output));
        }
    }
}

#[test]
fn reading_fails_when_the_topic_is_deleted_even_if_another_one_takes_its_name() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    broker.ok("produce -t t", b"one\n");
    let line = "consume -t t --from-beginning --timeout-ms 30000";
    let mut process = command(&broker.address, line).spawn().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap());
    let mut read = String::new();
    lines.read_line(&mut read).unwrap();
    assert_eq!(read, "one\n");
    broker.ok("topic delete t", b"");
    broker.ok("topic create t --partitions 1", b"");
    let output = process.wait_with_output().unwrap();
    let text = errors(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("topic \"t\" was deleted"), "{text}");
}

#[test]
fn produce_is_idempotent_where_acks_allow() {
    let broker = Broker::start();
    for (topic, flags, expected) in [
        ("a", "", true),
        ("b", " --acks 1", false),
        ("c", " --no-idempotence", false),
    ] {
        broker.ok(&format!("produce -t {topic} -p 0{flags}"), b"x\n");
        let segment =
            std::fs::read(broker.data.path().join(format!("{topic}-0/{:020}.log", 0))).unwrap();
        assert_eq!(
            BatchHeader::read(&segment).unwrap().has_producer_id(),
            expected,
            "{flags}"
        );
    }
}

#[test]
fn new_cluster_has_every_feature_at_its_highest_level() {
    let broker = Broker::start();
    let table = broker.ok("cluster features", b"");
    assert!(column(&table, "FEATURE").contains(&"seedlog.metadata.version"));
    assert!(table.lines().any(|it| it.split_whitespace().eq([
        "1",
        "metadata.version",
        "33-33",
        "33"
    ])));
    for (supported, finalized) in column(&table, "SUPPORTED")
        .iter()
        .zip(column(&table, "FINALIZED"))
    {
        assert_eq!(supported.split_once('-').unwrap().1, finalized);
    }
    assert_eq!(
        broker.ok("cluster upgrade", b""),
        "All features are at their highest level.\n"
    );
}
