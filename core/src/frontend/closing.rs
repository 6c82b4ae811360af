//! The three ways in which a connection ends.
//!
//! | cause | pending requests |
//! | --- | --- |
//! | the client ends its stream | all are executed and answered, long polls at once; then the broker closes the connection |
//! | the connection fails | only Produce requests with acks=0 are executed, because their client does not retry |
//! | the broker closes it | all are dropped |
//!
//! A client that closes its socket also ends its stream: the two differ only when a response cannot be sent.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Frontend, RequestToken, share::ClosedBy};
use crate::{
    effect::Effect,
    event::Event,
    ids::ConnectionId,
    protocol::{DecodeLimits, Listener, RequestBody, decode_request},
    time::Instant,
};

/// Longer than a delayed TCP acknowledgement, which holds back the end of a burst.
const ARRIVAL_MS: u64 = 250;

impl Frontend {
    /// Requests queued behind a long poll would hold memory for as long as the client chooses. Those with acks=0 first get time to
    /// arrive: their client may have closed its socket, and a response then makes its kernel discard what it has not sent yet.
    #[cold]
    pub(super) fn shorten_long_poll(&mut self, connection: ConnectionId, now: Instant) {
        if self
            .connections
            .last_queued_produce(connection)
            .is_some_and(outlives_connection)
        {
            (self.fetches).end_wait_by(connection, now.plus_millis(ARRIVAL_MS));
        } else {
            self.fetches.end_wait(connection);
        }
    }

    pub(crate) fn on_end_of_stream(
        &mut self,
        connection: ConnectionId,
        outputs: &mut VecDeque<Effect>,
    ) {
        self.connections.on_end_of_stream(connection);
        self.fetches.end_wait(connection);
        self.shares.end_wait(connection);
        self.close_if_finished(connection, outputs);
    }

    /// Closes a connection whose stream has ended, once its last request is complete.
    #[cold]
    pub(super) fn close_if_finished(
        &mut self,
        connection: ConnectionId,
        outputs: &mut VecDeque<Effect>,
    ) {
        if self.connections.is_finished(connection) {
            self.connections.disconnect(connection, outputs);
            self.cancel_requests(connection, ClosedBy::Client);
            self.evicted.push(connection);
        }
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        let keeps_held = self.cancel_requests(connection, ClosedBy::Client)
            || self.produces.is_suspended(connection);
        (self.connections).retain_requests(connection, keeps_held, outlives_connection);
        self.connections.drain(connection, outputs);
        if self.connections.listener(connection).is_some() {
            self.make_runnable(connection);
        }
    }

    pub(crate) fn close(
        &mut self,
        outputs: &mut VecDeque<Effect>,
        token: RequestToken,
        reason: String,
    ) {
        let connection = token.connection;
        outputs.push_back(Effect::Event(Event::ConnectionRefused {
            connection,
            reason,
        }));
        self.disconnect(connection, outputs);
    }

    pub(crate) fn disconnect(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        self.connections.disconnect(connection, outputs);
        self.cancel_requests(connection, ClosedBy::Broker);
    }

    /// Returns whether a request with acks=0 goes on waiting for its logs.
    fn cancel_requests(&mut self, connection: ConnectionId, by: ClosedBy) -> bool {
        self.responses.leave(connection);
        self.responses.on_sent(connection);
        self.fetches.on_closed(connection);
        self.shares.on_closed(connection, by);
        self.peers.on_closed(connection);
        self.coordinators.on_closed(connection);
        self.verifications.on_closed(connection);
        self.log_dirs.on_closed(connection);
        self.authenticator.stored.on_closed(connection);
        self.opening.on_closed(connection)
    }
}

/// A transactional write does not: it would take the verification of a cancelled request for its own.
fn outlives_connection(frame: &Bytes) -> bool {
    decode_request(frame, &DecodeLimits::new(Listener::Broker)).is_ok_and(|request| {
        matches!(request.body, RequestBody::Produce(it) if it.acks == 0 && it.transactional_id.is_none())
    })
}
