//! Topics, and records through the command line.

use seedlog_test_support::shell::{Broker, numbers};

#[test]
fn every_line_comes_back_in_order_with_every_codec() {
    let broker = Broker::start();
    let input = numbers(20_000);
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let line = format!("produce -t {codec} --partition 0 --compression-type {codec}");
        broker.ok(&format!("topic create {codec} --partitions 2"), b"");
        broker.ok(&line, input.as_bytes());
        let output = broker.ok(&format!("consume -t {codec} --from-beginning -e"), b"");
        assert!(output == input, "{codec} changed what was written");
    }
}

#[test]
fn topics_are_created_described_and_deleted() {
    let broker = Broker::start();
    let line = "topic create orders --partitions 3 --config retention.ms=1000000";
    assert_eq!(broker.ok(line, b""), "Created topic orders.\n");
    assert_eq!(broker.ok("topic list", b""), "orders\n");
    let described = broker.ok("topic describe --topic orders", b"");
    assert!(described.starts_with("Topic: orders\tTopicId: "));
    assert!(described.contains("\tPartitionCount: 3\tReplicationFactor: 1\t"));
    assert!(described.contains("Configs: retention.ms=1000000"));
    assert!(described.contains("\tTopic: orders\tPartition: 2\tLeader: 1\tReplicas: 1\tIsr: 1"));
    assert_eq!(described.lines().count(), 4);
    let (code, text) = broker.fails("topic create orders", b"");
    assert!(code == 1 && text.contains("--if-not-exists"), "{text}");
    broker.ok("topic create orders --if-not-exists", b"");
    assert_eq!(
        broker.ok("topic delete orders", b""),
        "Deleted topic orders.\n"
    );
    assert_eq!(broker.ok("topic list", b""), "");
    let (code, text) = broker.fails("topic delete orders", b"");
    assert!(code == 1 && text.contains("--if-exists"), "{text}");
}
