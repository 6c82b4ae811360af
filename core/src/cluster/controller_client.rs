//! Sends this node's requests to the active controller and dispatches the responses.

use std::ops::Range;

use bytes::Bytes;

use super::{
    Cluster, ClusterEvent, ControllerRequestId, Purpose, REQUEST_TIMEOUT_MS, ReplyTo, Requester,
    controller_wire, envelopes,
};
use crate::{
    config::broker_keys,
    controller::{AnyReply, AnyRequest, ControllerReply, ControllerRequest, Ticket, rejection},
    forwarding,
    ids::NodeId,
    peer::{self, CallError},
    planted::Planted,
    protocol::{
        ErrorCode, ResponseBody,
        messages::{AllocateProducerIdsRequestData, BrokerRegistrationResponseData},
        private::{Carrier, ReplacedEpoch},
    },
    time::{Instant, Now},
};

const RESPONSE_BYTES_MAX: usize = 16 << 20;

impl Cluster {
    pub(super) fn begin_registration(&mut self, now: Now) {
        let Some(cluster_id) = self.cluster_id.clone() else {
            return;
        };
        let registration = self.registration.as_mut();
        if let Some(request) = registration.and_then(|registration| registration.begin(&cluster_id))
        {
            let request = ControllerRequest::RegisterBroker(request);
            let timeout = self.registration_timeout_ms();
            self.controller_requests
                .add(now.instant, request, Purpose::Registration, timeout);
        }
    }

    /// Half a session, as in Kafka. It bounds the delay of a registration sent over a half-open connection.
    fn registration_timeout_ms(&self) -> u64 {
        let session =
            u64::try_from(self.settings.broker_session_timeout_ms).unwrap_or(REQUEST_TIMEOUT_MS);
        (session / 2).clamp(1, REQUEST_TIMEOUT_MS)
    }

    pub(super) fn maybe_heartbeat(&mut self, now: Now) {
        if self.has_heartbeat_in_flight() {
            return;
        }
        if let Some(registration) = &self.registration
            && registration.is_heartbeat_due(now.instant)
        {
            let read = self.controller.committed_end().saturating_sub(1);
            self.send_heartbeat(now, read);
        }
    }

    pub(super) fn send_heartbeat(&mut self, now: Now, read: i64) {
        assert!(!self.has_heartbeat_in_flight(), "one heartbeat at a time");
        let interval = u64::try_from(self.settings.broker_heartbeat_interval_ms).unwrap_or(1);
        let interval = interval.max(1);
        let due = now.instant.plus_millis(interval);
        let registration = self.registration.as_mut();
        if let Some(mut request) = registration.and_then(|known| known.heartbeat(due, read)) {
            self.review_min_isr();
            self.add_broker_report(&mut request);
            let request = ControllerRequest::BrokerHeartbeat(request);
            self.controller_requests
                .add(now.instant, request, Purpose::Heartbeat, interval);
        }
    }

    /// Requests a block of producer ids, unless a request is in flight; [`ClusterEvent::ProducerIds`] follows.
    pub(crate) fn allocate_producer_ids(&mut self, now: Now) {
        if self
            .controller_requests
            .has(|purpose| matches!(purpose, Purpose::ProducerIds))
        {
            return;
        }
        let request = AllocateProducerIdsRequestData::default()
            .with_broker_id(self.node_id.0)
            .with_broker_epoch(self.broker_epoch().unwrap_or(-1));
        let request = AnyRequest::AllocateProducerIds(request);
        self.controller_requests.add(
            now.instant,
            request,
            Purpose::ProducerIds,
            self.registration_timeout_ms(),
        );
    }

    /// Returns whether an active controller is known. A newly elected node is not active until it has replayed all committed
    /// records.
    pub(super) fn knows_controller(&self) -> bool {
        self.controller.leading_epoch().is_some() || self.remote_leader().is_some()
    }

    fn remote_leader(&self) -> Option<NodeId> {
        self.raft.leader_id().filter(|id| *id != self.node_id)
    }

    /// Sends the next due request, if the active controller is known.
    pub(super) fn send_to_controller(&mut self, now: Now) -> bool {
        if !self.knows_controller() {
            return false;
        }
        let leads_here = self.controller.leading_epoch().is_some();
        let mut remote_leader = self.remote_leader();
        let Some(id) = self.controller_requests.next_due(now.instant) else {
            return false;
        };
        if self.planted.has(Planted::ZOMBIE_CONTROLLER_FENCES) {
            remote_leader = self
                .controller_requests
                .stale_controller(id)
                .or(remote_leader);
        }
        let Some(request) = self.controller_requests.request(id) else {
            return false;
        };
        if leads_here {
            let request = for_own_controller(request.clone());
            if let AnyRequest::Public(ControllerRequest::DescribeQuorum(request, version)) =
                &request
            {
                let described = self.describe_quorum(now, request, *version);
                let reply = ControllerReply::DescribeQuorum(described);
                if rejection::is_not_controller(&reply) {
                    self.controller_requests.back_off(now.instant, id);
                } else {
                    self.conclude(now, id, reply.into());
                }
                return true;
            }
            let ticket = self.requesters.add(Requester::PendingRequest(id));
            self.controller_requests.on_sent_locally(id, ticket);
            self.decide_here(now, ticket, request);
            return true;
        }
        let written = match self.controller_requests.client(id) {
            Some((principal, client)) => envelopes::seal(request, principal, client),
            None => controller_wire::encode(request),
        };
        let (Some(node), Ok((api, version, body))) = (remote_leader, written) else {
            // A request that cannot be encoded can never succeed.
            if let Some((request, purpose)) = self.controller_requests.finish(id) {
                self.on_request_timeout(now, &request, purpose);
            }
            return true;
        };
        if let Some(until) = self.controller_requests.on_sent_to(id, node) {
            let call = peer::Call {
                api_key: api.key(),
                version,
                body,
                timeout_ms: millis_left(now, until).min(self.socket_timeout_ms()),
                response_bytes_max: RESPONSE_BYTES_MAX,
            };
            let event = ClusterEvent::CallController(node, id, call);
            self.events.push_back(event);
        }
        true
    }

    /// Handles a remote controller's response, or its loss. Even a deposed controller's decision is valid, because it was
    /// committed.
    pub(crate) fn on_controller_response(
        &mut self,
        now: Now,
        node: NodeId,
        id: ControllerRequestId,
        outcome: Result<Bytes, CallError>,
    ) {
        if self.features.on_response(id, &outcome)
            || self.old_peers.on_response(id, &outcome)
            || self.voter_changes.on_response(id, &outcome)
        {
            return;
        }
        let Some(request) = self.controller_requests.request(id) else {
            return;
        };
        let reply = outcome.ok().and_then(|body| {
            if self.controller_requests.client(id).is_some() {
                envelopes::open(request, body)
            } else {
                controller_wire::decode(request, body).ok()
            }
        });
        let decision = reply.filter(|reply| match reply {
            AnyReply::Public(reply) => !rejection::is_not_controller(reply),
            AnyReply::Response(body) => !forwarding::has_not_controller_error(body),
        });
        self.controller_requests
            .note_decision(id, node, decision.is_some());
        match decision {
            Some(reply) => self.conclude(now, id, reply),
            None => self
                .controller_requests
                .back_off_after(now.instant, id, node),
        }
    }

    /// Completes a request and passes the response to its originator.
    fn conclude(&mut self, now: Now, id: ControllerRequestId, reply: AnyReply) {
        let Some((_, purpose)) = self.controller_requests.finish(id) else {
            return;
        };
        match (purpose, reply) {
            (Purpose::Client(to, _), reply) => {
                self.events.push_back(ClusterEvent::Reply(to, reply))
            }
            (Purpose::Registration, AnyReply::Public(ControllerReply::RegisterBroker(reply))) => {
                let Some(registration) = &mut self.registration else {
                    return;
                };
                match registration.on_response(now.instant, &reply) {
                    Ok(false) => {}
                    Ok(true) => self.register_again(now, backs_off(&reply)),
                    Err(message) => self.events.push_back(ClusterEvent::Fatal(message)),
                }
            }
            (Purpose::Heartbeat, AnyReply::Public(ControllerReply::BrokerHeartbeat(reply))) => {
                self.take_relayed_defaults(&reply);
                self.take_handovers(&reply);
                let registration = self.registration.as_mut();
                if registration.is_some_and(|known| known.on_heartbeat(now.instant, &reply)) {
                    self.events.push_back(ClusterEvent::MayStop);
                }
            }
            (
                Purpose::IsrChange(number),
                AnyReply::Public(ControllerReply::AlterPartition(reply)),
            ) => {
                let event = ClusterEvent::IsrChange(number, Some(reply));
                self.events.push_back(event);
            }
            (Purpose::ReplicaReport, reply) => {
                let is_accepted = matches!(reply, AnyReply::Response(ResponseBody::AssignReplicasToDirs(it)) if it.error_code == 0);
                self.events
                    .push_back(ClusterEvent::ReplicasReported(is_accepted));
            }
            (Purpose::ProducerIds, reply) => self
                .events
                .push_back(ClusterEvent::ProducerIds(allocated_block(&reply))),
            // A response of the wrong API is treated as lost.
            (Purpose::IsrChange(number), _) => {
                self.events.push_back(ClusterEvent::IsrChange(number, None));
            }
            (
                Purpose::Registration
                | Purpose::Heartbeat
                | Purpose::OwnVoter
                | Purpose::RemoteLogs
                | Purpose::Mirrors,
                _,
            ) => {}
        }
    }

    /// Handles a request that timed out.
    pub(super) fn on_request_timeout(&mut self, now: Now, request: &AnyRequest, purpose: Purpose) {
        match purpose {
            Purpose::Client(to, _) => {
                let reply = request.rejected(ErrorCode::RequestTimedOut, None);
                self.events.push_back(ClusterEvent::Reply(to, reply));
            }
            Purpose::Registration => self.register_again(now, true),
            Purpose::OwnVoter | Purpose::Heartbeat | Purpose::RemoteLogs | Purpose::Mirrors => {}
            Purpose::ReplicaReport => self.events.push_back(ClusterEvent::ReplicasReported(false)),
            Purpose::ProducerIds => self
                .events
                .push_back(ClusterEvent::ProducerIds(Err(ErrorCode::RequestTimedOut))),
            Purpose::IsrChange(number) => {
                self.events.push_back(ClusterEvent::IsrChange(number, None));
            }
        }
    }

    /// Handles a reply from the local controller.
    pub(super) fn on_decided(&mut self, now: Now, ticket: Ticket, reply: AnyReply) {
        match self.requesters.remove(ticket) {
            Some(Requester::Call(call, rejection)) => {
                let reply = match reply {
                    AnyReply::Public(ControllerReply::NotController) => *rejection,
                    reply => reply,
                };
                let event = ClusterEvent::Reply(ReplyTo::Call(call), reply);
                self.events.push_back(event);
            }
            Some(Requester::PendingRequest(id)) => {
                self.controller_requests.on_local_reply(ticket);
                match reply {
                    AnyReply::Public(ControllerReply::NotController) => {
                        self.controller_requests.back_off(now.instant, id)
                    }
                    reply => self.conclude(now, id, reply),
                }
            }
            None => {}
        }
    }

    /// Returns `controller.socket.timeout.ms`. Kafka accepts any value, so one that is not positive means the default.
    fn socket_timeout_ms(&self) -> u64 {
        let layers = self.image().layers(&self.fixed, self.node_id);
        let millis = layers.get(broker_keys::CONTROLLER_SOCKET_TIMEOUT_MS);
        millis
            .filter(|millis| *millis > 0)
            .map_or(REQUEST_TIMEOUT_MS, i64::unsigned_abs)
    }

    fn register_again(&mut self, now: Now, backs_off: bool) {
        let Some(registration) = &self.registration else {
            return;
        };
        let request = ControllerRequest::RegisterBroker(registration.request());
        let timeout = self.registration_timeout_ms();
        let at = self
            .controller_requests
            .add(now.instant, request, Purpose::Registration, timeout);
        if backs_off {
            self.controller_requests.back_off(now.instant, at);
        }
    }
}

fn allocated_block(reply: &AnyReply) -> Result<Range<i64>, ErrorCode> {
    let AnyReply::Response(ResponseBody::AllocateProducerIds(response)) = reply else {
        return Err(ErrorCode::UnknownServerError);
    };
    let start = response.producer_id_start;
    let block = start..start.saturating_add(response.producer_id_len.into());
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) if start >= 0 && !block.is_empty() => Ok(block),
        Some(ErrorCode::None) | None => Err(ErrorCode::UnknownServerError),
        Some(error) => Err(error),
    }
}

fn millis_left(now: Now, until: Instant) -> u64 {
    let left = until.since(now.instant).as_millis();
    u64::try_from(left).unwrap_or(u64::MAX).max(1)
}

/// Within one process a registration cannot be late, which saves a single node the retry at its start.
fn for_own_controller(mut request: AnyRequest) -> AnyRequest {
    if let AnyRequest::Public(ControllerRequest::RegisterBroker(data)) = &mut request {
        data.remove_payload::<ReplacedEpoch>();
    }
    request
}

/// A retry with the epoch that the controller has named needs no backoff.
const fn backs_off(reply: &BrokerRegistrationResponseData) -> bool {
    reply.error_code != ErrorCode::StaleBrokerEpoch.code()
}
