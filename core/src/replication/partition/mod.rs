//! One partition on this broker: its log, its role, and what waits for it.

mod appending;
mod compacting;
mod duty;
mod flush_interval;
mod following;
pub(super) mod group_commit;
mod invariants;
mod leading;
mod opening;
mod removal;
mod scrubbing;
mod staleness;
pub(super) mod tail_caches;
mod truncated_tail;
mod view;
mod watermark;

pub use appending::{Acknowledged, AppendFailure, AppendRefusal};
pub use duty::PartitionDuty;
pub(crate) use staleness::Freshness;
pub(crate) use truncated_tail::Elections;

use std::sync::Arc;

use self::flush_interval::FlushInterval;
use super::{
    Effects, LeaderAssignment, Leadership, ParkedAcks, ReplicationConfig, TopicSettings,
    following::Following,
};
use crate::{
    event::{Event, OfflineReason, StartReason},
    ids::{Epoch, Offset, TopicPartition, Uuid},
    log::{
        FlushSet, Log, LogContext, LogEvent, LookupOutcome, LookupTarget, PendingFlush, ReadId,
        ReadOutcome, ReadRequest, Removals,
    },
    storage::Completion,
    time::{Instant, Timestamp},
};

/// When a copy counts (architecture: storage).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushRule {
    /// `flush.messages=1`: when it is flushed.
    Durable,
    /// Any other value: when it is written to the page cache.
    Replicated,
}

/// How far a partition is from being served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionState {
    /// Nothing of the log was read yet; the first use opens it.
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

/// What this replica does.
#[derive(Debug)]
enum Role {
    /// Neither leads nor follows: there is no leader, or the log is not open.
    Idle,
    Leading(Box<Leadership>),
    Following(Following),
}

/// One partition.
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
    /// The most that the checkpoint of high watermarks may say of this log.
    checkpointed: Offset,
    /// Whether that is more than the log has. Nothing may follow then: after a crash it would be taken for committed.
    awaits_watermark: bool,
    /// The partition epoch in which another leader was last asked for, and when.
    handed_over: Option<(i32, Instant)>,
    flush_interval: FlushInterval,
    parked: ParkedAcks,
    closing: bool,
    /// The log was asked to close: a clean stop vouches for its end, and nothing may come behind it.
    is_sealed: bool,
    vouched: bool,
    /// Everything below is deleted, even where the log still holds some of it: it begins with a whole batch.
    start_floor: Offset,
    /// The high watermark from before the log began anew, while the log-start checkpoint may not say so yet.
    unsettled_start: Option<Offset>,
    /// The log start offset from before then. Recovery takes a flushed offset above the checkpointed start for lost records.
    flushed_max: Offset,
    /// How far the log was synced when that was last told.
    synced: Offset,
    /// Which rule asked for the next move of the log start; nothing where a client did.
    start_reason: Option<StartReason>,
    elections: Elections,
    allows_unclean_election: bool,
    /// The epoch of the last rejected truncation, until the log has been truncated.
    rejected_cut: Option<Epoch>,
    /// The last leader epoch in which a fetch found this log to be a prefix of the leader's.
    matched_epoch: Epoch,
    tail_copy: Option<Box<truncated_tail::TailCopy>>,
    /// The log end at the last switch to `durable`.
    unflushed_end: Offset,
    /// The leader epoch, and the state of that leader's log, in which this replica began to fetch from empty.
    copy_source: Option<(Epoch, Removals)>,
    /// Set only by the planted bug B104.
    skips_fsync: bool,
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
        vouched: bool,
    ) -> Self {
        Self {
            vouched,
            name,
            topic_id,
            log,
            state: PartitionState::Closed,
            settings,
            config: ReplicationConfig::default(),
            assignment,
            role: Role::Idle,
            high_watermark: 0,
            checkpointed: 0,
            awaits_watermark: false,
            handed_over: None,
            flush_interval: FlushInterval::default(),
            parked: ParkedAcks::default(),
            closing: false,
            is_sealed: false,
            start_floor: 0,
            unsettled_start: None,
            flushed_max: Offset::MAX,
            synced: 0,
            start_reason: None,
            elections: Elections::default(),
            allows_unclean_election: false,
            rejected_cut: None,
            matched_epoch: Epoch(-1),
            tail_copy: None,
            unflushed_end: 0,
            copy_source: None,
            skips_fsync: false,
        }
    }

    /// Takes a completion of one of the log's operations.
    pub fn on_completion(
        &mut self,
        log: &mut LogContext<'_>,
        completion: Completion,
        effects: &mut Effects,
    ) {
        if self.awaits_copy(completion.id) {
            self.on_copy_completion(log, completion, effects);
        } else {
            self.log.on_completion(log, completion);
        }
        self.settle(log, effects);
    }

    /// Does what the deadline was for.
    pub fn on_timeout(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        self.log.on_timeout(log);
        match &mut self.role {
            Role::Idle => self.hand_over(log.now.instant, effects),
            Role::Leading(_) => self.shrink_isr(log, effects),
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

    /// Looks an offset up by time or by its role.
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

    /// Lets the log say what retention no longer covers; the answer is an effect, now or after reading timestamps.
    pub fn apply_retention(
        &mut self,
        log: &mut LogContext<'_>,
        now: Timestamp,
        effects: &mut Effects,
    ) {
        self.log.apply_retention(log, now, self.high_watermark);
        self.settle(log, effects);
    }

    /// Removes all records before an offset that is durably the log start already.
    pub fn delete_before(
        &mut self,
        log: &mut LogContext<'_>,
        offset: Offset,
        effects: &mut Effects,
    ) {
        let reason = self.start_reason.take();
        let reason = reason.unwrap_or(StartReason::DeleteRecords);
        self.log.delete_before(log, offset, reason);
        self.high_watermark = self.high_watermark.max(self.log.start());
        self.settle(log, effects);
    }

    /// Adds what must be synced for all written records to be durable.
    pub fn flush_set(&mut self, set: &mut FlushSet) -> Option<PendingFlush> {
        let mark = self.log.flush_set(set);
        let end = mark.map(|_| self.log.written_end());
        self.flush_interval.on_submitted(end);
        mark
    }

    /// Takes note of a sync that covered a flush set.
    pub fn on_flushed(
        &mut self,
        log: &mut LogContext<'_>,
        mark: PendingFlush,
        effects: &mut Effects,
    ) {
        self.flush_interval.on_flushed();
        self.log.flush_done(log, mark);
        self.settle(log, effects);
    }

    /// Swaps the settings. A switch to `durable` holds at once for this copy; for the whole ISR it is in force with the next leader
    /// epoch, see [`Leadership::rule_in_force`].
    pub fn set_settings(&mut self, settings: Arc<TopicSettings>, effects: &mut Effects) {
        self.log.set_config(Arc::clone(&settings.log));
        let durable = settings.rule == FlushRule::Durable && self.settings.rule != settings.rule;
        match (&mut self.role, settings.rule) {
            (Role::Leading(leadership), FlushRule::Replicated) => leadership.weaken_rule(),
            (Role::Following(following), _) => following.tell_again(),
            _ => {}
        }
        if durable {
            self.unflushed_end = self.log.end();
        }
        self.settings = settings;
        effects.dirty |= durable || self.awaits_flush();
    }

    /// Takes what the controller has committed about the partition's leader and replicas. What is older than what is known,
    /// by leader epoch or partition epoch, changes nothing.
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
            // Whoever says the same again, as a snapshot does, has withdrawn what was proposed.
            self.handed_over = None;
        }
        let is_new_epoch = assignment.epoch > known.epoch;
        self.assignment = assignment;
        self.note_replication();
        if is_new_epoch {
            self.drop_role(AppendFailure::NotLeader, effects);
            self.take_role(log, effects);
        } else if let Role::Leading(leadership) = &mut self.role {
            removal::update_followers(leadership, &self.assignment, log.planted);
        }
        if (is_new_epoch || self.elections.is_isr_unconfirmed) && self.must_open() {
            effects.duties.push(PartitionDuty::Open);
        }
        self.hand_over(log.now.instant, effects);
        self.settle(log, effects);
    }

    /// Returns whether the log has to be opened though nobody uses it: a follower asks, and is not asked. A leader's followers and
    /// clients use its log, but it must lead to confirm its ISR.
    pub(super) fn must_open(&self) -> bool {
        let leader = self.assignment.leader;
        self.state == PartitionState::Closed
            && leader.is_some_and(|leader| {
                leader != self.assignment.local || self.elections.is_isr_unconfirmed
            })
            && self.is_replica(self.assignment.local)
    }

    /// Takes up the assigned role, once the log is open: also after a truncation for an earlier leader.
    fn take_role(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state != PartitionState::Open
            || !self.log.is_open()
            || self.awaits_watermark
            || !matches!(self.role, Role::Idle)
            || !self.is_replica(self.assignment.local)
        {
            return;
        }
        match self.assignment.leader {
            // Records that are still on their way to the file may never get there, and an epoch begins where the log ends.
            Some(leader) if leader == self.assignment.local && self.is_writing() => {}
            // Without the checkpoint, a crash would leave a log that seems to have lost its first segment.
            Some(leader) if leader == self.assignment.local && self.unsettled_start.is_some() => {}
            Some(leader) if leader == self.assignment.local => self.lead(log, effects),
            Some(leader) => self.follow(log, leader, effects),
            None => {}
        }
    }

    fn drop_role(&mut self, failure: AppendFailure, effects: &mut Effects) {
        if matches!(self.role, Role::Following(_)) {
            effects.duties.push(PartitionDuty::Unfollow);
        }
        self.role = Role::Idle;
        self.log.keep_unsettled(false);
        effects.changed = true;
        self.fail_all(failure, effects);
    }

    /// Deletes the partition with all it holds.
    pub fn delete(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        self.drop_role(AppendFailure::Deleted, effects);
        // Whoever waits for the log to open waits in vain.
        effects.opened |= self.state == PartitionState::Opening;
        self.state = PartitionState::Deleted;
        self.log.delete(log);
        self.settle(log, effects);
    }

    /// Writes what a clean stop needs on disk.
    pub fn close(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state == PartitionState::Open {
            self.closing = true;
            self.is_sealed = true;
            self.forget_cut();
            self.log.close(log);
            self.settle(log, effects);
        }
    }

    /// Writes index entries that wait in memory, so that the synced mark can follow the flushed records.
    pub fn write_indexes(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state == PartitionState::Open {
            self.log.write_indexes(log);
            self.log.shrink_if_idle();
            effects.dirty |= self.settings.rule == FlushRule::Durable && self.log.needs_flush();
            self.settle(log, effects);
        }
    }

    /// Handles what the log has to tell until it is quiet, then counts copies anew.
    fn settle(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        while !log.events.is_empty() {
            for event in std::mem::take(log.events) {
                self.on_log_event(log, event, effects);
            }
        }
        self.drop_stale_copy(log);
        match &self.role {
            Role::Idle => {}
            Role::Leading(_) => self.count(log, effects),
            Role::Following(_) => self.keep_up(log, effects),
        }
        if self.state == PartitionState::Open {
            let synced = self.synced_mark();
            effects.synced |= synced > std::mem::replace(&mut self.synced, synced);
            effects.dirty |= self.log.is_emptying() && self.log.needs_flush();
        }
        let (waits, now) = (self.awaits_flush(), log.now.instant);
        self.flush_interval
            .poll(&self.name, &self.log, &self.settings, waits, now, effects);
        effects.dirty |= self.closing && self.log.needs_flush();
        invariants::check(self);
    }

    fn on_log_event(&mut self, log: &mut LogContext<'_>, event: LogEvent, effects: &mut Effects) {
        match event {
            LogEvent::Opened { .. } => self.on_opened(log, effects),
            LogEvent::Written { .. } => {
                // A follower asks for more only when all that it was sent counts: to sync a part of it gains nothing.
                let is_part = self.following().is_some() && self.is_writing();
                effects.dirty |= self.settings.rule == FlushRule::Durable && !is_part;
                self.take_role(log, effects);
            }
            // Where every record is flushed, the next flush covers these. The cleaner cannot wait for one.
            LogEvent::SealWritten => {
                effects.dirty |=
                    self.settings.rule == FlushRule::Replicated || self.settings.log.compact;
            }
            LogEvent::AppendFailed { from, fault } => {
                effects.dirty |= self.settings.rule == FlushRule::Durable && self.log.needs_flush();
                let failure = match fault.kind {
                    crate::storage::FaultKind::NoSpace => AppendFailure::NoSpace,
                    _ => AppendFailure::NotWritten,
                };
                while let Some(token) = self.parked.pop_undone(from) {
                    effects.acknowledged.push((token, Err(failure)));
                }
                self.pause_following(log);
                self.take_role(log, effects);
            }
            LogEvent::ReadDone { id, result } if Self::is_tail_read(id) => {
                self.on_tail_read(log, id, result, effects);
            }
            LogEvent::ReadDone { id, result } => effects.reads.push((id, result)),
            LogEvent::LookupDone { id, result } => effects.lookups.push((id, result)),
            // The log has told people already, with a notice.
            LogEvent::Offline { reason, .. } => {
                self.state = PartitionState::Offline(reason);
                self.drop_role(AppendFailure::Offline, effects);
                self.hand_over(log.now.instant, effects);
                effects.opened = true;
            }
            LogEvent::SyncFailed { path, fault } => effects.sync_failed = Some((path, fault)),
            LogEvent::Closed => {
                self.closing = false;
                effects.closed = true;
            }
            LogEvent::Unlinked => effects.unlinked = true,
            LogEvent::Foreign { owner, is_empty } => self.on_foreign(owner, is_empty, effects),
            LogEvent::Deleted => effects.gone = true,
            LogEvent::Notice(event) => {
                // A sealed segment is flushed whatever the rule, so that recovery never reads it again (as in Kafka). Where the
                // write behind it is to be flushed too, one sync does for both.
                let waits = self.settings.rule == FlushRule::Durable && self.is_writing();
                effects.dirty |= matches!(event, Event::SegmentRolled { .. }) && !waits;
                effects.events.push(event);
            }
            LogEvent::RetentionDue { start, reason } => {
                self.start_reason = Some(reason);
                effects.retention = Some(start.max(effects.retention.unwrap_or(start)));
            }
            LogEvent::Truncated { .. } => {
                effects.dirty |= self.settings.rule == FlushRule::Durable && self.log.needs_flush();
                self.on_truncated(log, effects);
                // The log ignores a close while it truncates.
                if self.closing {
                    self.log.close(log);
                }
            }
            LogEvent::EpochRecorded { .. } => effects.moved |= self.log.start() > 0,
            LogEvent::StartMoved { .. } => {}
        }
    }

    /// Returns whether records that were assigned offsets are still on their way to the file.
    fn is_writing(&self) -> bool {
        self.log.written_end() < self.log.end()
    }

    fn fail_all(&mut self, failure: AppendFailure, effects: &mut Effects) {
        while let Some(token) = self.parked.pop_undone(Offset::MIN) {
            effects.acknowledged.push((token, Err(failure)));
        }
    }

    /// Sets what the broker configures for replication.
    pub(super) const fn configure(&mut self, config: ReplicationConfig) {
        self.config = config;
    }
}
