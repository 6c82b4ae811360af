//! Changes a partition's replica set in two records: one adds the new replicas, and one removes the old ones once that is safe.

use super::{
    DecisionContext,
    election_config::{ElectionConfigReader, may_lead},
    partitions::default_directory,
};
use crate::{
    controller::{
        image::{MetadataImage, NO_LEADER, PartitionImage, without},
        records::{PartitionChangeV1, Record},
    },
    ids::{NodeId, TopicIdPartition, Uuid},
    planted::Planted,
};

/// Starts a reassignment or replaces its target. It removes no replica, so it is safe in any state.
pub(super) fn retarget(
    image: &MetadataImage,
    key: TopicIdPartition,
    partition: &PartitionImage,
    target: &[NodeId],
) -> Option<PartitionChangeV1> {
    let mut removing = without(&partition.replicas, target);
    removing.sort_unstable();
    let replicas = [target, &removing].concat();
    let mut adding = without(&replicas, &partition.original_replicas());
    adding.sort_unstable();
    if replicas == partition.replicas && removing == partition.removing_replicas {
        return None;
    }
    // A leader without followers keeps no batches for them; it starts to with a new epoch.
    let gains_followers = partition.replicas.len() == 1 && partition.leader != NO_LEADER;
    Some(PartitionChangeV1 {
        leader: gains_followers.then_some(partition.leader),
        directories: Some(directories(image, partition, &replicas)),
        replicas: Some(replicas),
        adding_replicas: Some(adding),
        removing_replicas: Some(removing),
        ..PartitionChangeV1::none(key.topic_id, key.partition)
    })
}

/// Starts one of the balancer's moves. One that only reorders the replicas also elects the new preferred leader.
pub(in crate::controller) fn start_move(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    key: TopicIdPartition,
    target: &[NodeId],
) -> Option<Record> {
    let partition = image.partition_at(key)?;
    let mut change = retarget(image, key, partition, target)?;
    if !partition.merged(&change).is_reassigning() {
        let is_electable = |id: &NodeId| {
            *id != partition.leader
                && partition.isr.contains(id)
                && may_lead(image, context, partition, *id)
        };
        change.leader = target.first().copied().filter(is_electable);
    }
    Some(change.into())
}

/// Completes the reassignments among `keys` that are ready.
pub(in crate::controller) fn complete_reassignments(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    keys: impl Iterator<Item = TopicIdPartition>,
) -> Vec<Record> {
    let mut election_config = ElectionConfigReader::new(image, context);
    keys.filter_map(|key| {
        let min_isr = election_config.of(image.topic_by_id(key.topic_id)?).min_isr;
        complete(image, context, key, min_isr).map(Record::from)
    })
    .collect()
}

fn complete(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    key: TopicIdPartition,
    min_isr: usize,
) -> Option<PartitionChangeV1> {
    let partition = image.partition_at(key).filter(|it| it.is_reassigning())?;
    let target = partition.target_replicas();
    let isr = without(&partition.isr, &partition.removing_replicas);
    let min_isr = min_isr.min(target.len());
    // An unfit member is about to leave the ISR, and the partition is examined again then.
    let are_fit = isr
        .iter()
        .all(|id| may_lead(image, context, partition, *id));
    if !are_fit
        || !(is_ready(partition, &isr, min_isr)
            || context.planted.has(Planted::REASSIGNMENT_ENDS_EARLY))
    {
        return None;
    }
    let keeps_leader = isr.contains(&partition.leader) && !image.is_balancer_move(key, partition);
    let leader = if keeps_leader {
        partition.leader
    } else {
        *target.iter().find(|id| isr.contains(id))?
    };
    // A new leader epoch discards what the leader knows of a removed replica, and fences that replica's fetches.
    let is_new_epoch = leader != partition.leader
        || !partition.removing_replicas.is_empty()
            && !context.planted.has(Planted::REMOVED_FOLLOWER_REMEMBERED);
    Some(PartitionChangeV1 {
        leader: is_new_epoch.then_some(leader),
        elr: (isr.len() >= min_isr).then(Vec::new),
        last_known_elr: (!partition.last_known_elr.is_empty())
            .then(|| without(&partition.last_known_elr, &partition.removing_replicas)),
        isr: Some(isr),
        directories: Some(directories(image, partition, &target)),
        replicas: Some(target),
        adding_replicas: Some(Vec::new()),
        removing_replicas: Some(Vec::new()),
        ..PartitionChangeV1::none(key.topic_id, key.partition)
    })
}

/// Returns whether the old replicas may go, leaving `isr`.
fn is_ready(partition: &PartitionImage, isr: &[NodeId], min_isr: usize) -> bool {
    let (adding, removing) = (&partition.adding_replicas, &partition.removing_replicas);
    let is_relied_on = |id: &NodeId| partition.holders().any(|holder| holder == *id);
    if adding == removing && !removing.iter().any(is_relied_on) {
        // Cancelled before any commit depended on the new replicas.
        return true;
    }
    // As in Kafka, a lower replication factor waits for all remaining replicas.
    let awaited = if adding.len() < removing.len() {
        partition.target_replicas()
    } else {
        partition.incoming_replicas()
    };
    isr.len() >= min_isr && awaited.iter().all(|id| isr.contains(id))
}

fn directories(
    image: &MetadataImage,
    partition: &PartitionImage,
    replicas: &[NodeId],
) -> Vec<Uuid> {
    let directory = |id: &NodeId| {
        partition
            .directory(*id)
            .unwrap_or_else(|| default_directory(image, *id))
    };
    replicas.iter().map(directory).collect()
}
