//! Gives request handlers access to the broker's other components, and resolves topic names and ids.

use std::collections::{BTreeSet, VecDeque};

use crate::{
    cluster::{Cluster, Tracked},
    controller::image::{MetadataImage, TopicImage},
    effect::Effect,
    ids::{Epoch, NodeId, Uuid},
    logdir::{ClosedSizes, LogStarts},
    mirror::Mirrors,
    planted::PlantedSet,
    protocol::{ErrorCode, KafkaString, KafkaUuid, NodeEndpoint},
    replication::{Context, Partition, PartitionState, Partitions, SlotId, TopicSlots},
    storage::StorageQueue,
    time::Now,
};

/// The components outside the frontend that a handler may use.
#[derive(Debug)]
pub(crate) struct Services<'a> {
    pub(crate) now: Now,
    pub(crate) planted: PlantedSet,
    pub(crate) storage: &'a mut StorageQueue,
    pub(crate) outputs: &'a mut VecDeque<Effect>,
    pub(crate) partitions: &'a mut Partitions,
    pub(crate) log_starts: &'a mut LogStarts<SlotId>,
    pub(crate) closed_sizes: &'a mut ClosedSizes<SlotId>,
    pub(crate) cluster: &'a mut Tracked<Cluster>,
    /// Whether consumers are redirected to a replica in their rack: `replica.selector.class`.
    pub(crate) reads_near: bool,
    pub(crate) mirrors: &'a mut Mirrors,
}

impl Services<'_> {
    pub(crate) const fn partitions(&mut self) -> (&mut Partitions, Context<'_>) {
        let context = Context {
            now: self.now,
            storage: self.storage,
            planted: self.planted,
        };
        (self.partitions, context)
    }

    /// Finds the partition that a request names by topic name, or by topic id in versions that use ids.
    pub(crate) fn slot(&self, topic: &TopicRef<'_>, partition: i32) -> Result<SlotId, ErrorCode> {
        self.slot_in(self.topic_slots(topic), topic, partition)
    }

    /// Finds a topic's replicas on this broker, for [`Self::slot_in`].
    pub(crate) fn topic_slots(&self, topic: &TopicRef<'_>) -> Option<&TopicSlots> {
        self.partitions.topic_slots(match *topic {
            TopicRef::Name(name) => name,
            TopicRef::Id(id) => self.partitions.topic_name(id)?.as_str(),
        })
    }

    /// As [`Self::slot`], without another lookup of the topic.
    #[inline]
    pub(crate) fn slot_in(
        &self,
        slots: Option<&TopicSlots>,
        topic: &TopicRef<'_>,
        partition: i32,
    ) -> Result<SlotId, ErrorCode> {
        let slot = slots.and_then(|slots| slots.get(partition));
        slot.ok_or_else(|| self.why_missing(topic, partition))
    }

    fn why_missing(&self, topic: &TopicRef<'_>, partition: i32) -> ErrorCode {
        match (self.topic(topic), *topic) {
            // The partition exists, but has no replica on this broker.
            (Some(found), _) if found.partition(partition).is_some() => {
                ErrorCode::NotLeaderOrFollower
            }
            (None, TopicRef::Id(_)) => ErrorCode::UnknownTopicId,
            (Some(_), _) | (None, TopicRef::Name(_)) => ErrorCode::UnknownTopicOrPartition,
        }
    }

    fn topic(&self, topic: &TopicRef<'_>) -> Option<&TopicImage> {
        let image = self.cluster.image();
        match *topic {
            TopicRef::Name(name) => image.topic(name),
            TopicRef::Id(id) => image.topic_by_id(id),
        }
        .map(AsRef::as_ref)
    }

    pub(crate) fn leader(&self, topic: &TopicRef<'_>, partition: i32) -> Option<(NodeId, Epoch)> {
        let partition = self.topic(topic)?.partition(partition)?;
        Some((partition.leader, partition.leader_epoch))
    }

    /// Returns the endpoints of live brokers for a listener (KIP-951).
    pub(crate) fn endpoints(&self, listener: &str, nodes: &BTreeSet<NodeId>) -> Vec<NodeEndpoint> {
        if nodes.is_empty() {
            return Vec::new();
        }
        self.cluster
            .live_brokers(listener)
            .filter(|(node, ..)| nodes.contains(node))
            .map(|(node, endpoint, rack)| NodeEndpoint {
                node_id: node.0,
                host: KafkaString::from(endpoint.host.clone()),
                port: i32::from(endpoint.port),
                rack: rack.map(|rack| KafkaString::from(rack.to_owned())),
            })
            .collect()
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum TopicRef<'a> {
    Name(&'a str),
    Id(Uuid),
}

impl<'a> TopicRef<'a> {
    pub(crate) fn name(self, image: &'a MetadataImage) -> Result<&'a str, ErrorCode> {
        match self {
            Self::Name(name) => Ok(name),
            Self::Id(id) => image
                .topic_by_id(id)
                .map(|topic| topic.name().as_str())
                .ok_or(ErrorCode::UnknownTopicId),
        }
    }

    pub(crate) fn new(name: &'a KafkaString, id: &KafkaUuid, by_id: bool) -> Self {
        if by_id {
            Self::Id(Uuid::from(*id))
        } else {
            Self::Name(name.as_str())
        }
    }
}

/// Returns the error for a partition that this broker does not lead.
pub(super) fn unavailable(partition: &Partition) -> ErrorCode {
    match partition.state() {
        PartitionState::Offline(_) => ErrorCode::KafkaStorageError,
        _ => ErrorCode::NotLeaderOrFollower,
    }
}
