//! Tracks one replica's entries in the checkpoint files, and the rewrites that it must wait for.
//!
//! Recovery treats all records below the checkpointed high watermark as committed. If a power loss or an unclean election leaves
//! the log shorter than that, the replica neither leads nor fetches until the checkpoint is lowered.

use crate::{event::StartReason, ids::Offset};

/// The offsets from before a truncation that moved the log start. A crash may still bring the old records back.
#[derive(Clone, Copy, Debug)]
struct PendingStart {
    high_watermark: Offset,
    log_start: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The log was shut down cleanly or is new, so its entries are exact until it opens.
    was_clean: bool,
    /// An upper bound on the high watermark on disk.
    high_watermark: Offset,
    awaits_high_watermark: bool,
    /// Records below are deleted, even if the log's first batch still contains them.
    start_floor: Offset,
    pending_start: Option<PendingStart>,
    /// Why the log start moves next; `None` for DeleteRecords.
    start_reason: Option<StartReason>,
    reported_flushed: Offset,
}

impl Checkpoints {
    pub(super) fn new(was_clean: bool) -> Self {
        Self {
            was_clean,
            ..Self::default()
        }
    }

    pub(super) const fn was_clean(&self) -> bool {
        self.was_clean
    }

    pub(super) const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    pub(super) const fn awaits_high_watermark(&self) -> bool {
        self.awaits_high_watermark
    }

    pub(super) const fn awaits_start(&self) -> bool {
        self.pending_start.is_some()
    }

    pub(super) fn raise_high_watermark(&mut self, offset: Offset) {
        self.high_watermark = self.high_watermark.max(offset);
    }

    /// Blocks the replica if the checkpoint may exceed `log_end`. Returns whether to rewrite it now: until a pending log start is
    /// durable, a rewrite would store the old high watermark again.
    pub(super) fn check_log_end(&mut self, log_end: Offset) -> bool {
        self.awaits_high_watermark = self.high_watermark > log_end;
        self.awaits_high_watermark && !self.awaits_start()
    }

    /// Returns whether the write unblocks the replica.
    pub(super) const fn on_high_watermark_written(&mut self, offset: Offset) -> bool {
        let unblocks = self.awaits_high_watermark && !self.awaits_start();
        if unblocks {
            (self.high_watermark, self.awaits_high_watermark) = (offset, false);
        }
        unblocks
    }

    pub(super) fn high_watermark_entry(&self, current: Offset) -> Offset {
        self.pending_start.map_or(current, |old| old.high_watermark)
    }

    pub(super) fn log_start_entry(&self, current: Offset) -> Offset {
        current.max(self.start_floor)
    }

    /// Caps a flushed offset at the old log start while the new one is pending. Otherwise recovery would report lost records.
    pub(super) fn flushed_entry(&self, current: Offset) -> Offset {
        self.pending_start
            .map_or(current, |old| current.min(old.log_start))
    }

    /// Returns whether the flushed offset has advanced since the last call.
    pub(super) const fn report_flushed(&mut self, offset: Offset) -> bool {
        offset > std::mem::replace(&mut self.reported_flushed, offset)
    }

    pub(super) fn raise_start_floor(&mut self, offset: Offset) {
        self.start_floor = self.start_floor.max(offset);
    }

    pub(super) const fn on_truncation(&mut self, to: Offset, empties_log: bool) {
        if empties_log || to < self.start_floor {
            self.start_floor = 0;
        }
    }

    pub(super) fn on_start_moved(&mut self, old_start: Offset, high_watermark: Offset) {
        let log_start = self.flushed_entry(old_start);
        self.pending_start = Some(PendingStart {
            high_watermark,
            log_start,
        });
    }

    pub(super) const fn on_start_written(&mut self) {
        self.pending_start = None;
    }

    pub(super) const fn set_start_reason(&mut self, reason: StartReason) {
        self.start_reason = Some(reason);
    }

    /// The local start of a tiered log moves in several steps for one reason.
    pub(super) fn take_start_reason(&mut self, may_continue: bool) -> StartReason {
        let reason = self.start_reason;
        self.start_reason = reason.filter(|_| may_continue);
        reason.unwrap_or(StartReason::DeleteRecords)
    }
}
