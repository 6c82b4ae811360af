//! Builds the next record. Large batches stay in their requests' buffers, so that a driver can copy them on another thread.

use std::mem::take;

use bytes::{BufMut, Bytes};

use super::format::{self, RECORD_HEADER_BYTES};
use crate::{
    batch::crc::append_batch,
    log::JournalEntry,
    storage::{RecordBuffer, RecordPieces},
};

/// Smaller bodies share one pass of the checksum, which costs less than deriving it from their own.
const OWN_CRC_BYTES_MIN: usize = 1 << 10;

/// A smaller body costs less to copy than to refer to.
const REFERENCED_BYTES_MIN: usize = 4 << 10;

/// The record that takes entries.
#[derive(Debug, Default)]
pub(super) struct OpenRecord {
    /// The record without the bodies in `large`.
    small: RecordBuffer,
    /// Each with the position in `small` at which it belongs.
    large: Vec<(usize, Bytes)>,
    large_bytes: usize,
    /// The checksum of the entries up to this position in `small`, if a batch's own checksum has stood in for its bytes.
    checked: Option<(usize, u32)>,
}

/// A record with its header, and with zeros up to the length of its write.
#[derive(Debug)]
pub(super) enum SealedRecord {
    Whole(Bytes),
    Pieces(RecordPieces),
}

impl OpenRecord {
    pub(super) fn len(&self) -> usize {
        self.small.len() + self.large_bytes
    }

    pub(super) fn add(&mut self, entry: &JournalEntry<'_>) {
        if self.small.len() == 0 {
            (self.small.reserve(RECORD_HEADER_BYTES)).put_bytes(0, RECORD_HEADER_BYTES);
        }
        let header = self.small.reserve(format::entry_bytes(entry.directory, 0));
        format::put_entry_header(header, entry);
        for batch in entry.batches() {
            let (head, body) = (batch.head.as_slice(), &batch.body);
            let has_own_crc = body.len() >= OWN_CRC_BYTES_MIN;
            let crc = has_own_crc.then(|| append_batch(self.entries_crc(), head, body));
            if body.len() < REFERENCED_BYTES_MIN {
                let record = self.small.reserve(head.len() + body.len());
                record.extend_from_slice(head);
                record.extend_from_slice(body);
            } else {
                self.small.reserve(head.len()).extend_from_slice(head);
                self.large.push((self.small.len(), body.clone()));
                self.large_bytes += body.len();
            }
            if let Some(crc) = crc {
                self.checked = Some((self.small.len(), crc));
            }
        }
    }

    fn entries_crc(&mut self) -> u32 {
        let (from, crc) = self.checked.unwrap_or((RECORD_HEADER_BYTES, 0));
        crc32c::crc32c_append(crc, &self.small.record()[from..])
    }

    /// Takes the record, for a write of `len` bytes.
    pub(super) fn seal(&mut self, salt: u64, sequence: u64, len: usize) -> SealedRecord {
        let size = self.len();
        let entries_crc = self.checked.is_some().then(|| self.entries_crc());
        self.checked = None;
        format::seal(self.small.record(), size, salt, sequence, entries_crc);
        if self.large.is_empty() {
            debug_assert!(
                format::has_valid_crc(self.small.record()),
                "a batch was appended unverified"
            );
            return SealedRecord::Whole(self.small.finish(len));
        }
        self.large_bytes = 0;
        let pieces = RecordPieces {
            small: self.small.finish(self.small.len()),
            large: take(&mut self.large),
            len,
        };
        debug_assert!(
            format::has_valid_crc(&pieces.clone().assemble(&mut RecordBuffer::default())[..size]),
            "a batch was appended unverified"
        );
        SealedRecord::Pieces(pieces)
    }

    pub(super) fn free_spare(&mut self) {
        self.small.free_spare();
    }
}
