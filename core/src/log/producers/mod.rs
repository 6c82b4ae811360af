//! The state of idempotent and transactional producers, derived from the log on every replica.
//!
//! An append updates the table and a failed write rolls it back. Opening or truncating the log reloads it from the latest valid
//! snapshot and the batches after it. A log that never had a producer id has no producer files and reloads nothing.

mod aborted;
pub(super) mod import;
mod replay;
mod replay_check;
mod snapshot;
mod store;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod transactions;
pub(crate) mod transfer;
mod unstable;

use std::collections::VecDeque;

use super::{
    mirroring::MirrorHistory,
    segment::Segment,
    side_files::{Failure, Io},
};
use crate::{
    batch::{BatchHeader, Marker},
    event::Event,
    ids::Offset,
    planted::{Planted, PlantedSet},
    storage::{Completion, DirEntry, FileId, FilePath, OpId, ReadFile, ReadProgress, StorageFault},
    time::Instant,
};
pub(crate) use aborted::AbortedTxn;
use aborted::{AbortedIndex, Digest, IndexFile};
use replay::Replay;
use store::{SnapshotStore, index_path, snapshot_path};
use table::{PRODUCERS_MAX, ProducerEntry};
pub(crate) use table::{ProducerTable, SequenceError, Sequenced};

/// A snapshot is taken after this many bytes, which bounds the replay.
const SNAPSHOT_INTERVAL_BYTES: usize = 128 << 20;

/// A periodic checkpoint skips the snapshot below this many bytes: replaying them is cheaper than the fsyncs.
const CHECKPOINT_BYTES_MIN: usize = 1 << 20;

/// Restores a producer's entry if the write of the batch at `offset` fails.
#[derive(Debug)]
struct Rollback {
    offset: Offset,
    producer_id: i64,
    previous: Option<ProducerEntry>,
    was_mirrored: bool,
}

/// The steps of a reload, in order.
#[derive(Debug)]
enum Loading {
    /// Waits until stale snapshots are removed.
    Removal,
    Snapshot(Offset, ReadFile),
    /// Reads the last of the snapshot's remaining index files.
    Index(Offset, Vec<Digest>, ReadFile),
    Replay(Replay),
}

/// The producer state of one log.
#[derive(Debug, Default)]
pub(super) struct Producers {
    table: ProducerTable,
    aborted: AbortedIndex,
    rollbacks: VecDeque<Rollback>,
    store: SnapshotStore,
    bytes_since_snapshot: usize,
    /// The reload in progress, and the log end.
    loading: Option<Box<(Loading, Offset)>>,
    pub(super) mirror: Option<Box<MirrorHistory>>,
}

impl Producers {
    pub(super) const fn table(&self) -> &ProducerTable {
        &self.table
    }

    /// Returns whether the log ever had a batch with a producer id.
    pub(super) const fn is_used(&self) -> bool {
        self.store.first_offset().is_some()
    }

    pub(super) const fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    /// Returns whether a clean shutdown has nothing to wait for.
    pub(super) fn is_idle(&self) -> bool {
        self.store.is_idle() && self.store.unmarked().is_none()
    }

    /// Returns the highest safe recovery point. Until the `.producers` file is durable, only the recovery scan finds
    /// the first batch with a producer id.
    pub(super) fn recovery_point_max(&self) -> Offset {
        self.store.unmarked().unwrap_or(Offset::MAX)
    }

    /// Returns whether the first snapshot that covers the records below `offset` is still being written.
    pub(super) fn needs_records_below(&self, offset: Offset) -> bool {
        self.store.pending() >= Some(offset)
            && self.store.latest() < Some(offset)
            && self.store.is_worth_awaiting()
    }

    pub(super) fn on_listing(&mut self, listing: &[DirEntry]) {
        self.store.on_listing(listing);
    }

    /// Records a batch that recovery found above the recovery point.
    pub(super) fn on_recovered(&mut self, batch: &[u8]) {
        if let Ok(header) = BatchHeader::read(batch)
            && is_tracked(header)
        {
            self.store.note_batch(header.base_offset());
        }
    }

    /// Applies a batch whose write was submitted.
    pub(super) fn on_append(
        &mut self,
        io: &mut Io<'_>,
        header: BatchHeader<'_>,
        marker: Option<Marker>,
    ) {
        let offset = header.base_offset();
        if self.bytes_since_snapshot >= SNAPSHOT_INTERVAL_BYTES {
            self.take_snapshot(offset);
        }
        if is_tracked(header) {
            self.store.note_batch(offset);
            let was_mirrored = self.table.is_mirrored;
            if let Some(mirror) = &self.mirror {
                self.table
                    .set_mirrored(mirror.is_mirrored(header, marker), io.planted);
            }
            let previous = self.table.get(header.producer_id()).copied();
            if let Some(aborted) = self.table.apply(header, marker, io.now_ms) {
                self.aborted.push(segment_of(io.segments, offset), aborted);
            }
            if self.rollbacks.is_empty() {
                // `push_back` would allocate room for four entries.
                self.rollbacks.reserve_exact(1);
            }
            self.rollbacks.push_back(Rollback {
                offset,
                producer_id: header.producer_id(),
                previous,
                was_mirrored,
            });
            let evicted = self.table.evict();
            if evicted > 0 {
                io.emit(Event::ProducersEvicted {
                    partition: io.partition.clone(),
                    evicted,
                    limit: PRODUCERS_MAX,
                });
            }
        }
        if self.is_used() {
            self.bytes_since_snapshot += header.total_size();
        }
    }

    /// Rolls back the batches at or above `end` after a failed write.
    pub(super) fn roll_back(&mut self, end: Offset, planted: PlantedSet) {
        let retained = self
            .rollbacks
            .partition_point(|rollback| rollback.offset < end);
        for rollback in self.rollbacks.drain(retained..).rev() {
            if !planted.has(Planted::FAILED_WRITE_REMEMBERED) {
                self.table.restore(rollback.producer_id, rollback.previous);
            }
            self.table.is_mirrored = rollback.was_mirrored;
        }
        self.table.unstable.roll_back(end);
        self.aborted.retain(0, end);
        // A deletion may be waiting for that snapshot.
        if self.store.cancel_above(end) {
            self.queue_snapshot(end);
        }
    }

    /// Queues a snapshot at the log end, unless nothing was appended since the last one.
    pub(super) fn take_snapshot(&mut self, end: Offset) {
        if std::mem::take(&mut self.bytes_since_snapshot) > 0 {
            self.queue_snapshot(end);
        }
    }

    fn queue_snapshot(&mut self, end: Offset) {
        let index: Vec<Digest> = self.aborted.files().iter().map(IndexFile::digest).collect();
        self.store.prune_indexes(&self.aborted);
        self.store
            .queue(end, snapshot::encode(&self.table, &index), &self.aborted);
    }

    pub(super) fn on_high_watermark(&mut self, offset: Offset) {
        self.table.unstable.on_high_watermark(offset);
    }

    pub(super) fn checkpoint(&mut self, end: Offset, is_closing: bool) {
        self.store.retry_marker();
        // A first snapshot shows that the log has producers even if the `.producers` file is lost.
        if is_closing
            || self.store.latest().is_none()
            || self.bytes_since_snapshot >= CHECKPOINT_BYTES_MIN
        {
            self.take_snapshot(end);
        }
    }

    /// Removes the snapshots of deleted segments. Their producers stay until they expire, so a later snapshot must exist.
    pub(super) fn on_segments_deleted(&mut self, remaining: &[Segment], end: Offset) {
        self.store.prune(remaining);
        let first = remaining.first().map(|segment| segment.base);
        self.aborted.drop_files_below(first.unwrap_or(end));
        self.store.prune_indexes(&self.aborted);
        if self.is_used() && self.store.latest().max(self.store.pending()) < first {
            self.queue_snapshot(end);
        }
    }

    pub(super) fn forget_mirrored(&mut self, planted: PlantedSet) {
        self.table.set_mirrored(false, planted);
    }

    pub(super) fn shrink(&mut self) {
        self.rollbacks.shrink_to_fit();
    }

    pub(super) fn expire(&mut self, cutoff_ms: i64) {
        self.table.expire(cutoff_ms);
    }

    /// Starts to rebuild the state of a log that now ends at `end`.
    pub(super) fn reload(
        &mut self,
        segments: &[Segment],
        end: Offset,
        is_listing_durable: bool,
        planted: PlantedSet,
    ) {
        if !self.is_used() {
            return;
        }
        if !is_listing_durable || self.store.latest() > Some(end) {
            self.store.sync_removals();
        }
        // A snapshot before the first segment would miss the deleted batches in between, and reject valid sequences.
        let first = segments.first().map_or(end, |segment| segment.base);
        self.store.remove_if(|offset| {
            offset < first || offset > end && !planted.has(Planted::STALE_PRODUCER_SNAPSHOT)
        });
        // Retries of the batches that such a snapshot lists would pass for duplicates.
        debug_assert!(
            self.store.latest() <= Some(end),
            "ProducerSnapshots: a snapshot lies above the log end {end}"
        );
        self.reset(end);
        self.loading = Some(Box::new((Loading::Removal, end)));
    }

    /// Clears all producer state: the log restarts empty at `end`.
    pub(super) fn clear(&mut self, end: Offset) {
        self.reset(Offset::MIN);
        if self.store.has_snapshots() {
            self.store.remove_if(|_| true);
            self.store.sync_removals();
            self.loading = Some(Box::new((Loading::Removal, end)));
        }
    }

    fn reset(&mut self, end: Offset) {
        self.table = ProducerTable::default();
        self.aborted = AbortedIndex::default();
        self.rollbacks.clear();
        self.bytes_since_snapshot = 0;
        self.store.cancel_above(end);
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.store.deadline()
    }

    /// Returns whether a snapshot is due again.
    pub(super) fn on_timeout(&mut self, now: Instant) -> bool {
        self.store.on_timeout(now)
    }

    /// Submits the file operations that are due.
    pub(super) fn poll(&mut self, io: &mut Io<'_>, readable_end: Offset) {
        while self
            .rollbacks
            .front()
            .is_some_and(|rollback| rollback.offset < readable_end)
        {
            self.rollbacks.pop_front();
        }
        if io.planted.has(Planted::PRODUCER_STATE_DROPPED)
            && let Some(first) = io.segments.first()
        {
            self.table.retain(|entry| entry.last_offset() >= first.base);
        }
        self.store.poll(io, readable_end);
        if let Some(&(Loading::Removal, end)) = self.loading.as_deref()
            && self.store.is_idle()
        {
            let first = io.segments.first().map_or(end, |segment| segment.base);
            // Only a snapshot that waits for space may know the producers of the deleted segments.
            let has_deleted_batches = self.store.first_offset().is_some_and(|it| it < first);
            if has_deleted_batches && self.deadline().is_some() && self.needs_records_below(first) {
                return;
            }
            match self.store.latest().filter(|offset| *offset >= first) {
                Some(offset) => {
                    let path = snapshot_path(io.dir, offset);
                    let read =
                        ReadFile::start(io.storage, io.owner, path, snapshot::FILE_BYTES_MAX);
                    self.loading = Some(Box::new((Loading::Snapshot(offset, read), end)));
                }
                None => self.replay(io, first.max(self.store.first_offset().unwrap_or(end)), end),
            }
        }
    }

    /// Reads the next index file of the snapshot at `offset`, or starts the replay after the last one.
    fn load_index(&mut self, io: &mut Io<'_>, offset: Offset, remaining: Vec<Digest>, end: Offset) {
        let Some(next) = remaining.last() else {
            return self.replay(io, offset, end);
        };
        let read = ReadFile::start(
            io.storage,
            io.owner,
            index_path(io.dir, next.base),
            aborted::FILE_BYTES_MAX,
        );
        self.loading = Some(Box::new((Loading::Index(offset, remaining, read), end)));
    }

    /// Falls back to the snapshot before the one at `offset`.
    fn discard_snapshot(&mut self, offset: Offset, end: Offset) {
        self.reset(end);
        self.store.remove_if(|other| other == offset);
        self.loading = Some(Box::new((Loading::Removal, end)));
    }

    /// An unreadable file may be intact, and the only record of producers whose batches are deleted, so it is not discarded.
    fn fail_read(&mut self, path: FilePath, fault: StorageFault) -> Result<(), Failure> {
        // The failed read left no file open.
        self.loading = None;
        Err(Failure::Fault(path, fault))
    }

    fn replay(&mut self, io: &mut Io<'_>, from: Offset, end: Offset) {
        let is_needed = from < end && !io.planted.has(Planted::PRODUCER_STATE_NOT_REBUILT);
        self.loading = is_needed.then(|| Box::new((Loading::Replay(Replay::start(io, from)), end)));
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.store.awaits(id)
            || match self.loading.as_deref() {
                Some((Loading::Snapshot(_, read) | Loading::Index(_, _, read), _)) => {
                    read.awaits(id)
                }
                Some((Loading::Replay(replay), _)) => replay.awaits(id),
                Some((Loading::Removal, _)) | None => false,
            }
    }

    pub(super) fn on_completion(
        &mut self,
        io: &mut Io<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        if self.store.awaits(completion.id) {
            return self.store.on_completion(io, completion);
        }
        match self.loading.as_deref_mut() {
            Some((Loading::Snapshot(offset, read), end)) => {
                let (offset, end) = (*offset, *end);
                let table = match read.on_completion(io.storage, completion) {
                    Ok(ReadProgress::Pending) => return Ok(()),
                    Ok(ReadProgress::Content(file)) => snapshot::decode(&file, offset),
                    Ok(ReadProgress::Missing | ReadProgress::TooLarge) => None,
                    Err(fault) => return self.fail_read(snapshot_path(io.dir, offset), fault),
                };
                if let Some((table, index)) = table {
                    self.table = table;
                    self.load_index(io, offset, undeleted(index, io.segments, end), end);
                } else {
                    io.emit(Event::ProducerSnapshotCorrupt {
                        partition: io.partition.clone(),
                        file: snapshot_path(io.dir, offset),
                    });
                    self.discard_snapshot(offset, end);
                }
            }
            Some((Loading::Index(offset, remaining, read), end)) => {
                let content = match read.on_completion(io.storage, completion) {
                    Ok(ReadProgress::Pending) => return Ok(()),
                    Ok(ReadProgress::Content(file)) => Some(file),
                    Ok(ReadProgress::Missing | ReadProgress::TooLarge) => None,
                    Err(fault) => {
                        let base = remaining.last().expect("its file was read").base;
                        return self.fail_read(index_path(io.dir, base), fault);
                    }
                };
                let (offset, mut remaining, end) = (*offset, std::mem::take(remaining), *end);
                let digest = remaining.pop().expect("its file was read");
                if content.is_some_and(|content| self.aborted.load(digest, &content)) {
                    self.store.on_index_loaded(digest);
                    self.load_index(io, offset, remaining, end);
                } else {
                    self.store.on_index_invalid(digest.base);
                    self.discard_snapshot(offset, end);
                }
            }
            Some((Loading::Replay(replay), _)) => {
                let (now_ms, segments, planted) = (io.now_ms, io.segments, io.planted);
                let step = replay.on_completion(io, completion, |header, body| {
                    let size = header.total_size();
                    self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(size);
                    if is_tracked(header) {
                        let marker = Marker::read(header, body);
                        if let Some(mirror) = &self.mirror {
                            let is_mirrored = mirror.is_mirrored(header, marker);
                            self.table.set_mirrored(is_mirrored, planted);
                        }
                        if let Some(txn) = self.table.apply(header, marker, now_ms) {
                            self.aborted
                                .push(segment_of(segments, txn.last_offset), txn);
                        }
                        self.table.evict();
                    }
                })?;
                if step.has_skipped {
                    // As on a replica that began at the log start. A transaction whose marker was lost must not stay open.
                    self.table = ProducerTable::default();
                }
                self.loading.take_if(|_| step.is_done);
            }
            Some((Loading::Removal, _)) | None => unreachable!("the completion was awaited"),
        }
        Ok(())
    }

    /// Abandons all file operations and returns the files that are still open.
    pub(super) fn abandon(&mut self) -> [Option<FileId>; 2] {
        self.reset(Offset::MIN);
        let reading = self.loading.take().and_then(|loading| match loading.0 {
            Loading::Removal => None,
            Loading::Snapshot(_, read) | Loading::Index(_, _, read) => Some(read.file()),
            Loading::Replay(replay) => Some(replay.file()),
        });
        [self.store.abandon(), reading]
    }
}

/// Markers and transactional offset commits have a producer id but no sequence.
fn is_tracked(header: BatchHeader<'_>) -> bool {
    header.has_producer_id()
        && (header.base_sequence() >= 0 || header.attributes().is_transactional())
}

/// Returns the index files with entries for the remaining segments, latest first.
fn undeleted(mut index: Vec<Digest>, segments: &[Segment], end: Offset) -> Vec<Digest> {
    let first = segments.first().map_or(end, |segment| segment.base);
    index.retain(|file| file.last_offset >= first);
    index.reverse();
    index
}

fn segment_of(segments: &[Segment], offset: Offset) -> Offset {
    let after = segments.partition_point(|segment| segment.base <= offset);
    segments[..after]
        .last()
        .map_or(offset, |segment| segment.base)
}
