//! Compares a log's producer state with its latest snapshot plus the batches after it.
//!
//! | may differ | why |
//! | --- | --- |
//! | Memory lacks an idle producer, its older batches or its coordinator epoch | Expiry and eviction write nothing |
//! | The time of the last append | A replay takes its own time, which only delays an expiry |
//! | The offset of the last marker | It only guards requests in flight |
//! | Aborted transactions below the log start | They go with their segment |
//! | The start of an aborted transaction, or all of it | Compaction removes its batches before its marker |

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    aborted::AbortedIndex,
    is_tracked, segment_of, snapshot,
    store::{SNAPSHOT, index_path, snapshot_path},
    table::{ProducerEntry, ProducerTable},
    undeleted,
};
use crate::{
    batch::{BatchHeader, BatchIter, HEADER_SIZE, Marker},
    ids::Offset,
    log::{Log, segment::parse_name},
    planted::PlantedSet,
    replay_check::{Files, StoredState},
};

struct Replayed {
    table: ProducerTable,
    aborted: AbortedIndex,
    /// Where the replay began, and the producer and the offset of each batch since.
    from: Offset,
    batches: BTreeSet<(i64, Offset)>,
}

impl Log {
    /// Returns `None` for a log without producers, and while its files are being changed.
    pub(crate) fn compare_producers(
        &self,
        files: &mut Files<'_, '_>,
    ) -> Option<Result<(), String>> {
        let running = self.producer_state();
        if running.is_loading() || !running.is_idle() || running.store.pending().is_some() {
            return None;
        }
        let Replayed {
            table,
            aborted,
            from,
            batches,
        } = self.load_producers(files)?;

        let state = |table: &ProducerTable, aborted: &AbortedIndex| {
            let mut state = StoredState::default();
            state.add("the set of open transactions", &table.unstable.open);
            for txn in aborted.ending_from(self.start()) {
                let (id, marker) = (txn.producer_id, txn.last_offset);
                let stored = batches
                    .range((id, txn.first_offset.min(marker))..(id, marker))
                    .next();
                let in_snapshot = (txn.first_offset < from).then_some((id, txn.first_offset));
                if let Some(first) = in_snapshot.or_else(|| stored.copied()) {
                    state.add(format_args!("the abort at offset {marker}"), first);
                }
            }
            state
        };
        let memory = state(&running.table, &running.aborted);
        let difference = memory.difference(&state(&table, &aborted)).or_else(|| {
            running.table.iter().find_map(|(id, entry)| {
                let replayed = table.get(id);
                let is_restored = replayed.is_some_and(|replayed| covers(replayed, entry));
                (!is_restored)
                    .then(|| format!("producer {id} is {entry:?}, and {replayed:?} after a replay"))
            })
        });
        Some(difference.map_or(Ok(()), Err))
    }

    /// Returns the batches that end at or after `from`; `None` while the segments are being written or replaced.
    pub(crate) fn stored_batches(
        &self,
        files: &mut Files<'_, '_>,
        from: Offset,
    ) -> Option<Vec<Bytes>> {
        let listing = files.list(self.dir())?;
        let is_swapping = listing.iter().any(|entry| entry.name.ends_with(".swap"));
        if is_swapping || !self.is_appendable() || self.written_end() != self.end() {
            return None;
        }

        let mut batches = Vec::new();
        for (base, size) in self.segments_from(from).filter(|(_, size)| *size > 0) {
            let content = files.read(self.dir().join(&format!("{base:020}.log")))?;
            if content.len() as u64 != size {
                return None;
            }
            for batch in BatchIter::new(&content, 0) {
                let batch = batch.ok()?;
                if batch.header().last_offset()? >= from {
                    batches.push(content.slice_ref(batch.bytes()));
                }
            }
        }
        Some(batches)
    }

    fn load_producers(&self, files: &mut Files<'_, '_>) -> Option<Replayed> {
        let first_batch = self.producer_state().store.first_offset()?;
        let first_segment = self.segments().first()?.base;
        let listing = files.list(self.dir())?;
        let names = listing.iter().filter_map(|entry| parse_name(&entry.name));
        let latest = names
            .filter(|(offset, suffix)| *suffix == SNAPSHOT && *offset >= first_segment)
            .map(|(offset, _)| offset)
            .max();

        let mut table = ProducerTable::default();
        let mut aborted = AbortedIndex::default();
        if let Some(offset) = latest {
            let digests;
            let file = files.read(snapshot_path(self.dir(), offset))?;
            (table, digests) = snapshot::decode(&file, offset)?;
            for digest in undeleted(digests, self.segments(), self.end()).iter().rev() {
                let content = files.read(index_path(self.dir(), digest.base))?;
                aborted.load(*digest, &content).then_some(())?;
            }
        }

        let from = latest.unwrap_or_else(|| first_segment.max(first_batch));
        let mut batches = BTreeSet::new();
        for batch in self.stored_batches(files, from)? {
            let header = BatchHeader::read(&batch).ok()?;
            if !is_tracked(header) {
                continue;
            }
            batches.insert((header.producer_id(), header.base_offset()));
            let marker = Marker::read(header, &batch[HEADER_SIZE..]);
            if let Some(mirror) = self.mirror_history() {
                table.set_mirrored(mirror.is_mirrored(header, marker), PlantedSet::NONE);
            }
            if let Some(txn) = table.apply(header, marker, 0) {
                aborted.push(segment_of(self.segments(), txn.last_offset), txn);
            }
        }
        Some(Replayed {
            table,
            aborted,
            from,
            batches,
        })
    }
}

/// Returns whether a replay has restored all that memory knows of a producer.
fn covers(replayed: &ProducerEntry, memory: &ProducerEntry) -> bool {
    replayed.epoch == memory.epoch
        && replayed.transaction_start == memory.transaction_start
        && replayed.batches().starts_with(memory.batches())
        && [-1, replayed.coordinator_epoch].contains(&memory.coordinator_epoch)
}
