//! Flushes, checkpoint offsets and the clean shutdown, across the log's components.

use super::{Log, LogContext, LogEvent, LogState, PendingFlush};
use crate::{ids::Offset, planted::Planted};

impl Log {
    /// Completes a flush: everything in its set is durable.
    pub(crate) fn flush_done(&mut self, cx: &mut LogContext<'_>, flush: PendingFlush) {
        let is_live = matches!(self.state(), LogState::Open | LogState::Opening);
        let mut w = self.writer(cx);
        w.durability.end_flush(&mut w.env);
        if w.env.pending.is_undoing_write() {
            // A power loss could still bring the failed write back, in front of a later segment's records.
            w.durability.invalidate_flushes();
        }
        if is_live {
            w.durability.on_flushed(&mut w.env, w.segments, flush);
            w.evict();
            self.poll_close(cx);
        } else {
            w.durability.on_segments_synced(flush);
        }
    }

    /// Writes the buffered index entries. Call this before the flush that precedes a recovery point checkpoint.
    pub(crate) fn write_indexes(&mut self, cx: &mut LogContext<'_>) {
        if !self.is_open() {
            return;
        }
        let mut w = self.writer(cx);
        let end = w.durability.end();
        w.segments.write_indexes(&mut w.env);
        w.epochs.maybe_write(&mut w.env, end);
        w.producers.checkpoint(end, w.durability.is_closing());
        self.poll_producers(cx);
        self.save_write_times(cx);
    }

    /// Starts a clean shutdown: writes all index entries, including the active segment's largest timestamp.
    ///
    /// Flush until [`Log::needs_flush`] is false; [`LogEvent::Closed`] follows once everything is durable.
    pub fn close(&mut self, cx: &mut LogContext<'_>) {
        if !self.is_open() {
            return;
        }
        self.cleaner_mut().cancel();
        let mut w = self.writer(cx);
        w.durability.set_closing(true);
        w.segments.seal_active(&mut w.env);
        // Retries the writes that failed on a full disk.
        self.write_indexes(cx);
        self.poll_close(cx);
    }

    pub(super) fn poll_close(&mut self, cx: &mut LogContext<'_>) {
        let mut indexes = self
            .segments()
            .iter()
            .filter_map(|segment| segment.memory());
        if self.durability().is_closing()
            && self.written_end() == self.end()
            && !self.needs_flush()
            && self.epochs().is_idle()
            && self.producer_state().is_idle()
            && self.write_times().is_idle()
            && self.cleaner().is_idle()
            && indexes.all(|index| index.is_durable())
        {
            self.writer(cx).durability.set_closing(false);
            cx.events.push(LogEvent::Closed);
        }
    }

    /// Returns whether a flush would make anything durable.
    #[must_use]
    pub fn needs_flush(&self) -> bool {
        self.durability().needs_flush(self.segments())
    }

    /// Returns whether no flush has covered the truncation of a failed write yet. Until one has, the flushed offset stays.
    pub(crate) const fn has_undone_write(&self) -> bool {
        self.durability().has_undone_write()
    }

    /// Returns whether `partition.metadata` is durable. Until then, a checkpoint entry for this partition could be attributed
    /// to an earlier topic of the same name.
    #[must_use]
    pub const fn is_named(&self) -> bool {
        self.durability().metadata_sync_target().is_none()
    }

    /// Returns the highest recovery point that may be checkpointed: the records below it, their epochs and the indexes of
    /// earlier segments are durable.
    #[must_use]
    pub(crate) fn recovery_point(&self) -> Offset {
        if self.planted().has(Planted::CHECKPOINT_BEFORE_DATA) {
            return self.readable_end();
        }
        self.durability()
            .recovery_point(self.segments(), self.epochs(), self.producer_state())
    }

    /// Returns the highest flushed offset that may be checkpointed: the records below it and their epochs are durable, and no
    /// removed one can reappear.
    #[must_use]
    pub(crate) fn flushed_checkpoint(&self) -> Offset {
        self.durability()
            .limit_checkpoint(self.epochs().limit_checkpoint(self.flushed_end()))
    }

    /// Returns whether a power loss could still undo a full truncation, so that a flush is needed.
    #[must_use]
    pub const fn is_emptying(&self) -> bool {
        self.durability().has_checkpoint_limit()
    }

    /// Returns whether a sealed segment waits for a flush, which keeps the cleaner from it.
    pub(crate) fn has_unflushed_sealed_segment(&self) -> bool {
        self.segments().with_memory_index().count() > 1 && self.needs_flush()
    }
}
