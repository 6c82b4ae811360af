//! Moves copies to and from the page cache to the I/O threads, while those have connections.
//!
//! The writes of one turn travel together, so they share a hand-off. Later operations on their files [wait](super::order) for
//! them, and writes that have waited are coalesced.

use std::{io, sync::Arc};

use bytes::Bytes;
use seedlog_core::storage::{Completion, FileId, OpId, OpResult};
use tokio::{runtime::Handle, sync::mpsc::UnboundedSender};

use super::{Done, Files, OpenFile, fault::fault, pending::PendingWrites, workers::Job};
use crate::sys::fill_cached;

/// The cost of a write's system call, in bytes copied.
const WRITE_COST_BYTES: usize = 4 << 10;

/// The writes of a turn are divided above this many calls, so that several threads share them.
const JOB_WRITES_MAX: usize = 64;

/// The threads that may copy.
#[derive(Debug)]
pub(crate) struct CopyThreads {
    pub(crate) runtime: Handle,
    /// Less is copied on the event loop.
    pub(crate) bytes_min: usize,
}

#[derive(Debug)]
pub(super) struct Copying {
    threads: Option<CopyThreads>,
    done: UnboundedSender<Done>,
    /// The next job, in the order of submission.
    staged: Vec<PendingWrites>,
    /// The writes that the threads have, each of which keeps a file open.
    writes_in_flight: usize,
    writes_in_flight_max: usize,
    bytes_in_flight: usize,
}

/// A read for another thread.
#[derive(Debug)]
pub(crate) struct Read {
    pub(super) id: OpId,
    pub(super) file: FileId,
    pub(super) source: Arc<OpenFile>,
    pub(super) at: u64,
    pub(super) len: usize,
}

/// The result of an I/O thread's job.
#[derive(Debug)]
pub(crate) enum Copied {
    Writes {
        files: Vec<FileId>,
        bytes: usize,
        completions: Vec<Completion>,
    },
    /// With `None` if the bytes were not cached.
    Read(Read, io::Result<Option<Bytes>>),
}

impl Copying {
    pub(super) const fn new(done: UnboundedSender<Done>, open_max: usize) -> Self {
        Self {
            threads: None,
            done,
            staged: Vec::new(),
            writes_in_flight: 0,
            writes_in_flight_max: open_max / 4,
            bytes_in_flight: 0,
        }
    }

    pub(super) const fn has_threads(&self) -> bool {
        self.threads.is_some()
    }

    /// Counts a write that a worker is to get, unless other threads hold too many descriptors already.
    pub(super) const fn try_begin_write(&mut self) -> bool {
        let has_room = self.writes_in_flight < self.writes_in_flight_max;
        self.writes_in_flight += has_room as usize;
        has_room
    }

    /// Returns whether a copy of this size goes to a thread.
    pub(super) fn takes(&self, bytes: usize) -> bool {
        (self.threads.as_ref()).is_some_and(|threads| bytes >= threads.bytes_min)
    }

    fn spawn(&self, job: impl FnOnce() -> Copied + Send + 'static) {
        let threads = self.threads.as_ref().expect("a thread takes the job");
        let done = self.done.clone();
        threads.runtime.spawn(async move {
            // Fails only if the shard was dropped.
            let _ = done.send(Done::Copied(job()));
        });
    }
}

impl Files {
    pub(crate) const fn has_copy_threads(&self) -> bool {
        self.copying.has_threads()
    }

    /// To be called between turns.
    pub(crate) fn set_copy_threads(&mut self, threads: Option<CopyThreads>) {
        assert!(self.copying.staged.is_empty(), "a turn ends its writes");
        self.copying.threads = threads;
    }

    /// Returns whether an I/O thread has writes, or is about to get some.
    pub(crate) const fn is_copying(&self) -> bool {
        self.copying.writes_in_flight > 0
            || (self.copying.has_threads()
                && (self.pending.file().is_some() || !self.copying.staged.is_empty()))
    }

    /// Returns the size of the writes that other threads have or that wait for them, and of the reservations beyond their budget.
    pub(crate) const fn write_backlog(&self, reserved_bytes_max: usize) -> usize {
        let unbudgeted = self.reserve.promised.saturating_sub(reserved_bytes_max);
        self.copying.bytes_in_flight + self.waiting_write_bytes + unbudgeted
    }

    /// Adds the pending writes to the next job.
    pub(super) fn stage_pending(&mut self) {
        if self.pending.file().is_some() {
            self.copying.staged.push(std::mem::take(&mut self.pending));
        }
    }

    pub(super) const fn is_job_full(&self) -> bool {
        self.copying.staged.len() >= JOB_WRITES_MAX
    }

    /// Gives the staged writes to a thread, or performs them if that costs less.
    pub(super) fn write_staged(&mut self, completed: &mut Vec<Completion>) {
        let staged = std::mem::take(&mut self.copying.staged);
        let bytes: usize = staged.iter().map(PendingWrites::bytes).sum();
        let copying = &self.copying;
        let is_handed_off = !staged.is_empty()
            && copying.takes(bytes + staged.len() * WRITE_COST_BYTES)
            && copying.writes_in_flight + staged.len() <= copying.writes_in_flight_max
            // A check of the free space does not see the writes in flight.
            && self.reserve.is_clear_for(copying.bytes_in_flight + bytes);
        if is_handed_off {
            return self.hand_off(staged, bytes);
        }
        for mut writes in staged {
            let file = writes.file().expect("it was pending");
            writes.perform(self.table.handle_for_write(file), completed);
        }
    }

    fn hand_off(&mut self, staged: Vec<PendingWrites>, bytes: usize) {
        let (mut files, mut job) = (Vec::new(), Vec::new());
        for writes in staged {
            let file = writes.file().expect("it was pending");
            job.push((writes, self.table.handle_for_write(file)));
            files.push(file);
            if let Some(entry) = self.table.entry(file) {
                entry.order.begin_write();
            }
        }
        self.copying.writes_in_flight += files.len();
        self.copying.bytes_in_flight += bytes;
        self.copying.spawn(move || {
            let mut completions = Vec::with_capacity(job.len());
            for (mut writes, handle) in job {
                writes.perform(handle, &mut completions);
            }
            Copied::Writes {
                files,
                bytes,
                completions,
            }
        });
    }

    pub(super) fn read_on_thread(&self, read: Read) {
        let buffers = self.buffers.clone();
        self.copying.spawn(move || {
            let fill = |bytes: &mut [u8]| fill_cached(&read.source, read.at, bytes);
            let result = buffers.filled(read.len, fill);
            Copied::Read(read, result)
        });
    }

    /// Appends a job's completions, then runs the operations that waited for it.
    pub(crate) fn on_copied(&mut self, copied: Copied, completed: &mut Vec<Completion>) {
        match copied {
            Copied::Writes {
                files,
                bytes,
                completions,
            } => {
                self.copying.bytes_in_flight -= bytes;
                self.on_writes_ended(files, completions, completed);
            }
            Copied::Read(read, result) => self.on_cached_read(read, result, completed),
        }
    }

    pub(super) fn on_writes_ended(
        &mut self,
        files: Vec<FileId>,
        mut completions: Vec<Completion>,
        completed: &mut Vec<Completion>,
    ) {
        self.copying.writes_in_flight -= files.len();
        completed.append(&mut completions);
        for file in &files {
            if let Some(entry) = self.table.entry(*file) {
                // An fsync that began meanwhile does not cover this write.
                entry.written();
                entry.order.end_write();
            }
        }
        for file in files {
            self.start_waiting(file, completed);
        }
        self.write_pending(completed);
    }

    fn on_cached_read(
        &mut self,
        read: Read,
        result: io::Result<Option<Bytes>>,
        completed: &mut Vec<Completion>,
    ) {
        let result = match result {
            Ok(None) => return self.workers.submit([Job::Read(read)]),
            Ok(Some(bytes)) => Ok(OpResult::Data(bytes)),
            Err(error) => Err(fault(&error)),
        };
        let id = read.id;
        self.on_done(Completion { id, result }, Some(read.file), completed);
    }
}
