//! Moves downloaded records out of memory while their response waits for its socket.
//!
//! They go to a file without a name in the log directory, so they take page cache that the system can reclaim, and a crash leaves
//! nothing behind. No reader can then hold memory that another one needs.

use std::{
    io::{self, Write},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use seedlog_core::storage::{FileId, FileRange, Generation};

use super::{OpenFile, OpenRange, Space, source::Source};

/// Shared by all connections.
#[derive(Debug)]
pub(crate) struct SpillArea {
    dir: PathBuf,
    /// The table's count of open files.
    open: Arc<AtomicUsize>,
    /// Leaves the other descriptors to the logs.
    files_max: usize,
    /// For the records that cannot be written.
    memory_bytes_max: usize,
    files: Arc<AtomicUsize>,
    disk_bytes: Arc<AtomicUsize>,
    memory_bytes: Arc<AtomicUsize>,
}

/// A part of a total, for as long as it lives.
#[derive(Debug)]
pub(crate) struct Counted {
    total: Arc<AtomicUsize>,
    amount: usize,
}

impl Counted {
    /// Returns `None` if the total has reached `limit`.
    fn below(limit: usize, total: &Arc<AtomicUsize>, amount: usize) -> Option<Self> {
        let before = total.fetch_add(amount, Ordering::Relaxed);
        let total = Arc::clone(total);
        // Dropping it takes the amount back.
        let counted = Self { total, amount };
        (before < limit).then_some(counted)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.total.fetch_sub(self.amount, Ordering::Relaxed);
    }
}

impl SpillArea {
    pub(super) fn new(
        dir: PathBuf,
        open: Arc<AtomicUsize>,
        open_max: usize,
        memory_bytes_max: usize,
    ) -> Self {
        Self {
            dir,
            open,
            files_max: open_max / 4 * 3,
            memory_bytes_max,
            files: Arc::default(),
            disk_bytes: Arc::default(),
            memory_bytes: Arc::default(),
        }
    }

    /// Writes `pieces` to one file. Returns a range for each, and what must be kept until they are sent.
    pub(crate) fn write(&self, pieces: &[&Bytes]) -> io::Result<(Vec<OpenRange>, [Counted; 2])> {
        // All files together take at most half of the space that producers have left.
        let bytes: usize = pieces.iter().map(|it| it.len()).sum();
        let room = Space::of(&self.dir).map_or(u64::MAX, Space::above_reserve);
        let room = usize::try_from(room)
            .unwrap_or(usize::MAX)
            .saturating_sub(2 * bytes);
        let space =
            Counted::below(room, &self.disk_bytes, bytes).ok_or(io::ErrorKind::StorageFull)?;
        let descriptor = Counted::below(self.files_max, &self.files, 1);
        let descriptor = descriptor.ok_or_else(|| io::Error::other("too many open files"))?;

        let mut file = tempfile::tempfile_in(&self.dir)?;
        pieces.iter().try_for_each(|piece| file.write_all(piece))?;

        let (file, mut end) = (OpenFile::new(file, &self.open), 0);
        let ranges = pieces.iter().map(|piece| {
            let range = FileRange {
                file: FileId(0),
                generation: Generation(0),
                at: end,
                len: u32::try_from(piece.len()).expect("it is part of a frame"),
                batches: None,
            };
            end += piece.len() as u64;
            OpenRange::new(range, Source::Pinned(Arc::clone(&file)), Arc::default())
        });
        Ok((ranges.collect(), [space, descriptor]))
    }

    /// Counts records that stay in memory; `None` if too many do.
    pub(crate) fn keep(&self, bytes: usize) -> Option<Counted> {
        Counted::below(self.memory_bytes_max, &self.memory_bytes, bytes)
    }
}
