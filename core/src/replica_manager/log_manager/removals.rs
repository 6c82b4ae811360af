//! Deletes the replicas that a reassignment took from this broker.
//!
//! Unlike a deleted topic, the partition may come back with the same topic id. Its flushed offset is therefore durably reset before
//! its directory goes; otherwise a later start would take the missing records for corruption.

use std::collections::{BTreeMap, BTreeSet};

use super::{Env, LogManager};
use crate::{
    ids::{TopicIdPartition, Uuid},
    planted::Planted,
    replication::{Partitions, SlotId},
    storage::FilePath,
};

#[derive(Debug, Default)]
pub(super) struct Removals {
    resetting: BTreeMap<TopicIdPartition, (SlotId, FilePath)>,
    /// Those whose flushed offset is durably reset.
    reset: BTreeSet<TopicIdPartition>,
}

impl Removals {
    pub(super) fn contains(&self, log: TopicIdPartition) -> bool {
        self.resetting.contains_key(&log)
    }

    pub(super) fn on_topic_deleted(&mut self, topic_id: Uuid) {
        self.resetting.retain(|log, _| log.topic_id != topic_id);
        self.reset.retain(|log| log.topic_id != topic_id);
    }

    pub(super) fn on_reset(&mut self, log: TopicIdPartition) {
        if self.contains(log) {
            self.reset.insert(log);
        }
    }

    pub(super) fn has_reset(&self) -> bool {
        !self.reset.is_empty()
    }

    /// Takes a replica that the journal does not hold: a replay could not complete a directory that was set aside.
    ///
    /// A deletion also waits for current metadata, which may show that the other replicas have failed since.
    pub(super) fn pop_due(
        &mut self,
        env: &Env<'_>,
        partitions: &mut Partitions,
    ) -> Option<TopicIdPartition> {
        let mut is_due = |log| {
            !partitions
                .group_commit()
                .awaits_release(self.resetting[log].0)
                && (!self.deletes(*log) || env.cluster().is_metadata_current())
        };
        let log = *self.reset.iter().find(|log| is_due(*log))?;
        self.reset.take(&log)
    }

    fn deletes(&self, log: TopicIdPartition) -> bool {
        let removal = self.resetting.get(&log);
        removal.is_some_and(|(_, to)| to.relative().ends_with("-delete"))
    }
}

impl LogManager {
    /// Returns whether this directory has flushed records of a partition.
    pub(in crate::replica_manager) fn has_flushed(
        &self,
        TopicIdPartition {
            topic_id,
            partition,
        }: TopicIdPartition,
    ) -> bool {
        self.flushed_offsets.get(topic_id, partition) > 0
    }

    pub(in crate::replica_manager) fn is_removing(&self, log: TopicIdPartition) -> bool {
        self.removals.contains(log)
    }

    pub(in crate::replica_manager) fn is_deleting(&self, log: TopicIdPartition) -> bool {
        self.removals.deletes(log)
    }

    /// Starts to delete a replica that neither leads nor follows.
    pub(in crate::replica_manager) fn begin_removal(
        &mut self,
        env: &Env<'_>,
        slot: SlotId,
        log: TopicIdPartition,
        to: FilePath,
    ) {
        self.removals.resetting.insert(log, (slot, to));
        self.removals.reset.remove(&log);
        let offset = if env.io.planted.has(Planted::REMOVED_REPLICA_STAYS_FLUSHED) {
            i64::MAX
        } else {
            0
        };
        self.flushed_offsets
            .lower(log.topic_id, log.partition, offset);
    }

    /// Deletes a replica if it waited for its flushed offset; returns whether it did.
    pub(super) fn finish_removal(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        log: TopicIdPartition,
    ) -> bool {
        let Some((slot, to)) = self
            .removals
            .resetting
            .remove(&log)
            .filter(|_| self.phase.may_truncate())
        else {
            return false;
        };
        let Some(name) = partitions.remove(&mut env.io, slot, to) else {
            return false;
        };
        self.forget(slot);
        self.stale_names.add(name.clone());
        // It is added again if it is assigned here by the time the name is free.
        self.stale_names.hold(&name, log);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{LogDirId, Owner};

    #[test]
    fn deletion_of_a_topic_ends_only_its_own_removals() {
        let [deleted, other] = [1, 2].map(|id| TopicIdPartition::new(Uuid([id; 16]), 0));
        let place = (SlotId::of(Owner(64)).unwrap(), FilePath::root(LogDirId(0)));
        let mut removals = Removals {
            resetting: [(deleted, place.clone()), (other, place)].into(),
            reset: [deleted, other].into(),
        };
        removals.on_topic_deleted(deleted.topic_id);
        assert!(!removals.contains(deleted) && removals.contains(other));
        assert_eq!(removals.reset, BTreeSet::from([other]));
    }
}
