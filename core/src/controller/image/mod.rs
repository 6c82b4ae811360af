//! The metadata image: the cluster's state as of an offset in the metadata log.
//!
//! [`MetadataImage::replay`] is its only mutator. A record that is inconsistent with the image is an error, never a panic.
//! Iteration is always ordered by name or id. Equal images have equal [`MetadataImage::state_hash`]es on every node, whether they
//! were built from the log, from a snapshot, or from both.

mod access;
mod balancing;
mod change;
mod cluster;
mod configs;
mod credentials;
mod error;
pub(crate) mod formation;
mod index;
mod links;
mod manifest;
mod offline;
mod partition;
pub(crate) mod published;
mod recovery;
mod remote;
mod snapshot;
mod topics;

use std::{collections::BTreeMap, sync::Arc};

pub(crate) use self::access::QuotaKey;
pub(crate) use self::balancing::without;
pub(crate) use self::links::CutoverPoint;
pub(crate) use self::offline::{LOST_DIRECTORY, io_error_marker, is_offline_in, offline_marker};
pub(crate) use self::recovery::{FORCED_EPOCH_SKIP, PRODUCER_ID_SKIP, forced_recoveries};
pub use self::{
    change::Change,
    cluster::BrokerImage,
    configs::{ConfigResource, ResourceKind},
    error::ReplayError,
    partition::{NO_LEADER, PartitionImage},
    topics::TopicImage,
};
pub(crate) use self::{manifest::Manifest, remote::remote_segments_max};

use self::{cluster::Brokers, configs::Configs, topics::Topics};
use super::records::{
    ConfigV1, GroupConfigV1, METADATA_VERSION, METADATA_VERSION_MAX, PartitionChangeV1,
    PartitionV1, Record, TopicV1, VoterV1,
};
use crate::{
    config::{Layers, OverrideMap, StaticConfig, broker_keys},
    ids::{NodeId, TopicIdPartition, TopicName, Uuid},
};

/// The state that the metadata log describes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataImage {
    features: BTreeMap<String, u16>,
    cluster_id: Option<String>,
    voters: Vec<VoterV1>,
    brokers: Brokers,
    topics: Topics,
    balancing: balancing::Balancing,
    recoveries: recovery::Recoveries,
    pub(crate) remote: remote::RemoteLogs,
    pub(crate) links: links::ClusterLinks,
    configs: Configs,
    pub(crate) credentials: credentials::Credentials,
    access: access::Access,
    group_configs: BTreeMap<String, OverrideMap>,
    next_producer_id: i64,
}

impl MetadataImage {
    /// Makes the image of an empty log.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies one record and returns its effect.
    ///
    /// # Errors
    /// If the record is inconsistent with the image, which stays unchanged. The log, the snapshot or this build is at fault.
    pub fn replay(&mut self, record: &Record) -> Result<Change, ReplayError> {
        // The active controller replays each record before it appends it, so this also gates every write. An empty log is at level 1.
        let level = record.metadata_version();
        if level > 1 && level > self.feature_level(METADATA_VERSION) {
            return Err(ReplayError::NotEnabled {
                kind: record.kind(),
                level,
            });
        }
        match record {
            Record::NoOp(_) => Ok(Change::None),
            Record::Acl(record) => Ok(self.replay_acl(record.clone(), None)),
            Record::LinkAcl(it) => Ok(self.replay_acl(it.acl.clone(), Some(it.link_id))),
            Record::ClientQuota(record) => Ok(self.access.replay_quota(None, record.clone())),
            Record::RateQuota(it) => Ok(self.access.replay_quota(it.ip.clone(), it.quota.clone())),
            Record::FeatureLevel(record) => self.replay_feature_level(&record.name, record.level),
            Record::ClusterId(record) => self.replay_cluster_id(&record.cluster_id),
            Record::Voters(record) => {
                self.voters.clone_from(&record.voters);
                Ok(Change::Voters)
            }
            Record::RegisterBroker(record) => {
                self.brokers.register(record);
                Ok(Change::Broker(record.broker_id))
            }
            Record::BrokerRegistrationChange(record) => {
                let known = self.brokers.change(record);
                Self::broker_change(known, record.broker_id, record.broker_epoch)
            }
            Record::UnregisterBroker(record) => {
                let known = self
                    .brokers
                    .unregister(record.broker_id, record.broker_epoch);
                Self::broker_change(known, record.broker_id, record.broker_epoch)
            }
            Record::BrokerDefaults(record) => {
                self.brokers.set_defaults(record);
                Ok(Change::Broker(record.broker_id))
            }
            Record::StoreClaim(record) => Ok(self.remote.replay_claim(*record)),
            Record::Link(_)
            | Record::RemoveLink(_)
            | Record::LinkExclusions(_)
            | Record::LinkConsent(_)
            | Record::MirrorHold(_)
            | Record::LinkCheckpoint(_)
            | Record::MirrorTopic(_)
            | Record::MirrorPartition(_) => Ok(self.links.replay(record)),
            Record::Topic(record) => self.replay_topic(record),
            Record::Partition(record) => self.replay_partition(record),
            Record::PartitionChange(record) => self.replay_partition_change(record),
            Record::LeaderRecovery(record) => Ok(self.recoveries.set(*record)),
            Record::RemoteLog(it) => Ok(self.remote.replay(it.key(), |to| to.apply(it))),
            Record::RemoteSegments(it) => {
                Ok(self.remote.replay(it.key(), |to| to.apply_packed(it)))
            }
            Record::RemoteTombstone(record) => Ok(self.remote.add_tombstone(record.topic_id)),
            Record::ManualAssignment(record) => Ok(self.balancing.mark(record)),
            Record::Balancing(record) => Ok(self.balancing.set_goals(record)),
            Record::RemoveTopic(record) => self.replay_remove_topic(record.topic_id),
            Record::Config(record) => self.replay_config(record),
            Record::ScramCredential(record) => Ok(self.credentials.set(record)),
            Record::RemoveScramCredential(record) => Ok(self.credentials.remove(record)),
            Record::GroupConfig(record) => Ok(self.replay_group_config(record)),
            Record::ProducerIds(record) => {
                self.next_producer_id = record.next_producer_id;
                Ok(Change::None)
            }
            Record::ClearElr(it) => Ok(Change::ElrCleared(
                self.topics.clear_elr(it.topic_name.as_deref()),
            )),
        }
    }

    fn replay_partition(&mut self, record: &PartitionV1) -> Result<Change, ReplayError> {
        let known = self.topics.add_partition(record);
        let (topic_id, partition_id) = (record.topic_id, record.partition_id);
        let change = Change::PartitionCreated {
            topic_id,
            partition_id,
        };
        known.then_some(change).ok_or(ReplayError::Partition {
            topic_id,
            partition_id,
        })
    }

    fn replay_partition_change(
        &mut self,
        record: &PartitionChangeV1,
    ) -> Result<Change, ReplayError> {
        let (topic_id, partition_id) = (record.topic_id, record.partition_id);
        let before = self
            .topics
            .change_partition(record)
            .ok_or(ReplayError::Partition {
                topic_id,
                partition_id,
            })?;
        Ok(if before.would_elect_uncleanly(record) {
            if self.supports(super::Capability::LogComparison) {
                let epoch = before.merged(record).leader_epoch;
                self.recoveries.on_election(record, epoch);
            }
            Change::LeaderElectedUncleanly {
                topic_id,
                partition_id,
            }
        } else {
            Change::PartitionChanged {
                topic_id,
                partition_id,
            }
        })
    }

    fn replay_topic(&mut self, record: &TopicV1) -> Result<Change, ReplayError> {
        let topic_id = record.topic_id;
        if self.topics.create(topic_id, &record.name) {
            return Ok(Change::TopicCreated(topic_id));
        }
        Err(ReplayError::TopicExists {
            topic_id,
            name: record.name.clone(),
        })
    }

    fn replay_config(&mut self, record: &ConfigV1) -> Result<Change, ReplayError> {
        let code = record.resource_type;
        let kind = ResourceKind::from_code(code).ok_or(ReplayError::Resource { code })?;
        let resource = ConfigResource {
            kind,
            name: record.resource_name.clone(),
        };
        self.configs.set(resource.clone(), record);
        Ok(Change::Config(resource))
    }

    fn replay_group_config(&mut self, record: &GroupConfigV1) -> Change {
        let configs = self
            .group_configs
            .entry(record.group_id.clone())
            .or_default();
        match &record.value {
            Some(value) => configs.insert(record.name.clone(), value.clone()),
            None => configs.remove(&record.name),
        };
        if configs.is_empty() {
            self.group_configs.remove(&record.group_id);
        }
        Change::None
    }

    fn replay_feature_level(&mut self, name: &str, level: u16) -> Result<Change, ReplayError> {
        if name == METADATA_VERSION && level > METADATA_VERSION_MAX {
            return Err(ReplayError::MetadataVersion { level });
        }
        if level == 0 {
            self.features.remove(name);
        } else {
            self.features.insert(name.to_owned(), level);
        }
        Ok(Change::FeatureLevel(name.to_owned()))
    }

    fn replay_cluster_id(&mut self, found: &str) -> Result<Change, ReplayError> {
        match &self.cluster_id {
            Some(own) if own != found => Err(ReplayError::ClusterId {
                own: own.clone(),
                found: found.to_owned(),
            }),
            _ => {
                self.cluster_id = Some(found.to_owned());
                Ok(Change::ClusterId)
            }
        }
    }

    fn replay_remove_topic(&mut self, topic_id: Uuid) -> Result<Change, ReplayError> {
        let topic = self
            .topics
            .remove(topic_id)
            .ok_or(ReplayError::NoTopic { topic_id })?;
        self.configs
            .forget(&ConfigResource::topic(topic.name().as_str()));
        self.balancing.forget(topic_id);
        self.recoveries.forget(topic_id);
        self.remote.forget(topic_id);
        self.links.forget(topic_id);
        Ok(Change::TopicRemoved(topic))
    }

    fn broker_change(
        known: bool,
        broker_id: NodeId,
        broker_epoch: i64,
    ) -> Result<Change, ReplayError> {
        if known {
            return Ok(Change::Broker(broker_id));
        }
        Err(ReplayError::Broker {
            broker_id,
            broker_epoch,
        })
    }
}

impl MetadataImage {
    /// Returns the cluster's id, once it has been given.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Returns the id that clients are told. Nodes compare the whole one.
    pub(crate) fn reported_cluster_id(&self) -> Option<&str> {
        self.cluster_id().map(crate::logdir::cluster_id::reported)
    }

    /// Returns a feature's finalized level, 0 if it has none.
    #[must_use]
    pub fn feature_level(&self, name: &str) -> u16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Returns all finalized features.
    #[must_use]
    pub const fn features(&self) -> &BTreeMap<String, u16> {
        &self.features
    }

    /// Returns the voters of the controller quorum.
    #[must_use]
    pub fn voters(&self) -> &[VoterV1] {
        &self.voters
    }

    /// Returns all registered brokers, by id.
    #[must_use]
    pub const fn brokers(&self) -> &BTreeMap<NodeId, BrokerImage> {
        self.brokers.all()
    }

    /// Returns a registered broker.
    #[must_use]
    pub fn broker(&self, id: NodeId) -> Option<&BrokerImage> {
        self.brokers.all().get(&id)
    }

    /// Returns the static defaults that a broker has published.
    pub(crate) fn broker_defaults(&self, id: NodeId) -> Option<&OverrideMap> {
        self.brokers.defaults(id)
    }

    /// Returns a topic by its name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.find(name)
    }

    /// Returns a topic by its id.
    #[must_use]
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.topics.get(id)
    }

    /// Returns all topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.by_name()
    }

    /// Iterates over the topics' names in order, beginning with `first` or the next after it.
    pub(crate) fn topic_names_from(&self, first: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.topics.names_from(first)
    }

    /// Returns the number of topics.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Returns the number of partitions of all topics.
    #[must_use]
    pub const fn partition_count(&self) -> usize {
        self.topics.partition_count()
    }

    /// Returns a topic whose name collides with `name` in metrics, where `.` and `_` are the same.
    #[must_use]
    pub(crate) fn colliding_topic(&self, name: &str) -> Option<&TopicName> {
        self.topics.colliding(name)
    }

    /// Returns a topic whose name differs from `name` only in case.
    pub(crate) fn topic_in_other_case(&self, name: &str) -> Option<&TopicName> {
        self.topics.in_other_case(name)
    }

    /// Returns the partitions with `broker` in their ISR, or the leaderless ones for [`NO_LEADER`].
    pub(crate) fn partitions_in_sync_with(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        self.partitions_in_sync_after(broker, None)
    }

    /// Like [`Self::partitions_in_sync_with`], but resumes after a given partition, in id order.
    pub(crate) fn partitions_in_sync_after(
        &self,
        broker: NodeId,
        after: Option<TopicIdPartition>,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        self.topics.index().in_sync(broker, after)
    }

    /// Returns the partitions with `broker` in their ELR (KIP-966).
    pub(crate) fn partitions_eligible_for(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        self.topics.index().eligible(broker, None)
    }

    /// Returns the partitions whose leader is not the preferred replica, resuming after a given one.
    pub(crate) fn partitions_led_elsewhere(
        &self,
        after: Option<TopicIdPartition>,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        self.topics.index().led_elsewhere(after)
    }

    /// Returns the dynamic configs of a resource.
    #[must_use]
    pub fn configs(&self, resource: &ConfigResource) -> &OverrideMap {
        self.configs.of(resource)
    }

    /// Returns a topic's config overrides.
    #[must_use]
    pub fn topic_configs(&self, name: &str) -> &OverrideMap {
        self.configs.of(&ConfigResource::topic(name))
    }

    pub(crate) fn group_configs(&self, group_id: &str) -> &OverrideMap {
        self.group_configs
            .get(group_id)
            .unwrap_or(&configs::NO_CONFIGS)
    }

    pub(crate) fn configured_groups(&self) -> impl Iterator<Item = &str> {
        self.group_configs.keys().map(String::as_str)
    }

    /// Returns the first producer id that is not allocated.
    pub(crate) const fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Returns a broker's config layers.
    #[must_use]
    pub fn layers<'layers>(
        &'layers self,
        fixed: &'layers StaticConfig,
        node_id: NodeId,
    ) -> Layers<'layers> {
        Layers::new(
            fixed,
            self.configs.of(&ConfigResource::all_brokers()),
            self.configs.of(&ConfigResource::broker(node_id)),
        )
        .with_built_in(self.formation())
    }

    /// Returns the cluster-wide `min.insync.replicas`.
    pub(crate) fn cluster_min_isr(&self) -> i64 {
        let configs = self.configs.of(&ConfigResource::all_brokers());
        let text = configs.get(broker_keys::MIN_INSYNC_REPLICAS.name());
        text.and_then(|it| it.trim().parse().ok()).unwrap_or(1)
    }
}

#[cfg(test)]
mod tests;
