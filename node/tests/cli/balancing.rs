//! Cordoned brokers, and a rebalance by bytes.

use std::{io::Write as _, process::Stdio, thread, time::Duration};

use seedlog_test_support::{
    paths::temp_dir,
    trio::{Trio, metadata_of},
};
use serde_json::Value;

use crate::{command, errors, run};

const BUSY_BYTES: u64 = 5_000_000;

fn seedlog(trio: &Trio, line: &str, input: &[u8]) -> String {
    let output = run(&trio.addresses()[0].to_string(), line, input);
    assert!(output.status.success(), "{line}: {}", errors(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn refusal(trio: &Trio, line: &str) -> String {
    let output = run(&trio.addresses()[0].to_string(), line, b"");
    assert!(!output.status.success(), "{line}");
    errors(&output)
}

/// Returns the number of busy partitions that each broker's bytes amount to, sorted.
fn busy_replicas(trio: &Trio) -> Vec<u64> {
    let status: Value = serde_json::from_str(&seedlog(trio, "cluster status --json", b"")).unwrap();
    let disks = status["disks"].as_array().unwrap().iter();
    let mut counts =
        Vec::from_iter(disks.map(|it| it["replica_bytes"].as_u64().unwrap() / BUSY_BYTES));
    counts.sort_unstable();
    counts
}

fn replicas(trio: &Trio, topic: &str, count: usize) -> Vec<(i32, Vec<i32>)> {
    let partitions = trio.wait_for("the topic", || {
        let partitions = metadata_of(topic, trio.addresses()[0]).ok()?.partitions;
        (partitions.len() == count).then_some(partitions)
    });
    Vec::from_iter(
        partitions
            .into_iter()
            .map(|(index, it)| (index, it.replicas)),
    )
}

#[test]
fn rebalance_evens_out_four_busy_partitions_that_share_two_brokers() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 9_000, None, "");
    trio.start(&[1, 2, 3]);
    seedlog(
        &trio,
        "topic create t --partitions 12 --replication-factor 2",
        b"",
    );
    for index in 0..12 {
        let replicas = ["1,2", "2,3", "3,1"][index % 3];
        seedlog(
            &trio,
            &format!("topic reassign t -p {index} --replicas {replicas}"),
            b"",
        );
    }
    let records = format!("{}\n", "x".repeat(999)).repeat(BUSY_BYTES as usize / 1_000);
    for index in [0, 3, 6, 9] {
        seedlog(
            &trio,
            &format!("produce -t t -p {index}"),
            records.as_bytes(),
        );
    }
    trio.wait_for("the disks in the status", || {
        (busy_replicas(&trio) == [0, 4, 4]).then_some(())
    });
    let plan = seedlog(&trio, "cluster rebalance --include-manual --dry-run", b"");
    assert!(
        plan.contains("BEFORE") && plan.contains("20.") && plan.contains("15."),
        "{plan}"
    );

    let mut producer = command(&trio.addresses()[0].to_string(), "produce -t t");
    let mut producer = producer
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut input, mut sent) = (producer.stdin.take().unwrap(), 0);
    thread::scope(|scope| {
        let rebalance = scope.spawn(|| seedlog(&trio, "cluster rebalance --include-manual", b""));
        while !rebalance.is_finished() {
            writeln!(input, "during").unwrap();
            sent += 1;
            thread::sleep(Duration::from_millis(5));
        }
    });
    drop(input);
    let output = producer.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", errors(&output));

    trio.wait_for("even disks", || {
        (busy_replicas(&trio) == [2, 3, 3]).then_some(())
    });
    let all = Vec::from_iter(
        replicas(&trio, "t", 12)
            .into_iter()
            .flat_map(|(_, ids)| ids),
    );
    assert!(
        (1..=3).all(|id| all.iter().filter(|it| **it == id).count() == 8),
        "{all:?}"
    );
    let values = seedlog(&trio, "consume -t t --from-beginning -e", b"");
    assert_eq!(values.lines().count(), 20_000 + sent);
}

#[test]
fn cordoned_broker_gets_no_new_replica_and_keeps_its_own() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 9_000, None, "");
    trio.site(3).configure("cordoned.log.dirs=*");
    trio.start(&[1, 2, 3]);
    let has_broker_3 = |topic: &str| {
        replicas(&trio, topic, 12)
            .iter()
            .any(|(_, ids)| ids.contains(&3))
    };

    seedlog(
        &trio,
        "topic create t --partitions 12 --replication-factor 2",
        b"",
    );
    seedlog(&trio, "cluster rebalance", b"");
    assert!(!has_broker_3("t"));
    assert!(seedlog(&trio, "cluster status", b"").contains("Cordoned brokers: 3\n"));
    for line in [
        "topic create wide --replication-factor 3",
        "topic reassign t -p 0 --replicas 1,3",
        "cluster decommission 1",
    ] {
        assert!(refusal(&trio, line).contains("cordoned"), "{line}");
    }

    seedlog(&trio, "config set --broker 3 cordoned.log.dirs=", b"");
    seedlog(&trio, "cluster rebalance", b"");
    trio.wait_for("replicas on broker 3", || has_broker_3("t").then_some(()));

    let wrong = refusal(&trio, "config set --broker 3 cordoned.log.dirs=/elsewhere");
    assert!(wrong.contains("log directory"), "{wrong}");
    seedlog(&trio, "config set --broker 3 cordoned.log.dirs=*", b"");
    seedlog(
        &trio,
        "topic create later --partitions 12 --replication-factor 2",
        b"",
    );
    assert!(has_broker_3("t") && !has_broker_3("later"));
}
