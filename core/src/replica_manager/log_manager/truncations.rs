//! Delays each follower truncation until no checkpoint exceeds the truncation offset.
//!
//! A diverged follower truncates fsynced records. If the recovery point or the flushed offset still covered them after a crash,
//! recovery would report corruption. Both are therefore lowered durably first.
//!
//! | checkpoint state | next |
//! | --- | --- |
//! | wanted | writing, when a rewrite starts with the partitions' current offsets |
//! | writing | written, once it is durable; wanted, if the write fails |
//! | written | truncation, once the flushed offset is lowered too |

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    ids::TopicIdPartition, replication::SlotId, storage::FULL_DISK_PAUSE_MS, time::Instant,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckpointState {
    Wanted,
    Writing,
    Written,
}

#[derive(Clone, Copy, Debug)]
struct PendingTruncation {
    log: TopicIdPartition,
    checkpoint: CheckpointState,
    is_flushed_offset_lowered: bool,
}

#[derive(Debug, Default)]
pub(super) struct PendingTruncations {
    truncations: BTreeMap<SlotId, PendingTruncation>,
    retry_at: Option<Instant>,
}

impl PendingTruncations {
    /// Queues a truncation. A log that is already queued starts over, since another leader may truncate it further.
    pub(super) fn want(&mut self, slot: SlotId, log: TopicIdPartition) {
        let truncation = PendingTruncation {
            log,
            checkpoint: CheckpointState::Wanted,
            is_flushed_offset_lowered: false,
        };
        self.truncations.insert(slot, truncation);
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.truncations.remove(&slot);
    }

    pub(super) fn wants_checkpoint(&self, now: Instant) -> bool {
        !self.is_empty()
            && self.retry_at.is_none_or(|at| at <= now)
            && self
                .truncations
                .values()
                .any(|truncation| truncation.checkpoint == CheckpointState::Wanted)
    }

    pub(super) fn writing(&mut self) {
        self.retry_at = None;
        self.step(CheckpointState::Wanted, CheckpointState::Writing);
    }

    pub(super) fn written(&mut self) {
        self.step(CheckpointState::Writing, CheckpointState::Written);
    }

    /// Schedules a retry after the write found the disk full.
    pub(super) fn failed(&mut self, now: Instant) {
        self.step(CheckpointState::Writing, CheckpointState::Wanted);
        if !self.truncations.is_empty() {
            self.retry_at = Some(now.plus_millis(FULL_DISK_PAUSE_MS));
        }
    }

    fn step(&mut self, from: CheckpointState, to: CheckpointState) {
        for truncation in self.truncations.values_mut() {
            if truncation.checkpoint == from {
                truncation.checkpoint = to;
            }
        }
    }

    pub(super) fn on_flushed_offset_lowered(&mut self, log: TopicIdPartition) {
        for truncation in self.truncations.values_mut() {
            truncation.is_flushed_offset_lowered |= truncation.log == log;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.truncations.is_empty()
    }

    /// Takes a log that may be truncated now. `is_held` is called for each log up to that one, so that its release can begin early.
    pub(super) fn pop_due(&mut self, mut is_held: impl FnMut(SlotId) -> bool) -> Option<SlotId> {
        let is_due = |truncation: &PendingTruncation| {
            truncation.checkpoint == CheckpointState::Written
                && truncation.is_flushed_offset_lowered
        };
        let slot = *self
            .truncations
            .iter()
            .find(|(slot, truncation)| !is_held(**slot) && is_due(truncation))?
            .0;
        self.truncations.remove(&slot);
        Some(slot)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let wanted =
            |truncation: &PendingTruncation| truncation.checkpoint == CheckpointState::Wanted;
        self.retry_at
            .filter(|_| self.truncations.values().any(wanted))
    }
}

/// Logs that wait for their checkpoint entry to be durable: a new log start offset, or a lowered high watermark.
#[derive(Debug, Default)]
pub(super) struct AwaitedCheckpoint {
    /// An entry has changed since the last write, although no log waits for that.
    pub(super) is_outdated: bool,
    wanted: BTreeSet<SlotId>,
    writing: BTreeSet<SlotId>,
    retry_at: Option<Instant>,
}

impl AwaitedCheckpoint {
    /// Makes a log wait for the next write, even if the write in progress includes it.
    pub(super) fn want(&mut self, slot: SlotId) {
        self.writing.remove(&slot);
        self.wanted.insert(slot);
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.wanted.remove(&slot);
        self.writing.remove(&slot);
    }

    /// Ends the pause. The write may still wait for an fsync, and must leave no deadline in the past meanwhile.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.wanted.is_empty() && self.retry_at.is_none_or(|at| at <= now)
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = SlotId> {
        self.wanted.iter().copied()
    }

    pub(super) fn begin(&mut self) {
        (self.retry_at, self.is_outdated) = (None, false);
        self.writing.append(&mut self.wanted);
    }

    /// Takes the logs that the completed write included.
    pub(super) fn finish(&mut self) -> BTreeSet<SlotId> {
        std::mem::take(&mut self.writing)
    }

    /// Schedules a retry after the write found the disk full.
    pub(super) fn failed(&mut self, now: Instant) {
        self.wanted.append(&mut self.writing);
        if !self.wanted.is_empty() {
            self.retry_at = Some(now.plus_millis(FULL_DISK_PAUSE_MS));
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retry_at.filter(|_| !self.wanted.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::Uuid, storage::Owner};

    fn slot(at: u32) -> SlotId {
        SlotId::of(Owner(64 + at)).unwrap()
    }

    const LOG: TopicIdPartition = TopicIdPartition::new(Uuid([7; 16]), 0);

    #[test]
    fn log_is_truncated_once_both_checkpoints_are_lowered() {
        let mut truncations = PendingTruncations::default();
        truncations.want(slot(0), LOG);
        truncations.want(slot(1), TopicIdPartition::new(LOG.topic_id, 1));
        truncations.on_flushed_offset_lowered(LOG);
        assert!(truncations.wants_checkpoint(Instant::ORIGIN));
        truncations.writing();
        assert!(!truncations.wants_checkpoint(Instant::ORIGIN));
        assert_eq!(truncations.pop_due(|_| false), None);
        truncations.written();
        assert_eq!(truncations.pop_due(|_| false), Some(slot(0)));
        assert_eq!(truncations.pop_due(|_| false), None);
        truncations.on_flushed_offset_lowered(TopicIdPartition::new(LOG.topic_id, 1));
        assert_eq!(truncations.pop_due(|_| false), Some(slot(1)));
    }

    #[test]
    fn checkpoint_started_before_the_request_is_ignored() {
        let mut truncations = PendingTruncations::default();
        truncations.writing();
        truncations.want(slot(0), LOG);
        truncations.on_flushed_offset_lowered(LOG);
        truncations.written();
        assert_eq!(truncations.pop_due(|_| false), None);
        truncations.writing();
        truncations.want(slot(0), LOG);
        truncations.written();
        truncations.on_flushed_offset_lowered(LOG);
        assert_eq!(
            truncations.pop_due(|_| false),
            None,
            "a lower truncation is pending"
        );
        assert!(truncations.wants_checkpoint(Instant::ORIGIN));
    }

    #[test]
    fn full_disk_is_tried_again_after_a_while() {
        let mut truncations = PendingTruncations::default();
        truncations.want(slot(0), LOG);
        truncations.writing();
        truncations.failed(Instant::ORIGIN);
        assert!(!truncations.wants_checkpoint(Instant::ORIGIN));
        let again = truncations.deadline().unwrap();
        assert!(truncations.wants_checkpoint(again));
        truncations.forget(slot(0));
        assert!(!truncations.wants_checkpoint(again));
    }

    #[test]
    fn log_restarted_twice_waits_for_the_second_checkpoint() {
        let mut starts = AwaitedCheckpoint::default();
        starts.want(slot(0));
        starts.want(slot(1));
        starts.begin();
        starts.want(slot(0));
        assert_eq!(starts.finish(), BTreeSet::from([slot(1)]));
        starts.begin();
        starts.failed(Instant::ORIGIN);
        assert!(!starts.is_due(Instant::ORIGIN));
        assert!(starts.is_due(starts.deadline().unwrap()));
        starts.begin();
        assert_eq!(starts.finish(), BTreeSet::from([slot(0)]));
    }
}
