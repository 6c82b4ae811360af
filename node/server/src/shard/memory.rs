//! Admission of large frames: a socket is not read while the memory for requests is used up.
//!
//! Responses from other nodes never wait, so clients cannot starve replication. The machine bounds their number and size.

use seedlog_core::{broker::mirroring::is_source, config::MemoryBudget, ids::ConnectionId};

use super::{Limits, Shard, buffers::READ_BYTES, connection::Origin};
use crate::machine::Machine;

/// Above the default request size of Kafka's clients.
const ORDINARY_FRAME_BYTES: usize = 2 << 20;

/// Tracks request memory and the connections that wait for it.
#[derive(Debug, Default)]
pub(super) struct RequestMemory {
    /// Memory held by frames that have not arrived in full.
    partial_bytes: usize,
    /// The part of it in large requests. A small frame is part of the fixed cost of a connection.
    large_bytes: usize,
    /// The machine's pending Produce bytes as last seen; when they fall, waiting connections try again.
    produce_bytes: usize,
    short_of_memory: Vec<ConnectionId>,
    /// The one connection whose frame may exceed the limit.
    overdraft: Option<ConnectionId>,
}

impl RequestMemory {
    pub(super) const fn is_scarce(&self, limits: &Limits) -> bool {
        self.partial_bytes > limits.partial_bytes_max / 2
    }

    /// Returns whether a request may get its whole buffer before its bytes have arrived, which saves copies.
    pub(super) const fn may_preallocate(&self, limits: &Limits, total: usize) -> bool {
        total <= ORDINARY_FRAME_BYTES && !self.is_scarce(limits)
    }

    pub(super) fn on_resized(&mut self, id: ConnectionId, before: usize, after: usize) {
        self.partial_bytes = self.partial_bytes + after - before;
        if !id.is_dialled() {
            self.large_bytes = self.large_bytes + large(after) - large(before);
        }
    }
}

const fn large(bytes: usize) -> usize {
    if bytes > READ_BYTES { bytes } else { 0 }
}

impl<M: Machine> Shard<M> {
    /// Returns whether there is memory for a frame of `total` bytes; else the connection waits for some.
    pub(super) fn has_memory(&mut self, id: ConnectionId, total: usize) -> bool {
        let produce_bytes = self.produce_bytes();
        let holder = self
            .memory
            .overdraft
            .and_then(|id| self.connections.get(&id));
        let overdrawn = holder.map_or(0, |it| large(it.memory));
        let Some(connection) = self.connections.get_mut(&id) else {
            return false;
        };
        if total <= READ_BYTES
            || id.is_dialled()
            || connection.inbound.has_room()
            || self.memory.overdraft == Some(id)
        {
            return true;
        }
        // Only producers wait for pending Produce requests: replication is what completes those.
        let is_produce = connection.inbound.is_produce();
        let pending = if is_produce { produce_bytes } else { 0 };
        let others = self.memory.large_bytes - overdrawn - large(connection.memory) + pending;
        let limit = self.limits.partial_bytes_max;
        let is_authenticated = connection.login.is_none();
        let (needed, share) = match connection.origin {
            _ if !is_authenticated => (total, limit / 2),
            // The buffer doubles as bytes arrive, so a length prefix alone blocks no other connection.
            _ if total > ORDINARY_FRAME_BYTES => (
                total.min(2 * connection.memory.max(READ_BYTES)),
                limit - limit / 4,
            ),
            Origin::NodeListener if !is_produce => (total, limit.saturating_add(limit / 4)),
            _ => (total, limit),
        };
        if others.saturating_add(needed) <= share {
            return true;
        }
        if !connection.short_of_memory {
            // Partial frames free nothing by waiting for each other, so one at a time may exceed the limit.
            let will_be_freed = pending > MemoryBudget::waiting_produces(limit);
            if self.memory.overdraft.is_none() && !will_be_freed && is_authenticated {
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

    /// Updates a connection's memory usage, and wakes the waiting connections if it fell.
    pub(super) fn account(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let memory = connection.inbound.memory();
        let before = std::mem::replace(&mut connection.memory, memory);
        self.memory.on_resized(id, before, memory);
        if memory < before {
            self.wake_short_of_memory();
        }
    }

    /// Closes the connections that hold memory for a slow frame while others wait for it. Runs once a second.
    pub(super) fn drop_slow_senders(&mut self) {
        let is_contended = !self.memory.short_of_memory.is_empty();
        // Otherwise the others wait for pending Produce requests.
        let is_cause = self.memory.large_bytes > self.limits.partial_bytes_max / 4;
        let mut slow = Vec::new();
        #[expect(clippy::iter_over_hash_type, reason = "the result is sorted")]
        for (id, connection) in &mut self.connections {
            let is_holder =
                is_cause && connection.memory > READ_BYTES || self.memory.overdraft == Some(*id);
            if id.is_dialled()
                || connection.short_of_memory
                || connection.paused
                || self.validation.is_full(*id)
            {
                connection.inbound.reset_progress();
            } else if connection.inbound.is_slow() && is_contended && is_holder {
                slow.push((*id, connection.peer()));
            }
        }
        slow.sort_unstable();
        if let Some((_, peer)) = slow.first() {
            tracing::warn!(%peer, more = slow.len() - 1, "closed connection: its request arrives too slowly while others wait for memory (queued.max.request.bytes)");
        }
        for (id, _) in slow {
            self.drop_connection(id);
        }
        drop_oversized_responses(self);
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
                // The current connection has already checked, and would miss the wake-up.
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

/// A link requests little from each source broker, but must accept a large batch from any. The largest response may go on.
fn drop_oversized_responses<M: Machine>(shard: &mut Shard<M>) {
    let limit = shard.limits.partial_bytes_max;
    if shard.memory.partial_bytes <= limit {
        return;
    }
    let sources = shard.connections.iter().filter(|(id, _)| is_source(**id));
    let mut sizes = Vec::from_iter(sources.map(|(id, it)| (it.memory, *id)));
    sizes.sort_unstable();
    sizes.pop();
    let mut total = 0;
    for (bytes, id) in sizes {
        total += bytes;
        if total > limit {
            shard.drop_connection(id);
        }
    }
}
