//! Replaces a follower's log that ends below its leader's removal offset.
//!
//! The directory is renamed, which is atomic, and an empty log follows the leader. The old records stay until the new log is in the
//! ISR, because they may be the last intact ones. If the broker restarts before that, they stay until an operator removes them.

use std::collections::BTreeMap;

use super::{Env, ReplicaManager};
use crate::{
    controller::features::Capability,
    event::Event,
    ids::Offset,
    log::Removals,
    planted::Planted,
    replication::{Delivery, Freshness, Partition, SlotId, TopicIdPartition},
    storage::{FileOp, FilePath, Owner},
};

/// The renamed directories of each partition, each with the offset that its successor must reach.
#[derive(Debug, Default)]
pub(super) struct StaleDirectories(BTreeMap<TopicIdPartition, Vec<(FilePath, Offset)>>);

impl StaleDirectories {
    /// Removes the directories that a follower in the ISR has made redundant.
    pub(super) fn remove_replaced(&mut self, env: &mut Env<'_>, partition: &Partition) {
        let (key, assignment) = (key(partition), partition.assignment());
        let Some(directories) = self.0.get_mut(&key) else {
            return;
        };
        if partition.following().is_none() || !assignment.isr.contains(&assignment.local) {
            return;
        }
        for (dir, _) in directories.extract_if(.., |(_, end)| *end <= partition.log().end()) {
            env.io
                .storage
                .submit(Owner::NOBODY, FileOp::RemoveDir { dir });
        }
        if directories.is_empty() {
            self.0.remove(&key);
        }
    }
}

impl ReplicaManager {
    /// Returns whether a follower may append a response, given the removal offsets that came with it.
    pub(super) fn admits(
        &mut self,
        env: &mut Env<'_>,
        delivery: &Delivery,
        removals: &BTreeMap<TopicIdPartition, Removals>,
    ) -> bool {
        let Some(key) = self.partitions.get(delivery.slot).map(key) else {
            return true;
        };
        let Some(&leader) = removals
            .get(&key)
            .filter(|_| !env.io.planted.has(Planted::STALE_REPLICA_KEPT))
        else {
            return true;
        };
        let topic = env.cluster().image().topic_by_id(key.topic_id);
        let Some(committed) = topic.and_then(|topic| topic.partition(key.partition)) else {
            return false;
        };
        // This replica has every committed record, so the leader's offset dates from before an unclean election.
        let is_electable =
            committed.isr.contains(&self.node_id) || committed.elr.contains(&self.node_id);
        if is_electable && delivery.sent.offset >= delivery.response.high_watermark {
            return true;
        }
        let is_stored = env.cluster().image().supports(Capability::RemovalOffset);
        let freshness =
            self.partitions
                .with(&mut env.io, delivery.slot, |partition, log, effects| {
                    if is_stored {
                        partition.enable_removal_offset();
                    }
                    partition.check_freshness(log, &delivery.sent, leader, effects)
                });
        if freshness == Some(Freshness::Stale) {
            replace_stale(self, env, delivery.slot, leader.end);
        }
        freshness == Some(Freshness::Fresh)
    }
}

fn replace_stale(
    replicas: &mut ReplicaManager,
    env: &mut Env<'_>,
    slot: SlotId,
    removal_offset: Offset,
) {
    let partition = replicas
        .partitions
        .get(slot)
        .expect("the replica was just checked");
    let (key, name, end) = (
        key(partition),
        partition.name().clone(),
        partition.log().end(),
    );
    // Every leader change restarts an unfinished catch-up, and the abandoned directories would fill the disk.
    let is_redundant = partition.log().removals().end > end && partition.assignment().isr.len() > 1;
    let directory =
        replicas.remove_replica(env, slot, if is_redundant { "delete" } else { "stale" });
    if !is_redundant {
        let directories = replicas.stale.0.entry(key).or_default();
        directories.push((directory.clone(), removal_offset));
    }
    env.emit(Event::StaleReplicaReplaced {
        partition: name,
        end,
        removal_offset,
        directory,
    });
}

const fn key(partition: &Partition) -> TopicIdPartition {
    TopicIdPartition {
        topic_id: partition.topic_id(),
        partition: partition.name().partition,
    }
}
