//! Rejects unsafe truncations, and backs up possibly acknowledged records before a follower truncates them.

use super::{Elections, Partition, Role};
use crate::{
    capacity::Capacity,
    event::Event,
    id_ranges::TRUNCATED_TAIL_READS,
    ids::{Offset, Uuid},
    log::{
        FetchSlice, LogContext, ReadError, ReadForm, ReadId, ReadOutcome, ReadRequest,
        set_aside_name,
    },
    planted::Planted,
    replication::{
        Effects,
        following::{Stage, Truncation},
    },
    storage::{
        Completion, FaultKind, FileId, FileOp, FilePath, Generation, OpId, Owner, StorageFault,
        SyncTarget, WriteData,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    CreateDirectory,
    Write,
    Read,
    Trim,
    Sync,
}

#[derive(Debug)]
pub(super) struct TailBackup {
    truncation: Truncation,
    path: FilePath,
    file: Option<FileId>,
    from: Offset,
    next: Offset,
    position: u64,
    step: Step,
    /// The latest file operation, which also names the read that follows it.
    op: OpId,
}

impl Partition {
    pub(crate) fn set_elections(&mut self, elections: Elections) {
        self.guard.set_elections(elections);
    }

    /// Sets `unclean.leader.election.enable`.
    pub(crate) const fn allow_unclean_election(&mut self, is_allowed: bool) {
        self.guard.allow_unclean_election(is_allowed);
    }

    /// Returns whether a truncation is rejected, or must wait for a backup of the records.
    pub(super) fn hold_truncation(
        &mut self,
        log: &mut LogContext<'_>,
        truncation: Truncation,
        effects: &mut Effects,
    ) -> bool {
        // A new tiered leader truncates in the turn of its role change.
        self.drop_stale_backup(log);
        let from = truncation.to.max(self.log.start());
        let from = self
            .first_unuploaded(truncation)
            .map_or(from, |at| at.min(from));
        if from >= self.log.end() || log.planted.has(Planted::LAST_LEADER_WINS) {
            return false;
        }
        let is_committed = from < self.high_watermark;
        if is_committed && !self.guard.may_truncate(&self.log, self.high_watermark) {
            self.reject_truncation(log, truncation.to, effects);
            return true;
        }
        // The high watermark lags, so any record from before such an election may have been acknowledged.
        let predates_recovery = self.guard.predates_recovery(&self.log, from);
        let (start, first_dirty) = (self.log.start(), self.log.first_dirty_offset());
        let is_compacted = self.log.config().cleanup_policy.compact || first_dirty > start;
        if is_compacted && from > start && !truncation.fully && (is_committed || from < first_dirty)
        {
            // Compaction may have removed older values in favour of the truncated records, so fetch everything again.
            self.begin_backup(log, Truncation::restart_at(start), start);
        } else if is_committed || predates_recovery {
            self.begin_backup(log, truncation, from);
        }
        self.guard.backup.is_some()
    }

    /// Returns whether this log may have acknowledged records that its leader has lost.
    pub(crate) fn may_have_lost_records(&self) -> bool {
        let has_records = self.checkpoints.high_watermark().max(self.log.end()) > 0;
        self.guard.has_rejected() || has_records && self.guard.missed_recovery(&self.assignment)
    }

    /// Returns whether this follower stays out of the ISR because it has committed records that its leader lacks.
    pub(crate) const fn has_rejected_truncation(&self) -> bool {
        self.guard.has_rejected() && self.following().is_some()
    }

    fn reject_truncation(&mut self, log: &LogContext<'_>, to: Offset, effects: &mut Effects) {
        if let Role::Following(following) = &mut self.role {
            following.stage = Stage::Fetching;
            if self.guard.reject(following.epoch) {
                effects.events.push(Event::TruncationRejected {
                    partition: self.name.clone(),
                    leader: following.leader,
                    epoch: following.epoch,
                    to,
                    high_watermark: self.high_watermark,
                });
            }
        }
        self.pause_following(log);
    }

    fn begin_backup(&mut self, log: &mut LogContext<'_>, truncation: Truncation, from: Offset) {
        debug_assert!(self.guard.backup.is_none() && from < self.log.end());
        // A retry reuses the name, so crashes and a full disk do not pile up backups.
        let mut id = self.topic_id.0;
        id[4..8].copy_from_slice(&self.assignment.epoch.0.to_be_bytes());
        id[8..].copy_from_slice(&self.log.end().to_be_bytes());
        let name = set_aside_name(&self.name, Uuid(id), "truncated");
        let dir = self.log.dir().parent().join(&name);
        let path = dir.join(&format!("{from:020}.log"));
        let op = log
            .storage
            .submit(self.log.owner(), FileOp::CreateDir { dir });
        self.set_stage(Stage::SavingTail);
        self.guard.backup = Some(Box::new(TailBackup {
            truncation,
            path,
            file: None,
            from,
            next: from,
            position: 0,
            step: Step::CreateDirectory,
            op,
        }));
    }

    /// Abandons the backup after a role change or a shutdown.
    pub(super) fn drop_stale_backup(&mut self, log: &mut LogContext<'_>) {
        if !matches!(&self.role, Role::Following(it) if it.stage == Stage::SavingTail) {
            self.take_backup(log);
        }
    }

    fn take_backup(&mut self, log: &mut LogContext<'_>) -> Option<Box<TailBackup>> {
        let backup = self.guard.backup.take()?;
        if let Some(file) = backup.file {
            log.storage.submit(Owner::NOBODY, FileOp::Close { file });
        }
        Some(backup)
    }

    pub(super) fn awaits_backup(&self, id: OpId) -> bool {
        self.guard
            .backup
            .as_ref()
            .is_some_and(|backup| backup.op == id)
    }

    pub(super) fn on_backup_completion(
        &mut self,
        log: &mut LogContext<'_>,
        completion: Completion,
        effects: &mut Effects,
    ) {
        let backup = self
            .guard
            .backup
            .as_mut()
            .expect("the completion is awaited");
        if let Err(fault) = completion.result {
            if backup.step == Step::Sync {
                effects.sync_failed = Some((backup.path.clone(), fault));
            }
            return self.end_backup(log, Some(fault), effects);
        }
        match (backup.step, backup.file) {
            (Step::CreateDirectory, _) => {
                let (file, path) = (log.storage.new_file(), backup.path.clone());
                backup.file = Some(file);
                let create = true;
                backup.submit(log, Step::Write, FileOp::Open { file, path, create });
            }
            (Step::Write, _) => self.read_tail(log, effects),
            (Step::Trim, Some(file)) => {
                let dir = backup.path.parent();
                let generation = Generation(1);
                let sync = FileOp::Sync {
                    files: vec![SyncTarget { file, generation }],
                    dirs: vec![dir.parent(), dir],
                };
                backup.submit(log, Step::Sync, sync);
            }
            (Step::Sync, _) => self.end_backup(log, None, effects),
            (Step::Read, _) | (Step::Trim, None) => unreachable!("no operation is in flight"),
        }
    }

    fn read_tail(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        let backup = self.guard.backup.as_mut().expect("a backup is in progress");
        if backup.next >= self.log.end() {
            let (file, len) = (backup.file.expect("the file is open"), backup.position);
            return backup.submit(log, Step::Trim, FileOp::Truncate { file, len });
        }
        backup.step = Step::Read;
        let request = ReadRequest {
            offset: backup.next,
            max_bytes: Capacity::TailBackupBytes.size_u32(log.planted),
            min_one_batch: true,
            limit: self.log.end(),
            form: ReadForm::Bytes,
            id: backup.read_id(),
        };
        match self.log.read(log, request) {
            ReadOutcome::Ready(slice) => self.on_tail_read(log, request.id, Ok(slice), effects),
            ReadOutcome::Failed(error) => self.on_tail_read(log, request.id, Err(error), effects),
            ReadOutcome::Pending => {}
        }
    }

    pub(super) const fn is_tail_read(id: ReadId) -> bool {
        id.0 & TRUNCATED_TAIL_READS == TRUNCATED_TAIL_READS
    }

    pub(super) fn on_tail_read(
        &mut self,
        log: &mut LogContext<'_>,
        id: ReadId,
        result: Result<FetchSlice, ReadError>,
        effects: &mut Effects,
    ) {
        let Some(backup) = self.guard.backup.as_mut().filter(|it| it.read_id() == id) else {
            return;
        };
        let Some(slice) = result.ok().filter(|slice| slice.next_offset > backup.next) else {
            return self.end_backup(log, Some(StorageFault::new(FaultKind::Io)), effects);
        };
        if slice.next_offset < self.log.end() {
            Capacity::TailBackupBytes.mark_if_batches_fill(log.planted, slice.size);
        }
        let body = slice.contiguous().clone();
        let (file, at) = (backup.file.expect("the file is open"), backup.position);
        backup.next = slice.next_offset;
        backup.position += body.len() as u64;
        let data = WriteData {
            leaves_reserve: true,
            ..WriteData::from_body(body)
        };
        backup.submit(log, Step::Write, FileOp::Write { file, at, data });
    }

    /// Truncates after a durable backup. After a fault the log stays whole, and the next fetch finds the divergence again.
    fn end_backup(
        &mut self,
        log: &mut LogContext<'_>,
        fault: Option<StorageFault>,
        effects: &mut Effects,
    ) {
        let backup = self.take_backup(log).expect("a backup is in progress");
        effects.events.push(Event::TruncatedTailSetAside {
            partition: self.name.clone(),
            file: backup.path,
            from: backup.from,
            end: self.log.end(),
            fault,
        });
        if fault.is_none() {
            self.guard.on_tail_saved();
            return self.prepare_truncation(log, backup.truncation, effects);
        }
        self.set_stage(Stage::Fetching);
        self.pause_following(log);
    }

    /// Returns the first record below a truncation that the remote log may lack. It is lost too if the log restarts above it.
    fn first_unuploaded(&self, truncation: Truncation) -> Option<Offset> {
        let (tiers, guard, log) = (super::Tiers::of(self), &self.guard, &self.log);
        // The metadata may not show yet what the leader has uploaded there.
        let is_unknown = truncation.fully
            && tiers.uploads()
            && guard.predates_recovery(log, tiers.pending_start())
            && guard.may_truncate(log, self.high_watermark);
        tiers
            .divergence()
            .or_else(|| is_unknown.then(|| tiers.pending_start()))
    }
}

impl TailBackup {
    fn submit(&mut self, log: &mut LogContext<'_>, step: Step, op: FileOp) {
        self.step = step;
        self.op = log.storage.submit(self.op.owner, op);
    }

    const fn read_id(&self) -> ReadId {
        ReadId(TRUNCATED_TAIL_READS | self.op.seq)
    }
}
