//! Builds the next record. Large batches are not copied: the driver gathers them, on another thread.

use std::mem::take;

use bytes::{Bytes, BytesMut};

use super::format::{self, BLOCK, RECORD_HEADER_BYTES};
use crate::{batch::crc::append_batch, log::JournalEntry, storage::WriteData};

/// Smaller bodies share one pass of the checksum, which costs less than deriving it from their own.
const OWN_CRC_BYTES_MIN: usize = 1 << 10;

/// A smaller body costs less to copy than to refer to.
const REFERENCED_BYTES_MIN: usize = 4 << 10;

static ZEROS: [u8; BLOCK] = [0; BLOCK];

/// The record that takes entries.
#[derive(Debug, Default)]
pub(super) struct OpenRecord {
    /// The record without the bodies in `large`.
    small: BytesMut,
    /// Each with the position in `small` at which it belongs.
    large: Vec<(usize, Bytes)>,
    large_bytes: usize,
    /// The checksum of the entries up to this position in `small`, if a batch's own checksum has stood in for its bytes.
    checked: Option<(usize, u32)>,
}

impl OpenRecord {
    pub(super) fn len(&self) -> usize {
        self.small.len() + self.large_bytes
    }

    pub(super) fn add(&mut self, entry: &JournalEntry<'_>) {
        if self.small.is_empty() {
            self.small.reserve(BLOCK);
            self.small.resize(RECORD_HEADER_BYTES, 0);
        }
        format::put_entry_header(&mut self.small, entry);

        for batch in entry.batches() {
            let [head, body] = batch.slices();
            let has_own_crc = body.len() >= OWN_CRC_BYTES_MIN;
            let crc = has_own_crc.then(|| append_batch(self.entries_crc(), head, body));
            self.small.extend_from_slice(head);
            if body.len() < REFERENCED_BYTES_MIN {
                self.small.extend_from_slice(body);
            } else {
                self.large.push((self.small.len(), batch.body.clone()));
                self.large_bytes += body.len();
            }
            if let Some(crc) = crc {
                self.checked = Some((self.small.len(), crc));
            }
        }
    }

    fn entries_crc(&self) -> u32 {
        let (from, crc) = self.checked.unwrap_or((RECORD_HEADER_BYTES, 0));
        crc32c::crc32c_append(crc, &self.small[from..])
    }

    /// Takes the record, with its header, and with zeros up to `len` bytes.
    pub(super) fn seal(&mut self, salt: u64, sequence: u64, len: usize) -> Vec<WriteData> {
        let size = self.len();
        let entries_crc = self.checked.is_some().then(|| self.entries_crc());
        format::seal(&mut self.small, size, salt, sequence, entries_crc);
        let Self { small, large, .. } = take(self);

        let (small, mut from) = (small.freeze(), 0);
        let mut parts = Vec::with_capacity(2 * large.len() + 2);
        for (position, body) in large {
            parts.extend([small.slice(from..position), body].map(WriteData::from_body));
            from = position;
        }
        parts.push(WriteData::from_body(small.slice(from..)));
        debug_assert!(
            format::has_valid_crc(&Vec::from_iter(parts.iter().map(|it| &it.body[..])).concat()),
            "a batch was appended unverified"
        );

        let zeros = (size..len)
            .step_by(BLOCK)
            .map(|at| &ZEROS[..BLOCK.min(len - at)]);
        parts.extend(zeros.map(|it| WriteData::from_body(Bytes::from_static(it))));
        parts
    }
}
