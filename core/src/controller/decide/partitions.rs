//! Validates manual assignments and builds the records of new partitions.

use super::{ApiError, ErrorCode};
use crate::{
    controller::{
        Capability,
        image::{MetadataImage, PartitionImage, published::is_cordoned},
        records::{PartitionV1, Record},
    },
    ids::{Epoch, NodeId, Uuid},
};

/// Checks one manual assignment; `replication_factor` is that of the partitions before it.
pub(super) fn check_assignment(
    image: &MetadataImage,
    replicas: &[i32],
    replication_factor: Option<usize>,
) -> Result<Vec<NodeId>, ApiError> {
    let reject = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return reject(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        );
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    let mut previous = None;
    for broker in sorted {
        if image.broker(NodeId(broker)).is_none() {
            return reject(format!(
                "The manual partition assignment includes broker {broker}, but no such broker is registered."
            ));
        }
        if image.is_draining(NodeId(broker)) {
            return reject(format!(
                "The manual partition assignment includes broker {broker}, which is being decommissioned."
            ));
        }
        if is_cordoned(image, NodeId(broker)) {
            return reject(format!(
                "The manual partition assignment includes broker {broker}, but all its log directories are cordoned."
            ));
        }
        if previous == Some(broker) {
            return reject(format!(
                "The manual partition assignment includes the broker {broker} more than once."
            ));
        }
        previous = Some(broker);
    }
    if let Some(factor) = replication_factor
        && factor != replicas.len()
    {
        return reject(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             previous partitions, which have {factor} replica(s).",
            replicas.len()
        ));
    }
    Ok(replicas.iter().copied().map(NodeId).collect())
}

/// Makes the record of a new partition, led by its first live replica; `None` if no replica is live.
pub(super) fn partition_record(
    image: &MetadataImage,
    topic_id: Uuid,
    partition_id: i32,
    replicas: Vec<NodeId>,
    first_epoch: i32,
) -> Option<Record> {
    let active = |id: &NodeId| {
        image
            .broker(*id)
            .is_some_and(super::super::image::BrokerImage::is_active)
    };
    let isr: Vec<NodeId> = replicas.iter().copied().filter(active).collect();
    let leader = *isr.first()?;
    let directories = replicas
        .iter()
        .map(|id| default_directory(image, *id))
        .collect();
    // The inactive replicas lack no committed record either. If only the leader counted, the loss of its disk would leave no
    // log that can be elected.
    let is_alone = isr.len() == 1 && image.supports(Capability::LogComparison);
    let last_known_elr = replicas
        .iter()
        .copied()
        .filter(|id| is_alone && *id != leader)
        .collect();
    let record = PartitionV1 {
        topic_id,
        partition_id,
        replicas,
        directories,
        isr,
        elr: Vec::new(),
        last_known_elr,
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader,
        leader_recovering: false,
        leader_epoch: Epoch(first_epoch),
        partition_epoch: first_epoch,
    };
    Some(record.into())
}

/// Returns the replicas' directory ids if they change, which happens when a replica rejoins the ISR on a new disk.
pub(super) fn moved_directories(
    image: &MetadataImage,
    partition: &PartitionImage,
    isr: &[NodeId],
) -> Option<Vec<Uuid>> {
    let replicas = partition.replicas.iter().zip(&partition.directories);
    let directories: Vec<Uuid> = replicas
        .map(|(id, directory)| {
            let is_lost = isr.contains(id)
                && image
                    .broker(*id)
                    .is_some_and(|broker| !broker.is_online(*directory));
            if is_lost {
                default_directory(image, *id)
            } else {
                *directory
            }
        })
        .collect();
    (directories != partition.directories).then_some(directories)
}

/// Returns the directory that a replica will be put in, if the broker has no choice; the zero id if it will choose.
pub(super) fn default_directory(image: &MetadataImage, broker: NodeId) -> Uuid {
    match image
        .broker(broker)
        .map(|broker| broker.log_dirs.as_slice())
    {
        Some([only]) => *only,
        _ => Uuid::ZERO,
    }
}
