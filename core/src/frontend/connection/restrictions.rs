//! The state that ACLs and quotas keep on a connection, and that ends with it.

use std::collections::VecDeque;

use super::Connections;
use crate::{
    boundary::Output,
    frontend::{
        authorize::ResponseFilter,
        quotas::{Mutations, Quota},
    },
    ids::ConnectionId,
    request::RequestToken,
    time::Instant,
};

/// Changes to a response that were decided when its request started.
#[derive(Debug, Default)]
pub(in crate::frontend) struct Amendments {
    pub(in crate::frontend) filter: Option<Box<ResponseFilter>>,
    pub(in crate::frontend) throttle_ms: i32,
    pub(in crate::frontend) request_quota: Option<Quota>,
    pub(in crate::frontend) mutations: Option<Box<Mutations>>,
}

/// A connection's standing with the quotas.
#[derive(Debug, Default)]
pub(super) struct QuotaMute {
    /// Set while it is muted.
    pub(super) until: Option<Instant>,
    has_produced: bool,
    /// A request was dropped, so the connection closes when the time is over.
    has_dropped_request: bool,
}

impl QuotaMute {
    pub(super) const fn is_muted(&self) -> bool {
        self.until.is_some()
    }
}

/// The end of a throttle time.
pub(in crate::frontend) enum Unmuted {
    Runnable(ConnectionId),
    MustClose(ConnectionId),
}

impl Connections {
    /// Returns `None` if the connection has closed, so that no response is sent.
    pub(in crate::frontend) fn amendments(
        &mut self,
        token: RequestToken,
    ) -> Option<&mut Amendments> {
        let mut requests = self
            .connections
            .get_mut(&token.connection)?
            .in_flight
            .iter_mut();
        Some(
            &mut requests
                .find(|request| request.seq == token.seq)?
                .amendments,
        )
    }

    pub(in crate::frontend) fn request_bytes(&self, token: RequestToken) -> usize {
        let state = self.connections.get(&token.connection);
        let request = state.and_then(|it| it.in_flight.iter().find(|it| it.seq == token.seq));
        request.map_or(0, |it| it.bytes)
    }

    /// Starts no further request of a connection before `until`. They wait in its socket, where they take none of the budget.
    pub(in crate::frontend) fn mute(
        &mut self,
        connection: ConnectionId,
        until: Instant,
        outputs: &mut VecDeque<Output>,
    ) {
        if let Some(state) = self.connections.get_mut(&connection)
            && state.mute.until < Some(until)
        {
            if let Some(earlier) = state.mute.until.replace(until) {
                self.muted.remove(&(earlier, connection));
            }
            self.muted.insert((until, connection));
            self.pause(connection, outputs);
        }
    }

    /// Returns true once per connection.
    pub(in crate::frontend) fn is_first_produce(&mut self, connection: ConnectionId) -> bool {
        let state = self.connections.get_mut(&connection);
        state.is_some_and(|it| !std::mem::replace(&mut it.mute.has_produced, true))
    }

    /// Drops a Produce without a response. The connection closes at `until`, so that its client does not retry at once.
    pub(in crate::frontend) fn drop_produce(
        &mut self,
        token: RequestToken,
        until: Instant,
        outputs: &mut VecDeque<Output>,
    ) {
        self.on_freed(token);
        self.mute(token.connection, until, outputs);
        if let Some(state) = self.connections.get_mut(&token.connection) {
            state.mute.has_dropped_request = true;
        }
    }

    pub(in crate::frontend) fn mute_deadline(&self) -> Option<Instant> {
        self.muted.first().map(|(until, _)| *until)
    }

    /// Unmutes and returns one connection whose throttle time is over.
    pub(in crate::frontend) fn unmute(
        &mut self,
        now: Instant,
        outputs: &mut VecDeque<Output>,
    ) -> Option<Unmuted> {
        self.mute_deadline().filter(|until| *until <= now)?;
        let (_, connection) = self.muted.pop_first()?;
        let state = self
            .connections
            .get_mut(&connection)
            .expect("a muted connection exists");
        state.mute.until = None;
        if state.mute.has_dropped_request {
            return Some(Unmuted::MustClose(connection));
        }
        state.account(connection, &mut self.memory, &mut self.produces);
        // A queued request may mute it again.
        if state.backlog.is_empty() {
            self.resume(connection, outputs);
        }
        Some(Unmuted::Runnable(connection))
    }

    pub(in crate::frontend) fn is_muted(&self, connection: ConnectionId) -> bool {
        self.connections
            .get(&connection)
            .is_some_and(|state| state.mute.is_muted())
    }
}
