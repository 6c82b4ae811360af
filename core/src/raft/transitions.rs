//! Performs role transitions, and handles each role's timeout and outbound requests.

use std::mem;

use crate::{
    ids::{Epoch, NodeId},
    time::Instant,
};

use super::{
    Raft,
    config::RaftContext,
    error::RaftError,
    event::RaftEvent,
    quorum_state::ElectionState,
    role::{FollowerState, Role, Votes},
};

impl Raft {
    /// Changes the role. Drops the old role's in-flight requests, and rejects a leader's delayed fetches.
    pub(super) fn enter(&mut self, cx: &RaftContext<'_>, role: Role) {
        let has_own_vote = self.election_store.latest().voted == Some(self.local.key);
        let is_legal = match role {
            Role::Candidate { .. } => has_own_vote && matches!(self.role, Role::Prospective { .. }),
            Role::Leader(_) => has_own_vote && matches!(self.role, Role::Candidate { .. }),
            _ => true,
        };
        assert!(is_legal, "{:?} cannot become {role:?}", self.role);
        self.requests.forget();
        if matches!(role, Role::Leader(_) | Role::Follower(_)) {
            self.timing.reset_backoff();
        }
        if let Role::Leader(mut leader) = mem::replace(&mut self.role, role) {
            self.reject_delayed_fetches(leader.purgatory_mut());
            if let Some(epoch) = leader.announced() {
                self.outbox.emit(RaftEvent::LostLeadership { epoch });
            }
        }
        let deadline = self.new_role_deadline(cx.now.instant);
        self.timing.set_role_deadline(deadline);
        // The host learns of its own leadership from `BecameLeader` instead.
        let leader = self.leader_id().filter(|id| *id != self.local.key.id);
        self.outbox.notify_leader(self.epoch(), leader);
    }

    fn new_role_deadline(&mut self, now: Instant) -> Option<Instant> {
        // A voter that the removal of its leader leaves alone still needs a timeout.
        if self.is_only_voter()
            && matches!(self.role, Role::Prospective { .. } | Role::Candidate { .. })
        {
            return None;
        }
        match &self.role {
            Role::Unattached { .. }
            | Role::Prospective { .. }
            | Role::Candidate { .. }
            | Role::Resigned(_) => Some(self.timing.election_deadline(now)),
            Role::Follower(_) | Role::Observer(Some(_)) => Some(self.timing.fetch_deadline(now)),
            Role::Observer(None) | Role::Leader(_) => None,
        }
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.voters().len() == 1
            && self.voters().contains(self.local.key)
            && (self.membership.has_voters() || self.peers.witnesses.is_empty())
    }

    /// Returns the election state to build on in `epoch`; a new epoch has no vote or leader.
    pub(super) fn next_state(&self, epoch: Epoch) -> ElectionState {
        let last = *self.election_store.latest();
        // Once the voters are durable here, an empty log would be a loss. Before that a power loss may still empty it.
        let is_bootstrap_voter = last.is_bootstrap_voter && !self.has_durable_log();
        if last.epoch == epoch {
            return ElectionState {
                is_bootstrap_voter,
                ..last
            };
        }
        ElectionState {
            epoch,
            leader: None,
            voted: None,
            is_bootstrap_voter,
        }
    }

    /// Returns whether this replica has neither entries nor a snapshot.
    pub(super) fn is_empty(&self) -> bool {
        self.log.end() == 0 && self.snapshots.latest().is_none()
    }

    fn has_durable_log(&self) -> bool {
        self.log.flushed_end() > 0 || self.snapshots.latest().is_some()
    }

    /// Makes `state` and its epoch current, and starts to persist it.
    pub(super) fn decide(&mut self, cx: &mut RaftContext<'_>, state: ElectionState) {
        let path = self.state_path();
        let decided = (state, self.bootstrap.is_active());
        self.election_store
            .decide(cx.storage, self.local.owner, path, decided);
    }

    /// Applies the epoch and leader that a peer reported.
    pub(super) fn observe_epoch(
        &mut self,
        cx: &mut RaftContext<'_>,
        epoch: Epoch,
        leader: Option<NodeId>,
    ) {
        let local = self.local.key.id;
        let leader = leader.filter(|id| *id != local);
        if epoch > self.epoch() {
            match leader {
                Some(leader) => self.become_follower(cx, epoch, leader),
                None => self.become_unattached(cx, epoch),
            }
        } else if epoch == self.epoch()
            && let Some(leader) = leader
            && self.role.may_follow()
            && self.election_store.accepts_leader(leader)
        {
            self.become_follower(cx, epoch, leader);
        }
    }

    pub(super) fn become_unattached(&mut self, cx: &mut RaftContext<'_>, epoch: Epoch) {
        if epoch > self.epoch() {
            let state = self.next_state(epoch);
            self.decide(cx, state);
        }
        let role = self.waiting_role();
        self.enter(cx, role);
    }

    /// Returns the role of a replica that knows no leader.
    pub(super) fn waiting_role(&self) -> Role {
        if self.is_voter() {
            Role::Unattached { leader: None }
        } else {
            Role::Observer(None)
        }
    }

    fn become_follower(&mut self, cx: &mut RaftContext<'_>, epoch: Epoch, leader: NodeId) {
        let state = ElectionState {
            leader: Some(leader),
            ..self.next_state(epoch)
        };
        self.decide(cx, state);
        let role = if self.is_voter() {
            Role::Follower(FollowerState::new(leader))
        } else {
            Role::Observer(Some(FollowerState::new(leader)))
        };
        self.enter(cx, role);
        self.plant_early_truncation(cx);
    }

    pub(super) fn on_role_timeout(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let now = cx.now.instant;
        if let Role::Leader(_) = &self.role {
            self.maybe_resign(cx);
            return Ok(());
        }
        if self.timing.role_deadline().is_none_or(|until| now < until) {
            return Ok(());
        }
        match &self.role {
            Role::Unattached { .. } | Role::Follower(_) | Role::Resigned(_)
                if self.is_truncating_or_installing() =>
            {
                // Entries that are being truncated must not count in an election.
                let retry = now.plus_millis(self.config.retry_backoff_ms.max(1));
                self.timing.set_role_deadline(Some(retry));
                Ok(())
            }
            Role::Unattached { .. } | Role::Follower(_) | Role::Resigned(_) => {
                self.become_prospective(cx)
            }
            Role::Candidate { .. } => {
                self.timing.count_lost_election();
                self.become_prospective(cx)
            }
            Role::Prospective { votes, .. } if votes.are_enough_of(self.membership.voters()) => {
                self.become_candidate(cx)
            }
            Role::Prospective { .. } => {
                self.on_election_lost(cx);
                Ok(())
            }
            // The disk kept the observer from fetching, and would block leader discovery too.
            Role::Observer(_) if !self.is_durable_for_fetch(cx) => {
                self.await_disk(cx);
                Ok(())
            }
            Role::Observer(_) => {
                self.enter(cx, Role::Observer(None));
                Ok(())
            }
            Role::Leader(_) => Ok(()),
        }
    }

    pub(super) fn on_election_lost(&mut self, cx: &RaftContext<'_>) {
        let now = cx.now.instant;
        match &self.role {
            Role::Prospective { leader, .. } => {
                let role = match leader {
                    Some(leader) => Role::Follower(FollowerState::new(*leader)),
                    None => Role::Unattached { leader: None },
                };
                self.enter(cx, role);
            }
            Role::Candidate { .. } => self.timing.back_off(now),
            Role::Unattached { .. }
            | Role::Follower(_)
            | Role::Leader(_)
            | Role::Resigned(_)
            | Role::Observer(_) => {}
        }
    }

    /// Sends the requests that the current role has due.
    pub(super) fn send_requests(&mut self, cx: &mut RaftContext<'_>) {
        match &self.role {
            Role::Prospective { votes, .. } => {
                let votes = votes.clone();
                self.request_votes(cx, &votes, true);
            }
            Role::Candidate { votes } if self.may_campaign(cx) => {
                let votes = votes.clone();
                self.request_votes(cx, &votes, false);
            }
            Role::Leader(_) => self.send_begin_quorum_epoch(cx),
            Role::Resigned(_) => self.send_end_quorum_epoch(cx),
            Role::Follower(state) | Role::Observer(Some(state)) => {
                self.maybe_fetch(cx, state.leader())
            }
            Role::Observer(None) => self.discover_leader(cx),
            Role::Candidate { .. } | Role::Unattached { .. } => {}
        }
        if !self.lifecycle.is_closing() {
            self.snapshots.write_fetched(cx.storage);
        }
    }

    fn request_votes(&mut self, cx: &RaftContext<'_>, votes: &Votes, is_pre_vote: bool) {
        let now = cx.now.instant;
        // Their responses lead a voter with an outdated voter set to the leader.
        let servers = self.peers.bootstrap_servers.iter().filter(|_| is_pre_vote);
        let requested: Vec<NodeId> = self
            .voters()
            .iter()
            .map(|voter| voter.id)
            // It would grant itself the vote that it withholds.
            .filter(|id| *id != self.local.key.id || self.bootstrap_denial().is_none())
            .chain(servers.copied())
            .filter(|id| votes.is_open(*id) && self.requests.is_ready(*id, now))
            .collect();
        for voter in requested {
            self.request_vote(cx, voter, is_pre_vote);
        }
    }
}
