//! One version of a source partition's history. A lost tail or a recreation starts another, and a mirror must never mix two.

use std::collections::{BTreeMap, BTreeSet};

use crate::linking::{BatchKind, Read, Record, SourceBatch};

/// What a cleaner on either side may remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cleaning {
    Nothing,
    /// Aborted and overwritten records.
    Obsolete,
    /// Tombstones too.
    Tombstones,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Lineage {
    pub(super) start: i64,
    /// The highest offset at which the mirror has shown something else.
    pub(super) conflict: Option<i64>,
    pub(super) batches: Vec<SourceBatch>,
}

impl Lineage {
    pub(super) fn end(&self) -> i64 {
        self.batches.last().map_or(self.start, |it| it.offsets.end)
    }

    /// Whether the mirror agrees with all that the source has not deleted.
    pub(super) fn is_mirrored(&self) -> bool {
        self.conflict < Some(self.start)
    }

    /// Whether the batches that a log start deletes after `end` have fewer offsets than there are open transactions at `end`.
    pub(super) fn leaves_no_room_for_aborts(&self, end: i64, log_start: i64) -> bool {
        let first_kept = self.batches.iter().find(|it| it.offsets.end > log_start);
        let gap = end..first_kept.map_or(log_start, |it| it.offsets.start.min(log_start));
        let mut open = BTreeSet::new();
        for batch in self.batches.iter().take_while(|it| it.offsets.end <= end) {
            if batch.is_marker() {
                open.remove(&batch.producer);
            } else if batch.kind == BatchKind::Transactional {
                open.insert(batch.producer);
            }
        }
        !gap.is_empty() && gap.end - gap.start < open.len() as i64
    }

    /// Returns the furthest position that a consumer can have with this leader epoch.
    pub(super) fn epoch_end(&self, epoch: i32) -> Option<i64> {
        Some(
            self.batches
                .iter()
                .rfind(|it| it.epoch <= epoch)?
                .offsets
                .end,
        )
    }

    /// Returns the last offset below `cutover` at which a read is wrong, with the record that the source shows there.
    pub(super) fn difference(
        &self,
        read: &Read,
        cutover: i64,
        cleaning: Cleaning,
    ) -> Option<(i64, Option<Record>)> {
        let range = read.offsets.start.min(cutover)..read.offsets.end.min(cutover);
        if !range.is_empty() && range.end > self.end() {
            return Some((range.end - 1, None));
        }
        let mut expected = BTreeMap::new();
        for (at, batch) in self.batches.iter().enumerate() {
            // A failover aborts the transactions whose markers it missed.
            let mirrored = || {
                self.batches[at..]
                    .iter()
                    .take_while(|it| it.offsets.end <= cutover)
            };
            for (offset, record) in batch.records.range(range.clone()) {
                let fate = batch.is_committed(mirrored());
                let is_aborted = fate == Some(false) || fate.is_none() && cutover < i64::MAX;
                // A gap aborts the transactions that it cuts off.
                let is_isolated = *offset < self.start && !read.records.contains_key(offset);
                if read.is_committed && fate.is_none() && !is_aborted && !is_isolated {
                    return Some((*offset, None));
                }
                let is_cleaned = cleaning != Cleaning::Nothing
                    && !read.records.contains_key(offset)
                    && (is_aborted
                        || self.is_overwritten(*offset, record.key)
                        || cleaning == Cleaning::Tombstones && has_expired(read, record));
                if !(is_cleaned || read.is_committed && is_aborted) {
                    expected.insert(*offset, *record);
                }
            }
        }
        let offsets = expected
            .keys()
            .chain(read.records.range(range).map(|(offset, _)| offset));
        let wrong = offsets
            .filter(|it| expected.get(it) != read.records.get(it))
            .max()?;
        Some((*wrong, expected.get(wrong).copied()))
    }

    /// Returns an offset at which a read shows an old value of a key, because it lacks the last one and the source has deleted that.
    pub(super) fn revived(&self, read: &Read, cutover: i64) -> Option<i64> {
        let end = read.offsets.end.min(cutover);
        let batches = &self.batches[..self.batches.partition_point(|it| it.offsets.end <= end)];
        let committed = (batches.iter().enumerate())
            .filter(|(at, batch)| batch.is_committed(batches[*at..].iter()) == Some(true));
        let mut missing = committed
            .flat_map(|(_, batch)| batch.records.range(..self.start))
            .filter(|(offset, _)| !read.records.contains_key(offset));
        missing.find_map(|(last, record)| {
            let (shown, _) = read
                .records
                .range(..last)
                .find(|(_, it)| it.key == record.key)?;
            (!self.is_overwritten(*last, record.key)).then_some(*shown)
        })
    }

    /// Whether a reader at this isolation level could get a record from this version of the source.
    pub(super) fn shows(&self, offset: i64, record: &Record, is_committed: bool) -> bool {
        let at = self.batches.partition_point(|it| it.offsets.end <= offset);
        self.batches.get(at).is_some_and(|batch| {
            batch.records.get(&offset) == Some(record)
                && (!is_committed || batch.is_committed(self.batches[at..].iter()) == Some(true))
        })
    }

    fn is_overwritten(&self, offset: i64, key: u64) -> bool {
        self.batches.iter().enumerate().any(|(at, batch)| {
            batch
                .records
                .range(offset + 1..)
                .any(|(_, it)| it.key == key)
                && batch.is_committed(self.batches[at..].iter()) == Some(true)
        })
    }
}

/// Whether the last record of a key is a tombstone whose absence revives no value. Only `read_committed` can tell.
fn has_expired(read: &Read, record: &Record) -> bool {
    let last = read.records.values().rfind(|it| it.key == record.key);
    record.value.is_none() && (!read.is_committed || last.is_none_or(|it| it.value.is_none()))
}
