//! Removes connections, at once or after their last requests.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Connections, is_produce, produces::Held, state::Stream};
use crate::{effect::Effect, ids::ConnectionId, request::RequestToken};

impl Connections {
    /// Removes a connection and drops its pending requests.
    pub(crate) fn remove(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        if let Some(mut gone) = self.connections.remove(&connection) {
            self.memory.set(connection, &mut gone.pinned, 0);
            self.produces.set(&mut gone.counted, Held::default());
            if let Some(until) = gone.mute.until {
                self.muted.remove(&(until, connection));
            }
        }
        self.crowded.remove(&connection);
        self.backpressured.remove(&connection);
        self.resume_crowded(outputs);
    }

    /// Removes a connection once its pending requests are complete. Their responses are dropped.
    pub(crate) fn drain(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        self.on_sent(connection);
        match self.connections.get_mut(&connection) {
            Some(state) if state.frames() > 0 => {
                state.stream = Stream::Gone;
                state.paused = false;
                self.crowded.remove(&connection);
                self.resume_crowded(outputs);
            }
            _ => self.remove(connection, outputs),
        }
    }

    /// Closes a connection after the responses that are already queued.
    pub(crate) fn disconnect(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        let Some(state) = self.connections.get_mut(&connection) else {
            return;
        };
        state.closing = true;
        if !state.is_gone() {
            outputs.push_back(Effect::Close { connection });
        }
        self.remove(connection, outputs);
    }

    /// Makes an executing request, which is no Produce, the last of its connection. Returns `false` if it is already complete.
    pub(in crate::frontend) fn end_after(&mut self, token: RequestToken) -> bool {
        let Some(state) = self.connections.get_mut(&token.connection) else {
            return false;
        };
        let Some(last) = state.in_flight.front().filter(|it| it.seq == token.seq) else {
            return false;
        };
        assert!(!last.produce, "only a Produce shares its connection");

        state.bytes = last.bytes;
        state.produces = Held::default();
        state.backlog.clear();
        state.closing = true;
        state.stream = Stream::Ended;
        state.account(token.connection, &mut self.memory, &mut self.produces);
        true
    }

    /// Forgets the executing requests, except for a [held](Self::hold) one if `keeps_held`, and the queued ones other than the
    /// Produce requests that `keeps` accepts. [`Self::drain`] must follow.
    pub(in crate::frontend) fn retain_requests(
        &mut self,
        connection: ConnectionId,
        keeps_held: bool,
        keeps: fn(&Bytes) -> bool,
    ) {
        let Some(state) = self.connections.get_mut(&connection) else {
            return;
        };
        state.in_flight.retain(|it| keeps_held && it.is_held);
        state
            .backlog
            .retain(|it| is_produce(&it.bytes) && keeps(&it.bytes));
        let held = state.in_flight.iter().map(|it| it.bytes);
        let queued = state.backlog.iter().map(|it| it.bytes.len());
        state.bytes = held.chain(queued).sum();
        let freed = state.in_flight.iter().filter(|it| it.is_freed);
        state.produces = Held {
            bytes: state.bytes,
            freed_bytes: freed.map(|it| it.bytes).sum(),
        };
    }

    pub(in crate::frontend) fn on_end_of_stream(&mut self, connection: ConnectionId) {
        if let Some(state) = self
            .connections
            .get_mut(&connection)
            .filter(|it| !it.is_gone())
        {
            state.stream = Stream::Ended;
        }
    }

    pub(in crate::frontend) fn last_queued_produce(
        &self,
        connection: ConnectionId,
    ) -> Option<&Bytes> {
        let state = self.connections.get(&connection)?;
        let mut queued = state.backlog.iter().map(|it| &it.bytes);
        queued.rfind(|it| is_produce(it))
    }

    /// Returns whether a connection's stream has ended and all its requests are complete. A large response must have left too,
    /// because the budget counts nothing for a closed connection.
    pub(in crate::frontend) fn is_finished(&self, connection: ConnectionId) -> bool {
        let state = self.connections.get(&connection);
        state.is_some_and(|it| it.stream == Stream::Ended && it.frames() == 0)
            && !self.backpressured.contains(&connection)
    }
}
