//! Runs a cluster of broker processes, and finds partition leaders.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use seedlog_core::protocol::messages::{
    CreatableTopic, CreateTopicsRequestData, MetadataRequestData, MetadataRequestTopic,
    wire::produce_request::{PartitionProduceData, ProduceRequestData, TopicProduceData},
};
use seedlog_test_support::{broker::Process, node::Node};

use crate::{
    batch::PRODUCE_VERSION,
    client::{Client, topic},
    measure::Usage,
};

/// Running brokers, killed when dropped; their ids begin at 1.
pub(crate) struct Cluster {
    nodes: Vec<Node>,
}

impl Cluster {
    /// Starts three brokers with default timeouts and waits until all are ready.
    pub(crate) fn start(dir: &Path) -> Self {
        let settings = "default.replication.factor=3\nmin.insync.replicas=2";
        Self::of(Node::voters(dir, 3, settings))
    }

    /// Starts these nodes and waits until all are ready.
    pub(crate) fn of(mut nodes: Vec<Node>) -> Self {
        for node in &mut nodes {
            node.site
                .set_environment(&[("SEEDLOG_LOG", "error".into())]);
            node.launch();
        }
        for node in &mut nodes {
            node.await_ready(Duration::from_mins(2));
        }
        Self { nodes }
    }

    fn running(&self) -> impl Iterator<Item = &Process> {
        self.nodes
            .iter()
            .filter(|node| node.runs())
            .map(Node::process)
    }

    pub(crate) fn usage(&self) -> Usage {
        let each = self.running().map(|broker| Usage::of(broker.pid()));
        each.reduce(Usage::plus).unwrap()
    }

    /// Shuts the nodes down cleanly and starts them again.
    pub(crate) fn restart(mut self) -> Self {
        for node in &mut self.nodes {
            assert!(node.stop().success());
        }
        Self::of(self.nodes)
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.running().next().unwrap().address())
    }

    pub(crate) fn connect_to(&self, id: usize) -> Client {
        Client::connect(self.nodes[id - 1].process().address())
    }

    pub(crate) fn runs(&self, id: usize) -> bool {
        self.nodes[id - 1].runs()
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.nodes[id - 1].kill();
    }

    pub(crate) fn create_topic(&self, partitions: usize, replicas: usize) {
        let request = CreateTopicsRequestData {
            timeout_ms: 60_000,
            topics: vec![CreatableTopic {
                name: topic(),
                num_partitions: i32::try_from(partitions).unwrap(),
                replication_factor: i16::try_from(replicas).unwrap(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.connect().call(5, &request);
        let codes: Vec<i16> = response
            .topics
            .iter()
            .map(|topic| topic.error_code)
            .collect();
        assert_eq!(codes, [0], "the topic was not created");
    }
}

pub(crate) struct PartitionInfo {
    pub(crate) partition: usize,
    pub(crate) leader: Option<usize>,
    pub(crate) in_sync: usize,
}

pub(crate) fn describe_partitions(client: &mut Client) -> Vec<PartitionInfo> {
    let request = MetadataRequestData {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(topic()),
            ..Default::default()
        }]),
        ..Default::default()
    };
    let response = client.call(9, &request);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|info| PartitionInfo {
            partition: usize::try_from(info.partition_index).unwrap(),
            leader: usize::try_from(info.leader_id).ok(),
            in_sync: info.isr_nodes.len(),
        })
        .collect()
}

/// Produces one batch to each partition with acks=all. Returns the partitions that acknowledged it.
pub(crate) fn produce(client: &mut Client, partitions: &[usize], batch: &Bytes) -> Vec<usize> {
    let data = |partition: &usize| PartitionProduceData {
        index: i32::try_from(*partition).unwrap(),
        records: Some(batch.clone()),
        ..Default::default()
    };
    let request = ProduceRequestData {
        acks: -1,
        timeout_ms: 1_000,
        topic_data: vec![TopicProduceData {
            name: topic(),
            partition_data: partitions.iter().map(data).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = client.call(PRODUCE_VERSION, &request);
    let responses = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses);
    let acknowledged = responses.filter(|partition| partition.error_code == 0);
    acknowledged
        .map(|partition| usize::try_from(partition.index).unwrap())
        .collect()
}
