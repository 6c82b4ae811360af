//! The format of a recording: every call that a driver made to a broker, with a digest of the outputs after each.
//!
//! A driver [encodes](Entry::encode) entries and passes them to a [`Compressor`]. A [`Reader`] returns them.

mod codec;
mod container;
mod digest;
#[cfg(test)]
mod tests;

use std::io;

pub use self::{
    container::{Compressor, Reader},
    digest::Digest,
};
use crate::{
    broker::{BrokerConfig, CompressedProduce, Identity, Input},
    ids::ConnectionId,
    time::{Instant, Now},
};

/// The version of the format that this build writes and reads.
pub const VERSION: u16 = 1;
/// The largest encoded entry.
pub const ENTRY_BYTES_MAX: usize = 256 << 20;

/// A recording has `Build`, then `Start` and its `Digest`, then each `Call` and its `Digest`. It can end anywhere.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Entry {
    /// Identifies the executable.
    Build(String),
    /// The arguments of [`Broker::new`](crate::broker::Broker::new).
    Start(Box<BrokerConfig>, Identity, Now),
    /// Written before the broker handles it, so that a call that panics is included.
    Call(Call),
    /// The [`Digest`] of all outputs so far.
    Digest(u32),
    /// The broker's thread panicked at this `FILE:LINE:COLUMN`.
    Panic(String),
}

/// A call of a method that changes a [`Broker`](crate::broker::Broker), with its arguments.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Call {
    /// An input passed to `handle`.
    Input(Now, Input),
    /// A Produce request passed to `handle_prevalidated`.
    Prevalidated(Now, ConnectionId, CompressedProduce),
    /// A TLS handshake reported with `on_peer_certificate`.
    PeerCertificate(ConnectionId, String),
    /// The volume's total and usable bytes, passed to `set_volume`.
    Volume(u64, u64),
    /// A call of `on_fsync_progress`.
    FsyncProgress(u64),
    /// `set_token_keys`, with the keys as a JSON Web Key Set.
    TokenKeys(Instant, usize, String),
    /// A call of `on_store_result`.
    Store(Now, u64, crate::remote::StoreResult),
    /// A call of `schemas::submit`.
    Schemas(Now, u64, crate::registry::Command),
    /// A call of `mirroring::on_dial_failed`.
    DialFailed(ConnectionId, String),
    /// A call of `on_end_of_stream`.
    #[doc(hidden)]
    EndOfStream(Now, ConnectionId),
    /// A call of `on_requests_waited`.
    #[doc(hidden)]
    RequestsWaited(u64),
}

/// Why a recording cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The file is not a recording.
    #[error("not a Seedlog recording")]
    Foreign,
    /// Another release wrote it.
    #[error("the recording has format version {0}, and this build reads version {VERSION}")]
    Version(u16),
    /// A checksum or an entry is invalid.
    #[error("the recording is corrupt: {0}")]
    Corrupt(String),
    /// The source failed.
    #[error(transparent)]
    Io(io::Error),
}
