//! Decides which records a cleaner pass retains.

use std::{collections::BTreeSet, ops::Range};

use super::offset_map::OffsetMap;
use crate::{
    batch::{Batch, BatchHeader, Record, Records},
    capacity::Capacity,
    ids::Offset,
    log::{Log, RECORDS_BYTES_MAX, scan::BatchMetadata},
    planted::Planted,
    time::Timestamp,
};

/// The cost of hashing and looking up one key, as the equivalent number of bytes copied.
const RECORD_COST: usize = 64;

/// The cleaner's decision for a batch.
pub(super) enum BatchRetention {
    Keep,
    Replace(Batch),
    Remove,
}

/// Builds the offset map from the dirty batches, then filters all batches in order from the log start offset.
#[derive(Debug)]
pub(super) struct Filter {
    map: OffsetMap,
    /// The offsets in the offset map. The end is lowered if the map fills up. Records above it are not cleaned.
    dirty: Range<Offset>,
    delete_retention_ms: i64,
    expiry_time: Timestamp,
    /// Producers with a retained batch since their last marker.
    open_transactions: BTreeSet<i64>,
    /// A batch could not be rewritten. It may hold any key, so later tombstones must be retained.
    saw_undecodable_batch: bool,
    horizon: Option<i64>,
    /// One past the last expired tombstone or marker that was dropped; 0 if none was.
    removal_offset: Offset,
    work: usize,
}

impl Filter {
    pub(super) const fn new(
        map: OffsetMap,
        dirty: Range<Offset>,
        delete_retention_ms: i64,
        expiry_time: Timestamp,
    ) -> Self {
        Self {
            map,
            dirty,
            delete_retention_ms,
            expiry_time,
            open_transactions: BTreeSet::new(),
            saw_undecodable_batch: false,
            horizon: None,
            removal_offset: 0,
            work: 0,
        }
    }

    pub(super) const fn end(&self) -> Offset {
        self.dirty.end
    }

    /// Returns the latest delete horizon among the retained batches.
    pub(super) const fn horizon(&self) -> Option<i64> {
        self.horizon
    }

    /// Takes the removal offset of the batches that were filtered since the last call.
    pub(super) fn take_removal_offset(&mut self) -> Offset {
        std::mem::take(&mut self.removal_offset)
    }

    /// Returns the work done so far, in decompressed bytes.
    pub(super) const fn work(&self) -> usize {
        self.work
    }

    pub(super) fn map_keys(&mut self, log: &Log, facts: &BatchMetadata, batch: &[u8]) {
        let header = BatchHeader::read(batch).expect("the batch was verified");
        let is_dirty = facts.last >= self.dirty.start && facts.base < self.dirty.end;
        if !is_dirty || header.attributes().is_control() || is_aborted(log, header, facts) {
            return;
        }
        let Some(records) = self.decode(facts, batch) else {
            return;
        };
        for record in records.iter() {
            if let Some(key) = record.key
                && self.dirty.contains(&record.offset)
                && !self.map.insert(key, record.offset)
            {
                Capacity::CleanerMapBytes.mark_full(log.planted());
                self.dirty.end = record.offset;
            }
        }
    }

    /// Filters one batch. `is_last` is true for the last batch of the new segment.
    pub(super) fn filter_batch(
        &mut self,
        log: &Log,
        now_ms: i64,
        facts: &BatchMetadata,
        batch: &[u8],
        is_last: bool,
    ) -> BatchRetention {
        let header = BatchHeader::read(batch).expect("the batch was verified");
        let attributes = header.attributes();
        let holds_state = holds_producer_state(log, header, facts);
        // A marker outlives every batch of its transaction.
        let is_needed_marker = attributes.is_control()
            && (self.open_transactions.remove(&header.producer_id()) || holds_state);
        if facts.base >= self.dirty.end || is_needed_marker {
            return BatchRetention::Keep;
        }
        let mut decision = if !attributes.is_control() && is_aborted(log, header, facts) {
            BatchRetention::Remove
        } else {
            self.filter_records(log, now_ms, header, facts, batch)
                .unwrap_or_else(|| {
                    self.saw_undecodable_batch = true;
                    BatchRetention::Keep
                })
        };
        if matches!(decision, BatchRetention::Remove) && holds_state {
            decision = BatchRetention::Replace(Batch::emptied(header, true));
        }
        // Followers and recovery derive the leader epochs' offsets from the batches.
        let ends_epoch =
            log.epochs().epoch_for(facts.next()) != Some(facts.epoch) && facts.last >= log.start();
        match decision {
            BatchRetention::Remove if is_last || ends_epoch => {
                BatchRetention::Replace(Batch::emptied(header, false))
            }
            BatchRetention::Keep | BatchRetention::Replace(_)
                if attributes.is_transactional() && !attributes.is_control() =>
            {
                self.open_transactions.insert(header.producer_id());
                decision
            }
            _ => decision,
        }
    }

    /// Returns `None` if the batch cannot be decoded or encoded.
    fn filter_records(
        &mut self,
        log: &Log,
        now_ms: i64,
        header: BatchHeader<'_>,
        facts: &BatchMetadata,
        batch: &[u8],
    ) -> Option<BatchRetention> {
        let records = self.decode(facts, batch)?;
        let is_marker = header.attributes().is_control();
        let may_expire = facts.last < self.dirty.end && !self.saw_undecodable_batch;
        let mut horizon = header.delete_horizon();
        if log.planted().has(Planted::TOMBSTONE_REMOVED_EARLY) {
            horizon = Some(facts.max_timestamp.saturating_add(self.delete_retention_ms));
        }
        let is_expired = may_expire
            && log.cleaner().is_fully_replicated
            && horizon.is_some_and(|horizon| horizon <= self.expiry_time.as_millis())
            && (!is_marker || log.may_remove_abort_marker(facts.base));
        let mut has_expiring = false;
        let retains = |record: Record<'_>| {
            let expires = is_marker || record.value.is_none();
            let is_latest = is_marker
                || record
                    .key
                    .is_some_and(|key| !self.map.supersedes(key, record.offset));
            let is_retained =
                record.offset >= self.dirty.end || (is_latest && !(expires && is_expired));
            has_expiring |= is_retained && expires;
            if is_latest && !is_retained {
                self.removal_offset = record.offset + 1;
            }
            is_retained
        };
        let retained: Vec<bool> = records.iter().map(retains).collect();
        if has_expiring && may_expire {
            horizon.get_or_insert_with(|| now_ms.saturating_add(self.delete_retention_ms));
            self.horizon = self.horizon.max(horizon);
        }
        if !retained.contains(&true) {
            return Some(BatchRetention::Remove);
        }
        if !retained.contains(&false) && horizon == header.delete_horizon() {
            return Some(BatchRetention::Keep);
        }
        let records = records.iter().zip(retained);
        let records = records.filter_map(|(record, is_retained)| is_retained.then_some(record));
        Batch::retaining(header, records, horizon).map(BatchRetention::Replace)
    }

    /// Returns `None` for malformed records, which the first release stored unchecked.
    fn decode<'b>(&mut self, facts: &BatchMetadata, batch: &'b [u8]) -> Option<Decoded<'b>> {
        let records = Records::open(batch, RECORDS_BYTES_MAX).ok()?;
        self.work += records.uncompressed_size();
        let (mut next, mut count, mut is_misnumbered) = (facts.base, 0, false);
        for record in &records {
            self.work += RECORD_COST;
            let offset = record.ok()?.offset;
            is_misnumbered |= !(next..=facts.last).contains(&offset);
            (next, count) = (offset.saturating_add(1), count + 1);
        }
        (count <= facts.next() - facts.base).then(|| Decoded {
            records,
            renumber_from: is_misnumbered.then_some(facts.base),
        })
    }
}

/// The well-formed records of a batch.
struct Decoded<'b> {
    records: Records<'b>,
    /// Kafka stores an uncompressed batch with any offset deltas, and some clients send zeros. Such records count in their order,
    /// as if they had been produced here.
    renumber_from: Option<Offset>,
}

impl Decoded<'_> {
    fn iter(&self) -> impl Iterator<Item = Record<'_>> {
        (0..)
            .zip(self.records.iter().flatten())
            .map(|(index, record)| Record {
                offset: self
                    .renumber_from
                    .map_or(record.offset, |base| base + index),
                ..record
            })
    }
}

fn is_aborted(log: &Log, header: BatchHeader<'_>, facts: &BatchMetadata) -> bool {
    let is_ignored = |marker: Offset| {
        log.planted().has(Planted::CLEANER_FORGETS_ABORTS)
            && log.is_in_earlier_segment(facts.base, marker)
    };
    header.attributes().is_transactional()
        && log
            .aborted_transactions(facts.base, facts.next())
            .any(|aborted| {
                aborted.producer_id == header.producer_id() && !is_ignored(aborted.last_offset)
            })
}

/// A replica that is rebuilt from this log needs the producer's epoch, and every batch that the producer may still retry.
fn holds_producer_state(log: &Log, header: BatchHeader<'_>, facts: &BatchMetadata) -> bool {
    let entry = log.producers().get(header.producer_id());
    entry.is_some_and(|entry| {
        entry
            .batches()
            .iter()
            .any(|cached| cached.last_offset == facts.last)
    }) || log.producers().is_last_batch(header)
}
