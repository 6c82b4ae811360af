//! Topics whose names differ only in case, on a file system that ignores it.

use super::{
    cluster::Net,
    single::{Disk, Host},
};
use crate::{
    controller::image::published::IGNORES_CASE,
    protocol::{
        ErrorCode, KafkaString,
        health::ConditionKind,
        messages::{DeleteTopicsRequestData, MetadataRequestData},
    },
    storage::{FilePath, LogDirId},
    test_requests::{creatable_topic, create_topics_request, metadata_topic},
};

const INVALID: i16 = ErrorCode::InvalidTopicException.code();

fn start(mut disk: Disk, seed: u8) -> Host {
    disk.ignores_case = true;
    Host::start(disk, seed, &[(IGNORES_CASE, "true")])
}

fn deletion(topic: &str) -> DeleteTopicsRequestData {
    DeleteTopicsRequestData {
        topic_names: vec![KafkaString::from(topic.to_owned())],
        timeout_ms: 1_000,
        ..DeleteTopicsRequestData::default()
    }
}

fn delete(host: &mut Host, topic: &str) {
    assert_eq!(
        host.round_trip(3, &deletion(topic)).responses[0].error_code,
        0
    );
}

/// Lists the directories of `orders` in any case, without the ids in their names.
fn directories(disk: &Disk) -> Vec<String> {
    let names = disk.names(&FilePath::root(LogDirId(0))).into_iter();
    let own = names.filter(|name| name.to_ascii_lowercase().starts_with("orders-0"));
    own.map(|name| format!("{}{}", &name[..8], name.get(41..).unwrap_or("")))
        .collect()
}

fn collides(host: &Host) -> bool {
    let conditions = host.broker.conditions();
    (conditions.iter()).any(|condition| condition.kind == ConditionKind::NamesCollide)
}

/// A disk on which `used` has a record, and `unused` exists without a directory.
fn with_both(used: &str, unused: &str) -> Disk {
    let mut host = Host::start(Disk::new(), 1, &[]);
    host.create(used);
    host.create(unused);
    assert_eq!(host.produce(used, -1, &["a"]), (0, 0));
    host.stop()
}

#[test]
fn names_that_differ_in_case_work_where_the_file_system_tells_them_apart() {
    let mut host = Host::start(with_both("Orders", "orders"), 2, &[]);
    assert_eq!(host.produce("orders", -1, &["b"]), (0, 0));
    delete(&mut host, "orders");
    assert_eq!(host.end_offset("Orders"), 1);
}

#[test]
fn colliding_name_is_rejected_at_creation() {
    let mut host = start(Disk::new(), 1);
    host.create("Orders");
    let names = [
        "orders",
        "new",
        "NEW",
        "__Cluster_Metadata",
        "__CONSUMER_OFFSETS",
    ];
    let topics = names.map(|name| creatable_topic(name, 1, 1));
    let response = host.round_trip(7, &create_topics_request(topics.into(), 1_000));
    let codes: Vec<i16> = response
        .topics
        .iter()
        .map(|topic| topic.error_code)
        .collect();
    assert_eq!(codes, [INVALID, 0, INVALID, INVALID, INVALID]);
    let message = response.topics[0].error_message.as_ref().unwrap().as_str();
    assert!(
        message.contains("'Orders': the names differ only in case"),
        "{message}"
    );

    let request = MetadataRequestData {
        topics: Some(vec![metadata_topic("ORDERS")]),
        allow_auto_topic_creation: true,
        ..MetadataRequestData::default()
    };
    assert_eq!(host.round_trip(12, &request).topics[0].error_code, INVALID);
}

#[test]
fn name_of_a_deleted_topic_is_free_in_another_case() {
    let mut host = start(Disk::new(), 1);
    for (old, new) in [(None, "Orders"), (Some("Orders"), "orders")] {
        old.into_iter().for_each(|old| delete(&mut host, old));
        host.create(new);
        assert_eq!(host.produce(new, -1, &["a"]), (0, 0));
    }
    assert_eq!(directories(&host.disk), ["Orders-0-delete", "orders-0"]);
}

#[test]
fn colliding_replica_stays_offline_and_its_deletion_leaves_the_directory() {
    for (used, unused) in [("Orders", "orders"), ("orders", "Orders")] {
        let mut host = start(with_both(used, unused), 2);
        assert_ne!(host.produce(unused, -1, &["b"]).0, 0);
        assert!(collides(&host));
        delete(&mut host, unused);
        host.wait(61_000);
        assert!(!collides(&host));
        assert_eq!(directories(&host.disk), [format!("{used}-0")]);
        let mut host = start(host.kill(), 3);
        assert_eq!(host.produce(used, -1, &["c"]), (0, 1));
    }
}

#[test]
fn colliding_replica_starts_empty_once_the_other_topic_is_deleted() {
    let mut host = start(with_both("Orders", "orders"), 2);
    delete(&mut host, "Orders");
    host.wait(3_000);
    assert!(!collides(&host));
    assert_eq!(host.produce("orders", -1, &["b"]), (0, 0));
}

#[test]
fn broker_that_joins_with_both_replicas_serves_one_and_later_the_other() {
    let mut net = Net::new(3);
    net.await_ready();
    for topic in ["Orders", "orders"] {
        net.create(0, topic);
        net.produce(0, topic, "first");
    }
    net.kill(2);
    let root = FilePath::root(LogDirId(0));
    for name in ["Orders-0", "orders-0"] {
        let dir = root.join(name);
        let removal = crate::storage::FileOp::RemoveDir { dir };
        net.nodes[2].disk.run(removal).unwrap();
    }
    net.nodes[2].disk.ignores_case = true;
    net.properties
        .insert(IGNORES_CASE.to_owned(), "true".to_owned());
    net.start(2);
    net.run(20_000, |_| false);
    let isr_size = |net: &mut Net, topic| {
        net.describe(0, topic).topics[0].partitions[0]
            .isr_nodes
            .len()
    };
    assert_eq!(
        [isr_size(&mut net, "Orders"), isr_size(&mut net, "orders")],
        [3, 2]
    );
    let messages = net.messages(2, ConditionKind::NamesCollide);
    assert!(messages[0].starts_with("replica orders-0 is offline on broker 3"));
    assert_eq!(net.produce(0, "orders", "second"), 1);
    assert_eq!(net.create(0, "ORDERS").topics[0].error_code, INVALID);

    net.round_trip(0, 3, &deletion("Orders"));
    net.run(10_000, |_| false);
    assert_eq!(isr_size(&mut net, "orders"), 3);
    assert_eq!(net.messages(2, ConditionKind::NamesCollide), [""; 0]);
}
