//! Tracks whether a run and its partitions are within the fault budget.

use super::ReferenceModel;
use crate::{history::PartitionRef, time::SimTime};

impl ReferenceModel {
    /// The injector keeps the budget from now on, so no disk fault or outage allows a loss of fsynced records.
    pub(crate) fn make_strict(&mut self) {
        self.partitions
            .iter_mut()
            .for_each(|it| it.losses.is_strict = true);
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.partitions
            .first()
            .is_some_and(|it| it.losses.is_strict)
    }

    /// Whether a partition must recover by itself, whatever its replicas went through.
    pub(super) fn must_recover(&self, partition_ref: PartitionRef) -> bool {
        self.is_strict() && self.left_behind.is_empty() && !self.is_lossy(partition_ref)
    }

    /// Returns the lowest offset that may have left the log.
    pub(crate) fn first_lost(&self, partition_ref: PartitionRef) -> Option<i64> {
        if self.is_beyond_any() || self.is_corrupt_everywhere(partition_ref) {
            return Some(0);
        }
        self.lost_since(partition_ref, SimTime::START)
    }

    pub(crate) fn is_lossy(&self, partition_ref: PartitionRef) -> bool {
        self.first_lost(partition_ref).is_some()
    }

    /// Whether no fault has changed what a replica fsynced.
    pub(crate) fn is_intact(&self, node: usize, partition_ref: PartitionRef) -> bool {
        !self.is_beyond(node) && !self.is_corrupt_on(node, partition_ref)
    }

    /// Whether two disks, or the only one, have lost segments. This bounds the audits' topics, which have no model.
    pub(crate) fn has_exceeded_one_disk(&self) -> bool {
        let hit = (0..self.nodes()).filter(|node| self.has_lost_segments(*node));
        !self.is_strict() && hit.count() >= self.nodes().min(2)
    }

    /// Whether a partition of this topic has only one replica, and that disk has lost segments. A cluster that grew has such topics.
    pub(crate) fn has_hit_only_replica(&self, topic: &str) -> bool {
        let Some(topic) = self.metadata.image.topic(topic) else {
            return false;
        };
        let is_hit = |id| {
            self.node(id)
                .is_some_and(|node| self.has_lost_segments(node))
        };
        let mut partitions = topic.partitions().iter();
        !self.is_strict() && partitions.any(|it| matches!(it.replicas[..], [only] if is_hit(only)))
    }

    fn has_lost_segments(&self, node: usize) -> bool {
        let health = self.health.of(node);
        health.was_wiped
            || self.has_lied(node)
            || health.corrupted.iter().any(|it| it.ends_with(".log"))
    }

    pub(crate) fn in_sync_at_last_commit(&self, partition_ref: PartitionRef) -> Vec<usize> {
        self.partitions[partition_ref.0].holders.nodes()
    }

    /// A node's permanent fault ends after all.
    pub(crate) fn see_return(&mut self, at: SimTime, node: usize) {
        self.left_behind.remove(&node);
        self.health.end_faults(at);
        self.health.of_mut(node).disk = Default::default();
    }
}
