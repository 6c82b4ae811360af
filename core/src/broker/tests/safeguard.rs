//! Safeguards under a fault that lasts: each lets clients go on, or has an override that needs no restart.

use super::{Broker, cluster::Net, single::produce_request};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    ids::NodeId,
    protocol::{
        health::ConditionKind,
        messages::{
            AlterPartitionReassignmentsRequestData, CreatableReplicaAssignment,
            UnregisterBrokerRequestData,
            alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        },
        text,
    },
    test_requests::{creatable_topic, create_topics_request, set_config_request},
};

const ACLS: &[(&str, &str)] = &[
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:ANONYMOUS"),
];

fn broker(net: &Net, at: usize) -> &Broker {
    net.nodes[at].broker.as_ref().unwrap()
}

/// Three nodes, with the topic `orders` on the given brokers.
fn with_orders(settings: &[(&str, &str)], replicas: &[i32]) -> Net {
    let mut net = Net::configured(3, settings);
    net.await_ready();
    let mut topic = creatable_topic("orders", -1, -1);
    topic.assignments =
        vec![CreatableReplicaAssignment::default().with_broker_ids(replicas.into())];
    net.round_trip(0, 7, &create_topics_request(vec![topic], 10_000));
    net.produce(0, "orders", "first");
    net
}

fn set_config(net: &mut Net, topic: &str, name: &str, value: &str) {
    let response = net.round_trip(0, 1, &set_config_request(topic, name, value));
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    net.run(2_000, |_| false);
}

fn lose_quorum(net: &mut Net) {
    net.kill(1);
    net.kill(2);
    net.run(60_000, |_| false);
    assert_eq!(net.messages(0, ConditionKind::QuorumLost).len(), 1);
}

#[test]
fn broker_with_an_authorizer_stays_ready_without_a_quorum_and_says_so() {
    let mut net = with_orders(ACLS, &[1]);
    lose_quorum(&mut net);
    assert!(broker(&net, 0).is_ready());
    let response = net.round_trip(0, 9, &produce_request("orders", -1, &["second"]));
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 1);
    net.start(1);
    net.run(15_000, |_| false);
    assert_eq!(net.messages(0, ConditionKind::QuorumLost), [""; 0]);
}

#[test]
fn broker_beyond_a_dynamic_staleness_limit_is_not_ready() {
    let mut net = with_orders(ACLS, &[1]);
    set_config(&mut net, "", "seedlog.access.max.staleness.ms", "5000");
    assert!(broker(&net, 0).is_ready());
    lose_quorum(&mut net);
    assert!(!broker(&net, 0).is_ready());
}

#[test]
fn partition_created_beside_a_dead_replica_needs_no_quorum_for_its_first_write() {
    let mut net = with_orders(&[("min.insync.replicas", "1")], &[1]);
    net.kill(1);
    net.run(30_000, |_| false);
    let mut topic = creatable_topic("late", -1, -1);
    topic.assignments = vec![CreatableReplicaAssignment::default().with_broker_ids(vec![1, 2])];
    net.round_trip(0, 7, &create_topics_request(vec![topic], 10_000));
    net.run(1_000, |_| false);
    net.kill(2);
    let response = net.round_trip(0, 9, &produce_request("late", -1, &["first"]));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn lower_min_isr_completes_a_reassignment_that_waits_for_a_dead_broker() {
    let mut net = with_orders(&[("min.insync.replicas", "2")], &[1, 2]);
    net.kill(1);
    net.run(30_000, |_| false);
    let partition = ReassignablePartition::default().with_replicas(Some(vec![3, 2]));
    let topic = ReassignableTopic::default()
        .with_name(text("orders"))
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    assert_eq!(net.round_trip(0, 0, &request).error_code, 0);
    net.run(10_000, |_| false);
    let has_old_replica = |net: &Net| {
        let image = broker(net, 2).cluster.as_ref().unwrap().image();
        image.topic("orders").unwrap().partitions()[0]
            .replicas
            .contains(&NodeId(1))
    };
    assert!(has_old_replica(&net));
    set_config(&mut net, "orders", "min.insync.replicas", "1");
    assert!(!has_old_replica(&net));
}

#[test]
fn tombstones_wait_for_a_dead_broker_until_it_is_unregistered() {
    let settings = [
        ("log.cleanup.policy", "compact"),
        ("log.cleaner.backoff.ms", "100"),
        ("log.cleaner.delete.retention.ms", "100"),
        ("log.cleaner.max.compaction.lag.ms", "100"),
    ];
    let mut net = Net::configured(3, &settings);
    net.await_ready();
    net.create(0, "orders");
    net.kill(2);
    net.run(15_000, |_| false);
    let mut batch = BatchBuilder::new(Compression::None);
    let tombstone = NewRecord::new(net.now.wall.as_millis(), Some(b"key"), None);
    batch.append(&tombstone).unwrap();
    let mut request = produce_request("orders", -1, &["replaced"]);
    request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap());
    let leader = net.leader(0, "orders").unwrap();
    net.round_trip(leader, 9, &request);
    let removal_offset = |net: &mut Net| {
        net.run(5_000, |_| false);
        let mut partitions = broker(net, leader).replicas.partitions().iter();
        partitions.next().unwrap().1.log().removals().end
    };
    assert_eq!(removal_offset(&mut net), 0);
    let unregister = UnregisterBrokerRequestData::default().with_broker_id(3);
    assert_eq!(net.round_trip(0, 0, &unregister).error_code, 0);
    assert_eq!(removal_offset(&mut net), 1);
}
