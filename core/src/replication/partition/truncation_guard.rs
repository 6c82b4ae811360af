//! Decides from the partition's election history whether a follower may truncate committed records.

use crate::{
    ids::{Epoch, Offset},
    log::Log,
    replication::LeaderAssignment,
};

/// The elections that let a follower truncate more than uncommitted records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Elections {
    /// The latest epoch whose leader came from outside the ISR and ELR.
    pub(crate) recovery_epoch: Option<Epoch>,
    /// The latest of those that was requested or configured. `None` at feature levels that do not record it.
    pub(crate) unclean_epoch: Option<Epoch>,
    /// Whether the controller removed replicas from the ISR that it still counts on for a log comparison.
    pub(crate) is_isr_unconfirmed: bool,
}

#[derive(Debug, Default)]
pub(super) struct TruncationGuard {
    elections: Elections,
    allows_unclean_election: bool,
    /// The epoch of the last rejected truncation, until the log matches the leader's or its tail is saved.
    rejected_epoch: Option<Epoch>,
    /// The last leader epoch in which a fetch found this log to be a prefix of the leader's.
    matched_epoch: Option<Epoch>,
    /// A high watermark that the checkpoint does not prove, until the log matches a leader's.
    unproven_high_watermark: Option<Offset>,
    /// Outlives the follower role until the end of the step, which closes its file.
    pub(super) backup: Option<Box<super::truncated_tail::TailBackup>>,
}

impl TruncationGuard {
    pub(super) fn set_elections(&mut self, mut elections: Elections) {
        elections.recovery_epoch = elections.recovery_epoch.max(self.elections.recovery_epoch);
        self.elections = elections;
    }

    pub(super) const fn allow_unclean_election(&mut self, is_allowed: bool) {
        self.allows_unclean_election = is_allowed;
    }

    pub(super) const fn is_isr_unconfirmed(&self) -> bool {
        self.elections.is_isr_unconfirmed
    }

    /// Notes that the log has opened shorter than its checkpointed high watermark. It may be an older copy of the directory, with a
    /// tail that the replica had truncated since.
    pub(super) const fn on_opened_short(&mut self, high_watermark: Offset) {
        self.unproven_high_watermark = Some(high_watermark);
    }

    /// Returns whether the log may be truncated below its high watermark, after a backup.
    pub(super) fn may_truncate(&self, log: &Log, high_watermark: Offset) -> bool {
        let committed_in = epoch_at(log, high_watermark - 1);
        let unclean_epoch = self.elections.unclean_epoch;
        self.allows_unclean_election
            || self.unproven_high_watermark == Some(high_watermark)
            || unclean_epoch.is_none_or(|epoch| committed_in < epoch)
    }

    pub(super) fn predates_recovery(&self, log: &Log, offset: Offset) -> bool {
        Some(epoch_at(log, offset)) < self.elections.recovery_epoch
    }

    /// Returns whether the log has not matched a leader's since the last election from outside the ISR and ELR.
    pub(super) fn missed_recovery(&self, assignment: &LeaderAssignment) -> bool {
        let is_in_isr = assignment.isr.contains(&assignment.local);
        let matched = is_in_isr.then_some(assignment.epoch).or(self.matched_epoch);
        Some(matched.unwrap_or(Epoch(-1))) < self.elections.recovery_epoch
    }

    /// Records a rejected truncation. Returns false if it repeats the last one's epoch.
    pub(super) fn reject(&mut self, epoch: Epoch) -> bool {
        debug_assert!(self.rejected_epoch <= Some(epoch), "the epoch went back");
        self.rejected_epoch.replace(epoch) != Some(epoch)
    }

    pub(super) const fn has_rejected(&self) -> bool {
        self.rejected_epoch.is_some()
    }

    pub(super) fn on_log_matched(&mut self, epoch: Epoch) {
        debug_assert!(self.matched_epoch <= Some(epoch), "the epoch went back");
        (self.matched_epoch, self.rejected_epoch) = (Some(epoch), None);
        self.unproven_high_watermark = None;
    }

    pub(super) const fn on_tail_saved(&mut self) {
        self.rejected_epoch = None;
    }
}

fn epoch_at(log: &Log, offset: Offset) -> Epoch {
    let mut entries = log.epoch_entries().iter();
    let entry = entries.rfind(|(_, start)| *start <= offset);
    entry.map_or(Epoch(0), |(epoch, _)| *epoch)
}
