//! The reference model's queries about replicas and leaders.

use std::collections::BTreeMap;

use seedlog_core::ids::{Epoch, NodeId};

use super::{Committed, InSync, ReferenceModel, ReplicaState};
use crate::{history::PartitionRef, time::SimTime};

impl ReferenceModel {
    /// Returns the committed batches of a replicated partition, in order.
    #[must_use]
    pub fn committed(&self, partition_ref: PartitionRef) -> &[Committed] {
        self.partitions[partition_ref.0].replicas.committed()
    }

    /// Returns the committed batch that covers an offset.
    #[must_use]
    pub(crate) fn committed_at(
        &self,
        partition_ref: PartitionRef,
        offset: i64,
    ) -> Option<&Committed> {
        self.partitions[partition_ref.0].replicas.covering(offset)
    }

    /// Returns the committed end offset of a replicated partition.
    #[must_use]
    pub fn committed_end(&self, partition_ref: PartitionRef) -> i64 {
        self.partitions[partition_ref.0].replicas.end()
    }

    /// Returns the highest high watermark that any replica has had. Unlike the committed end, it covers a sole replica.
    pub(crate) fn high_watermark(&self, partition_ref: PartitionRef) -> i64 {
        self.partitions[partition_ref.0].high_watermark
    }

    /// Returns the end offset committed in `epoch` or earlier, which that epoch's leader must have.
    #[must_use]
    pub(crate) fn committed_under(&self, partition_ref: PartitionRef, epoch: Epoch) -> i64 {
        self.partitions[partition_ref.0].replicas.end_under(epoch)
    }

    /// Returns the leader epoch in which a node led a partition at a time, or believed so.
    #[must_use]
    pub(crate) fn leadership(
        &self,
        node: usize,
        partition_ref: PartitionRef,
        at: SimTime,
    ) -> Option<Epoch> {
        self.partitions[partition_ref.0]
            .replicas
            .leadership(node, at)
    }

    /// Returns whether an unclean election has superseded the leader of `epoch`.
    #[must_use]
    pub(crate) fn is_overtaken(&self, partition_ref: PartitionRef, epoch: Epoch) -> bool {
        let since = self.partitions[partition_ref.0].replicas.since();
        since.is_some_and(|elected| epoch < elected)
    }

    /// Returns a node's index.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<usize> {
        self.nodes.iter().position(|state| *state == id)
    }

    pub(super) fn nodes_of(&self, ids: &[NodeId]) -> Vec<usize> {
        ids.iter().filter_map(|id| self.node(*id)).collect()
    }

    /// Returns whether a permanent fault excludes a node for the rest of the run.
    #[must_use]
    pub(crate) fn is_left_behind(&self, node: usize) -> bool {
        self.left_behind.contains(&node)
    }

    pub(crate) fn has_lied(&self, node: usize) -> bool {
        self.lied.contains(&node)
    }

    /// Whether a failed fsync took unsynced bytes from under the running process.
    pub(crate) fn has_lost_dirty_pages(&self, node: usize) -> bool {
        self.fsync_losses.contains_key(&node)
    }

    /// Whether a failed fsync has taken records of this log from under the node's running process.
    pub(crate) fn has_lost_dirty_records(&self, node: usize, partition_ref: PartitionRef) -> bool {
        let mut lost = self.fsync_losses.get(&node).into_iter().flatten();
        lost.any(|(state, _)| *state == partition_ref)
    }

    pub(crate) fn is_offline_on(&self, node: usize, partition_ref: PartitionRef) -> bool {
        self.partitions[partition_ref.0].offline.contains(&node)
    }

    /// Whether no fault outlasts the heal.
    pub(crate) fn is_whole(&self) -> bool {
        self.left_behind.is_empty()
            && self.unreliable.is_empty()
            && self.partition_table.all().all(|partition_ref| {
                (self.is_strict() || !self.is_corrupted(partition_ref))
                    && self.offline_replicas(partition_ref) == 0
                    && self.can_go_on(partition_ref)
                    && !(0..self.nodes()).any(|node| self.is_stranded(node, partition_ref))
            })
    }

    /// Whether an offset that was committed at `since` or later may have outlived its retention.
    pub(crate) fn may_offset_expire(&self, since: SimTime, now: SimTime) -> bool {
        let retention_ms = self.health.offsets_retention_ms();
        self.health.clocks.may_expire(since, now, retention_ms)
    }

    /// Returns how many nodes there are.
    #[must_use]
    pub const fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Returns how many replicas of a partition were reported offline.
    #[must_use]
    pub(crate) fn offline_replicas(&self, partition_ref: PartitionRef) -> usize {
        self.partitions[partition_ref.0].offline.len()
    }

    /// Returns how many voters make a majority of the controller quorum.
    #[must_use]
    pub const fn majority(&self) -> usize {
        (self.voters.end - self.voters.start) / 2 + 1
    }

    /// Returns whether a node is configured as a voter of the controller quorum.
    #[must_use]
    pub const fn is_voter(&self, node: usize) -> bool {
        self.voters.start <= node && node < self.voters.end
    }

    /// Returns whether a node duplicates another node's id.
    #[must_use]
    pub(crate) fn is_double(&self, node: usize) -> bool {
        self.nodes.get(node).and_then(|id| self.node(*id)) != Some(node)
    }

    /// Returns the last observed state of each replica, by node index.
    #[must_use]
    pub fn replicas(&self, partition_ref: PartitionRef) -> &BTreeMap<usize, ReplicaState> {
        self.partitions[partition_ref.0].replicas.replicas()
    }

    fn replica(&self, node: usize, partition_ref: PartitionRef) -> Option<&ReplicaState> {
        self.replicas(partition_ref).get(&node)
    }

    /// Returns a replica's log end offset.
    #[must_use]
    pub(crate) fn log_end(&self, node: usize, partition_ref: PartitionRef) -> Option<i64> {
        self.replica(node, partition_ref).map(|replica| replica.end)
    }

    /// Returns whether all ISR members are known to acknowledge only fsynced records.
    #[must_use]
    pub(crate) fn counts_flushed(&self, partition_ref: PartitionRef) -> bool {
        self.partitions[partition_ref.0].counts_flushed()
    }

    /// Returns the offset up to which a replica holds the committed log.
    #[must_use]
    pub fn holds(&self, node: usize, partition_ref: PartitionRef) -> i64 {
        self.replica(node, partition_ref)
            .map_or(0, |replica| replica.holds)
    }

    /// Returns the first offset that a replica lost and has not fetched again.
    #[must_use]
    pub fn gap(&self, node: usize, partition_ref: PartitionRef) -> Option<i64> {
        self.partitions[partition_ref.0].losses.gap(node)
    }

    /// Returns whether a replica lost records and has not fetched them again.
    #[must_use]
    pub(crate) fn has_gap(&self, node: usize, partition_ref: PartitionRef) -> bool {
        self.gap(node, partition_ref).is_some()
    }

    /// Returns the latest committed ISR that any node knows.
    #[must_use]
    pub fn isr(&self, partition_ref: PartitionRef) -> Option<&InSync> {
        self.partitions[partition_ref.0].replicas.isr()
    }

    /// Returns the last committed ISR of a leader epoch: the candidates to succeed its leader.
    #[must_use]
    pub(crate) fn isr_under(&self, partition_ref: PartitionRef, epoch: Epoch) -> Option<&InSync> {
        self.partitions[partition_ref.0].replicas.isr_under(epoch)
    }

    /// Returns the latest committed leader epoch that any node knows.
    #[must_use]
    pub(crate) fn agreed_epoch(&self, partition_ref: PartitionRef) -> Option<Epoch> {
        self.partitions[partition_ref.0].replicas.agreed_epoch()
    }

    /// Returns whether this node ever appended a batch of these bytes.
    pub(crate) fn was_appended(
        &self,
        node: usize,
        partition_ref: PartitionRef,
        digest: u64,
    ) -> bool {
        let batches = &self.partitions[partition_ref.0].replicas.batches;
        batches.was_appended(node, digest)
    }

    /// Returns whether some disk ever held a batch of these bytes.
    #[must_use]
    pub(crate) fn was_written(&self, partition_ref: PartitionRef, digest: u64) -> bool {
        self.partitions[partition_ref.0]
            .replicas
            .batches
            .has(digest)
    }

    /// Describes an illegal difference between two replicas, if there is one.
    #[must_use]
    pub(crate) fn mismatch(&self, partition_ref: PartitionRef) -> Option<&str> {
        self.partitions[partition_ref.0].replicas.batches.mismatch()
    }

    pub(crate) fn mismatch_offset(&self, partition_ref: PartitionRef) -> Option<i64> {
        self.partitions[partition_ref.0]
            .replicas
            .batches
            .mismatch_offset()
    }

    /// Returns the leader of a partition's latest epoch.
    #[must_use]
    pub fn leader(&self, partition_ref: PartitionRef) -> Option<usize> {
        self.partitions[partition_ref.0].replicas.leader()
    }
}
