//! The client's metadata cache: brokers, topics and partition leaders.

use std::collections::BTreeMap;

use super::Address;
use crate::{
    ids::{Epoch, NodeId, TopicName, TopicPartition, Uuid},
    protocol::{
        ErrorCode,
        messages::{MetadataResponseData, MetadataResponsePartition, MetadataResponseTopic},
    },
};

/// The brokers, topics and leaders from the latest Metadata responses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The cluster id, once a broker has reported it.
    pub cluster_id: Option<String>,
    /// The broker that stands for the controller: under KRaft any broker that forwards to it.
    pub controller: Option<NodeId>,
    /// All brokers that are up.
    pub brokers: BTreeMap<NodeId, Address>,
    /// The requested topics.
    pub topics: BTreeMap<TopicName, TopicMetadata>,
}

/// A topic's cached metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic id; zero if the broker is too old to report it.
    pub id: Uuid,
    /// The topic-level error code.
    pub error: ErrorCode,
    /// Whether it is an internal topic.
    pub is_internal: bool,
    /// Its partitions, by number.
    pub partitions: BTreeMap<i32, PartitionMetadata>,
}

/// A partition's cached metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// The leader epoch; -1 if the broker is too old to report it.
    pub leader_epoch: Epoch,
    /// All replicas, the preferred one first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// The replicas that are down.
    pub offline: Vec<NodeId>,
}

impl Cluster {
    /// Returns a topic's cached metadata.
    #[must_use]
    pub fn topic(&self, topic: &TopicName) -> Option<&TopicMetadata> {
        self.topics.get(topic)
    }

    /// Returns a partition's cached metadata.
    #[must_use]
    pub fn partition(&self, partition: &TopicPartition) -> Option<&PartitionMetadata> {
        self.topics
            .get(&partition.topic)?
            .partitions
            .get(&partition.partition)
    }

    /// Returns a partition's leader, if it has one with a known address.
    #[must_use]
    pub fn leader(&self, partition: &TopicPartition) -> Option<NodeId> {
        let leader = self.partition(partition)?.leader?;
        self.brokers.contains_key(&leader).then_some(leader)
    }

    pub(super) fn leader_epoch(&self, partition: &TopicPartition) -> Option<Epoch> {
        Some(self.partition(partition)?.leader_epoch)
    }

    /// Returns a topic's id, or zero.
    #[must_use]
    pub fn topic_id(&self, topic: &TopicName) -> Uuid {
        self.topics.get(topic).map_or(Uuid::ZERO, |known| known.id)
    }

    /// Merges a response. Topics that it omits keep their cached metadata.
    pub(super) fn update(&mut self, response: MetadataResponseData) {
        if let Some(id) = response.cluster_id {
            self.cluster_id = Some(id.as_str().to_owned());
        }
        self.brokers = response
            .brokers
            .into_iter()
            .filter_map(|broker| {
                let port = u16::try_from(broker.port).ok()?;
                (broker.node_id >= 0).then(|| {
                    (
                        NodeId(broker.node_id),
                        Address::new(broker.host.as_str(), port),
                    )
                })
            })
            .collect();
        self.controller =
            Some(NodeId(response.controller_id)).filter(|id| self.brokers.contains_key(id));
        for topic in response.topics {
            self.update_topic(topic);
        }
    }

    /// Applies a leader hint from a response (KIP-951).
    pub(super) fn update_leader(
        &mut self,
        partition: &TopicPartition,
        leader: NodeId,
        epoch: Epoch,
    ) -> bool {
        let known = self
            .topics
            .get_mut(&partition.topic)
            .and_then(|topic| topic.partitions.get_mut(&partition.partition));
        match known {
            Some(known) if epoch > known.leader_epoch && leader.0 >= 0 => {
                known.leader = Some(leader);
                known.leader_epoch = epoch;
                true
            }
            _ => false,
        }
    }

    fn update_topic(&mut self, response: MetadataResponseTopic) {
        let Some(name) = response.name else { return };
        let name = TopicName::new(name.as_str());
        let id = Uuid::from(response.topic_id);
        let old = self.topics.remove(&name);
        // A broker that lags behind may name a leader that has been replaced already (KIP-320).
        let same_topic = old.filter(|old| old.id == id);
        let partitions = response
            .partitions
            .into_iter()
            .filter(|partition| partition.partition_index >= 0)
            .map(|partition| {
                let number = partition.partition_index;
                let fresh = PartitionMetadata::from(partition);
                let known = same_topic
                    .as_ref()
                    .and_then(|old| old.partitions.get(&number));
                let newest = match known {
                    Some(known)
                        if fresh.leader_epoch.0 >= 0 && known.leader_epoch > fresh.leader_epoch =>
                    {
                        known.clone()
                    }
                    _ => fresh,
                };
                (number, newest)
            })
            .collect();
        let topic = TopicMetadata {
            id,
            error: ErrorCode::from_code(response.error_code)
                .unwrap_or(ErrorCode::UnknownServerError),
            is_internal: response.is_internal,
            partitions,
        };
        self.topics.insert(name, topic);
    }
}

impl From<MetadataResponsePartition> for PartitionMetadata {
    fn from(response: MetadataResponsePartition) -> Self {
        let ids = |ids: Vec<i32>| ids.into_iter().map(NodeId).collect();
        Self {
            leader: (response.leader_id >= 0).then_some(NodeId(response.leader_id)),
            leader_epoch: Epoch(response.leader_epoch),
            replicas: ids(response.replica_nodes),
            isr: ids(response.isr_nodes),
            offline: ids(response.offline_replicas),
        }
    }
}
