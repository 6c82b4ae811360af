//! What others may know of a partition.

use super::{FlushInterval, FlushRule, Partition, PartitionState, Role};
use crate::{
    controller::LogReport,
    ids::{Epoch, NodeId, Offset, TopicPartition, Uuid},
    log::Log,
    planted::{Planted, PlantedSet},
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

    /// Returns how far the partition is from being served.
    #[must_use]
    pub const fn state(&self) -> PartitionState {
        self.state
    }

    /// Returns whether a clean stop may vouch for a log that was never opened: it was found clean, or is brand new.
    #[must_use]
    pub const fn is_vouched(&self) -> bool {
        self.vouched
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
            Role::Leading(leadership) => Some(leadership),
            Role::Idle | Role::Following(_) => None,
        }
    }

    /// Returns the leader that this replica follows; `None` if it does not follow.
    #[must_use]
    pub const fn following(&self) -> Option<NodeId> {
        match &self.role {
            Role::Following(following) => Some(following.leader),
            Role::Idle | Role::Leading(_) => None,
        }
    }

    /// Returns the committed leader, epoch and ISR as the controller assigned them.
    #[must_use]
    pub const fn assignment(&self) -> &LeaderAssignment {
        &self.assignment
    }

    /// Returns whether a node is this partition's follower.
    #[must_use]
    pub fn is_replica(&self, node: NodeId) -> bool {
        self.assignment.replicas.contains(&node)
    }

    /// Returns up to where this copy counts: below, no promise rests on it that a crash could break.
    pub(super) fn counted(&self, planted: PlantedSet) -> Offset {
        match self.settings.rule {
            FlushRule::Durable if !planted.has(Planted::B33) && !self.skips_fsync => {
                self.log.flushed_end()
            }
            FlushRule::Replicated if self.awaits_flush() => self.log.flushed_end(),
            FlushRule::Durable | FlushRule::Replicated => self.log.written_end(),
        }
    }

    /// Returns whether only fsynced records count under the policy `replicated`.
    ///
    /// A reassignment deletes replicas that may have fsynced their records long ago, so a new replica must have done so too.
    pub(super) fn awaits_flush(&self) -> bool {
        let assignment = &self.assignment;
        let is_joining = assignment.adding > 0 && !assignment.isr.contains(&assignment.local);
        is_joining || FlushInterval::is_full(&self.log, &self.settings)
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.settings.rule == FlushRule::Durable
    }

    /// Returns whether this replica has fsynced every record that it ever acknowledged and that is still in the partition.
    pub(crate) fn has_flushed_acknowledged(&self) -> bool {
        self.is_durable()
            && self.assignment.isr.contains(&self.assignment.local)
            && self.log.flushed_end() >= self.unflushed_end.min(self.log.end())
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

    /// Returns when a timeout is next wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let own = match &self.role {
            Role::Idle => self.hands_over_at(),
            Role::Leading(leadership) => leadership.deadline(self.config.replica_lag_time_max_ms),
            Role::Following(following) => following.retry_at,
        };
        let flush = self.flush_interval.deadline(&self.settings);
        [self.log.deadline(), own, flush]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns what the recovery-point checkpoint may say of this log: nothing past a cut that is about to be made.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.up_to_cut(self.log.recovery_point().min(self.flushed_max))
    }

    /// Returns what the synced mark may say of this log: nothing past a cut that is about to be made.
    #[must_use]
    pub fn synced_mark(&self) -> Offset {
        self.up_to_cut(self.log.synced_mark().min(self.flushed_max))
    }

    /// Returns what the checkpoint of high watermarks may say of this log. While a crash could still bring back what stood here
    /// before the log began anew, a high watermark at the new start would call all of that committed.
    #[must_use]
    pub fn high_watermark_mark(&self) -> Offset {
        // A log that nobody has opened since is as it was.
        if matches!(self.state, PartitionState::Closed | PartitionState::Opening) {
            return self.checkpointed;
        }
        self.unsettled_start.unwrap_or(self.high_watermark)
    }

    /// Returns what the log-start checkpoint may say of this log.
    #[must_use]
    pub fn log_start_mark(&self) -> Offset {
        self.log.start().max(self.start_floor)
    }

    /// Returns an offset, or where the log is about to be cut if that is lower: what follows is no part of it any more.
    pub(in crate::replication) fn up_to_cut(&self, offset: Offset) -> Offset {
        match &self.role {
            Role::Following(following) => {
                let kept = following.cut().map(|cut| cut.kept(&self.log));
                kept.map_or(offset, |kept| offset.min(kept))
            }
            Role::Idle | Role::Leading(_) => offset,
        }
    }
}
