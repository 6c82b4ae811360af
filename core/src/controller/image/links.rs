//! Cluster links and their mirror topics.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use super::{Change, MetadataImage};
use crate::{
    acl::Acl,
    controller::records::{
        LinkAclV1, LinkCheckpointV1, LinkConsentV1, LinkExclusionsV1, LinkV1, MirrorHoldV1,
        MirrorPartitionV1, MirrorTopicV1, Record,
    },
    ids::{Epoch, NodeId, Offset, TopicIdPartition, Uuid},
    protocol::private::linking::{LinkSpec, Phase},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterLinks {
    links: BTreeMap<Uuid, LinkV1>,
    /// By link.
    exclusions: BTreeMap<Uuid, LinkExclusionsV1>,
    /// By link.
    consents: BTreeMap<Uuid, LinkConsentV1>,
    /// The ACLs that links have created, with the link's id.
    acl_owners: BTreeMap<Acl<'static>, Uuid>,
    topics: BTreeMap<Uuid, MirrorTopicV1>,
    /// The topics with a [`MirrorHoldV1`].
    held: BTreeSet<Uuid>,
    partitions: BTreeMap<TopicIdPartition, MirrorPartitionV1>,
    checkpoints: BTreeMap<CheckpointKey, LinkCheckpointV1>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CheckpointKey {
    topic_id: Uuid,
    partition: i32,
    link_id: Uuid,
}

/// Where the local records of a former mirror begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CutoverPoint {
    pub(crate) epoch: Epoch,
    pub(crate) offset: Offset,
}

impl ClusterLinks {
    pub(super) fn replay(&mut self, record: &Record) -> Change {
        match record {
            Record::Link(link) => _ = self.links.insert(link.id, link.clone()),
            Record::RemoveLink(link) => {
                self.links.remove(&link.id);
                self.exclusions.remove(&link.id);
                self.consents.remove(&link.id);
                self.acl_owners.retain(|_, owner| *owner != link.id);
                self.checkpoints.retain(|key, _| key.link_id != link.id);
            }
            Record::LinkExclusions(new) => _ = self.exclusions.insert(new.link_id, new.clone()),
            Record::LinkConsent(new) => _ = self.consents.insert(new.link_id, *new),
            Record::LinkCheckpoint(new) => {
                let key = CheckpointKey {
                    topic_id: new.topic_id,
                    partition: new.partition_id,
                    link_id: new.link_id,
                };
                self.checkpoints.insert(key, new.clone());
            }
            Record::MirrorTopic(topic) => _ = self.topics.insert(topic.topic_id, topic.clone()),
            Record::MirrorHold(hold) if hold.is_held => _ = self.held.insert(hold.topic_id),
            Record::MirrorHold(hold) => _ = self.held.remove(&hold.topic_id),
            Record::MirrorPartition(partition) => {
                let key = TopicIdPartition::new(partition.topic_id, partition.partition_id);
                self.partitions.insert(key, partition.clone());
            }
            _ => unreachable!("the record is about links"),
        }
        Change::None
    }

    pub(super) fn set_acl_owner(&mut self, acl: &Acl<'static>, owner: Option<Uuid>) {
        match owner {
            Some(link_id) => self.acl_owners.insert(acl.clone(), link_id),
            None => self.acl_owners.remove(acl),
        };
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
        self.held.remove(&topic_id);
        self.checkpoints.retain(|key, _| key.topic_id != topic_id);
    }

    /// They must follow the records of all ACLs, each of which would end a link's ownership.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let acls = self.acl_owners.iter().map(|(acl, &link_id)| {
            let acl = acl.body(true);
            Record::from(LinkAclV1 { link_id, acl })
        });
        let holds = self.held.iter().map(|&topic_id| {
            let is_held = true;
            Record::from(MirrorHoldV1 { topic_id, is_held })
        });
        let links = self.all().cloned().map(Record::from);
        links
            .chain(self.exclusions.values().cloned().map(Record::from))
            .chain(self.consents.values().copied().map(Record::from))
            .chain(acls)
            .chain(self.topics.values().cloned().map(Record::from))
            .chain(holds)
            .chain(self.partitions.values().cloned().map(Record::from))
            .chain(self.checkpoints.values().cloned().map(Record::from))
    }

    pub(crate) fn exclusions(&self, link_id: Uuid) -> LinkExclusionsV1 {
        let none = || LinkExclusionsV1 {
            link_id,
            ..Default::default()
        };
        self.exclusions.get(&link_id).cloned().unwrap_or_else(none)
    }

    pub(crate) fn consent(&self, link_id: Uuid) -> LinkConsentV1 {
        let none = || LinkConsentV1 {
            link_id,
            ..Default::default()
        };
        self.consents.get(&link_id).copied().unwrap_or_else(none)
    }

    /// Returns the link that has created an ACL, and may remove it.
    pub(crate) fn acl_owner<'a>(&'a self, acl: &Acl<'a>) -> Option<Uuid> {
        let owners: &BTreeMap<Acl<'a>, Uuid> = &self.acl_owners;
        owners.get(acl).copied()
    }

    pub(crate) fn acls_of(&self, link_id: Uuid) -> impl Iterator<Item = &Acl<'static>> {
        let owned = self
            .acl_owners
            .iter()
            .filter(move |(_, it)| **it == link_id);
        owned.map(|(acl, _)| acl)
    }

    pub(crate) fn spec(&self, link: &LinkV1) -> LinkSpec {
        let exclusions = self.exclusions(link.id);
        LinkSpec {
            source: link.source.clone(),
            topics: link.topics.clone(),
            groups: link.groups.clone(),
            exclude_topics: Some(exclusions.topics),
            exclude_groups: Some(exclusions.groups),
        }
    }

    pub(crate) fn checkpoint(
        &self,
        link_id: Uuid,
        TopicIdPartition {
            topic_id,
            partition,
        }: TopicIdPartition,
    ) -> Option<&LinkCheckpointV1> {
        self.checkpoints.get(&CheckpointKey {
            topic_id,
            partition,
            link_id,
        })
    }

    pub(crate) fn cutover_point(&self, key: TopicIdPartition) -> Option<CutoverPoint> {
        let epochs = &self.topic(key.topic_id)?.cutover_epochs;
        Some(CutoverPoint {
            epoch: *epochs.get(usize::try_from(key.partition).ok()?)?,
            offset: self.partitions.get(&key)?.cutover?.offset,
        })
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
        key @ TopicIdPartition {
            topic_id,
            partition: partition_id,
        }: TopicIdPartition,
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

    pub(crate) fn is_held(&self, topic_id: Uuid) -> bool {
        self.held.contains(&topic_id)
    }

    /// Returns whether a partition follows its source while its link runs.
    pub(crate) fn is_following(&self, key: TopicIdPartition) -> bool {
        self.topic(key.topic_id)
            .is_some_and(|it| matches!(it.phase, Phase::Mirroring | Phase::Promoting))
            && !self.is_held(key.topic_id)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_topic_takes_only_its_own_checkpoints() {
        let mut links = ClusterLinks::default();
        let topics = [Uuid([1; 16]), Uuid([2; 16])];
        for topic_id in topics {
            let _ = links.replay(&Record::LinkCheckpoint(LinkCheckpointV1 {
                link_id: Uuid::ZERO,
                topic_id,
                partition_id: 0,
                state: crate::protocol::private::linking::CopyState::Copying,
                pairs: Vec::new(),
            }));
        }
        links.forget(topics[0]);
        let left = Vec::from_iter(links.checkpoints.keys().map(|key| key.topic_id));
        assert_eq!(left, topics[1..]);
    }
}
