//! Selects the batches of a disk read that a reader gets as bytes.

use bytes::Bytes;

use super::Walk;
use crate::{
    ids::Offset,
    log::{
        FetchSlice, ReadRequest,
        scan::{BatchMetadata, is_crc_valid},
    },
    storage::Part,
};

/// The verified batches of a read that go into its result.
pub(super) struct Selection {
    /// The position of the first in the bytes that were read.
    pub(super) from: usize,
    pub(super) size: usize,
    base: Offset,
    /// Offset after the last.
    pub(super) next: Offset,
    /// The offset or byte limit was reached.
    pub(super) is_done: bool,
}

impl Selection {
    pub(super) const fn new(offset: Offset) -> Self {
        Self {
            from: 0,
            size: 0,
            base: offset,
            next: offset,
            is_done: false,
        }
    }

    pub(super) fn add(
        &mut self,
        request: &ReadRequest,
        facts: &BatchMetadata,
        at: usize,
        batch: &[u8],
    ) -> Walk {
        let max = usize::try_from(request.max_bytes).unwrap_or(usize::MAX);
        let is_first = self.size == 0;
        let fits = self.size + batch.len() <= max || (is_first && request.min_one_batch);
        if facts.next() > request.limit || !fits {
            self.is_done = true;
            return Walk::Stop;
        }
        if !is_crc_valid(batch) {
            // The batches before it are served; the next fetch reports the corruption.
            return Walk::Stop;
        }
        if is_first {
            self.from = at;
            self.base = facts.base;
        }
        self.size += batch.len();
        self.next = facts.next();
        Walk::On
    }

    pub(super) fn slice(&self, bytes: &Bytes) -> FetchSlice {
        if self.size == 0 {
            return FetchSlice::empty(self.next);
        }
        let mut batches = bytes.slice(self.from..self.from + self.size);
        if self.size < bytes.len() / 2 {
            // The memory budget counts the slice, so it must not pin a much larger buffer.
            batches = Bytes::copy_from_slice(&batches);
        }
        FetchSlice {
            parts: vec![Part::Bytes(batches)],
            size: self.size,
            base_offset: self.base,
            next_offset: self.next,
            headers: Vec::new(),
        }
    }
}

impl FetchSlice {
    /// Returns the batches of a read of bytes, which has at most one part.
    pub(crate) fn contiguous(&self) -> &Bytes {
        static NONE: Bytes = Bytes::new();
        match &self.parts[..] {
            [] => &NONE,
            [Part::Bytes(only)] => only,
            _ => unreachable!("the read asked for bytes"),
        }
    }

    pub(crate) fn empty(offset: Offset) -> Self {
        Self {
            parts: Vec::new(),
            size: 0,
            base_offset: offset,
            next_offset: offset,
            headers: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slice_shares_its_buffer_only_if_it_is_at_least_half_of_it() {
        let buffer = Bytes::from(vec![0; 200]);
        for (size, is_shared) in [(99, false), (100, true)] {
            let selection = Selection {
                size,
                ..Selection::new(0)
            };
            let slice = selection.slice(&buffer);
            assert_eq!(slice.contiguous().as_ptr() == buffer.as_ptr(), is_shared);
        }
    }
}
