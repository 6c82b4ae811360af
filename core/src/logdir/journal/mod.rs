//! The journal: one fsync makes the small appends of many logs durable.
//!
//! A commit copies batches from the tails of their logs into one record of a ring file, and fsyncs only that file. After a crash,
//! [`JournalReplay`] writes them to their segments before any log opens.
//!
//! A checkpoint frees space. It waits until the host has written and fsynced the segments of the records so far, and then durably
//! retires those records in the header. Until then the journal *holds* their logs, and a held segment must not be truncated, replaced or
//! created again: a replay would undo that.

mod format;
mod reading;
mod record;
mod replay;
mod ring;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    ops::Range,
};

pub use self::replay::{JournalReplay, Replayed};
use self::{
    format::{Header, RECORD_HEADER_BYTES},
    record::OpenRecord,
    ring::Ring,
};
use super::files::JOURNAL;
use crate::{
    capacity::Capacity,
    ids::Offset,
    log::JournalEntry,
    planted::{Planted, PlantedSet},
    storage::{
        FULL_DISK_PAUSE_MS, FaultKind, FileId, FileOp, FilePath, Generation, OpId, Owner,
        StorageFault, StorageQueue, SyncTarget, WriteData,
    },
    time::Instant,
};

/// A checkpoint takes this many steps at once if the ring is about to fill up: few large fsyncs move more data than many small ones.
const STEPS_UNDER_PRESSURE: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct JournalConfig {
    pub(crate) root: FilePath,
    pub(crate) bytes: usize,
    /// A log with more unflushed bytes is fsynced in place.
    pub(crate) append_bytes_max: usize,
    /// A checkpoint begins when this many logs are held.
    pub(crate) logs_max: usize,
    pub(crate) salt: u64,
    pub(crate) planted: PlantedSet,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum JournalEvent<K> {
    /// The last record is durable.
    Committed,
    /// The last record could not be written. Its logs must be fsynced in place.
    Aborted,
    /// A checkpoint has retired entries of these logs.
    Retired(Vec<K>),
}

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    FirstHeader,
    Commit,
    Retirement,
}

/// One operation is in flight at a time, because the kernel may report an error to only one of two concurrent fsyncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Closed,
    Opening(OpId),
    Idle,
    Writing(OpId, Round),
    Syncing(OpId, Round),
}

#[derive(Debug)]
struct Checkpoint<K> {
    logs: BTreeMap<K, Range<Offset>>,
    /// Those whose segments are being fsynced, and those whose turn has not come.
    unsynced: BTreeSet<K>,
    waiting: Vec<K>,
    /// The number of logs in one step.
    step: usize,
    /// The sequence number and the position that follow its last record.
    next_sequence: u64,
    next_position: usize,
}

/// The journal of one log directory; `K` names a log.
#[derive(Debug)]
pub(crate) struct Journal<K> {
    config: JournalConfig,
    owner: Owner,
    file: Option<FileId>,
    state: State,
    ring: Ring,
    next_sequence: u64,
    /// The offsets of each log in the records since the last checkpoint began.
    logs: BTreeMap<K, Range<Offset>>,
    checkpoint: Option<Checkpoint<K>>,
    is_checkpoint_wanted: bool,
    /// A record is missing from the sequence. None may follow until it is retired, or a replay would see corruption.
    has_gap: bool,
    /// Set during the backoff after a full disk.
    retry_at: Option<Instant>,
    record: OpenRecord,
}

impl<K: Ord + Copy> Journal<K> {
    /// Creates no file before [`Self::open`]. An existing one must have no live records.
    pub(crate) fn new(owner: Owner, config: JournalConfig) -> Self {
        Self {
            owner,
            file: None,
            state: State::Closed,
            ring: Ring::new(config.bytes),
            next_sequence: 0,
            logs: BTreeMap::new(),
            checkpoint: None,
            is_checkpoint_wanted: false,
            has_gap: false,
            retry_at: None,
            record: OpenRecord::default(),
            config,
        }
    }

    /// Starts to open the file, unless that has happened.
    pub(crate) fn open(&mut self, storage: &mut StorageQueue) {
        if self.state == State::Closed && self.retry_at.is_none() {
            let (file, path) = (storage.new_file(), self.config.root.join(JOURNAL));
            let create = true;
            self.file = Some(file);
            let open = FileOp::Open { file, path, create };
            self.state = State::Opening(storage.submit(self.owner, open));
        }
    }

    /// Returns whether an operation is in flight, after which a record can follow.
    pub(crate) const fn is_busy(&self) -> bool {
        matches!(
            self.state,
            State::Writing(_, round) | State::Syncing(_, round) if !matches!(round, Round::FirstHeader)
        )
    }

    /// Returns whether the next record has room for an entry.
    pub(crate) fn fits(&self, directory: &str, batch_bytes: usize) -> bool {
        let size = self.record.len().max(RECORD_HEADER_BYTES)
            + format::entry_bytes(directory, batch_bytes);
        self.state == State::Idle
            && !self.has_gap
            && self.retry_at.is_none()
            && size <= self.ring.room()
            && size == Capacity::JournalRecordBytes.fit(self.config.planted, size)
    }

    /// Adds an entry that [fits](Self::fits) to the next record. [`Self::commit`] must follow.
    ///
    /// Returns the log's new [`Self::first_held`].
    pub(crate) fn add(&mut self, log: K, entry: &JournalEntry<'_>) -> Offset {
        self.record.add(entry);
        let offsets = entry.offsets();
        let held = self.logs.entry(log).or_insert(offsets.start..offsets.start);
        held.end = offsets.end;
        let retiring = self.checkpoint.as_ref().and_then(|it| it.logs.get(&log));
        retiring.map_or(held.start, |it| it.start.min(held.start))
    }

    /// Writes the record, if it has entries.
    pub(crate) fn commit(&mut self, storage: &mut StorageQueue) {
        if self.record.len() == 0 {
            return;
        }
        let extent = self.ring.push(self.record.len());
        let mut parts = (self.record).seal(self.config.salt, self.next_sequence, extent.len);
        parts[0].leaves_reserve = extent.grows_file;
        let write = FileOp::WriteMany {
            file: self.file.expect("the file is open"),
            at: extent.at as u64,
            parts,
            bypasses_cache: true,
        };
        self.state = State::Writing(storage.submit(self.owner, write), Round::Commit);
        self.next_sequence += 1;
    }

    /// Returns the lowest offset of a log that a replay would write; `None` if the log is not held.
    pub(crate) fn first_held(&self, log: K) -> Option<Offset> {
        let retiring = self.checkpoint.iter().map(|checkpoint| &checkpoint.logs);
        let held = retiring
            .chain([&self.logs])
            .filter_map(|logs| logs.get(&log));
        held.map(|offsets| offsets.start).min()
    }

    /// Requests a checkpoint if that is needed to release a log. Returns whether the log is still held.
    pub(crate) fn release(&mut self, log: K) -> bool {
        self.is_checkpoint_wanted |= self.logs.contains_key(&log);
        self.first_held(log).is_some()
    }

    pub(crate) fn release_all(&mut self) {
        self.is_checkpoint_wanted |= !self.logs.is_empty();
    }

    /// Returns the next logs whose segments a checkpoint needs fsynced. Begins a checkpoint if one is due.
    pub(crate) fn poll_checkpoint(&mut self) -> Vec<K> {
        let step_bytes = Capacity::JournalStepBytes.size(self.config.planted);
        let is_due = self.is_checkpoint_wanted
            || self.has_gap
            || self.logs.len() >= self.config.logs_max
            // No step is smaller than one log.
            || self.ring.used() >= self.logs.len() * step_bytes
            || self.ring.used() >= self.ring.capacity() / 2;
        if is_due && self.checkpoint.is_none() && !self.logs.is_empty() {
            self.begin_checkpoint();
        }
        let Some(checkpoint) = self.checkpoint.as_mut().filter(|it| it.unsynced.is_empty()) else {
            return Vec::new();
        };
        let is_filling = self.ring.used() >= self.ring.capacity() / 8 * 5;
        let steps = if is_filling { STEPS_UNDER_PRESSURE } else { 1 };
        let count = self.config.planted.limit(checkpoint.step * steps);
        let rest = checkpoint.waiting.len().saturating_sub(count);
        let logs = checkpoint.waiting.split_off(rest);
        checkpoint.unsynced.extend(&logs);
        logs
    }

    fn begin_checkpoint(&mut self) {
        self.is_checkpoint_wanted = false;
        let logs = take(&mut self.logs);
        let mut waiting: Vec<K> = logs.keys().copied().collect();
        if self.config.planted.has(Planted::JOURNAL_OVERWRITTEN_EARLY) {
            waiting.clear();
        }
        let step_bytes = Capacity::JournalStepBytes.size(self.config.planted);
        let steps = self.ring.used().div_ceil(step_bytes).max(1);
        if steps > 1 {
            Capacity::JournalStepBytes.mark_full(self.config.planted);
        }
        self.checkpoint = Some(Checkpoint {
            unsynced: BTreeSet::new(),
            step: waiting.len().div_ceil(steps),
            waiting,
            next_sequence: self.next_sequence,
            next_position: self.ring.head(),
            logs,
        });
    }

    /// Returns the offset up to which the checkpoint waits for a log's segments to be fsynced.
    pub(crate) fn awaited_end(&self, log: K) -> Option<Offset> {
        let checkpoint = self.checkpoint.as_ref()?;
        let is_awaited = checkpoint.unsynced.contains(&log);
        is_awaited.then(|| checkpoint.logs[&log].end)
    }

    pub(crate) fn on_segments_synced(&mut self, log: K) {
        if let Some(checkpoint) = &mut self.checkpoint {
            checkpoint.unsynced.remove(&log);
        }
    }

    /// Writes the header of a checkpoint that no longer waits for any log.
    pub(crate) fn retire(&mut self, storage: &mut StorageQueue) {
        if let Some(checkpoint) = &self.checkpoint
            && checkpoint.unsynced.is_empty()
            && checkpoint.waiting.is_empty()
            && self.state == State::Idle
            && self.retry_at.is_none()
        {
            self.write_header(storage, Round::Retirement, checkpoint.next_sequence);
        }
    }

    pub(crate) fn awaits(&self, id: OpId) -> bool {
        matches!(self.state, State::Opening(op) | State::Writing(op, _) | State::Syncing(op, _) if op == id)
    }

    /// Handles a completion that it [awaits](Self::awaits). An error is fatal for the log directory.
    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        now: Instant,
        result: Result<(), StorageFault>,
    ) -> Result<Option<JournalEvent<K>>, StorageFault> {
        let state = self.state;
        if let Err(fault) = result {
            if fault.kind != FaultKind::NoSpace || matches!(state, State::Syncing(..)) {
                return Err(fault);
            }
            self.retry_at = Some(now.plus_millis(FULL_DISK_PAUSE_MS));
            return Ok(self.on_disk_full(storage));
        }
        match state {
            State::Opening(_) => self.write_header(storage, Round::FirstHeader, 0),
            State::Writing(_, round) => {
                self.sync(storage, round);
                let is_early = round == Round::Commit
                    && self.config.planted.has(Planted::JOURNAL_ACKED_BEFORE_FSYNC);
                return Ok(is_early.then_some(JournalEvent::Committed));
            }
            State::Syncing(_, round) => {
                self.state = State::Idle;
                return Ok(match round {
                    Round::FirstHeader => None,
                    Round::Commit => Some(JournalEvent::Committed),
                    Round::Retirement => Some(self.on_retired()),
                });
            }
            State::Closed | State::Idle => unreachable!("no operation is in flight"),
        }
        Ok(None)
    }

    fn on_disk_full(&mut self, storage: &mut StorageQueue) -> Option<JournalEvent<K>> {
        match std::mem::replace(&mut self.state, State::Idle) {
            // Its logs stay held: the write may have failed only in the zeros after the record.
            State::Writing(_, Round::Commit) => {
                self.has_gap = true;
                self.ring.undo_growth();
                return Some(JournalEvent::Aborted);
            }
            State::Writing(_, Round::Retirement) => {}
            _ => {
                self.state = State::Closed;
                let file = self.file.take().expect("the file was being opened");
                storage.submit(Owner::NOBODY, FileOp::Close { file });
            }
        }
        None
    }

    fn on_retired(&mut self) -> JournalEvent<K> {
        let checkpoint = self.checkpoint.take().expect("a checkpoint wrote it");
        self.ring.retire(checkpoint.next_position);
        if self.logs.is_empty() {
            self.has_gap = false;
        }
        JournalEvent::Retired(checkpoint.logs.into_keys().collect())
    }

    fn write_header(&mut self, storage: &mut StorageQueue, round: Round, first: u64) {
        let salt = self.config.salt;
        let data = WriteData::from_body(Header { salt, first }.encode());
        let (file, at) = (self.file.expect("the file is open"), 0);
        let id = storage.submit(self.owner, FileOp::Write { file, at, data });
        self.state = State::Writing(id, round);
    }

    fn sync(&mut self, storage: &mut StorageQueue, round: Round) {
        let files = vec![sync_target(self.file.expect("the file is open"))];
        let dirs = Vec::from_iter((round == Round::FirstHeader).then(|| self.config.root.clone()));
        let id = storage.submit(self.owner, FileOp::Sync { files, dirs });
        self.state = State::Syncing(id, round);
    }

    /// Returns whether no record is live.
    pub(crate) fn is_empty(&self) -> bool {
        self.logs.is_empty() && self.checkpoint.is_none()
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        self.retry_at.take_if(|at| *at <= now);
    }
}

const fn sync_target(file: FileId) -> SyncTarget {
    SyncTarget {
        file,
        generation: Generation(0),
    }
}
