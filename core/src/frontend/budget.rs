//! Keeps the responses within their share of the memory budget.
//!
//! | response | when the share is full |
//! | --- | --- |
//! | records | the fetch waits for its [turn](super::response_queue) before it reads |
//! | a large description or listing | it is dropped, and the request runs again at its turn |
//! | any other, and pending requests | they cannot wait, so the connection that has held them longest is evicted |

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    Frontend, RequestToken, Services, connection::LARGE_BYTES, fetch, response_queue::Waiter,
};
use crate::{effect::Effect, ids::ConnectionId, storage::Frame, time::Instant};

impl Frontend {
    /// Continues the requests whose turn has come.
    #[inline]
    pub(super) fn serve_turns(&mut self, services: &mut Services<'_>) {
        while let Some((connection, waiter)) = self.responses.take_next() {
            match waiter {
                Waiter::Fetch => fetch::on_turn(self, services, connection),
                Waiter::ShareFetch => {
                    self.shares
                        .on_turn(services, &mut self.responses, connection)
                }
                Waiter::Repeated(bytes) => {
                    if self.connections.repeat(connection) {
                        self.responses.admit(connection, bytes);
                    }
                    self.make_runnable(connection);
                }
            }
        }
    }

    /// Counts a response with `bytes` of records in memory, which were read in the connection's turn.
    pub(super) fn on_records_sent(&mut self, connection: ConnectionId, bytes: usize) {
        if bytes >= LARGE_BYTES && self.connections.takes_responses(connection) {
            self.responses.admit(connection, bytes);
        } else {
            self.responses.leave(connection);
        }
    }

    /// Sends a large response that is not a fetch's. Its size was not known before it was built.
    #[cold]
    pub(super) fn send_large(
        &mut self,
        services: &mut Services<'_>,
        token: RequestToken,
        bytes: Bytes,
    ) {
        let connection = token.connection;
        if self.connections.can_repeat(token) {
            if !self.responses.has_headroom() {
                self.responses.join(connection, services.now.instant);
                self.responses
                    .wait(connection, Waiter::Repeated(bytes.len()));
                return self.connections.defer(token);
            }
            self.responses.admit(connection, bytes.len());
        }
        self.send(services.outputs, token, Some(Frame::Whole(bytes)));
    }

    #[inline]
    pub(super) fn keep_memory_budget(&mut self, outputs: &mut VecDeque<Effect>) {
        while let Some(connection) = self.connections.victim(&self.responses) {
            self.connections.evict(connection, outputs);
            self.disconnect(connection, outputs);
            self.evicted.push(connection);
        }
    }

    pub(crate) fn stalled_readers(
        &self,
        now: Instant,
        last_progress: &dyn Fn(ConnectionId) -> Option<Instant>,
    ) -> Vec<ConnectionId> {
        self.responses.stalled(now, last_progress)
    }

    /// Returns whether a client has lately waited long for room for its response.
    pub(crate) fn is_response_share_too_small(&mut self, now: Instant) -> bool {
        self.responses.is_too_small(now)
    }

    /// Returns the size of the pending Produce requests that are in memory.
    pub(crate) const fn produce_bytes(&self) -> usize {
        self.connections.produce_bytes()
    }

    /// Sums up all that is counted for clients. Some bytes count twice, so only 0 is exact.
    pub(crate) const fn counted_bytes(&self) -> usize {
        self.produce_bytes()
            + self.connections.pinned_bytes()
            + self.responses.used_bytes()
            + self.fetches.disk_read_bytes()
    }
}
