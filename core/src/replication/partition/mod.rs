//! One replica on this broker: drives its log and switches between the leader and follower roles.

mod action;
mod appending;
mod checkpoints;
mod compacting;
mod flush_state;
mod following;
pub(super) mod group_commit;
mod handover;
mod invariants;
mod leading;
pub(crate) mod mirroring;
mod opening;
mod removal;
mod saturation;
mod scrubbing;
mod staleness;
pub(super) mod tail_budget;
pub(crate) mod tiers;
mod truncated_tail;
mod truncation_guard;
mod view;
mod watermark;

pub(crate) use action::PartitionAction;
pub(crate) use appending::SequencedBatch;
pub use appending::{Acknowledged, AppendFailure, AppendRejection};
pub(super) use leading::with_leadership;
pub(crate) use staleness::Freshness;
pub(crate) use tiers::Tiers;
pub(crate) use truncation_guard::Elections;

use std::{ops::Range, sync::Arc};

use self::{checkpoints::Checkpoints, flush_state::FlushState, truncation_guard::TruncationGuard};
use super::{
    Effects, LeaderAssignment, Leadership, ParkedAcks, ReplicationConfig, TopicSettings,
    following::Following,
};
use crate::{
    event::{Event, OfflineReason},
    ids::{Offset, TopicPartition, Uuid},
    log::{
        FlushSet, Log, LogContext, LogEvent, LookupOutcome, LookupTarget, PendingFlush, ReadId,
        ReadOutcome, ReadRequest,
    },
    storage::{Completion, FaultKind, StorageFault, StorageQueue},
    time::Timestamp,
};

/// The flush policy: when a replica may acknowledge a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushPolicy {
    /// `flush.messages=1`: once the record is fsynced.
    Durable,
    /// Any other value: once the record is in the page cache.
    Replicated,
}

/// The lifecycle state of a partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionState {
    /// The log has not been read yet; its first use opens it.
    Closed,
    /// Recovery is under way.
    Opening,
    /// The log is open.
    Open,
    /// The log cannot be served.
    Offline(OfflineReason),
    /// The topic was deleted.
    Deleted,
}

#[derive(Debug)]
enum Role {
    /// Neither leads nor follows: there is no leader, or the log is not open.
    Idle,
    Leading(Box<Leadership>, ParkedAcks),
    Following(Following),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    NotStarted,
    Closing,
    Closed,
}

/// The local replica of a partition, like Kafka's `Partition`.
#[derive(Debug)]
pub struct Partition {
    name: TopicPartition,
    topic_id: Uuid,
    log: Log,
    state: PartitionState,
    settings: Arc<TopicSettings>,
    config: ReplicationConfig,
    assignment: LeaderAssignment,
    role: Role,
    high_watermark: Offset,
    checkpoints: Checkpoints,
    flush: FlushState,
    guard: TruncationGuard,
    handover: handover::Handover,
    shutdown: Shutdown,
    tiers: Option<Box<tiers::TierState>>,
}

impl Partition {
    /// Makes a partition whose log is still closed.
    #[must_use]
    pub fn new(
        name: TopicPartition,
        topic_id: Uuid,
        log: Log,
        settings: Arc<TopicSettings>,
        assignment: LeaderAssignment,
        was_clean: bool,
    ) -> Self {
        Self {
            name,
            topic_id,
            log,
            state: PartitionState::Closed,
            settings,
            config: ReplicationConfig::default(),
            assignment,
            role: Role::Idle,
            high_watermark: 0,
            checkpoints: Checkpoints::new(was_clean),
            flush: FlushState::default(),
            guard: TruncationGuard::default(),
            handover: handover::Handover::default(),
            shutdown: Shutdown::NotStarted,
            tiers: None,
        }
    }

    /// Handles the completion of one of the partition's storage operations.
    pub fn on_completion(
        &mut self,
        log: &mut LogContext<'_>,
        completion: Completion,
        effects: &mut Effects,
    ) {
        if self.awaits_backup(completion.id) {
            self.on_backup_completion(log, completion, effects);
        } else {
            self.log.on_completion(log, completion);
        }
        self.settle(log, effects);
    }

    /// Runs the timers that are due at [`Self::deadline`].
    pub fn on_timeout(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        self.log.on_timeout(log);
        self.handover.on_timeout(log.now.instant);
        match &mut self.role {
            Role::Idle => self.resign_if_offline(log.now.instant, effects),
            Role::Leading(..) => self.shrink_isr(log, effects),
            Role::Following(following) => following.end_pause(log.now.instant),
        }
        self.settle(log, effects);
    }

    /// Reads from an offset below the high watermark.
    pub fn read(
        &mut self,
        log: &mut LogContext<'_>,
        request: ReadRequest,
        effects: &mut Effects,
    ) -> ReadOutcome {
        let outcome = self.log.read(log, request);
        self.settle(log, effects);
        outcome
    }

    pub(crate) fn recheck(
        &mut self,
        log: &mut LogContext<'_>,
        offsets: Range<Offset>,
        effects: &mut Effects,
    ) {
        self.log.recheck(log, offsets);
        self.settle(log, effects);
    }

    /// Looks up an offset for ListOffsets.
    pub fn look_up(
        &mut self,
        log: &mut LogContext<'_>,
        id: ReadId,
        target: LookupTarget,
        effects: &mut Effects,
    ) -> LookupOutcome {
        let outcome = self.log.lookup_time(log, id, target);
        self.settle(log, effects);
        outcome
    }

    /// Checks retention. The new log start arrives as an effect, now or after timestamps have been read.
    pub(crate) fn apply_retention(
        &mut self,
        log: &mut LogContext<'_>,
        now: Timestamp,
        effects: &mut Effects,
    ) {
        let end = Tiers::of(self).deletable_end();
        self.log.apply_retention(log, now, end);
        self.settle(log, effects);
    }

    /// Deletes all records below an offset that is already checkpointed as the log start.
    pub fn delete_before(
        &mut self,
        log: &mut LogContext<'_>,
        offset: Offset,
        effects: &mut Effects,
    ) {
        let is_local = Tiers::of(self).needs_proof() && offset > Tiers::of(self).manifest().start();
        let reason = self.checkpoints.take_start_reason(is_local);
        self.log.delete_before(log, offset, reason);
        self.settle(log, effects);
    }

    /// Adds the files that need an fsync to make all readable records durable.
    pub(crate) fn flush_set(
        &mut self,
        storage: &mut StorageQueue,
        set: &mut FlushSet,
    ) -> Option<PendingFlush> {
        let flush = self.log.flush_set(storage, set);
        let end = flush.map(|_| self.log.written_end());
        self.flush.on_submitted(end);
        flush
    }

    /// Frees the tail's memory, and with it the requests that its batches are slices of.
    pub(crate) fn release_tail(&mut self, log: &mut LogContext<'_>) {
        self.log.release_tail(log.storage, log.now.instant);
    }

    /// Handles the completed fsync of a flush set.
    pub fn on_flushed(
        &mut self,
        log: &mut LogContext<'_>,
        flush: PendingFlush,
        effects: &mut Effects,
    ) {
        self.flush.on_flushed();
        self.log.flush_done(log, flush);
        effects.dirty |= self.log.is_open() && self.log.has_undone_write();
        self.settle(log, effects);
    }

    /// Replaces the settings. A switch to `durable` applies to this replica at once, and to the whole ISR from the next leader
    /// epoch.
    pub(crate) fn set_settings(&mut self, settings: Arc<TopicSettings>, effects: &mut Effects) {
        self.log.set_config(Arc::clone(&settings.log));
        let durable = settings.flush_policy == FlushPolicy::Durable
            && self.settings.flush_policy != settings.flush_policy;
        if let Role::Following(following) = &mut self.role {
            following.reset_readiness();
        }
        if durable {
            self.flush.on_switch_to_durable(&self.log);
        }
        self.settings = settings;
        effects.dirty |= durable || self.awaits_flush();
    }

    /// Applies the committed leader, replicas and ISR. Ignores an older leader epoch or partition epoch.
    pub fn assign(
        &mut self,
        log: &mut LogContext<'_>,
        assignment: LeaderAssignment,
        effects: &mut Effects,
    ) {
        let known = &self.assignment;
        if assignment.epoch < known.epoch || assignment.partition_epoch < known.partition_epoch {
            return;
        }
        if assignment.partition_epoch == known.partition_epoch {
            // A caller that repeats an assignment, as after a snapshot, has withdrawn the pending proposal.
            self.handover.on_withdrawn();
        }
        let is_new_epoch = assignment.epoch > known.epoch;
        self.assignment = assignment;
        self.note_replication(|_| false);
        if is_new_epoch {
            self.drop_role(AppendFailure::NotLeader, effects);
            self.take_role(log, effects);
        } else if let Role::Leading(leadership, _) = &mut self.role {
            removal::update_followers(leadership, &self.assignment, log.planted);
        }
        if (is_new_epoch || self.guard.is_isr_unconfirmed()) && self.must_open() {
            effects.actions.push(PartitionAction::Open);
        }
        self.resign_if_offline(log.now.instant, effects);
        self.settle(log, effects);
    }

    /// Returns whether the log must open without a request: a follower must fetch, and a leader may have to confirm its ISR.
    pub(super) fn must_open(&self) -> bool {
        let leader = self.assignment.leader;
        self.state == PartitionState::Closed
            && leader.is_some_and(|leader| {
                leader != self.assignment.local || self.guard.is_isr_unconfirmed()
            })
            && self.is_replica(self.assignment.local)
    }

    /// Starts the assigned role once the log is open, and any truncation for an earlier leader has finished.
    fn take_role(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state != PartitionState::Open
            || !self.log.is_open()
            || self.checkpoints.awaits_high_watermark()
            || !matches!(self.role, Role::Idle)
            || !self.is_replica(self.assignment.local)
        {
            return;
        }
        match self.assignment.leader {
            Some(leader) if leader != self.assignment.local => self.follow(log, leader, effects),
            // An epoch starts at the log end offset, and a write in flight may still fail.
            Some(_) if self.is_writing() => {}
            // Without the checkpoint, a crash would leave a log that seems to have lost its first segment.
            Some(_) if self.checkpoints.awaits_start() => {}
            Some(_) => self.lead_tiers(log, effects),
            None => {}
        }
    }

    fn drop_role(&mut self, failure: AppendFailure, effects: &mut Effects) {
        if matches!(self.role, Role::Following(_)) {
            effects.actions.push(PartitionAction::Unfollow);
        }
        self.fail_appends_from(Offset::MIN, failure, effects);
        self.role = Role::Idle;
        self.log.keep_unsettled(false);
        effects.changed = true;
    }

    /// Deletes the partition and its log.
    pub fn delete(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        self.drop_role(AppendFailure::Deleted, effects);
        // Wake the requests that wait for the log to open.
        effects.opened |= self.state == PartitionState::Opening;
        self.state = PartitionState::Deleted;
        self.log.delete(log);
        self.settle(log, effects);
    }

    /// Closes the log for a clean shutdown.
    pub fn close(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state == PartitionState::Open {
            self.shutdown = Shutdown::Closing;
            self.cancel_truncation();
            self.log.close(log);
            self.settle(log, effects);
        }
    }

    /// Writes buffered index entries, so that the checkpointed flushed offset can advance.
    pub(crate) fn write_indexes(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state == PartitionState::Open {
            self.log.write_indexes(log);
            self.log.shrink_if_idle();
            effects.dirty |=
                self.settings.flush_policy == FlushPolicy::Durable && self.log.needs_flush();
            self.settle(log, effects);
        }
    }

    /// Ends every step: handles the log's events, advances the role and requests fsyncs.
    fn settle(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        self.advance_tiers(log, effects);
        while !log.events.is_empty() {
            let mut events = std::mem::take(log.events);
            for event in events.drain(..) {
                self.on_log_event(log, event, effects);
            }
            if log.events.is_empty() {
                // Its memory serves the next step.
                *log.events = events;
            }
            self.advance_tiers(log, effects);
        }
        self.drop_stale_backup(log);
        match &self.role {
            Role::Idle => {}
            Role::Leading(..) => self.advance_leader(log, effects),
            Role::Following(_) => self.advance_follower(log, effects),
        }
        if self.state == PartitionState::Open {
            effects.synced |= self.checkpoints.report_flushed(self.flushed_checkpoint());
            effects.dirty |= self.log.is_emptying() && self.log.needs_flush();
        }
        let (waits, now) = (self.awaits_flush(), log.now.instant);
        self.flush
            .poll(&self.name, &self.log, &self.settings, waits, now, effects);
        effects.dirty |= self.shutdown == Shutdown::Closing && self.log.needs_flush();
        self.check_invariants();
    }

    fn on_log_event(&mut self, log: &mut LogContext<'_>, event: LogEvent, effects: &mut Effects) {
        match event {
            LogEvent::Opened { .. } => self.on_opened(log, effects),
            LogEvent::Readable { .. } => {
                self.handover.on_written();
                self.log.write_ahead(log.storage, log.now.instant);
                // A follower fetches again only once the whole response is stored, so a partial fsync gains nothing.
                let is_part = self.following().is_some() && self.is_writing();
                effects.dirty |= self.settings.flush_policy == FlushPolicy::Durable && !is_part;
                self.take_role(log, effects);
            }
            // Under `durable` the next append's fsync covers these files, but the cleaner cannot wait for it.
            LogEvent::SealWritten => {
                effects.dirty |= self.settings.flush_policy == FlushPolicy::Replicated
                    || self.settings.log.cleanup_policy.compact;
            }
            LogEvent::AppendFailed { from, fault } => {
                self.on_append_failed(log, from, fault, effects)
            }
            LogEvent::ReadDone { id, result } if Self::is_tail_read(id) => {
                self.on_tail_read(log, id, result, effects);
            }
            LogEvent::ReadDone { id, result } => effects.reads.push((id, result)),
            LogEvent::LookupDone { id, result } => effects.lookups.push((id, result)),
            // The log has already emitted an event for the operator.
            LogEvent::Offline { reason, .. } => {
                self.state = PartitionState::Offline(reason);
                self.drop_role(AppendFailure::Offline, effects);
                self.resign_if_offline(log.now.instant, effects);
                effects.opened = true;
            }
            LogEvent::SyncFailed { path, fault } => effects.sync_failed = Some((path, fault)),
            LogEvent::Closed => {
                if self.is_sealed() {
                    self.shutdown = Shutdown::Closed;
                }
                effects.closed = true;
            }
            LogEvent::Unlinked => effects.unlinked = true,
            LogEvent::Foreign { owner, is_empty } => self.on_foreign(owner, is_empty, effects),
            LogEvent::Deleted => effects.gone = true,
            LogEvent::Notice(event) => {
                // As in Kafka, a sealed segment is fsynced under any policy, so that recovery skips it. If the write in flight
                // needs an fsync too, one covers both.
                let waits = self.settings.flush_policy == FlushPolicy::Durable && self.is_writing();
                effects.dirty |= matches!(event, Event::SegmentRolled { .. }) && !waits;
                effects.events.push(event);
            }
            // The check may have begun before the topic was tiered, or while this replica led.
            LogEvent::RetentionDue { start, .. } if start > Tiers::of(self).deletable_end() => {}
            LogEvent::RetentionDue { start, reason } => {
                self.checkpoints.set_start_reason(reason);
                effects.retention = Some(start.max(effects.retention.unwrap_or(start)));
            }
            LogEvent::Truncated { .. } => {
                effects.dirty |=
                    self.settings.flush_policy == FlushPolicy::Durable && self.log.needs_flush();
                self.on_truncated(log, effects);
                // The log ignores a close while it truncates.
                if self.shutdown == Shutdown::Closing {
                    self.log.close(log);
                }
            }
            LogEvent::EpochRecorded { .. } => {}
            LogEvent::StartMoved { start, .. } => {
                self.high_watermark = self.high_watermark.max(start);
                effects.moved = true;
            }
        }
    }

    fn on_append_failed(
        &mut self,
        log: &mut LogContext<'_>,
        from: Offset,
        fault: StorageFault,
        effects: &mut Effects,
    ) {
        effects.dirty |=
            self.settings.flush_policy == FlushPolicy::Durable && self.log.needs_flush();
        let failure = match fault.kind {
            FaultKind::NoSpace => AppendFailure::NoSpace,
            _ => AppendFailure::NotWritten,
        };
        if failure == AppendFailure::NoSpace && self.leadership().is_some() {
            self.handover.on_leader_disk_full(log.now.instant);
        }
        self.fail_appends_from(from, failure, effects);
        self.pause_following(log);
        self.take_role(log, effects);
    }

    fn is_writing(&self) -> bool {
        self.log.readable_end() < self.log.end()
    }

    /// Returns whether a clean shutdown has fixed the log end offset, so that no append may follow.
    fn is_sealed(&self) -> bool {
        self.shutdown != Shutdown::NotStarted
    }

    fn fail_appends_from(&mut self, from: Offset, failure: AppendFailure, effects: &mut Effects) {
        while let Role::Leading(_, parked) = &mut self.role
            && let Some(token) = parked.pop_undone(from)
        {
            effects.acknowledged.push((token, Err(failure)));
        }
    }

    pub(super) const fn configure(&mut self, config: ReplicationConfig) {
        self.config = config;
    }
}

#[cfg(test)]
mod tests;
