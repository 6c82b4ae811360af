//! Writes many parts in one go: a log's tail, or a record of the journal.
//!
//! At high rates the page cache costs more than the device, so such a write may bypass it. Direct I/O takes only whole blocks from
//! aligned memory. The parts are therefore copied together behind the bytes that the first block already has, and the rest after
//! the last whole block goes through the page cache. The file thus always has its exact length, as Kafka's tools expect.
//!
//! ```text
//! | earlier bytes | parts ...                      | rest |
//! ^ block         ^ at                             ^ block
//! |<------------------- direct ------------------->|cached|
//! ```

use std::{
    fs::File,
    io::{self, IoSlice},
    os::unix::fs::FileExt as _,
    sync::{Arc, Mutex},
};

use memmap2::MmapMut;
use seedlog_core::storage::{Completion, FileId, OpId, OpResult, WriteData};

use super::{
    Done, Files, OpenFile,
    fault::fault,
    pending::{WAITING_BYTES_MAX, write_all},
    workers::{Job, locked},
};
use crate::sys;

/// What direct I/O needs of positions, lengths and addresses, on all common devices.
const BLOCK: u64 = 4096;

/// One huge page. The kernel pins it, and the device takes it, as one piece of memory instead of 512.
const LARGE_BUFFER_BYTES: usize = 2 << 20;

/// A lightly loaded node needs no more.
const SMALL_BUFFER_BYTES: usize = 64 << 10;

/// A write of many parts, which any thread can perform.
#[derive(Debug)]
pub(crate) struct GatheredWrite {
    pub(super) id: OpId,
    pub(super) file: FileId,
    target: Arc<OpenFile>,
    at: u64,
    parts: Vec<WriteData>,
    pub(super) bypasses_cache: bool,
    /// The file keeps its descriptor for direct I/O. That is worth it only for the journal.
    is_journal: bool,
}

/// The memory for direct writes. It is reused, since fresh pages cost more than the copy.
#[derive(Debug, Default)]
pub(super) struct AlignedBuffers(Mutex<Vec<MmapMut>>);

impl AlignedBuffers {
    fn take(&self, bytes: usize) -> io::Result<MmapMut> {
        let len = match bytes {
            ..=SMALL_BUFFER_BYTES => SMALL_BUFFER_BYTES,
            _ => LARGE_BUFFER_BYTES,
        };
        let mut free = locked(&self.0);
        if let Some(at) = free.iter().rposition(|it| it.len() == len) {
            return Ok(free.swap_remove(at));
        }
        drop(free);

        let buffer = MmapMut::map_anon(len)?;
        sys::prefer_huge_pages(&buffer);
        Ok(buffer)
    }

    pub(super) fn clear(&self) {
        locked(&self.0).clear();
    }
}

impl GatheredWrite {
    pub(super) fn len(&self) -> usize {
        self.parts.iter().map(WriteData::len).sum()
    }

    fn end(&self) -> u64 {
        self.at + self.len() as u64
    }

    pub(super) const fn target(&self) -> &Arc<OpenFile> {
        &self.target
    }

    /// Blocks if it bypasses the page cache.
    pub(super) fn perform(&self, buffers: &AlignedBuffers) -> io::Result<()> {
        let slices = self.parts.iter().flat_map(WriteData::slices);
        let mut slices = Vec::from_iter(slices.filter(|it| !it.is_empty()).map(IoSlice::new));

        // Whatever direct I/O does not take goes through the page cache, which then reports any error of the disk.
        let direct_end = match (self.bypasses_cache, self.is_journal) {
            (false, _) => None,
            (true, true) => {
                (self.target.direct()).map(|it| self.write_blocks(it, &slices, buffers))
            }
            (true, false) => {
                sys::open_direct(&self.target).map(|it| self.write_blocks(&it, &slices, buffers))
            }
        };
        let at = direct_end.transpose()?.unwrap_or(self.at);
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, (at - self.at) as usize);
        write_all(&self.target, at, rest).1
    }

    /// Writes the whole blocks through the descriptor `direct`. Returns the position up to which it has written the parts.
    fn write_blocks(
        &self,
        direct: &File,
        slices: &[IoSlice<'_>],
        buffers: &AlignedBuffers,
    ) -> io::Result<u64> {
        let end = self.end() / BLOCK * BLOCK;
        let mut position = self.at / BLOCK * BLOCK;
        if end <= self.at {
            return Ok(self.at);
        }
        let Ok(mut buffer) = buffers.take((end - position) as usize) else {
            return Ok(self.at);
        };

        // The page cache would write these bytes again too. Sectors are atomic, so a torn write leaves them as they are.
        let mut filled = (self.at - position) as usize;
        if (self.target.read_exact_at(&mut buffer[..filled], position)).is_err() {
            return Ok(self.at);
        }

        let (mut slices, mut slice) = (slices.iter(), &[][..]);
        while position < end {
            let len = buffer.len().min((end - position) as usize);
            while filled < len {
                if slice.is_empty() {
                    slice = slices.next().expect("the parts reach the end");
                }
                let (now, later) = slice.split_at(slice.len().min(len - filled));
                buffer[filled..][..now.len()].copy_from_slice(now);
                (filled, slice) = (filled + now.len(), later);
            }
            if !sys::write_direct(direct, position, &buffer[..len])? {
                break;
            }
            (position, filled) = (position + len as u64, 0);
        }

        locked(&buffers.0).push(buffer);
        Ok(position.max(self.at))
    }

    /// Performs the write on a worker. The parts are dropped before the core hears of it, so that their memory is free by then.
    pub(super) fn finish(self, buffers: &AlignedBuffers) -> Done {
        let result = self.perform(buffers).map(|()| OpResult::Done);
        let (id, result) = (self.id, result.map_err(|error| fault(&error)));
        Done::Gathered(Completion { id, result }, self.file, self.end())
    }
}

impl Files {
    /// Returns `None` if the write completes later.
    pub(super) fn write_many(
        &mut self,
        id: OpId,
        (file, at): (FileId, u64),
        parts: Vec<WriteData>,
        bypasses_cache: bool,
    ) -> Option<io::Result<()>> {
        let target = match self.table.handle_for_write(file) {
            Ok(target) => target,
            Err(error) => {
                self.release_reservation(file, u64::MAX);
                return Some(Err(error));
            }
        };
        let is_journal = self.is_journal(file);
        let write = GatheredWrite {
            id,
            file,
            target,
            at,
            parts,
            bypasses_cache,
            is_journal,
        };
        if is_journal {
            self.commit(write);
            return None;
        }

        // A small write to the page cache costs less than waking a worker.
        if (bypasses_cache || write.len() > WAITING_BYTES_MAX) && self.copying.try_begin_write() {
            let entry = self.table.entry(file).expect("it has a handle");
            entry.order.begin_write();
            self.workers.submit([Job::Write(write)]);
            return None;
        }
        let write = GatheredWrite {
            bypasses_cache: false,
            ..write
        };
        let result = self.workers.write_inline(&write);
        self.release_reservation(
            file,
            if result.is_ok() {
                write.end()
            } else {
                u64::MAX
            },
        );
        Some(result)
    }

    /// Appends the completion of a worker's write, then runs the operations that waited for it.
    pub(crate) fn on_gathered(
        &mut self,
        completion: Completion,
        (file, end): (FileId, u64),
        completed: &mut Vec<Completion>,
    ) {
        // After a failure the space is gone, and the core refuses further appends itself.
        self.release_reservation(
            file,
            if completion.result.is_ok() {
                end
            } else {
                u64::MAX
            },
        );
        let (files, completions) = (vec![file], vec![completion]);
        self.on_writes_ended(files, completions, completed);
    }
}
