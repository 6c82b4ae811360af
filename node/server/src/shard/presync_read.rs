//! Reads a socket once more before the event loop blocks on an fsync.
//!
//! A pipelining client's next requests arrive while the first is being written. Without this read they would wait for its fsync,
//! and then for their own.

use seedlog_core::ids::ConnectionId;

use super::Shard;

impl Shard {
    /// Returns whether any bytes arrived.
    pub(super) fn read_before_fsync(&mut self, id: ConnectionId, total: usize) -> bool {
        if !self.files.can_batch_writes() {
            return false;
        }
        // Write first, which gives further requests time to arrive.
        self.files.write_early();
        let Some(connection) = self.connections.get_mut(&id) else {
            return false;
        };
        let (trust, scratch) = (connection.trust(), &mut self.presync_read);
        let has_read = (connection.socket())
            .is_some_and(|socket| socket.receive_unannounced(total, trust, &self.buffers, scratch));
        if has_read {
            connection.active = self.now.instant;
        }
        has_read
    }
}
