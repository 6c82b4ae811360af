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
pub(crate) struct ErrandId(u64);

/// Why a request was sent, which determines where its response goes.
#[derive(Debug)]
pub(super) enum Purpose {
    Client(ReplyTo, Arc<Principal>),
    Registration,
    /// Corrects this controller's entry in the voter set.
    OwnVoter,
    Heartbeat,
    /// An AlterPartition, with its proposal number.
    InSyncSets(u64),
    /// Reports offline or recovered replicas.
    ReplicaReport,
    ProducerIds,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting {
        from: Instant,
    },
    /// Sent to the controller in this process.
    Here(Ticket),
    /// Sent to another node.
    There(NodeId),
}

#[derive(Debug)]
struct Errand {
    request: AnyRequest,
    purpose: Purpose,
    until: Instant,
    state: State,
}

#[derive(Debug, Default)]
pub(super) struct Errands {
    errands: BTreeMap<ErrandId, Errand>,
    here: BTreeMap<Ticket, ErrandId>,
    next: u64,
    /// The first controller that responded, until an AlterPartition fails. Only a planted bug reads this.
    decided: Option<NodeId>,
}

const PAUSE_MS: u64 = 50;

impl Errands {
    /// Queues a request, which is due immediately.
    pub(super) fn add(
        &mut self,
        now: Instant,
        request: impl Into<AnyRequest>,
        purpose: Purpose,
        patience_ms: u64,
    ) -> ErrandId {
        let id = self.next_id();
        let errand = Errand {
            request: request.into(),
            purpose,
            until: now.plus_millis(patience_ms),
            state: State::Waiting { from: now },
        };
        self.errands.insert(id, errand);
        id
    }

    /// Returns an id that is unique among all calls to controllers.
    pub(super) const fn next_id(&mut self) -> ErrandId {
        self.next += 1;
        ErrandId(self.next)
    }

    pub(super) fn has(&self, kind: impl Fn(&Purpose) -> bool) -> bool {
        self.errands.values().any(|errand| kind(&errand.purpose))
    }

    pub(super) fn next_due(&self, now: Instant) -> Option<ErrandId> {
        let is_due =
            |errand: &Errand| matches!(errand.state, State::Waiting { from } if from <= now);
        let mut due = self.errands.iter().filter(|(_, errand)| is_due(errand));
        due.next().map(|(id, _)| *id)
    }

    pub(super) fn request(&self, id: ErrandId) -> Option<&AnyRequest> {
        self.errands.get(&id).map(|errand| &errand.request)
    }

    /// Returns the principal and address of the client that a request is forwarded for; `None` for this broker's own.
    pub(super) fn client(&self, id: ErrandId) -> Option<(&Principal, IpAddr)> {
        match &self.errands.get(&id)?.purpose {
            // The broker creates internal topics under its own principal.
            Purpose::Client(ReplyTo::InternalTopic(..), _) => None,
            Purpose::Client(to, principal) => Some((principal, to.client())),
            Purpose::Registration
            | Purpose::OwnVoter
            | Purpose::Heartbeat
            | Purpose::ReplicaReport
            | Purpose::InSyncSets(_)
            | Purpose::ProducerIds => None,
        }
    }

    pub(super) fn asked_here(&mut self, id: ErrandId, ticket: Ticket) {
        if let Some(errand) = self.errands.get_mut(&id) {
            assert!(matches!(errand.state, State::Waiting { .. }), "sent twice");
            errand.state = State::Here(ticket);
            let previous = self.here.insert(ticket, id);
            assert!(previous.is_none(), "a ticket is used once");
        }
    }

    /// Records that a request was sent to another node, and returns its deadline.
    pub(super) fn asked_there(&mut self, id: ErrandId, node: NodeId) -> Option<Instant> {
        let errand = self.errands.get_mut(&id)?;
        assert!(matches!(errand.state, State::Waiting { .. }), "sent twice");
        errand.state = State::There(node);
        Some(errand.until)
    }

    pub(super) fn answered_here(&mut self, ticket: Ticket) -> Option<ErrandId> {
        self.here.remove(&ticket)
    }

    /// Schedules a retry after the backoff.
    pub(super) fn rest(&mut self, now: Instant, id: ErrandId) {
        if let Some(errand) = self.errands.get_mut(&id) {
            errand.state = State::Waiting {
                from: now.plus_millis(PAUSE_MS),
            };
        }
    }

    /// Schedules a retry if `node` is the latest destination. A late error from a deposed controller must not affect the new
    /// attempt.
    pub(super) fn rest_after(&mut self, now: Instant, id: ErrandId, node: NodeId) {
        let is_asked_last = |errand: &Errand| errand.state == State::There(node);
        if self.errands.get(&id).is_some_and(is_asked_last) {
            self.rest(now, id);
        }
    }

    pub(super) fn note_decision(&mut self, id: ErrandId, node: NodeId, has_decided: bool) {
        let errand = self.errands.get(&id);
        if has_decided {
            self.decided.get_or_insert(node);
        } else if errand.is_some_and(|errand| matches!(errand.purpose, Purpose::InSyncSets(_))) {
            self.decided = None;
        }
    }

    /// Returns the possibly stale controller to which planted bug B74 sends AlterPartition.
    pub(super) fn believed(&self, id: ErrandId) -> Option<NodeId> {
        let errand = self.errands.get(&id)?;
        self.decided
            .filter(|_| matches!(errand.purpose, Purpose::InSyncSets(_)))
    }

    pub(super) fn finish(&mut self, id: ErrandId) -> Option<(AnyRequest, Purpose)> {
        let errand = self.errands.remove(&id)?;
        if let State::Here(ticket) = errand.state {
            self.here.remove(&ticket);
        }
        Some((errand.request, errand.purpose))
    }

    /// Removes a request that has timed out.
    pub(super) fn overdue(&mut self, now: Instant) -> Option<(AnyRequest, Purpose)> {
        let mut overdue = self
            .errands
            .iter()
            .filter(|(_, errand)| errand.until <= now);
        let id = *overdue.next()?.0;
        self.finish(id)
    }

    /// Makes requests due now if they are backing off or were sent to a node other than `controller`. A machine that loses power
    /// closes no connection, so the old controller's response may never come.
    pub(super) fn wake(&mut self, now: Instant, controller: NodeId) {
        for errand in self.errands.values_mut() {
            match errand.state {
                State::Waiting { from } => {
                    errand.state = State::Waiting {
                        from: now.min(from),
                    }
                }
                State::There(node) if node != controller => {
                    errand.state = State::Waiting { from: now };
                }
                State::Here(_) | State::There(_) => {}
            }
        }
    }

    /// Returns the next retry or timeout. Retries are not due while no controller is known.
    pub(super) fn deadline(&self, knows_controller: bool) -> Option<Instant> {
        let due = self.errands.values().map(|errand| match errand.state {
            State::Waiting { from } if knows_controller => from.min(errand.until),
            State::Waiting { .. } | State::Here(_) | State::There(_) => errand.until,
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

    fn errands() -> (Errands, ErrandId) {
        let mut errands = Errands::default();
        let request = crate::controller::ControllerRequest::AutoCreateTopics(Vec::new());
        errands.add(at(0), request, Purpose::Registration, 1_000);
        let id = errands.next_due(at(0)).unwrap();
        (errands, id)
    }

    /// Regression test for a bug found by cluster swarm seed 0x10f.
    #[test]
    fn errand_that_a_deposed_controller_was_asked_goes_to_the_next_one() {
        let (mut errands, id) = errands();
        errands.asked_there(id, NodeId(2));
        errands.wake(at(10), NodeId(2));
        assert_eq!(errands.next_due(at(10)), None, "it may still respond");
        errands.wake(at(10), NodeId(3));
        assert_eq!(errands.next_due(at(10)), Some(id));
    }

    #[test]
    fn late_refusal_of_a_deposed_controller_disturbs_nothing() {
        let (mut errands, id) = errands();
        errands.asked_there(id, NodeId(2));
        errands.wake(at(10), NodeId(3));
        errands.asked_there(id, NodeId(3));
        errands.rest_after(at(20), id, NodeId(2));
        assert_eq!(errands.next_due(at(100)), None, "sent to the next controller");
        errands.rest_after(at(100), id, NodeId(3));
        assert_eq!(errands.next_due(at(150)), Some(id));
    }

    #[test]
    fn errand_without_a_decision_is_asked_again_after_a_pause() {
        let (mut errands, id) = errands();
        errands.asked_there(id, NodeId(2));
        assert_eq!(errands.next_due(at(10)), None);
        errands.rest(at(10), id);
        assert_eq!(errands.next_due(at(10)), None);
        assert_eq!(errands.deadline(true), Some(at(60)));
        assert_eq!(errands.next_due(at(60)), Some(id));
    }

    #[test]
    fn new_controller_ends_the_pause() {
        let (mut errands, id) = errands();
        errands.rest(at(10), id);
        errands.wake(at(20), NodeId(2));
        assert_eq!(errands.next_due(at(20)), Some(id));
    }

    #[test]
    fn errand_is_given_up_when_its_time_is_over() {
        let (mut errands, id) = errands();
        errands.asked_here(id, Ticket(7));
        assert_eq!(errands.deadline(false), Some(at(1_000)));
        assert!(errands.overdue(at(999)).is_none());
        assert!(matches!(
            errands.overdue(at(1_000)),
            Some((_, Purpose::Registration))
        ));
        assert_eq!(
            errands.answered_here(Ticket(7)),
            None,
            "nobody waits for it"
        );
    }
}
