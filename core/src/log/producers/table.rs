//! The epoch and the last five batches of each producer of a partition.

use std::collections::BTreeMap;

use crate::{
    batch::{BatchHeader, NO_PRODUCER_EPOCH, increment_sequence},
    ids::Offset,
    planted::{Planted, PlantedSet},
};

/// Batches remembered per producer. Clients keep at most this many in flight.
pub(super) const WINDOW: usize = 5;

/// Producers remembered per partition.
pub(super) const PRODUCERS_MAX: usize = 50_000;

/// A batch in the log, as far as deduplication needs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CachedBatch {
    pub(crate) last_sequence: i32,
    pub(crate) offset_delta: i32,
    pub(crate) last_offset: Offset,
    pub(crate) timestamp: i64,
}

impl CachedBatch {
    pub(super) fn of(header: BatchHeader<'_>) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            offset_delta: header.last_offset_delta(),
            last_offset: header.last_offset().unwrap_or(Offset::MAX),
            timestamp: header.max_timestamp(),
        }
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// One producer. It has at least one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerEntry {
    pub(crate) epoch: i16,
    /// The broker's wall time at the last append. Expiry ignores record timestamps, which may be arbitrarily old.
    pub(super) appended_ms: i64,
    len: u8,
    /// Newest first.
    batches: [CachedBatch; WINDOW],
}

impl ProducerEntry {
    pub(crate) const fn last(&self) -> &CachedBatch {
        &self.batches[0]
    }

    /// Returns the window, newest first.
    pub(crate) fn batches(&self) -> &[CachedBatch] {
        &self.batches[..usize::from(self.len)]
    }
}

/// How an acceptable batch relates to its producer's earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sequenced {
    /// It is the next batch, or has no producer id.
    Next,
    /// The producer is new or has expired, so any sequence is valid.
    UnknownProducer,
    /// It is a retry of this batch.
    Duplicate(CachedBatch),
}

/// Why a batch does not continue its producer's sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SequenceError {
    #[error("producer epoch {epoch} is older than the current epoch {current}")]
    StaleEpoch { epoch: i16, current: i16 },
    #[error("out of order sequence number {sequence}, expected {expected}")]
    OutOfOrder { sequence: i32, expected: i32 },
}

/// Producers by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerTable {
    entries: BTreeMap<i64, ProducerEntry>,
}

impl ProducerTable {
    /// Checks the epoch and sequence of a client's batch.
    pub(crate) fn check(
        &self,
        header: BatchHeader<'_>,
        planted: PlantedSet,
    ) -> Result<Sequenced, SequenceError> {
        if !header.has_producer_id() {
            return Ok(Sequenced::Next);
        }
        let (epoch, sequence) = (header.producer_epoch(), header.base_sequence());
        let entry = self.entries.get(&header.producer_id());
        let current = entry.map_or(NO_PRODUCER_EPOCH, |entry| entry.epoch);
        if epoch < current {
            return Err(SequenceError::StaleEpoch { epoch, current });
        }
        let mut expected = 0;
        if let Some(entry) = entry
            && epoch == current
        {
            let range = (header.last_sequence(), header.last_offset_delta());
            let is_same = |batch: &&CachedBatch| (batch.last_sequence, batch.offset_delta) == range;
            match entry.batches().iter().find(is_same) {
                Some(_) if planted.has(Planted::B56) => {
                    return Ok(Sequenced::Duplicate(*entry.last()));
                }
                Some(original) => return Ok(Sequenced::Duplicate(*original)),
                None => expected = increment_sequence(entry.last().last_sequence, 1),
            }
        }
        if current == NO_PRODUCER_EPOCH {
            Ok(Sequenced::UnknownProducer)
        } else if sequence == expected || (planted.has(Planted::B55) && sequence > expected) {
            Ok(Sequenced::Next)
        } else {
            Err(SequenceError::OutOfOrder { sequence, expected })
        }
    }

    /// Iterates over the producers in the order of their ids.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (i64, &ProducerEntry)> {
        self.entries.iter().map(|(id, entry)| (*id, entry))
    }

    /// Records a batch without checking it. Returns the previous entry, for [`Self::restore`].
    pub(super) fn push(
        &mut self,
        id: i64,
        epoch: i16,
        batch: CachedBatch,
        appended_ms: i64,
    ) -> Option<ProducerEntry> {
        let empty = ProducerEntry {
            epoch,
            appended_ms,
            len: 0,
            batches: [CachedBatch::default(); WINDOW],
        };
        let entry = self.entries.entry(id).or_insert(empty);
        let previous = (entry.len > 0).then_some(*entry);
        if entry.epoch != epoch {
            *entry = empty;
        }
        entry.batches.copy_within(..WINDOW - 1, 1);
        entry.batches[0] = batch;
        entry.len += u8::from(usize::from(entry.len) < WINDOW);
        entry.appended_ms = appended_ms;
        previous
    }

    pub(super) fn restore(&mut self, id: i64, previous: Option<ProducerEntry>) {
        match previous {
            Some(entry) => self.entries.insert(id, entry),
            None => self.entries.remove(&id),
        };
    }

    /// Removes producers whose last append was at or before `cutoff_ms`.
    pub(super) fn expire(&mut self, cutoff_ms: i64) {
        self.entries
            .retain(|_, entry| entry.appended_ms > cutoff_ms);
    }

    /// Enforces [`PRODUCERS_MAX`] and returns the number of producers removed. The least recently active tenth goes at once,
    /// so that appends need not maintain an LRU order.
    pub(super) fn evict(&mut self) -> usize {
        let before = self.entries.len();
        if before > PRODUCERS_MAX {
            let mut offsets: Vec<Offset> = self
                .entries
                .values()
                .map(|entry| entry.last().last_offset)
                .collect();
            let (_, oldest_kept, _) = offsets.select_nth_unstable(before / 10);
            self.entries
                .retain(|_, entry| entry.last().last_offset >= *oldest_kept);
        }
        before - self.entries.len()
    }
}
