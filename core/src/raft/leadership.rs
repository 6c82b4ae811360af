//! Handles BeginQuorumEpoch, EndQuorumEpoch, check-quorum and resignation.

use crate::{
    ids::{Epoch, NodeId},
    protocol::ErrorCode,
    time::Instant,
};

use super::{
    Phase, Raft,
    config::RaftContext,
    event::RaftEvent,
    messages::{
        BeginQuorumEpochRequest, EndQuorumEpochRequest, PeerRequest, PeerTicket, ReplyBody,
    },
    request_manager::RequestKind,
    role::{ResignedState, Role},
    voters::Voter,
};

impl Raft {
    /// Sends BeginQuorumEpoch to the voters that have not fetched recently.
    pub(super) fn send_begin_quorum_epoch(&mut self, cx: &RaftContext<'_>) {
        let now = cx.now.instant;
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let silent: Vec<NodeId> = self
            .voters()
            .iter()
            .map(|voter| voter.id)
            .filter(|id| *id != self.local.key.id)
            .filter(|id| {
                let last_contact = leader.last_contact_with(*id);
                last_contact == leader.since()
                    || self.timing.begin_epoch_deadline(last_contact) <= now
            })
            .filter(|id| self.requests.is_ready(*id, now))
            .collect();
        for voter in silent {
            let request = PeerRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
                cluster_id: self.config.cluster_id.clone(),
                voter: self.voters().get(voter).map(Voter::key),
                leader: self.local.key.id,
                epoch: self.epoch(),
                endpoints: self.local_endpoints().to_vec(),
            });
            self.send(cx, voter, RequestKind::Begin, request);
        }
    }

    /// A leader that this replica's log does not list yet must name the cluster, which the caller has compared.
    fn may_be_leader(&self, leader: NodeId, cluster_id: Option<&String>) -> bool {
        self.voters().get(leader).is_some()
            || cluster_id.is_some() && !(self.is_only_voter() && self.is_elected())
    }

    /// Returns when the next BeginQuorumEpoch or check-quorum is due.
    pub(super) fn leader_deadline(&self) -> Option<Instant> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let last_contact = leader.majority_contact(self.membership.voters(), self.local.key)?;
        let reminders = self
            .voters()
            .iter()
            .filter(|voter| voter.id != self.local.key.id)
            .map(|voter| leader.last_contact_with(voter.id))
            // A voter that never fetched has a request in flight or a backoff, each with its own deadline.
            .filter(|last_contact| *last_contact != leader.since())
            .map(|last_contact| self.timing.begin_epoch_deadline(last_contact))
            .filter(|due| *due > self.timing.last_input());
        reminders
            .chain([self.timing.check_quorum_deadline(last_contact)])
            .min()
    }

    pub(super) fn on_begin_request(
        &mut self,
        cx: &mut RaftContext<'_>,
        ticket: PeerTicket,
        request: &BeginQuorumEpochRequest,
    ) {
        let error = match request.voter {
            Some(voter) if !self.is_local(voter) => {
                // The request is for this node's previous disk, and is the quickest way to find the leader.
                if voter.id == self.local.key.id && self.voters().get(request.leader).is_some() {
                    self.observe_epoch(cx, request.epoch, Some(request.leader));
                }
                ErrorCode::InvalidVoterKey
            }
            _ if request.epoch < self.epoch() => ErrorCode::FencedLeaderEpoch,
            _ if !self.may_be_leader(request.leader, request.cluster_id.as_ref()) => {
                ErrorCode::InconsistentVoterSet
            }
            _ => {
                self.observe_epoch(cx, request.epoch, Some(request.leader));
                ErrorCode::None
            }
        };
        self.respond(ticket, error, ReplyBody::BeginQuorumEpoch);
    }

    pub(super) fn on_begin_reply(&mut self, cx: &RaftContext<'_>, from: NodeId, error: ErrorCode) {
        match error {
            // The request is repeated if the voter does not start fetching.
            ErrorCode::None => {
                let again = self.timing.begin_epoch_deadline(cx.now.instant);
                self.requests.back_off(from, again);
            }
            ErrorCode::InvalidVoterKey
            | ErrorCode::InconsistentVoterSet
            | ErrorCode::InconsistentClusterId => {
                self.outbox.warn_of(from, error);
                let again = self.timing.begin_epoch_deadline(cx.now.instant);
                self.requests.back_off(from, again);
            }
            _ => self.retry_later(cx, from),
        }
    }

    /// Handles EndQuorumEpoch. The preferred successor starts an election immediately, and the others back off.
    pub(super) fn on_end_request(
        &mut self,
        cx: &mut RaftContext<'_>,
        ticket: PeerTicket,
        request: &EndQuorumEpochRequest,
    ) {
        let error = if request.epoch < self.epoch() {
            ErrorCode::FencedLeaderEpoch
        } else if !self.may_be_leader(request.leader, request.cluster_id.as_ref()) {
            ErrorCode::InconsistentVoterSet
        } else {
            ErrorCode::None
        };
        if error == ErrorCode::None {
            let is_local = request.leader == self.local.key.id;
            let follows = match self.leader_id() {
                Some(leader) => leader == request.leader,
                None => true,
            };
            if request.epoch > self.epoch() || (follows && !is_local) {
                let rank = request
                    .preferred
                    .iter()
                    .position(|preferred| self.is_local(*preferred))
                    .unwrap_or(request.preferred.len());
                self.leave_leader(cx, request.epoch, rank);
            }
        }
        self.respond(ticket, error, ReplyBody::EndQuorumEpoch);
    }

    /// Stops following the resigned leader of `epoch`.
    pub(super) fn leave_leader(&mut self, cx: &mut RaftContext<'_>, epoch: Epoch, rank: usize) {
        let is_waiting = match &self.role {
            Role::Follower(_) | Role::Observer(_) | Role::Unattached { .. } => true,
            Role::Prospective { .. }
            | Role::Candidate { .. }
            | Role::Leader(_)
            | Role::Resigned(_) => epoch > self.epoch(),
        };
        if !is_waiting {
            return;
        }
        self.become_unattached(cx, epoch);
        self.election_store.end_epoch(epoch);
        if self.is_voter() {
            self.timing.schedule_successor(cx.now.instant, rank);
        }
    }

    /// Starts a clean shutdown and rejects further appends; [`RaftEvent::Closed`] follows once the log is durable. A leader first
    /// sends EndQuorumEpoch, so that the voters need not wait for a timeout.
    pub(crate) fn close(&mut self, cx: &mut RaftContext<'_>) {
        if !matches!(self.phase, Phase::Running) || !self.log.is_open() {
            self.lifecycle.begin_close(None);
            self.outbox.emit(RaftEvent::Closed);
            return;
        }
        let wait = self.config.request_timeout_ms.max(1);
        let deadline = cx.now.instant.plus_millis(wait);
        if !self.is_only_voter() {
            self.resign(cx);
        }
        self.lifecycle.begin_close(Some(deadline));
        self.log.close(cx);
        let done = self.drain_log(cx);
        self.finish(cx, done);
    }

    pub(super) fn maybe_closed(&mut self) {
        let (now, is_acknowledged) = (self.timing.last_input(), self.is_resignation_acknowledged());
        if !self.bootstrap.is_active() && self.lifecycle.try_finish_close(now, is_acknowledged) {
            self.outbox.emit(RaftEvent::Closed);
        }
    }

    /// Check-quorum: resigns if no majority has fetched in time. This leader cannot commit, and may already have a successor.
    pub(super) fn maybe_resign(&mut self, cx: &RaftContext<'_>) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let last_contact = leader.majority_contact(self.membership.voters(), self.local.key);
        if last_contact.is_some_and(|last_contact| {
            cx.now.instant >= self.timing.check_quorum_deadline(last_contact)
        }) {
            self.resign(cx);
        }
    }

    pub(super) fn resign(&mut self, cx: &RaftContext<'_>) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let local = self.local.key.id;
        let preferred = leader.successors(self.membership.voters(), local);
        self.enter(cx, Role::Resigned(ResignedState::new(preferred)));
    }

    /// Sends EndQuorumEpoch to each voter that has not responded yet.
    pub(super) fn send_end_quorum_epoch(&mut self, cx: &RaftContext<'_>) {
        let now = cx.now.instant;
        let Role::Resigned(state) = &self.role else {
            return;
        };
        let pending: Vec<NodeId> = state
            .unacknowledged()
            .iter()
            .copied()
            .filter(|id| self.requests.is_ready(*id, now))
            .collect();
        let (epoch, preferred) = (self.epoch(), state.preferred().to_vec());
        for voter in pending {
            let request = PeerRequest::EndQuorumEpoch(EndQuorumEpochRequest {
                cluster_id: self.config.cluster_id.clone(),
                leader: self.local.key.id,
                epoch,
                preferred: preferred.clone(),
                endpoints: self.local_endpoints().to_vec(),
            });
            self.send(cx, voter, RequestKind::End, request);
        }
    }

    /// An error also counts as an acknowledgement; typically the voter knows a later epoch.
    pub(super) fn on_end_reply(&mut self, from: NodeId) {
        if let Role::Resigned(state) = &mut self.role {
            state.acknowledge(from);
        }
    }

    pub(super) fn is_resignation_acknowledged(&self) -> bool {
        !matches!(&self.role, Role::Resigned(state) if !state.unacknowledged().is_empty())
    }
}
