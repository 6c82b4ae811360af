//! Read-only accessors of a partition, including the offsets to checkpoint.

use super::{FlushPolicy, FlushState, Partition, PartitionState, Role};
use crate::{
    deadline::earliest,
    ids::{Epoch, NodeId, Offset, TopicPartition, Uuid},
    log::Log,
    planted::{Planted, PlantedSet},
    protocol::private::LogReport,
    replication::{LeaderAssignment, Leadership, TopicSettings},
    time::Instant,
};

impl Partition {
    /// Returns the partition's name.
    #[must_use]
    pub const fn name(&self) -> &TopicPartition {
        &self.name
    }

    /// Returns the topic's id.
    #[must_use]
    pub const fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// Returns the lifecycle state of the log.
    #[must_use]
    pub const fn state(&self) -> PartitionState {
        self.state
    }

    /// Returns whether the log was shut down cleanly or is new, so that a clean shutdown need not open it.
    #[must_use]
    pub const fn is_vouched(&self) -> bool {
        self.checkpoints.was_clean()
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &TopicSettings {
        &self.settings
    }

    /// Returns the log.
    #[must_use]
    pub const fn log(&self) -> &Log {
        &self.log
    }

    /// Returns up to where consumers may read, exclusive.
    #[must_use]
    pub const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns up to where `read_committed` consumers may read, exclusive.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        self.log.last_stable_offset(self.high_watermark)
    }

    /// Returns the epoch in which this broker leads; `None` if it does not.
    #[must_use]
    pub fn leader_epoch(&self) -> Option<Epoch> {
        self.leadership().map(Leadership::epoch)
    }

    /// Returns this broker's leadership; `None` if it does not lead.
    #[must_use]
    pub fn leadership(&self) -> Option<&Leadership> {
        match &self.role {
            Role::Leading(leadership, _) => Some(leadership),
            Role::Idle | Role::Following(_) => None,
        }
    }

    /// Returns the leader that this replica follows; `None` if it does not follow.
    #[must_use]
    pub const fn following(&self) -> Option<NodeId> {
        match &self.role {
            Role::Following(following) => Some(following.leader),
            Role::Idle | Role::Leading(..) => None,
        }
    }

    /// Returns the committed leader, epoch and ISR as the controller assigned them.
    #[must_use]
    pub const fn assignment(&self) -> &LeaderAssignment {
        &self.assignment
    }

    /// Returns whether a node is in the replica set.
    #[must_use]
    pub fn is_replica(&self, node: NodeId) -> bool {
        self.assignment.replicas.contains(&node)
    }

    /// Returns the end of the records that this replica may acknowledge under its flush policy.
    pub(super) fn stored_end(&self, planted: PlantedSet) -> Offset {
        match self.settings.flush_policy {
            FlushPolicy::Durable
                if !planted.has(Planted::ACK_BEFORE_FSYNC) && !self.flush.skips_fsync() =>
            {
                self.log.flushed_end()
            }
            FlushPolicy::Replicated if self.awaits_flush() => self.log.flushed_end(),
            FlushPolicy::Replicated => self.log.stored_end(),
            FlushPolicy::Durable => self.log.readable_end(),
        }
    }

    /// Returns whether acknowledgements wait for an fsync under the policy `replicated`.
    ///
    /// A reassignment deletes replicas that may have fsynced their records long ago, so a new replica must have done so too.
    pub(super) fn awaits_flush(&self) -> bool {
        let assignment = &self.assignment;
        let is_joining = assignment.adding > 0 && !assignment.isr.contains(&assignment.local);
        is_joining || FlushState::is_full(&self.log, &self.settings)
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.settings.flush_policy == FlushPolicy::Durable
    }

    /// Returns whether this replica has fsynced every record that it ever acknowledged and that is still in the partition.
    pub(crate) fn has_flushed_acknowledged(&self) -> bool {
        self.is_durable()
            && self.assignment.isr.contains(&self.assignment.local)
            && self.flush.is_switch_complete(&self.log)
    }

    /// Describes the log of a leaderless partition; `None` while a write or truncation may still change it.
    pub(crate) fn log_report(&self) -> Option<LogReport> {
        let (start, end) = (self.log.start(), self.log.end());
        (self.log.is_open() && !self.is_writing()).then(|| LogReport {
            leader_epoch: self.assignment.epoch,
            start,
            end,
            high_watermark: self.high_watermark.min(end).max(start),
            is_durable: self.is_durable(),
            epochs: self.log.epoch_entries().to_vec(),
        })
    }

    /// Returns when [`Self::on_timeout`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let own = match &self.role {
            Role::Idle => self.handover_deadline(),
            Role::Leading(leadership, _) => {
                let shrink_at = leadership.deadline(self.config.replica_lag_time_max_ms);
                earliest!(shrink_at, self.handover.pause_end())
            }
            Role::Following(following) => following.retry_at,
        };
        let flush = self.flush.deadline(&self.settings);
        earliest!(self.log.deadline(), own, flush)
    }

    /// Returns the recovery point to checkpoint, capped at a pending truncation.
    #[must_use]
    pub(crate) fn recovery_point(&self) -> Offset {
        self.cap_at_truncation(self.checkpoints.flushed_entry(self.log.recovery_point()))
    }

    /// Returns the flushed offset to checkpoint, capped at a pending truncation.
    #[must_use]
    pub(crate) fn flushed_checkpoint(&self) -> Offset {
        self.cap_at_truncation(
            self.checkpoints
                .flushed_entry(self.log.flushed_checkpoint()),
        )
    }

    /// Returns the high watermark to checkpoint. After a full truncation it stays at the old value until the new log start is
    /// durable: a crash could restore the old records, and the new value would commit them.
    #[must_use]
    pub(crate) fn high_watermark_checkpoint(&self) -> Offset {
        // An unopened log keeps its entry.
        if matches!(self.state, PartitionState::Closed | PartitionState::Opening) {
            return self.checkpoints.high_watermark();
        }
        self.checkpoints.high_watermark_entry(self.high_watermark)
    }

    /// Returns the log start offset to checkpoint.
    #[must_use]
    pub(crate) fn log_start_checkpoint(&self) -> Offset {
        let pending = self.log.pending_start().unwrap_or(0);
        self.checkpoints
            .log_start_entry(self.log.start().max(pending))
    }

    /// Caps an offset at the pending truncation, if there is one.
    pub(in crate::replication) fn cap_at_truncation(&self, offset: Offset) -> Offset {
        match &self.role {
            Role::Following(following) => {
                let intact_end = following
                    .pending_truncation()
                    .map(|truncation| truncation.intact_end(&self.log));
                intact_end.map_or(offset, |intact_end| offset.min(intact_end))
            }
            Role::Idle | Role::Leading(..) => offset,
        }
    }
}
