//! Gives the local replicas of mirror topics their committed metadata.

use super::{Env, ReplicaManager};
use crate::{
    controller::image::{ConfigResource, MetadataImage},
    ids::{Epoch, TopicIdPartition, Uuid},
    log::mirroring::MirrorHistory,
};

impl ReplicaManager {
    /// Applies a record about a mirror topic, or about one of its partitions.
    pub(crate) fn on_mirror(&mut self, env: &mut Env<'_>, topic_id: Uuid, index: Option<i32>) {
        if let Some(index) = index {
            update_mirror(self, env, TopicIdPartition::new(topic_id, index));
        } else if let Some(topic) = env.cluster().image().topic_by_id(topic_id) {
            // Retention starts at the cutover.
            self.apply_config(env, &ConfigResource::topic(topic.name().as_str()));
        }
    }
}

pub(super) fn history(image: &MetadataImage, key: TopicIdPartition) -> Option<MirrorHistory> {
    let (topic, at) = (
        image.links.topic(key.topic_id)?,
        usize::try_from(key.partition).ok()?,
    );
    let partition = image.links.partition(key);
    Some(MirrorHistory {
        first_epoch: *topic.first_epochs.get(at)?,
        cutover_epoch: topic
            .cutover_epochs
            .get(at)
            .copied()
            .unwrap_or(Epoch(i32::MAX)),
        cutover_offset: partition.cutover.map(|it| it.offset),
        start: partition.start,
        source_epochs: partition
            .epochs
            .iter()
            .map(|it| (it.epoch, it.base))
            .collect(),
    })
}

/// Call this before a replica opens its log or takes a new leader epoch.
pub(super) fn update_mirror(
    replicas: &mut ReplicaManager,
    env: &mut Env<'_>,
    key: TopicIdPartition,
) {
    if let Some(history) = history(env.cluster().image(), key)
        && let Some(slot) = replicas.slot_of(key.topic_id, key.partition)
    {
        replicas
            .partitions
            .with(&mut env.io, slot, |partition, log, _| {
                partition.set_mirror_history(log, history)
            });
    }
}
