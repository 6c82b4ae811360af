//! Parses stored batches and checks that their offsets and leader epochs are in order.

use crate::{
    batch::{BatchHeader, HEADER_SIZE, TimestampType},
    ids::{Epoch, Offset},
};

/// The size of a batch header.
pub const HEADER_BYTES: usize = HEADER_SIZE;

pub(super) const HEADER_LEN: u32 = 61;
const CRC_POSITION: usize = 17;
const ATTRIBUTES_POSITION: usize = 21;

/// The header fields that the log uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchMetadata {
    /// Offset of the first record.
    pub(super) base: Offset,
    /// Offset of the last record.
    pub(super) last: Offset,
    /// The size in bytes, including the header.
    pub(super) size: u32,
    /// The partition leader epoch.
    pub(super) epoch: Epoch,
    pub(super) max_timestamp: i64,
    pub(super) log_append_time: bool,
}

impl BatchMetadata {
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let header = BatchHeader::read(bytes).ok()?;
        let (base, delta) = (header.base_offset(), header.last_offset_delta());
        let last = header.last_offset()?;
        let is_valid = base >= 0 && delta >= 0 && last < i64::MAX;
        let size = u32::try_from(header.total_size()).ok()?;
        is_valid.then(|| Self {
            base,
            last,
            size,
            epoch: header.partition_leader_epoch(),
            max_timestamp: header.max_timestamp(),
            log_append_time: header.attributes().timestamp_type() == TimestampType::LogAppendTime,
        })
    }

    /// Returns the offset after the last record.
    pub(super) const fn next(&self) -> Offset {
        self.last.saturating_add(1)
    }
}

pub(super) fn is_crc_valid(batch: &[u8]) -> bool {
    let stored = batch
        .get(CRC_POSITION..)
        .and_then(|rest| rest.first_chunk::<4>())
        .map(|crc| u32::from_be_bytes(*crc));
    let computed = batch.get(ATTRIBUTES_POSITION..).map(crc32c::crc32c);
    stored.is_some() && stored == computed
}

/// The result of parsing one batch from a chunk of a `.log` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parsed {
    /// A batch that the file has room for. Its CRC is not verified.
    Batch(BatchMetadata),
    /// The chunk ends before the batch does, and the file is long enough to contain the rest.
    Incomplete {
        /// The minimum number of bytes to read from this position.
        need: u32,
    },
    /// An invalid header, or a batch that extends past the end of the file.
    Invalid,
}

/// Parses the first batch of `bytes`. The file has `file_left` bytes from this position.
pub(super) fn parse_batch(bytes: &[u8], file_left: u64) -> Parsed {
    match parse_header(bytes, file_left) {
        Parsed::Batch(facts) if facts.size as usize > bytes.len() => {
            Parsed::Incomplete { need: facts.size }
        }
        parsed => parsed,
    }
}

/// As [`parse_batch`], but the header is enough.
pub(super) fn parse_header(bytes: &[u8], file_left: u64) -> Parsed {
    if bytes.len() < HEADER_BYTES && u64::from(HEADER_LEN) <= file_left {
        return Parsed::Incomplete { need: HEADER_LEN };
    }
    let facts = BatchMetadata::read(bytes).filter(|facts| u64::from(facts.size) <= file_left);
    facts.map_or(Parsed::Invalid, Parsed::Batch)
}

/// The offsets and leader epoch that the next batch must have.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchOrder {
    /// The expected base offset, if known.
    next: Option<Offset>,
    /// The expected last offset, if the position came from an index entry.
    last: Option<Offset>,
    epoch: Epoch,
    allows_gaps: bool,
}

impl BatchOrder {
    /// Expects a batch with base offset `next`, or a higher one if `allows_gaps`.
    pub(super) const fn at(next: Offset, allows_gaps: bool) -> Self {
        Self {
            next: Some(next),
            last: None,
            epoch: Epoch(-1),
            allows_gaps,
        }
    }

    /// Expects a batch with last offset `last`, taken from an index entry.
    pub(super) const fn ending(last: Offset, allows_gaps: bool) -> Self {
        Self {
            next: None,
            last: Some(last),
            epoch: Epoch(-1),
            allows_gaps,
        }
    }

    /// Expects the first batch of the next segment.
    pub(super) const fn skip_to(&mut self, base: Offset) {
        self.next = Some(base);
    }

    pub(super) const fn next(&self) -> Option<Offset> {
        self.next
    }

    /// Returns the start of the offset gap before `batch`. Such a batch may have a corrupt base offset, which only the batch
    /// after it can show.
    pub(super) fn gap_before(&self, batch: &BatchMetadata) -> Option<Offset> {
        self.next
            .filter(|next| self.allows_gaps && *next < batch.base)
    }

    /// As [`parse_batch`], but a batch after a gap is incomplete without the next header.
    pub(super) fn parse(&self, bytes: &[u8], file_left: u64) -> Parsed {
        let parsed = parse_batch(bytes, file_left);
        if let Parsed::Batch(batch) = &parsed
            && self.gap_before(batch).is_some()
        {
            let need = batch.size.saturating_add(HEADER_LEN);
            if bytes.len() < need as usize && u64::from(need) <= file_left {
                return Parsed::Incomplete { need };
            }
        }
        parsed
    }

    /// Advances past `batch`; returns false if its offsets or leader epoch are out of order.
    pub(super) fn accept(&mut self, batch: &BatchMetadata) -> bool {
        let base_matches = self
            .next
            .is_none_or(|next| batch.base == next || (self.allows_gaps && batch.base > next));
        let last_matches = self.last.is_none_or(|last| batch.last == last);
        if !base_matches || !last_matches || batch.epoch < self.epoch {
            return false;
        }
        self.next = Some(batch.next());
        self.last = None;
        self.epoch = batch.epoch;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_must_match_its_index_entry_and_not_go_back_in_epochs() {
        let batch = |offset, epoch| BatchMetadata {
            base: offset,
            last: offset,
            size: HEADER_LEN,
            epoch: Epoch(epoch),
            max_timestamp: 0,
            log_append_time: false,
        };
        let mut order = BatchOrder::ending(5, false);
        assert!(!order.accept(&batch(4, 3)) && order.accept(&batch(5, 3)));
        assert!(!order.accept(&batch(6, 2)) && order.accept(&batch(6, 3)));
    }

    #[test]
    fn batch_with_the_producers_time_is_told_from_one_that_a_broker_stamped() {
        let mut builder = crate::batch::BatchBuilder::new(crate::batch::Compression::None);
        builder
            .append(&crate::batch::NewRecord::new(5, None, None))
            .unwrap();
        let mut bytes = builder.build().unwrap().to_vec();
        assert!(!BatchMetadata::read(&bytes).unwrap().log_append_time);
        bytes[22] |= 1 << 3;
        assert!(BatchMetadata::read(&bytes).unwrap().log_append_time);
    }

    fn stored(base: Offset, last_offset_delta: i32) -> Vec<u8> {
        let mut bytes = crate::log::sequenced_batch(1, 0, 0, 1).to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[12..16].fill(0);
        bytes[23..27].copy_from_slice(&last_offset_delta.to_be_bytes());
        bytes
    }

    #[test]
    fn header_is_valid_only_with_ascending_offsets_that_have_a_successor() {
        for (base, delta, is_valid) in [
            (0, 0, true),
            (-1, 1, false),
            (5, -1, false),
            (i64::MAX - 2, 1, true),
            (i64::MAX - 1, 1, false),
        ] {
            let header = BatchMetadata::read(&stored(base, delta));
            assert_eq!(header.is_some(), is_valid, "{base} {delta}");
        }
        assert!(!is_crc_valid(&[]));
    }

    #[test]
    fn batch_may_skip_offsets_only_with_gaps_and_never_repeat_them() {
        for (base, allows_gaps, is_accepted, gap) in [
            (4, true, false, None),
            (5, true, true, None),
            (6, true, true, Some(5)),
            (6, false, false, None),
        ] {
            let mut order = BatchOrder::at(0, allows_gaps);
            order.skip_to(5);
            let batch = BatchMetadata::read(&stored(base, 0)).unwrap();
            assert_eq!(order.gap_before(&batch), gap, "{base}");
            assert_eq!(order.accept(&batch), is_accepted, "{base}");
        }
    }

    #[test]
    fn batch_after_a_gap_needs_the_next_header_if_the_file_has_one() {
        let (order, bytes) = (BatchOrder::at(5, true), stored(6, 0));
        let need = BatchMetadata::read(&bytes).unwrap().size + HEADER_LEN;
        assert_eq!(
            order.parse(&bytes, need.into()),
            Parsed::Incomplete { need }
        );
        for (bytes, file_left) in [
            (bytes.repeat(2), 1000),
            (bytes, need - 1),
            (stored(5, 0), need),
        ] {
            assert!(matches!(
                order.parse(&bytes, file_left.into()),
                Parsed::Batch(_)
            ));
        }
    }
}
