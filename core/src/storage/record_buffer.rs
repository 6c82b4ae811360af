//! The memory in which a journal record is assembled. It is aligned to a block, so that a driver can hand it to the device uncopied.

use std::mem::take;

use bytes::{Bytes, BytesMut};

/// The alignment that direct I/O needs on all common devices.
const BLOCK: usize = 4096;

/// The memory in which a driver [assembles](crate::broker::Effect::assemble) the journal's records, one at a time.
#[derive(Debug, Default)]
pub struct RecordBuffer {
    bytes: BytesMut,
    /// The padding before the record. It depends on an address, so it must not affect any output.
    start: usize,
    /// The last record's memory. It is reused, since fresh pages cost more than the copy.
    spare: Bytes,
}

impl RecordBuffer {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub(crate) fn record(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..]
    }

    /// Returns the buffer, for appending at most `more` bytes.
    pub(crate) fn reserve(&mut self, more: usize) -> &mut BytesMut {
        if self.len() == 0 {
            self.bytes = take(&mut self.spare).try_into_mut().unwrap_or_default();
            self.bytes.clear();
            self.start = 0;
        }
        let len = self.len();
        self.bytes.reserve(more + BLOCK);
        let start = self.bytes.as_ptr().addr().wrapping_neg() % BLOCK;
        if start != self.start {
            self.bytes.resize(start.max(self.start) + len, 0);
            self.bytes.copy_within(self.start..self.start + len, start);
            self.bytes.truncate(start + len);
            self.start = start;
        }
        &mut self.bytes
    }

    /// Takes the record, with zeros up to `len`.
    pub(crate) fn finish(&mut self, len: usize) -> Bytes {
        self.reserve(len - self.len());
        self.bytes.resize(self.start + len, 0);
        self.spare = take(&mut self.bytes).freeze();
        self.spare.slice(take(&mut self.start)..)
    }

    /// Shrinks the buffer first: once glibc has freed a large block, it takes such blocks from the heap, where they stay resident.
    pub fn free_spare(&mut self) {
        let mut spare = Vec::from(take(&mut self.spare).try_into_mut().unwrap_or_default());
        spare.clear();
        spare.shrink_to(1);
        std::hint::black_box(spare);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_stay_whole_and_aligned_while_the_buffer_grows_and_is_reused() {
        let mut buffer = RecordBuffer::default();
        for pieces in [1, 40, 3, 90] {
            let mut expected = Vec::new();
            for number in 1..=pieces {
                let piece = vec![number; 397 * usize::from(number)];
                buffer.reserve(piece.len()).extend_from_slice(&piece);
                expected.extend(piece);
            }
            expected.resize(3 * expected.len(), 0);
            let record = buffer.finish(expected.len());
            assert!(record == expected && record.as_ptr().addr().is_multiple_of(BLOCK));
        }
    }
}
