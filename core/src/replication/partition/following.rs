//! The follower role: handles Fetch responses, truncates diverged records and appends the leader's batches unchanged.

use super::{Partition, PartitionAction, PartitionState, Role};
use crate::{
    event::{Event, StartReason},
    ids::{NodeId, Offset},
    log::{AppendBatch, AppendError, LogContext},
    planted::{Planted, PlantedSet},
    protocol::ErrorCode,
    replication::{
        Effects, EpochEnd, FetchPosition, FetchedPartition, LeaderOffset, LeaderOffsetQuery,
        PayloadFault, Readiness,
        following::{Following, Stage, Truncation},
        payload::{self, Expected},
    },
    time::Instant,
};

impl Partition {
    pub(super) fn follow(&mut self, log: &LogContext<'_>, leader: NodeId, effects: &mut Effects) {
        debug_assert!(matches!(self.role, Role::Idle) && leader != self.assignment.local);
        let mut following = Following::new(leader, self.assignment.epoch);
        following.retry_at = self.first_fetch_at(log.now.instant);
        if log.planted.has(Planted::TRUNCATE_TO_WATERMARK) && self.high_watermark < self.log.end() {
            let truncation = Truncation::at_boundary(self.high_watermark);
            following.stage = Stage::Lowering(truncation);
            let intact_end = truncation.intact_end(&self.log);
            effects
                .actions
                .push(PartitionAction::LowerRecoveryPoint(intact_end));
        }
        effects.events.push(Event::BecameFollower {
            partition: self.name.clone(),
            epoch: following.epoch,
            leader,
            end: self.log.end(),
        });
        effects.actions.push(PartitionAction::Follow { leader });
        self.role = Role::Following(following);
    }

    /// Returns the request that this follower is ready to send.
    #[must_use]
    pub(crate) fn readiness(&self, now: Instant, planted: PlantedSet) -> Readiness {
        let Role::Following(following) = &self.role else {
            return Readiness::Later;
        };
        if self.state != PartitionState::Open {
            return Readiness::Later;
        }
        if self.checkpoints.awaits_start() || self.checkpoints.awaits_high_watermark() {
            return Readiness::Soon;
        }
        following.readiness(
            &self.log,
            self.stored_end(planted),
            self.high_watermark,
            now,
        )
    }

    /// Handles the response to a fetch from `sent`. If the position has changed since, the response is a duplicate or from an
    /// earlier epoch or incarnation, and is dropped.
    pub(crate) fn on_fetched(
        &mut self,
        log: &mut LogContext<'_>,
        sent: &FetchPosition,
        response: &FetchedPartition,
        effects: &mut Effects,
    ) {
        let Role::Following(following) = &self.role else {
            return;
        };
        if self.is_sealed()
            || self.checkpoints.awaits_high_watermark()
            || !following.is_current(&self.log, sent)
        {
            return;
        }
        match response.error {
            ErrorCode::None => {
                self.trust_leader(log.planted);
                // Check divergence first: the other fields are valid only if this log is a prefix of the leader's.
                if let Some(diverging) = response.diverging {
                    self.on_diverging(log, diverging, response.log_start, effects);
                } else if self.ends_unverified(response) {
                    self.request_truncation(
                        log,
                        Truncation::restart_at(response.log_start),
                        effects,
                    );
                } else {
                    self.guard.on_log_matched(self.assignment.epoch);
                    self.take_records(log, response, effects);
                }
            }
            ErrorCode::OffsetOutOfRange => self.set_stage(Stage::LeaderEnd),
            ErrorCode::OffsetMovedToTieredStorage if self.tiers.is_some() => {
                self.set_stage(Stage::LeaderStart)
            }
            ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicId
            | ErrorCode::NotLeaderOrFollower => self.await_leader(log),
            // The leader has newer metadata, is changing or has failed. Retry after a backoff.
            _ => self.pause_following(log),
        }
        self.settle(log, effects);
    }

    /// Handles the leader's ListOffsets response.
    pub(crate) fn on_leader_offset(
        &mut self,
        log: &mut LogContext<'_>,
        query: LeaderOffsetQuery,
        response: Result<Offset, ErrorCode>,
        effects: &mut Effects,
    ) {
        let Role::Following(following) = &self.role else {
            return;
        };
        let stage = match query.which {
            LeaderOffset::End => Stage::LeaderEnd,
            LeaderOffset::Start => Stage::LeaderStart,
        };
        if following.epoch != query.leader_epoch || following.stage != stage {
            return;
        }
        let end = self.log.end();
        match (query.which, response) {
            (_, Err(_)) => self.pause_following(log),
            (_, Ok(offset)) if offset < 0 => self.pause_following(log),
            (LeaderOffset::End, Ok(leader_end)) if leader_end < end => {
                self.request_truncation(log, Truncation::anywhere(leader_end), effects);
            }
            (LeaderOffset::End, Ok(_)) => self.set_stage(Stage::LeaderStart),
            (LeaderOffset::Start, Ok(leader_start)) if leader_start > end => {
                self.request_truncation(log, Truncation::restart_at(leader_start), effects);
            }
            (LeaderOffset::Start, Ok(_)) => {
                // The fetch offset is within the leader's log again.
                self.set_stage(Stage::Fetching);
                self.pause_following(log);
            }
        }
        self.settle(log, effects);
    }

    /// Under B15 and B17, divergence is checked only once per epoch, as in older Kafka (KIP-101). Later checks would otherwise
    /// correct their wrong responses.
    const fn trust_leader(&mut self, planted: PlantedSet) {
        if let Role::Following(following) = &mut self.role {
            following.is_trusted = planted.has(Planted::TRUNCATE_TO_UNKNOWN_EPOCH)
                || planted.has(Planted::UNFENCED_DIVERGENCE_CHECK);
        }
    }

    pub(super) fn set_stage(&mut self, stage: Stage) {
        if let Role::Following(following) = &mut self.role {
            following.stage = stage;
        }
    }

    /// Backs off for `replica.fetch.backoff.ms`.
    pub(super) fn pause_following(&mut self, log: &LogContext<'_>) {
        if let Role::Following(following) = &mut self.role {
            following.pause(log.now.instant, self.config.replica_fetch_backoff_ms);
        }
    }

    /// Backs off exponentially: a new leader usually learns of its election within milliseconds of its followers.
    fn await_leader(&mut self, log: &LogContext<'_>) {
        if let Role::Following(following) = &mut self.role {
            following.back_off(log.now.instant, self.config.replica_fetch_backoff_ms);
        }
    }

    fn on_diverging(
        &mut self,
        log: &mut LogContext<'_>,
        diverging: EpochEnd,
        leader_start: Offset,
        effects: &mut Effects,
    ) {
        let Some(mut truncation) = Following::on_diverging(&self.log, diverging, log.planted)
        else {
            return self.pause_following(log);
        };
        truncation.fully = self.is_unverifiable(truncation.to, leader_start);
        truncation.may_split_batch = truncation.to == leader_start;
        self.request_truncation(log, truncation, effects);
    }

    pub(super) fn request_truncation(
        &mut self,
        log: &mut LogContext<'_>,
        truncation: Truncation,
        effects: &mut Effects,
    ) {
        if !self.hold_truncation(log, truncation, effects) {
            self.prepare_truncation(log, truncation, effects);
        }
    }

    pub(super) fn prepare_truncation(
        &mut self,
        log: &mut LogContext<'_>,
        truncation: Truncation,
        effects: &mut Effects,
    ) {
        let Truncation { to, fully, .. } = truncation;
        effects.events.push(Event::LogDiverged {
            partition: self.name.clone(),
            epoch: self.assignment.epoch,
            end: self.log.end(),
            to,
            high_watermark: self.high_watermark,
        });
        if !fully && to >= self.log.end() {
            // No records are removed, but empty epochs are. Otherwise every fetch would diverge again.
            let before = self.log.latest_epoch();
            self.log.truncate_to(log, to);
            if self.log.latest_epoch() == before {
                self.pause_following(log);
            }
            return;
        }
        self.set_stage(Stage::Lowering(truncation));
        let intact_end = truncation.intact_end(&self.log);
        effects
            .actions
            .push(PartitionAction::LowerRecoveryPoint(intact_end));
    }

    /// Cancels a truncation that has not started, so that the final checkpoints match the log end. It is repeated after the
    /// restart.
    pub(super) fn cancel_truncation(&mut self) {
        if let Role::Following(following) = &mut self.role
            && matches!(following.stage, Stage::SavingTail | Stage::Lowering(_))
        {
            following.stage = Stage::Fetching;
            following.restart.clear();
        }
    }

    /// Performs the pending truncation. The recovery-point checkpoint must already be durably lowered.
    pub fn truncate(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        let Role::Following(following) = &mut self.role else {
            return;
        };
        let Stage::Lowering(truncation) = following.stage else {
            return;
        };
        if self.log.is_swapping() {
            // The next checkpoint write retries the truncation.
            return effects.actions.push(PartitionAction::LowerRecoveryPoint(
                truncation.intact_end(&self.log),
            ));
        }
        following.stage = Stage::Truncating;
        let restart = std::mem::take(&mut following.restart);
        following.leader_high_watermark = None;
        // The removal of a producer snapshot makes a restart inside a batch fail, so the retry must not fetch another one. Such
        // a start has no remote records below it.
        following.has_producers = !restart.is_empty();
        following.has_truncated = true;
        let old_start = self.log_start_checkpoint();
        if !restart.is_empty() {
            self.restart_with(log, truncation.to, restart);
        } else if truncation.empties(&self.log) {
            self.log.truncate_fully_and_start_at(log, truncation.to);
            self.checkpoints.on_truncation(truncation.to, true);
        } else {
            self.log.truncate_to(log, truncation.to);
            self.checkpoints.on_truncation(truncation.to, false);
        }
        // A fetch from the new start acknowledges that offset, so the start must survive a crash first.
        if self.log_start_checkpoint() != old_start {
            self.checkpoints
                .on_start_moved(old_start, self.high_watermark_checkpoint());
            effects.actions.push(PartitionAction::KeepLogStart);
        }
        self.settle(log, effects);
    }

    /// Resumes the replica once its log start offset is durably checkpointed.
    pub(crate) fn start_is_durable(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        self.checkpoints.on_start_written();
        self.lower_watermark(effects);
        self.take_role(log, effects);
        self.settle(log, effects);
    }

    /// Restarts an empty log below its start offset, with batches of which the first contains that offset.
    fn restart_with(&mut self, log: &mut LogContext<'_>, at: Offset, batches: Vec<AppendBatch>) {
        // Records below the old start stay deleted, and the acknowledged end offset must not go back.
        let old_start = self.log.start();
        self.checkpoints.raise_start_floor(old_start);
        self.log.truncate_fully_and_start_at(log, at);
        let mut is_taken = false;
        for batch in batches {
            if self.log.append_as_is(log, batch).is_err() {
                break;
            }
            is_taken = true;
        }
        // Appends fail while old segments are being deleted. Fetch again from the old start.
        if !is_taken {
            self.log.truncate_fully_and_start_at(log, old_start);
        }
    }

    /// Completes a truncation, which may date from an earlier leader and have delayed the current role.
    pub(super) fn on_truncated(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if !log.planted.has(Planted::WATERMARK_BELOW_LOG_START) {
            // Log start, high watermark and log end move together.
            self.high_watermark = self
                .high_watermark
                .min(self.log.end())
                .max(self.log.start());
            self.lower_watermark(effects);
        }
        if let Role::Following(following) = &mut self.role
            && following.stage == Stage::Truncating
        {
            following.stage = Stage::Fetching;
        }
        self.take_role(log, effects);
    }

    fn take_records(
        &mut self,
        log: &mut LogContext<'_>,
        response: &FetchedPartition,
        effects: &mut Effects,
    ) {
        if !response.records.is_empty() {
            let is_empty = self.log.start() == self.log.end();
            let expected = Expected {
                end: self.log.end(),
                is_empty,
                // No record confirms the epoch of an emptied log. If it were too high, it would reject every batch.
                latest: self.log.latest_epoch().filter(|_| !is_empty),
                leader_epoch: self.assignment.epoch,
                // The topic may have been compacted under an earlier policy, but never above the high watermark.
                gaps_below: if self.log.may_have_gaps() {
                    Offset::MAX
                } else {
                    response.high_watermark
                },
            };
            let payload = payload::check(&response.records, &expected);
            if let Some(fault) = payload.fault {
                return self.reject_payload(log, fault, effects);
            }
            if payload.has_gaps && !self.log.allow_gaps(log) {
                return self.pause_following(log);
            }
            if let Some(base) = payload.restart_at {
                // The leader's log starts inside this batch, and this log restarts with the whole batch. Keep it: a fetch from its
                // base offset would be out of range.
                if let Role::Following(following) = &mut self.role {
                    following.restart = payload.batches;
                }
                return self.request_truncation(log, Truncation::restart_at(base), effects);
            }
            for batch in payload.batches {
                match self.log.append_as_is(log, batch) {
                    Ok(_) => {}
                    // A truncation is still deleting segments. The same records are fetched again.
                    Err(AppendError::NotOpen) => {
                        self.pause_following(log);
                        break;
                    }
                    Err(_) => {
                        let at = self.log.end();
                        self.reject_payload(log, PayloadFault::Invalid { at }, effects);
                        break;
                    }
                }
            }
        }
        if let Role::Following(following) = &mut self.role {
            following.leader_high_watermark = Some(response.high_watermark);
        }
        self.follow_log_start(response, effects);
    }

    fn reject_payload(&mut self, log: &LogContext<'_>, fault: PayloadFault, effects: &mut Effects) {
        if let Some(leader) = self.following() {
            effects.events.push(Event::PayloadRejected {
                partition: self.name.clone(),
                leader,
                fault,
            });
        }
        self.pause_following(log);
    }

    /// Advances the log start to the leader's, as DeleteRecords requires, but deletes only committed records.
    fn follow_log_start(&mut self, leader: &FetchedPartition, effects: &mut Effects) {
        let committed = leader.high_watermark.min(self.log.readable_end());
        let start = leader.log_start.min(committed.max(self.high_watermark));
        if start > self.log.start() {
            self.checkpoints
                .set_start_reason(StartReason::LeaderLogStart);
            effects.retention = Some(start.max(effects.retention.unwrap_or(start)));
        }
    }

    /// Advances the high watermark to the leader's, and wakes the fetcher if needed. It never passes the locally stored records,
    /// since an unclean election may make this replica the leader.
    pub(super) fn advance_follower(&mut self, log: &LogContext<'_>, effects: &mut Effects) {
        let stored_end = self.stored_end(log.planted);
        let Role::Following(following) = &self.role else {
            return;
        };
        if let Some(leader) = following.leader_high_watermark
            && self.log.is_open()
        {
            self.move_high_watermark(leader.min(stored_end), effects);
        }
        let readiness = self.readiness(log.now.instant, log.planted);
        if let Role::Following(following) = &mut self.role
            && following.report_readiness(readiness)
        {
            effects.actions.push(PartitionAction::WakeFetcher);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::{ids::Epoch, replication::tests::Follower};

    #[test]
    fn follower_that_drops_an_empty_epoch_fetches_again_at_once() {
        Follower::new(0).act(|partition, log, effects| {
            partition.log.assign_epoch(log, Epoch(4));
            partition.prepare_truncation(log, Truncation::anywhere(4), effects);
            assert_eq!(partition.log.latest_epoch(), Some(Epoch(3)));
            assert!(matches!(&partition.role, Role::Following(it) if it.retry_at.is_none()));
        });
    }
}
