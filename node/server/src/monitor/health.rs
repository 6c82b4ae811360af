//! The health of partitions, from the committed metadata.

use seedlog_core::{
    broker::{ReplicaStatus, Status},
    controller::image::{NO_LEADER, PartitionImage},
    ids::TopicName,
    remote::RemoteLogStatus,
    replication::PartitionState,
};

/// From worst to best. Each level counts towards the better ones too: an offline partition is also under-replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Offline,
    UnderMinIsr,
    UnderReplicated,
    Healthy,
}

pub(super) struct Partition<'a> {
    pub(super) topic: &'a TopicName,
    pub(super) index: usize,
    pub(super) image: &'a PartitionImage,
    pub(super) health: Health,
}

pub(super) fn partitions(status: &Status) -> impl Iterator<Item = Partition<'_>> {
    status.topics.iter().flat_map(|(topic, min_isr)| {
        topic
            .partitions()
            .iter()
            .enumerate()
            .map(|(index, image)| Partition {
                topic: topic.name(),
                index,
                image,
                health: health(image, *min_isr),
            })
    })
}

/// Counts the partitions at this level or worse.
pub(super) fn count(status: &Status, level: Health) -> usize {
    partitions(status)
        .filter(|partition| partition.health <= level)
        .count()
}

fn health(partition: &PartitionImage, min_isr: usize) -> Health {
    // A replica that a reassignment is still copying is not missing.
    let replicas = partition
        .replicas
        .len()
        .saturating_sub(partition.adding_replicas.len());
    match partition.isr.len() {
        _ if partition.leader == NO_LEADER => Health::Offline,
        isr if isr < min_isr.min(replicas) => Health::UnderMinIsr,
        isr if isr < replicas => Health::UnderReplicated,
        _ => Health::Healthy,
    }
}

/// Leaves out the logs that are not open, whose offsets are unknown.
pub(super) fn tiered_replicas(status: &Status) -> Vec<(&ReplicaStatus, RemoteLogStatus)> {
    status
        .replicas
        .iter()
        .filter(|replica| replica.state == PartitionState::Open)
        .filter_map(|replica| Some((replica, replica.remote?)))
        .collect()
}
