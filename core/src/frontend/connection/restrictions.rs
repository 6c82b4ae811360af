//! The state that ACLs and quotas keep on a connection, and that ends with it.

use std::collections::VecDeque;

use super::Connections;
use crate::{
    boundary::Output, frontend::authorize::ResponseFilter, ids::ConnectionId,
    request::RequestToken, time::Instant,
};

/// Changes to a response that were decided when its request started.
#[derive(Debug, Default)]
pub(in crate::frontend) struct Amendments {
    pub(in crate::frontend) filter: Option<Box<ResponseFilter>>,
    pub(in crate::frontend) throttle_ms: i32,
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

    /// Starts no further request of a connection before `until`.
    pub(in crate::frontend) fn mute(&mut self, connection: ConnectionId, until: Instant) {
        if let Some(state) = self.connections.get_mut(&connection) {
            let earlier = state.muted_until.replace(until);
            assert!(earlier.is_none(), "a muted connection starts no request");
            self.muted.insert((until, connection));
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
    ) -> Option<ConnectionId> {
        self.mute_deadline().filter(|until| *until <= now)?;
        let (_, connection) = self.muted.pop_first()?;
        let state = self
            .connections
            .get_mut(&connection)
            .expect("a muted connection exists");
        state.muted_until = None;
        state.account(connection, &mut self.memory, &mut self.total_bytes);
        // A throttled client's requests wait in its socket, where they take none of the memory budget.
        if state.backlog.len() <= 1 {
            self.resume(outputs);
        }
        Some(connection)
    }

    pub(in crate::frontend) fn is_muted(&self, connection: ConnectionId) -> bool {
        self.connections
            .get(&connection)
            .is_some_and(|state| state.muted_until.is_some())
    }
}
