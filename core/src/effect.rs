//! The effects that the broker's components queue for the driver.

use crate::{
    event::Event,
    ids::ConnectionId,
    registry::Outcome,
    remote::StoreRequest,
    storage::{Frame, StorageOp},
};

/// An action that the driver must perform, in order.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send one frame.
    Send {
        /// The connection, which may have closed already.
        connection: ConnectionId,
        /// The frame with its length prefix.
        frame: Frame,
    },
    /// Connect to another node. [`Call::Dialled`](crate::broker::Call::Dialled) or [`Call::Closed`](crate::broker::Call::Closed)
    /// follows, unless the broker closes the connection first.
    Dial {
        /// The id that the broker assigned ([`ConnectionId::dialled`]).
        connection: ConnectionId,
        /// A name or an address.
        host: String,
        /// The port.
        port: u16,
        /// The size limit of incoming frames, without the length prefix.
        frame_bytes_max: usize,
    },
    /// Close a connection after its queued frames; no further input follows for it.
    Close {
        /// The connection.
        connection: ConnectionId,
    },
    /// Stop reading frames from a connection: its budget is used up.
    PauseReading {
        /// The connection.
        connection: ConnectionId,
    },
    /// Resume reading from a paused connection.
    ResumeReading {
        /// The connection.
        connection: ConnectionId,
    },
    /// Apply new connection limits; existing connections stay open.
    LimitConnections {
        /// `max.connections`.
        all: usize,
        /// `max.connections.per.ip`.
        per_address: usize,
    },
    /// Perform a file operation and feed its completion back.
    Storage(StorageOp),
    /// Send a request to the object store. [`Call::Store`](crate::broker::Call::Store) completes it.
    Store(StoreRequest),
    /// Respond to the schema registry's command with this id.
    Schemas(u64, Box<Outcome>),
    /// An event for logs and checkers; the driver may drop it.
    Event(Event),
    /// The shutdown requested by [`Call::Stop`](crate::broker::Call::Stop) is complete, or the broker had a fatal error.
    Stopped,
}
