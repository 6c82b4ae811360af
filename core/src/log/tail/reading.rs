//! Serves reads from the batches in memory, which need no second verification.

use bytes::{Bytes, BytesMut};

use super::{Batch, COPIED_BELOW, Tail};
use crate::{
    log::{FetchSlice, ReadForm, ReadRequest, scan::HEADER_LEN},
    storage::Part,
};

impl Tail {
    /// Returns `None` if the first batch is not here, if the result would exceed `bytes_max`, or if the reader needs more than
    /// the batches as they are.
    pub(in crate::log) fn read(&self, request: &ReadRequest, bytes_max: u32) -> Option<FetchSlice> {
        let batches = self.batches_from(request.offset);
        let first = batches.clone().next()?.span;
        let (has_listing, hides_empty_batches) = match request.form {
            ReadForm::Bytes => (false, false),
            ReadForm::Range(options) => (options.listing.is_some(), options.hides_empty_batches),
        };
        if first.base > request.offset || has_listing {
            return None;
        }

        let (mut slice, mut count) = (FetchSlice::empty(request.offset), 0);
        for Batch { span, .. } in batches.clone() {
            let size = slice.size + span.size as usize;
            let fits = size <= request.max_bytes as usize || (count == 0 && request.min_one_batch);
            if !fits || span.next > request.limit || span.segment != first.segment {
                break;
            }
            if size > bytes_max as usize || (hides_empty_batches && span.size == HEADER_LEN) {
                return None;
            }
            (slice.base_offset, slice.next_offset, slice.size) = (first.base, span.next, size);
            count += 1;
        }

        if count > 0 {
            // Each part costs more to send than a few bytes cost to copy.
            let is_joined = request.form == ReadForm::Bytes || slice.size < count * COPIED_BELOW;
            slice.parts = match is_joined {
                true => vec![Part::Bytes(join(batches.take(count), slice.size))],
                false => batches.take(count).flat_map(parts).collect(),
            };
        }
        Some(slice)
    }
}

impl Batch {
    pub(in crate::log) fn to_bytes(&self) -> Bytes {
        join(std::iter::once(self), self.span.size as usize)
    }
}

fn join<'a>(batches: impl Iterator<Item = &'a Batch>, size: usize) -> Bytes {
    let mut bytes = BytesMut::with_capacity(size);
    for batch in batches {
        bytes.extend_from_slice(batch.data.head.as_slice());
        bytes.extend_from_slice(&batch.data.body);
    }
    bytes.freeze()
}

fn parts(batch: &Batch) -> [Part; 2] {
    let head = Bytes::copy_from_slice(batch.data.head.as_slice());
    [head, batch.data.body.clone()].map(Part::Bytes)
}
