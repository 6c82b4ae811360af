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
