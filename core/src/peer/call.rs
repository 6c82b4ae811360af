//! The types of inter-node RPC: traffic classes, requests, results and driver outputs.

use bytes::Bytes;

use crate::ids::{ConnectionId, NodeId};

/// A class of inter-node traffic. Each lane has its own connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Votes, and the log of the controller quorum.
    Quorum,
    /// Data of partitions that the other node leads.
    Replication,
    /// This node's controller requests: registration, heartbeats and ISR changes.
    Controller,
    /// Forwarded client requests. The controller responds in order, sometimes only after a commit, so these must not share a
    /// connection with heartbeats.
    Clients,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 4] = [
        Self::Quorum,
        Self::Replication,
        Self::Controller,
        Self::Clients,
    ];
}

/// A caller-chosen id, returned with the call's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CallId(pub(crate) u64);

/// A request to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Kafka's key of the API.
    pub api_key: i16,
    /// The API version of the request and its response.
    pub version: i16,
    /// The request, without its header.
    pub body: Bytes,
    /// The timeout, counted from when the call is submitted.
    pub timeout_ms: u64,
    /// The maximum response size, including the header.
    pub response_bytes_max: usize,
}

/// Why a call got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum CallError {
    /// The node has no known address; the call was not sent.
    #[error("the node has no address for this listener")]
    NoAddress,
    /// The connection's queue is full; the call was not sent.
    #[error("too many pending requests to the node")]
    Overloaded,
    /// The request does not fit a frame; it was not sent.
    #[error("the request is too long for a frame")]
    TooLong,
    /// The connection could not be made or is gone; the other node may have acted on the call.
    #[error("the connection is lost")]
    LinkLost,
    /// The response timed out; the other node may have acted on the call.
    #[error("the request timed out")]
    TimedOut,
    /// The response is invalid; the other node may have acted on the call.
    #[error("the response is malformed or too large")]
    Malformed,
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CallResult {
    /// The completed call.
    pub(crate) id: CallId,
    /// The destination node.
    pub(crate) node: NodeId,
    /// The response body, or the error.
    pub(crate) outcome: Result<Bytes, CallError>,
}

/// An action for the driver, to be performed in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerOutput {
    /// Connect, then call [`Peers::on_dialled`](super::Peers::on_dialled) or [`Peers::on_closed`](super::Peers::on_closed).
    Dial {
        /// The connection's number, never used before.
        connection: ConnectionId,
        /// A name or an address.
        host: String,
        /// The port.
        port: u16,
        /// The largest frame that may come, its length prefix not counted.
        frame_bytes_max: usize,
    },
    /// Send one frame.
    Send {
        /// The connection, which may already be closed.
        connection: ConnectionId,
        /// The frame with its length prefix.
        frame: Bytes,
    },
    /// Close a connection or abort the attempt. No further input is expected for it.
    Close {
        /// The connection to close.
        connection: ConnectionId,
    },
}
