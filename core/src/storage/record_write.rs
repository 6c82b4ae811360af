//! The write of a journal record whose bytes are not yet in one buffer.
//!
//! The queue holds a write without bytes in its place. The broker hands out the [`RecordWrite`] instead, so that the driver can
//! assemble it on another thread.

use bytes::Bytes;

use super::{FileId, FileOp, OpId, Owner, RecordBuffer, StorageOp, StorageQueue, WriteData};

/// A record that is still to be copied together.
#[derive(Clone, Debug)]
pub(crate) struct RecordPieces {
    /// The record without the bodies in `large`.
    pub(crate) small: Bytes,
    /// Each with the position in `small` at which it belongs.
    pub(crate) large: Vec<(usize, Bytes)>,
    /// The length of the write, which ends in zeros.
    pub(crate) len: usize,
}

impl RecordPieces {
    pub(crate) fn assemble(self, buffer: &mut RecordBuffer) -> Bytes {
        let (record, mut copied) = (buffer.reserve(self.len), 0);
        for (position, body) in &self.large {
            record.extend_from_slice(&self.small[copied..*position]);
            record.extend_from_slice(body);
            copied = *position;
        }
        record.extend_from_slice(&self.small[copied..]);
        buffer.finish(self.len)
    }
}

/// A [`FileOp::Write`] that is still to be assembled.
#[derive(Clone, Debug)]
pub struct RecordWrite {
    pub id: OpId,
    pub file: FileId,
    at: u64,
    pub leaves_reserve: bool,
    pieces: RecordPieces,
}

impl RecordWrite {
    /// Returns how many bytes are written.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.pieces.len
    }

    /// Returns the position and the bytes of the write.
    #[must_use]
    pub fn assemble(self, buffer: &mut RecordBuffer) -> (u64, WriteData) {
        let data = WriteData {
            leaves_reserve: self.leaves_reserve,
            ..WriteData::from_body(self.pieces.assemble(buffer))
        };
        (self.at, data)
    }

    /// Returns the ordinary operation.
    #[must_use]
    pub fn into_op(self, buffer: &mut RecordBuffer) -> StorageOp {
        let (id, file) = (self.id, self.file);
        let (at, data) = self.assemble(buffer);
        let op = FileOp::Write { file, at, data };
        StorageOp { id, op }
    }
}

impl StorageQueue {
    pub(crate) fn submit_record(
        &mut self,
        owner: Owner,
        file: FileId,
        at: u64,
        leaves_reserve: bool,
        pieces: RecordPieces,
    ) -> OpId {
        let data = WriteData::from_body(super::EMPTY);
        let id = self.submit(owner, FileOp::Write { file, at, data });
        let earlier = self.record.replace(RecordWrite {
            id,
            file,
            at,
            leaves_reserve,
            pieces,
        });
        assert!(earlier.is_none(), "one record is in flight at a time");
        id
    }

    /// As [`Self::pop`], but the operation may only stand in for a record: see [`Self::take_record`].
    pub(crate) fn pop_unassembled(&mut self) -> Option<StorageOp> {
        self.ops.pop_front()
    }

    /// Takes the record for which an operation stands in, if it does.
    #[inline]
    pub(crate) fn take_record(&mut self, id: OpId) -> Option<RecordWrite> {
        self.record.take_if(|record| record.id == id)
    }
}
