//! Stores the largest timestamps of a long log's segments, so that a lookup by time after a restart need not open each of them.
//!
//! They are entries of `write-times`: the record's offset, a fingerprint of its segment in place of the leader epoch, and the
//! timestamp. A truncation or a compaction changes the fingerprint. A segment without a matching entry is read as in a short log.

use super::{
    Log, LogContext, memory_index::MaxTimestamp, segment::Indexes, write_times::LastRecord,
};
use crate::ids::Epoch;

/// Reading fewer segments costs less than rewriting the file after each roll.
const SEGMENTS_MIN: usize = 16;

impl Log {
    /// Returns the entries for the sealed segments whose indexes are durable, as far as their batches have confirmed them.
    pub(super) fn max_timestamp_entries(&self) -> impl Iterator<Item = (LastRecord, i64)> {
        let segments = self.segments();
        let is_wanted = self.integrity.stores_max_timestamps && segments.len() >= SEGMENTS_MIN;
        let sealed = if is_wanted { segments.len() - 1 } else { 0 };
        (0..sealed).filter_map(|at| {
            let segment = &segments[at];
            let is_certain =
                matches!(segment.indexes, Indexes::Files { .. }) && !segment.is_max_unconfirmed;
            let max = segment.max.filter(|max| is_certain && max.timestamp >= 0)?;
            Some(((max.offset, self.fingerprint(at)), max.timestamp))
        })
    }

    /// Call this once the log is open, and again if the file is read only afterwards.
    pub(super) fn restore_max_timestamps(&mut self, cx: &mut LogContext<'_>) {
        if !self.is_open() {
            return;
        }
        for at in 0..self.segments().len().saturating_sub(1) {
            let (segment, next) = (&self.segments()[at], &self.segments()[at + 1]);
            if segment.max.is_some() || !matches!(segment.indexes, Indexes::Files { .. }) {
                continue;
            }
            let stored = (self.write_times().within(segment.base..next.base))
                .find(|((_, fingerprint), _)| *fingerprint == self.fingerprint(at));
            if let Some(((offset, _), timestamp)) = stored {
                let segment = self.writer(cx).segments.at_mut(at);
                segment.max = Some(MaxTimestamp { timestamp, offset });
                segment.is_max_unconfirmed = false;
            }
        }
    }

    /// Hashes what identifies a segment's records. The result is below every leader epoch, so it matches no write time.
    fn fingerprint(&self, at: usize) -> Epoch {
        let (segment, (last, epoch)) = (&self.segments()[at], self.last_record(at));
        let fields = [segment.base, last, epoch.0.into(), segment.size.into()];
        let hash = crc32c::crc32c(fields.map(i64::to_be_bytes).as_flattened());
        Epoch(i32::MIN | (hash >> 2).cast_signed())
    }
}
