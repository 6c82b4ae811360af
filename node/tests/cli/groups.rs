//! `seedlog consume --group` and `seedlog group`.

use std::{fs::File, thread, time::Duration};

use rustix::process::Signal;
use seedlog_core::protocol::{KafkaString, messages::ConsumerGroupHeartbeatRequestData};
use seedlog_test_support::{
    raw::Connection,
    shell::{column, filled, numbers},
};

use crate::{
    Broker, command, run,
    running::{Running, wait_until},
};

fn described(broker: &Broker, name: &str) -> String {
    column(&broker.ok("group describe g", b""), name).join(" ")
}

fn await_members(broker: &Broker, count: usize) {
    wait_until("the group is stable", || {
        let output = run(&broker.address, "group describe g", b"");
        String::from_utf8_lossy(&output.stdout)
            .contains(&format!("Stable  Assignor: range  Members: {count}"))
    });
}

#[test]
fn group_that_starts_at_the_end_skips_nothing_produced_afterwards() {
    let broker = filled(3);
    assert_eq!(broker.ok("consume -t t -g g -e", b""), "");
    broker.ok("produce -t t", b"later\n");
    assert_eq!(broker.ok("consume -t t -g g -e", b""), "later\n");
}

#[test]
fn members_share_several_topics_and_leave_on_a_signal() {
    let broker = Broker::start();
    broker.ok("topic create a b --partitions 2", b"");
    let produce = || {
        for target in ["a -p 0", "a -p 1", "b -p 0", "b -p 1"] {
            broker.ok(&format!("produce -t {target}"), b"x\n");
        }
    };
    let line = "consume -t a,b --from-beginning --print-topic --print-partition --print-offset";
    // Longer than the test waits: only LeaveGroup hands the partitions over in time.
    let start = || {
        Running::start(
            &broker.address,
            &format!("{line} -g g --session-timeout-ms 200000"),
        )
    };
    let (mut first, mut second) = (start(), start());
    let outputs = [first.lines(), second.lines()];
    await_members(&broker, 2);
    produce();
    let mut read = outputs[0].take(2) + &outputs[1].take(2);
    let members = broker.ok("group describe g --members", b"");
    assert!(
        members.contains("a-0,b-0") && members.contains("a-1,b-1"),
        "{members}"
    );
    for line in [
        "group delete g",
        "group reset-offsets g -t a --to-earliest --execute",
    ] {
        let (status, text) = broker.fails(line, b"");
        assert!(status == 1 && text.contains("has active members"), "{text}");
    }
    assert_eq!(first.stop(Signal::TERM), Some(143));
    produce();
    read += &outputs[1].take(4);
    assert_eq!(second.stop(Signal::INT), Some(130));
    let sorted = |text: &str| {
        text.lines()
            .map(str::to_owned)
            .collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(sorted(&read).len(), 8);
    assert_eq!(
        sorted(&read),
        sorted(&broker.ok(&format!("{line} -e"), b""))
    );
    assert_eq!(described(&broker, "LAG"), "0 0 0 0");
    broker.ok("group delete g", b"");
}

#[test]
fn blocked_output_keeps_the_session_and_commits_no_unwritten_record() {
    let broker = filled(300_000);
    let mut member = Running::start(
        &broker.address,
        "consume -t t -g g --from-beginning --session-timeout-ms 6000",
    );
    await_members(&broker, 1);
    let id = described(&broker, "CONSUMER-ID");
    thread::sleep(Duration::from_secs(7));
    assert_eq!(described(&broker, "CONSUMER-ID"), id);
    assert_eq!(member.stop(Signal::TERM), Some(143));
    let written = member.lines().rest().len();
    let committed: usize = described(&broker, "CURRENT-OFFSET").parse().unwrap();
    assert!(
        0 < committed && committed <= written && written < 300_000,
        "{committed} of {written}"
    );
}

#[test]
fn failed_write_commits_nothing() {
    let broker = filled(3);
    let line = "consume -t t -g g --from-beginning -e";
    let full = File::options().write(true).open("/dev/full").unwrap();
    let output = command(&broker.address, line)
        .stdout(full)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(broker.ok(line, b""), "1\n2\n3\n");
}

#[test]
fn output_that_is_not_open_for_writing_commits_nothing() {
    let broker = filled(3);
    let line = "consume -t t -g g --from-beginning -e";
    let read_only = File::open("/dev/null").unwrap();
    let output = command(&broker.address, line).stdout(read_only).output();
    assert_eq!(output.unwrap().status.code(), Some(1));
    assert_eq!(broker.ok(line, b""), numbers(3));
}

#[test]
fn offset_below_the_log_start_resumes_at_the_start() {
    let broker = filled(6);
    assert_eq!(
        broker.ok("consume t -g g --from-beginning -n 2", b""),
        "1\n2\n"
    );
    broker.ok("topic trim t -p 0 --before-offset 3", b"");
    assert_eq!(broker.ok("consume t -g g -e", b""), "4\n5\n6\n");
}

#[test]
fn added_partition_is_read_from_its_start() {
    let broker = filled(3);
    assert_eq!(broker.ok("consume t -g g -e", b""), "");
    broker.ok("topic alter t --partitions 2", b"");
    broker.ok("produce t -p 1", b"new\n");
    assert_eq!(broker.ok("consume t -g g -e", b""), "new\n");
}

#[test]
#[cfg(target_os = "linux")]
fn reader_that_closes_the_pipe_leaves_the_other_records_to_the_group() {
    use std::io::{BufRead as _, BufReader};

    let broker = filled(1_000);
    broker.ok(
        "group reset-offsets s --share -t t --to-earliest --execute",
        b"",
    );
    // As `head` does, it takes whatever the pipe has, and discards the surplus.
    let head = |line: &str, count: usize| {
        let mut member = command(&broker.address, line).spawn().unwrap();
        let lines = BufReader::new(member.stdout.take().unwrap()).lines();
        assert_eq!(lines.take(count).count(), count);
        assert!(member.wait().unwrap().success());
    };

    head("consume t -g g --from-beginning -e", 1);
    assert_eq!(described(&broker, "CURRENT-OFFSET"), "1");
    head("consume t -g g", 10);
    assert_eq!(broker.ok("consume t -g g -n 1", b""), "12\n");

    head("consume t --share-group s -n 100", 1);
    assert_eq!(
        column(&broker.ok("group describe s", b""), "START-OFFSET"),
        ["0"]
    );
}

#[test]
fn reader_that_waits_for_the_exit_gets_every_record() {
    let broker = filled(100);
    let line = "consume t -g g --from-beginning -e";
    let mut member = command(&broker.address, line).spawn().unwrap();
    assert!(member.wait().unwrap().success());
    assert_eq!(
        member.wait_with_output().unwrap().stdout,
        numbers(100).as_bytes()
    );
    assert_eq!(described(&broker, "CURRENT-OFFSET"), "100");
}

#[test]
fn offsets_are_reset_only_with_execute_and_stay_within_the_log() {
    let broker = filled(10);
    broker.ok("group reset-offsets g -t t:0 --to-offset 4 --execute", b"");
    let mut current = "4";
    for (target, expected) in [
        ("--shift-by -3", "1"),
        ("--shift-by 9223372036854775807", "10"),
        ("--to-earliest", "0"),
        ("--to-latest", "10"),
        ("--to-timestamp 1", "0"),
        ("--to-timestamp 99999999999999", "10"),
        ("--shift-by -99", "0"),
        ("--to-offset 99", "10"),
    ] {
        let line = format!("group reset-offsets g --all-topics {target}");
        assert_eq!(
            column(&broker.ok(&line, b""), "NEW-OFFSET"),
            [expected],
            "{target}"
        );
        assert_eq!(
            column(&broker.ok(&format!("{line} --execute"), b""), "OLD-OFFSET"),
            [current],
            "{target}"
        );
        current = expected;
    }
    assert_eq!(described(&broker, "CURRENT-OFFSET"), current);
}

#[test]
fn kip_848_group_is_listed_and_described_with_its_lag() {
    let broker = filled(5);
    broker.ok("group reset-offsets g -t t --to-offset 1 --execute", b"");
    let join = ConsumerGroupHeartbeatRequestData {
        group_id: KafkaString::from_static("g"),
        member_id: KafkaString::from_static("member\n1"),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![KafkaString::from_static("t")]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let mut connection = Connection::open(broker.address.parse().unwrap()).unwrap();
    assert_eq!(connection.call(1, &join).unwrap().error_code, 0);
    assert_eq!(
        column(&broker.ok("group list -l", b""), "TYPE"),
        ["consumer"]
    );
    assert_eq!(described(&broker, "LAG"), "4");
    assert_eq!(described(&broker, "CONSUMER-ID"), "member\\n1");
}

#[test]
fn names_cannot_control_the_terminal() {
    let broker = filled(1);
    let (name, escaped) = ("ä\n\x1b[2J", "ä\\n\\u{1b}[2J");
    broker.ok(&format!("consume -t t -e -g {name}"), b"");
    for text in [
        broker.ok("group list", b""),
        broker.ok("group list -l", b""),
        broker.ok("group describe", b""),
        broker.ok(&format!("group delete {name}"), b""),
        broker.fails(&format!("group describe {name}"), b"").1,
        broker.fails(&format!("topic create {name}"), b"").1,
    ] {
        assert!(text.contains(escaped) && !text.contains('\x1b'), "{text:?}");
    }
}

#[test]
fn group_errors_name_the_cause() {
    let broker = filled(1);
    let too_long = format!("consume -t t -g {}", "g".repeat(40_000));
    for (line, expected, part) in [
        ("group describe none", 1, "does not exist"),
        ("group delete none", 1, "does not exist"),
        ("group delete", 2, "GROUP"),
        ("group reset-offsets g -t t", 2, "--to-earliest"),
        (
            "group reset-offsets g --all-topics --to-latest",
            1,
            "does not exist",
        ),
        (
            "group reset-offsets g -t t:7 --to-latest",
            1,
            "no partition 7",
        ),
        (
            "group reset-offsets g -t t --shift-by 1",
            1,
            "no committed offset",
        ),
        ("consume -t t -t none -g g", 1, "topic create none"),
        ("consume -t t -g g -p 0", 2, "--partition"),
        (
            "consume -t t -g g --session-timeout-ms 1",
            1,
            "group.min.session",
        ),
        (&too_long, 1, "32767 bytes"),
    ] {
        let (status, text) = broker.fails(line, b"");
        assert!(
            status == expected && text.contains(part),
            "{line}: {status}: {text}"
        );
    }
}
