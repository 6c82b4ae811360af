//! The epoch, the open transaction and the last five batches of each producer of a partition.

use std::collections::BTreeMap;

use super::{aborted::AbortedTxn, unstable::Unstable};
use crate::{
    batch::{BatchHeader, Marker, NO_PRODUCER_EPOCH, NO_SEQUENCE, increment_sequence},
    ids::Offset,
    log::mirroring::CUTOVER_MARKER,
    planted::{Planted, PlantedSet},
    protocol::{ErrorCode, messages::write_txn_markers_request::WritableTxnMarker},
};

/// Batches cached per producer. Clients have at most this many in flight.
pub(super) const WINDOW: usize = 5;

/// Producers tracked per partition.
pub(super) const PRODUCERS_MAX: usize = 50_000;

/// The batch metadata that deduplication needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CachedBatch {
    pub(crate) last_sequence: i32,
    pub(crate) offset_delta: i32,
    pub(crate) last_offset: Offset,
    pub(crate) timestamp: i64,
}

impl CachedBatch {
    /// A placeholder for the last batch of a producer that has none.
    pub(super) const fn none(timestamp: i64) -> Self {
        Self {
            last_sequence: NO_SEQUENCE,
            offset_delta: 0,
            last_offset: -1,
            timestamp,
        }
    }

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

/// One producer. It has no batch if a marker started its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerEntry {
    pub(crate) epoch: i16,
    /// The broker's wall time at the last append. Expiry ignores record timestamps, which may be arbitrarily old.
    pub(super) appended_ms: i64,
    /// The coordinator epoch of the last marker, or -1.
    pub(crate) coordinator_epoch: i32,
    /// The first offset of the open transaction.
    pub(crate) transaction_start: Option<Offset>,
    /// The offset of the last marker since the snapshot was loaded, or -1.
    pub(crate) marker_offset: Offset,
    len: u8,
    /// Newest first.
    batches: [CachedBatch; WINDOW],
}

impl ProducerEntry {
    pub(crate) const fn last_timestamp(&self) -> i64 {
        if self.len == 0 || self.marker_offset > self.last().last_offset {
            self.appended_ms
        } else {
            self.last().timestamp
        }
    }

    pub(super) fn last_offset(&self) -> Offset {
        self.last().last_offset.max(self.marker_offset)
    }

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
    #[error("the batch is not transactional, but its producer has an open transaction")]
    OpenTransaction,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerTable {
    /// Boxed, because most partitions have few producers and the map allocates spare slots.
    entries: BTreeMap<i64, Box<ProducerEntry>>,
    pub(super) unstable: Unstable,
    /// The highest [`ProducerEntry::marker_offset`] of the producers that were expired or evicted.
    forgotten_marker: Option<Offset>,
    /// The producers are those of a cluster link's source.
    pub(crate) is_mirrored: bool,
}

impl ProducerTable {
    /// Checks the epoch and sequence of a client's batch.
    pub(crate) fn check(
        &self,
        header: BatchHeader<'_>,
        planted: PlantedSet,
    ) -> Result<Sequenced, SequenceError> {
        // Markers and the coordinators' batches have no sequence.
        if !header.has_producer_id() || header.base_sequence() == NO_SEQUENCE {
            return Ok(Sequenced::Next);
        }
        let (epoch, sequence) = (header.producer_epoch(), header.base_sequence());
        let entry = self.get(header.producer_id());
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
                Some(_) if planted.has(Planted::DUPLICATE_WRONG_OFFSET) => {
                    return Ok(Sequenced::Duplicate(*entry.last()));
                }
                Some(original) => return Ok(Sequenced::Duplicate(*original)),
                None => expected = increment_sequence(entry.last().last_sequence, 1),
            }
        }
        if current == NO_PRODUCER_EPOCH {
            Ok(Sequenced::UnknownProducer)
        } else if sequence == expected
            || (planted.has(Planted::SEQUENCE_GAP_ACCEPTED) && sequence > expected)
        {
            let is_open = entry.is_some_and(|entry| entry.transaction_start.is_some());
            if is_open && !header.attributes().is_transactional() {
                return Err(SequenceError::OpenTransaction);
            }
            Ok(Sequenced::Next)
        } else {
            Err(SequenceError::OutOfOrder { sequence, expected })
        }
    }

    /// Iterates over the producers in the order of their ids.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (i64, &ProducerEntry)> {
        self.entries.iter().map(|(id, entry)| (*id, &**entry))
    }

    pub(crate) fn get(&self, id: i64) -> Option<&ProducerEntry> {
        self.entries.get(&id).map(Box::as_ref)
    }

    /// Returns an offset that every marker of the producer changes, even if the producer is evicted afterwards.
    pub(crate) fn marker_offset(&self, id: i64) -> Offset {
        let known = self.get(id).map(|entry| entry.marker_offset);
        known.or(self.forgotten_marker).unwrap_or(-1)
    }

    /// Checks the producer epoch and the coordinator epoch of a marker.
    pub(crate) fn check_marker(
        &self,
        marker: &WritableTxnMarker,
        planted: PlantedSet,
    ) -> Result<(), ErrorCode> {
        if marker.producer_id < 0
            || marker.producer_epoch < 0
            || marker.coordinator_epoch == CUTOVER_MARKER
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let Some(entry) = self.get(marker.producer_id) else {
            return Ok(());
        };
        // A v2 marker bumps the epoch. One with the current epoch is a retry, and must not end the next transaction.
        let is_retry = marker.transaction_version >= 2
            && marker.producer_epoch == entry.epoch
            && entry.epoch < i16::MAX;
        if marker.producer_epoch < entry.epoch || (is_retry && entry.transaction_start.is_some()) {
            Err(ErrorCode::InvalidProducerEpoch)
        } else if is_retry && planted.has(Planted::MARKER_RETRY_REJECTED) {
            Err(ErrorCode::InvalidTxnState)
        } else if marker.coordinator_epoch < entry.coordinator_epoch
            && !planted.has(Planted::ZOMBIE_MARKER_ACCEPTED)
        {
            Err(ErrorCode::TransactionCoordinatorFenced)
        } else {
            Ok(())
        }
    }

    /// Returns whether a replay needs this batch's header to restore a producer's epoch and sequence.
    pub(crate) fn is_last_batch(&self, header: BatchHeader<'_>) -> bool {
        self.get(header.producer_id())
            .is_some_and(|entry| match entry.batches().first() {
                Some(last) => header.last_offset() == Some(last.last_offset),
                None => header.attributes().is_control() && header.producer_epoch() == entry.epoch,
            })
    }

    /// Records a batch without checking it. Returns the transaction that it aborts.
    pub(super) fn apply(
        &mut self,
        header: BatchHeader<'_>,
        marker: Option<Marker>,
        now_ms: i64,
    ) -> Option<AbortedTxn> {
        let (id, epoch, offset) = (
            header.producer_id(),
            header.producer_epoch(),
            header.base_offset(),
        );
        if !header.attributes().is_control() {
            self.push(id, epoch, CachedBatch::of(header), now_ms);
            if header.attributes().is_transactional() {
                self.begin(id, offset);
            }
            return None;
        }
        let entry = self.touch(id, epoch, now_ms);
        let marker = marker?;
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.marker_offset = offset;
        let first_offset = entry.transaction_start.take()?;
        self.unstable.end(first_offset, offset);
        (!marker.is_commit).then(|| AbortedTxn {
            producer_id: id,
            first_offset,
            last_offset: offset,
            last_stable_offset: self.unstable.open.first().copied().unwrap_or(offset + 1),
        })
    }

    /// Opens a transaction at `offset`, unless the producer has one.
    pub(super) fn begin(&mut self, id: i64, offset: Offset) {
        if let Some(entry) = self.entries.get_mut(&id)
            && entry.transaction_start.is_none()
        {
            entry.transaction_start = Some(offset);
            self.unstable.open.insert(offset);
        }
    }

    /// Returns a producer's entry, updated to `epoch`.
    pub(super) fn touch(&mut self, id: i64, epoch: i16, appended_ms: i64) -> &mut ProducerEntry {
        let batches = [CachedBatch::none(-1); WINDOW];
        let entry = self.entries.entry(id).or_insert_with(|| {
            Box::new(ProducerEntry {
                epoch,
                appended_ms,
                coordinator_epoch: -1,
                transaction_start: None,
                marker_offset: -1,
                len: 0,
                batches,
            })
        });
        if entry.epoch != epoch {
            (entry.epoch, entry.len, entry.batches) = (epoch, 0, batches);
        }
        entry.appended_ms = appended_ms;
        entry
    }

    pub(super) fn push(&mut self, id: i64, epoch: i16, batch: CachedBatch, appended_ms: i64) {
        let entry = self.touch(id, epoch, appended_ms);
        entry.batches.copy_within(..WINDOW - 1, 1);
        entry.batches[0] = batch;
        entry.len += u8::from(usize::from(entry.len) < WINDOW);
    }

    pub(super) fn restore(&mut self, id: i64, previous: Option<ProducerEntry>) {
        let undone = match previous {
            Some(entry) => self.entries.insert(id, Box::new(entry)),
            None => self.entries.remove(&id),
        };
        if let Some(start) = undone.and_then(|entry| entry.transaction_start) {
            self.unstable.open.remove(&start);
        }
        self.unstable
            .open
            .extend(previous.and_then(|entry| entry.transaction_start));
    }

    /// Removes producers whose last append was at or before `cutoff_ms`.
    pub(super) fn expire(&mut self, cutoff_ms: i64) {
        self.retain(|entry| entry.appended_ms > cutoff_ms);
    }

    /// Notes whose batch comes next. A local one ends the source's producers, whose ids it may have.
    pub(super) fn set_mirrored(&mut self, is_mirrored: bool, planted: PlantedSet) {
        if std::mem::replace(&mut self.is_mirrored, is_mirrored)
            && !is_mirrored
            && !planted.has(Planted::MIRRORED_PRODUCERS_STAY)
        {
            self.retain(|_| false);
        }
    }

    /// Never removes a producer with an open transaction.
    pub(super) fn retain(&mut self, keep: impl Fn(&ProducerEntry) -> bool) {
        self.entries.retain(|_, entry| {
            let is_kept = entry.transaction_start.is_some() || keep(entry);
            if !is_kept && entry.marker_offset >= 0 {
                self.forgotten_marker = self.forgotten_marker.max(Some(entry.marker_offset));
            }
            is_kept
        });
    }

    /// Enforces [`PRODUCERS_MAX`] and returns the number of evicted producers. Evicts the least recently active tenth
    /// at once, so that appends need not maintain an LRU order.
    pub(super) fn evict(&mut self) -> usize {
        let before = self.entries.len();
        if before > PRODUCERS_MAX + self.unstable.open.len() {
            let idle = self
                .entries
                .values()
                .filter(|entry| entry.transaction_start.is_none());
            let mut offsets: Vec<Offset> = idle.map(|entry| entry.last_offset()).collect();
            let (_, newest_evicted, _) = offsets.select_nth_unstable(PRODUCERS_MAX / 10 - 1);
            self.retain(|entry| entry.last_offset() > *newest_evicted);
        }
        before - self.entries.len()
    }
}
