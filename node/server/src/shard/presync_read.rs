//! Reads a socket once more before the event loop blocks on an fsync.
//!
//! A pipelining client's next requests arrive while the first is being written. Without this read they would wait for its fsync,
//! and then for their own.

use rustix::net::RecvFlags;
use seedlog_core::ids::ConnectionId;

use super::{Shard, buffers::READ_BYTES};
use crate::machine::Machine;

impl<M: Machine> Shard<M> {
    /// Returns whether any bytes arrived. Bypassing tokio is safe: it needs no readiness event for bytes that were already read.
    pub(super) fn read_before_fsync(&mut self, id: ConnectionId, total: usize) -> bool {
        if !self.files.can_batch_writes() {
            return false;
        }
        // Write first, which gives further requests time to arrive.
        self.files.write_early();
        if total > READ_BYTES || !self.has_memory(id, total) {
            return false;
        }
        let Some(connection) = self
            .connections
            .get_mut(&id)
            .filter(|connection| connection.transport.is_plain())
        else {
            return false;
        };
        self.presync_read.resize(READ_BYTES, 0);
        let inbound = &mut connection.inbound;
        let room = inbound.make_room(&mut self.buffers, total, false);
        let target = &mut self.presync_read[..room.min(READ_BYTES)];
        let seen = rustix::net::recv((*connection.write).as_ref(), target, RecvFlags::DONTWAIT);
        // The next turn detects an EOF or an error.
        let count = seen.map_or(0, |(count, _)| count);
        inbound.fill(count, |target| {
            target.put_slice(&self.presync_read[..count])
        });
        if count > 0 {
            connection.active = self.now.instant;
        } else {
            inbound.shrink(&mut self.buffers, false);
        }
        self.account(id);
        count > 0
    }
}
