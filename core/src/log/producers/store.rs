//! Writes and removes the producer files of a partition directory, one operation at a time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    aborted::{AbortedIndex, Digest},
    snapshot,
};
use crate::{
    ids::Offset,
    log::{
        segment::{Segment, parse_name},
        side_files::{Failure, Io, Written},
    },
    storage::{
        AtomicFile, Completion, DirEntry, FULL_DISK_PAUSE_MS, FaultKind, FileId, FileOp, FilePath,
        OpId,
    },
    time::Instant,
};

pub(super) const SNAPSHOT: &str = ".snapshot";
pub(super) const MARKER: &str = ".producers";
pub(super) const INDEX: &str = ".txnindex";
const TEMPORARY: &str = "producer-snapshot.tmp";

/// A snapshot may be larger than the disk reserve, so that only a deletion can make room for it. Nothing waits for it after this
/// many attempts.
const AWAITED_ATTEMPTS_MAX: u32 = 60;

pub(super) fn snapshot_path(dir: &FilePath, offset: Offset) -> FilePath {
    dir.join(&format!("{offset:020}{SNAPSHOT}"))
}

pub(super) fn index_path(dir: &FilePath, base: Offset) -> FilePath {
    dir.join(&format!("{base:020}{INDEX}"))
}

/// A snapshot and an index keep their content, for another attempt if the disk is full.
#[derive(Debug)]
enum Task {
    Index(Digest, Bytes, AtomicFile),
    RemoveUnused(OpId),
    Marker(Offset, AtomicFile),
    Snapshot(Offset, Bytes, AtomicFile),
    Remove(Offset, OpId),
    SyncDir(OpId),
}

/// The producer files on disk: snapshots, transaction indexes and the marker.
///
/// The marker is an empty `<offset>.producers` file, unrelated to transaction markers. No batch below that offset has a
/// producer id.
#[derive(Debug, Default)]
pub(super) struct SnapshotStore {
    /// No batch below this offset has a producer id; `None` if no batch has one.
    first_offset: Option<Offset>,
    /// The lowest marker on disk.
    marker: Option<Offset>,
    /// The disk was full; the marker is retried at the next checkpoint.
    marker_failed: bool,
    snapshots: BTreeSet<Offset>,
    /// The next snapshot. It waits until the log is written up to its offset.
    queued: Option<(Offset, Bytes)>,
    /// The index files that must be durable before the queued snapshot.
    queued_indexes: Vec<(Digest, Bytes)>,
    /// The queued snapshot has found the disk full, and waits until then. It cannot be skipped, since a deletion or a compaction
    /// may be about to remove the batches that it stands for.
    retry_at: Option<Instant>,
    /// How often the disk was full since the last durable snapshot.
    failed_attempts: u32,
    /// The index files on disk, with their content if it is known.
    indexes: BTreeMap<Offset, Option<Digest>>,
    indexes_to_remove: Vec<Offset>,
    to_remove: BTreeSet<Offset>,
    needs_dir_sync: bool,
    task: Option<Box<Task>>,
}

impl SnapshotStore {
    pub(super) fn on_listing(&mut self, listing: &[DirEntry]) {
        for (offset, suffix) in listing.iter().filter_map(|entry| parse_name(&entry.name)) {
            if suffix == SNAPSHOT {
                self.snapshots.insert(offset);
            } else if suffix == INDEX {
                self.indexes.insert(offset, None);
            } else if suffix == MARKER {
                self.note_batch(offset);
            }
        }
        self.marker = self.first_offset;
        if self.marker.is_none() && !self.snapshots.is_empty() {
            self.note_batch(0);
        }
    }

    /// Records that the batch at `offset` has a producer id.
    pub(super) fn note_batch(&mut self, offset: Offset) {
        self.first_offset = Some(self.first_offset.map_or(offset, |first| first.min(offset)));
    }

    pub(super) const fn first_offset(&self) -> Option<Offset> {
        self.first_offset
    }

    /// Returns the offset of the first producer batch while its marker is not durable.
    pub(super) fn unmarked(&self) -> Option<Offset> {
        self.first_offset
            .filter(|_| self.marker != self.first_offset)
    }

    pub(super) const fn retry_marker(&mut self) {
        self.marker_failed = false;
    }

    pub(super) fn latest(&self) -> Option<Offset> {
        self.snapshots.last().copied()
    }

    /// Queues a snapshot, replacing one that has not started.
    pub(super) fn queue(&mut self, offset: Offset, content: Bytes, aborted: &AbortedIndex) {
        self.queued = Some((offset, content));
        self.retry_at = None;
        let changed = aborted
            .files()
            .iter()
            .map(|file| (file.digest(), file))
            .filter(|(digest, _)| self.indexes.get(&digest.base) != Some(&Some(*digest)));
        self.queued_indexes = changed
            .map(|(digest, file)| (digest, file.content()))
            .collect();
    }

    pub(super) fn on_index_loaded(&mut self, digest: Digest) {
        self.indexes.insert(digest.base, Some(digest));
    }

    pub(super) fn on_index_invalid(&mut self, base: Offset) {
        self.indexes.insert(base, None);
    }

    /// Removes the index files that `aborted` no longer has.
    pub(super) fn prune_indexes(&mut self, aborted: &AbortedIndex) {
        let stale = self
            .indexes
            .extract_if(.., |base, _| !aborted.has_file(*base));
        self.indexes_to_remove.extend(stale.map(|(base, _)| base));
    }

    /// Returns whether a [`Self::sync_removals`] has yet to finish.
    pub(super) fn is_syncing_removals(&self) -> bool {
        self.needs_dir_sync || matches!(self.task.as_deref(), Some(Task::SyncDir(_)))
    }

    /// Drops the queued snapshot if it is past `end`, and returns whether it did.
    pub(super) fn cancel_above(&mut self, end: Offset) -> bool {
        self.queued.take_if(|(offset, _)| *offset > end).is_some()
    }

    /// Removes the snapshots that `is_stale` selects, including one that is being written.
    pub(super) fn remove_if(&mut self, is_stale: impl Fn(Offset) -> bool) {
        let all = self.snapshots.iter().copied().chain(self.writing());
        self.to_remove
            .extend(all.filter(|offset| is_stale(*offset)));
        self.snapshots.retain(|offset| !is_stale(*offset));
    }

    /// Makes all removals durable. A snapshot that reappeared after a power loss could describe records that were replaced.
    pub(super) const fn sync_removals(&mut self) {
        self.needs_dir_sync = true;
    }

    /// Keeps the snapshots at segment boundaries and the two latest: a truncation often invalidates the last one.
    pub(super) fn prune(&mut self, segments: &[Segment]) {
        let first = segments.first().map_or(0, |segment| segment.base);
        // The last snapshot within deleted segments, and their files, are retained until a later snapshot is durable.
        let first = first.min(self.latest().unwrap_or(0));
        let recent = self.snapshots.iter().nth_back(1).copied().unwrap_or(0);
        self.remove_if(|offset| {
            let boundary = segments.binary_search_by_key(&offset, |segment| segment.base);
            offset < first || (offset < recent && boundary.is_err())
        });
    }

    fn writing(&self) -> Option<Offset> {
        match self.task.as_deref() {
            Some(Task::Snapshot(offset, ..)) => Some(*offset),
            _ => None,
        }
    }

    /// Returns the offset of the latest snapshot that is not durable yet.
    pub(super) fn pending(&self) -> Option<Offset> {
        self.queued
            .as_ref()
            .map(|(offset, _)| *offset)
            .max(self.writing())
    }

    pub(super) fn has_snapshots(&self) -> bool {
        !self.snapshots.is_empty() || !self.to_remove.is_empty() || self.task.is_some()
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.task.is_none()
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.task.as_deref().is_some_and(|task| match task {
            Task::Marker(_, file) | Task::Snapshot(.., file) | Task::Index(.., file) => {
                file.awaits(id)
            }
            Task::Remove(_, op) | Task::RemoveUnused(op) | Task::SyncDir(op) => *op == id,
        })
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Returns whether the pause after a full disk has just ended.
    pub(super) fn on_timeout(&mut self, now: Instant) -> bool {
        self.retry_at.take_if(|at| *at <= now).is_some()
    }

    pub(super) const fn is_worth_awaiting(&self) -> bool {
        self.failed_attempts < AWAITED_ATTEMPTS_MAX
    }

    /// Schedules another attempt, and frees the space that this one took.
    fn pause(&mut self, io: &mut Io<'_>) {
        let retry_at = io.now.plus_millis(FULL_DISK_PAUSE_MS);
        self.retry_at = self.queued.as_ref().map(|_| retry_at);
        self.failed_attempts = self.failed_attempts.saturating_add(1);

        let path = io.dir.join(TEMPORARY);
        let removal = io.submit(FileOp::Remove { path });
        self.task = Some(Box::new(Task::RemoveUnused(removal)));
    }

    /// Starts the next task unless one is running.
    pub(super) fn poll(&mut self, io: &mut Io<'_>, readable_end: Offset) {
        if self.task.is_some() {
            return;
        }
        let task = if let Some(offset) = self.unmarked().filter(|_| !self.marker_failed) {
            let path = io.dir.join(&format!("{offset:020}{MARKER}"));
            Task::Marker(
                offset,
                AtomicFile::start_first(io.storage, io.owner, path, Bytes::new()),
            )
        } else if let Some(offset) = self.to_remove.pop_last() {
            let path = snapshot_path(io.dir, offset);
            Task::Remove(offset, io.submit(FileOp::Remove { path }))
        } else if std::mem::take(&mut self.needs_dir_sync) {
            let (files, dirs) = (Vec::new(), vec![io.dir.clone()]);
            Task::SyncDir(io.submit(FileOp::Sync { files, dirs }))
        } else if let Some(base) = self.indexes_to_remove.pop() {
            let path = index_path(io.dir, base);
            Task::RemoveUnused(io.submit(FileOp::Remove { path }))
        } else if self.retry_at.is_some() {
            return;
        } else if self.pending().is_some_and(|offset| offset <= readable_end)
            && let Some((digest, content)) = self.queued_indexes.pop()
        {
            let (path, temporary) = (index_path(io.dir, digest.base), io.dir.join(TEMPORARY));
            self.indexes.insert(digest.base, None);
            Task::Index(
                digest,
                content.clone(),
                AtomicFile::start_under(io.storage, io.owner, path, temporary, content),
            )
        } else if let Some((offset, content)) =
            self.queued.take_if(|(offset, _)| *offset <= readable_end)
        {
            let (path, temporary) = (snapshot_path(io.dir, offset), io.dir.join(TEMPORARY));
            let stored = if io.writes_checksums {
                snapshot::with_offset(&content, offset)
            } else {
                content.clone()
            };
            Task::Snapshot(
                offset,
                content,
                AtomicFile::start_under(io.storage, io.owner, path, temporary, stored),
            )
        } else {
            return;
        };
        self.task = Some(Box::new(task));
    }

    pub(super) fn on_completion(
        &mut self,
        io: &mut Io<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let mut task = self.task.take().expect("the completion was awaited");
        match &mut *task {
            Task::Marker(offset, file) => match io.advance(file, completion)? {
                Written::Pending => self.task = Some(task),
                Written::Durable => self.marker = Some(*offset),
                Written::NoSpace => self.marker_failed = true,
            },
            Task::Snapshot(offset, content, file) => match io.advance(file, completion)? {
                Written::Pending => self.task = Some(task),
                Written::Durable | Written::NoSpace if self.to_remove.contains(offset) => {}
                Written::Durable => {
                    self.snapshots.insert(*offset);
                    self.failed_attempts = 0;
                    self.prune(io.segments);
                }
                Written::NoSpace => {
                    self.queued
                        .get_or_insert_with(|| (*offset, content.clone()));
                    self.pause(io);
                }
            },
            Task::Index(digest, content, file) => match io.advance(file, completion)? {
                Written::Pending => self.task = Some(task),
                Written::Durable => {
                    self.indexes
                        .entry(digest.base)
                        .and_modify(|known| *known = Some(*digest));
                }
                Written::NoSpace => {
                    // A later snapshot may have dropped the file, or queued a longer version of it.
                    let is_replaced =
                        (self.queued_indexes.iter()).any(|(it, _)| it.base == digest.base);
                    if self.indexes.contains_key(&digest.base) && !is_replaced {
                        self.queued_indexes.push((*digest, content.clone()));
                    }
                    self.pause(io);
                }
            },
            // A leftover file is harmless: an index is only used if a snapshot lists its digest.
            Task::RemoveUnused(_) => {}
            Task::Remove(offset, _) => {
                if let Err(fault) = completion.result
                    && fault.kind != FaultKind::NotFound
                {
                    return Err(Failure::Fault(snapshot_path(io.dir, *offset), fault));
                }
            }
            Task::SyncDir(_) => {
                completion
                    .result
                    .map_err(|fault| Failure::Sync(io.dir.clone(), fault))?;
            }
        }
        Ok(())
    }

    /// Abandons the running task and returns its open file.
    pub(super) fn abandon(&mut self) -> Option<FileId> {
        self.retry_at = None;
        match *self.task.take()? {
            Task::Marker(_, file) | Task::Snapshot(.., file) | Task::Index(.., file) => {
                file.open_file()
            }
            Task::Remove(..) | Task::RemoveUnused(_) | Task::SyncDir(_) => None,
        }
    }
}
