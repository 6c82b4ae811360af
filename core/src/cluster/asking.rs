//! Sends this node's requests to the active controller and dispatches the responses.

use std::ops::Range;

use bytes::Bytes;

use super::{
    Asker, Cluster, ClusterEvent, ErrandId, OWN_MS, Purpose, ReplyTo, controller_wire, envelopes,
};
use crate::{
    controller::{AnyReply, AnyRequest, ControllerReply, ControllerRequest, Ticket, refusal},
    forwarding,
    ids::NodeId,
    peer::{self, CallError},
    planted::Planted,
    protocol::{ErrorCode, ResponseBody, messages::AllocateProducerIdsRequestData},
    time::{Instant, Now},
};

const ANSWER_BYTES_MAX: usize = 16 << 20;

impl Cluster {
    pub(super) fn begin_registration(&mut self, now: Now) {
        let Some(cluster_id) = self.cluster_id.clone() else {
            return;
        };
        let registration = self.registration.as_mut();
        if let Some(request) = registration.and_then(|registration| registration.begin(&cluster_id))
        {
            let request = ControllerRequest::RegisterBroker(request);
            let patience = self.registration_patience_ms();
            self.errands
                .add(now.instant, request, Purpose::Registration, patience);
        }
    }

    /// Half a session, as in Kafka. It bounds the delay of a registration sent over a half-open connection.
    fn registration_patience_ms(&self) -> u64 {
        let session = u64::try_from(self.settings.broker_session_timeout_ms).unwrap_or(OWN_MS);
        (session / 2).clamp(1, OWN_MS)
    }

    pub(super) fn maybe_heartbeat(&mut self, now: Now) {
        if self.has_heartbeat_under_way() {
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
        assert!(!self.has_heartbeat_under_way(), "one heartbeat at a time");
        let interval = u64::try_from(self.settings.broker_heartbeat_interval_ms).unwrap_or(1);
        let interval = interval.max(1);
        let due = now.instant.plus_millis(interval);
        let registration = self.registration.as_mut();
        if let Some(request) = registration.and_then(|known| known.heartbeat(due, read)) {
            let request = ControllerRequest::BrokerHeartbeat(request);
            self.errands
                .add(now.instant, request, Purpose::Heartbeat, interval);
        }
    }

    /// Requests a block of producer ids, unless a request is in flight; [`ClusterEvent::ProducerIds`] follows.
    pub(crate) fn allocate_producer_ids(&mut self, now: Now) {
        if self
            .errands
            .has(|purpose| matches!(purpose, Purpose::ProducerIds))
        {
            return;
        }
        let request = AllocateProducerIdsRequestData::default()
            .with_broker_id(self.node_id.0)
            .with_broker_epoch(self.broker_epoch().unwrap_or(-1));
        let request = AnyRequest::AllocateProducerIds(request);
        self.errands.add(
            now.instant,
            request,
            Purpose::ProducerIds,
            self.registration_patience_ms(),
        );
    }

    /// Returns whether an active controller is known. A newly elected node is not active until it has replayed all committed
    /// records.
    pub(super) fn knows_controller(&self) -> bool {
        self.controller.leading_epoch().is_some() || self.elsewhere().is_some()
    }

    fn elsewhere(&self) -> Option<NodeId> {
        self.raft.leader_id().filter(|id| *id != self.node_id)
    }

    /// Sends the next due request, if the active controller is known.
    pub(super) fn ask_controller(&mut self, now: Now) -> bool {
        if !self.knows_controller() {
            return false;
        }
        let leads_here = self.controller.leading_epoch().is_some();
        let mut elsewhere = self.elsewhere();
        let Some(id) = self.errands.next_due(now.instant) else {
            return false;
        };
        if self.planted.has(Planted::B74) {
            elsewhere = self.errands.believed(id).or(elsewhere);
        }
        let Some(request) = self.errands.request(id) else {
            return false;
        };
        if leads_here {
            let request = request.clone();
            if let AnyRequest::Public(ControllerRequest::DescribeQuorum(request, version)) =
                &request
            {
                let described = self.describe_quorum(now, request, *version);
                let reply = ControllerReply::DescribeQuorum(described);
                if refusal::is_of_no_controller(&reply) {
                    self.errands.rest(now.instant, id);
                } else {
                    self.conclude(now, id, reply.into());
                }
                return true;
            }
            let ticket = self.ticket();
            self.errands.asked_here(id, ticket);
            self.askers.insert(ticket, Asker::Errand(id));
            self.decide_here(now, ticket, request);
            return true;
        }
        let written = match self.errands.client(id) {
            Some((principal, client)) => envelopes::seal(request, principal, client),
            None => controller_wire::encode(request),
        };
        let (Some(node), Ok((api, version, body))) = (elsewhere, written) else {
            // A request that cannot be encoded can never succeed.
            if let Some((request, purpose)) = self.errands.finish(id) {
                self.give_up(now, &request, purpose);
            }
            return true;
        };
        if let Some(until) = self.errands.asked_there(id, node) {
            let call = peer::Call {
                api_key: api.key(),
                version,
                body,
                timeout_ms: millis_left(now, until).min(self.socket_timeout_ms()),
                answer_bytes_max: ANSWER_BYTES_MAX,
            };
            let event = ClusterEvent::CallController(node, id, call);
            self.events.push_back(event);
        }
        true
    }

    /// Returns `controller.socket.timeout.ms`. Kafka accepts any value, so one that is not positive means the default.
    fn socket_timeout_ms(&self) -> u64 {
        let layers = self.image().layers(&self.fixed, self.node_id);
        let millis = layers.broker_number("controller.socket.timeout.ms");
        millis
            .filter(|millis| *millis > 0)
            .map_or(OWN_MS, i64::unsigned_abs)
    }

    /// Handles a remote controller's response, or its loss. Even a deposed controller's decision is valid, because it was
    /// committed.
    pub(crate) fn on_controller_answer(
        &mut self,
        now: Now,
        node: NodeId,
        id: ErrandId,
        outcome: Result<Bytes, CallError>,
    ) {
        if self.features.on_response(id, &outcome) || self.voter_changes.on_response(id, &outcome) {
            return;
        }
        let Some(request) = self.errands.request(id) else {
            return;
        };
        let reply = outcome.ok().and_then(|body| {
            if self.errands.client(id).is_some() {
                envelopes::open(request, body)
            } else {
                controller_wire::decode(request, body).ok()
            }
        });
        let decision = reply.filter(|reply| match reply {
            AnyReply::Public(reply) => !refusal::is_of_no_controller(reply),
            AnyReply::Response(body) => !forwarding::says_not_controller(body),
        });
        self.errands.note_decision(id, node, decision.is_some());
        match decision {
            Some(reply) => self.conclude(now, id, reply),
            None => self.errands.rest_after(now.instant, id, node),
        }
    }

    /// Completes a request and passes the response to its originator.
    fn conclude(&mut self, now: Now, id: ErrandId, reply: AnyReply) {
        let Some((_, purpose)) = self.errands.finish(id) else {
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
                match registration.on_answer(now.instant, &reply) {
                    Ok(false) => {}
                    Ok(true) => self.register_again(now),
                    Err(message) => self.events.push_back(ClusterEvent::Fatal(message)),
                }
            }
            (Purpose::Heartbeat, AnyReply::Public(ControllerReply::BrokerHeartbeat(reply))) => {
                let registration = self.registration.as_mut();
                if registration.is_some_and(|known| known.on_heartbeat(now.instant, &reply)) {
                    self.events.push_back(ClusterEvent::MayStop);
                }
            }
            (
                Purpose::InSyncSets(number),
                AnyReply::Public(ControllerReply::AlterPartition(reply)),
            ) => {
                let event = ClusterEvent::InSyncSets(number, Some(reply));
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
            (Purpose::InSyncSets(number), _) => {
                self.events
                    .push_back(ClusterEvent::InSyncSets(number, None));
            }
            (Purpose::Registration | Purpose::Heartbeat | Purpose::OwnVoter, _) => {}
        }
    }

    /// Handles a request that timed out.
    pub(super) fn give_up(&mut self, now: Now, request: &AnyRequest, purpose: Purpose) {
        match purpose {
            Purpose::Client(to, _) => {
                let reply = request.rejected(ErrorCode::RequestTimedOut, None);
                self.events.push_back(ClusterEvent::Reply(to, reply));
            }
            Purpose::Registration => self.register_again(now),
            Purpose::OwnVoter | Purpose::Heartbeat => {}
            Purpose::ReplicaReport => self.events.push_back(ClusterEvent::ReplicasReported(false)),
            Purpose::ProducerIds => self
                .events
                .push_back(ClusterEvent::ProducerIds(Err(ErrorCode::RequestTimedOut))),
            Purpose::InSyncSets(number) => {
                self.events
                    .push_back(ClusterEvent::InSyncSets(number, None));
            }
        }
    }

    fn register_again(&mut self, now: Now) {
        let Some(registration) = &self.registration else {
            return;
        };
        let request = ControllerRequest::RegisterBroker(registration.request());
        let patience = self.registration_patience_ms();
        let at = self
            .errands
            .add(now.instant, request, Purpose::Registration, patience);
        self.errands.rest(now.instant, at);
    }

    /// Handles a reply from the local controller.
    pub(super) fn on_decided(&mut self, now: Now, ticket: Ticket, reply: AnyReply) {
        match self.askers.remove(&ticket) {
            Some(Asker::Call(call, refusal)) => {
                let reply = match reply {
                    AnyReply::Public(ControllerReply::NotController) => *refusal,
                    reply => reply,
                };
                let event = ClusterEvent::Reply(ReplyTo::Call(call), reply);
                self.events.push_back(event);
            }
            Some(Asker::Errand(id)) => {
                self.errands.answered_here(ticket);
                match reply {
                    AnyReply::Public(ControllerReply::NotController) => {
                        self.errands.rest(now.instant, id)
                    }
                    reply => self.conclude(now, id, reply),
                }
            }
            None => {}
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
