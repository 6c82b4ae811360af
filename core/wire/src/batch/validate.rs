//! Validation of a produced batch: header, compression framing and every record.

use std::borrow::Cow;

use bytes::Bytes;

use super::builder::BuildError;
use super::codec::{CodecError, Compression, Decompressor, Framing, compress_in_slices};
use super::error::{BatchError, REJECTED_RECORDS_MAX, RejectReason, RejectedRecord};
use super::header::{
    ATTRIBUTES_AT, Attributes, BatchHeader, CompressionType, HeaderFault, LENGTH_AT, LOG_OVERHEAD,
    MAGIC_AT, MAGIC_V2, NO_TIMESTAMP, TimestampType,
};
use super::pace::{COMPRESSION_COST, Pace, finish, pause};
use super::recompress::{RecompressError, keeps_codec, rebuild};
use super::record::{OpenError, Record, Records};
use super::scan::checksum;
use super::stored::Batch;

/// Validation settings, from the topic config and the request version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceRules {
    /// Whether the request may carry Zstandard: Produce version 7 and later (KIP-110).
    pub zstd_allowed: bool,
    /// `max.message.bytes`: the largest batch with its header, as sent and as stored.
    pub max_message_bytes: usize,
    /// `segment.bytes`: a batch must fit into one segment.
    pub segment_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// Whether `cleanup.policy` contains `compact`: every record needs a key.
    pub compacted: bool,
    /// `compression.type` with its level; `None` stands for `producer`.
    pub compression: Option<Compression>,
    /// Whether wrong offset deltas in an uncompressed batch are rejected instead of renumbered.
    pub deep_check: bool,
    /// The maximum decompressed size of a batch.
    pub unpacked_bytes_max: usize,
}

impl ProduceRules {
    /// Returns the limit for a batch whose request has already decompressed some bytes.
    pub(super) fn decompression_limit(&self, decompressed: usize) -> usize {
        let budget = self.unpacked_bytes_max.saturating_mul(2);
        self.unpacked_bytes_max
            .min(budget.saturating_sub(decompressed))
    }
}

impl Default for ProduceRules {
    /// Kafka's defaults; decompression is limited to 100 times the maximum message size.
    fn default() -> Self {
        Self {
            zstd_allowed: true,
            max_message_bytes: 1_048_588,
            segment_bytes: 1_073_741_824,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compacted: false,
            compression: None,
            deep_check: false,
            unpacked_bytes_max: 104_858_800,
        }
    }
}

/// Validates one partition's records and applies the topic's timestamp type and codec. The offset and leader epoch are assigned
/// later.
///
/// `None` means null records. As in Kafka, a truncated batch after the first is dropped. Checks run in Kafka's order, so a batch
/// with several faults gets the same error.
///
/// `decompressed` accumulates the request's decompressed bytes. The total is limited to twice the per-batch limit; otherwise a small
/// request could keep the broker busy for minutes.
pub fn validate_produce(
    records: Option<&Bytes>,
    rules: &ProduceRules,
    now_ms: i64,
    decompressed: &mut usize,
) -> Result<Batch, BatchError> {
    Validator::default().validate(records, rules, now_ms, decompressed)
}

/// Validates produced batches. Once its buffers are warm, a batch that is stored as sent allocates nothing.
#[derive(Debug, Default)]
pub struct Validator {
    pub(super) decompressor: Decompressor,
    work: usize,
}

impl Validator {
    /// Does the same as [`validate_produce`], reusing this validator's buffers.
    pub fn validate(
        &mut self,
        records: Option<&Bytes>,
        rules: &ProduceRules,
        now_ms: i64,
        decompressed: &mut usize,
    ) -> Result<Batch, BatchError> {
        finish(self.run(records, rules, now_ms, decompressed))
    }

    pub(super) async fn run(
        &mut self,
        records: Option<&Bytes>,
        rules: &ProduceRules,
        now_ms: i64,
        decompressed: &mut usize,
    ) -> Result<Batch, BatchError> {
        let bytes = only_batch(records.ok_or(BatchError::NoBatch)?, rules)?;
        let codec = check_header(check_envelope(&bytes, rules)?)?;
        let batch = Batch::split(&bytes).ok_or(BatchError::NoBatch)?;
        let result = match self.decompress(&batch, codec, rules, decompressed).await {
            Ok(framing) => {
                self.check_records(batch, codec, framing, rules, now_ms)
                    .await
            }
            Err(error) => Err(error),
        };
        self.decompressor.shrink();
        let batch = result?;
        check_size(batch.size(), rules.max_message_bytes)?;
        if batch.size() > rules.segment_bytes {
            return Err(BatchError::LargerThanSegment {
                size: batch.size(),
                max: rules.segment_bytes,
            });
        }
        Ok(batch)
    }

    /// Returns the codec work since the last call, in bytes decompressed; a rewritten byte counts as eight.
    pub fn take_work(&mut self) -> u64 {
        u64::try_from(std::mem::take(&mut self.work)).unwrap_or(u64::MAX)
    }

    /// Decompresses within the remaining budget of the request, and charges it.
    pub(super) async fn decompress(
        &mut self,
        batch: &Batch,
        codec: CompressionType,
        rules: &ProduceRules,
        decompressed: &mut usize,
    ) -> Result<Framing, BatchError> {
        if codec == CompressionType::None {
            return Ok(Framing::Standard);
        }
        let budget = rules.unpacked_bytes_max.saturating_mul(2);
        let limit = rules.decompression_limit(*decompressed);
        if limit == 0 {
            return Err(CodecError::OutputLimit { limit: budget }.into());
        }
        let result = self.decompressor.run(codec, batch.body(), limit).await;
        let size = match result {
            Err(CodecError::OutputLimit { .. }) => limit,
            _ => self.decompressor.output().len(),
        };
        *decompressed = decompressed.saturating_add(size);
        self.work = self.work.saturating_add(size);
        match result? {
            Framing::Unsupported => Err(CodecError::Corrupt { codec }.into()),
            framing => Ok(framing),
        }
    }

    /// Checks every record and returns the batch in the form in which it is stored.
    async fn check_records(
        &mut self,
        mut batch: Batch,
        codec: CompressionType,
        framing: Framing,
        rules: &ProduceRules,
        now_ms: i64,
    ) -> Result<Batch, BatchError> {
        let data: &[u8] = match codec {
            CompressionType::None => batch.body(),
            _ => self.decompressor.output(),
        };
        let records = Records::decompressed(batch.header(), Cow::Borrowed(data));
        let mut walked = walk(batch.header(), &records, rules, now_ms).await?;
        let append_time = (rules.timestamp_type == TimestampType::LogAppendTime).then_some(now_ms);
        let target = rules.compression.unwrap_or_else(|| Compression::of(codec));
        let rewrite_cost = data.len().saturating_mul(COMPRESSION_COST);
        if target.codec() != codec || walked.is_irregular {
            self.work = self.work.saturating_add(rewrite_cost);
            return Ok(rebuild(&batch, &records, target, append_time).await?);
        }
        // Clearing a client's flag uncovers the records' own timestamps, which Kafka does not check.
        if let Some(records) = records.without_append_time() {
            walked.max_timestamp = largest_timestamp(&records).await;
        }
        let body = match framing {
            Framing::Standard => None,
            Framing::Padded { len } => Some(batch.body().slice(..len)),
            Framing::Irregular | Framing::Unsupported => {
                self.work = self.work.saturating_add(rewrite_cost);
                Some(compress_in_slices(target, data).await?.into())
            }
        };
        if let Some(body) = body {
            batch = batch.with_body(body).ok_or(BatchError::FormatLimit)?;
        }
        batch.restamp(
            rules.timestamp_type,
            append_time.unwrap_or(walked.max_timestamp),
        );
        Ok(batch)
    }
}

/// Validates each record's bounds, offset delta, key and timestamp. Returns the max timestamp, which the header must carry.
pub fn deep_check(batch: &Batch, rules: &ProduceRules, now_ms: i64) -> Result<i64, BatchError> {
    let rules = ProduceRules {
        deep_check: true,
        ..*rules
    };
    let records = Records::from_parts(batch.header(), batch.body(), rules.unpacked_bytes_max)?;
    Ok(finish(walk(batch.header(), &records, &rules, now_ms))?.max_timestamp)
}

/// Finds the single batch, with Kafka's view of where batches end.
pub(super) fn only_batch(records: &Bytes, rules: &ProduceRules) -> Result<Bytes, BatchError> {
    let (size, magic) = next_batch(records)?.ok_or(BatchError::NoBatch)?;
    if magic != MAGIC_V2 {
        return Err(BatchError::OldMagic { magic });
    }
    let bytes = records.slice(..size);
    let is_zstd = attributes(&bytes).codec() == Some(CompressionType::Zstd);
    if is_zstd && !rules.zstd_allowed {
        return Err(BatchError::ZstdNotAllowed);
    }
    match next_batch(&records[size..])? {
        None => Ok(bytes),
        Some(_) => Err(BatchError::MultipleBatches),
    }
}

/// Reads size and magic of a complete batch; `None` when the bytes end inside it. The smallest
/// length is that of format 0, because the magic is known only later.
fn next_batch(bytes: &[u8]) -> Result<Option<(usize, i8)>, HeaderFault> {
    const MIN_LENGTH_V0: i32 = 14;
    let Some(length) = bytes.get(LENGTH_AT..).and_then(<[u8]>::first_chunk::<4>) else {
        return Ok(None);
    };
    let length = i32::from_be_bytes(*length);
    let size = usize::try_from(length)
        .ok()
        .filter(|_| length >= MIN_LENGTH_V0)
        .ok_or(HeaderFault::Length { length })?
        .saturating_add(LOG_OVERHEAD);
    let Some(magic) = bytes.get(MAGIC_AT) else {
        return Ok(None);
    };
    let magic = i8::from_be_bytes([*magic]);
    if !(0..=MAGIC_V2).contains(&magic) {
        return Err(HeaderFault::Magic { magic });
    }
    Ok((bytes.len() >= size).then_some((size, magic)))
}

/// Reads the attributes of a batch that may be too small to have a whole header.
fn attributes(bytes: &[u8]) -> Attributes {
    let bits = bytes
        .get(ATTRIBUTES_AT..)
        .and_then(<[u8]>::first_chunk::<2>);
    Attributes::from_bits(bits.map_or(0, |bits| i16::from_be_bytes(*bits)))
}

/// Base offset, size and checksum.
pub(super) fn check_envelope<'a>(
    bytes: &'a Bytes,
    rules: &ProduceRules,
) -> Result<BatchHeader<'a>, BatchError> {
    let base_offset = bytes.first_chunk::<8>().map(|b| i64::from_be_bytes(*b));
    if let Some(base_offset) = base_offset.filter(|offset| *offset != 0) {
        return Err(BatchError::BaseOffset { base_offset });
    }
    check_size(bytes.len(), rules.max_message_bytes)?;
    let header = BatchHeader::read(bytes)?;
    let (stored, computed) = (header.crc(), checksum(bytes));
    if stored != computed {
        return Err(BatchError::Crc { stored, computed });
    }
    Ok(header)
}

fn check_size(size: usize, max: usize) -> Result<(), BatchError> {
    if size > max {
        return Err(BatchError::TooLarge { size, max });
    }
    Ok(())
}

/// Checks the header fields that do not depend on the topic.
pub(super) fn check_header(header: BatchHeader<'_>) -> Result<CompressionType, BatchError> {
    let attributes = header.attributes();
    let Some(codec) = attributes.codec() else {
        return Err(BatchError::UnknownCodec {
            id: attributes.codec_id(),
        });
    };
    let (delta, count) = (header.last_offset_delta(), header.count());
    if delta < 0 {
        return Err(BatchError::OffsetRange { delta });
    }
    if count <= 0 {
        return Err(BatchError::Count { count });
    }
    if count - 1 != delta {
        return Err(BatchError::CountMismatch { count, delta });
    }
    if attributes.is_control() {
        return Err(BatchError::ControlBatch);
    }
    if header.has_producer_id() && header.base_sequence() < 0 {
        return Err(BatchError::Sequence {
            sequence: header.base_sequence(),
        });
    }
    Ok(codec)
}

/// Uses Kafka's wrapping arithmetic, so that extreme timestamps get the same result.
pub(super) fn is_out_of_range(timestamp: i64, rules: &ProduceRules, now_ms: i64) -> bool {
    let age = now_ms.wrapping_sub(timestamp);
    timestamp != NO_TIMESTAMP
        && (age > rules.timestamp_before_max_ms
            || age.wrapping_neg() > rules.timestamp_after_max_ms)
}

/// The result of a pass over valid records.
struct Walked {
    max_timestamp: i64,
    /// Kafka would store the records, but clients would misread them: they must be re-encoded.
    is_irregular: bool,
}

async fn walk(
    header: BatchHeader<'_>,
    records: &Records<'_>,
    rules: &ProduceRules,
    now_ms: i64,
) -> Result<Walked, BatchError> {
    let stamped_by_client = header.attributes().timestamp_type() == TimestampType::LogAppendTime;
    // Kafka accepts wrong offset deltas unless a compressed batch keeps its codec.
    let is_plain = header.attributes().codec() == Some(CompressionType::None);
    let may_renumber = (is_plain && !rules.deep_check)
        || rules.compression.is_some_and(|to| !keeps_codec(header, to));
    let mut is_misnumbered = false;
    let mut records = records.iter();
    let mut max_timestamp = NO_TIMESTAMP;
    let mut errors = Vec::new();
    let mut pace = Pace::default();
    for (index, record) in (0..).zip(&mut records) {
        let record = record.map_err(|fault| BatchError::Malformed { index, fault })?;
        max_timestamp = max_timestamp.max(record.timestamp);
        let delta = record.offset.wrapping_sub(header.base_offset());
        is_misnumbered |= delta != i64::from(index);
        let reason = if !may_renumber && delta != i64::from(index) {
            Some(RejectReason::OffsetDelta { delta })
        } else {
            reject_reason(&record, rules, now_ms, stamped_by_client)
        };
        if let Some(reason) = reason {
            errors.push(RejectedRecord {
                batch_index: index,
                reason,
            });
            if errors.len() == REJECTED_RECORDS_MAX {
                break;
            }
        }
        let work = record.work();
        if pace.is_due(work) {
            pause().await;
        }
    }
    if errors.is_empty() {
        Ok(Walked {
            max_timestamp,
            is_irregular: is_misnumbered || records.saw_irregular(),
        })
    } else {
        Err(BatchError::Rejected { errors })
    }
}

async fn largest_timestamp(records: &Records<'_>) -> i64 {
    let mut largest = NO_TIMESTAMP;
    let mut pace = Pace::default();
    for record in records.iter().flatten() {
        largest = largest.max(record.timestamp);
        if pace.is_due(record.work()) {
            pause().await;
        }
    }
    largest
}

fn reject_reason(
    record: &Record<'_>,
    rules: &ProduceRules,
    now_ms: i64,
    stamped_by_client: bool,
) -> Option<RejectReason> {
    if rules.compacted && record.key.is_none() {
        return Some(RejectReason::MissingKey);
    }
    let timestamp = record.timestamp;
    if rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
        // A client's `LogAppendTime` flag is accepted here, and cleared.
        return is_out_of_range(timestamp, rules, now_ms).then(|| {
            RejectReason::TimestampOutOfRange {
                timestamp,
                min: now_ms.saturating_sub(rules.timestamp_before_max_ms),
                max: now_ms.saturating_add(rules.timestamp_after_max_ms),
            }
        });
    }
    stamped_by_client.then_some(RejectReason::LogAppendTime)
}

impl From<OpenError> for BatchError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::UnknownCodec { id } => Self::UnknownCodec { id },
            OpenError::Incomplete => Self::NoBatch,
            OpenError::Codec(error) => Self::Codec(error),
        }
    }
}

impl From<RecompressError> for BatchError {
    fn from(error: RecompressError) -> Self {
        match error {
            RecompressError::Open(error) => error.into(),
            RecompressError::Record { index, fault } => Self::Malformed { index, fault },
            RecompressError::Build { index, error } => match error {
                BuildError::Codec(error) => Self::Codec(error),
                BuildError::NegativeTimestamp { timestamp } => Self::Rejected {
                    errors: vec![RejectedRecord {
                        batch_index: index,
                        reason: RejectReason::TimestampOutOfRange {
                            timestamp,
                            min: 0,
                            max: i64::MAX,
                        },
                    }],
                },
                BuildError::Empty => Self::Count { count: 0 },
                BuildError::OffsetOrder { .. } | BuildError::TooLarge => Self::FormatLimit,
            },
        }
    }
}
