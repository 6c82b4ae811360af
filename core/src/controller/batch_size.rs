//! Measures metadata records and splits them into batches within the size limit.

use super::{
    decide::RECORDS_PER_REQUEST_MAX,
    records::{PartitionChangeV1, Record},
};
use crate::raft::BATCH_BYTES_MAX;

/// An upper bound on the batch header.
const BATCH_HEAD_BYTES: usize = 64;

/// An upper bound on the overhead per record.
const RECORD_HEAD_BYTES: usize = 32;

/// A record count and its encoded size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BatchSize {
    records: usize,
    bytes: usize,
}

impl BatchSize {
    /// Measures records. One that is too large by itself makes them too large for any batch.
    pub(super) fn of(records: &[Record]) -> Self {
        let bytes = records.iter().map(|record| {
            let size = record.encoded_size().unwrap_or(usize::MAX);
            size.saturating_add(RECORD_HEAD_BYTES)
        });
        Self {
            records: records.len(),
            bytes: bytes.fold(0, usize::saturating_add),
        }
    }

    pub(super) const fn plus(self, other: Self) -> Self {
        Self {
            records: self.records.saturating_add(other.records),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    pub(super) const fn fits(self) -> bool {
        self.records <= RECORDS_PER_REQUEST_MAX && self.bytes <= BATCH_BYTES_MAX - BATCH_HEAD_BYTES
    }
}

/// Counts the leading records of a decision that need not share a batch with the rest: those that clear ELRs before a config change.
///
/// Their number depends on the cluster and not on the request, and each is safe without the change.
pub(super) fn separable_prefix(records: &[Record]) -> usize {
    let clears_elr = |record: &&Record| {
        matches!(record, Record::PartitionChange(it) if *it == PartitionChangeV1 {
            elr: Some(Vec::new()),
            ..PartitionChangeV1::none(it.topic_id, it.partition_id)
        })
    };
    records.iter().take_while(clears_elr).count()
}

/// Returns whether one batch holds the records of a decision that must commit together.
pub(super) fn fits_one_batch(records: &[Record]) -> bool {
    BatchSize::of(&records[separable_prefix(records)..]).fits()
}

/// Splits records, in order, into as few batches as possible.
pub(super) fn split(records: Vec<Record>) -> Vec<Vec<Record>> {
    let mut batches = Vec::new();
    let mut batch = Vec::new();
    let mut size = BatchSize::default();
    for record in records {
        let own = BatchSize::of(std::slice::from_ref(&record));
        size = size.plus(own);
        if !size.fits() && !batch.is_empty() {
            batches.push(std::mem::take(&mut batch));
            size = own;
        }
        batch.push(record);
    }
    if !batch.is_empty() {
        batches.push(batch);
    }
    batches
}
