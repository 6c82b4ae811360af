//! Makes producers wait for the writes that other threads perform, as they would wait for the event loop's own.

use std::mem::take;

use seedlog_core::ids::ConnectionId;

use super::Shard;

/// The unfinished writes that may exceed the pending Produce requests. Nothing else slows an `acks=0` producer.
pub(super) const UNBUDGETED_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Default)]
pub(super) struct WriteWaits {
    /// The producers that are not read until the backlog has shrunk.
    held_back: Vec<ConnectionId>,
}

impl WriteWaits {
    pub(super) fn is_empty(&self) -> bool {
        self.held_back.is_empty()
    }
}

impl Shard {
    fn is_behind_with_writes(&self) -> bool {
        self.files.write_backlog(self.limits.tail_bytes_max)
            > UNBUDGETED_BYTES_MAX + self.machine.pending_produce_bytes()
    }

    pub(super) fn on_produce_fed(&mut self, id: ConnectionId) {
        let is_behind = self.is_behind_with_writes();
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if is_behind && !connection.awaits_writes {
            connection.awaits_writes = true;
            self.write_waits.held_back.push(id);
            self.update_reading(id);
        }
    }

    /// Ends the waits that are over. The turn's responses have been sent.
    pub(super) fn end_write_waits(&mut self) {
        if !self.is_behind_with_writes() {
            for id in take(&mut self.write_waits.held_back) {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.awaits_writes = false;
                    self.update_reading(id);
                }
            }
        }
    }
}
