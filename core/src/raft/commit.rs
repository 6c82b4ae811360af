//! Appends and commits entries, and triggers snapshots and log cleanup.

use bytes::Bytes;

use crate::{ids::Offset, planted::Planted, storage::Completion, time::Timestamp};

use super::{
    Phase, Raft,
    config::RaftContext,
    control::ControlRecord,
    entry::{Content, Entry},
    error::RaftError,
    event::{AppendError, RaftEvent},
    role::Role,
    snapshot::{Snapshot, SnapshotId},
    snapshots::Requested,
};

impl Raft {
    /// Appends records as one atomic batch, and returns its first and last offset. [`RaftEvent::Committed`] reports the commit.
    ///
    /// # Errors
    /// Nothing was appended, for the reason given.
    pub(crate) fn append(
        &mut self,
        cx: &mut RaftContext<'_>,
        records: Vec<Bytes>,
    ) -> Result<(Offset, Offset), AppendError> {
        if !self.is_leader() {
            return Err(self.not_leader());
        }
        if records.is_empty() {
            return Err(AppendError::Empty);
        }
        match self.append_content(cx, Content::Data(records)) {
            Ok(offsets) => Ok(offsets),
            Err(RaftError::Build(_)) => Err(AppendError::TooLarge),
            Err(error) => {
                self.fail(&error);
                Err(self.not_leader())
            }
        }
    }

    const fn not_leader(&self) -> AppendError {
        AppendError::NotLeader {
            epoch: self.epoch(),
            leader: self.leader_id(),
        }
    }

    pub(super) fn append_content(
        &mut self,
        cx: &mut RaftContext<'_>,
        content: Content,
    ) -> Result<(Offset, Offset), RaftError> {
        // Records cannot carry a timestamp before 1970.
        let now = Timestamp::from_millis(cx.now.wall.as_millis().max(0));
        let (entry, batch) = Entry::build(self.log.end(), self.epoch(), now, content)?;
        self.log
            .append(cx, &batch, self.epoch())
            .map_err(|error| RaftError::Append { error })?;
        let offsets = (entry.base_offset, entry.next_offset - 1);
        self.commits.append(entry);
        // Entries appended in one turn share one fsync, which would otherwise start after the first write.
        self.log.flush_together();
        Ok(offsets)
    }

    /// Counts the leader's own log towards the majority, up to its flushed offset.
    pub(super) fn update_leader_progress(&mut self, cx: &mut RaftContext<'_>) {
        if self.bootstrap.is_active() {
            return;
        }
        let durable_end = if cx.planted.has(Planted::ACK_BEFORE_FSYNC) {
            self.log.readable_end()
        } else {
            self.log.flushed_end()
        };
        if let Role::Leader(leader) = &mut self.role {
            leader.on_durable(self.membership.voters(), self.local.key, durable_end);
            self.commit_by_majority(cx);
        }
    }

    /// Advances the high watermark and emits the newly committed entries.
    pub(super) fn advance(&mut self, cx: &mut RaftContext<'_>, committed: Option<Offset>) {
        let Some(committed) = committed.filter(|end| *end > self.high_watermark()) else {
            return;
        };
        assert!(
            committed <= self.log.end(),
            "the high watermark passes the log end"
        );
        let before = self.high_watermark();
        while let Some(entry) = self.commits.commit_next(committed) {
            self.commit(entry);
        }
        if self.high_watermark() == before {
            return;
        }
        // The slower voters have yet to fetch what was just committed.
        self.log.evict_below(before);
        if matches!(&self.role, Role::Leader(leader) if leader.should_announce(self.high_watermark()))
        {
            self.announce();
        }
        self.maybe_request_snapshot(cx);
        self.retry_delayed_fetches(cx);
    }

    /// Notifies the host that this replica is the leader.
    pub(super) fn announce(&mut self) {
        let epoch = self.epoch();
        if let Role::Leader(leader) = &mut self.role {
            leader.announce(epoch);
            self.outbox.emit(RaftEvent::BecameLeader { epoch });
        }
    }

    fn commit(&mut self, entry: Entry) {
        self.snapshots.committed(entry.bytes);
        match entry.content {
            Content::Data(records) => {
                self.outbox.emit(RaftEvent::Committed {
                    base_offset: entry.base_offset,
                    epoch: entry.epoch,
                    records,
                });
            }
            Content::Control(records) => {
                for record in records {
                    if let ControlRecord::Voters(voters) = record {
                        self.membership.commit(voters);
                    }
                }
            }
        }
    }

    pub(super) fn maybe_request_snapshot(&mut self, cx: &RaftContext<'_>) {
        let now = cx.now.instant;
        let Some(voters) = self.membership.committed() else {
            return;
        };
        if self.lifecycle.is_closing()
            || self.is_truncating_or_installing()
            || !self.snapshots.is_due(&self.config, now)
        {
            return;
        }
        let (epoch, timestamp) = self.commits.last_committed();
        let end_offset = self.high_watermark();
        let requested = Requested {
            id: SnapshotId { end_offset, epoch },
            timestamp,
            voters: voters.clone(),
        };
        self.snapshots.request(now, requested);
        self.outbox
            .emit(RaftEvent::SnapshotNeeded { at: end_offset });
    }

    /// Makes later snapshots hold their end offset, which feature level 5 permits.
    pub(crate) const fn store_snapshot_offsets(&mut self) {
        self.snapshots.store_end_offsets();
    }

    /// Writes the host's state as of [`RaftEvent::SnapshotNeeded`]. Does nothing unless a snapshot at `at` was requested.
    pub(crate) fn write_snapshot(
        &mut self,
        cx: &mut RaftContext<'_>,
        at: Offset,
        records: Vec<Bytes>,
    ) {
        if !matches!(self.phase, Phase::Running) {
            return;
        }
        let Some(requested) = self.snapshots.take_requested(at) else {
            return;
        };
        let snapshot = Snapshot {
            last_timestamp: requested.timestamp,
            voters: requested.voters.clone(),
            records,
        };
        let now = Timestamp::from_millis(cx.now.wall.as_millis().max(0));
        match snapshot.encode_with(requested.id, now, self.snapshots.stores_end_offset()) {
            Ok(content) => {
                let last = (requested.id, requested.timestamp);
                self.snapshots.write(cx.storage, last, content);
            }
            Err(error) => self.fail(&RaftError::Build(error)),
        }
    }

    /// The log start offset advances only once the snapshot is durable.
    pub(super) fn on_snapshot_written(
        &mut self,
        cx: &mut RaftContext<'_>,
        completion: Completion,
    ) -> Result<(), RaftError> {
        let path = self.snapshots.path().clone();
        let is_durable = self
            .snapshots
            .on_completion(cx.storage, completion)
            .map_err(|fault| RaftError::Storage { path, fault })?;
        if is_durable && !self.maybe_replace_log(cx) {
            self.clean(cx)?;
            self.maybe_request_snapshot(cx);
        }
        Ok(())
    }

    /// Applies retention to snapshots, and deletes the log below the oldest retained one.
    pub(super) fn clean(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let now = (cx.now.instant, cx.now.wall);
        let log_bytes = self.log.size_bytes();
        if let Some(start) = self.snapshots.clean(&self.config, now, log_bytes) {
            assert!(
                start <= self.high_watermark(),
                "a snapshot ends past the high watermark"
            );
            self.snapshots.retain_from(start);
        }
        self.maybe_move_start(cx)
    }

    /// Advances the log start offset. The first remaining segment must be durable before earlier ones are deleted, or a power loss
    /// could leave no segment to recover the offset from.
    pub(super) fn maybe_move_start(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let start = if cx.planted.has(Planted::METADATA_LOG_EXPIRES) {
            self.high_watermark()
        } else {
            self.snapshots.target_log_start()
        };
        let stays = self.log.flushed_end() > start || self.log.end() == start;
        if start > self.log.start() && stays && !self.is_truncating_or_installing() {
            self.log.move_start(cx, start);
            self.drain_log(cx)
        } else {
            Ok(())
        }
    }
}
