//! What tiered storage needs from the local log. The log itself knows of no remote tier: its start is the local start.

use std::ops::Range;

use bytes::Bytes;

use super::{
    FetchSlice, FoundOffset, Log, ReadError, ReadRequest, read::search_batch, scan::BatchMetadata,
};
use crate::{
    batch::{Batch, BatchBuilder, BatchHeader, BatchIter, Compression, NewRecord},
    ids::{Epoch, Offset},
    storage::Part,
};

impl Log {
    /// Iterates over the base offsets and sizes of the segments, from the one that holds `offset`.
    pub(crate) fn segments_from(&self, offset: Offset) -> impl Iterator<Item = (Offset, u64)> {
        let segments = self.segments();
        segments[segments.floor(offset).unwrap_or(0)..]
            .iter()
            .map(|it| (it.base, it.size.into()))
    }

    /// Returns the leader epoch of a record, and the offset at which that epoch ends.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<(Epoch, Offset)> {
        self.epoch_end(self.epochs().epoch_for(offset)?)
    }

    pub(crate) fn largest_timestamp(&self) -> i64 {
        self.segments()
            .iter()
            .filter_map(|it| it.max_timestamp())
            .fold(0, |largest, it| largest.max(it.timestamp))
    }
}

fn batches(bytes: &[u8]) -> impl Iterator<Item = (BatchMetadata, &[u8])> {
    BatchIter::new(bytes, 0)
        .map_while(Result::ok)
        .map_while(|batch| Some((BatchMetadata::read(batch.bytes())?, batch.bytes())))
}

/// Serves a read from verified batches.
pub(crate) fn select(bytes: &Bytes, request: &ReadRequest) -> FetchSlice {
    let (mut from, mut slice) = (0, FetchSlice::empty(request.offset));
    for (facts, batch) in batches(bytes) {
        if facts.last < request.offset && slice.size == 0 {
            from += batch.len();
            continue;
        }
        let fits = slice.size + batch.len() <= request.max_bytes as usize
            || slice.size == 0 && request.min_one_batch;
        if !fits || facts.next() > request.limit {
            break;
        }
        if slice.size == 0 {
            slice.base_offset = facts.base;
        }
        (slice.size, slice.next_offset) = (slice.size + batch.len(), facts.next());
    }
    let selected = &bytes[from..from + slice.size];
    // The memory budget counts the slice, so it must not pin a much larger buffer.
    let part = if slice.size < bytes.len() / 2 {
        Bytes::copy_from_slice(selected)
    } else {
        bytes.slice_ref(selected)
    };
    slice
        .parts
        .extend((slice.size > 0).then_some(Part::Bytes(part)));
    slice
}

/// Finds the first record at or after both `time` and `start` in verified batches.
pub(crate) fn search(
    bytes: &[u8],
    time: i64,
    start: Offset,
) -> Result<Option<FoundOffset>, ReadError> {
    let mut candidates =
        batches(bytes).filter(|(facts, _)| facts.max_timestamp >= time && facts.last >= start);
    candidates
        .find_map(|(facts, batch)| search_batch(batch, &facts, Some(time), start).transpose())
        .transpose()
}

pub(crate) fn max_timestamp(bytes: &[u8]) -> i64 {
    batches(bytes)
        .map(|(facts, _)| facts.max_timestamp)
        .fold(-1, i64::max)
}

/// Returns the offset after batches that have valid checksums, and no gap from `start` on.
pub(crate) fn verified_end(bytes: &[u8], start: Offset) -> Option<Offset> {
    let (mut end, mut size) = (start, 0);
    for batch in BatchIter::new(bytes, 0).with_crc() {
        let batch = batch.ok()?.bytes();
        (end, size) = (
            BatchMetadata::read(batch)
                .filter(|it| it.base == end)?
                .next(),
            size + batch.len(),
        );
    }
    (size == bytes.len() && size > 0).then_some(end)
}

/// Returns batches without records, which take a consumer past these offsets.
pub(crate) fn fillers(epoch: Epoch, offsets: Range<Offset>) -> Bytes {
    let mut model = BatchBuilder::new(Compression::None).leader_epoch(epoch);
    let model = model
        .append(&NewRecord::new(0, None, None))
        .and_then(|()| model.build())
        .expect("the record is empty");
    let header = BatchHeader::read(&model).expect("it was just built");
    let bases = offsets.clone().step_by(i32::MAX as usize);
    let batches = bases.filter_map(|base| {
        Batch::filler(
            header,
            base..offsets.end.min(base.saturating_add(i32::MAX.into())),
        )
    });
    batches.flat_map(|it| it.head().to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{ReadForm, ReadId};

    /// Three batches of one size from offset 10. Each has two records, whose timestamps are ten times their offsets.
    fn three_batches() -> Bytes {
        let batch = |base: Offset| {
            let mut builder = BatchBuilder::new(Compression::None).base_offset(base);
            for offset in [base, base + 1] {
                builder
                    .append(&NewRecord::new(10 * offset, None, None))
                    .unwrap();
            }
            builder.build().unwrap()
        };
        [10, 12, 14].map(batch).concat().into()
    }

    #[test]
    fn selection_has_whole_batches_within_the_size_and_the_limit() {
        let bytes = three_batches();
        let size = bytes.len() / 3;
        for (offset, max_bytes, min_one_batch, limit, expected) in [
            (11, 3 * size, false, 16, 0..3),
            (12, 3 * size, false, 16, 1..3),
            (10, 2 * size, false, 16, 0..2),
            (10, 2 * size - 1, true, 16, 0..1),
            (10, 3 * size, false, 15, 0..2),
            (13, 1, true, 16, 1..2),
            (13, 1, false, 16, 0..0),
            (13, 3 * size, true, 13, 0..0),
        ] {
            let request = ReadRequest {
                offset,
                max_bytes: max_bytes.try_into().unwrap(),
                min_one_batch,
                limit,
                form: ReadForm::Bytes,
                id: ReadId(0),
            };
            let slice = select(&bytes, &request);
            if expected.is_empty() {
                assert_eq!(slice, FetchSlice::empty(offset), "{request:?}");
                continue;
            }
            let offsets = [expected.start, expected.end].map(|at| [10, 12, 14, 16][at]);
            assert_eq!(
                [slice.base_offset, slice.next_offset],
                offsets,
                "{request:?}"
            );
            let [Part::Bytes(part)] = &slice.parts[..] else {
                panic!("{slice:?}");
            };
            assert_eq!(part[..], bytes[expected.start * size..expected.end * size]);
            let pins_buffer = bytes.as_ptr_range().contains(&part.as_ptr());
            assert_eq!(pins_buffer, expected.len() > 1, "{request:?}");
        }
    }

    #[test]
    fn search_finds_the_first_record_that_has_reached_both_bounds() {
        let bytes = three_batches();
        for (time, start, expected) in [
            (110, 0, Some(11)),
            (111, 0, Some(12)),
            (0, 13, Some(13)),
            (151, 0, None),
            (0, 16, None),
        ] {
            let found = search(&bytes, time, start).unwrap();
            assert_eq!(found.map(|it| it.offset), expected, "{time} {start}");
        }
    }

    #[test]
    fn only_intact_batches_without_a_gap_are_verified() {
        let bytes = three_batches();
        let size = bytes.len() / 3;
        assert_eq!(verified_end(&bytes, 10), Some(16));
        assert_eq!(verified_end(&bytes, 9), None);
        let mut flipped = bytes.to_vec();
        flipped[2 * size - 1] ^= 1;
        let with_gap = [&bytes[..size], &bytes[2 * size..]].concat();
        for invalid in [flipped, with_gap, bytes[..size + 1].to_vec(), Vec::new()] {
            assert_eq!(verified_end(&invalid, 10), None);
        }
    }

    #[test]
    fn fillers_span_exactly_their_offsets_however_many() {
        for end in [6, 1 << 32] {
            assert_eq!(verified_end(&fillers(Epoch(1), 5..end), 5), Some(end));
        }
    }
}
