//! The state that ACLs and quotas keep on a connection, and that ends with it.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use super::{Connections, state::Connection};
use crate::{
    controller::image::{MetadataImage, QuotaKey},
    effect::Effect,
    frontend::{
        authorize::ResponseFilter,
        quotas::{Mutations, Quota},
    },
    ids::ConnectionId,
    request::{RequestContext, RequestToken},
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
    /// The quota that set `until`.
    cause: Option<Quota>,
    /// The sender of the last request while any quota existed.
    client: Option<Box<RequestContext>>,
    has_waited: bool,
    has_mutation_turn: bool,
}

impl QuotaMute {
    pub(super) const fn is_muted(&self) -> bool {
        self.until.is_some()
    }

    fn has_quota(&self, quota: Quota, image: &MetadataImage) -> bool {
        (self.client.as_ref()).is_some_and(|client| quota.applies(image, client))
    }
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

    /// Remembers a request's sender, to find its quotas again later, and fills in [`RequestContext::has_waited`].
    pub(in crate::frontend) fn track_client(
        &mut self,
        connection: ConnectionId,
        context: &mut RequestContext,
    ) {
        let Some(Connection { mute, .. }) = self.connections.get_mut(&connection) else {
            return;
        };
        context.has_waited = mute.has_waited;
        let id = context.client_id.as_bytes();
        let is_same = |it: &RequestContext| {
            it.client_id.as_bytes() == id && Arc::ptr_eq(&it.principal, &context.principal)
        };
        if !mute.client.as_deref().is_some_and(is_same) {
            mute.client = Some(Box::new(RequestContext {
                client_id: Bytes::copy_from_slice(id).into(),
                ..context.clone()
            }));
        }
    }

    /// Returns whether a quota still applies to a connection's client.
    pub(in crate::frontend) fn has_quota(
        &self,
        connection: ConnectionId,
        quota: Quota,
        image: &MetadataImage,
    ) -> bool {
        let state = self.connections.get(&connection);
        state.is_some_and(|it| it.mute.has_quota(quota, image))
    }

    /// Reads no further request of a connection before `until`. They wait in its socket, where they take none of the budget.
    pub(in crate::frontend) fn mute(
        &mut self,
        connection: ConnectionId,
        cause: Quota,
        until: Instant,
        outputs: &mut VecDeque<Effect>,
    ) {
        let Some(Connection { mute, .. }) = self.connections.get_mut(&connection) else {
            return;
        };
        mute.has_waited |= cause.key == QuotaKey::FETCH;
        if mute.until < Some(until) {
            mute.cause = Some(cause);
            if let Some(earlier) = mute.until.replace(until) {
                self.muted.remove(&(earlier, connection));
            }
            self.muted.insert((until, connection));
            self.pause(connection, outputs);
        }
    }

    /// Grants or takes the right to one topic beyond the mutation quota. Returns whether the connection had it.
    pub(in crate::frontend) fn set_mutation_turn(
        &mut self,
        connection: ConnectionId,
        has_turn: bool,
    ) -> bool {
        let state = self.connections.get_mut(&connection);
        state.is_some_and(|it| std::mem::replace(&mut it.mute.has_mutation_turn, has_turn))
    }

    pub(in crate::frontend) fn muted_until(&self, connection: ConnectionId) -> Option<Instant> {
        self.connections.get(&connection)?.mute.until
    }

    pub(in crate::frontend) fn mute_deadline(&self) -> Option<Instant> {
        self.muted.first().map(|(until, _)| *until)
    }

    /// Takes a connection whose throttle time is over, for [`Self::unmute`].
    pub(in crate::frontend) fn next_due(&mut self, now: Instant) -> Option<ConnectionId> {
        self.mute_deadline().filter(|until| *until <= now)?;
        Some(self.muted.pop_first()?.1)
    }

    /// Returns the connections that were muted under a quota which no longer applies.
    pub(in crate::frontend) fn outdated_mutes(&self, image: &MetadataImage) -> Vec<ConnectionId> {
        let is_outdated = |Connection { mute, .. }: &Connection| {
            mute.cause
                .is_some_and(|cause| !mute.has_quota(cause, image))
        };
        let muted = self.muted.iter().map(|(_, connection)| *connection);
        muted
            .filter(|it| self.connections.get(it).is_some_and(is_outdated))
            .collect()
    }

    pub(in crate::frontend) fn unmute(
        &mut self,
        connection: ConnectionId,
        outputs: &mut VecDeque<Effect>,
    ) {
        let Some(state) = self.connections.get_mut(&connection) else {
            return;
        };
        if let Some(until) = state.mute.until.take() {
            self.muted.remove(&(until, connection));
        }
        state.account(connection, &mut self.memory, &mut self.produces);
        // A queued request may mute it again.
        if state.backlog.is_empty() {
            self.resume(connection, outputs);
        }
    }
}
