//! A leader's state within one epoch: follower progress, ISR changes and the high watermark.

mod resigning;
mod straggling;

use std::collections::BTreeMap;

use super::{
    FollowerFetch, FollowerProgress, IsrMember, IsrProposal, IsrResponse, KnownBrokers, ProposalId,
    isr::Isr, stragglers::Straggler,
};
use crate::{
    ids::{Epoch, NodeId, Offset},
    planted::{Planted, PlantedSet},
    time::Instant,
};

/// A partition's committed leader, epochs, replicas and ISR, as one replica sees them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAssignment {
    /// The leader epoch.
    pub epoch: Epoch,
    /// The partition epoch, which increases with every change of the assignment.
    pub partition_epoch: i32,
    /// The leader; `None` while there is none.
    pub leader: Option<NodeId>,
    /// The id of this broker.
    pub local: NodeId,
    /// The assigned replicas, including those being added.
    pub replicas: Vec<NodeId>,
    /// How many of them a reassignment is about to add: they do not count for the replication factor yet.
    pub adding: usize,
    /// The committed in-sync replicas.
    pub isr: Vec<NodeId>,
}

impl LeaderAssignment {
    /// Returns how many replicas the partition is to have, which bounds the effective `min.insync.replicas`.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding)
    }

    fn followers(&self) -> impl Iterator<Item = NodeId> {
        let local = self.local;
        let replicas = self.replicas.iter().copied();
        replicas.filter(move |replica| *replica != local)
    }
}

/// The time and configs that a leader's decisions depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderView {
    pub(super) now: Instant,
    pub(super) min_insync_replicas: usize,
    /// `replica.lag.time.max.ms`.
    pub(super) lag_max_ms: u64,
    pub(super) planted: PlantedSet,
}

/// The leader's state for one partition and epoch.
///
/// The high watermark is the lowest stored offset in the *maximal* ISR: the committed members and any being added (KIP-497). It
/// advances only while the committed ISR meets `min.insync.replicas`, capped at the replication factor. As in Kafka, a caught-up
/// replica outside the ISR also holds it back, so that the replica can join.
#[derive(Clone, Debug)]
pub struct Leadership {
    epoch: Epoch,
    epoch_start: Offset,
    replication_factor: usize,
    isr: Isr,
    followers: BTreeMap<NodeId, FollowerProgress>,
    /// The end of the records that the leader has stored as its flush policy requires.
    stored_end: Option<Offset>,
    /// The end of the records that followers may read.
    end: Offset,
    straggler: Option<Straggler>,
}

impl Leadership {
    /// Starts a leader epoch at `log_end`.
    #[must_use]
    pub fn new(assignment: &LeaderAssignment, log_end: Offset, now: Instant) -> Self {
        let followers = assignment.followers();
        Self {
            epoch: assignment.epoch,
            epoch_start: log_end,
            replication_factor: assignment.replication_factor(),
            isr: Isr::new(&assignment.isr, assignment.partition_epoch),
            followers: followers
                .map(|node| {
                    let is_in_sync = assignment.isr.contains(&node);
                    (node, FollowerProgress::new(is_in_sync, now))
                })
                .collect(),
            stored_end: None,
            end: log_end,
            straggler: None,
        }
    }

    /// Returns the leader epoch.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the log end at the start of this leadership.
    #[must_use]
    pub const fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Returns the committed in-sync replicas.
    #[must_use]
    pub fn isr(&self) -> &[NodeId] {
        self.isr.committed()
    }

    /// Returns the maximal ISR: committed members and those that a change in flight would add.
    #[must_use]
    pub fn maximal_isr(&self) -> Vec<NodeId> {
        self.isr.maximal()
    }

    /// Returns the partition epoch of the committed ISR.
    #[must_use]
    pub const fn partition_epoch(&self) -> i32 {
        self.isr.partition_epoch()
    }

    /// Returns whether a change of the ISR is in flight.
    #[must_use]
    pub const fn is_changing(&self) -> bool {
        self.isr.is_in_flight()
    }

    /// Returns a follower's progress; `None` if the node is not a follower.
    #[must_use]
    pub fn follower(&self, node: NodeId) -> Option<&FollowerProgress> {
        self.followers.get(&node)
    }

    /// Iterates over all followers.
    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &FollowerProgress)> {
        self.followers
            .iter()
            .map(|(node, progress)| (*node, progress))
    }

    /// Returns the fetch offset of each follower that has fetched in this epoch.
    #[must_use]
    pub(crate) fn counted_ends(&self) -> Vec<(NodeId, Offset)> {
        self.followers()
            .filter_map(|(node, follower)| Some((node, follower.end()?)))
            .collect()
    }

    /// Returns `min_insync_replicas`, capped at the replication factor.
    #[must_use]
    pub(crate) fn effective_min_isr(&self, min_insync_replicas: usize) -> usize {
        min_insync_replicas.min(self.replication_factor)
    }

    /// Returns whether enough replicas are in sync to take an acks=-1 write.
    #[must_use]
    pub fn has_min_isr(&self, min_insync_replicas: usize) -> bool {
        self.isr.committed().len() >= self.effective_min_isr(min_insync_replicas)
    }

    /// Returns whether every follower in the ISR has fetched in this epoch, and so has dropped the records that the leader lacks.
    pub(super) fn is_followed(&self) -> bool {
        let mut members = self.isr.committed().iter();
        members.all(|member| {
            self.followers
                .get(member)
                .is_none_or(|follower| follower.end().is_some())
        })
    }

    /// Records that the leader has stored all records below `up_to` as its flush policy requires.
    pub(crate) fn count_local(&mut self, up_to: Offset) {
        self.stored_end = self.stored_end.max(Some(up_to));
    }

    /// Updates the end that followers may read; returns whether to wake their fetches.
    pub(super) fn on_end(&mut self, end: Offset, now: Instant) -> bool {
        let grew = end > self.end && !self.followers.is_empty();
        if end != self.end {
            for follower in self.followers.values_mut() {
                follower.on_leader_grew(self.end, now);
            }
            self.end = end;
        }
        grew
    }

    /// Used only by [`Planted::STUCK_FOLLOWER_STAYS`].
    pub(super) fn reset_lag(&mut self, end: Offset, now: Instant) {
        if end != self.end {
            for follower in self.followers.values_mut() {
                follower.admitted(now);
            }
        }
    }

    /// Returns the candidate high watermark; `None` while it must not advance.
    pub(super) fn high_watermark(&self, view: &LeaderView) -> Option<Offset> {
        if !self.has_min_isr(view.min_insync_replicas)
            && !view.planted.has(Planted::COMMIT_BELOW_MIN_ISR)
        {
            return None;
        }
        (self.holders(view)).try_fold(self.stored_end?, |lowest, (_, end)| Some(lowest.min(end?)))
    }

    /// Iterates over the followers that the high watermark waits for, with their offsets.
    fn holders(&self, view: &LeaderView) -> impl Iterator<Item = (NodeId, Option<Offset>)> {
        let holders = self.followers().filter(|(node, follower)| {
            if self.isr.is_leaving(*node) && view.planted.has(Planted::COMMIT_ON_PENDING_SHRINK) {
                false
            } else if self.isr.maximal_contains(*node)
                && !(view.planted.has(Planted::COMMIT_WITHOUT_JOINER)
                    && self.isr.joining() == Some(*node))
            {
                true
            } else {
                follower.may_join()
                    && (!follower.is_barred() || self.is_short(view))
                    && follower.is_caught_up(self.end, view.lag_max_ms, view.now)
            }
        });
        holders.map(|(node, follower)| (node, follower.end()))
    }

    pub(super) fn on_fetch(&mut self, fetch: &FollowerFetch, is_eligible: bool, now: Instant) {
        if let Some(follower) = self.followers.get_mut(&fetch.node) {
            follower.on_fetch(fetch, self.end, is_eligible, now);
        }
    }

    /// Rechecks a follower's ISR eligibility after its broker's registration changed.
    pub(super) fn on_broker(&mut self, node: NodeId, brokers: &KnownBrokers, planted: PlantedSet) {
        if let Some(follower) = self.followers.get_mut(&node) {
            if let (true, Some(epoch)) = (
                planted.has(Planted::STALE_BROKER_EPOCH_FETCH),
                brokers.epoch(node),
            ) {
                follower.set_broker_epoch(epoch);
            }
            let epoch = follower.broker_epoch();
            follower.set_eligible(epoch.is_some_and(|epoch| brokers.is_eligible(node, epoch)));
        }
    }

    /// Proposes to add a follower that has reached both the high watermark **and** the start of this epoch. Records between the
    /// two may be committed.
    ///
    /// This runs on every step, because an idle follower that caught up during another ISR change does not fetch again (KIP-227).
    /// One that was removed for lagging does.
    pub(super) fn maybe_expand(
        &mut self,
        high_watermark: Offset,
        view: &LeaderView,
    ) -> Option<IsrProposal> {
        if self.followers.is_empty() || !self.isr.may_propose(view.now) {
            return None;
        }
        let start = if view.planted.has(Planted::ISR_EXPANDS_TOO_EARLY) {
            high_watermark
        } else {
            self.epoch_start.max(high_watermark)
        };
        let is_short = self.is_short(view);
        let committed = self.isr.committed();
        let (node, follower) = self.followers.iter_mut().find(|(node, follower)| {
            follower.may_join()
                && (is_short || !follower.is_barred())
                && follower.end().is_some_and(|end| end >= start)
                && !committed.contains(node)
        })?;
        follower.admitted(view.now);
        follower.end_probation();
        let (id, isr) = self.isr.expand(self.epoch, *node);
        Some(self.proposal(id, &isr))
    }

    /// Proposes the present ISR, to confirm that the controller's removals have reached a live leader. Below the min ISR
    /// nothing is committed, so the next expansion does that.
    pub(super) fn maybe_confirm(&mut self, view: &LeaderView) -> Option<IsrProposal> {
        if self.isr.is_in_flight() || !self.has_min_isr(view.min_insync_replicas) {
            return None;
        }
        let (id, isr) = self.isr.shrink(self.epoch, Vec::new());
        Some(self.proposal(id, &isr))
    }

    /// Proposes to remove members that have lagged for too long.
    pub(super) fn maybe_shrink(&mut self, view: &LeaderView) -> Option<IsrProposal> {
        if !self.isr.may_propose(view.now) {
            return None;
        }
        let is_late = |follower: &FollowerProgress| {
            let deadline = follower.lag_deadline(self.end, view.lag_max_ms);
            deadline.is_some_and(|deadline| deadline <= view.now)
        };
        let members = self.isr.committed().iter().copied();
        let late: Vec<NodeId> = members
            .filter(|member| self.followers.get(member).is_some_and(is_late))
            .collect();
        if late.is_empty() {
            return None;
        }
        for (_, follower) in self
            .followers
            .iter_mut()
            .filter(|(node, _)| late.contains(node))
        {
            follower.fell_behind(self.end);
        }
        let (id, isr) = self.isr.shrink(self.epoch, late);
        Some(self.proposal(id, &isr))
    }

    /// Returns when [`Leadership::maybe_shrink`] is next due; `None` while all members are caught up.
    pub(super) fn deadline(&self, lag_max_ms: u64) -> Option<Instant> {
        if self.followers.is_empty() || self.isr.is_in_flight() {
            return None;
        }
        let members = self.isr.committed().iter();
        let late = members
            .filter_map(|member| self.followers.get(member))
            .filter_map(|follower| follower.lag_deadline(self.end, lag_max_ms))
            .min()?;
        Some(late.max(self.isr.not_before().unwrap_or(late)))
    }

    fn proposal(&self, id: ProposalId, isr: &[NodeId]) -> IsrProposal {
        let member = |node: &NodeId| IsrMember {
            node: *node,
            broker_epoch: self
                .followers
                .get(node)
                .and_then(FollowerProgress::broker_epoch)
                .unwrap_or(-1),
        };
        IsrProposal {
            id,
            partition_epoch: self.isr.partition_epoch(),
            isr: isr.iter().map(member).collect(),
        }
    }

    /// Returns whether the controller's response ends the change in flight.
    pub(super) fn on_response(
        &mut self,
        id: ProposalId,
        response: IsrResponse,
        now: Instant,
    ) -> bool {
        let joining = self.isr.joining();
        let is_over = self.isr.on_response(id, response, now);
        // It is not proposed again before its next fetch or newer metadata.
        if let (true, IsrResponse::NotApplied, Some(node)) = (is_over, response, joining)
            && let Some(follower) = self.followers.get_mut(&node)
        {
            follower.set_rejected(true);
        }
        is_over
    }

    /// Applies newer metadata of the same leader epoch.
    pub(super) fn on_metadata(&mut self, assignment: &LeaderAssignment) {
        self.replication_factor = assignment.replication_factor();
        self.straggler = None;
        self.followers
            .retain(|node, _| assignment.replicas.contains(node));
        for node in assignment.followers() {
            let follower = self.followers.entry(node).or_default();
            // A rejection bumps the partition epoch, so this node now knows what the controller knew. The follower of an idle
            // partition does not fetch again (KIP-227).
            if assignment.partition_epoch > self.isr.partition_epoch() {
                follower.set_rejected(false);
            }
        }
        self.isr
            .on_metadata(&assignment.isr, assignment.partition_epoch);
    }
}
