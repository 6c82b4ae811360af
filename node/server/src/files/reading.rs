//! Reads files: on the event loop or an I/O thread from the page cache, and otherwise on a worker.

use std::{fs::File, io, time::Duration};

use bytes::Bytes;
use seedlog_core::storage::{FileId, OpId, OpResult, Owner};

use super::{
    Files,
    copying::Read,
    workers::{Job, read_at_most},
};
use crate::sys::fill_cached;

/// The event loop's read budget for the current turn.
#[derive(Debug, Default)]
pub(super) struct TurnReads {
    /// Bytes read since the last clock check, plus a fixed cost per read.
    unseen: usize,
    /// The budget is used up, so further reads go to workers.
    is_over: bool,
}

impl Files {
    /// Resets the read budget.
    pub(crate) fn begin_turn(&mut self) {
        self.reads = TurnReads::default();
    }

    /// Returns whether enough has been read to check the clock again.
    pub(crate) const fn has_read_much(&mut self) -> bool {
        let is_much = self.reads.unseen >= UNSEEN_BYTES_MAX;
        if is_much {
            self.reads.unseen = 0;
        }
        is_much
    }

    /// Sends this turn's further reads to workers. Recovering a cached log would otherwise block the event loop until it ends.
    pub(crate) const fn end_reads(&mut self) {
        self.reads.is_over = true;
    }

    /// Returns the time budget of a turn. It is larger at startup, because the operations of one turn share their fsyncs.
    pub(crate) const fn turn_max(&self) -> Duration {
        if self.is_serving {
            TURN_MAX
        } else {
            TURN_MAX_AT_START
        }
    }

    /// Returns `None` if the read was submitted to another thread.
    pub(super) fn read(
        &mut self,
        id: OpId,
        file: FileId,
        at: u64,
        len: u32,
    ) -> Option<io::Result<OpResult>> {
        let source = match self.table.handle(file) {
            Ok(source) => source,
            Err(error) => return Some(Err(error)),
        };
        let mut len = usize::try_from(len).unwrap_or(usize::MAX);
        // A small read nearly always succeeds, so the file length is checked only if it does not.
        let is_small = len <= SMALL_READ_BYTES_MAX;
        let reads_here = !self.reads.is_over;
        if reads_here && is_small {
            match self.read_cached(&source, at, len) {
                Ok(None) => {}
                known => return known.transpose().map(|bytes| bytes.map(OpResult::Data)),
            }
        }
        // Clamp to the file length, because the buffer is allocated before the read.
        let held = match source.metadata() {
            Ok(metadata) => metadata.len().saturating_sub(at),
            Err(error) => return Some(Err(error)),
        };
        let held = usize::try_from(held).unwrap_or(usize::MAX);
        let is_shorter = held < len;
        len = len.min(held);
        if self.table.is_overdrawn() {
            // A queued read keeps its descriptor, and one fetch can name more files than the process may open.
            return Some(read_at_most(&self.buffers, &source, at, len).map(OpResult::Data));
        }
        let is_for_thread = !is_small
            && len <= INLINE_READ_BYTES_MAX
            && self.copying.takes(len)
            && id.owner != Owner::METADATA;
        if reads_here && !is_for_thread && len <= INLINE_READ_BYTES_MAX && (is_shorter || !is_small)
        {
            match self.read_cached(&source, at, len) {
                Ok(None) => {}
                known => return known.transpose().map(|bytes| bytes.map(OpResult::Data)),
            }
        }
        if let Some(entry) = self.table.entry(file) {
            let bytes = u64::try_from(len).unwrap_or(u64::MAX);
            entry.order.begin_read(at.saturating_add(bytes));
        }
        let read = Read {
            id,
            file,
            source,
            at,
            len,
        };
        if is_for_thread {
            self.read_on_thread(read);
        } else {
            self.workers.submit([Job::Read(read)]);
        }
        None
    }

    /// Reads `len` bytes if the page cache holds them all.
    fn read_cached(&mut self, file: &File, at: u64, len: usize) -> io::Result<Option<Bytes>> {
        self.reads.unseen += len + READ_COST_BYTES;
        if len <= SMALL_READ_BYTES_MAX {
            let mut bytes = vec![0; len];
            return Ok(fill_cached(file, at, &mut bytes)?.then(|| Bytes::from(bytes)));
        }
        self.buffers
            .filled(len, |bytes| fill_cached(file, at, bytes))
    }
}

/// Larger reads go to a worker even if cached: copying this much takes 0.2 ms, which justifies a wake-up.
const INLINE_READ_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The largest read that gets its own allocation and skips the file length check.
const SMALL_READ_BYTES_MAX: usize = 16 * 1024;

/// The bytes between clock checks. Copying and validating them takes a few tenths of a millisecond.
const UNSEEN_BYTES_MAX: usize = 1024 * 1024;

/// The fixed cost of a read, in bytes copied.
const READ_COST_BYTES: usize = 4 * 1024;

/// A longer turn noticeably delays other connections.
const TURN_MAX: Duration = Duration::from_millis(4);

/// At startup only signals and other nodes are delayed.
const TURN_MAX_AT_START: Duration = Duration::from_millis(100);
