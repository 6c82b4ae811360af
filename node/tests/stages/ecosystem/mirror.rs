//! Active/passive mirroring, and a group that resumes on the target.

use std::{collections::BTreeSet, fs, net::SocketAddr, path::Path};

use seedlog_core::protocol::messages::OffsetFetchRequestData;
use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::Site,
    features::text,
    raw::Connection,
    tools,
};

use crate::{applications, cluster, from_book, java, records, scratch};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";

#[test]
fn group_resumes_on_the_target_after_the_source_is_killed() {
    let dir = scratch("mirror");
    let mut source = cluster(&dir.join("source"));
    fail_over(&dir, &source.addresses(), || source.kill(&[1, 2, 3]));
}

#[test]
fn group_migrates_from_kafka() {
    let dir = scratch("migration");
    let site = Site::new(&dir.join("source"), None, "");
    let kafka = site.start_kafka(&tools::install("kafka-jars", "kafka-4.4.0"));
    fail_over(&dir, &[site.address()], || kafka.kill());
}

fn fail_over(dir: &Path, brokers: &[SocketAddr], kill_source: impl FnOnce()) {
    let trio = cluster(&dir.join("target"));
    let source = applications(brokers, &dir.join("source"));
    let target = applications(&trio.addresses(), &dir.join("target"));
    let produce = |numbers| {
        source
            .start("confluent-kafka", "produce", &[TOPIC])
            .feed(&records(numbers))
    };
    let replicas = brokers.len().try_into().unwrap();
    assert_eq!(
        Connection::to(brokers[0])
            .create_replicated(TOPIC, (3, replicas), &[])
            .unwrap(),
        0
    );
    // Deleted records shift the offsets, so an untranslated one would skip records on the target.
    produce(0..1500);
    for partition in 0..3 {
        let deletes = |broker: &SocketAddr| {
            Connection::to(*broker)
                .delete_records(TOPIC, partition, -1)
                .unwrap()
                .1
                == 0
        };
        assert!(brokers.iter().any(deletes));
    }
    produce(1500..9000);
    consume(&source, GROUP, &records(1500..9000));
    produce(9000..12_000);

    let settings = from_book("mm2.properties")
        .replace("source.example.com:9092", source.bootstrap())
        .replace("target.example.com:9092", target.bootstrap());
    fs::write(dir.join("mm2.properties"), settings).unwrap();
    let mut command = java("connect", dir);
    command.args([
        "org.apache.kafka.connect.mirror.MirrorMaker",
        "mm2.properties",
        "--clusters",
        "target",
    ]);
    let _mirror = target.spawn("mirror", command);
    wait_until("translated offsets", || {
        trio.addresses().into_iter().any(has_offsets)
    });
    assert_eq!(consume(&target, "audit", &records(1500..12_000)), 10_500);

    kill_source();
    let count = consume(&target, GROUP, &records(9000..12_000));
    assert!(count < 10_500, "the group started from the beginning");
}

/// Consumes until all of `expected` have arrived, commits, and returns the number of records received.
fn consume(clients: &Applications, group: &str, expected: &[String]) -> usize {
    let mut consumer = clients.start("confluent-kafka", "consume", &[TOPIC, group]);
    wait_until("every record", || {
        let seen: BTreeSet<String> = consumer
            .deliveries()
            .into_iter()
            .map(|record| record.value)
            .collect();
        expected.iter().all(|value| seen.contains(value))
    });
    consumer.stop();
    consumer.deliveries().len()
}

fn has_offsets(broker: SocketAddr) -> bool {
    let request = OffsetFetchRequestData::default()
        .with_group_id(text(GROUP))
        .with_topics(None);
    let topics = Connection::to(broker).call(7, &request).unwrap().topics;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .filter(|partition| partition.committed_offset > 0)
        .count()
        == 3
}
