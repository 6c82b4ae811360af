//! Handles Raft requests and envelopes on controller listeners. The metadata log responds to a Raft request once the state behind
//! the response is durable, or once a parked fetch has an update.

use std::collections::{BTreeMap, VecDeque};

use super::{Call, Decoded, Frontend, RequestContext, RequestToken, Services, Step};
use crate::{
    effect::Effect,
    forwarding,
    ids::ConnectionId,
    protocol::{
        EncodeError, ErrorCode, Request, RequestBody,
        messages::{
            EnvelopeRequestData, UnregisterControllerRequestData, UnregisterControllerResponseData,
        },
        private::MajorityTime,
    },
    raft::{Endpoint, PeerReply, PeerRequest, PeerTicket, wire::PeerCall},
    storage::Frame,
};

/// Raft requests that await their response.
#[derive(Debug, Default)]
pub(super) struct PeerRequests {
    in_flight: BTreeMap<PeerTicket, (RequestToken, PeerCall)>,
    new: VecDeque<(PeerTicket, PeerRequest, PeerCall)>,
    next: u64,
}

impl PeerRequests {
    fn add(&mut self, token: RequestToken, call: PeerCall, request: PeerRequest) {
        self.next += 1;
        let ticket = PeerTicket(self.next);
        self.in_flight.insert(ticket, (token, call));
        self.new.push_back((ticket, request, call));
    }

    pub(super) fn poll(&mut self) -> Option<(PeerTicket, PeerRequest, PeerCall)> {
        self.new.pop_front()
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.new.is_empty()
    }

    /// Drops a connection's requests; their responses will be discarded.
    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.in_flight
            .retain(|_, (token, _)| token.connection != connection);
    }
}

impl Frontend {
    /// Returns how many of the executing requests are Raft requests, most of them parked fetches.
    pub(crate) fn raft_requests(&self) -> usize {
        self.peers.in_flight.len()
    }
}

/// Queues a Raft request for the metadata log.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    body: &RequestBody,
) {
    match PeerCall::read(call.version, call.correlation_id, body).expect("a Raft API") {
        (peer, Ok(request)) => frontend.peers.add(call.token, peer, request),
        (peer, Err(fault)) => send(frontend, services.outputs, call.token, peer.reject(fault)),
    }
}

/// Executes a client request that a broker has forwarded.
pub(super) fn open_envelope(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    outer: Call,
    context: &RequestContext,
    envelope: &EnvelopeRequestData,
) {
    match forwarding::unseal(envelope) {
        Ok(forwarded) => {
            let Request { header, body } = forwarded.request;
            let call = Call {
                token: outer.token,
                version: header.version,
                correlation_id: header.correlation_id,
                client: forwarded.client,
                envelope: Some(outer.correlation_id),
            };
            let context = RequestContext {
                subject: None,
                principal: forwarded.principal.into(),
                client_id: header.client_id,
                listener: context.listener,
                has_waited: false,
            };
            let request = Decoded::without_frame(call, context, body);
            frontend.serve(services, request, Step::Authorize);
        }
        Err(error) => frontend.respond(services, outer, forwarding::reject(error)),
    }
}

/// Sends a Raft response, with the leader's endpoint for the listener that the peer used.
pub(super) fn on_reply(
    frontend: &mut Frontend,
    outputs: &mut VecDeque<Effect>,
    ticket: PeerTicket,
    (reply, leader_at): (&PeerReply, &[Endpoint]),
    time: Option<MajorityTime>,
) {
    if let Some((token, peer)) = frontend.peers.in_flight.remove(&ticket) {
        let listener = frontend.listener(token.connection);
        let at = leader_at
            .iter()
            .find(|at| listener.is_some_and(|listener| listener.name == at.name));
        send(frontend, outputs, token, peer.respond(reply, at, time));
    }
}

fn send(
    frontend: &mut Frontend,
    outputs: &mut VecDeque<Effect>,
    token: RequestToken,
    frame: Result<Frame, EncodeError>,
) {
    match frame {
        Ok(frame) => frontend.send(outputs, token, Some(frame)),
        Err(error) => frontend.close(outputs, token, error.to_string()),
    }
}

/// A controller has no registration apart from the voter set, so there is never one to remove.
pub(super) fn unregister_controller(
    services: &Services<'_>,
    request: &UnregisterControllerRequestData,
) -> UnregisterControllerResponseData {
    let (raft, id) = (services.cluster.raft(), request.controller_id);
    let (error_code, message) = if raft.leader_id().is_some_and(|leader| leader.0 == id) {
        (
            ErrorCode::InvalidRequest,
            "Controller cannot unregister itself while it is active.".to_owned(),
        )
    } else if raft.voters().iter().any(|voter| voter.id.0 == id) {
        (
            ErrorCode::InvalidRequest,
            format!(
                "Controller ID {id} is a voter. Remove it from the quorum, which also unregisters it."
            ),
        )
    } else {
        (
            ErrorCode::ControllerIdNotRegistered,
            format!("Controller ID {id} is not currently registered."),
        )
    };
    let mut response = UnregisterControllerResponseData::default();
    response.error_code = error_code.code();
    response.error_message = Some(message.into());
    response
}
