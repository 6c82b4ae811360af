//! Cluster links and their mirror topics.

use std::{borrow::Cow, collections::BTreeMap};

use super::{Change, MetadataImage};
use crate::{
    controller::records::{LinkV1, MirrorPartitionV1, MirrorTopicV1, Record},
    ids::{NodeId, Uuid},
    protocol::linking::Phase,
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterLinks {
    links: BTreeMap<Uuid, LinkV1>,
    topics: BTreeMap<Uuid, MirrorTopicV1>,
    partitions: BTreeMap<(Uuid, i32), MirrorPartitionV1>,
}

impl ClusterLinks {
    pub(super) fn replay(&mut self, record: &Record) -> Change {
        match record {
            Record::Link(it) => _ = self.links.insert(it.id, it.clone()),
            Record::RemoveLink(it) => _ = self.links.remove(&it.id),
            Record::MirrorTopic(it) => _ = self.topics.insert(it.topic_id, it.clone()),
            Record::MirrorPartition(it) => {
                _ = self
                    .partitions
                    .insert((it.topic_id, it.partition_id), it.clone())
            }
            _ => unreachable!("the record is about links"),
        }
        Change::None
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        for key in self
            .topics
            .remove(&topic_id)
            .iter()
            .flat_map(MirrorTopicV1::partitions)
        {
            self.partitions.remove(&key);
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let links = self.all().cloned().map(Record::from);
        links
            .chain(self.topics.values().cloned().map(Record::from))
            .chain(self.partitions.values().cloned().map(Record::from))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &LinkV1> {
        self.links.values()
    }

    pub(crate) fn get(&self, id: Uuid) -> Option<&LinkV1> {
        self.links.get(&id)
    }

    pub(crate) fn topic(&self, id: Uuid) -> Option<&MirrorTopicV1> {
        self.topics.get(&id)
    }

    pub(crate) fn topics_of(&self, link: Uuid) -> impl Iterator<Item = &MirrorTopicV1> {
        self.topics.values().filter(move |it| it.link_id == link)
    }

    pub(crate) fn partition(
        &self,
        key @ (topic_id, partition_id): (Uuid, i32),
    ) -> Cow<'_, MirrorPartitionV1> {
        let new = || {
            Cow::Owned(MirrorPartitionV1 {
                topic_id,
                partition_id,
                ..Default::default()
            })
        };
        self.partitions.get(&key).map_or_else(new, Cow::Borrowed)
    }

    pub(crate) fn has_failed(&self, topic: &MirrorTopicV1) -> bool {
        topic
            .partitions()
            .any(|key| self.partition(key).failure.is_some())
    }

    /// Returns whether a partition follows its source while its link runs.
    pub(crate) fn is_following(&self, key: (Uuid, i32)) -> bool {
        self.topic(key.0)
            .is_some_and(|it| matches!(it.phase, Phase::Mirroring | Phase::Promoting))
            && self.partition(key).failure.is_none()
    }
}

impl MetadataImage {
    /// Returns the phase of a topic that is a read-only mirror.
    pub(crate) fn mirror_phase(&self, topic: &str) -> Option<Phase> {
        if self.links.topics.is_empty() {
            return None;
        }
        Some(self.links.topic(self.topic(topic)?.id())?.phase).filter(|it| !it.is_stopped())
    }

    /// Returns the broker that syncs the topics and groups of all links.
    pub(crate) fn link_syncer(&self) -> Option<NodeId> {
        Some(self.brokers().values().find(|it| it.is_active())?.id)
    }
}
