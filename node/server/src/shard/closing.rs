//! Closes connections and frees their resources.

use std::io;

use seedlog_core::{broker::Call, ids::ConnectionId, storage::RangeError};

use super::{Shard, connection::Location};

impl Shard {
    /// Handles the end of the peer's stream, or the error that ended it.
    pub(super) fn end_input(&mut self, id: ConnectionId, error: Option<io::Error>) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if let Some(error) = error {
            let peer = connection.peer();
            self.log_tls_failure(None, &peer.to_string(), &error);
            tracing::debug!(%error, connection = id.0, "connection failed");
        } else if !id.is_dialled() && self.machine.takes_end_of_stream(id) {
            connection.has_ended = true;
            connection.active = self.now.instant;
            return self.feed(Call::EndOfStream { connection: id });
        } else {
            // Responses that need only this turn's writes are still sent.
            self.settle();
            self.flush(id);
        }
        self.drop_connection(id);
    }

    /// Closes a connection whose response cannot be completed; the peer would otherwise wait forever.
    pub(super) fn on_unreadable(&mut self, id: ConnectionId, error: RangeError) {
        let fault =
            (error.fault).map_or_else(|| "a batch is corrupt".to_owned(), |it| it.to_string());
        tracing::warn!(%fault, connection = id.0, "closed connection: cannot read the records of a Fetch response");
        let connection = id;
        self.machine
            .call(self.now, Call::RangeUnreadable { connection, error });
        if self.remove(id) {
            self.machine.call(self.now, Call::Closed { connection });
        }
    }

    /// Closes a connection whose peer has disconnected or misbehaved.
    pub(super) fn drop_connection(&mut self, id: ConnectionId) {
        if self.remove(id) {
            self.feed(Call::Closed { connection: id });
        }
    }

    /// Ends a connection that the machine closed.
    pub(super) fn remove_connection(&mut self, id: ConnectionId) {
        self.remove(id);
    }

    /// Forgets a connection; `true` if the machine has not closed it itself.
    fn remove(&mut self, id: ConnectionId) -> bool {
        let Some(mut connection) = self.connections.remove(&id) else {
            return false;
        };
        if !connection.is_dialled() {
            self.release_address(connection.peer());
        }
        // The task then exits.
        connection.wake();
        match connection.location {
            Location::Loop(socket) => socket.close(),
            // The end of its commands makes the thread close the socket.
            Location::Thread(_) => self.threads.on_left(),
        }
        !connection.closing
    }
}
