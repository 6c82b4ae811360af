//! The closed enums of the first release. Each of their variants has a twin in [`Call`] or [`Effect`].

use std::net::SocketAddr;

use bytes::Bytes;

use crate::{
    broker::{Call, Effect},
    event::Event,
    ids::ConnectionId,
    storage::{Completion, FileId, Frame, StorageFault, StorageOp},
};

/// The subset of [`Call`] that [`Broker::handle`](crate::broker::Broker::handle) takes.
#[derive(Clone, Debug)]
pub enum Input {
    /// A client connected.
    Connected {
        /// The id that the driver assigned.
        connection: ConnectionId,
        /// The client's address.
        peer: SocketAddr,
        /// Which listener accepted it, by position in [`BrokerConfig::listeners`](crate::broker::BrokerConfig::listeners).
        listener: u16,
    },
    /// A connection requested with [`Output::Dial`] is established.
    Dialled {
        /// The id that the broker assigned.
        connection: ConnectionId,
    },
    /// One whole frame arrived, without its length prefix.
    Frame {
        /// The connection.
        connection: ConnectionId,
        /// Header and body.
        bytes: Bytes,
    },
    /// The peer disconnected, is unreachable, or broke the framing.
    Closed {
        /// The connection.
        connection: ConnectionId,
    },
    /// All frames sent so far on a connection have been written to the socket.
    Sent {
        /// The connection.
        connection: ConnectionId,
    },
    /// A storage operation completed.
    Storage(Completion),
    /// Several storage operations completed, in this order. Handling them together lets them share an fsync.
    StorageMany(Vec<Completion>),
    /// A file range of an outgoing frame could not be read; the connection was closed.
    RangeUnreadable {
        /// The file.
        file: FileId,
        /// The I/O error.
        fault: StorageFault,
    },
    /// The deadline has passed.
    Timeout,
    /// Shut down cleanly: complete pending requests, flush, write the clean-shutdown marker, then emit [`Output::Stopped`].
    Stop,
}

/// The subset of [`Effect`] that [`Broker::poll_output`](crate::broker::Broker::poll_output) returns.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send one frame.
    Send {
        /// The connection, which may have closed already.
        connection: ConnectionId,
        /// The frame with its length prefix.
        frame: Frame,
    },
    /// Connect to another node. [`Input::Dialled`] or [`Input::Closed`] follows, unless the broker closes the connection first.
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
    /// An event for logs and checkers; the driver may drop it.
    Event(Event),
    /// The shutdown requested by [`Input::Stop`] is complete, or the broker had a fatal error.
    Stopped,
}

/// Converts in both directions between a closed enum and the open one that contains it.
macro_rules! twins {
    ($closed:ident in $open:ident: $($variant:ident $fields:tt),* $(,)?) => {
        impl From<$closed> for $open {
            #[inline]
            fn from(closed: $closed) -> Self {
                match closed {
                    $($closed::$variant $fields => Self::$variant $fields,)*
                }
            }
        }

        impl TryFrom<$open> for $closed {
            /// A value without a twin comes back.
            type Error = $open;

            #[inline]
            fn try_from(open: $open) -> Result<Self, $open> {
                match open {
                    $($open::$variant $fields => Ok(Self::$variant $fields),)*
                    other => Err(other),
                }
            }
        }
    };
}

twins!(Input in Call:
    Connected { connection, peer, listener },
    Dialled { connection },
    Frame { connection, bytes },
    Closed { connection },
    Sent { connection },
    Storage(completion),
    StorageMany(completions),
    RangeUnreadable { file, fault },
    Timeout {},
    Stop {},
);

twins!(Output in Effect:
    Send { connection, frame },
    Dial { connection, host, port, frame_bytes_max },
    Close { connection },
    PauseReading { connection },
    ResumeReading { connection },
    LimitConnections { all, per_address },
    Storage(op),
    Event(event),
    Stopped {},
);
