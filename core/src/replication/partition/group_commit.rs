//! Routes each dirty log to the journal or to an fsync in place, and runs the journal's checkpoints.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem::take,
};

use super::{
    Partition, PartitionState,
    saturation::{CommitSize, Saturation},
    tail_budget::TailBudget,
};
use crate::{
    ids::TopicPartition,
    log::{Log, LogContext, PendingCommit, PendingFlush, TailPolicy},
    logdir::{Flusher, Journal, JournalConfig, JournalEvent},
    planted::PlantedSet,
    replication::{Effects, SlotId},
    storage::{OpId, Owner, StorageFault, StorageQueue},
    time::Instant,
};

/// For a single log the journal saves no fsync, only its metadata update. That is worth copying no more than this.
const LONE_BYTES_MAX: usize = 8 << 10;

type Slots = [Option<Box<Partition>>];

/// What a completion made durable.
#[derive(Debug)]
pub(crate) enum Durable {
    InPlace(Vec<(SlotId, PendingFlush)>),
    Journaled(Vec<(SlotId, PendingCommit)>),
    /// No file refers to these deleted partitions any more.
    Unlinked(Vec<TopicPartition>),
    Nothing,
}

#[derive(Debug)]
pub(crate) struct GroupCommit {
    owner: Owner,
    flusher: Flusher<SlotId, PendingFlush>,
    journal: Option<Journal<SlotId>>,
    saturation: Saturation,
    /// The logs for the next journal commit, oldest first.
    queue: VecDeque<SlotId>,
    /// Whether each slot is in the queue.
    is_queued: Vec<bool>,
    /// Logs whose next batches can be journaled only after their fsync in flight.
    after_fsync: BTreeSet<SlotId>,
    /// Logs whose tails are being written for an fsync.
    writing: BTreeSet<SlotId>,
    committing: Vec<(SlotId, PendingCommit)>,
    /// Deleted partitions that the journal holds. A replay must not find a successor under their names.
    unlinked: BTreeMap<SlotId, TopicPartition>,
    is_closing: bool,
}

impl GroupCommit {
    pub(crate) const fn new(owner: Owner) -> Self {
        Self {
            owner,
            flusher: Flusher::new(owner),
            journal: None,
            saturation: Saturation::WITHOUT_JOURNAL,
            queue: VecDeque::new(),
            is_queued: Vec::new(),
            after_fsync: BTreeSet::new(),
            writing: BTreeSet::new(),
            committing: Vec::new(),
            unlinked: BTreeMap::new(),
            is_closing: false,
        }
    }

    pub(crate) fn set_limit(&mut self, planted: PlantedSet) {
        self.flusher.set_limit(planted);
    }

    /// Does nothing if the journal is enabled already.
    pub(crate) fn enable_journal(&mut self, config: impl FnOnce() -> JournalConfig) {
        if self.journal.is_none() {
            let config = config();
            self.saturation = Saturation::new(config.append_bytes_max, config.planted);
            self.journal = Some(Journal::new(self.owner, config));
        }
    }

    pub(crate) fn before_step(&self, partition: &mut Partition, tails: &TailBudget, now: Instant) {
        let is_used = partition.is_durable() && !self.is_closing;
        let tail = partition.log.tail_mut();
        tail.set_policy(TailPolicy {
            journal_bytes_max: match is_used {
                true => self.saturation.append_bytes_max(now),
                false => 0,
            },
            bypasses_cache: tails.is_fast(now) && !tail.has_file_reader(now),
        });
    }

    pub(crate) fn after_step(&mut self, slot: SlotId, partition: &Partition, is_dirty: bool) {
        if is_dirty && partition.log.may_use_journal() {
            self.enqueue(slot);
        } else if is_dirty {
            self.flusher.mark_dirty(slot);
        }
        if !self.writing.is_empty() && !partition.log.is_writing_for_flush() {
            self.writing.remove(&slot);
        }
        if partition.log.is_flush_due() {
            self.flusher.mark_dirty(slot);
        }
        if partition.log.journal_delays_compaction() {
            self.awaits_release(slot);
        }
        self.await_segments(slot, Some(partition));
    }

    fn enqueue(&mut self, slot: SlotId) {
        let index = slot.as_usize();
        if self.is_queued.len() <= index {
            self.is_queued.resize(index + 1, false);
        }
        if !std::mem::replace(&mut self.is_queued[index], true) {
            self.queue.push_back(slot);
        }
    }

    /// Schedules the fsync that the checkpoint needs of a log, or notes that it needs none any more.
    fn await_segments(&mut self, slot: SlotId, partition: Option<&Partition>) {
        let Some(journal) = &mut self.journal else {
            return;
        };
        let Some(end) = journal.awaited_end(slot) else {
            return;
        };
        let log = partition
            .filter(|partition| partition.state != PartitionState::Deleted)
            .map(Partition::log);
        if log.is_none_or(|log| log.is_synced_below(end)) {
            journal.on_segments_synced(slot);
        } else if !self.flusher.is_busy(slot) {
            self.flusher.mark_dirty(slot);
        }
    }

    pub(crate) fn fsync_in_place(&mut self, slot: SlotId) {
        self.flusher.mark_dirty(slot);
    }

    /// Returns whether the journal holds a log, and then requests the checkpoint that releases it.
    pub(crate) fn awaits_release(&mut self, slot: SlotId) -> bool {
        let journal = self.journal.as_mut();
        journal.is_some_and(|journal| journal.release(slot))
    }

    /// Returns the name of a deleted partition if it is free; otherwise [`Durable::Unlinked`] follows.
    pub(crate) fn on_unlinked(
        &mut self,
        slot: SlotId,
        name: TopicPartition,
    ) -> Option<TopicPartition> {
        if !self.awaits_release(slot) {
            return Some(name);
        }
        self.unlinked.insert(slot, name);
        None
    }

    pub(crate) fn checkpoint(&mut self) {
        if let Some(journal) = &mut self.journal {
            journal.release_all();
        }
    }

    /// Empties the journal for a clean shutdown.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
        self.checkpoint();
    }

    pub(crate) fn submit(
        &mut self,
        storage: &mut StorageQueue,
        slots: &mut Slots,
        tails: &mut TailBudget,
        now: Instant,
    ) {
        while let Some(logs) = self.journal.as_mut().map(Journal::poll_checkpoint)
            && !logs.is_empty()
        {
            for slot in logs {
                self.await_segments(slot, get(slots, slot).as_deref());
            }
        }
        let journaled = self.submit_journal(storage, slots, !tails.is_exceeded());
        self.saturation.on_commit(journaled, now);

        // Logs that began together stay together. A request waits for its slowest log, so a log that ran ahead would only make
        // smaller writes and more fsyncs.
        if !self.writing.is_empty() {
            return;
        }
        let mut in_place = CommitSize::default();
        self.flusher.submit(storage, |slot, storage, set| {
            let partition = get(slots, slot)?;
            let flush = partition.flush_set(storage, set);
            tails.count(slot, partition.log.tail().usage());
            if partition.log.is_writing_for_flush() {
                self.writing.insert(slot);
            }
            if let Some((_, bytes)) = flush.as_ref().and_then(|_| partition.log.unflushed_bytes()) {
                in_place.add_log(bytes);
            }
            // The fsync leaves out the batches that arrived during its write.
            if flush.is_some()
                && partition.is_durable()
                && partition.log.stored_end() < partition.log.readable_end()
            {
                self.after_fsync.insert(slot);
            }
            flush
        });
        self.saturation.on_commit(in_place, now);
    }

    /// Without `has_memory`, acknowledgements wait for the segment writes, which slows the producers down.
    fn submit_journal(
        &mut self,
        storage: &mut StorageQueue,
        slots: &mut Slots,
        has_memory: bool,
    ) -> CommitSize {
        let mut size = CommitSize::default();
        let Some(journal) = &mut self.journal else {
            return size;
        };
        journal.retire(storage);
        if journal.is_busy() {
            return size;
        }
        self.committing.reserve(self.queue.len());
        while let Some(slot) = self.queue.pop_front() {
            let log = get(slots, slot).map(|partition| &mut partition.log);
            let entry = log.as_deref().and_then(Log::journal_entry);
            let is_alone =
                self.queue.is_empty() && self.committing.is_empty() && self.flusher.has_only(slot);
            match entry.filter(|_| has_memory && !self.is_closing) {
                Some(entry) if is_alone && entry.size() > LONE_BYTES_MAX => {
                    self.flusher.mark_dirty(slot)
                }
                Some(entry) if journal.fits(entry.directory, entry.size()) => {
                    size.add_log(entry.size());
                    let (first_held, commit) = (journal.add(slot, &entry), entry.pending());
                    log.expect("it has an entry")
                        .on_journal_entry_taken(first_held);
                    self.committing.push((slot, commit));
                }
                Some(_) if !self.committing.is_empty() => {
                    self.queue.push_front(slot);
                    break;
                }
                Some(_) => {
                    journal.open(storage);
                    self.flusher.mark_dirty(slot);
                }
                None if log.as_deref().is_some_and(Log::needs_no_commit) => {}
                // Marking it dirty now would keep a busy log out of the journal for good.
                None if self.flusher.is_busy(slot) => drop(self.after_fsync.insert(slot)),
                None => self.flusher.mark_dirty(slot),
            }
            self.is_queued[slot.as_usize()] = false;
        }
        journal.commit(storage);
        size
    }

    /// An error is fatal for the log directory. With `retries`, as in the planted bug B43, a failed fsync is repeated instead.
    pub(crate) fn on_completion(
        &mut self,
        (storage, now): (&mut StorageQueue, Instant),
        slots: &mut Slots,
        (op, result): (OpId, Result<(), StorageFault>),
        retries: bool,
    ) -> Result<Durable, StorageFault> {
        if let Some(journal) = self.journal.as_mut().filter(|journal| journal.awaits(op)) {
            let event = journal.on_completion(storage, now, result)?;
            return Ok(event.map_or(Durable::Nothing, |event| self.on_event(slots, event)));
        }
        let Some(flushes) = self.flusher.on_completion(op) else {
            return Ok(Durable::Nothing);
        };
        for (slot, _) in &flushes {
            if self.after_fsync.remove(slot) {
                self.enqueue(*slot);
            }
            if result.is_err() && retries {
                self.flusher.mark_dirty(*slot);
            }
        }
        match result {
            Ok(()) => Ok(Durable::InPlace(flushes)),
            Err(_) if retries => Ok(Durable::Nothing),
            Err(fault) => Err(fault),
        }
    }

    fn on_event(&mut self, slots: &mut Slots, event: JournalEvent<SlotId>) -> Durable {
        match event {
            JournalEvent::Committed => Durable::Journaled(take(&mut self.committing)),
            JournalEvent::Aborted => {
                for (slot, _) in take(&mut self.committing) {
                    self.flusher.mark_dirty(slot);
                }
                Durable::Nothing
            }
            JournalEvent::Retired(logs) => {
                let mut names = Vec::new();
                for slot in logs {
                    let held = self.journal.as_ref().and_then(|it| it.first_held(slot));
                    if let Some(partition) = get(slots, slot) {
                        partition.log.tail_mut().set_first_held(held);
                    }
                    if held.is_none() {
                        names.extend(self.unlinked.remove(&slot));
                    }
                }
                Durable::Unlinked(names)
            }
        }
    }

    pub(crate) fn on_journaled(
        partition: &mut Partition,
        log: &mut LogContext<'_>,
        commit: PendingCommit,
        effects: &mut Effects,
    ) {
        partition.log.on_journal_committed(log, commit);
        partition.settle(log, effects);
    }

    /// Returns whether nothing is dirty or in flight, and the journal is empty if it is closing.
    pub(crate) fn is_idle(&self) -> bool {
        let journal = self.journal.as_ref().filter(|_| self.is_closing);
        self.flusher.is_idle()
            && self.writing.is_empty()
            && self.queue.is_empty()
            && self.committing.is_empty()
            && journal.is_none_or(Journal::is_empty)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.journal.as_ref()?.deadline()
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        if let Some(journal) = &mut self.journal {
            journal.on_timeout(now);
        }
    }
}

fn get(slots: &mut Slots, slot: SlotId) -> Option<&mut Partition> {
    slots.get_mut(slot.as_usize())?.as_deref_mut()
}
