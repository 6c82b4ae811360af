//! Loads the latest valid snapshot at startup, and replays the log after it.

use bytes::Bytes;

use crate::{
    batch::BatchIter,
    ids::Offset,
    storage::{ReadFile, ReadProgress, StorageFault},
    time::Timestamp,
};

use super::{
    Phase, Raft,
    config::RaftContext,
    control::ControlRecord,
    entry::{BATCH_BYTES_MAX, Content, Entry, EntryFault},
    error::RaftError,
    messages::LogPosition,
    snapshot::{Snapshot, SnapshotFault, SnapshotId},
    snapshots::SnapshotInfo,
    startup::Step,
    truncate::Truncation,
};

impl Raft {
    /// Reads the latest untried snapshot that ends at or above the log start offset, or that an unflushed log follows.
    pub(super) fn next_snapshot(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let log_start = self.log.start();
        let Phase::Loading(loading) = &mut self.phase else {
            return Ok(());
        };

        // A crash can keep the later segments of those appended after an installed snapshot, and lose the first. They are a torn
        // tail. As with any torn tail, corruption of the last fsync before a power loss looks the same, because the flushed offset
        // lags by that fsync. A corrupt snapshot rules it out: the flushed offset may have been lowered for its own installation.
        let flushed = loading
            .checkpoint
            .filter(|_| loading.corrupt.is_none() && !self.config.clean);
        if let Some((id, len)) = loading.untried.pop()
            && (id.end_offset >= log_start || flushed.is_some_and(|it| it <= id.end_offset))
        {
            let path = self.log.dir().join(&id.file_name());
            let read = ReadFile::start(cx.storage, self.local.owner, path, u32::MAX);
            loading.step = Step::Snapshot(id, len, read);
            return Ok(());
        }
        if log_start > 0 {
            return Err(loading.corrupt.map_or(
                RaftError::Hole {
                    snapshot: 0,
                    log_start,
                },
                |(id, fault)| RaftError::Snapshot {
                    path: self.log.dir().join(&id.file_name()),
                    fault,
                    log_start,
                },
            ));
        }
        self.replay_from(cx, 0)
    }

    pub(super) fn on_snapshot_read(
        &mut self,
        cx: &mut RaftContext<'_>,
        (id, len): (SnapshotId, u64),
        progress: Result<ReadProgress, StorageFault>,
    ) -> Result<(), RaftError> {
        let path = self.log.dir().join(&id.file_name());
        let decoded = match progress {
            Ok(ReadProgress::Pending) => return Ok(()),
            Ok(ReadProgress::Content(content)) => Snapshot::decode(id, &content),
            Ok(ReadProgress::TooLarge) => Err(SnapshotFault::TooLarge),
            Ok(ReadProgress::Missing) => Err(SnapshotFault::Footer),
            Err(fault) => return Err(RaftError::Storage { path, fault }),
        };

        // An older snapshot may do, if the log still continues it.
        let snapshot = match decoded {
            Ok(snapshot) => snapshot,
            Err(fault) => {
                self.outbox.emit(self.snapshots.report(id, "it is skipped"));
                self.snapshots.corrupt(path);
                if let Phase::Loading(loading) = &mut self.phase {
                    loading.corrupt.get_or_insert((id, fault));
                }
                return self.next_snapshot(cx);
            }
        };

        if self.is_within_log(id) {
            self.check_records(&snapshot.records)?;
            self.note_snapshots(cx, (id, len), snapshot.last_timestamp);
            self.restore_snapshot(id, snapshot, false);
            return self.replay_from(cx, id.end_offset);
        }

        // The log does not continue the snapshot. After an interrupted installation that is expected, and the snapshot replaces it.
        let is_own = snapshot.voters.len() == 1 && snapshot.voters.contains(self.local.key);
        if is_own && id.end_offset < self.log.start() {
            return Err(RaftError::Hole {
                snapshot: id.end_offset,
                log_start: self.log.start(),
            });
        }
        if is_own && !self.is_forced_snapshot(id) {
            // No peer could have sent this snapshot, so the log once contained all of it.
            return Err(RaftError::LogShort {
                log_end: self.log.end(),
                snapshot: id.end_offset,
            });
        }

        self.check_records(&snapshot.records)?;
        self.note_snapshots(cx, (id, len), snapshot.last_timestamp);
        if let Phase::Loading(loading) = &mut self.phase {
            loading.step = Step::Replacing;
        }
        self.log
            .begin_truncation(cx, Truncation::All(id, Box::new(snapshot)));
        Ok(())
    }

    /// Returns whether the log contains the snapshot's end offset and epoch.
    pub(super) fn is_within_log(&self, id: SnapshotId) -> bool {
        let same = LogPosition {
            epoch: id.epoch,
            end: id.end_offset,
        };
        let own = self.log.end_of(id.epoch);
        // A fully truncated log has no epochs before its start.
        let is_silent = self.log.latest_epoch().is_none();
        let agrees = own.is_some_and(|(epoch, end)| epoch == same.epoch && same.end <= end);
        (self.log.start()..=self.log.end()).contains(&same.end) && (is_silent || agrees)
    }

    /// Registers the loaded snapshot and all older ones.
    fn note_snapshots(
        &mut self,
        cx: &mut RaftContext<'_>,
        (id, len): (SnapshotId, u64),
        timestamp: Timestamp,
    ) {
        let log_start = self.log.start().min(id.end_offset);
        self.snapshots.found(id, SnapshotInfo { len, timestamp });
        if let Phase::Loading(loading) = &mut self.phase {
            loading.epoch = id.epoch;
            for (older, len) in loading.untried.drain(..) {
                // Older snapshots are not read, so the latest one's timestamp serves as an upper bound.
                self.snapshots.found(older, SnapshotInfo { len, timestamp });
            }
        }
        self.snapshots.remove_before(cx.storage, log_start);
    }

    pub(super) fn replay_from(
        &mut self,
        cx: &mut RaftContext<'_>,
        offset: Offset,
    ) -> Result<(), RaftError> {
        let end = self.log.end();
        let Phase::Loading(loading) = &mut self.phase else {
            return Ok(());
        };
        loading.next = offset;
        if offset >= end {
            loading.step = Step::Replayed;
            return self.maybe_finish_loading(cx);
        }
        loading.step = Step::Replaying;
        match self.log.read(cx, offset) {
            Some(progress) => self.on_progress(cx, progress),
            None => Ok(()),
        }
    }

    pub(super) fn on_replayed(
        &mut self,
        cx: &mut RaftContext<'_>,
        bytes: &Bytes,
    ) -> Result<(), RaftError> {
        let Phase::Loading(loading) = &self.phase else {
            return Ok(());
        };
        let (from, mut next, mut epoch) = (loading.next, loading.next, loading.epoch);
        for view in BatchIter::new(bytes, 0).with_size_max(BATCH_BYTES_MAX) {
            let corrupt = |fault| RaftError::Corrupt {
                offset: next,
                fault,
            };
            let view = view.map_err(|fault| corrupt(fault.into()))?;
            let entry = Entry::read(&view, bytes).map_err(corrupt)?;
            if entry.base_offset != next || entry.epoch < epoch {
                return Err(RaftError::Sequence {
                    expected: next,
                    found: entry.base_offset,
                    epoch: entry.epoch,
                });
            }
            (next, epoch) = (entry.next_offset, entry.epoch);
            self.take_entry(entry)?;
        }
        if next == from {
            let fault = EntryFault::Foreign;
            return Err(RaftError::Corrupt {
                offset: next,
                fault,
            });
        }
        if let Phase::Loading(loading) = &mut self.phase {
            loading.epoch = epoch;
        }
        self.replay_from(cx, next)
    }

    /// Tracks an entry until it is committed. A voter set in it takes effect immediately (KIP-853).
    pub(super) fn take_entry(&mut self, entry: Entry) -> Result<(), RaftError> {
        match &entry.content {
            Content::Data(records) => self.check_records(records)?,
            Content::Control(records) => {
                for record in records {
                    if let ControlRecord::Voters(voters) = record {
                        self.membership
                            .append(voters.clone(), entry.base_offset, self.local.key);
                    }
                }
            }
        }
        self.commits.append(entry);
        Ok(())
    }

    pub(super) fn check_records(&self, records: &[Bytes]) -> Result<(), RaftError> {
        let check = self.config.check_record;
        let Some(cluster_id) = &self.config.cluster_id else {
            return Ok(());
        };
        records.iter().try_for_each(|record| {
            check(cluster_id, record).map_err(|reason| RaftError::OtherCluster { reason })
        })
    }
}
