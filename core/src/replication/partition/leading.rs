//! The leader role: tracks follower fetches, proposes ISR changes, advances the high watermark and acknowledges appends.

use super::{Acknowledged, Partition, PartitionAction, Role};
use crate::{
    event::Event,
    ids::NodeId,
    log::LogContext,
    planted::{Planted, PlantedSet},
    protocol::ErrorCode,
    replication::{
        Effects, FetchRejection, FollowerFetch, FollowerProgress, IsrProposal, KnownBrokers,
        Leadership, ParkedAcks, SettledProposal, leadership::LeaderView,
    },
    time::Instant,
};

impl Partition {
    pub(super) fn lead(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        debug_assert!(matches!(self.role, Role::Idle) && !self.is_writing());
        // Start the epoch before its first append: a follower may look up an epoch that stayed empty.
        if !log.planted.has(Planted::EPOCH_START_NOT_RECORDED) {
            self.log.start_leader_epoch(log, self.assignment.epoch);
        }
        self.log.limit_removal_offset();
        self.handover.on_elected(self.log.end());
        let leadership = Leadership::new(&self.assignment, self.log.end(), log.now.instant);
        effects.events.push(Event::BecameLeader {
            partition: self.name.clone(),
            epoch: leadership.epoch(),
            start: leadership.epoch_start(),
        });
        // Only followers read uncommitted records, so the tail keeps none without them.
        self.log
            .keep_unsettled(leadership.followers().next().is_some());
        self.role = Role::Leading(Box::new(leadership), ParkedAcks::default());
        if !self.is_sealed() {
            self.log.end_source_producers(log, self.assignment.epoch);
        }
    }

    fn view(&self, now: Instant, planted: PlantedSet) -> LeaderView {
        LeaderView {
            now,
            min_insync_replicas: self.settings.min_insync_replicas,
            lag_max_ms: self.config.replica_lag_time_max_ms,
            planted,
        }
    }

    /// Records a follower's progress, after [`Partition::check_fetch`] allowed its read.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER for a stale broker epoch: the follower has restarted and may have lost records.
    pub(crate) fn note_fetch(
        &mut self,
        log: &mut LogContext<'_>,
        fetch: &FollowerFetch,
        brokers: &KnownBrokers,
        effects: &mut Effects,
    ) -> Result<(), FetchRejection> {
        if brokers.is_stale(fetch.node, fetch.broker_epoch) {
            return Err(FetchRejection::NotLeader);
        }
        if self.is_unverified(fetch) {
            return Ok(());
        }
        let is_eligible = brokers.is_eligible(fetch.node, fetch.broker_epoch);
        let Role::Leading(leadership, _) = &mut self.role else {
            return Err(FetchRejection::NotLeader);
        };
        let known = leadership.follower(fetch.node);
        let goes_back = known
            .and_then(FollowerProgress::end)
            .is_some_and(|end| fetch.fetch_offset < end);
        if goes_back && log.planted.has(Planted::SHORTER_FOLLOWER_REJECTED) {
            return Err(FetchRejection::NotLeader);
        }
        leadership.on_fetch(fetch, is_eligible, log.now.instant);
        self.settle(log, effects);
        Ok(())
    }

    /// Rechecks a broker's ISR eligibility after its registration changed.
    pub fn on_broker(
        &mut self,
        log: &mut LogContext<'_>,
        node: NodeId,
        brokers: &KnownBrokers,
        effects: &mut Effects,
    ) {
        if let Role::Leading(leadership, _) = &mut self.role {
            leadership.on_broker(node, brokers, log.planted);
            self.settle(log, effects);
        }
    }

    pub(super) fn shrink_isr(&mut self, log: &LogContext<'_>, effects: &mut Effects) {
        let view = self.view(log.now.instant, log.planted);
        if let Role::Leading(leadership, _) = &mut self.role {
            let proposal = leadership.maybe_shrink(&view);
            self.propose(proposal, effects);
        }
    }

    pub(super) fn propose(&self, proposal: Option<IsrProposal>, effects: &mut Effects) {
        let Some(proposal) = proposal else { return };
        let isr: Vec<NodeId> = proposal.isr.iter().map(|member| member.node).collect();
        effects.events.push(Event::IsrChanging {
            partition: self.name.clone(),
            epoch: proposal.id.leader_epoch,
            from: self.assignment.isr.clone(),
            to: isr.clone(),
        });
        effects.events.push(Event::IsrProposed {
            partition: self.name.clone(),
            epoch: proposal.id.leader_epoch,
            isr,
        });
        effects.actions.push(PartitionAction::ProposeIsr(proposal));
    }

    /// Handles the controller's response to a proposal. Only the proposal in flight affects the ISR.
    pub(crate) fn on_isr_response(
        &mut self,
        log: &mut LogContext<'_>,
        settled: SettledProposal,
        effects: &mut Effects,
    ) {
        if settled.error != ErrorCode::None {
            effects.events.push(Event::IsrRejected {
                partition: self.name.clone(),
                epoch: settled.id.leader_epoch,
                error: settled.error,
            });
        }
        if let Role::Leading(leadership, _) = &mut self.role {
            leadership.on_response(settled.id, settled.response, log.now.instant);
        }
        self.settle(log, effects);
    }

    /// Advances the high watermark, expands the ISR, and acknowledges the appends that now satisfy their `acks`.
    pub(super) fn advance_leader(&mut self, log: &LogContext<'_>, effects: &mut Effects) {
        let stored_end = self.stored_end(log.planted);
        let view = self.view(log.now.instant, log.planted);
        let end = self.log.readable_end();
        let Role::Leading(leadership, _) = &mut self.role else {
            return;
        };
        if log.planted.has(Planted::STUCK_FOLLOWER_STAYS) {
            leadership.reset_lag(end, view.now);
        }
        if leadership.on_end(end, view.now) {
            effects.actions.push(PartitionAction::Serve);
        }
        leadership.count_local(stored_end);
        let is_confirmed = !self.guard.is_isr_unconfirmed();
        if !is_confirmed && let Some(proposal) = leadership.maybe_confirm(&view) {
            effects.actions.push(PartitionAction::ProposeIsr(proposal));
        }
        // Until then, the controller may elect among the removed replicas on the grounds that they have all committed records.
        let high_watermark = leadership.high_watermark(&view).filter(|_| is_confirmed);
        let is_stuck = log.planted.has(Planted::WATERMARK_STALLS)
            && (10..30).contains(&(log.now.wall.as_millis() / 1_000 % 600));
        if let Some(offset) = high_watermark.filter(|_| !is_stuck) {
            debug_assert!(
                offset <= self.high_watermark || leadership.has_min_isr(view.min_insync_replicas),
                "MinIsrCommit: {} commits below min ISR",
                self.name
            );
            self.move_high_watermark(offset, effects);
        }
        let join_offset = self.join_offset();
        if let Role::Leading(leadership, _) = &mut self.role {
            leadership.update_straggler(self.high_watermark, &view);
            let proposal = leadership.maybe_expand(join_offset, &view);
            self.propose(proposal, effects);
        }
        self.advance_handover(view.now, effects);
        let log_start = super::Tiers::of(self).start();
        while let Role::Leading(_, parked) = &mut self.role
            && let Some((accepted, token)) = parked.pop_done(stored_end, self.high_watermark)
        {
            let done = Acknowledged {
                base_offset: accepted.base_offset,
                log_append_time: accepted.log_append_time,
                log_start,
            };
            effects.acknowledged.push((token, Ok(done)));
        }
    }

    /// Returns whether this broker may serve a follower.
    #[must_use]
    pub(crate) fn leads_for(&self, node: NodeId) -> bool {
        self.leadership()
            .is_some_and(|leadership| leadership.follower(node).is_some())
    }
}

/// Runs a step of the leadership, if there is one, and sends the proposal that it returns.
pub(in crate::replication) fn with_leadership(
    partition: &mut Partition,
    log: &mut LogContext<'_>,
    effects: &mut Effects,
    step: impl FnOnce(&mut Leadership, &LeaderView) -> Option<IsrProposal>,
) {
    let view = partition.view(log.now.instant, log.planted);
    if let Role::Leading(leadership, _) = &mut partition.role {
        let proposal = step(leadership, &view);
        partition.propose(proposal, effects);
        partition.settle(log, effects);
    }
}
