//! The types of recordings in releases up to 0.3.0, as wrappers. No code of Seedlog but its tests uses them.

use std::io::Read;

use super::{Digest, Item, ReadError, Reader};
use crate::{
    broker::{self, BrokerConfig, CompressedProduce, Effect, Identity, Input, Output},
    ids::ConnectionId,
    remote::StoreRequest,
    time::{Instant, Now},
};

/// An [`Item`] with the released form of its call.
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
    /// A command to the schema registry.
    Schemas(Now, u64, crate::registry::Command),
    /// The reason for a failed connection of a cluster link.
    DialFailed(ConnectionId, String),
    /// A call that has no variant above.
    #[doc(hidden)]
    Other(Option<Now>, broker::Call),
}

impl Entry {
    /// Appends the entry to a buffer.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        let item = match self.clone() {
            Self::Build(id) => Item::Build(id),
            Self::Start(config, identity, now) => Item::Start(config, identity, now),
            Self::Call(call) => {
                let (now, call) = call.split();
                Item::Call(now, call)
            }
            Self::Digest(digest) => Item::Digest(digest),
            Self::Panic(location) => Item::Panic(location),
        };
        item.encode(buffer);
    }
}

impl<R: Read> Reader<R> {
    /// Like [`Self::next_item`], for an [`Entry`].
    ///
    /// # Errors
    /// If the source fails or is corrupt.
    pub fn next_entry(&mut self) -> Result<Option<Entry>, ReadError> {
        Ok(self.next_item()?.map(|item| match item {
            Item::Build(id) => Entry::Build(id),
            Item::Start(config, identity, now) => Entry::Start(config, identity, now),
            Item::Call(now, call) => Entry::Call(Call::join(now, call)),
            Item::Digest(digest) => Entry::Digest(digest),
            Item::Panic(location) => Entry::Panic(location),
        }))
    }
}

impl Call {
    /// Appends it as an [`Entry::Call`].
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        Entry::Call(self.clone()).encode(buffer);
    }

    /// Returns the broker's call, and its time if the broker reads that.
    #[doc(hidden)]
    #[must_use]
    pub fn split(self) -> (Option<Now>, broker::Call) {
        use broker::Call as To;
        match self {
            Self::Input(now, input) => (Some(now), input.into()),
            Self::Prevalidated(now, connection, frame) => {
                let frame = Box::new(frame);
                (Some(now), To::CheckedFrame { connection, frame })
            }
            Self::PeerCertificate(connection, name) => {
                (None, To::PeerCertificate { connection, name })
            }
            Self::Volume(total_bytes, usable_bytes) => (
                None,
                To::Volume {
                    total_bytes,
                    usable_bytes,
                },
            ),
            Self::FsyncProgress(oldest_seq) => (None, To::FsyncProgress { oldest_seq }),
            Self::TokenKeys(fetched_at, listener, key_set) => (
                None,
                To::TokenKeys {
                    fetched_at,
                    listener,
                    key_set,
                    verifier: None,
                },
            ),
            Self::Store(now, id, result) => (Some(now), To::Store { id, result }),
            Self::Schemas(now, id, command) => {
                let command = Box::new(command);
                (Some(now), To::Schemas { id, command })
            }
            Self::DialFailed(connection, reason) => (None, To::DialFailed { connection, reason }),
            Self::Other(now, call) => (now, call),
        }
    }

    /// The inverse of [`Self::split`].
    #[doc(hidden)]
    #[must_use]
    pub fn join(now: Option<Now>, call: broker::Call) -> Self {
        use broker::Call as Of;
        match (now, call) {
            (Some(now), Of::CheckedFrame { connection, frame }) => {
                Self::Prevalidated(now, connection, *frame)
            }
            (_, Of::PeerCertificate { connection, name }) => {
                Self::PeerCertificate(connection, name)
            }
            (
                _,
                Of::Volume {
                    total_bytes,
                    usable_bytes,
                },
            ) => Self::Volume(total_bytes, usable_bytes),
            (_, Of::FsyncProgress { oldest_seq }) => Self::FsyncProgress(oldest_seq),
            (
                _,
                Of::TokenKeys {
                    fetched_at,
                    listener,
                    key_set,
                    ..
                },
            ) => Self::TokenKeys(fetched_at, listener, key_set),
            (Some(now), Of::Store { id, result }) => Self::Store(now, id, result),
            (Some(now), Of::Schemas { id, command }) => Self::Schemas(now, id, *command),
            (_, Of::DialFailed { connection, reason }) => Self::DialFailed(connection, reason),
            (Some(now), call) => match Input::try_from(call) {
                Ok(input) => Self::Input(now, input),
                Err(call) => Self::Other(Some(now), call),
            },
            (None, call) => Self::Other(None, call),
        }
    }
}

impl Digest {
    /// Adds an output.
    pub fn add(&mut self, output: &Output) {
        self.add_effect(&output.clone().into());
    }

    /// Adds a request to the object store, after the outputs of the same call.
    pub fn add_store_request(&mut self, request: &StoreRequest) {
        self.add_effect(&Effect::Store(request.clone()));
    }
}
