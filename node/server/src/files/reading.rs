//! Reads for the core: at once where the page cache holds the bytes, by a worker where it does not.

use std::{fs::File, io, time::Duration};

use bytes::Bytes;
use seedlog_core::storage::{FileId, OpId, OpResult};

use super::{Files, workers::Job};
use crate::sys::fill_cached;

/// What this thread has read in its turn.
#[derive(Debug, Default)]
pub(super) struct TurnReads {
    /// Bytes since somebody last looked at the clock, and something for each read.
    unseen: usize,
    /// The turn has taken long enough: workers do what else is to be read.
    is_over: bool,
}

impl Files {
    /// Begins a turn of the thread, in which it may read again.
    pub(crate) fn begin_turn(&mut self) {
        self.reads = TurnReads::default();
    }

    /// Returns whether so much was read since the last time that it is worth a look at the clock.
    pub(crate) const fn has_read_much(&mut self) -> bool {
        let is_much = self.reads.unseen >= UNSEEN_BYTES_MAX;
        if is_much {
            self.reads.unseen = 0;
        }
        is_much
    }

    /// Leaves what else is to be read in this turn to workers: a log that is recovered from the page cache would keep everybody
    /// waiting to its end.
    pub(crate) const fn end_reads(&mut self) {
        self.reads.is_over = true;
    }

    /// Returns how long a turn may go on with one piece of work after the other. While nobody is served it may take longer, because
    /// what ends in one turn shares its syncs.
    pub(crate) const fn turn_max(&self) -> Duration {
        if self.is_serving {
            TURN_MAX
        } else {
            TURN_MAX_AT_START
        }
    }

    /// Performs a read; `None` when a worker does.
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
        // Few bytes are there, in nearly all cases; whoever finds less asks for the reason.
        let is_small = len <= SMALL_READ_BYTES_MAX;
        let reads_here = !self.reads.is_over;
        if reads_here && is_small {
            match self.read_cached(&source, at, len) {
                Ok(None) => {}
                known => return known.transpose().map(|bytes| bytes.map(OpResult::Data)),
            }
        }
        // No more than the file holds, whatever was asked for: the buffer is made before the bytes are seen.
        let held = match source.metadata() {
            Ok(metadata) => metadata.len().saturating_sub(at),
            Err(error) => return Some(Err(error)),
        };
        let held = usize::try_from(held).unwrap_or(usize::MAX);
        let is_shorter = held < len;
        len = len.min(held);
        if reads_here && len <= INLINE_READ_BYTES_MAX && (is_shorter || !is_small) {
            match self.read_cached(&source, at, len) {
                Ok(None) => {}
                known => return known.transpose().map(|bytes| bytes.map(OpResult::Data)),
            }
        }
        if let Some(entry) = self.table.entry(file) {
            let bytes = u64::try_from(len).unwrap_or(u64::MAX);
            entry.order.begin_read(at.saturating_add(bytes));
        }
        self.workers.submit([Job::Read {
            id,
            file,
            source,
            at,
            len,
        }]);
        None
    }

    /// Reads `len` bytes if the page cache holds them all.
    fn read_cached(&mut self, file: &File, at: u64, len: usize) -> io::Result<Option<Bytes>> {
        self.reads.unseen += len + READ_COST_BYTES;
        if len <= SMALL_READ_BYTES_MAX {
            let mut bytes = vec![0; len];
            return Ok(fill_cached(file, at, &mut bytes)?.then(|| Bytes::from(bytes)));
        }
        let mut buffer = self.buffers.take(len);
        buffer.resize(len, 0);
        let result = fill_cached(file, at, &mut buffer);
        let bytes = buffer.split().freeze();
        self.buffers.give(buffer, len);
        Ok(result?.then_some(bytes))
    }
}

/// Larger reads always go to a worker, even if the page cache holds them: copying this much takes a fifth of a millisecond, for
/// which a thread may well be woken instead. What consumers ask for at a time, a mebibyte and a little more, does not need one.
const INLINE_READ_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The largest read that is tried without asking how long the file is, into memory of its own.
const SMALL_READ_BYTES_MAX: usize = 16 * 1024;

/// After so many bytes somebody looks at the clock: to copy and check them takes a few tenths of a millisecond.
const UNSEEN_BYTES_MAX: usize = 1024 * 1024;

/// A read of a few bytes takes as long as copying so many.
const READ_COST_BYTES: usize = 4 * 1024;

/// Others notice a longer turn.
const TURN_MAX: Duration = Duration::from_millis(4);

/// Signals and other nodes can wait so long.
const TURN_MAX_AT_START: Duration = Duration::from_millis(100);
