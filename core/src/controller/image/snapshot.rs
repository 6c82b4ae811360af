//! Converts the image to snapshot records, and hashes it.

use std::hash::Hasher as _;

use fnv::FnvHasher;

use super::MetadataImage;
use crate::controller::Capability;
use crate::{
    controller::records::{
        ClusterIdV1, ConfigV1, FeatureLevelV1, GroupConfigV1, METADATA_VERSION, ProducerIdsV1,
        Record, TopicV1, VotersV1,
    },
    ids::TopicIdPartition,
};

impl MetadataImage {
    /// Returns the shortest list of records that builds this image from nothing, in an order fixed by names.
    #[must_use]
    pub(crate) fn to_snapshot_records(&self) -> Vec<Record> {
        let mut records = Vec::new();
        self.for_each_record(&mut |record| records.push(record));
        records
    }

    /// Returns a number that is the same for equal images on every node, in every run and in every build that writes
    /// the same record versions.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        let mut hash = FnvHasher::default();
        self.for_each_record(&mut |record| hash.write(&record.encode().unwrap_or_default()));
        hash.finish()
    }

    fn for_each_record(&self, emit: &mut dyn FnMut(Record)) {
        self.for_each_but_segments(emit);
        self.remote
            .for_each_record(self.supports(Capability::ManifestBackups), emit);
    }

    /// Emits the feature levels and the cluster id.
    fn for_each_of_identity(&self, emit: &mut dyn FnMut(Record)) {
        // The metadata version comes first, because it gates the other records.
        let first = self.features.get_key_value(METADATA_VERSION);
        let rest = self
            .features
            .iter()
            .filter(|(name, _)| *name != METADATA_VERSION);
        for (name, level) in first.into_iter().chain(rest) {
            emit(
                FeatureLevelV1 {
                    name: name.clone(),
                    level: *level,
                }
                .into(),
            );
        }
        if let Some(cluster_id) = &self.cluster_id {
            emit(
                ClusterIdV1 {
                    cluster_id: cluster_id.clone(),
                }
                .into(),
            );
        }
    }

    /// Emits a manifest, after enough of the cluster and of its topic to restore it alone. The last partition gives their number.
    pub(crate) fn for_each_of_manifest(
        &self,
        key @ TopicIdPartition { topic_id, .. }: TopicIdPartition,
        emit: &mut dyn FnMut(Record),
    ) -> Option<()> {
        let (topic, manifest) = (self.topic_by_id(topic_id)?, self.remote.get(key)?);
        self.for_each_of_identity(emit);
        emit(
            TopicV1 {
                topic_id,
                name: topic.name().as_str().to_owned(),
            }
            .into(),
        );
        emit(
            topic
                .partitions()
                .last()?
                .to_record(topic_id, topic.partition_count() - 1)
                .into(),
        );
        emit(manifest.header(key).into());
        manifest.for_each_record(key, true, emit);
        Some(())
    }

    /// Emits a snapshot without the remote segments, tombstones and claims.
    pub(crate) fn for_each_but_segments(&self, emit: &mut dyn FnMut(Record)) {
        self.for_each_of_identity(emit);
        if !self.voters.is_empty() {
            emit(
                VotersV1 {
                    voters: self.voters.clone(),
                }
                .into(),
            );
        }
        self.access.records().for_each(&mut *emit);
        for broker in self.brokers.all().values() {
            emit(broker.to_record().into());
        }
        self.brokers
            .default_records()
            .for_each(|it| emit(it.into()));
        for topic in self.topics.by_name() {
            let name = topic.name().as_str().to_owned();
            emit(
                TopicV1 {
                    topic_id: topic.id(),
                    name,
                }
                .into(),
            );
            for (number, partition) in (0..).zip(topic.partitions()) {
                emit(partition.to_record(topic.id(), number).into());
            }
        }
        self.recoveries.records().for_each(&mut *emit);
        self.remote.headers().for_each(&mut *emit);
        self.links.records().for_each(&mut *emit);
        self.balancing.for_each_record(emit);
        self.credentials.for_each_record(emit);
        self.for_each_config(emit);
        let next_producer_id = self.next_producer_id;
        if next_producer_id > 0 {
            emit(ProducerIdsV1 { next_producer_id }.into());
        }
    }

    fn for_each_config(&self, emit: &mut dyn FnMut(Record)) {
        for (group_id, configs) in &self.group_configs {
            for (name, value) in configs {
                emit(Record::GroupConfig(GroupConfigV1 {
                    group_id: group_id.clone(),
                    name: name.clone(),
                    value: Some(value.clone()),
                }));
            }
        }
        for (resource, configs) in self.configs.all() {
            for (name, value) in configs {
                emit(
                    ConfigV1 {
                        resource_type: resource.kind.code(),
                        resource_name: resource.name.clone(),
                        name: name.clone(),
                        value: Some(value.clone()),
                    }
                    .into(),
                );
            }
        }
    }
}
