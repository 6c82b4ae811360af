//! Sets disk space aside for batches that the core writes later.
//!
//! A reservation is only a count, which the [reserve](super::reserve) takes off the free space. Another process can still take that
//! space. The write then uses the reserve, and if that is gone too, the core keeps its batches and tries again.

use std::ops::Range;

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
    pub(super) fn reserve_space(&mut self, id: OpId, (file, at): (FileId, u64), data: &WriteData) {
        // Opening the file again shows whether it is still there. Records must not be acknowledged for one that is gone.
        let result = self.table.handle(file).and_then(|_| {
            match !data.leaves_reserve || self.has_room(file, data, data.len()) {
                true => Ok(OpResult::Done),
                false => Err(Errno::NOSPC.into()),
            }
        });
        if result.is_ok() || data.is_empty() {
            self.change_reservation(file, |reserved| {
                let start = if reserved.is_empty() {
                    at
                } else {
                    reserved.start.min(at)
                };
                start..at + data.len() as u64
            });
        }

        self.hot.on_write(file, data.len());
        let (turn, result) = (
            &mut self.reservations,
            result.map_err(|error| fault(&error)),
        );
        turn.completions.push(Completion { id, result });
        (turn.bytes, turn.last_file) = (turn.bytes + data.len(), Some(file));
    }

    /// Ends a file's reservations below a position.
    pub(super) fn release_reservation(&mut self, file: FileId, end: u64) {
        self.change_reservation(file, |reserved| {
            end.clamp(reserved.start, reserved.end)..reserved.end
        });
    }

    fn change_reservation(&mut self, file: FileId, change: impl FnOnce(Range<u64>) -> Range<u64>) {
        let len = |range: &Range<u64>| (range.end - range.start) as usize;
        if let Some(entry) = self.table.entry(file) {
            self.reserve.promised -= len(&entry.reserved);
            entry.reserved = change(entry.reserved.clone());
            self.reserve.promised += len(&entry.reserved);
        }
    }
}
