//! Performs the core's file operations on a real file system.
//!
//! Non-blocking operations complete on the event loop: open, buffered write, cached read, truncate, rename and list. The loop
//! defers directory operations, and the writes of a long turn, to later turns before it submits them here (`shard::deferred`).
//! Workers run fsyncs, journal commits, large segment writes, uncached reads and directory removals,
//! and a busy node's I/O threads take the large
//! writes and cached reads. Operations on a file keep their order: a change waits for another thread's read of the same bytes. An
//! fsync is unordered: it covers the writes completed before its submission, and delays no later write.
//!
//! The event loop itself blocks on fsyncs, saving two wake-ups each, when that delays no other client: during startup, and while a
//! single active connection fsyncs one file repeatedly. All fsyncs due at the end of a turn run in parallel.

use std::{io, path::PathBuf, sync::Arc};

use prometheus_client::metrics::histogram::Histogram;
use rustix::io::Errno;
use seedlog_core::storage::{
    Completion, FileId, FileOp, FilePath, OpId, OpResult, Owner, StorageOp, WriteData,
};
use tokio::sync::mpsc::UnboundedSender;

mod copying;
mod creator;
mod descriptors;
mod directories;
mod fault;
pub mod file_system;
mod gathering;
pub mod imported;
mod journal;
mod lock;
mod order;
mod pending;
mod pool;
pub mod private;
mod queue;
mod range;
mod reading;
mod reclaimer;
mod reservations;
mod reserve;
mod source;
mod spill;
mod sync_set;
mod syncing;
mod table;
mod tracked_paths;
mod unsharing;
mod workers;

pub use fault::fault;
pub use lock::LogDirError;
pub(crate) use lock::{access_remedy, ignores_case};
pub(crate) use {
    copying::CopyThreads,
    creator::Ticket,
    descriptors::{OpenFile, descriptors_share},
    range::{Cold, OpenRange, Unavailable},
    reserve::Space,
    spill::{Counted, SpillArea},
    workers::Done,
};

use crate::shard::Buffers;
pub use lock::DirLock;
use pending::{PendingWrites, WAITING_BYTES_MAX, write_all};
use reading::TurnReads;
use reservations::Reservations;
use reserve::Reserve;
use syncing::{HotFile, Waiting};
use table::Table;
use tracked_paths::{TrackedPath, TrackedPaths};
use unsharing::Unsharing;
use workers::{Job, Workers};

/// All files of this process's log directories.
#[derive(Debug)]
pub struct Files {
    table: Table,
    tracked_paths: TrackedPaths,
    workers: Workers,
    /// `None` if its thread could not start; the event loop then creates files itself.
    creator: Option<creator::Creator>,
    copying: copying::Copying,
    unsharing: Unsharing,
    pending: PendingWrites,
    /// The size of the writes that wait for another thread's operation on their file.
    waiting_write_bytes: usize,
    reserve: Reserve,
    reservations: Reservations,
    above: UnsyncedAncestors,
    is_serving: bool,
    hot: HotFile,
    /// The directory that the last operation created, which is known to be empty.
    just_created: Option<FilePath>,
    waiting: Waiting,
    reads: TurnReads,
    /// Reused buffers stay in the CPU cache; fresh memory costs more than the read.
    buffers: Buffers,
    locks: Vec<DirLock>,
}

/// Ancestors of the log directories that got new entries at startup. Every fsync includes them until one succeeds, because a file
/// is durable only if its path is.
#[derive(Debug, Default)]
struct UnsyncedAncestors {
    unsynced: Vec<Arc<TrackedPath>>,
    syncs: Vec<OpId>,
}

impl UnsyncedAncestors {
    fn on_done(&mut self, completion: &Completion) {
        if self.syncs.contains(&completion.id) && completion.result.is_ok() {
            *self = Self::default();
        }
    }
}

impl Files {
    /// Creates and locks the log directories. `open_max` is a soft limit on open files. Workers send their results to `done`, and
    /// the caller passes them to [`on_done`](Self::on_done).
    pub(crate) fn open(
        dirs: &[PathBuf],
        open_max: usize,
        done: UnboundedSender<Done>,
    ) -> Result<Self, LogDirError> {
        let mut unsynced = Vec::new();
        let mut locks = Vec::with_capacity(dirs.len());
        for dir in dirs {
            locks.push(DirLock::take(dir, &mut unsynced)?);
        }
        let above = UnsyncedAncestors {
            unsynced: unsynced.into_iter().map(TrackedPath::new).collect(),
            syncs: Vec::new(),
        };
        let buffers = Buffers::default();
        let link_counts = dirs.iter().map(|dir| file_system::probe_link_counts(dir));
        let link_counts = link_counts.max().unwrap_or_default();
        let workers = Workers::new(dirs.to_vec(), link_counts, buffers.clone(), done.clone());
        workers.prestart();
        Ok(Self {
            table: Table::new(dirs.to_vec(), link_counts, open_max),
            tracked_paths: TrackedPaths::default(),
            workers,
            copying: copying::Copying::new(done.clone(), open_max),
            creator: creator::Creator::start(done).ok(),
            unsharing: Unsharing::default(),
            pending: PendingWrites::default(),
            waiting_write_bytes: 0,
            reserve: Reserve::default(),
            reservations: Reservations::default(),
            above,
            is_serving: false,
            hot: HotFile::default(),
            just_created: None,
            waiting: Waiting::default(),
            reads: TurnReads::default(),
            buffers,
            locks,
        })
    }

    /// `memory_bytes_max` limits the records that wait in memory because the disk has no room for them.
    pub(crate) fn spill_area(&self, memory_bytes_max: usize) -> SpillArea {
        self.table.spill_area(memory_bytes_max)
    }

    pub(crate) const fn buffers(&self) -> &Buffers {
        &self.buffers
    }

    /// Frees the node's unused buffers.
    pub(crate) fn shrink(&self) {
        self.buffers.shrink();
        self.workers.free_buffers();
    }

    /// Closes files that were not used for a minute. To be called every second.
    pub(crate) fn close_unused(&mut self) {
        self.table.close_unused();
    }

    /// Returns whether an id was opened and not closed.
    pub(crate) fn has_file(&mut self, file: FileId) -> bool {
        self.table.entry(file).is_some()
    }

    pub(crate) const fn is_serving(&self) -> bool {
        self.is_serving
    }

    /// Makes the next record write check the free space. Call this about once a second.
    pub(crate) const fn recheck_free_space(&mut self) {
        self.reserve.force_recheck();
    }

    /// Measures the volume of the log directory.
    pub(crate) fn volume(&self) -> Option<Space> {
        Space::of(self.table.dirs().first()?)
    }

    /// Records the duration of every fsync from now on.
    pub(crate) fn time_fsyncs(&self, histogram: Histogram) {
        self.workers.time_fsyncs(histogram);
    }

    /// Returns the sequence number of the oldest operation for which an fsync has ended since the last call.
    pub(crate) fn take_fsync_progress(&self) -> Option<u64> {
        self.workers.take_fsync_progress()
    }

    pub(crate) fn begin_service(&mut self) {
        self.locks.iter_mut().for_each(DirLock::keep_file);
        self.is_serving = true;
    }

    pub(crate) const fn set_single_client(&mut self, is_single_client: bool) {
        self.hot.is_single_client = is_single_client;
    }

    /// Runs an operation or submits it to a worker. A write may be buffered until [`write_pending`](Self::write_pending).
    pub(crate) fn submit(&mut self, op: StorageOp, completed: &mut Vec<Completion>) {
        if let FileOp::Reserve { file, at, data } = &op.op {
            return self.reserve_space(op.id, (*file, *at), data);
        }
        if let Some(entry) = file_of(&op.op).and_then(|file| self.table.entry(file))
            && entry.order.holds_back(&op.op)
        {
            self.waiting_write_bytes += written(&op.op);
            entry.order.wait(op);
            return;
        }
        self.start(op, completed);
    }

    fn start(&mut self, mut op: StorageOp, completed: &mut Vec<Completion>) {
        if op
            .op
            .file()
            .is_some_and(|file| self.waiting.writes_to(file))
        {
            self.write_waiting(completed);
        }
        if self.may_reach_other_name(&op.op) {
            let Some(free) = self.unless_shared(op, completed) else {
                return;
            };
            op = free;
        }
        let mut fits = true;
        if let (Some(file), [first, ..]) = (op.op.file(), op.op.parts()) {
            let bytes = written(&op.op);
            if !self.is_background(file) {
                self.hot.on_write(file, bytes);
            }
            fits = !first.leaves_reserve || self.has_room(file, first, bytes);
        }
        if let FileOp::Write { data, .. } = &op.op {
            let is_small = data.len() <= WAITING_BYTES_MAX;
            let may_wait = match self.copying.has_threads() {
                // The threads may have thousands of writes to do first.
                true => op.id.owner != Owner::METADATA,
                false => is_small,
            };
            if fits && may_wait {
                return self.add_pending(op, completed);
            }
        }
        self.write_pending(completed);
        let Some(StorageOp { id, op }) = self.unless_behind_writes(op) else {
            return;
        };
        let result = match op {
            _ if !fits => Some(Err(Errno::NOSPC.into())),
            op => self.perform(id, op),
        };
        if let Some(result) = result {
            let result = result.map_err(|error| fault(&error));
            completed.push(Completion { id, result });
        }
    }

    /// Adds a write to the pending ones, which end first if it does not continue them.
    fn add_pending(&mut self, mut op: StorageOp, completed: &mut Vec<Completion>) {
        if let FileOp::Write { file, at, data } = &op.op
            && !self.pending.continues(*file, *at, data)
        {
            if self.copying.has_threads() && !self.is_job_full() {
                self.stage_pending();
            } else {
                self.write_pending(completed);
                let Some(free) = self.unless_behind_writes(op) else {
                    return;
                };
                op = free;
            }
        }
        let FileOp::Write { file, at, data } = op.op else {
            unreachable!("the operation is a write");
        };
        self.pending.push(op.id, file, at, data);
    }

    /// Makes an operation wait if an I/O thread has just been given the earlier writes to its file.
    #[inline]
    fn unless_behind_writes(&mut self, op: StorageOp) -> Option<StorageOp> {
        if self.is_copying()
            && let Some(entry) = file_of(&op.op).and_then(|file| self.table.entry(file))
            && entry.order.has_writes()
        {
            self.waiting_write_bytes += written(&op.op);
            entry.order.wait_first(op);
            return None;
        }
        Some(op)
    }

    /// Performs the pending writes, or gives them to an I/O thread.
    pub(crate) fn write_pending(&mut self, completed: &mut Vec<Completion>) {
        self.reservations.complete(completed);
        if self.copying.has_threads() {
            self.stage_pending();
            self.write_staged(completed);
        } else if let Some(file) = self.pending.file() {
            let handle = self.table.handle_for_write(file);
            self.pending.perform(handle, completed);
        }
    }

    /// Performs the pending writes, but holds their completions until [`write_pending`](Self::write_pending).
    pub(crate) fn write_early(&mut self) {
        if let Some(file) = self.pending.file().filter(|_| !self.copying.has_threads()) {
            let handle = self.table.handle_for_write(file);
            self.pending.perform_early(handle);
        }
    }

    /// Appends a worker's completion, then runs the operations that waited for it.
    pub(crate) fn on_done(
        &mut self,
        completion: Completion,
        file: Option<FileId>,
        completed: &mut Vec<Completion>,
    ) {
        self.above.on_done(&completion);
        let is_ok = completion.result.is_ok();
        completed.push(completion);
        let Some(file) = file else { return };
        if let Some(entry) = self.table.entry(file) {
            if entry.order.end_commit() {
                entry.is_committed = is_ok;
            } else {
                entry.order.end_read();
            }
        }
        self.start_waiting(file, completed);
        self.write_pending(completed);
    }

    fn start_waiting(&mut self, file: FileId, completed: &mut Vec<Completion>) {
        while let Some(entry) = self.table.entry(file)
            && let Some(op) = entry.order.take_free()
        {
            self.waiting_write_bytes -= written(&op.op);
            self.start(op, completed);
        }
    }

    /// Returns `None` if the operation completes later.
    fn perform(&mut self, id: OpId, op: FileOp) -> Option<io::Result<OpResult>> {
        let done = |()| OpResult::Done;
        if !matches!(op, FileOp::List { .. }) {
            self.just_created = None;
        }
        Some(match op {
            FileOp::List { dir } => self.list(&dir).map(OpResult::Listing),
            FileOp::CreateDir { dir } => self.create_dir(&dir).map(done),
            FileOp::Open { file, path, create } => self
                .table
                .open(file, path, create)
                .map(|len| OpResult::Opened { len }),
            FileOp::Write { file, at, data } => self.write(file, at, &data).map(done),
            FileOp::WriteMany {
                file,
                at,
                parts,
                bypasses_cache,
            } => self
                .write_many(id, (file, at), parts, bypasses_cache)?
                .map(done),
            FileOp::Reserve { .. } => unreachable!("a reservation waits for nothing"),
            FileOp::Read { file, at, len } => return self.read(id, file, at, len),
            FileOp::Truncate { file, len } => self.truncate(file, len).map(done),
            FileOp::Sync { files, dirs } => return self.sync(id, &files, &dirs),
            FileOp::Rename { from, to } => self.rename(&from, &to).map(done),
            FileOp::Remove { path } => self.remove(&path).map(done),
            FileOp::RemoveDir { dir } => return self.remove_dir(id, &dir),
            FileOp::Close { file } => {
                self.release_reservation(file, u64::MAX);
                if let Some(removed) = self.table.close(file) {
                    self.workers.submit([Job::CloseUnlinked(removed)]);
                }
                Ok(OpResult::Done)
            }
        })
    }

    /// Returns whether the disk space reserve allows a write of `bytes` that begins with `data`.
    fn has_room(&mut self, file: FileId, data: &WriteData, bytes: usize) -> bool {
        let table = &self.table;
        self.reserve
            .admits(bytes, table.dirs(), || table.log_dir(file))
            || table
                .log_dir(file)
                .zip(table.path(file))
                .is_some_and(|(dir, path)| {
                    self.reserve
                        .lends(&table.dirs()[usize::from(dir.0)], path, data)
                })
    }

    fn write(&mut self, file: FileId, at: u64, data: &WriteData) -> io::Result<()> {
        let handle = self.table.handle_for_write(file)?;
        write_all(&handle, at, &mut pending::slices(data)).1
    }

    fn truncate(&mut self, file: FileId, len: u64) -> io::Result<()> {
        self.release_reservation(file, u64::MAX);
        let handle = self.table.handle(file)?;
        if let Some(entry) = self.table.entry(file) {
            if entry.is_new && len == 0 {
                return Ok(());
            }
            entry.written();
            entry.truncations.truncate(len);
        }
        handle.set_len(len)
    }
}

/// Returns the size of a write, or 0.
pub(crate) fn written(op: &FileOp) -> usize {
    op.parts().iter().map(WriteData::len).sum()
}

/// Returns the one file that an operation works on, if its order among others matters.
const fn file_of(op: &FileOp) -> Option<FileId> {
    match op {
        FileOp::Open { .. } => None,
        _ => op.file(),
    }
}

#[cfg(test)]
mod tests;
