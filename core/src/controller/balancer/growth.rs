//! Grows the internal topics of a cluster that created them while it had too few brokers.

use std::collections::BTreeMap;

use crate::{
    config::{Layers, topic_keys},
    controller::{
        decide::{INTERNAL_TOPICS, creatable, min_isr_setting},
        image::{MetadataImage, PartitionImage, ResourceKind, TopicImage},
        records::{ConfigV1, Record},
    },
    ids::{TopicIdPartition, Uuid},
    registry,
};

const MIN_ISR: &str = topic_keys::MIN_INSYNC_REPLICAS.name();

/// Returns the replicas that each internal topic should have on so many brokers.
pub(super) fn wanted_factors(
    image: &MetadataImage,
    layers: &Layers<'_>,
    brokers: usize,
) -> BTreeMap<Uuid, usize> {
    let wanted = |name: &&str| {
        Some((
            image.topic(name)?.id(),
            configured_factor(layers, name).min(brokers),
        ))
    };
    let schemas = Some(registry::TOPIC).filter(|it| registry::owns(layers, it));
    INTERNAL_TOPICS
        .iter()
        .chain(&schemas)
        .filter_map(wanted)
        .collect()
}

fn configured_factor(layers: &Layers<'_>, topic: &str) -> usize {
    usize::try_from(creatable(layers, topic).replication_factor).unwrap_or(0)
}

/// Lists the partitions whose replicas no operator chose.
fn managed<'a>(
    image: &'a MetadataImage,
    topic: &'a TopicImage,
) -> impl Iterator<Item = (i32, &'a PartitionImage)> {
    (0..)
        .zip(topic.partitions())
        .filter(|(index, _)| !image.is_manual(TopicIdPartition::new(topic.id(), *index)))
}

/// Counts the internal partitions with fewer replicas than both their configured factor and `brokers`.
pub(super) fn count_short(image: &MetadataImage, layers: &Layers<'_>, brokers: usize) -> usize {
    let short = |(topic_id, factor)| {
        let partitions = managed(image, image.topic_by_id(topic_id)?);
        Some(
            partitions
                .filter(|(_, it)| it.replication_factor() < factor)
                .count(),
        )
    };
    wanted_factors(image, layers, brokers)
        .into_iter()
        .filter_map(short)
        .sum()
}

/// Counts the internal partitions that the registered brokers could give more replicas.
pub(crate) fn internal_partitions_to_grow(image: &MetadataImage, layers: &Layers<'_>) -> usize {
    let brokers = image.brokers().keys().filter(|id| !image.is_draining(**id));
    count_short(image, layers, brokers.count())
}

/// Applies the configured min ISR to each internal topic whose growth `completions` end. A lower value that an operator sets
/// later stays.
pub(super) fn raise_min_isr(
    image: &MetadataImage,
    layers: &Layers<'_>,
    completions: &[Record],
) -> Vec<Record> {
    let raise = |name: &&str| raised_min_isr(image, layers, name, completions);
    INTERNAL_TOPICS.iter().filter_map(raise).collect()
}

fn raised_min_isr(
    image: &MetadataImage,
    layers: &Layers<'_>,
    name: &str,
    completions: &[Record],
) -> Option<Record> {
    let topic = image.topic(name).filter(|_| !completions.is_empty())?;
    let factor = configured_factor(layers, name);
    let is_completed = |index: i32| {
        completions.iter().any(|record| {
            matches!(record, Record::PartitionChange(it) if (it.topic_id, it.partition_id) == (topic.id(), index))
        })
    };
    let mut short = managed(image, topic)
        .filter(|(_, it)| it.replication_factor() < factor)
        .peekable();
    short.peek()?;
    let has_grown =
        short.all(|(index, it)| it.target_replicas().len() >= factor && is_completed(index));
    let wanted = layers.get(min_isr_setting(name)?)?;
    let current: i64 = image
        .topic_configs(name)
        .get(MIN_ISR)?
        .trim()
        .parse()
        .ok()?;
    // The ELR stays valid: whatever the higher value lets commit, the lower one did too.
    (has_grown && current < wanted).then(|| {
        ConfigV1 {
            resource_type: ResourceKind::Topic.code(),
            resource_name: name.to_owned(),
            name: MIN_ISR.to_owned(),
            value: Some(wanted.to_string()),
        }
        .into()
    })
}
