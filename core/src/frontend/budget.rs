//! Keeps the responses within their share of the memory budget.
//!
//! | response | when the share is full |
//! | --- | --- |
//! | records | they take none of it: the driver reads them as the socket takes them |
//! | a large description or listing | it is dropped, and the request runs again at its [turn](super::response_queue) |
//! | any other, and pending requests | they cannot wait, so the connection that has held them longest is evicted |

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Call, Frontend, RequestToken, Services};
use crate::{
    effect::Effect,
    ids::ConnectionId,
    protocol::{FetchFrame, FramePart},
    storage::{Frame, Part},
    time::Instant,
};

impl Frontend {
    /// Continues the requests whose turn has come.
    #[inline]
    pub(super) fn serve_turns(&mut self) {
        while let Some((connection, bytes)) = self.responses.take_next() {
            if self.connections.repeat(connection) {
                self.responses.admit(connection, bytes);
            }
            self.make_runnable(connection);
        }
    }

    /// Sends a Fetch or ShareFetch response. `records` fills its gaps, by their slots.
    pub(super) fn send_records(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        frame: FetchFrame,
        mut records: Vec<Vec<Part>>,
    ) {
        let mut parts = Vec::with_capacity(frame.parts.len() + records.len());
        for part in frame.parts {
            match part {
                FramePart::Head(bytes) => parts.push(Part::Bytes(bytes)),
                FramePart::Records(gap) => parts.append(&mut records[gap.slot as usize]),
            }
        }
        self.send(services.outputs, call.token, Some(Frame::Parts(parts)));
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
            if !self.responses.has_room() {
                self.responses
                    .wait(connection, bytes.len(), services.now.instant);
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
        self.produce_bytes() + self.connections.pinned_bytes() + self.responses.used_bytes()
    }
}
