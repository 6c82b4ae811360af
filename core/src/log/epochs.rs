//! The leader epoch cache and its file, `leader-epoch-checkpoint`.
//!
//! The file is replaced atomically: write, fsync, rename, fsync the directory. The first checkpoint of an empty log is written in
//! place with one fsync: nothing depends on it yet, and a crash leaves either an unreadable file or its single entry.

use std::{
    borrow::Cow,
    ops::{Deref, Range},
};

use super::{
    Log, LogContext, LogEvent,
    checkpoint::{encode_epochs, with_checksum},
    durability::Durability,
    env::{Env, Pending, overwrite},
    epoch_cache::EpochCache,
    side_files::Failure,
};
use crate::{
    event::StartReason,
    ids::{Epoch, Offset},
    storage::{FaultKind, FileId, FileOp, Generation, OpResult, StorageFault, SyncTarget},
};

pub(crate) const EPOCH_FILE: &str = "leader-epoch-checkpoint";
const TEMPORARY_FILE: &str = "leader-epoch-checkpoint.tmp";

/// Dereferences to the cache. Outside recovery and [`Log::start_leader_epoch`], every change to it schedules a checkpoint.
#[derive(Debug, Default)]
pub(super) struct Epochs {
    cache: EpochCache,
    durable: Vec<(Epoch, Offset)>,
    write: Option<Write>,
    /// The cache changed since the last write started, or that write failed on a full disk.
    is_dirty: bool,
    /// The latest epoch is empty, and its first batch schedules the checkpoint.
    is_deferred: bool,
    is_file_missing: bool,
    /// The epoch with which an emptied log opened.
    kept: Option<Epoch>,
    /// The lowest offset whose batch had another epoch than the file gave it, when the log was recovered.
    first_disputed: Option<Offset>,
    /// A log start offset that takes effect once the file has it. Below feature level 5, recovery needs this second witness.
    pending_start: Option<(Offset, StartReason)>,
}

#[derive(Debug)]
struct Write {
    entries: Vec<(Epoch, Offset)>,
    file: FileId,
    is_in_place: bool,
    step: Step,
    outstanding: u32,
    dir_changes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Write,
    Sync,
    Rename,
    SyncDir,
}

impl Epochs {
    pub(super) fn load(&mut self, entries: Vec<(Epoch, Offset)>, is_file_missing: bool) {
        self.cache = EpochCache::from_entries(entries.clone());
        self.durable = entries;
        self.is_file_missing = is_file_missing;
    }

    /// Drops the entries above `offset`, which recovery rebuilds from the batches.
    pub(super) fn start_recovery(&mut self, offset: Offset) {
        self.cache.truncate_from_end(offset.saturating_add(1));
    }

    pub(super) fn on_recovered_batch(&mut self, epoch: Epoch, start: Offset) {
        if self.latest() < Some(epoch) {
            self.cache.assign(epoch, start);
        }
    }

    /// Trims the cache to the log's offsets, and writes it unless it equals `checkpointed`.
    ///
    /// An emptied log keeps an epoch up to `kept_max`. With its records gone, nothing else tells an election how recent it is.
    pub(super) fn finish_recovery(
        &mut self,
        env: &mut Env<'_>,
        log: Range<Offset>,
        checkpointed: Option<&EpochCache>,
        kept_max: Option<Epoch>,
    ) {
        let is_emptied = log.is_empty() && log.start > 0;
        let keeps_epoch = is_emptied && self.epoch_for(log.end) <= kept_max;
        let end = log.end + Offset::from(keeps_epoch);
        let is_trimmed =
            self.cache.truncate_from_end(end) | self.cache.truncate_from_start(log.start);
        self.kept = self.latest().filter(|_| keeps_epoch);
        // An empty log needs no file before its first epoch.
        let is_current = match checkpointed {
            Some(checkpointed) => *checkpointed == self.cache,
            None => self.entries().is_empty() && log.start == log.end,
        };
        if is_trimmed || !is_current {
            self.on_changed(env, log.end);
        }
    }

    /// Compares the recovered cache with the file, among the `unflushed` offsets. There, either may be wrong: the file may be stale,
    /// and no CRC covers a batch's epoch.
    pub(super) fn note_dispute(&mut self, file: Option<&EpochCache>, unflushed: Range<Offset>) {
        let difference = file.and_then(|it| self.cache.first_difference(it.entries()));
        self.first_disputed = difference
            .map(|offset| offset.max(unflushed.start))
            .filter(|offset| unflushed.contains(offset));
    }

    /// Starts `epoch` at the log end.
    pub(super) fn assign(&mut self, env: &mut Env<'_>, epoch: Epoch, log_end: Offset) {
        if self.cache.assign(epoch, log_end) || self.is_deferred {
            self.on_changed(env, log_end);
        }
    }

    pub(super) fn truncate_from_end(&mut self, env: &mut Env<'_>, offset: Offset, log_end: Offset) {
        if self.cache.truncate_from_end(offset) {
            self.on_changed(env, log_end);
        }
    }

    pub(super) fn truncate_from_start(&mut self, env: &mut Env<'_>, log: Range<Offset>) {
        if self.cache.truncate_from_start(log.start) {
            self.on_changed(env, log.end);
        }
    }

    /// Writes the file as if the log began at `log.start`. Repeating this retries a write that found the disk full.
    pub(super) fn record_start(
        &mut self,
        env: &mut Env<'_>,
        log: Range<Offset>,
        reason: StartReason,
    ) {
        if self.pending_start() < Some(log.start) {
            self.pending_start = Some((log.start, reason));
            self.is_dirty = true;
        }
        self.maybe_write(env, log.end);
    }

    pub(super) fn pending_start(&self) -> Option<Offset> {
        self.pending_start.map(|(start, _)| start)
    }

    pub(super) fn cancel_start(&mut self, env: &mut Env<'_>, log_end: Offset) {
        if self.pending_start.take().is_some() {
            self.on_changed(env, log_end);
        }
    }

    /// Trims the cache to as much of the pending log start offset as is durable, and returns that.
    pub(super) fn take_recorded_start(&mut self) -> Option<(Offset, StartReason)> {
        let (pending, reason) = self.pending_start?;
        let start = if self.is_idle() {
            pending
        } else {
            let next = self.write.as_ref().map_or(&self.durable, |it| &it.entries);
            pending.min(self.durable.first()?.1).min(next.first()?.1)
        };
        self.pending_start.take_if(|_| start == pending);
        self.cache.truncate_from_start(start);
        Some((start, reason))
    }

    /// Returns what the file should contain.
    fn to_write(&self) -> Cow<'_, EpochCache> {
        let mut cache = Cow::Borrowed(&self.cache);
        if let Some(start) = self.pending_start() {
            cache.to_mut().truncate_from_start(start);
        }
        cache
    }

    pub(super) fn clear(&mut self, env: &mut Env<'_>, log_end: Offset) {
        self.pending_start = None;
        self.cache.clear();
        self.on_changed(env, log_end);
    }

    fn on_changed(&mut self, env: &mut Env<'_>, log_end: Offset) {
        self.is_dirty = true;
        self.maybe_write(env, log_end);
    }

    pub(super) fn maybe_write(&mut self, env: &mut Env<'_>, log_end: Offset) {
        if self.write.is_some() || !self.is_dirty || !env.is_open {
            return;
        }
        (self.is_dirty, self.is_deferred) = (false, false);
        let (file, entries) = (env.storage.new_file(), self.to_write().entries().to_vec());
        let is_in_place = std::mem::take(&mut self.is_file_missing)
            && log_end == 0
            && matches!(entries[..], [(_, 0)]);
        let name = if is_in_place {
            EPOCH_FILE
        } else {
            TEMPORARY_FILE
        };
        let mut text = encode_epochs(&entries);
        if env.integrity.writes_checksums {
            text = with_checksum(&text);
        }
        for op in overwrite(file, env.dir.join(name), text) {
            env.submit(op, Pending::Epochs);
        }
        self.write = Some(Write {
            entries,
            file,
            is_in_place,
            step: Step::Write,
            outstanding: 3,
            dir_changes: 0,
        });
    }

    /// Returns whether a checkpoint became durable.
    pub(super) fn on_completion(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        result: Result<OpResult, StorageFault>,
    ) -> Result<bool, Failure> {
        let mut write = self
            .write
            .take()
            .expect("a write ends after its operations");
        if let Err(fault) = result {
            self.is_dirty = true;
            env.pending.abandon_epoch_write();
            env.close(write.file);
            let path = env.dir.join(EPOCH_FILE);
            return match write.step {
                Step::Sync | Step::SyncDir => Err(Failure::Sync(path, fault)),
                Step::Write | Step::Rename if fault.kind == FaultKind::NoSpace => Ok(false),
                Step::Write | Step::Rename => Err(Failure::Fault(path, fault)),
            };
        }
        write.outstanding -= 1;
        if write.outstanding > 0 || write.advance(env, durability) {
            self.write = Some(write);
            return Ok(false);
        }
        env.close(write.file);
        self.durable = write.entries;
        durability.on_dir_synced(write.dir_changes);
        self.report_durable(env.events);
        self.maybe_write(env, durability.end());
        Ok(true)
    }

    /// Abandons the write in progress and returns its open file.
    pub(super) fn abandon(&mut self) -> Option<FileId> {
        self.write.take().map(|write| write.file)
    }

    fn report_durable(&self, events: &mut Vec<LogEvent>) {
        if let Some(&(epoch, _)) = self.durable.last() {
            events.push(LogEvent::EpochRecorded { epoch });
        }
    }

    /// Returns the lowest offset whose epoch a crash could leave missing or wrong in the file.
    pub(super) fn first_unrecorded(&self) -> Option<Offset> {
        let files = self
            .write
            .iter()
            .map(|write| &write.entries)
            .chain([&self.durable]);
        let wanted = self.to_write();
        let difference = |file: &Vec<(Epoch, Offset)>| match wanted.first_difference(file)? {
            // The epoch may have begun below the pending start, among batches that are still in the log.
            offset if Some(offset) <= self.pending_start() => self.first_difference(file),
            offset => Some(offset),
        };
        files.filter_map(difference).min()
    }

    /// Limits a flushed offset to the batches that recovery may check against the file.
    pub(super) fn limit_checkpoint(&self, offset: Offset) -> Offset {
        if self.is_idle() {
            return offset;
        }
        offset.min(self.first_unrecorded().unwrap_or(offset))
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.write.is_none() && !self.is_dirty
    }
}

impl Deref for Epochs {
    type Target = EpochCache;

    fn deref(&self) -> &EpochCache {
        &self.cache
    }
}

impl Log {
    /// Starts `epoch` at the log end (KIP-101).
    ///
    /// A new leader records its epoch even if it stays empty. [`LogEvent::EpochRecorded`] follows once that is durable.
    pub(crate) fn assign_epoch(&mut self, cx: &mut LogContext<'_>, epoch: Epoch) {
        if !self.is_open() {
            return;
        }
        let mut w = self.writer(cx);
        if w.epochs.latest() >= Some(epoch) {
            w.epochs.report_durable(w.env.events);
        } else {
            w.epochs.assign(&mut w.env, epoch, w.durability.end());
        }
    }

    /// Retries a checkpoint that failed on a full disk, for an owner that never calls [`Log::write_indexes`].
    pub(crate) fn retry_epoch_checkpoint(&mut self, cx: &mut LogContext<'_>) {
        let mut w = self.writer(cx);
        w.epochs.maybe_write(&mut w.env, w.durability.end());
    }

    /// Returns whether every epoch is durable in the checkpoint file.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn epochs_recorded(&self) -> bool {
        self.epochs().first_unrecorded().is_none()
    }

    /// Returns the latest leader epoch.
    #[must_use]
    pub(crate) fn latest_epoch(&self) -> Option<Epoch> {
        self.epochs().latest()
    }

    /// Serves OffsetForLeaderEpoch: the largest known epoch at most `epoch` and its end offset, `None` if there is none.
    #[must_use]
    pub fn epoch_end(&self, epoch: Epoch) -> Option<(Epoch, Offset)> {
        self.epochs().end_of(epoch, self.end())
    }

    /// Returns whether the log has no epoch, or only the one that it kept when it opened without records.
    pub(crate) fn has_begun_no_epoch(&self) -> bool {
        let epochs = self.epochs();
        epochs.latest().is_none() || epochs.latest() == epochs.kept
    }

    /// Returns the end of the batches whose epochs recovery had no reason to doubt.
    pub(crate) fn undisputed_end(&self) -> Offset {
        self.epochs().first_disputed.unwrap_or_else(|| self.end())
    }

    pub(crate) fn epoch_entries(&self) -> &[(Epoch, Offset)] {
        self.epochs().entries()
    }

    /// As [`Log::assign_epoch`], but the checkpoint waits for the epoch's first batch, so an election writes nothing to idle logs.
    /// A replica that forgets an empty epoch has the same log as one that never led in it.
    pub(crate) fn start_leader_epoch(&mut self, cx: &mut LogContext<'_>, epoch: Epoch) {
        let end = self.end();
        if self.is_open() && self.start() < end && self.latest_epoch() < Some(epoch) {
            let epochs = self.writer(cx).epochs;
            epochs.is_deferred |= epochs.cache.assign(epoch, end);
        } else {
            self.assign_epoch(cx, epoch);
        }
    }

    /// Returns the log start offset that waits for this checkpoint.
    pub(crate) fn pending_start(&self) -> Option<Offset> {
        self.epochs().pending_start()
    }

    pub(super) fn on_epoch_write_step(
        &mut self,
        cx: &mut LogContext<'_>,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        let mut w = self.writer(cx);
        if w.epochs.on_completion(&mut w.env, w.durability, result)? {
            self.apply_recorded_start(cx);
            self.poll_close(cx);
        }
        Ok(())
    }
}

impl Write {
    /// Submits the next step; returns false after the last.
    fn advance(&mut self, env: &mut Env<'_>, durability: &Durability) -> bool {
        let target = SyncTarget {
            file: self.file,
            generation: Generation::default(),
        };
        let sync = |files, dirs| FileOp::Sync { files, dirs };
        let (step, op) = match self.step {
            Step::Write if self.is_in_place => {
                (Step::SyncDir, sync(vec![target], vec![env.dir.clone()]))
            }
            Step::Write => (Step::Sync, sync(vec![target], Vec::new())),
            Step::Sync => {
                let (from, to) = (env.dir.join(TEMPORARY_FILE), env.dir.join(EPOCH_FILE));
                (Step::Rename, FileOp::Rename { from, to })
            }
            Step::Rename => (Step::SyncDir, sync(Vec::new(), vec![env.dir.clone()])),
            Step::SyncDir => return false,
        };
        (self.step, self.outstanding, self.dir_changes) = (step, 1, durability.dir_changes());
        env.submit(op, Pending::Epochs);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovered_batch_of_an_earlier_epoch_removes_no_entry() {
        let mut epochs = Epochs::default();
        for (epoch, start) in [(3, 0), (2, 10), (4, 20)] {
            epochs.on_recovered_batch(Epoch(epoch), start);
        }
        assert_eq!(epochs.entries(), [(Epoch(3), 0), (Epoch(4), 20)]);
    }
}
