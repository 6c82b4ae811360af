//! Removal of records from an open log: truncation, and deletion of the whole log.

use super::{
    Log, LogContext, LogEvent, ReadError, append::Writer, recovery::Recovery, segments::Unlink,
};
use crate::{ids::Offset, planted::Planted, storage::FileId};

impl Log {
    /// Removes every batch that has a record at or above `offset`; [`LogEvent::Truncated`] follows.
    ///
    /// The checkpointed recovery point and flushed offset must already be durable at or below the new log end, which is
    /// `offset` if a batch starts there. After a crash in the middle, only the records below it are certain.
    pub(crate) fn truncate_to(&mut self, cx: &mut LogContext<'_>, offset: Offset) {
        if !self.is_open() {
            return;
        }
        if offset < self.start() {
            return self.truncate_fully_and_start_at(cx, offset);
        }
        let (end, topic_id, planted) = (self.end(), self.topic_id(), self.planted());
        let mut w = self.writer(cx);
        w.durability.invalidate_flushes();
        // Empty epochs are removed even if no record is.
        w.epochs.truncate_from_end(&mut w.env, offset, end);
        if offset >= end {
            return cx.events.push(LogEvent::Truncated { end });
        }
        w.epochs.cancel_start(&mut w.env, end);
        let oldest_write = w.write_for_truncation();
        let floor = self.end_after_truncation(offset, true);
        self.cancel_work(cx, offset);
        let mut w = self.writer(cx);
        w.durability.truncate(offset, floor);
        let truncation = Recovery::truncate(&mut w, offset, oldest_write, topic_id, planted);
        self.start_truncation(cx, truncation);
    }

    /// Removes all records and restarts the log at `offset`.
    ///
    /// The checkpointed recovery point and flushed offset must already be durable at or below both `offset` and the old log
    /// start. A crash in the middle may leave any subset of the old segments.
    pub(crate) fn truncate_fully_and_start_at(&mut self, cx: &mut LogContext<'_>, offset: Offset) {
        if !self.is_open() {
            return;
        }
        self.cancel_work(cx, offset);
        let mut w = self.writer(cx);
        w.durability.invalidate_flushes();
        w.durability.truncate_fully(w.segments.start(), offset);
        w.segments.discard_all(&mut w.env, w.durability, offset);
        w.reader.clear_resume_points();
        w.tail.truncate(Offset::MIN);
        w.epochs.clear(&mut w.env, offset);
        w.segments
            .expedite_deletions(&mut w.env, w.durability, w.producers);
        w.producers.clear(offset);
        self.poll_producers(cx);
        self.writer(cx).durability.maybe_lift_checkpoint_limit();
        cx.events.push(LogEvent::Truncated { end: offset });
    }

    fn cancel_work(&mut self, cx: &mut LogContext<'_>, offset: Offset) {
        self.writer(cx).cancel_from(offset);
        self.truncate_cleaner(cx, offset);
    }
}

impl Writer<'_> {
    /// Abandons all work, and renames the directory.
    pub(super) fn unlink(&mut self, unlink: Unlink, metadata_file: Option<FileId>) {
        self.reader.cancel(self.env.events, ReadError::Offline);
        self.reader.clear_resume_points();
        self.tail.truncate(Offset::MIN);
        self.durability.abandon_unwritten();
        // An unlinked file holds its disk space until it is closed.
        let files = self
            .durability
            .take_open_files()
            .chain(self.epochs.abandon());
        self.segments
            .delete_dir(&mut self.env, unlink, files.chain(metadata_file));
    }

    /// Submits what is not written. Returns an offset in the first segment that may have a write in flight, or a failed one whose
    /// truncation is not durable.
    fn write_for_truncation(&mut self) -> Option<Offset> {
        let (tail, mut io) = self.writing();
        let oldest_write = tail.write_for_truncation(&mut io);
        if self.durability.has_undone_write() {
            // The failed write's segment may end exactly at the fsynced offset.
            return Some((self.durability.synced_end() - 1).max(self.segments.first()?.base));
        }
        oldest_write
    }

    fn cancel_from(&mut self, offset: Offset) {
        assert!(
            self.tail.first_held().is_none()
                || self
                    .env
                    .planted
                    .has(Planted::JOURNAL_REPLAYED_OVER_TRUNCATION),
            "a replay of the journal would undo the truncation"
        );
        // Operations on one file are ordered, so the truncation runs after the writes in flight.
        self.forget_positions_from(offset);
        self.durability.abandon_unwritten();
        self.reader.cancel(self.env.events, ReadError::NotOpen);
    }

    /// Forgets where the batches from `offset` on were, since others will take their place.
    pub(super) fn forget_positions_from(&mut self, offset: Offset) {
        self.tail.truncate(offset);
        self.reader.truncate_resume_points(offset);
        self.reader.truncate_scrub(offset);
    }
}
