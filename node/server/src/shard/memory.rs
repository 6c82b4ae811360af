//! Admission of large frames: a socket is not read while the memory for requests is used up.

use seedlog_core::ids::ConnectionId;

use super::{Shard, buffers::READ_BYTES};
use crate::machine::Machine;

/// Who holds the memory for requests, and who waits for it.
#[derive(Debug, Default)]
pub(super) struct RequestMemory {
    /// Memory held by frames that have not arrived in full.
    pub(super) partial_bytes: usize,
    /// The machine's pending Produce bytes as last seen; when they fall, waiting connections try again.
    produce_bytes: usize,
    /// Connections that wait for such memory.
    pub(super) short_of_memory: Vec<ConnectionId>,
    /// The one connection whose frame may exceed the limit.
    overdraft: Option<ConnectionId>,
}

impl<M: Machine> Shard<M> {
    /// Returns whether there is memory for a frame of `total` bytes; else the connection waits for some.
    pub(super) fn has_memory(&mut self, id: ConnectionId, total: usize) -> bool {
        let produce_bytes = self.produce_bytes();
        let Some(connection) = self.connections.get_mut(&id) else {
            return false;
        };
        if total <= READ_BYTES || self.memory.overdraft == Some(id) {
            return true;
        }
        // Only producers wait for pending Produce requests: replication is what completes those.
        let is_produce = !connection.is_dialled() && connection.inbound.is_produce();
        let pending = if is_produce { produce_bytes } else { 0 };
        let others = self.memory.partial_bytes - connection.memory + pending;
        let limit = self.limits.partial_bytes_max;
        if others.saturating_add(total) <= limit {
            return true;
        }
        if !connection.short_of_memory {
            // Partial frames free nothing by waiting for each other, so one at a time may exceed the limit.
            if self.memory.overdraft.is_none() && pending <= limit / 2 {
                self.memory.overdraft = Some(id);
                return true;
            }
            connection.short_of_memory = true;
            self.memory.short_of_memory.push(id);
            self.memory.produce_bytes = self.memory.produce_bytes.max(produce_bytes);
        }
        false
    }

    fn produce_bytes(&self) -> usize {
        self.machine.pending_produce_bytes() + self.validation.bytes()
    }

    /// Notes how much memory a connection holds now; those that wait for some try again when it became less.
    pub(super) fn account(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let memory = connection.inbound.memory();
        let before = std::mem::replace(&mut connection.memory, memory);
        self.memory.partial_bytes = (self.memory.partial_bytes + memory).saturating_sub(before);
        if memory < before {
            self.wake_short_of_memory();
        }
    }

    /// Passes the overdraft on when its frame is complete or its connection is gone.
    pub(super) fn end_overdraft(&mut self, id: ConnectionId) {
        if self
            .memory
            .overdraft
            .take_if(|holder| *holder == id)
            .is_some()
        {
            self.wake_short_of_memory();
        }
    }

    pub(super) fn wake_short_of_memory(&mut self) {
        for id in std::mem::take(&mut self.memory.short_of_memory) {
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.short_of_memory = false;
                // The one whose turn it is has looked already, and would sleep on.
                connection.again |= self.current == Some(id);
                self.wake(id);
            }
        }
    }

    /// Lets waiting connections try again when Produce requests have completed.
    pub(super) fn account_produces(&mut self) {
        let produce_bytes = self.produce_bytes();
        if produce_bytes < std::mem::replace(&mut self.memory.produce_bytes, produce_bytes) {
            self.wake_short_of_memory();
        }
    }
}
