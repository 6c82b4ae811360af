//! Makes producers wait for the writes that I/O threads perform, as they would wait for the event loop's own.

use std::{collections::VecDeque, mem::take};

use seedlog_core::{ids::ConnectionId, time::Instant};

use super::Shard;

/// The unfinished writes that may exceed the pending Produce requests. Nothing else slows an `acks=0` producer.
pub(super) const UNBUDGETED_BYTES_MAX: usize = 8 << 20;

/// How long a producer that has ended its stream stays connected on a node whose writes never pause.
const LINGER_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct WriteWaits {
    /// The producers that are not read until the backlog has shrunk.
    held_back: Vec<ConnectionId>,
    /// The producers that have ended their streams, and when they are closed at the latest.
    ended: VecDeque<(ConnectionId, Instant)>,
}

impl WriteWaits {
    pub(super) fn is_empty(&self) -> bool {
        self.held_back.is_empty() && self.ended.is_empty()
    }
}

impl Shard {
    fn is_behind_with_writes(&self) -> bool {
        self.files.write_backlog() > UNBUDGETED_BYTES_MAX + self.machine.pending_produce_bytes()
    }

    pub(super) fn on_produce_fed(&mut self, id: ConnectionId) {
        let is_behind = self.is_behind_with_writes();
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.has_produced = true;
        if is_behind && !connection.awaits_writes {
            connection.awaits_writes = true;
            self.write_waits.held_back.push(id);
            self.update_reading(id);
        }
    }

    /// Returns whether a peer that has ended its stream stays connected for now, because its last response may need only a write.
    pub(super) fn close_after_writes(&mut self, id: ConnectionId) -> bool {
        let connection = self.connections.get_mut(&id);
        let Some(producer) = connection.filter(|it| it.has_produced && self.files.is_copying())
        else {
            return false;
        };
        producer.awaits_writes = true;
        let deadline = self.now.instant.plus_millis(LINGER_MS);
        self.write_waits.ended.push_back((id, deadline));
        self.write_waits
            .held_back
            .retain(|held_back| *held_back != id);
        true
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
        let (is_copying, now) = (self.files.is_copying(), self.now.instant);
        let is_over = |(_, deadline): &mut (ConnectionId, Instant)| !is_copying || *deadline <= now;
        while let Some((id, _)) = self.write_waits.ended.pop_front_if(is_over) {
            self.drop_connection(id);
        }
    }
}
