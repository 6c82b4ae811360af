//! Rewrites a stored batch for compaction. Its offset range and leader epoch never change.

use std::ops::Range;

use bytes::Bytes;

use super::{
    Attributes, Batch, BatchHeader, Compression, CompressionType, NO_TIMESTAMP, Record, compress,
    header::{
        ATTRIBUTES_AT, BASE_TIMESTAMP_AT, COUNT_AT, LAST_OFFSET_DELTA_AT, MAX_TIMESTAMP_AT,
        PRODUCER_ID_AT,
    },
    record::write_record,
};
use crate::ids::Offset;

impl Batch {
    /// Returns the batch with only `records`, in its own codec; `None` if there are none or they cannot be encoded.
    ///
    /// A delete horizon takes the place of the base timestamp (KIP-534).
    pub fn retaining<'r>(
        header: BatchHeader<'_>,
        records: impl Iterator<Item = Record<'r>>,
        delete_horizon: Option<i64>,
    ) -> Option<Self> {
        let (mut base_timestamp, mut max_timestamp) = (delete_horizon, NO_TIMESTAMP);
        let mut body: Vec<u8> = Vec::with_capacity(header.total_size());
        let mut count: i32 = 0;
        for record in records {
            let offset_delta = i32::try_from(record.offset - header.base_offset()).ok()?;
            let time_delta = record
                .timestamp
                .wrapping_sub(*base_timestamp.get_or_insert(record.timestamp));
            write_record(
                &mut body,
                offset_delta,
                time_delta,
                record.key,
                record.value,
                (record.headers.len(), record.headers),
            )?;
            max_timestamp = max_timestamp.max(record.timestamp);
            count += 1;
        }
        let attributes = header
            .attributes()
            .with_delete_horizon(delete_horizon.is_some());
        let body = compress(Compression::of(attributes.codec()?), &body).ok()?;
        let mut head = *header.bytes();
        put(&mut head, ATTRIBUTES_AT, &attributes.bits().to_be_bytes());
        put(
            &mut head,
            BASE_TIMESTAMP_AT,
            &base_timestamp.filter(|_| count > 0)?.to_be_bytes(),
        );
        put(&mut head, MAX_TIMESTAMP_AT, &max_timestamp.to_be_bytes());
        put(&mut head, COUNT_AT, &count.to_be_bytes());
        Self::from_parts(head, Bytes::new()).with_body(body.into())
    }

    /// Returns the batch without records. It has no timestamps either, so a lookup by time never stops at it.
    pub fn emptied(header: BatchHeader<'_>, keeps_producer: bool) -> Self {
        let attributes = Attributes::with_codec(CompressionType::None)
            .with_transactional(keeps_producer && header.attributes().is_transactional());
        let mut head = *header.bytes();
        put(&mut head, ATTRIBUTES_AT, &attributes.bits().to_be_bytes());
        // Both timestamps and the three producer fields are adjacent, and -1 means "none" in each.
        let unset_end = if keeps_producer {
            PRODUCER_ID_AT
        } else {
            COUNT_AT
        };
        head[BASE_TIMESTAMP_AT..unset_end].fill(0xff);
        head[COUNT_AT..].fill(0);
        Self::from_parts(head, Bytes::new())
            .with_body(Bytes::new())
            .expect("an empty body fits")
    }

    /// Returns an empty batch over `offsets`, in the leader epoch of `header`; `None` if no batch can span them.
    pub fn filler(header: BatchHeader<'_>, offsets: Range<Offset>) -> Option<Self> {
        let delta = i32::try_from(offsets.end - offsets.start - 1)
            .ok()
            .filter(|delta| *delta >= 0)?;
        let mut head = *header.bytes();
        put(&mut head, 0, &offsets.start.to_be_bytes());
        put(&mut head, LAST_OFFSET_DELTA_AT, &delta.to_be_bytes());
        Some(Self::emptied(BatchHeader::trusted(&head), false))
    }
}

fn put(head: &mut [u8], at: usize, field: &[u8]) {
    head[at..at + field.len()].copy_from_slice(field);
}
