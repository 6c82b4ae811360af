//! The newest batches of a log, in memory.
//!
//! An append ends here. The journal, followers, consumers and the segment writer each have a cursor on the one list of batches,
//! and a batch's bytes stay until every cursor that needs them has passed:
//!
//! ```text
//!  oldest                                                                       newest
//!  | position only | in its segment | only here and in the journal | only here | unconfirmed |
//!                                   ^ written end                  ^ flushed   ^ readable    ^ end
//! ```
//!
//! A batch is *unconfirmed* until the disk has taken it. The ordinary way to ask is to write it. A log that uses the journal asks
//! only for a [reservation](crate::storage::FileOp::Reserve) instead, which costs no system call, and [writes](writing) many
//! batches at once, later. If either request fails, the batch is rolled back before anyone has seen it. A confirmed batch is never
//! rolled back, since a follower or the journal may have it.
//!
//! Consumers hold no cursor: they are [served](reading) from here while the bytes last, so a slow one pins nothing.

mod positions;
mod reading;
mod writing;

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;

use self::writing::SegmentWriter;
pub(super) use self::{
    positions::{Positions, Span},
    writing::Writing,
};
use super::segments::Savepoint;
use crate::{ids::Offset, planted::PlantedSet, storage::WriteData};

/// Smaller batches are copied at once. They would keep a pooled read buffer from its next use.
const COPIED_BELOW: usize = 4 << 10;

/// A larger batch is most of its request, so a copy would free little.
const LARGE_BYTES: usize = 64 << 10;

/// What a batch takes beyond its bytes.
const BATCH_OVERHEAD: usize = 160;

/// How the host wants a log's batches stored. It may change between any two steps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TailPolicy {
    /// The journal takes unflushed batches up to this size. At 0 it takes none, and each batch is written at once.
    pub(crate) journal_bytes_max: usize,
    /// Segment writes may bypass the page cache.
    pub(crate) bypasses_cache: bool,
}

/// The memory of a tail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TailUsage {
    pub(crate) bytes: usize,
    /// The part that a write in flight is about to free.
    pub(crate) writing_bytes: usize,
}

/// A batch with its bytes.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) span: Span,
    /// The log end before the append. It is below the base offset after a gap.
    pub(super) previous_end: Offset,
    pub(super) data: WriteData,
    /// It was not written when it was appended.
    is_reserved: bool,
    /// The body is a slice of a request.
    pins_request: bool,
}

/// An append whose write or reservation is in flight, or that follows one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unconfirmed {
    pub(super) seq: u64,
    pub(super) span: Span,
    pub(super) previous_end: Offset,
    pub(super) savepoint: Savepoint,
    pub(super) is_reserved: bool,
    pub(super) is_done: bool,
}

/// Invariant: `batches` are consecutive, reach the log end unless there are none, and include every batch that is not written.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    positions: Positions,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// In the order of the log.
    unconfirmed: VecDeque<Unconfirmed>,
    /// The segment in which a write has succeeded. Only that shows that its file exists, and needs no copy for a hard link.
    writable_segment: Option<Offset>,
    /// The high watermark, while followers fetch from this log.
    follower_cursor: Option<Offset>,
    /// The lowest offset that a replay of the journal would write.
    first_held: Option<Offset>,
    policy: TailPolicy,
    writer: SegmentWriter,
}

impl Tail {
    /// Returns whether the next batch, which goes to `segment`, gets a reservation instead of a write.
    pub(super) fn reserves(&self, segment: Offset, written_end: Offset) -> bool {
        // A write behind bytes that are still missing would leave a hole in the file.
        let follows_unwritten = self.batches.back().is_some_and(|last| {
            last.is_reserved && last.span.segment == segment && last.span.next > written_end
        });
        follows_unwritten || (self.uses_journal() && self.writable_segment == Some(segment))
    }

    /// Adds a batch whose write or reservation was just submitted.
    pub(super) fn push(&mut self, append: Unconfirmed, data: &WriteData, planted: PlantedSet) {
        self.positions.push(append.span, planted);
        if self.unconfirmed.capacity() == 0 {
            // A push would reserve four, which adds up over thousands of small logs.
            self.unconfirmed.reserve_exact(1);
        }
        self.unconfirmed.push_back(append);

        let has_cursor =
            append.is_reserved || self.uses_journal() || self.follower_cursor.is_some();
        if !has_cursor && self.batches.is_empty() {
            return;
        }
        let mut batch = Batch {
            span: append.span,
            previous_end: append.previous_end,
            data: data.clone(),
            is_reserved: append.is_reserved,
            pins_request: true,
        };
        if data.body.len() < COPIED_BELOW {
            batch.unpin();
        }
        self.bytes += batch.memory();
        self.batches.push_back(batch);
    }

    /// Returns the index of the unconfirmed append with this sequence number, which is nearly always the oldest.
    pub(super) fn find_unconfirmed(&self, seq: u64) -> Option<usize> {
        if self.unconfirmed.front()?.seq == seq {
            return Some(0);
        }
        self.unconfirmed
            .binary_search_by_key(&seq, |it| it.seq)
            .ok()
    }

    /// Returns the index of the first unconfirmed append to a segment.
    pub(super) fn first_unconfirmed_in(&self, segment: Offset) -> Option<usize> {
        (self.unconfirmed.iter()).position(|it| it.span.segment == segment)
    }

    /// Returns whether the append at index `at` must fail although its operation succeeded: earlier batches find no room.
    pub(super) fn must_refuse(&self, at: usize) -> bool {
        self.writer.is_stalled() && self.unconfirmed[at].is_reserved
    }

    pub(super) fn on_done(&mut self, at: usize) {
        self.unconfirmed[at].is_done = true;
    }

    /// Takes the oldest append if it is done. Operations may complete out of order, but the log grows in order.
    pub(super) fn pop_confirmed(&mut self) -> Option<Unconfirmed> {
        let append = self.unconfirmed.pop_front_if(|it| it.is_done)?;
        if !append.is_reserved {
            self.writable_segment = Some(append.span.segment);
        }
        Some(append)
    }

    /// Drops the append at index `at` and all later ones, and returns it.
    pub(super) fn roll_back(&mut self, at: usize) -> Unconfirmed {
        let failed = self.unconfirmed[at];
        self.unconfirmed.truncate(at);
        self.positions.truncate(failed.previous_end);
        while let Some(last) = (self.batches).pop_back_if(|it| it.span.next > failed.previous_end) {
            self.bytes -= last.memory();
        }
        self.writable_segment = None;
        failed
    }

    /// Drops every unconfirmed append; returns whether there was one.
    pub(super) fn roll_back_all(&mut self) -> bool {
        let has_any = self.has_unconfirmed();
        if has_any {
            self.roll_back(0);
        }
        has_any
    }

    pub(super) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    /// Frees the bytes that no cursor needs any more.
    pub(super) fn evict(&mut self, written_end: Offset, flushed_end: Offset) {
        let journal_cursor = self.uses_journal().then_some(flushed_end);
        let cursors = [journal_cursor, self.follower_cursor];
        self.evict_below(cursors.into_iter().flatten().fold(written_end, Offset::min));
    }

    /// Frees the bytes below an offset, which must be written or deleted. Followers then read them from the file, and an fsync
    /// stands in for the journal.
    pub(super) fn evict_below(&mut self, offset: Offset) {
        while let Some(first) = self.batches.pop_front_if(|it| it.span.next <= offset) {
            self.bytes -= first.memory();
        }
    }

    /// Copies the batches with these offsets, because they are about to outlive their requests.
    pub(super) fn unpin(&mut self, offsets: Range<Offset>) {
        let batches = self.index_after(offsets.start)..self.index_after(offsets.end);
        self.batches.range_mut(batches).for_each(Batch::unpin);
    }

    /// Forgets all bytes and operations in flight, and the positions from `end` on.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.positions.truncate(end);
        self.batches.clear();
        self.bytes = 0;
        self.unconfirmed.clear();
        self.writable_segment = None;
        self.writer = SegmentWriter::default();
    }

    /// Forgets the batches of the segments below `segment`, which are deleted or replaced.
    pub(super) fn forget_below(&mut self, segment: Offset) {
        self.positions.evict_below(segment);
        self.evict_below(segment);
        self.writer.abandon_below(segment);
    }

    /// Frees the lists of an idle log. Reads then use the index, as after a restart.
    pub(super) fn shrink(&mut self) {
        self.positions = Positions::default();
        self.batches.shrink_to_fit();
        self.unconfirmed.shrink_to_fit();
    }

    /// Iterates over the batches in memory that have a record at or after `offset`.
    pub(super) fn batches_from(
        &self,
        offset: Offset,
    ) -> impl ExactSizeIterator<Item = &Batch> + DoubleEndedIterator + Clone {
        self.batches.range(self.index_after(offset)..)
    }

    /// Iterates over the batches in memory from the one with the offset `start` to the last that ends by `end`.
    pub(super) fn batches_in(
        &self,
        Range { start, end }: Range<Offset>,
    ) -> std::collections::vec_deque::Iter<'_, Batch> {
        let first = self.index_after(start);
        self.batches.range(first..self.index_after(end).max(first))
    }

    /// Returns the index of the first batch that ends after `offset`.
    fn index_after(&self, offset: Offset) -> usize {
        // Most cursors are at one of the ends.
        match self.batches.back() {
            Some(last) if last.span.next <= offset => self.batches.len(),
            Some(last) if last.previous_end <= offset => self.batches.len() - 1,
            _ => self.batches.partition_point(|it| it.span.next <= offset),
        }
    }

    pub(super) const fn positions(&self) -> &Positions {
        &self.positions
    }

    /// Makes the batches at or above the high watermark stay for followers, or no longer.
    pub(super) fn serve_followers(&mut self, is_wanted: bool) {
        self.follower_cursor = is_wanted.then(|| self.follower_cursor.unwrap_or(Offset::MIN));
    }

    pub(super) const fn on_high_watermark(&mut self, offset: Offset) {
        if let Some(cursor) = &mut self.follower_cursor {
            *cursor = offset;
        }
    }

    pub(crate) const fn set_policy(&mut self, policy: TailPolicy) {
        self.policy = policy;
    }

    pub(super) const fn journal_bytes_max(&self) -> usize {
        self.policy.journal_bytes_max
    }

    pub(super) const fn uses_journal(&self) -> bool {
        self.policy.journal_bytes_max > 0
    }

    pub(crate) const fn set_first_held(&mut self, offset: Option<Offset>) {
        self.first_held = offset;
    }

    /// Returns the offset from which segments must not be truncated or replaced.
    pub(super) const fn first_held(&self) -> Option<Offset> {
        self.first_held
    }

    pub(crate) fn usage(&self) -> TailUsage {
        TailUsage {
            bytes: self.bytes,
            writing_bytes: self.writer.bytes_in_flight().min(self.bytes),
        }
    }
}

impl Batch {
    const fn memory(&self) -> usize {
        self.span.size as usize + BATCH_OVERHEAD
    }

    fn unpin(&mut self) {
        if std::mem::take(&mut self.pins_request) {
            self.data.body = Bytes::copy_from_slice(&self.data.body);
        }
    }
}

/// Copies a batch that a tail would keep as a slice of its request, unless it is large.
pub(crate) fn unpin_request(body: &mut Bytes) {
    if (COPIED_BELOW..LARGE_BYTES).contains(&body.len()) {
        *body = Bytes::copy_from_slice(body);
    }
}
