//! The in-memory indexes of the active segment, or of a segment whose index files are not durable yet.
//!
//! Entries are added at the same batches as in Kafka, and written to the files in chunks.
//!
//! **The offset index on disk never runs ahead of the time index**: an offset entry is written only after the time
//! entries up to it are durable. After a power loss, recovery can therefore trust the time index up to the last offset
//! entry, and need not scan the batches below it.

use bytes::Bytes;

use crate::ids::Offset;

use super::{
    index_progress::Progress,
    offset_index::{OFFSET_ENTRY_BYTES, OffsetEntry},
    scan::BatchMetadata,
    segment::FileKind,
    time_index::{TIME_ENTRY_BYTES, TimeEntry},
};

/// The max timestamp of a segment and the last offset of the batch that contains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MaxTimestamp {
    /// -1 if no batch has a timestamp.
    pub(super) timestamp: i64,
    pub(super) offset: Offset,
}

/// The index state before an append, used to roll back a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IndexSavepoint {
    offsets: usize,
    times: usize,
    bytes_since: u64,
    max: MaxTimestamp,
}

/// The offset index and time index of one segment.
#[derive(Clone, Debug)]
pub(super) struct MemoryIndex {
    base: Offset,
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
    /// Bytes from the start of the last indexed batch to the end of the segment.
    bytes_since: u64,
    max: MaxTimestamp,
    pub(super) offset_file: Progress,
    pub(super) time_file: Progress,
    /// The number of offset entries whose time entries are submitted, written and durable.
    covered: Progress,
}

impl MaxTimestamp {
    /// Returns whether this can be the largest timestamp of a run of batches that includes `batch`.
    pub(super) const fn agrees_with(self, batch: &BatchMetadata) -> bool {
        if self.timestamp < 0 || self.offset < batch.base {
            batch.max_timestamp <= self.timestamp
        } else if batch.last < self.offset {
            batch.max_timestamp < self.timestamp
        } else {
            batch.last == self.offset && batch.max_timestamp == self.timestamp
        }
    }
}

impl MemoryIndex {
    pub(super) const fn new(base: Offset) -> Self {
        Self {
            base,
            offsets: Vec::new(),
            times: Vec::new(),
            bytes_since: 0,
            max: MaxTimestamp {
                timestamp: -1,
                offset: base,
            },
            offset_file: Progress::NONE,
            time_file: Progress::NONE,
            covered: Progress::NONE,
        }
    }

    /// Resumes from entries that are already durable at the start of the files.
    ///
    /// `bytes_since` is the distance from the last indexed batch to the position where indexing resumes.
    pub(super) fn resume(
        base: Offset,
        offsets: Vec<OffsetEntry>,
        times: Vec<TimeEntry>,
        bytes_since: u64,
    ) -> Self {
        let mut index = Self::new(base);
        if let Some(last) = times.last() {
            index.max = MaxTimestamp {
                timestamp: last.timestamp,
                offset: last.offset(base),
            };
        }
        index.offset_file = Progress::all(offsets.len());
        index.covered = Progress::all(offsets.len());
        index.time_file = Progress::all(times.len());
        index.bytes_since = bytes_since;
        index.offsets = offsets;
        index.times = times;
        index
    }

    /// Indexes a batch that is about to be appended. As in Kafka, adds an entry once more than `interval` bytes were
    /// appended since the last one.
    pub(super) fn on_batch(&mut self, batch: NewBatch, interval: u32) {
        if batch.max_timestamp > self.max.timestamp {
            self.max = MaxTimestamp {
                timestamp: batch.max_timestamp,
                offset: batch.last,
            };
        }
        if self.bytes_since > u64::from(interval)
            && let Some(relative) = self.relative(batch.last)
        {
            self.offsets.push(OffsetEntry {
                relative,
                position: batch.position,
            });
            self.push_time();
            self.bytes_since = 0;
        }
        self.bytes_since += u64::from(batch.size);
    }

    /// Appends the max timestamp to the time index, as Kafka does when a segment is rolled or closed.
    pub(super) fn finish(&mut self) {
        self.push_time();
    }

    /// Returns the state to restore if the write of the next batch fails.
    pub(super) const fn savepoint(&self) -> IndexSavepoint {
        IndexSavepoint {
            offsets: self.offsets.len(),
            times: self.times.len(),
            bytes_since: self.bytes_since,
            max: self.max,
        }
    }

    /// Rolls back to `savepoint`. Returns the lengths to truncate the offset and time index files to, if they need it.
    pub(super) fn restore(&mut self, savepoint: IndexSavepoint) -> (Option<u64>, Option<u64>) {
        self.offsets.truncate(savepoint.offsets);
        self.times.truncate(savepoint.times);
        self.bytes_since = savepoint.bytes_since;
        self.max = savepoint.max;
        self.covered.shorten(savepoint.offsets);
        let offset_truncation = self.offset_file.shorten(savepoint.offsets);
        let time_truncation = self.time_file.shorten(savepoint.times);
        (
            offset_truncation.then(|| entry_position(self.offset_file.written, OFFSET_ENTRY_BYTES)),
            time_truncation.then(|| entry_position(self.time_file.written, TIME_ENTRY_BYTES)),
        )
    }

    /// Removes the entries at or above `end`. Returns the position and offset of the last remaining entry; the caller
    /// must index the batches from there again.
    pub(super) fn truncate_to(&mut self, end: Offset) -> Option<(u32, Offset)> {
        let base = self.base;
        let offsets = self
            .offsets
            .partition_point(|entry| entry.offset(base) < end);
        let last = offsets.checked_sub(1).map(|at| self.offsets[at]);
        let times = self
            .times
            .partition_point(|entry| last.is_some_and(|last| entry.relative <= last.relative));
        let max = times.checked_sub(1).map(|at| self.times[at]);
        let savepoint = IndexSavepoint {
            offsets,
            times,
            bytes_since: 0,
            max: MaxTimestamp {
                timestamp: max.map_or(-1, |max| max.timestamp),
                offset: max.map_or(base, |max| max.offset(base)),
            },
        };
        self.restore(savepoint);
        self.covered.forget_submitted();
        self.time_file.truncate_to_written();
        self.offset_file.truncate_to_written();
        last.map(|entry| (entry.position, entry.offset(base)))
    }

    /// Returns the sizes of the offset and time index files once all submitted writes complete.
    pub(super) fn file_lens(&self) -> (u64, u64) {
        (
            entry_position(self.offset_file.submitted, OFFSET_ENTRY_BYTES),
            entry_position(self.time_file.submitted, TIME_ENTRY_BYTES),
        )
    }

    /// Returns the size of an index file, counting only completed writes.
    pub(super) fn written_len(&self, kind: FileKind) -> u64 {
        match kind {
            FileKind::OffsetIndex => entry_position(self.offset_file.written, OFFSET_ENTRY_BYTES),
            FileKind::TimeIndex => entry_position(self.time_file.written, TIME_ENTRY_BYTES),
            FileKind::Log => 0,
        }
    }

    /// Returns the file position and bytes of the unsubmitted time entries, and marks them submitted.
    pub(super) fn take_times(&mut self) -> Option<(u64, Bytes)> {
        self.covered.submitted = self.offsets.len();
        let from = self.time_file.submitted;
        if from == self.times.len() {
            // No new time entries, so the new offset entries depend only on earlier writes.
            if self.time_file.written == from {
                self.covered.written = self.covered.submitted;
            }
            if self.time_file.durable == from {
                self.covered.durable = self.covered.submitted;
            }
            return None;
        }
        let mut out = Vec::with_capacity((self.times.len() - from) * TIME_ENTRY_BYTES);
        for entry in &self.times[from..] {
            entry.encode(&mut out);
        }
        self.time_file.submit(self.times.len());
        Some((entry_position(from, TIME_ENTRY_BYTES), out.into()))
    }

    /// Like [`Self::take_times`], for the offset entries whose time entries are durable.
    pub(super) fn take_offsets(&mut self) -> Option<(u64, Bytes)> {
        let from = self.offset_file.submitted;
        let to = self.covered.durable;
        if from >= to {
            return None;
        }
        let mut out = Vec::with_capacity((to - from) * OFFSET_ENTRY_BYTES);
        for entry in &self.offsets[from..to] {
            entry.encode(&mut out);
        }
        self.offset_file.submit(to);
        Some((entry_position(from, OFFSET_ENTRY_BYTES), out.into()))
    }

    /// Records a completed write of the first `upto` time entries, which cover `covered` offset entries.
    pub(super) fn times_written(&mut self, upto: usize, covered: usize) {
        self.time_file.written = self.time_file.written.max(upto);
        self.covered.written = self.covered.written.max(covered.min(self.offsets.len()));
    }

    /// Records a completed write of the first `upto` offset entries.
    pub(super) fn offsets_written(&mut self, upto: usize) {
        self.offset_file.written = self.offset_file.written.max(upto);
    }

    /// Records a failed write, so that its entries are submitted again.
    pub(super) const fn write_failed(&mut self) {
        self.time_file.forget_submitted();
        self.offset_file.forget_submitted();
        self.covered.forget_submitted();
    }

    /// Returns the state that an fsync submitted now would make durable.
    pub(super) const fn sync_target(&self) -> SyncedIndex {
        SyncedIndex {
            offsets: self.offset_file.written,
            times: self.time_file.written,
            covered: self.covered.written,
            offset_truncation: self.offset_file.completed_truncation(),
            time_truncation: self.time_file.completed_truncation(),
        }
    }

    pub(super) fn synced(&mut self, upto: SyncedIndex) {
        let times = upto.times.min(self.times.len());
        let offsets = self.offsets.len();
        self.time_file.durable = self.time_file.durable.max(times);
        self.offset_file.durable = self.offset_file.durable.max(upto.offsets.min(offsets));
        self.covered.durable = self.covered.durable.max(upto.covered.min(offsets));
        self.offset_file
            .on_truncation_durable(upto.offset_truncation);
        self.time_file.on_truncation_durable(upto.time_truncation);
    }

    /// Returns whether the time index file and the offset index file, in that order, need an fsync.
    pub(super) const fn unsynced(&self) -> (bool, bool) {
        (self.time_file.is_unsynced(), self.offset_file.is_unsynced())
    }

    /// Returns whether both files durably contain exactly these entries.
    pub(super) const fn is_durable(&self) -> bool {
        self.offset_file.is_durable(self.offsets.len())
            && self.time_file.is_durable(self.times.len())
    }

    /// Records a submitted truncation, after which the file has this generation.
    pub(super) fn on_truncation_submitted(&mut self, kind: FileKind, generation: u32) {
        if let Some(file) = self.file_mut(kind) {
            file.on_truncation_submitted(generation);
        }
    }

    /// Records that this truncation and all earlier ones completed.
    pub(super) fn on_truncation_completed(&mut self, kind: FileKind, generation: u32) {
        if let Some(file) = self.file_mut(kind) {
            file.on_truncation_completed(generation);
        }
    }

    /// Records that the file to truncate did not exist.
    pub(super) fn on_truncation_skipped(&mut self, kind: FileKind, generation: u32) {
        if let Some(file) = self.file_mut(kind) {
            file.on_truncation_durable(Some(generation));
        }
    }

    fn file_mut(&mut self, kind: FileKind) -> Option<&mut Progress> {
        match kind {
            FileKind::OffsetIndex => Some(&mut self.offset_file),
            FileKind::TimeIndex => Some(&mut self.time_file),
            FileKind::Log => None,
        }
    }

    /// Returns how many offset entries wait for their time entries to be written.
    pub(super) const fn uncovered(&self) -> usize {
        self.offsets.len() - self.covered.submitted
    }

    /// Returns how many offset entries the last submitted time entries cover.
    pub(super) const fn covered_submitted(&self) -> usize {
        self.covered.submitted
    }

    pub(super) fn offsets(&self) -> &[OffsetEntry] {
        &self.offsets
    }

    pub(super) fn times(&self) -> &[TimeEntry] {
        &self.times
    }

    pub(super) const fn max(&self) -> MaxTimestamp {
        self.max
    }

    /// Returns `offset` relative to the base offset; `None` if the index format cannot represent it.
    pub(super) fn relative(&self, offset: Offset) -> Option<u32> {
        relative(self.base, offset)
    }

    fn push_time(&mut self) {
        let last = self.times.last().map_or(-1, |last| last.timestamp);
        if self.max.timestamp > last
            && let Some(relative) = relative(self.base, self.max.offset)
        {
            self.times.push(TimeEntry {
                timestamp: self.max.timestamp,
                relative,
            });
        }
    }
}

/// The index state that an fsync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SyncedIndex {
    offsets: usize,
    times: usize,
    covered: usize,
    offset_truncation: Option<u32>,
    time_truncation: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct NewBatch {
    pub(super) last: Offset,
    pub(super) position: u32,
    pub(super) size: u32,
    pub(super) max_timestamp: i64,
}

/// Returns `offset` relative to `base`; `None` if the index format cannot represent it.
pub(super) fn relative(base: Offset, offset: Offset) -> Option<u32> {
    let relative = i32::try_from(offset.checked_sub(base)?).ok()?;
    u32::try_from(relative).ok()
}

fn entry_position(entries: usize, entry_bytes: usize) -> u64 {
    u64::try_from(entries * entry_bytes).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(last: Offset, position: u32, max_timestamp: i64) -> NewBatch {
        NewBatch {
            last,
            position,
            size: 100,
            max_timestamp,
        }
    }

    #[test]
    fn entry_is_added_once_more_than_the_interval_has_passed() {
        let mut index = MemoryIndex::new(1000);
        index.on_batch(batch(1009, 0, 5), 100);
        index.on_batch(batch(1019, 100, 4), 100);
        assert!(
            index.offsets().is_empty(),
            "exactly the interval is not enough"
        );
        index.on_batch(batch(1029, 200, 7), 100);
        assert_eq!(index.offsets().len(), 1);
        assert_eq!(
            (index.offsets()[0].relative, index.offsets()[0].position),
            (29, 200)
        );
        assert_eq!(
            (index.times()[0].timestamp, index.times()[0].relative),
            (7, 29)
        );
    }

    #[test]
    fn offset_entries_wait_until_their_time_entries_are_durable() {
        let mut index = MemoryIndex::new(0);
        for at in 0..4_u32 {
            index.on_batch(batch(i64::from(at), at * 100, i64::from(at)), 50);
        }
        assert!(index.take_times().is_some());
        assert!(
            index.take_offsets().is_none(),
            "time entries are not written"
        );
        index.times_written(3, index.covered_submitted());
        assert!(
            index.take_offsets().is_none(),
            "time entries are not durable"
        );
        index.synced(index.sync_target());
        let (at, bytes) = index.take_offsets().unwrap();
        assert_eq!((at, bytes.len()), (0, 24));
    }

    #[test]
    fn restore_rolls_back_entries_and_truncates_the_files() {
        let mut index = MemoryIndex::new(0);
        index.on_batch(batch(0, 0, 1), 50);
        index.on_batch(batch(1, 100, 2), 50);
        let savepoint = index.savepoint();
        index.on_batch(batch(2, 200, 3), 50);
        index.take_times();
        assert_eq!(
            index.restore(savepoint),
            (None, Some(0)),
            "no write has completed"
        );
        assert_eq!(index.max().timestamp, 2);
        assert_eq!(index.times().len(), 1);
    }

    #[test]
    fn index_is_not_durable_while_a_truncation_of_its_file_is_pending() {
        let mut index = MemoryIndex::resume(0, Vec::new(), Vec::new(), 0);
        assert!(index.is_durable());
        index.on_truncation_submitted(FileKind::TimeIndex, 1);
        assert!(!index.is_durable());
    }
}
