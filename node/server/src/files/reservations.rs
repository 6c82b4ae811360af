//! Sets disk space aside for batches that the core writes later.
//!
//! A reservation is only a count, which the [reserve](super::reserve) takes off the free space. Another process can still take that
//! space. The write then uses the reserve, and if that is gone too, the core keeps its batches and tries again.

use rustix::io::Errno;
use seedlog_core::storage::{Completion, FileId, OpId, OpResult, WriteData};

use super::{Files, fault::fault};

/// The reservations of this turn. They complete together, like its writes, so that they share a group commit.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    completions: Vec<Completion>,
    bytes: usize,
    last_file: Option<FileId>,
}

impl Reservations {
    /// Returns the file of the last one, and the size of all.
    pub(super) fn pending(&self) -> Option<(FileId, usize)> {
        self.last_file.map(|file| (file, self.bytes))
    }

    pub(super) fn complete(&mut self, completed: &mut Vec<Completion>) {
        if self.last_file.take().is_some() {
            completed.append(&mut self.completions);
            self.bytes = 0;
        }
    }
}

impl Files {
    pub(super) fn reserve_space(&mut self, id: OpId, file: FileId, data: &WriteData) {
        let fits = !data.leaves_reserve || self.has_room(file, data, data.len());
        let result = match self.table.entry(file) {
            Some(entry) if fits => {
                entry.reserved += data.len();
                self.reserve.promised += data.len();
                Ok(OpResult::Done)
            }
            Some(_) => Err(fault(&Errno::NOSPC.into())),
            None => Err(fault(&Errno::NOENT.into())),
        };

        self.hot.on_write(file, data.len());
        let turn = &mut self.reservations;
        turn.completions.push(Completion { id, result });
        (turn.bytes, turn.last_file) = (turn.bytes + data.len(), Some(file));
    }

    /// Ends up to `bytes` of a file's reservation.
    pub(super) fn release_reservation(&mut self, file: FileId, bytes: usize) {
        if let Some(entry) = self.table.entry(file) {
            let released = bytes.min(entry.reserved);
            entry.reserved -= released;
            self.reserve.promised -= released;
        }
    }
}
