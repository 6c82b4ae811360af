//! Rules for topics, and protected topics.

use seedlog_test_support::shell::{Broker, tool};

use crate::errors;

fn assert_violates(broker: &Broker, line: &str, text: &str) {
    let (status, message) = broker.fails(line, b"x\n");
    assert!(
        status == 1 && message.contains("POLICY_VIOLATION") && message.contains(text),
        "{line}: {message}"
    );
}

#[test]
fn rules_apply_to_every_way_of_creating_or_altering_a_topic() {
    let broker = Broker::with(&["--brokers", "3"]);
    broker.ok(
        "topic create old --partitions 9 --replication-factor 1 --config retention.ms=-1",
        b"",
    );
    broker.ok(
        "config set seedlog.topic.rule.min.replication.factor=3 seedlog.topic.rule.min.insync.replicas=2 \
         seedlog.topic.rule.max.partitions=4 seedlog.topic.rule.max.retention.ms=86400000",
        b"",
    );
    let good = "--config retention.ms=1000 --config min.insync.replicas=2";
    broker.ok(
        &format!("topic create t --partitions 4 --replication-factor 3 {good}"),
        b"",
    );
    broker.ok("topic create table --partitions 1 --replication-factor 3 --config cleanup.policy=compact --config min.insync.replicas=2", b"");

    for (line, rule) in [
        (
            &format!("topic create a --partitions 1 --replication-factor 2 {good}")[..],
            "min.replication.factor=3",
        ),
        (
            &format!("topic create a --partitions 5 --replication-factor 3 {good}"),
            "max.partitions=4",
        ),
        (
            "topic create a --partitions 1 --replication-factor 3 --config min.insync.replicas=2",
            "max.retention.ms=86400000",
        ),
        ("topic alter t --config retention.ms=-1", "max.retention.ms"),
        (
            "topic alter t --delete-config retention.ms",
            "max.retention.ms",
        ),
        ("topic alter t --config cleanup.policy=", "max.retention.ms"),
        (
            "topic alter table --config cleanup.policy=delete",
            "max.retention.ms",
        ),
        (
            "topic alter t --config min.insync.replicas=1",
            "min.insync.replicas=2",
        ),
        ("topic alter t --partitions 5", "max.partitions"),
        ("topic alter old --partitions 10", "max.partitions"),
        (
            "topic reassign t --replication-factor 2",
            "min.replication.factor",
        ),
    ] {
        assert_violates(&broker, line, &format!("seedlog.topic.rule.{rule}"));
    }
    assert_violates(&broker, "produce -t automatic", "");

    // A topic that is older than the rules may approach them, and the internal topics are exempt.
    broker.ok("topic alter old --config retention.ms=999999999", b"");
    broker.ok("topic reassign old --replication-factor 2", b"");
    broker.ok("consume -t t -g g -e", b"");
}

#[test]
fn protected_topic_keeps_its_records_until_a_second_step() {
    let broker = Broker::start();
    broker.ok(
        "topic create t --partitions 1 --config seedlog.protected=true",
        b"",
    );
    broker.ok("produce -t t", b"a\nb\n");
    broker.ok("consume -t t -g g --from-beginning -e", b"");

    for line in [
        "topic delete t",
        "topic trim t -p 0 --before-offset 1",
        "topic alter t --config retention.ms=1",
        "topic alter t --config retention.bytes=1",
        "topic alter t --config cleanup.policy=compact",
        "topic alter t --config retention.ms=1 --config seedlog.protected=false",
        "topic alter __consumer_offsets --config delete.retention.ms=0",
        "topic delete __consumer_offsets",
        "topic alter __consumer_offsets --config cleanup.policy=delete",
    ] {
        assert_violates(&broker, line, "seedlog.protected");
    }
    let deletion = tool(&broker.address, "kafka-topics @ --delete --topic t", "");
    let printed = errors(&deletion) + &String::from_utf8_lossy(&deletion.stdout);
    assert!(
        !deletion.status.success() && printed.contains("protected"),
        "{printed}"
    );
    broker.ok("topic alter t --config retention.ms=-1", b"");
    assert_eq!(broker.ok("consume -t t --from-beginning -e", b""), "a\nb\n");

    for topic in ["t", "__consumer_offsets"] {
        broker.ok(
            &format!("topic alter {topic} --config seedlog.protected=false"),
            b"",
        );
        broker.ok(&format!("topic delete {topic}"), b"");
    }
}
