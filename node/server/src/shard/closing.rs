//! Closes connections and frees their resources.

use seedlog_core::{
    broker::Input,
    ids::ConnectionId,
    storage::{FileId, StorageFault},
};

use super::{Shard, connection::Place};

impl Shard {
    /// Closes a connection whose response cannot be read from disk; the peer would otherwise wait forever.
    pub(super) fn on_unreadable(&mut self, id: ConnectionId, file: FileId, fault: StorageFault) {
        tracing::warn!(%fault, connection = id.0, "closed connection: cannot read the records of a Fetch response");
        if self.remove(id) {
            let input = Input::Closed { connection: id };
            self.machine.handle(self.now, input);
        }
        let input = Input::RangeUnreadable { file, fault };
        self.machine.handle(self.now, input);
    }

    /// Closes a connection whose peer has disconnected or misbehaved.
    pub(super) fn drop_connection(&mut self, id: ConnectionId) {
        if self.remove(id) {
            self.feed(Input::Closed { connection: id });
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
        match connection.place {
            Place::Loop(socket) => socket.close(),
            // The end of its commands makes the thread close the socket.
            Place::Thread(_) => self.threads.on_left(),
        }
        !connection.closing
    }
}
