//! Tracks this node's pending requests to the active controller, with their retries and timeouts.
//!
//! | state | event | next state |
//! | --- | --- | --- |
//! | waiting | a controller is known and the backoff has elapsed | sent |
//! | sent | a response | done |
//! | sent | NOT_CONTROLLER or a disconnect, from the latest destination | waiting, with backoff |
//! | sent to another node | a third node becomes leader | waiting |
//! | any | timeout | failed |
//!
//! As in Kafka, a request whose response is lost is retried. The first attempt may have taken effect, which the second response
//! then reflects.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use crate::{
    controller::{AnyRequest, Ticket},
    forwarding::Principal,
    ids::NodeId,
    time::Instant,
};

use super::ReplyTo;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ControllerRequestId(u64);

/// Why a request was sent, which determines where its response goes.
#[derive(Debug)]
pub(super) enum Purpose {
    Client(ReplyTo, Arc<Principal>),
    Registration,
    /// Corrects this controller's entry in the voter set.
    OwnVoter,
    Heartbeat,
    /// An AlterPartition, with its proposal number.
    IsrChange(u64),
    /// Reports offline or recovered replicas.
    ReplicaReport,
    RemoteLogs,
    Mirrors,
    ProducerIds,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting {
        from: Instant,
    },
    /// Sent to the controller in this process.
    SentLocally(Ticket),
    /// Sent to another node.
    SentTo(NodeId),
}

#[derive(Debug)]
struct PendingRequest {
    request: AnyRequest,
    purpose: Purpose,
    until: Instant,
    state: State,
}

#[derive(Debug, Default)]
pub(super) struct PendingRequests {
    controller_requests: BTreeMap<ControllerRequestId, PendingRequest>,
    here: BTreeMap<Ticket, ControllerRequestId>,
    next: u64,
    /// The first controller that responded, until an AlterPartition fails. Only a planted bug reads this.
    decided: Option<NodeId>,
}

const RETRY_BACKOFF_MS: u64 = 50;

impl PendingRequests {
    /// Queues a request, which is due immediately.
    pub(super) fn add(
        &mut self,
        now: Instant,
        request: impl Into<AnyRequest>,
        purpose: Purpose,
        timeout_ms: u64,
    ) -> ControllerRequestId {
        let id = self.next_id();
        let pending = PendingRequest {
            request: request.into(),
            purpose,
            until: now.plus_millis(timeout_ms),
            state: State::Waiting { from: now },
        };
        self.controller_requests.insert(id, pending);
        id
    }

    /// Returns an id that is unique among all calls to controllers.
    pub(super) const fn next_id(&mut self) -> ControllerRequestId {
        self.next += 1;
        ControllerRequestId(self.next)
    }

    pub(super) fn has(&self, kind: impl Fn(&Purpose) -> bool) -> bool {
        self.controller_requests
            .values()
            .any(|pending| kind(&pending.purpose))
    }

    pub(super) fn next_due(&self, now: Instant) -> Option<ControllerRequestId> {
        let is_due = |pending: &PendingRequest| matches!(pending.state, State::Waiting { from } if from <= now);
        let mut due = self
            .controller_requests
            .iter()
            .filter(|(_, pending)| is_due(pending));
        due.next().map(|(id, _)| *id)
    }

    pub(super) fn request(&self, id: ControllerRequestId) -> Option<&AnyRequest> {
        self.controller_requests
            .get(&id)
            .map(|pending| &pending.request)
    }

    /// Returns the principal and address of the client that a request is forwarded for; `None` for this broker's own.
    pub(super) fn client(&self, id: ControllerRequestId) -> Option<(&Principal, IpAddr)> {
        match &self.controller_requests.get(&id)?.purpose {
            // The broker creates internal topics under its own principal.
            Purpose::Client(ReplyTo::InternalTopic(..), _) => None,
            Purpose::Client(to, principal) => Some((principal, to.client())),
            Purpose::Registration
            | Purpose::OwnVoter
            | Purpose::Heartbeat
            | Purpose::ReplicaReport
            | Purpose::RemoteLogs
            | Purpose::Mirrors
            | Purpose::IsrChange(_)
            | Purpose::ProducerIds => None,
        }
    }

    pub(super) fn on_sent_locally(&mut self, id: ControllerRequestId, ticket: Ticket) {
        if let Some(pending) = self.controller_requests.get_mut(&id) {
            assert!(matches!(pending.state, State::Waiting { .. }), "sent twice");
            pending.state = State::SentLocally(ticket);
            let previous = self.here.insert(ticket, id);
            assert!(previous.is_none(), "a ticket is used once");
        }
    }

    /// Records that a request was sent to another node, and returns its deadline.
    pub(super) fn on_sent_to(&mut self, id: ControllerRequestId, node: NodeId) -> Option<Instant> {
        let pending = self.controller_requests.get_mut(&id)?;
        assert!(matches!(pending.state, State::Waiting { .. }), "sent twice");
        pending.state = State::SentTo(node);
        Some(pending.until)
    }

    pub(super) fn on_local_reply(&mut self, ticket: Ticket) -> Option<ControllerRequestId> {
        self.here.remove(&ticket)
    }

    /// Schedules a retry after the backoff.
    pub(super) fn back_off(&mut self, now: Instant, id: ControllerRequestId) {
        if let Some(pending) = self.controller_requests.get_mut(&id) {
            pending.state = State::Waiting {
                from: now.plus_millis(RETRY_BACKOFF_MS),
            };
        }
    }

    /// Schedules a retry if `node` is the latest destination. A late error from a deposed controller must not affect the new
    /// attempt.
    pub(super) fn back_off_after(&mut self, now: Instant, id: ControllerRequestId, node: NodeId) {
        let is_latest_target = |pending: &PendingRequest| pending.state == State::SentTo(node);
        if self
            .controller_requests
            .get(&id)
            .is_some_and(is_latest_target)
        {
            self.back_off(now, id);
        }
    }

    pub(super) fn note_decision(
        &mut self,
        id: ControllerRequestId,
        node: NodeId,
        has_decided: bool,
    ) {
        let pending = self.controller_requests.get(&id);
        if has_decided {
            self.decided.get_or_insert(node);
        } else if pending.is_some_and(|pending| matches!(pending.purpose, Purpose::IsrChange(_))) {
            self.decided = None;
        }
    }

    /// Returns the possibly stale controller to which planted bug B74 sends AlterPartition.
    pub(super) fn stale_controller(&self, id: ControllerRequestId) -> Option<NodeId> {
        let pending = self.controller_requests.get(&id)?;
        self.decided
            .filter(|_| matches!(pending.purpose, Purpose::IsrChange(_)))
    }

    pub(super) fn finish(&mut self, id: ControllerRequestId) -> Option<(AnyRequest, Purpose)> {
        let pending = self.controller_requests.remove(&id)?;
        if let State::SentLocally(ticket) = pending.state {
            self.here.remove(&ticket);
        }
        Some((pending.request, pending.purpose))
    }

    /// Removes a request that has timed out.
    pub(super) fn overdue(&mut self, now: Instant) -> Option<(AnyRequest, Purpose)> {
        let mut overdue = self
            .controller_requests
            .iter()
            .filter(|(_, pending)| pending.until <= now);
        let id = *overdue.next()?.0;
        self.finish(id)
    }

    /// Makes requests due now if they are backing off or were sent to a node other than `controller`. A machine that loses power
    /// closes no connection, so the old controller's response may never come.
    pub(super) fn wake(&mut self, now: Instant, controller: NodeId) {
        for pending in self.controller_requests.values_mut() {
            match pending.state {
                State::Waiting { from } => {
                    pending.state = State::Waiting {
                        from: now.min(from),
                    }
                }
                State::SentTo(node) if node != controller => {
                    pending.state = State::Waiting { from: now };
                }
                State::SentLocally(_) | State::SentTo(_) => {}
            }
        }
    }

    /// Returns the next retry or timeout. Retries are not due while no controller is known.
    pub(super) fn deadline(&self, knows_controller: bool) -> Option<Instant> {
        let due = self
            .controller_requests
            .values()
            .map(|pending| match pending.state {
                State::Waiting { from } if knows_controller => from.min(pending.until),
                State::Waiting { .. } | State::SentLocally(_) | State::SentTo(_) => pending.until,
            });
        due.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ORIGIN.plus_millis(ms)
    }

    fn controller_requests() -> (PendingRequests, ControllerRequestId) {
        let mut controller_requests = PendingRequests::default();
        let request = crate::controller::ControllerRequest::AutoCreateTopics(Vec::new());
        controller_requests.add(at(0), request, Purpose::Registration, 1_000);
        let id = controller_requests.next_due(at(0)).unwrap();
        (controller_requests, id)
    }

    /// Regression test for a bug found by cluster swarm seed 0x10f.
    #[test]
    fn request_to_a_deposed_controller_is_resent_to_the_next() {
        let (mut controller_requests, id) = controller_requests();
        controller_requests.on_sent_to(id, NodeId(2));
        controller_requests.wake(at(10), NodeId(2));
        assert_eq!(
            controller_requests.next_due(at(10)),
            None,
            "it may still respond"
        );
        controller_requests.wake(at(10), NodeId(3));
        assert_eq!(controller_requests.next_due(at(10)), Some(id));
    }

    #[test]
    fn late_error_from_a_deposed_controller_is_ignored() {
        let (mut controller_requests, id) = controller_requests();
        controller_requests.on_sent_to(id, NodeId(2));
        controller_requests.wake(at(10), NodeId(3));
        controller_requests.on_sent_to(id, NodeId(3));
        controller_requests.back_off_after(at(20), id, NodeId(2));
        assert_eq!(
            controller_requests.next_due(at(100)),
            None,
            "sent to the next controller"
        );
        controller_requests.back_off_after(at(100), id, NodeId(3));
        assert_eq!(controller_requests.next_due(at(150)), Some(id));
    }

    #[test]
    fn failed_request_is_retried_after_a_backoff() {
        let (mut controller_requests, id) = controller_requests();
        controller_requests.on_sent_to(id, NodeId(2));
        assert_eq!(controller_requests.next_due(at(10)), None);
        controller_requests.back_off(at(10), id);
        assert_eq!(controller_requests.next_due(at(10)), None);
        assert_eq!(controller_requests.deadline(true), Some(at(60)));
        assert_eq!(controller_requests.next_due(at(60)), Some(id));
    }

    #[test]
    fn new_controller_ends_the_pause() {
        let (mut controller_requests, id) = controller_requests();
        controller_requests.back_off(at(10), id);
        controller_requests.wake(at(20), NodeId(2));
        assert_eq!(controller_requests.next_due(at(20)), Some(id));
    }

    #[test]
    fn request_times_out() {
        let (mut controller_requests, id) = controller_requests();
        controller_requests.on_sent_locally(id, Ticket(7));
        assert_eq!(controller_requests.deadline(false), Some(at(1_000)));
        assert!(controller_requests.overdue(at(999)).is_none());
        assert!(matches!(
            controller_requests.overdue(at(1_000)),
            Some((_, Purpose::Registration))
        ));
        assert_eq!(
            controller_requests.on_local_reply(Ticket(7)),
            None,
            "nobody waits for it"
        );
    }
}
