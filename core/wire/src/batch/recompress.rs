//! Rewriting a batch with another codec, for topics whose `compression.type` is not `producer`.

use super::builder::{BatchBuilder, BuildError, NewRecord, ProducerState};
use super::codec::Compression;
use super::header::{BatchHeader, TimestampType};
use super::pace::{Pace, finish, pause};
use super::record::{OpenError, RecordFault, Records};
use super::stored::Batch;

/// Why a batch cannot be rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecompressError {
    /// The records cannot be decompressed.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A record cannot be parsed.
    #[error("record {index}: {fault}")]
    Record {
        /// The record's index in the batch.
        index: i32,
        /// The parse error.
        fault: RecordFault,
    },
    /// A record cannot be re-encoded.
    #[error("record {index}: {error}")]
    Build {
        /// The record's index in the batch.
        index: i32,
        /// The builder's error.
        error: BuildError,
    },
}

/// Rewrites a batch with the given codec, decompressing at most `bytes_max` bytes.
///
/// Preserves offsets, timestamps, record headers, producer fields and the leader epoch. As in Kafka, records are renumbered if the
/// header declares consecutive offsets, and the delete horizon is lost: only the cleaner sets it, and the cleaner does not call
/// this.
///
/// Returns an uncompressed control batch, or a batch that already has the codec, unchanged.
pub fn recompress(
    batch: &Batch,
    to: Compression,
    bytes_max: usize,
) -> Result<Batch, RecompressError> {
    let header = batch.header();
    let append_time = match header.attributes().timestamp_type() {
        TimestampType::CreateTime => None,
        TimestampType::LogAppendTime => Some(header.max_timestamp()),
    };
    if keeps_codec(header, to) {
        return Ok(batch.clone());
    }
    let records = Records::from_parts(header, batch.body(), bytes_max)?;
    finish(rebuild(batch, &records, to, append_time))
}

pub(super) fn keeps_codec(header: BatchHeader<'_>, to: Compression) -> bool {
    let attributes = header.attributes();
    let is_plain_control = attributes.is_control() && attributes.codec_id() == 0;
    attributes.codec() == Some(to.codec()) || is_plain_control
}

/// Re-encodes all records, with the log append time if one is given.
pub(super) async fn rebuild(
    batch: &Batch,
    records: &Records<'_>,
    to: Compression,
    append_time: Option<i64>,
) -> Result<Batch, RecompressError> {
    let header = batch.header();
    let attributes = header.attributes();
    let mut builder = BatchBuilder::new(to)
        .base_offset(header.base_offset())
        .leader_epoch(header.partition_leader_epoch())
        .producer(ProducerState {
            producer_id: header.producer_id(),
            producer_epoch: header.producer_epoch(),
            base_sequence: header.base_sequence(),
        })
        .transactional(attributes.is_transactional())
        .control(attributes.is_control());
    if let Some(now_ms) = append_time {
        builder = builder.log_append_time(now_ms);
    }
    let has_no_gaps = i64::from(header.last_offset_delta()) + 1 == i64::from(header.count());
    let mut pace = Pace::default();
    for (index, record) in (0..).zip(records) {
        let record = record.map_err(|fault| RecompressError::Record { index, fault })?;
        let start = builder.size();
        let new = NewRecord::new(record.timestamp, record.key, record.value);
        let delta = if has_no_gaps {
            index
        } else {
            delta_of(header, record.offset)
                .map_err(|error| RecompressError::Build { index, error })?
        };
        builder
            .append_with(delta, &new, (record.headers.len(), record.headers))
            .map_err(|error| RecompressError::Build { index, error })?;
        if pace.is_due(builder.size() - start + 4 * record.work()) {
            pause().await;
        }
    }
    let index = header.count();
    let failed = |error| RecompressError::Build { index, error };
    builder
        .extend_to(header.last_offset_delta())
        .map_err(failed)?;
    builder.build_in_slices().await.map_err(failed)
}

fn delta_of(header: BatchHeader<'_>, offset: i64) -> Result<i32, BuildError> {
    i32::try_from(offset - header.base_offset()).map_err(|_| BuildError::TooLarge)
}
