//! Runs a cluster of broker processes, and finds partition leaders.

use std::{
    env,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::protocol::messages::{
    CreatableTopic, CreateTopicsRequestData, DescribeQuorumRequestData, MetadataRequestData,
    MetadataRequestTopic,
    describe_quorum_request::{PartitionData, TopicData},
    wire::produce_request::{PartitionProduceData, ProduceRequestData, TopicProduceData},
};
use seedlog_test_support::{broker::Process, node::Node, paths};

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
            let mut variables = node.site.environment();
            variables.push(("SEEDLOG_LOG", "error".into()));
            node.site.set_environment(&variables);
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
        Client::connect(self.address(id))
    }

    pub(crate) fn address(&self, id: usize) -> SocketAddr {
        self.nodes[id - 1].process().address()
    }

    /// Returns the id and the epoch of the active controller.
    pub(crate) fn quorum_leader(&self) -> (usize, i32) {
        let topic = TopicData::default()
            .with_topic_name("__cluster_metadata".to_owned().into())
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
        let log = &self.connect().call(0, &request).topics[0].partitions[0];
        (usize::try_from(log.leader_id).unwrap(), log.leader_epoch)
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

/// Returns the names and the binaries to measure: this build, and the one in `SEEDLOG_BENCH_BASELINE`.
pub(crate) fn binaries() -> (Vec<&'static str>, Vec<PathBuf>) {
    let baseline = env::var_os("SEEDLOG_BENCH_BASELINE").map(|it| ("Baseline", it.into()));
    [("Seedlog", paths::binary())]
        .into_iter()
        .chain(baseline)
        .unzip()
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
