//! Resources that a request does not name: listings, created topics, regex matches and fetch sessions.

use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    protocol::messages::{
        fetch_request::{FetchPartition, FetchTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
    },
};
use seedlog_test_support::{paths::temp_dir, raw::Batch};

use super::*;

fn only<T>(mut entries: Vec<T>) -> T {
    assert_eq!(entries.len(), 1);
    entries.remove(0)
}

#[test]
fn listings_hold_only_what_the_client_may_describe() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    for style in [Style::Both, Style::Valid(1)] {
        node.send::<m::OffsetCommitRequestData>("admin", 8, style);
        node.send::<m::InitProducerIdRequestData>("admin", 4, style);
    }
    node.send::<m::AddPartitionsToTxnRequestData>("admin", 3, Style::Both);
    node.grant(&[(WRITE, TOPIC), (READ, GROUP), (WRITE, TXN)]);
    let mut alice = node.client("alice");
    let request = m::MetadataRequestData::default()
        .with_topics(None)
        .with_include_topic_authorized_operations(true)
        .with_include_cluster_authorized_operations(true);
    let metadata = alice.call(10, &request).unwrap();
    assert_eq!(metadata.cluster_authorized_operations, 0);
    assert_eq!(
        only(metadata.topics).topic_authorized_operations,
        1 << WRITE | 1 << DESCRIBE
    );
    assert_eq!(
        only(
            node.send::<m::MetadataRequestData>("alice", 0, Style::Valid(1))
                .topics
        )
        .error_code,
        29
    );
    let id = seedlog_core::ids::Uuid(node.topic_ids[1]).into();
    let by_id = m::MetadataRequestTopic::default()
        .with_name(Some(text(TOPIC.1)))
        .with_topic_id(id);
    let topic = only(
        alice
            .call(
                12,
                &m::MetadataRequestData::default().with_topics(Some(vec![by_id])),
            )
            .unwrap()
            .topics,
    );
    assert_eq!((topic.error_code, topic.name), (29, None));
    let page = alice
        .call(
            0,
            &m::DescribeTopicPartitionsRequestData::default().with_response_partition_limit(1),
        )
        .unwrap();
    assert_eq!(
        (only(page.topics).name, page.next_cursor),
        (Some(text(TOPIC.1)), None)
    );

    check_coordinator_listings(&node, alice);
}

fn check_coordinator_listings(node: &Node, mut alice: Connection) {
    let groups = || {
        node.send::<m::ListGroupsRequestData>("alice", 5, Style::Valid(0))
            .groups
    };
    assert_eq!(only(groups()).group_id, text(GROUP.1));
    let group = only(
        node.send::<m::DescribeGroupsRequestData>("alice", 5, Style::Valid(0))
            .groups,
    );
    assert_eq!(group.authorized_operations, 1 << READ | 1 << DESCRIBE);
    let all = m::offset_fetch_request::OffsetFetchRequestGroup::default()
        .with_group_id(text(GROUP.1))
        .with_topics(None);
    for version in [9, 10] {
        let offsets = alice
            .call(
                version,
                &m::OffsetFetchRequestData::default().with_groups(vec![all.clone()]),
            )
            .unwrap();
        only(only(offsets.groups).topics);
    }
    for (user, count) in [("admin", 2), ("alice", 1)] {
        assert_eq!(
            node.send::<m::ListTransactionsRequestData>(user, 0, Style::Valid(0))
                .transaction_states
                .len(),
            count
        );
        assert_eq!(
            only(
                node.send::<m::DescribeTransactionsRequestData>(user, 0, Style::Valid(0))
                    .transaction_states
            )
            .topics
            .len(),
            count
        );
    }
    node.grant(&[(DESCRIBE, CLUSTER)]);
    assert_eq!(groups().len(), 2);
}

#[test]
fn creating_a_topic_needs_create_and_reveals_no_configs() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    for (permission, code, deletion) in [
        ((WRITE, TOPIC), 29, 0),
        ((CREATE, TOPIC), 0, 3),
        ((CREATE, CLUSTER), 0, 0),
    ] {
        assert_eq!(
            node.client("admin").delete_topic(TOPIC.1).unwrap(),
            deletion
        );
        node.grant(&[(DESCRIBE, TOPIC), permission]);
        assert_eq!(
            only(
                node.send::<m::MetadataRequestData>("alice", 12, Style::Valid(0))
                    .topics
            )
            .error_code,
            code
        );
    }
    node.client("admin").delete_topic(TOPIC.1).unwrap();
    let topic = only(
        node.send::<m::CreateTopicsRequestData>("alice", 7, Style::Valid(0))
            .topics,
    );
    assert_eq!(
        (
            topic.error_code,
            topic.topic_config_error_code,
            topic.configs
        ),
        (0, 29, Some(Vec::new()))
    );
}

#[test]
fn regex_subscriptions_follow_the_acls() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    let mut request = m::ConsumerGroupHeartbeatRequestData {
        group_id: text(GROUP.1),
        member_id: text("member"),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some(text("orders.*")),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    for (name, topics) in [(TOPIC.1, 1), ("*", 2)] {
        node.grant(&[(READ, GROUP), (READ, (2, name, 29))]);
        let response = node.client("alice").call(1, &request).unwrap();
        assert_eq!(response.assignment.unwrap().topic_partitions.len(), topics);
        request.member_epoch = response.member_epoch;
    }
    node.grant(&[(READ, GROUP), (READ, TOPIC)]);
    let group = only(
        node.send::<m::ConsumerGroupDescribeRequestData>("alice", 1, Style::Valid(0))
            .groups,
    );
    assert_eq!((group.error_code, group.members.len()), (29, 0));
}

#[test]
fn neither_a_session_nor_a_replica_id_grants_access() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    let (mut admin, mut alice) = (node.client("admin"), node.client("alice"));
    let topic = FetchTopic::default()
        .with_topic(text(TOPIC.1))
        .with_partitions(vec![
            FetchPartition::default().with_partition_max_bytes(1000),
        ]);
    let full = m::FetchRequestData::default()
        .with_session_epoch(0)
        .with_topics(vec![topic]);
    let session = admin.call(12, &full).unwrap().session_id;
    admin.append(TOPIC.1, b"private").unwrap();
    let incremental = m::FetchRequestData::default()
        .with_session_id(session)
        .with_session_epoch(1);
    for request in [incremental, full.with_replica_id(2)] {
        let partition = only(only(alice.call(12, &request).unwrap().responses).partitions);
        assert_eq!(
            (
                partition.error_code,
                partition.records.unwrap_or_default().len()
            ),
            (29, 0)
        );
        node.grant(&[(READ, TOPIC)]);
    }
}

#[test]
fn only_a_permitted_follower_evicts_a_fetch_session() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "max.incremental.fetch.session.cache.slots=1");
    let (mut admin, mut alice) = (node.client("admin"), node.client("alice"));
    let topic = FetchTopic::default()
        .with_topic(text(TOPIC.1))
        .with_partitions(vec![FetchPartition::default()]);
    let full = m::FetchRequestData::default()
        .with_session_epoch(0)
        .with_topics(vec![topic]);
    let session = admin.call(12, &full).unwrap().session_id;
    for (epoch, permission, code) in [(1, (READ, TOPIC), 0), (2, (CLUSTER_ACTION, CLUSTER), 70)] {
        node.grant(&[permission]);
        alice.call(12, &full.clone().with_replica_id(2)).unwrap();
        let next = m::FetchRequestData::default()
            .with_session_id(session)
            .with_session_epoch(epoch);
        assert_eq!(admin.call(12, &next).unwrap().error_code, code);
    }
}

#[test]
fn producer_ids_transactional_batches_and_acks_0_are_checked() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    let mut alice = node.client("alice");
    for (permission, code) in [
        ((READ, TOPIC), 31),
        ((IDEMPOTENT_WRITE, CLUSTER), 0),
        ((WRITE, TOPIC), 0),
    ] {
        node.grant(&[permission]);
        assert_eq!(
            alice
                .call(
                    4,
                    &m::InitProducerIdRequestData::default().with_transactional_id(None)
                )
                .unwrap()
                .error_code,
            code
        );
    }
    let produce = |batch: bytes::Bytes| {
        let topic = TopicProduceData::default().with_partition_data(vec![
            PartitionProduceData::default().with_records(Some(batch)),
        ]);
        m::ProduceRequestData::default().with_topic_data(
            TOPICS
                .map(|name| topic.clone().with_name(text(name)))
                .into(),
        )
    };
    let mut batch = BatchBuilder::new(Compression::None)
        .transactional(true)
        .producer(ProducerState {
            producer_id: 0,
            producer_epoch: 0,
            base_sequence: 0,
        });
    batch.append(&NewRecord::default()).unwrap();
    let request = produce(batch.build().unwrap())
        .with_acks(-1)
        .with_transactional_id(Some(text(TXN.1)));
    assert_eq!(
        alice.call(12, &request).unwrap().responses[0].partition_responses[0].error_code,
        53
    );
    let closed = alice
        .call(9, &produce(Batch::of(&[vec![1]], 1).bytes.into()))
        .unwrap_err();
    assert_eq!(closed.kind(), std::io::ErrorKind::UnexpectedEof);
    assert_eq!(
        TOPICS.map(|topic| node.client("admin").append(topic, b"next").unwrap()),
        [1, 0]
    );
}
