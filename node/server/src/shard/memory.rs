//! Applies the core's [admission](seedlog_core::admission) to the sockets.

use seedlog_core::{broker::mirroring::is_source, ids::ConnectionId};

use super::{READ_BYTES, Shard};
use crate::machine::Machine;

impl<M: Machine> Shard<M> {
    /// Returns whether there is memory for a frame of `total` bytes; else the connection waits for some. It may wake others.
    pub(super) fn has_memory(&mut self, id: ConnectionId, total: usize) -> bool {
        if total <= READ_BYTES {
            return true;
        }
        self.update_admission();
        let connection = self.connections.get(&id);
        connection.is_some_and(|connection| self.admission.may_read(&connection.partial_frame(id)))
    }

    /// Reports the size of a connection's buffer.
    pub(super) fn account(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let memory = connection.inbound.memory();
            let before = std::mem::replace(&mut connection.memory, memory);
            self.admission.on_resized(id, before, memory);
        }
    }

    /// Reports the size of the Produce requests, and wakes the connections for which there may be memory now.
    pub(super) fn update_admission(&mut self) {
        let bytes = self.machine.pending_produce_bytes() + self.validation.bytes();
        self.admission.on_produce_bytes(bytes);
        let Some(woken) = self.admission.take_woken() else {
            return;
        };
        for id in woken {
            if let Some(connection) = self.connections.get_mut(&id) {
                // The current connection has already checked, and would miss the wake-up.
                connection.again |= self.current == Some(id);
                self.wake(id);
            }
        }
    }

    /// Closes the connections that hold memory which others need. Runs once a second.
    pub(super) fn drop_slow_senders(&mut self) {
        let is_read =
            |id: ConnectionId, is_paused: bool| !is_paused && !self.validation.is_full(id);
        let read = self
            .connections
            .iter()
            .filter(|(id, connection)| is_read(**id, connection.paused));
        let frames = Vec::from_iter(read.map(|(id, connection)| connection.partial_frame(*id)));
        let mut slow = self.admission.sweep(&frames);
        // The machine's inputs must not depend on hash order.
        slow.sort_unstable();
        if let Some(first) = slow.first() {
            let peer = self.connections[first].peer();
            tracing::warn!(%peer, more = slow.len() - 1, "closed connection: its request arrives too slowly while others wait for memory (queued.max.request.bytes)");
        }
        slow.extend(self.admission.oversized_responses(is_source));
        for id in slow {
            self.drop_connection(id);
        }
    }
}
