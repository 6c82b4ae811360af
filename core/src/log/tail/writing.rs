//! The segment writer: moves reserved batches from the tail to their segments, many in one write.
//!
//! It writes only when something needs that: an fsync, a reader that memory cannot serve, or the host, for the tails' budget or
//! their age. One write is in flight at a time, so the writes grow by themselves while the disk is busy.

use super::{Batch, Tail};
use crate::{
    ids::Offset,
    log::{
        Log, LogContext, LogEvent, durability::Durability, segment::FileKind, segments::Segments,
        side_files::Failure,
    },
    planted::Planted,
    storage::{
        FULL_DISK_PAUSE_MS, FaultKind, FileOp, OpResult, Owner, StorageFault, StorageQueue,
        WriteData,
    },
    time::Instant,
};

/// After a read of the active segment's file, writes go through the page cache for this long, so that the next read is cached.
const CACHED_AFTER_READ_MS: u64 = 5_000;

/// A smaller write costs less through the page cache.
const UNCACHED_BYTES_MIN: usize = 64 << 10;

/// The least that is written before an fsync asks for it.
const AHEAD_BYTES_MIN: usize = 64 << 10;

/// A segment that the journal holds may fail this many writes, a second apart. It blocks the checkpoints that other logs wait for.
const FAILED_WRITES_MAX: u32 = 60;

#[derive(Debug, Default)]
pub(super) struct SegmentWriter {
    in_flight: Option<Write>,
    /// The batches below this offset are wanted in their segments.
    goal: Offset,
    /// The offset that the next fsync waits for.
    flush_goal: Option<Offset>,
    /// The last write has failed. [`Log::write_tail`] tries again from this time on.
    retry_at: Option<Instant>,
    /// The writes that have failed, other than for lack of space.
    failed_writes: u32,
    cached_until: Instant,
}

/// Consecutive batches of one segment.
#[derive(Clone, Copy, Debug)]
struct Write {
    seq: u64,
    segment: Offset,
    end_position: u32,
    next: Offset,
    memory: usize,
}

/// The parts of a log that a segment write involves.
pub(in crate::log) struct Writing<'a> {
    pub(in crate::log) storage: &'a mut StorageQueue,
    pub(in crate::log) owner: Owner,
    pub(in crate::log) segments: &'a Segments,
    pub(in crate::log) durability: &'a Durability,
}

impl SegmentWriter {
    pub(super) const fn is_stalled(&self) -> bool {
        self.retry_at.is_some()
    }

    pub(super) fn bytes_in_flight(&self) -> usize {
        self.in_flight.map_or(0, |write| write.memory)
    }

    /// Ignores the write to a segment that is deleted. That may have made room for the next.
    pub(super) fn abandon_below(&mut self, segment: Offset) {
        self.in_flight.take_if(|write| write.segment < segment);
        self.retry_at = None;
    }
}

impl Tail {
    /// Asks for every confirmed batch to be written.
    pub(in crate::log) fn write(&mut self, io: &mut Writing<'_>) {
        self.writer.goal = io.durability.readable_end();
        self.continue_writing(io);
    }

    pub(in crate::log) fn continue_writing(&mut self, io: &mut Writing<'_>) {
        let (writer, written_end) = (&self.writer, io.durability.written_end());
        if writer.in_flight.is_none() && !writer.is_stalled() && written_end < writer.goal {
            // Later batches come along, since that costs no further write.
            let write = self.submit(io, written_end..io.durability.readable_end());
            assert!(write.is_some(), "an unwritten batch has left the tail");
            self.writer.in_flight = write;
        }
    }

    /// Submits all that is not written, and awaits none of it. Returns the first segment that may have a write in flight.
    ///
    /// A truncation then reads the files, which hold what they would hold had each batch been written at once.
    pub(in crate::log) fn write_for_truncation(&self, io: &mut Writing<'_>) -> Option<Offset> {
        let written_end = io.durability.written_end();
        let mut from = self
            .writer
            .in_flight
            .map_or(written_end, |write| write.next);
        while let Some(first) = self.batches_from(from).find(|it| it.is_reserved) {
            let write = self.submit(io, first.previous_end..Offset::MAX);
            from = write.expect("a batch is reserved").next;
        }

        let unwritten = self.batches_from(written_end).next().map(|it| it.span);
        let first = unwritten.or_else(|| Some(self.unconfirmed.front()?.span));
        first.map(|span| span.segment)
    }

    /// Submits the reserved batches at the start of `offsets`, as far as they are in one segment.
    fn submit(&self, io: &mut Writing<'_>, offsets: std::ops::Range<Offset>) -> Option<Write> {
        let batches = self.batches_in(offsets);
        let first = batches.clone().next()?.span;
        let batches = batches.take_while(|it| it.is_reserved && it.span.segment == first.segment);
        let last = batches.clone().last()?.span;

        let segment = io.segments.find(first.segment);
        let file = segment.and_then(|it| it.log.id);
        let end_position = last.position + last.size;
        // These records may be acknowledged already, so they may use the disk's reserve.
        let part = |batch: &Batch| WriteData {
            leaves_reserve: false,
            ..batch.data.clone()
        };
        let op = FileOp::WriteMany {
            file: file.expect("a segment with reservations is open"),
            at: first.position.into(),
            parts: batches.clone().map(part).collect(),
            bypasses_cache: self.policy.bypasses_cache
                && (end_position - first.position) as usize >= UNCACHED_BYTES_MIN,
        };
        Some(Write {
            seq: io.storage.submit(io.owner, op).seq,
            segment: first.segment,
            end_position,
            next: last.next,
            memory: batches.map(Batch::memory).sum(),
        })
    }

    /// Returns whether an fsync may start. If batches must be written first, [`Log::is_flush_due`] tells when they are.
    pub(in crate::log) fn prepare_flush(&mut self, io: &mut Writing<'_>) -> bool {
        // The goal stays while later batches arrive, or a busy log would never be fsynced.
        let goal = (self.writer.flush_goal.take()).unwrap_or_else(|| io.durability.readable_end());
        if io.durability.written_end() >= goal {
            return true;
        }
        self.writer.flush_goal = Some(goal);
        self.writer.goal = self.writer.goal.max(goal);
        self.continue_writing(io);
        false
    }

    /// Moves the written end to `offset`, and on past the confirmed batches that were written at once.
    pub(in crate::log) fn advance_written(&self, durability: &mut Durability, offset: Offset) {
        let batches = self.batches_in(offset..durability.readable_end());
        let written = batches.take_while(|it| !it.is_reserved).last();
        durability.on_written(written.map_or(offset, |it| it.span.next));
    }

    pub(in crate::log) fn awaits_write(&self, seq: u64) -> bool {
        self.writer.in_flight.is_some_and(|write| write.seq == seq)
    }

    pub(in crate::log) const fn is_stalled(&self) -> bool {
        self.writer.is_stalled()
    }

    /// Notes that a reader gets the active segment's batches from the file.
    pub(in crate::log) fn on_file_read(&mut self, now: Instant) {
        self.writer.cached_until = now.plus_millis(CACHED_AFTER_READ_MS);
        self.policy.bypasses_cache = false;
    }

    /// Returns whether a reader is likely to want the next batches from the file.
    pub(crate) fn has_file_reader(&self, now: Instant) -> bool {
        now < self.writer.cached_until
    }
}

impl Log {
    /// Writes the confirmed batches. After a full disk, it does so only once the pause is over.
    pub(crate) fn write_tail(&mut self, storage: &mut StorageQueue, now: Instant) {
        let (tail, mut io) = self.writing(storage);
        let retry_at = (tail.writer.retry_at).take_if(|at| *at <= now);
        tail.write(&mut io);
        // Appends stay refused until the write has succeeded.
        if retry_at.is_some() && tail.writer.in_flight.is_some() {
            tail.writer.retry_at = retry_at;
        }
    }

    /// Starts the write that the next fsync will need while the last one runs, unless it would be direct or small.
    #[inline]
    pub(crate) fn write_ahead(&mut self, storage: &mut StorageQueue, now: Instant) {
        let tail = self.tail();
        if tail.bytes < AHEAD_BYTES_MIN
            || tail.policy.bypasses_cache
            || tail.writer.in_flight.is_some()
        {
            return;
        }
        let mut unwritten = tail.batches_in(self.written_end()..self.readable_end());
        let first = unwritten.next().map(|it| it.span);
        let last = unwritten.next_back().map(|it| it.span).or(first);
        let bytes = first.zip(last).map_or(0, |(first, last)| {
            (last.position + last.size).saturating_sub(first.position)
        });
        if bytes as usize >= AHEAD_BYTES_MIN && self.journal_entry().is_none() {
            self.write_tail(storage, now);
        }
    }

    /// Frees as much of the tail as possible: at once what is written, and the rest by writing it.
    pub(crate) fn release_tail(&mut self, storage: &mut StorageQueue, now: Instant) {
        let written_end = self.written_end();
        self.tail_mut().evict_below(written_end);
        self.write_tail(storage, now);
    }

    /// Returns whether an fsync waits for a write that is under way.
    pub(crate) fn is_writing_for_flush(&self) -> bool {
        let writer = &self.tail().writer;
        writer.flush_goal.is_some() && !writer.is_stalled() && !self.is_flush_due()
    }

    /// Returns whether the batches that an fsync waited for are written.
    pub(crate) fn is_flush_due(&self) -> bool {
        (self.tail().writer.flush_goal).is_some_and(|goal| goal <= self.written_end())
    }

    /// Handles the completion of the write in flight. An offline log goes on writing, since the journal waits for that.
    pub(in crate::log) fn on_tail_written(
        &mut self,
        cx: &mut LogContext<'_>,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        let mut w = self.writer(cx);
        let mut write = (w.tail.writer.in_flight.take()).expect("the completion is awaited");
        let retry_at = w.env.now.instant.plus_millis(FULL_DISK_PAUSE_MS);
        let counts_short_write = w.env.planted.has(Planted::TORN_SEGMENT_WRITE_COUNTS);

        match result {
            Err(fault) if fault.kind != FaultKind::NoSpace => {
                let file = w.env.path(write.segment, FileKind::Log);
                w.tail.writer.retry_at = Some(retry_at);
                w.tail.writer.failed_writes += 1;
                // While the journal holds the log, it may have the only copy, so the offline log goes on trying.
                if w.tail.first_held.is_none() {
                    w.tail.truncate(w.durability.written_end());
                    w.durability.forget_unwritten();
                } else if w.tail.writer.failed_writes == FAILED_WRITES_MAX {
                    let path = file.clone();
                    cx.events.push(LogEvent::SyncFailed { path, fault });
                }
                return Err(Failure::Fault(file, fault));
            }
            // Another process took the reserved space. The batches stay, and no further one is accepted on a reservation.
            Err(_) if !counts_short_write => {
                w.tail.writer.retry_at = Some(retry_at);
                w.report_disk_full(write.segment);
            }
            Ok(_) | Err(_) => {
                w.tail.writer.retry_at = None;
                if w.env.planted.has(Planted::TAIL_DROPPED_UNWRITTEN) {
                    let confirmed = w.tail.batches_in(write.next..w.durability.readable_end());
                    let last = confirmed
                        .map(|it| it.span)
                        .rfind(|it| it.segment == write.segment);
                    (write.end_position, write.next) = last
                        .map_or((write.end_position, write.next), |it| {
                            (it.position + it.size, it.next)
                        });
                }
                w.segments.on_written(write.segment, write.end_position);
                w.tail.advance_written(w.durability, write.next);
                w.evict();
            }
        }

        self.continue_writing(cx);
        Ok(())
    }

    /// Follows a change of the written end: submits the next write, and resumes the reads that waited.
    pub(in crate::log) fn continue_writing(&mut self, cx: &mut LogContext<'_>) {
        let (tail, mut io) = self.writing(cx.storage);
        tail.continue_writing(&mut io);
        self.resume_reads(cx);
    }
}
