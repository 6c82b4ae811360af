//! Sends and handles Vote requests, and counts the responses (KIP-595, pre-vote KIP-996).

use crate::{ids::NodeId, planted::Planted, protocol::ErrorCode};

use super::{
    Raft,
    config::RaftContext,
    error::RaftError,
    messages::{LogPosition, PeerRequest, PeerTicket, ReplyBody, VoteRequest},
    quorum_state::ElectionState,
    role::Role,
};

impl Raft {
    /// Returns the last epoch and the log end offset. A log replaced by a snapshot has the snapshot's epoch.
    pub(super) fn last_position(&self) -> LogPosition {
        let end = self.log.end();
        let of_snapshot = self
            .snapshots
            .latest()
            .filter(|id| id.end_offset == end)
            .map(|id| id.epoch);
        let epoch = self.log.latest_epoch().or(of_snapshot);
        LogPosition {
            epoch: epoch.unwrap_or_default(),
            end,
        }
    }

    pub(super) fn request_vote(&mut self, cx: &RaftContext<'_>, to: NodeId, is_pre_vote: bool) {
        let request = PeerRequest::Vote(VoteRequest {
            cluster_id: self.config.cluster_id.clone(),
            voter: self.voters().get(to).map(super::voters::Voter::key),
            candidate: self.local.key,
            epoch: self.epoch(),
            last: self.last_position(),
            is_pre_vote,
        });
        self.send(cx, to, super::request_manager::RequestKind::Vote, request);
    }

    pub(super) fn on_vote_request(
        &mut self,
        cx: &mut RaftContext<'_>,
        ticket: PeerTicket,
        request: &VoteRequest,
    ) {
        let rejected = |error| (error, ReplyBody::Vote { granted: false });
        if let Some(error) = self.validate_vote_request(request) {
            // A non-voter in the epoch of an abandoned election can follow no leader until the quorum has passed that epoch.
            if error == ErrorCode::InconsistentVoterSet
                && request.is_pre_vote
                && request.cluster_id.is_some()
                && request.epoch > self.epoch()
            {
                self.become_unattached(cx, request.epoch);
            }
            let (error, body) = rejected(error);
            return self.respond(ticket, error, body);
        }

        // A pre-vote binds nobody, so it needs no write.
        let is_newer = request.epoch > self.epoch();
        if request.is_pre_vote {
            if is_newer {
                self.become_unattached(cx, request.epoch);
            }
            let granted = self.would_vote(cx, request);
            return self.respond(ticket, ErrorCode::None, ReplyBody::Vote { granted });
        }

        let state = self.next_state(request.epoch);
        let granted = self.votes(cx, request, &state);
        debug_assert!(
            !granted || state.epoch == request.epoch,
            "a vote is cast in the candidate's epoch"
        );
        let vote = ElectionState {
            voted: granted.then_some(request.candidate).or(state.voted),
            is_bootstrap_voter: state.is_bootstrap_voter
                || (granted && !self.membership.has_voters() && self.is_empty()),
            ..state
        };

        // Only a new epoch or a newly granted vote ends the current role.
        if is_newer || vote.voted != self.election_store.latest().voted {
            self.decide(cx, vote);
            let role = self.waiting_role();
            self.enter(cx, role);
        }

        // A vote that a power loss could take back would let this replica vote twice.
        let reply = self.reply(ErrorCode::None, ReplyBody::Vote { granted });
        if granted && !cx.planted.has(Planted::VOTE_BEFORE_FSYNC) {
            self.election_store.delay(vote, ticket, reply);
            self.release_votes();
        } else {
            self.outbox.respond(ticket, reply);
        }
    }

    fn validate_vote_request(&self, request: &VoteRequest) -> Option<ErrorCode> {
        // A candidate's epoch has no entries yet. A pre-vote carries the current epoch, which may have some.
        let is_possible = if request.is_pre_vote {
            request.last.epoch <= request.epoch
        } else {
            request.last.epoch < request.epoch
        };
        if !is_possible {
            return Some(ErrorCode::InvalidRequest);
        }
        if request.epoch < self.epoch() {
            return Some(ErrorCode::FencedLeaderEpoch);
        }
        if let Some(voter) = request.voter
            && !self.is_local(voter)
        {
            return Some(ErrorCode::InvalidVoterKey);
        }
        // A candidate that this replica's log rules out gets no vote. A later log may hold a later voter set.
        let may_be_new = request.cluster_id.is_some()
            && request.voter == Some(self.local.key)
            && request.last > self.last_position();
        let is_witness = request.is_pre_vote && request.voter.is_none() && self.is_empty();
        if !(self.voters().contains(request.candidate) || may_be_new || is_witness) {
            return Some(ErrorCode::InconsistentVoterSet);
        }
        None
    }

    /// Returns whether the candidate's log is up to date and this replica may vote. A replica without a voter set votes in the
    /// bootstrap election, and in later ones only if it voted in that.
    fn may_support(&self, cx: &RaftContext<'_>, last: LogPosition) -> bool {
        let own = self.last_position();
        let is_up_to_date = if cx.planted.has(Planted::VOTE_IGNORES_LOG_LENGTH) {
            last.epoch >= own.epoch
        } else {
            last >= own
        };
        let is_bootstrap = last == LogPosition::default() && self.peers.cluster_data.is_none();
        let is_entitled = (self.membership.has_voters()
            && own.end >= self.membership.history_end())
            || is_bootstrap
            || self.election_store.latest().is_bootstrap_voter;
        is_up_to_date && is_entitled && !self.is_superseded()
    }

    /// Decides a pre-vote. A follower with a live leader rejects it, so that a partitioned replica cannot disrupt the quorum.
    fn would_vote(&self, cx: &RaftContext<'_>, request: &VoteRequest) -> bool {
        let may_leave = match &self.role {
            Role::Unattached { .. }
            | Role::Prospective { .. }
            | Role::Candidate { .. }
            | Role::Resigned(_) => true,
            Role::Follower(_) | Role::Observer(_) => !self.role.has_fetched(),
            Role::Leader(_) => false,
        };
        may_leave && self.may_support(cx, request.last)
    }

    /// Decides a binding vote.
    fn votes(&self, cx: &RaftContext<'_>, request: &VoteRequest, state: &ElectionState) -> bool {
        // A new voter may be needed for a majority before it has fetched its own addition.
        if !self.is_voter() && request.voter != Some(self.local.key) {
            return false;
        }
        match state.voted {
            Some(voted) => voted == request.candidate,
            None => state.leader.is_none() && self.may_support(cx, request.last),
        }
    }

    /// Sends the granted votes that are durable, once their directory is durable too.
    pub(super) fn release_votes(&mut self) {
        if self.bootstrap.is_directory_durable() {
            self.election_store.release(&mut self.outbox);
        }
    }

    /// Counts a Vote response. It belongs to this election, because role changes drop earlier requests.
    pub(super) fn on_vote_reply(
        &mut self,
        cx: &mut RaftContext<'_>,
        from: NodeId,
        error: ErrorCode,
        granted: bool,
    ) -> Result<(), RaftError> {
        if self.is_led() && self.needs_confirmation() {
            return self.on_confirmation(cx, from, error);
        }
        if !self.is_voter() {
            self.retry_later(cx, from);
            return Ok(());
        }

        // An error about identity will not change within this election, so it counts as a rejection. Any other is retried.
        let voter = self.voters().get(from).map(super::voters::Voter::key);
        let is_final = match error {
            ErrorCode::None => true,
            ErrorCode::InconsistentVoterSet
                if voter.is_none() || !self.membership.has_voters() && self.epoch().0 > 0 =>
            {
                true
            }
            ErrorCode::InvalidVoterKey
            | ErrorCode::InconsistentVoterSet
            | ErrorCode::InconsistentClusterId => {
                self.outbox.warn_of(from, error);
                true
            }
            _ => false,
        };

        let (Role::Prospective { votes, .. } | Role::Candidate { votes }) = &mut self.role else {
            return Ok(());
        };
        if !is_final {
            self.retry_later(cx, from);
            return Ok(());
        }

        match (error == ErrorCode::None && granted, voter) {
            (true, Some(voter)) => votes.grant(self.membership.voters(), voter),
            (true, None) => votes.confirm(from),
            (false, _) => votes.reject(from),
        }
        if votes.are_lost(self.membership.voters()) {
            self.on_election_lost(cx);
            return Ok(());
        }

        let is_won = votes.are_enough_of(self.membership.voters());
        match &self.role {
            Role::Prospective { .. } if is_won => self.on_pre_vote_won(cx),
            Role::Candidate { .. } => self.maybe_lead(cx),
            Role::Prospective { .. }
            | Role::Unattached { .. }
            | Role::Follower(_)
            | Role::Leader(_)
            | Role::Resigned(_)
            | Role::Observer(_) => Ok(()),
        }
    }
}
