//! Tracks how much of the log is assigned, written and fsynced.
//!
//! Group commit gathers the files of many logs in one [`FlushSet`]. A record is flushed only once the directory entry of its
//! segment is durable too, so changes to the directory are counted here as well.

use super::{
    env::Env,
    epochs::Epochs,
    flush_set::{FlushSet, PendingFlush},
    flushed::Flushed,
    journaling::PendingCommit,
    memory_index::SyncedIndex,
    open_hint::OpenHint,
    producers::Producers,
    segment::FileKind,
    segments::Segments,
    side_files::Failure,
};
use crate::{
    ids::Offset,
    planted::{Planted, PlantedSet},
    storage::{FaultKind, FileId, FilePath, Generation, OpResult, StorageFault, SyncTarget},
};

/// The log's end offsets and its flush state.
///
/// Invariant: `flushed.in_place` is at most `flushed.end` and `written_end`, which are at most `readable_end <= end`.
#[derive(Debug, Default)]
pub(super) struct Durability {
    end: Offset,
    readable_end: Offset,
    written_end: Offset,
    flushed: Flushed,
    /// The log end at the last idleness check.
    idle_end: Offset,
    /// The checkpointed recovery point at startup, lowered by truncations.
    initial_recovery_point: Offset,
    /// Until the first recovery completes, the offsets do not describe the disk.
    is_recovered: bool,
    /// The last write failed with a full disk, which is reported once.
    is_disk_full: bool,
    next_flush: u64,
    flushes_in_flight: u32,
    /// Counts truncations: a flush that started before one does not advance the flushed offset.
    truncations: u64,
    /// The index entries that each flush in flight makes durable, by flush id and segment.
    flushing_indexes: Vec<(u64, Offset, SyncedIndex)>,
    /// Files that stay open because a flush in flight may refer to them.
    deferred_closes: Vec<FileId>,
    /// Counts completed creations and removals in the directory.
    dir_changes: u64,
    dir_changes_synced: u64,
    is_parent_unsynced: bool,
    /// `partition.metadata`, until it is fsynced.
    unsynced_metadata: Option<FileId>,
    /// File removals that must complete before an append may reuse their names.
    removals: u32,
    /// After a full truncation, checkpoints may not exceed this until the removals are durable.
    checkpoint_limit: Option<Offset>,
    is_closing: bool,
}

impl Durability {
    pub(super) fn new(hint: &OpenHint) -> Self {
        Self {
            end: hint.log_start,
            readable_end: hint.log_start,
            written_end: hint.log_start,
            flushed: Flushed {
                end: hint.log_start,
                in_place: hint.log_start,
                ..Flushed::default()
            },
            idle_end: hint.log_start,
            initial_recovery_point: hint.recovery_point,
            ..Self::default()
        }
    }

    pub(super) fn on_append(&mut self, next: Offset) {
        assert!(next > self.end, "a batch overlaps the log");
        self.end = next;
    }

    pub(super) fn on_confirmed(&mut self, next: Offset) {
        self.readable_end = next;
        self.is_disk_full = false;
        self.assert_ordered();
    }

    pub(super) fn on_written(&mut self, next: Offset) {
        self.written_end = next;
        self.assert_ordered();
    }

    /// Moves the log end back to before a failed append.
    pub(super) fn roll_back(&mut self, end: Offset) {
        self.end = end;
        self.flushed.has_undone_write = true;
        self.on_dir_changed();
        self.invalidate_flushes();
        self.assert_ordered();
    }

    /// Gives up the confirmed records that cannot be written. The log goes offline, and none of them was flushed.
    pub(super) fn forget_unwritten(&mut self) {
        self.readable_end = self.written_end;
        self.assert_ordered();
    }

    /// Stops to wait for writes, because the log is being truncated or deleted.
    pub(super) const fn abandon_unwritten(&mut self) {
        self.written_end = self.readable_end;
    }

    /// Returns whether this is the first such failure since a successful write.
    pub(super) const fn on_disk_full(&mut self) -> bool {
        !std::mem::replace(&mut self.is_disk_full, true)
    }

    /// Keeps the flushes in flight from covering records that replace truncated ones.
    pub(super) fn invalidate_flushes(&mut self) {
        self.truncations += 1;
        self.flushing_indexes.clear();
    }

    /// Lowers all offsets to `offset`. [`Self::on_recovered`] follows with the exact end, which is at least `floor`.
    pub(super) fn truncate(&mut self, offset: Offset, floor: Offset) {
        self.initial_recovery_point = self.initial_recovery_point.min(offset);
        self.end = self.end.min(offset);
        self.readable_end = self.readable_end.min(offset);
        self.written_end = self.written_end.min(offset);
        self.flushed.truncate(offset, floor);
    }

    /// Restarts at `offset` a log that began at `old_start`.
    pub(super) fn truncate_fully(&mut self, old_start: Offset, offset: Offset) {
        let limit = self.checkpoint_limit.unwrap_or(offset);
        self.checkpoint_limit = Some(limit.min(old_start).min(offset));
        self.initial_recovery_point = offset;
        self.on_recovered(offset);
    }

    pub(super) fn on_recovered(&mut self, end: Offset) {
        self.set_readable_end(end);
        (self.flushed.end, self.flushed.in_place) = (end, end);
        self.flushed.truncation_floor = None;
        self.is_recovered = true;
    }

    pub(super) const fn set_readable_end(&mut self, end: Offset) {
        (self.end, self.readable_end, self.written_end) = (end, end, end);
    }

    pub(super) fn start_flush(
        &mut self,
        set: &mut FlushSet,
        segments: &Segments,
        dir: &FilePath,
        planted: PlantedSet,
    ) -> PendingFlush {
        let flush = self.add_segments(set, segments);
        for (segment, index) in segments.with_memory_index() {
            let (times, offsets) = index.unsynced();
            for (kind, is_unsynced) in [
                (FileKind::TimeIndex, times),
                (FileKind::OffsetIndex, offsets),
            ] {
                set.files
                    .extend(segment.handle(kind).sync_target().filter(|_| is_unsynced));
            }
            if times || offsets {
                self.flushing_indexes
                    .push((flush.id, segment.base, index.sync_target()));
            }
        }
        set.files.extend(self.metadata_sync_target());
        if !self.is_dir_synced() && !planted.has(Planted::NO_DIRECTORY_FSYNC) {
            set.add_dir(dir.clone());
        }
        if self.is_parent_unsynced {
            set.add_dir(dir.parent());
        }
        flush
    }

    /// Starts a flush of the segments alone, for an offline log; `None` if they are durable.
    pub(super) fn start_segment_flush(
        &mut self,
        set: &mut FlushSet,
        segments: &Segments,
    ) -> Option<PendingFlush> {
        (self.flushed.in_place < self.written_end).then(|| self.add_segments(set, segments))
    }

    fn add_segments(&mut self, set: &mut FlushSet, segments: &Segments) -> PendingFlush {
        let id = self.next_flush;
        self.next_flush += 1;
        self.flushes_in_flight += 1;
        let unflushed = (0..segments.len())
            .rev()
            .take_while(|at| self.flushed.lacks(segments.end_of(*at, self.end)));
        for segment in unflushed.map(|at| &segments[at]) {
            set.files
                .extend(segment.log.sync_target().filter(|_| segment.written > 0));
        }
        PendingFlush {
            id,
            end: self.written_end,
            truncations: self.truncations,
            dir_changes: self.dir_changes,
            parent: self.is_parent_unsynced,
            metadata: self.unsynced_metadata.is_some(),
        }
    }

    /// Closes the files that only flushes in flight kept open.
    pub(super) fn end_flush(&mut self, env: &mut Env<'_>) {
        self.flushes_in_flight = self.flushes_in_flight.saturating_sub(1);
        if self.flushes_in_flight == 0 {
            for file in std::mem::take(&mut self.deferred_closes) {
                env.close(file);
            }
        }
    }

    pub(super) fn on_flushed(
        &mut self,
        env: &mut Env<'_>,
        segments: &mut Segments,
        flush: PendingFlush,
    ) {
        self.on_dir_synced(flush.dir_changes);
        self.maybe_lift_checkpoint_limit();
        self.is_parent_unsynced &= !flush.parent;
        if let Some(file) = self.unsynced_metadata.take_if(|_| flush.metadata) {
            env.close(file);
        }
        self.on_segments_synced(flush);
        for (_, base, synced) in self.flushing_indexes.extract_if(.., |it| it.0 == flush.id) {
            segments.on_index_synced(env, base, synced, self.is_closing);
        }
        segments.release_indexes(self);
    }

    pub(super) fn on_segments_synced(&mut self, flush: PendingFlush) {
        if flush.truncations == self.truncations {
            self.flushed.end = self.flushed.end.max(flush.end);
            self.flushed.in_place = self.flushed.in_place.max(flush.end);
            self.flushed.truncations = flush.truncations;
            self.flushed.has_undone_write = false;
            self.assert_ordered();
        }
    }

    pub(super) fn on_journaled(&mut self, commit: PendingCommit) {
        if commit.truncations == self.truncations {
            self.flushed.end = self.flushed.end.max(commit.end);
            self.assert_ordered();
        }
    }

    /// Returns whether everything but the latest records is durable, so that the journal can stand in for an fsync.
    pub(super) const fn lacks_only_records(&self) -> bool {
        self.is_dir_synced()
            && !self.is_parent_unsynced
            && self.unsynced_metadata.is_none()
            && self.checkpoint_limit.is_none()
            && self.flushed.truncations == self.truncations
            && !self.is_closing
    }

    /// Handles recovery's fsync of the directory, its parent and `partition.metadata`.
    pub(super) fn on_recovery_synced(&mut self, env: &mut Env<'_>, dir_changes: u64) {
        self.on_dir_synced(dir_changes);
        self.is_parent_unsynced = false;
        if let Some(file) = self.unsynced_metadata.take() {
            env.close(file);
        }
    }

    /// Closes a file as soon as no flush in flight can refer to it.
    pub(super) fn close_file(&mut self, env: &mut Env<'_>, file: FileId) {
        if self.flushes_in_flight == 0 {
            env.close(file);
        } else {
            self.deferred_closes.push(file);
        }
    }

    pub(super) fn take_open_files(&mut self) -> impl Iterator<Item = FileId> + use<> {
        let deferred = std::mem::take(&mut self.deferred_closes);
        deferred.into_iter().chain(self.unsynced_metadata.take())
    }

    pub(super) const fn on_metadata_written(&mut self, file: FileId) {
        self.unsynced_metadata = Some(file);
    }

    pub(super) const fn on_parent_changed(&mut self) {
        self.is_parent_unsynced = true;
    }

    pub(super) const fn on_dir_changed(&mut self) {
        self.dir_changes += 1;
    }

    /// Takes the value of [`Self::dir_changes`] from when the fsync was submitted.
    pub(super) fn on_dir_synced(&mut self, dir_changes: u64) {
        self.dir_changes_synced = self.dir_changes_synced.max(dir_changes);
    }

    pub(super) const fn start_removal(&mut self) {
        self.removals += 1;
    }

    pub(super) const fn end_removal(&mut self) {
        self.removals = self.removals.checked_sub(1).expect("a removal was started");
    }

    pub(super) fn on_removed(
        &mut self,
        path: FilePath,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        self.end_removal();
        match result {
            Ok(_) => self.on_dir_changed(),
            Err(fault) if fault.kind == FaultKind::NotFound => self.maybe_lift_checkpoint_limit(),
            Err(fault) => return Err(Failure::Fault(path, fault)),
        }
        Ok(())
    }

    pub(super) const fn maybe_lift_checkpoint_limit(&mut self) {
        if self.removals == 0 && self.is_dir_synced() {
            self.checkpoint_limit = None;
        }
    }

    pub(super) const fn set_closing(&mut self, is_closing: bool) {
        self.is_closing = is_closing;
    }

    /// Returns whether every batch is written and the log end has not moved since the last call.
    pub(super) fn check_idle(&mut self) -> bool {
        std::mem::replace(&mut self.idle_end, self.end) == self.end && self.written_end == self.end
    }

    pub(super) const fn end(&self) -> Offset {
        self.end
    }

    pub(super) const fn readable_end(&self) -> Offset {
        self.readable_end
    }

    pub(super) const fn written_end(&self) -> Offset {
        self.written_end
    }

    pub(super) const fn flushed_end(&self) -> Offset {
        self.flushed.end
    }

    /// Returns the offset below which the segments themselves are durable.
    pub(super) const fn synced_end(&self) -> Offset {
        self.flushed.in_place
    }

    pub(super) const fn has_undone_write(&self) -> bool {
        self.flushed.has_undone_write
    }

    pub(super) const fn truncations(&self) -> u64 {
        self.truncations
    }

    pub(super) fn needs_flush(&self, segments: &Segments) -> bool {
        self.flushed.lacks(self.readable_end)
            || segments
                .with_memory_index()
                .any(|(_, index)| index.unsynced() != (false, false))
            || (self.checkpoint_limit.is_some() && self.removals == 0)
            || self.unsynced_metadata.is_some()
            || (self.is_closing && (!self.is_dir_synced() || self.is_parent_unsynced))
    }

    pub(super) fn recovery_point(
        &self,
        segments: &Segments,
        epochs: &Epochs,
        producers: &Producers,
    ) -> Offset {
        if !self.is_recovered {
            // The checkpoint still holds, and the next start needs it to distinguish corruption from a torn tail.
            return self.initial_recovery_point;
        }
        let mut point = self.flushed.in_place.min(producers.recovery_point_max());
        if let Some(start) = epochs.first_unrecorded() {
            // An epoch at the log start may have begun below it, among batches that a restart can bring back. Recovery would
            // check those against the stale file.
            point = point.min(if start > segments.start() { start } else { 0 });
        }
        point = point.min(segments.recovery_point_max());
        self.limit_checkpoint(point.max(self.initial_recovery_point.min(self.flushed.in_place)))
    }

    pub(super) fn limit_checkpoint(&self, offset: Offset) -> Offset {
        offset
            .min(self.checkpoint_limit.unwrap_or(offset))
            .min(self.flushed.truncation_floor.unwrap_or(offset))
    }

    pub(super) const fn has_checkpoint_limit(&self) -> bool {
        self.checkpoint_limit.is_some()
    }

    pub(super) const fn metadata_sync_target(&self) -> Option<SyncTarget> {
        match self.unsynced_metadata {
            Some(file) => Some(SyncTarget {
                file,
                generation: Generation(0),
            }),
            None => None,
        }
    }

    pub(super) const fn dir_changes(&self) -> u64 {
        self.dir_changes
    }

    pub(super) const fn is_dir_synced(&self) -> bool {
        self.dir_changes_synced == self.dir_changes
    }

    pub(super) const fn is_removing(&self) -> bool {
        self.removals > 0
    }

    pub(super) const fn is_closing(&self) -> bool {
        self.is_closing
    }

    fn assert_ordered(&self) {
        assert!(
            self.flushed.in_place <= self.flushed.end.min(self.written_end),
            "unwritten records are fsynced"
        );
        assert!(
            self.flushed.end.max(self.written_end) <= self.readable_end,
            "unconfirmed records are stored"
        );
        assert!(
            self.readable_end <= self.end,
            "records past the log end are readable"
        );
    }
}
