//! The one way into a broker. A [recording](crate::recording) has an encoding for each call, so it can miss none.

use std::{net::SocketAddr, sync::Arc};

use bytes::Bytes;
use seedlog_wire::security::CertificateValidity;

use crate::{
    frontend::CheckedFrame,
    ids::ConnectionId,
    registry::Command,
    remote::StoreResult,
    security::TokenVerifier,
    storage::{Completion, RangeError},
    time::Instant,
};

/// Something that the driver reports to the broker, with [`Broker::call`](super::Broker::call).
#[derive(Clone, Debug)]
pub enum Call {
    /// A client connected.
    Connected {
        /// The id that the driver assigned.
        connection: ConnectionId,
        /// The client's address.
        peer: SocketAddr,
        /// Which listener accepted it, by position in [`BrokerConfig::listeners`](super::BrokerConfig::listeners).
        listener: u16,
    },
    /// The TLS handshake of an accepted connection is complete. It follows [`Self::Connected`] and precedes the first frame; a
    /// TLS listener serves no connection without it.
    PeerCertificate {
        /// The connection.
        connection: ConnectionId,
        /// The principal of the verified client certificate, or `ANONYMOUS` without one.
        name: String,
    },
    /// A connection requested with [`Effect::Dial`](super::Effect::Dial) is established.
    Dialled {
        /// The id that the broker assigned.
        connection: ConnectionId,
    },
    /// A connection to the source of a cluster link has failed. [`Self::Closed`] follows.
    DialFailed {
        /// The connection.
        connection: ConnectionId,
        /// The reason for the link's status. It must hold no secret.
        reason: String,
    },
    /// One whole frame arrived, without its length prefix.
    Frame {
        /// The connection.
        connection: ConnectionId,
        /// Header and body.
        bytes: Bytes,
    },
    /// Like [`Self::Frame`], for a Produce request whose batches the driver has checked on another thread.
    CheckedFrame {
        /// The connection.
        connection: ConnectionId,
        /// The frame and the results.
        frame: Box<CheckedFrame>,
    },
    /// The peer of an accepted connection sends no more frames. The broker completes the pending requests, and then closes the
    /// connection. The driver may end that wait with [`Self::Closed`].
    EndOfStream {
        /// The connection.
        connection: ConnectionId,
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
    /// A file range of an outgoing frame is unreadable or corrupt. [`Self::Closed`] follows.
    RangeUnreadable {
        /// The connection, which the driver closes.
        connection: ConnectionId,
        /// The range and its fault.
        error: RangeError,
    },
    /// A part of an fsync has become durable. Without this, an fsync of many files on a slow disk looks like a stall.
    FsyncProgress {
        /// The lowest [`OpId::seq`](crate::storage::OpId::seq) among the operations that have progressed since the last report.
        oldest_seq: u64,
    },
    /// The size of the log directory's volume, for DescribeLogDirs and the balancer. A driver reports it every second.
    Volume {
        /// Its capacity.
        total_bytes: u64,
        /// Its free space.
        usable_bytes: u64,
    },
    /// A request to the object store completed.
    Store {
        /// The id of its [`StoreRequest`](crate::remote::StoreRequest).
        id: u64,
        /// The result.
        result: StoreResult,
    },
    /// The driver has fetched the keys that verify the bearer tokens of a listener, which must offer OAUTHBEARER.
    TokenKeys {
        fetched_at: Instant,
        /// The listener's index.
        listener: usize,
        /// The JSON Web Key Set, which is all that a recording keeps.
        key_set: String,
        /// The core has no signature algorithms, so the driver parses the set. `None` leaves the current keys in use.
        verifier: Option<Arc<dyn TokenVerifier>>,
    },
    /// The schema registry's REST server has a command. One `Effect::Schemas` with the same id follows.
    Schemas { id: u64, command: Box<Command> },
    /// A frame has waited this long for [admission](crate::admission). The driver reports this once a second while any does.
    RequestsWaited { seconds: u64 },
    /// The levels at which the driver logs, by logger. It will apply an [`Event::LogLevelsChanged`](crate::event::Event).
    LogLevels(Vec<(String, String)>),
    /// The certificates that the driver's TLS uses from now on.
    Certificates(Vec<CertificateValidity>),
    /// The deadline has passed.
    Timeout,
    /// Shut down cleanly: complete pending requests, flush, write the clean-shutdown marker, then emit
    /// [`Effect::Stopped`](super::Effect::Stopped).
    Stop,
}

impl Call {
    /// Returns the connection and the bytes of a [`Self::Frame`] or a [`Self::CheckedFrame`].
    #[must_use]
    #[inline]
    pub fn frame(&self) -> Option<(ConnectionId, &Bytes)> {
        match self {
            Self::Frame { connection, bytes } => Some((*connection, bytes)),
            Self::CheckedFrame { connection, frame } => Some((*connection, frame.frame())),
            _ => None,
        }
    }

    /// Returns whether the broker reads the time of this call. Other calls only leave a fact for later, and have no effect.
    pub(crate) const fn is_timed(&self) -> bool {
        !matches!(
            self,
            Self::PeerCertificate { .. }
                | Self::DialFailed { .. }
                | Self::FsyncProgress { .. }
                | Self::Volume { .. }
                | Self::TokenKeys { .. }
                | Self::RequestsWaited { .. }
                | Self::LogLevels(_)
                | Self::Certificates(_)
        )
    }
}
