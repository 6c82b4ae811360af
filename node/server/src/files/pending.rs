//! Coalesces the contiguous writes of one event loop turn into one system call.
//!
//! Four batches of 16 KiB cost a third less together than one by one.

use std::{
    fs::File,
    io::{self, IoSlice},
    sync::Arc,
};

use rustix::io::Errno;
use seedlog_core::storage::{Completion, FileId, OpId, OpResult, WriteData};

use super::{descriptors::OpenFile, fault::fault};

/// Contiguous writes to one file.
#[derive(Debug, Default)]
pub(super) struct PendingWrites {
    file: Option<FileId>,
    at: u64,
    /// The total size, including early writes.
    len: usize,
    /// How many bytes were written [early](Self::perform_early).
    early: usize,
    writes: Vec<(OpId, WriteData)>,
    /// The completions of early writes.
    ended: Vec<Completion>,
}

impl PendingWrites {
    /// Returns the file, if any writes or completions are pending.
    pub(super) const fn file(&self) -> Option<FileId> {
        self.file
    }

    pub(super) const fn bytes(&self) -> usize {
        self.len
    }

    pub(super) fn continues(&self, file: FileId, at: u64, data: &WriteData) -> bool {
        let end = self.at.checked_add(to_u64(self.len));
        self.file == Some(file) && end == Some(at) && self.has_room(data.len())
    }

    pub(super) const fn has_room(&self, bytes: usize) -> bool {
        self.writes.len() < WRITES_MAX && self.len.saturating_add(bytes) <= WAITING_BYTES_MAX
    }

    /// The write must be the first, or contiguous with the pending ones.
    pub(super) fn push(&mut self, id: OpId, file: FileId, at: u64, data: WriteData) {
        if self.file.is_none() {
            self.file = Some(file);
            self.at = at;
        }
        self.len += data.len();
        self.writes.push((id, data));
    }

    /// Writes now but holds the completions, so that later writes complete together with these.
    pub(super) fn perform_early(&mut self, file: io::Result<Arc<OpenFile>>) {
        let mut ended = std::mem::take(&mut self.ended);
        self.write(file, &mut ended);
        self.ended = ended;
        self.early = self.len;
    }

    /// Writes and appends the completions. After an error, the writes that were fully written still succeed.
    pub(super) fn perform(
        &mut self,
        file: io::Result<Arc<OpenFile>>,
        completed: &mut Vec<Completion>,
    ) {
        completed.append(&mut self.ended);
        self.write(file, completed);
        self.file = None;
        self.len = 0;
        self.early = 0;
    }

    fn write(&mut self, file: io::Result<Arc<OpenFile>>, completed: &mut Vec<Completion>) {
        let at = self.at.saturating_add(to_u64(self.early));
        let (written, result) = match (file, &self.writes[..]) {
            (Err(error), _) => (0, Err(error)),
            (Ok(file), [(_, only)]) => write_all(&file, at, &mut slices(only)),
            (Ok(file), writes) => {
                let mut all = Vec::from_iter(writes.iter().flat_map(|(_, data)| slices(data)));
                write_all(&file, at, &mut all)
            }
        };
        let failed = result.err().map(|error| fault(&error));
        let mut end = 0;
        for (id, data) in self.writes.drain(..) {
            end += data.len();
            let result = match failed {
                Some(fault) if end > written => Err(fault),
                _ => Ok(OpResult::Done),
            };
            completed.push(Completion { id, result });
        }
    }
}

pub(super) fn slices(data: &WriteData) -> [IoSlice<'_>; 2] {
    data.slices().map(IoSlice::new)
}

/// Writes all slices with vectored calls. Returns the bytes written, even after an error.
pub(super) fn write_all(
    file: &File,
    at: u64,
    mut slices: &mut [IoSlice<'_>],
) -> (usize, io::Result<()>) {
    let mut written = 0;
    // Drops empty slices at the front, so that none is left when all is written.
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        let position = at.saturating_add(to_u64(written));
        match rustix::io::pwritev(file, slices, position) {
            Ok(0) => return (written, Err(io::ErrorKind::WriteZero.into())),
            Ok(count) => {
                written += count;
                IoSlice::advance_slices(&mut slices, count);
            }
            Err(Errno::INTR) => {}
            Err(errno) => return (written, Err(errno.into())),
        }
    }
    (written, Ok(()))
}

fn to_u64(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

/// Coalescing gains nothing above this size.
pub(super) const WAITING_BYTES_MAX: usize = 256 * 1024;

const WRITES_MAX: usize = 32;
