//! Runs one admin operation, retrying until it succeeds or fails permanently.

use seedlog_core::time::{Instant, Now};

use super::{
    router::{Router, RouterEvent},
    wire::{Target, Versions, is_retriable},
};
use crate::{
    admin_operation::Order,
    client::{Client, ClientInput, ClientOutput},
    history::Note,
    random::Stream,
};

/// The client for one admin operation. It sends to any broker, which forwards to the controller.
#[derive(Debug)]
pub(crate) struct AdminCommand {
    order: Order,
    versions: Versions,
    router: Router<()>,
    next_at: Instant,
    /// The overall deadline, set when the client starts.
    ends_at: Option<Instant>,
    is_done: bool,
}

impl AdminCommand {
    /// Creates the client; `number` selects the bootstrap node.
    #[must_use]
    pub(crate) fn new(
        number: usize,
        nodes: usize,
        order: Order,
        target: Target,
        mut stream: Stream,
    ) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        Self {
            order,
            versions,
            router: Router::new(nodes, number, vec![target], versions, stream),
            next_at: Instant::ORIGIN,
            ends_at: None,
            is_done: false,
        }
    }

    fn on_event(&mut self, now: Now, event: RouterEvent<()>) {
        let read = match event {
            RouterEvent::Response((), bytes) => match self.order {
                Order::ElectPreferred { .. } | Order::ElectUncleanly { .. } => {
                    self.versions.elected(&bytes)
                }
                Order::Configure { .. } => self.versions.configured(&bytes),
            },
            RouterEvent::Lost(()) => Ok(UNKNOWN),
        };
        let (partition_ref, order) = (self.router.target(0).partition_ref, self.order.clone());
        match read {
            Ok(0) => {
                self.note(Note::Obeyed {
                    partition_ref,
                    order,
                });
                self.is_done = true;
            }
            Ok(code) => {
                if DECIDED.contains(&code) {
                    self.note(Note::Declined {
                        partition_ref,
                        order,
                        code,
                    });
                }
                // Retry transient errors, such as a replica outside the ISR or a missing controller.
                self.is_done = code != UNKNOWN && !is_retriable(code);
                let pause = self.router.stream().within(10..=100);
                self.next_at = now.instant.plus_millis(pause);
            }
            Err(what) => {
                self.router.note(Note::Garbled { what });
                self.is_done = true;
            }
        }
    }

    /// Records a history entry for the topic's current incarnation.
    fn note(&mut self, note: Note) {
        let topic_id = self.router.found(0).map(|found| found.topic_id);
        self.router.note_on(topic_id, note);
    }

    fn next_node(&self) -> Option<usize> {
        let may_send = self.router.working() == 0 && self.router.found(0).is_some();
        self.router.any_node().filter(|_| may_send)
    }

    fn send_request(&mut self, now: Now) {
        let Some(node) = self.next_node().filter(|_| self.next_at <= now.instant) else {
            return;
        };
        let (versions, target) = (self.versions, self.router.target(0).clone());
        let (partition_ref, order) = (target.partition_ref, self.order.clone());
        self.note(Note::Ordered {
            partition_ref,
            order,
        });
        self.router
            .send(now, node, LIMIT_MS, Some(()), |id| match &self.order {
                Order::ElectPreferred { .. } => versions.elect(id, &target, false),
                Order::ElectUncleanly { .. } => versions.elect(id, &target, true),
                Order::Configure { name, value, .. } => {
                    versions.configure(id, &target, name, value)
                }
            });
    }
}

impl Client for AdminCommand {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if self.is_done {
            return;
        }
        let ends_at = now.instant.plus_millis(OPERATION_TIMEOUT_MS);
        let ends_at = *self.ends_at.get_or_insert(ends_at);
        let is_over = matches!(input, ClientInput::WindDown) || ends_at <= now.instant;
        for event in self.router.handle(now, input) {
            self.on_event(now, event);
        }
        self.is_done |= is_over;
        if self.is_done {
            self.router.leave();
            return;
        }
        self.send_request(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        if self.is_done {
            return None;
        }
        let next = self.next_node().map(|_| self.next_at);
        let others = next.into_iter().chain(self.ends_at);
        self.router.deadline().into_iter().chain(others).min()
    }

    fn is_idle(&self) -> bool {
        self.is_done
    }

    fn status(&self) -> String {
        format!("operator who asks for {:?}", self.order)
    }
}

/// A pseudo error code for a disconnect.
const UNKNOWN: i16 = -2;
/// Errors that guarantee that the controller changed nothing: INVALID_CONFIG, PREFERRED_LEADER_NOT_AVAILABLE,
/// ELIGIBLE_LEADERS_NOT_AVAILABLE, ELECTION_NOT_NEEDED.
const DECIDED: &[i16] = &[40, 80, 83, 84];
/// The timeouts of one request and of the whole operation.
const LIMIT_MS: u64 = 10_000;
const OPERATION_TIMEOUT_MS: u64 = 30_000;
