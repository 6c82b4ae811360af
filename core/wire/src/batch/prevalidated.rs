//! The expensive half of validation, which needs neither a topic's settings nor the time, and so can run on any thread.

use std::borrow::Cow;

use bytes::Bytes;

use super::{
    Batch, CompressionType, ProduceRules, TimestampType, Validator,
    codec::Framing,
    header::NO_TIMESTAMP,
    pace::finish,
    record::Records,
    validate::{check_envelope, check_header, is_out_of_range, only_batch},
};

/// A batch that is well formed and needs no re-encoding.
#[derive(Clone, Debug)]
pub struct Prevalidated {
    batch: Batch,
    codec: CompressionType,
    decompressed: usize,
    /// The extremes of the timestamps that are set.
    timestamps: Option<(i64, i64)>,
    has_null_key: bool,
}

impl Validator {
    /// Returns `None` for anything but a flawless batch. Takes the decompressed size out of `budget` either way.
    pub fn prevalidate(&mut self, records: &Bytes, budget: &mut usize) -> Option<Prevalidated> {
        let rules = ProduceRules {
            max_message_bytes: usize::MAX,
            unpacked_bytes_max: (*budget).min(super::large::SMALL_BYTES_MAX),
            ..ProduceRules::default()
        };
        let bytes = only_batch(records, &rules).ok()?;
        let codec = check_header(check_envelope(&bytes, &rules).ok()?).ok()?;
        let batch = Batch::split(&bytes)?;
        if codec == CompressionType::None {
            return summarize(batch, codec, None);
        }
        let mut decompressed = 0;
        let framing = finish(self.decompress(&batch, codec, &rules, &mut decompressed));
        *budget = budget.saturating_sub(decompressed);
        let result = match framing {
            Ok(Framing::Standard) => summarize(batch, codec, Some(self.decompressor.output())),
            _ => None,
        };
        self.decompressor.shrink();
        result
    }
}

fn summarize(
    batch: Batch,
    codec: CompressionType,
    decompressed: Option<&[u8]>,
) -> Option<Prevalidated> {
    let data = decompressed.unwrap_or_else(|| batch.body());
    let header = batch.header();
    let (mut timestamps, mut has_null_key) = (None, false);
    let records = Records::decompressed(header, Cow::Borrowed(data));
    let mut records = records.iter();
    for (index, record) in (0..).zip(&mut records) {
        let record = record.ok().filter(|record| record.offset == index)?;
        has_null_key |= record.key.is_none();
        if record.timestamp != NO_TIMESTAMP {
            let (min, max) = timestamps.unwrap_or((i64::MAX, i64::MIN));
            timestamps = Some((record.timestamp.min(min), record.timestamp.max(max)));
        }
    }
    let is_flawless = !records.saw_irregular()
        && header.attributes().timestamp_type() == TimestampType::CreateTime
        && timestamps.is_none_or(|(min, _)| min >= 0);
    is_flawless.then_some(Prevalidated {
        batch,
        codec,
        decompressed: decompressed.map_or(0, <[u8]>::len),
        timestamps,
        has_null_key,
    })
}

impl Prevalidated {
    /// Returns what [`Validator::validate`] would, if that is this batch. Otherwise the caller must validate in full.
    pub fn accept(
        &self,
        rules: &ProduceRules,
        now_ms: i64,
        decompressed: &mut usize,
    ) -> Option<Batch> {
        let is_stamped = rules.timestamp_type == TimestampType::LogAppendTime;
        // Without negative values nothing wraps, so the extremes decide for all records.
        let is_in_range = |timestamp| now_ms >= 0 && !is_out_of_range(timestamp, rules, now_ms);
        let is_valid = (rules.zstd_allowed || self.codec != CompressionType::Zstd)
            && self.batch.size() <= rules.max_message_bytes.min(rules.segment_bytes)
            && self.decompressed < rules.decompression_limit(*decompressed)
            && rules.compression.is_none_or(|to| to.codec() == self.codec)
            && !(rules.compacted && self.has_null_key)
            && (is_stamped
                || self
                    .timestamps
                    .is_none_or(|(min, max)| is_in_range(min) && is_in_range(max)));
        is_valid.then(|| {
            *decompressed += self.decompressed;
            let max = self.timestamps.map_or(NO_TIMESTAMP, |(_, max)| max);
            let mut batch = self.batch.clone();
            batch.restamp(rules.timestamp_type, if is_stamped { now_ms } else { max });
            batch
        })
    }
}
