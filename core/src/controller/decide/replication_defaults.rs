//! Chooses the default replication factor and min ISR of a new cluster, and applies a min ISR that the brokers' files have raised.
//!
//! A cluster chooses once: at bootstrap if its files name three nodes that are brokers and controllers, and otherwise when its third
//! broker reports its settings. No client sees that broker before.

use super::{is_internal_topic, min_isr::MIN_INSYNC_REPLICAS};
use crate::{
    config::{OverrideMap, StaticConfig},
    controller::{
        image::{
            MetadataImage, ResourceKind, TopicImage,
            formation::{self, AWAITS_BROKERS, KEEPS_MIN_ISR, REPLICATION_FACTOR},
            published::highest_min_isr,
        },
        records::{ConfigV1, Record},
    },
};

/// The fewest brokers that can lose one and still acknowledge on two.
pub(crate) const REDUNDANT_BROKERS: usize = 3;
const REDUNDANT_FACTOR: i64 = 3;
const REDUNDANT_MIN_ISR: i64 = 2;

/// Returns the records that give a cluster of at least three brokers its defaults. `files` are the settings of its nodes.
pub(crate) fn redundant_defaults(image: &MetadataImage, files: &[&OverrideMap]) -> Vec<Record> {
    let told = |name| files.iter().filter_map(|file| number(file, name)).max();
    let factor = told(REPLICATION_FACTOR).unwrap_or(REDUNDANT_FACTOR);
    let mut records = vec![formation::record(
        REPLICATION_FACTOR,
        Some(factor.to_string()),
    )];

    // With two replicas, a min ISR of 2 would stop writes during every restart.
    if told(MIN_INSYNC_REPLICAS).is_none()
        && !image.keeps_min_isr()
        && factor >= REDUNDANT_FACTOR
        && highest_min_isr(image) < REDUNDANT_MIN_ISR
    {
        records.push(min_isr_record(REDUNDANT_MIN_ISR));
    }
    records
}

/// Returns the records that the brokers' published settings call for. `fixed` is the controller's own file.
pub(crate) fn follow_brokers(image: &MetadataImage, fixed: &StaticConfig) -> Vec<Record> {
    let brokers = image.brokers().keys();
    let mut files = Vec::from_iter(brokers.filter_map(|id| image.broker_defaults(*id)));
    let mut records = Vec::new();

    // One broker's file changes nothing, and neither does a value that an operator has lowered since it applied. The ELR stays
    // valid: whatever the higher value lets commit, the lower one did too.
    let in_all_files = files.iter().map(|file| number(file, MIN_INSYNC_REPLICAS));
    if let Some(min_isr) = in_all_files.min().flatten()
        && files.len() == image.brokers().len()
        && min_isr > highest_min_isr(image)
    {
        records.push(min_isr_record(min_isr));
    }

    if image.awaits_brokers() && files.len() >= REDUNDANT_BROKERS {
        records.push(formation::record(AWAITS_BROKERS, None));
        // Somebody has chosen two replicas while the cluster was smaller, and a higher min ISR would cost them availability.
        if !image.topics().any(|it| is_replicated_by_user(it)) {
            files.push(fixed.values());
            records.extend(redundant_defaults(image, &files));
        }
    }
    records
}

/// Returns the record that protects a cluster-wide min ISR among an operator's `changes` from the cluster's later choice.
pub(super) fn keep_min_isr(image: &MetadataImage, changes: &[Record]) -> Option<Record> {
    let sets_min_isr = |record: &Record| matches!(record, Record::Config(it) if it.resource_name.is_empty() && it.name == MIN_INSYNC_REPLICAS);
    (image.awaits_brokers() && changes.iter().any(sets_min_isr))
        .then(|| formation::record(KEEPS_MIN_ISR, Some(true.to_string())))
}

fn is_replicated_by_user(topic: &TopicImage) -> bool {
    let name = topic.name().as_str();
    let first = topic.partition(0);
    !is_internal_topic(name)
        && name != crate::registry::TOPIC
        && first.is_some_and(|it| it.replication_factor() > 1)
}

fn number(file: &OverrideMap, name: &str) -> Option<i64> {
    file.get(name)?.trim().parse().ok()
}

fn min_isr_record(min_isr: i64) -> Record {
    let record = ConfigV1 {
        resource_type: ResourceKind::Broker.code(),
        resource_name: String::new(),
        name: MIN_INSYNC_REPLICAS.to_owned(),
        value: Some(min_isr.to_string()),
    };
    record.into()
}
