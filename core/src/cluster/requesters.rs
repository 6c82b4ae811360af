//! Remembers who waits for each decision of the local controller.

use std::collections::BTreeMap;

use super::ControllerRequestId;
use crate::{
    controller::{AnyReply, Ticket},
    request::Call,
};

/// The origin of a request to the local controller.
#[derive(Debug)]
pub(super) enum Requester {
    /// This node itself, or one of its clients.
    PendingRequest(ControllerRequestId),
    /// Another node or a client of the controller listener, with the NOT_CONTROLLER response to fall back on.
    Call(Call, Box<AnyReply>),
}

#[derive(Debug, Default)]
pub(super) struct Requesters {
    waiting: BTreeMap<Ticket, Requester>,
    last_ticket: u64,
}

impl Requesters {
    /// Returns the ticket with which the controller will reply.
    pub(super) fn add(&mut self, requester: Requester) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.waiting.insert(ticket, requester);
        ticket
    }

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<Requester> {
        self.waiting.remove(&ticket)
    }
}
