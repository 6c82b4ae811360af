//! The format of a recording: every call that a driver made to a broker, with a digest of the effects after each.
//!
//! A driver [encodes](Entry::encode) entries and passes them to a [`Compressor`]. A [`Reader`] returns them.

mod codec;
mod container;
mod digest;
#[cfg(test)]
mod tests;

use std::io;

pub use self::codec::encode_call;
pub use self::{
    container::{Compressor, Reader},
    digest::Digest,
};
use crate::{
    broker::{self, BrokerConfig, Identity},
    time::Now,
};

/// The version of the format that this build writes and reads.
pub const VERSION: u16 = 1;
/// The largest encoded entry.
pub const ENTRY_BYTES_MAX: usize = 256 << 20;

/// A recording has `Build`, then `Start` and its `Digest`, then each `Call` and its `Digest`. It can end anywhere.
#[derive(Clone, Debug)]
pub enum Entry {
    /// Identifies the executable.
    Build(String),
    /// The arguments of [`Broker::new`](crate::broker::Broker::new).
    Start(Box<BrokerConfig>, Identity, Now),
    /// A call, and its time if the broker reads that. It is written before the broker handles it, so that a call that panics
    /// is included.
    Call(Option<Now>, broker::Call),
    /// The [`Digest`] of all effects so far.
    Digest(u32),
    /// The broker's thread panicked at this `FILE:LINE:COLUMN`.
    Panic(String),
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
