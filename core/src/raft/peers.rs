//! Dispatches requests and responses between this replica and its peers.

use crate::{ids::NodeId, protocol::ErrorCode};

use super::{
    Phase, Raft,
    config::RaftContext,
    error::RaftError,
    messages::{CallId, LinkLost, PeerReply, PeerRequest, PeerTicket, ReplyBody},
    request_manager::{InFlightRequest, RequestKind},
    role::Role,
    voters::ReplicaKey,
};
use crate::ids::{Epoch, Uuid};

impl Raft {
    /// Handles a peer's request. [`Raft::poll_reply`] returns the response under the same ticket: immediately, once a vote is
    /// durable, or when a delayed fetch completes.
    pub(crate) fn on_peer_request(
        &mut self,
        cx: &mut RaftContext<'_>,
        request: PeerRequest,
        ticket: PeerTicket,
    ) {
        let is_other_cluster = request
            .cluster_id()
            .zip(self.config.cluster_id.as_deref())
            .is_some_and(|(theirs, own)| theirs != own);
        let is_up = matches!(self.phase, Phase::Running) && !self.bootstrap.is_active();
        let error = if !is_up || self.lifecycle.is_closing() {
            Some(ErrorCode::BrokerNotAvailable)
        } else if is_other_cluster {
            Some(ErrorCode::InconsistentClusterId)
        } else if self.opens_epoch_gap(&request) {
            Some(ErrorCode::UnknownLeaderEpoch)
        } else {
            None
        };

        if let Some(error) = error {
            // The epoch is unknown until loading has finished.
            let reply = PeerReply {
                error,
                epoch: None,
                leader: None,
                body: request.empty_body(),
            };
            self.outbox.respond(ticket, reply);
            return;
        }

        let taken = match request {
            PeerRequest::Vote(request) => {
                self.on_vote_request(cx, ticket, &request);
                Ok(())
            }
            PeerRequest::BeginQuorumEpoch(request) => {
                self.on_begin_request(cx, ticket, &request);
                Ok(())
            }
            PeerRequest::EndQuorumEpoch(request) => {
                self.on_end_request(cx, ticket, &request);
                Ok(())
            }
            PeerRequest::Fetch(request) => self.on_fetch_request(cx, ticket, request),
            PeerRequest::FetchSnapshot(request) => {
                self.on_fetch_snapshot_request(cx, ticket, &request);
                Ok(())
            }
        };
        self.finish(cx, taken);
    }

    /// Handles a response or a lost connection. Ignored unless the request is still in flight.
    pub(crate) fn on_peer_reply(
        &mut self,
        cx: &mut RaftContext<'_>,
        from: NodeId,
        call: CallId,
        reply: Result<PeerReply, LinkLost>,
    ) {
        if !matches!(self.phase, Phase::Running) {
            return;
        }
        let Some(call) = self.requests.close(from, call) else {
            return;
        };
        let taken = match reply {
            Ok(reply) => self.on_reply(cx, call, reply),
            Err(LinkLost) => {
                self.on_request_failed(cx, call);
                Ok(())
            }
        };
        self.finish(cx, taken);
    }

    /// Returns the next response to send.
    pub(crate) fn poll_reply(&mut self) -> Option<(PeerTicket, PeerReply)> {
        self.outbox.poll_reply()
    }

    /// Returns the next request to send, with its destination and the id to pass to [`Raft::on_peer_reply`].
    pub(crate) fn poll_send(&mut self) -> Option<(NodeId, CallId, PeerRequest)> {
        self.requests.poll_send()
    }

    /// Sets the cluster id, once it is committed and the host has persisted it.
    pub(crate) fn join_cluster(&mut self, cluster_id: String) {
        self.config.cluster_id.get_or_insert(cluster_id);
    }

    pub(super) fn send(
        &mut self,
        cx: &RaftContext<'_>,
        to: NodeId,
        kind: RequestKind,
        request: PeerRequest,
    ) {
        let due = cx
            .now
            .instant
            .plus_millis(self.config.request_timeout_ms.max(1));
        self.requests.send(to, kind, due, request);
    }

    /// Builds a response with the current epoch and leader.
    pub(super) const fn reply(&self, error: ErrorCode, body: ReplyBody) -> PeerReply {
        PeerReply {
            error,
            epoch: Some(self.epoch()),
            leader: self.leader_id(),
            body,
        }
    }

    pub(super) fn respond(&mut self, ticket: PeerTicket, error: ErrorCode, body: ReplyBody) {
        let reply = self.reply(error, body);
        self.outbox.respond(ticket, reply);
    }

    /// Returns whether a key identifies this replica. A zero directory id matches any directory.
    pub(super) fn is_local(&self, requested: ReplicaKey) -> bool {
        let local = self.local.key;
        requested.id == local.id
            && (requested.directory == Uuid::ZERO || requested.directory == local.directory)
    }

    fn on_reply(
        &mut self,
        cx: &mut RaftContext<'_>,
        call: InFlightRequest,
        reply: PeerReply,
    ) -> Result<(), RaftError> {
        let before = self.epoch();
        if let Some(epoch) = reply.epoch {
            let node = self.local.key.id;
            // A leader persists its vote before any peer learns of its epoch.
            let never_led = epoch > self.epoch()
                || epoch == self.epoch()
                    && self.election_store.latest().voted != Some(self.local.key);
            if reply.leader == Some(node) && never_led && !self.membership.has_voters() {
                return self.on_named_as_leader(cx, call.to, epoch);
            }

            let is_follower = self.role.may_follow();
            // A prospective voter must not return to its timed-out leader just because a peer still reports it.
            let is_known = matches!(
                self.role,
                Role::Prospective {
                    leader: Some(_),
                    ..
                }
            );
            let leader = reply.leader.filter(|_| epoch > self.epoch() || !is_known);
            self.observe_epoch(cx, epoch, leader);
            // The role that sent the request has ended.
            if self.epoch() != before || self.role.may_follow() != is_follower {
                return Ok(());
            }
        }

        let (from, error) = (call.to, reply.error);
        match (call.kind, reply.body) {
            (RequestKind::Vote, ReplyBody::Vote { granted }) => {
                self.on_vote_reply(cx, from, error, granted)
            }
            (RequestKind::Begin, ReplyBody::BeginQuorumEpoch) => {
                self.on_begin_reply(cx, from, error);
                Ok(())
            }
            (RequestKind::End, ReplyBody::EndQuorumEpoch) => {
                self.on_end_reply(from);
                Ok(())
            }
            // The leader sends nothing to observers, so it can learn this one's later epoch only from a pre-vote.
            (RequestKind::Fetch, ReplyBody::Fetch(_))
                if error == ErrorCode::UnknownLeaderEpoch
                    && reply.leader.is_some()
                    && matches!(self.role, Role::Observer(None)) =>
            {
                self.request_vote(cx, from, true);
                Ok(())
            }
            (RequestKind::Fetch, ReplyBody::Fetch(reply)) => {
                self.on_fetch_reply(cx, from, error, reply)
            }
            (RequestKind::FetchSnapshot, ReplyBody::FetchSnapshot(piece)) => {
                self.on_snapshot_chunk(cx, from, error, piece)
            }
            // A response of the wrong type is treated as lost.
            _ => {
                self.on_request_failed(cx, call);
                Ok(())
            }
        }
    }

    /// A peer names this node as the leader of an epoch that it never led. Either the leader lost its disk and is this process,
    /// which then waits for the next election, or another process responds at this node's address.
    fn on_named_as_leader(
        &mut self,
        cx: &mut RaftContext<'_>,
        from: NodeId,
        epoch: Epoch,
    ) -> Result<(), RaftError> {
        let node = self.local.key.id;
        if from == node {
            return Err(RaftError::DuplicateNodeId { node, epoch });
        }
        self.become_unattached(cx, epoch);
        self.retry_later(cx, from);
        if self.is_voter() {
            self.send(cx, node, RequestKind::Fetch, self.fetch_request(0));
        }
        Ok(())
    }

    /// Backs off after a request got no response. The role decides whether to retry.
    pub(super) fn on_request_failed(&mut self, cx: &RaftContext<'_>, call: InFlightRequest) {
        if call.kind == RequestKind::Fetch
            && let Some(follower) = self.role.follower_mut()
        {
            follower.on_fetch_lost();
        }
        self.retry_later(cx, call.to);
    }

    pub(super) fn retry_later(&mut self, cx: &RaftContext<'_>, peer: NodeId) {
        let pause = self.config.retry_backoff_ms.max(1);
        self.requests
            .back_off(peer, cx.now.instant.plus_millis(pause));
    }

    /// Runs after every input: fails on an error, and otherwise does the work that the input unblocked.
    pub(super) fn finish(&mut self, cx: &mut RaftContext<'_>, taken: Result<(), RaftError>) {
        self.timing.on_input(cx.now.instant);
        let done = taken.and_then(|()| self.make_progress(cx));
        if let Err(error) = done {
            self.fail(&error);
        }
    }

    fn make_progress(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        if !matches!(self.phase, Phase::Running) {
            return Ok(());
        }
        if !self.lifecycle.is_closing() {
            self.maybe_lead(cx)?;
            self.drain_log(cx)?;
            self.align_role(cx);
        }
        self.send_requests(cx);
        self.maybe_closed();
        Ok(())
    }
}
