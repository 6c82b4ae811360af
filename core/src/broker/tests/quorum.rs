//! DescribeQuorum, leader discovery, and brokers without a controller.

use crate::test_requests::{creatable_topic, create_topics_request, metadata_topic};
use std::{collections::BTreeSet, time::Duration};

use super::{
    Call,
    cluster::{Net, REPLICA},
};
use crate::{
    event::Event,
    ids::{Epoch, NodeId, Uuid},
    peer::Lane,
    protocol::{
        KafkaString,
        messages::{
            DescribeQuorumRequestData, MetadataRequestData, quorum::describe_quorum_request,
        },
    },
    raft::{FetchLogRequest, LogPosition, ReplicaKey, VoteRequest, wire},
};

#[test]
fn every_broker_forwards_describe_quorum_to_the_leader() {
    let mut net = Net::new(3);
    net.await_ready();
    let partition = describe_quorum_request::PartitionData::default().with_partition_index(0);
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(KafkaString::from("__cluster_metadata".to_owned()))
        .with_partitions(vec![partition]);
    let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
    for version in 0..=2 {
        let leaders: Vec<_> = (0..3)
            .map(|at| {
                let response = net.round_trip(at, version, &request);
                let partition = &response.topics[0].partitions[0];
                assert_eq!(partition.error_code, 0, "{response:?}");
                assert_eq!(partition.current_voters.len(), 3, "{response:?}");
                (partition.leader_id, partition.leader_epoch)
            })
            .collect();
        assert_eq!(leaders[0], leaders[1]);
        assert_eq!(leaders[0], leaders[2]);
    }
}

#[test]
fn forwarded_requests_do_not_delay_heartbeats() {
    let mut net = Net::new(3);
    net.await_ready();
    let request = create_topics_request(vec![creatable_topic("orders", -1, -1)], 1_000);
    for at in 0..3 {
        net.round_trip(at, 7, &request);
    }
    let lanes = |at: usize| {
        let broker = net.nodes[at].broker.as_ref().unwrap();
        [Lane::Controller, Lane::Clients]
            .map(|lane| (1..=3).any(|to| broker.outbound.is_up(NodeId(to), lane)))
    };
    let mut lanes = [0, 1, 2].map(lanes);
    lanes.sort_unstable();
    assert_eq!(
        lanes,
        [[true, false], [true, true], [true, true]],
        "the controller has only the connection of its bootstrap probe; each other node has two"
    );
}

#[test]
fn every_node_returns_the_quorum_leaders_address() {
    let mut net = Net::new(3);
    net.await_ready();
    let stranger = ReplicaKey {
        id: NodeId(7),
        directory: Uuid([7; 16]),
    };
    let last = LogPosition {
        epoch: Epoch(1),
        end: 1,
    };
    let mut vote = wire::vote_request(&VoteRequest {
        cluster_id: None,
        voter: None,
        candidate: stranger,
        epoch: Epoch(99),
        last,
        is_pre_vote: false,
    });
    let fetch = wire::fetch_request(&FetchLogRequest {
        cluster_id: None,
        replica: stranger,
        epoch: Epoch(99),
        fetch: last,
        high_watermark: None,
        max_wait_ms: 0,
        max_bytes: 1 << 20,
    });
    let reported = |id: i32, host: &KafkaString, port: u16| {
        assert_eq!(host.as_str(), format!("node-{}", id - 1));
        assert_eq!(port, 9093);
        id
    };
    let mut leaders = BTreeSet::new();
    for at in 0..3 {
        for version in 0..=wire::VOTE {
            vote.voter_id = -1;
            let response = net.round_trip_on(REPLICA, at, version, &vote);
            let nodes = response.node_endpoints.iter();
            let nodes: Vec<_> = nodes
                .map(|node| reported(node.node_id, &node.host, node.port))
                .collect();
            assert_eq!(nodes.len(), usize::from(version > 0), "{response:?}");
            leaders.extend(nodes);
        }
        for version in [16, 17, wire::FETCH] {
            let response = net.round_trip_on(REPLICA, at, version, &fetch);
            let nodes = response.node_endpoints.iter();
            let nodes: Vec<_> = nodes
                .map(|node| reported(node.node_id, &node.host, u16::try_from(node.port).unwrap()))
                .collect();
            assert_eq!(nodes.len(), usize::from(version > 16), "{response:?}");
            leaders.extend(nodes);
        }
    }
    assert_eq!(leaders.len(), 1, "{leaders:?}");
}

#[test]
fn lost_quorum_is_reported_and_does_not_block_shutdown() {
    let mut net = Net::new(3);
    net.await_ready();
    net.create(0, "there");
    net.run(1_000, |_| false);
    net.kill(0);
    net.kill(1);
    net.run(9_000, |_| false);
    let warned = |event: &Event| matches!(event, Event::QuorumWarning { .. });
    assert!(net.nodes[2].events.iter().any(warned));
    let sent_at = net.now.instant;
    net.feed(2, Call::Stop);
    assert!(net.run(30_000, |net| net.nodes[2].broker.is_none()));
    let took = net.now.instant.since(sent_at);
    assert!(took < Duration::from_secs(9), "{took:?}");
}

#[test]
fn metadata_lists_existing_topics_without_a_controller() {
    let mut net = Net::new(3);
    net.await_ready();
    net.create(0, "there");
    net.run(1_000, |_| false);
    net.kill(0);
    net.kill(1);
    let [there, missing] = ["there", "missing"].map(metadata_topic);
    let request = MetadataRequestData {
        topics: Some(vec![there, missing]),
        allow_auto_topic_creation: true,
        ..MetadataRequestData::default()
    };
    for _ in 0..2 {
        let sent_at = net.now.instant;
        let response = net.round_trip(2, 12, &request);
        assert!(net.now.instant.since(sent_at) < Duration::from_secs(5));
        let codes: Vec<i16> = response
            .topics
            .iter()
            .map(|topic| topic.error_code)
            .collect();
        assert_eq!(codes, [0, 3]);
        net.run(5_000, |_| false);
    }
}
