//! Clears the ELRs that a change of `min.insync.replicas` invalidates.
//!
//! An ELR member has every committed record until the ISR is large enough to commit without it. Kafka clears the ELR on any
//! change, after which one power loss can take committed records.

use std::collections::{BTreeMap, BTreeSet};

use super::ConfigTarget;
use crate::{
    config::topic_keys,
    controller::{
        image::MetadataImage,
        records::{PartitionChangeV1, Record},
    },
    ids::TopicIdPartition,
};

pub(super) const MIN_INSYNC_REPLICAS: &str = topic_keys::MIN_INSYNC_REPLICAS.name();

/// Returns the records that clear the ELR of each partition that can commit once `changes` apply.
pub(super) fn clear_outdated_elr(image: &MetadataImage, changes: &[Record]) -> Vec<Record> {
    let changed: BTreeMap<(i8, &str), Option<&String>> = changes
        .iter()
        .filter_map(|record| match record {
            Record::Config(it) if it.name == MIN_INSYNC_REPLICAS => Some((
                (it.resource_type, it.resource_name.as_str()),
                it.value.as_ref(),
            )),
            _ => None,
        })
        .collect();
    if changed.is_empty() {
        return Vec::new();
    }
    let value = |kind: ConfigTarget, name: &str| -> Option<usize> {
        let stored = || kind.configs(image, name).get(MIN_INSYNC_REPLICAS);
        let text = changed.get(&(kind.code(), name)).copied();
        text.unwrap_or_else(stored)?.trim().parse().ok()
    };
    let brokers = image.brokers().keys();
    let mut keys: BTreeSet<_> = brokers
        .flat_map(|id| image.partitions_eligible_for(*id))
        .collect();
    keys.retain(
        |&TopicIdPartition {
             topic_id,
             partition: index,
         }| {
            let topic = image.topic_by_id(topic_id).expect("the index is current");
            let partition = topic.partition(index).expect("the index is current");
            let min_isr = value(ConfigTarget::Topic, topic.name().as_str())
                .or_else(|| value(ConfigTarget::Broker, ""));
            partition.isr.len()
                >= min_isr
                    .unwrap_or(1)
                    .clamp(1, partition.replication_factor())
        },
    );
    let clear = |key: TopicIdPartition| PartitionChangeV1 {
        elr: Some(Vec::new()),
        ..PartitionChangeV1::none(key.topic_id, key.partition)
    };
    keys.into_iter().map(|key| clear(key).into()).collect()
}
