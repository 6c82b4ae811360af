//! The records of a fetch response: batches selected from a disk read, or a file range.

use bytes::Bytes;

use super::{Walk, tail_index::Span};
use crate::{
    ids::Offset,
    log::{
        FetchSlice, ReadRequest,
        scan::{BatchMetadata, is_crc_valid},
        segment::Segment,
    },
    storage::{FileRange, Part},
};

/// Fewer verified bytes are sent from memory: the driver would copy them out of the file anyway.
pub(super) const RANGE_BYTES_MIN: usize = 32 << 10;
/// The steps in which a verified range is remembered. Another fetch can end at any of them.
const SPAN_BYTES: usize = 64 << 10;

/// The verified batches of a read that go into the response.
pub(super) struct Selection {
    /// The position of the first in the bytes that were read.
    pub(super) from: usize,
    pub(super) size: usize,
    base: Offset,
    /// Offset after the last.
    pub(super) next: Offset,
    /// The offset or byte limit was reached.
    pub(super) is_done: bool,
    /// The values of `next` and `size` at the start of each span but the first.
    splits: Vec<(Offset, usize)>,
}

impl Selection {
    pub(super) const fn new(offset: Offset) -> Self {
        Self {
            from: 0,
            size: 0,
            base: offset,
            next: offset,
            is_done: false,
            splits: Vec::new(),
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
        if self.size + batch.len() > self.splits.last().map_or(0, |it| it.1) + SPAN_BYTES
            && !is_first
        {
            self.splits.push((self.next, self.size));
        }
        self.size += batch.len();
        self.next = facts.next();
        Walk::On
    }

    /// Returns the verified batches, which end at position `end`, as a file range, so that a slow client pins no buffer.
    pub(super) fn range(
        &self,
        request: &ReadRequest,
        segment: &Segment,
        end: u32,
    ) -> Option<FetchSlice> {
        if self.size < RANGE_BYTES_MIN || self.next > request.range_limit() {
            return None;
        }
        let len = u32::try_from(self.size).ok()?;
        let range = FileRange {
            file: segment.log.id?,
            generation: segment.log.generation,
            at: u64::from(end - len),
            len,
        };
        Some(FetchSlice::ranged(self.base, self.next, range))
    }

    /// Divides the verified batches, which end at position `end`.
    pub(super) fn spans(&self, segment: Offset, end: u32) -> impl Iterator<Item = Span> {
        let narrow = |size: usize| u32::try_from(size).expect("it lies in a segment");
        let starts = [(self.base, 0)]
            .into_iter()
            .chain(self.splits.iter().copied());
        let ends = self.splits.iter().copied().chain([(self.next, self.size)]);
        starts
            .zip(ends)
            .map(move |((base, from), (next, to))| Span {
                base,
                next,
                segment,
                position: end - narrow(self.size - from),
                size: narrow(to - from),
            })
    }

    pub(super) fn slice(&self, bytes: &Bytes) -> FetchSlice {
        if self.size == 0 {
            return FetchSlice::empty(self.next);
        }
        let mut batches = bytes.slice(self.from..self.from + self.size);
        if self.size < RANGE_BYTES_MIN.max(bytes.len() / 2) {
            // The memory budget counts the slice, so it must not pin a much larger buffer.
            batches = Bytes::copy_from_slice(&batches);
        }
        FetchSlice {
            parts: vec![Part::Bytes(batches)],
            size: self.size,
            base_offset: self.base,
            next_offset: self.next,
        }
    }
}

impl FetchSlice {
    pub(crate) fn empty(offset: Offset) -> Self {
        Self {
            parts: Vec::new(),
            size: 0,
            base_offset: offset,
            next_offset: offset,
        }
    }

    pub(super) fn ranged(base: Offset, next: Offset, range: FileRange) -> Self {
        if range.len == 0 {
            return Self::empty(next);
        }
        Self {
            size: usize::try_from(range.len).unwrap_or(0),
            parts: vec![Part::File(range)],
            base_offset: base,
            next_offset: next,
        }
    }
}
