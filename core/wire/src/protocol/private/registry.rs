//! The messages between a schema registry and the leader of `_schemas`. Their carriers have no topics.

use bytes::{Buf, Bytes};

use super::Payload;

/// What the receiver of a command does with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hop {
    Forward = 0,
    Execute = 1,
    /// Responds at once: with a committed schema or version, or else with `Reply::Stale`.
    Peek = 2,
}

/// A command and its route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryRequest {
    pub hop: Hop,
    /// The core's `registry::Command` as JSON. It may be large, so routing leaves it encoded.
    pub command: Bytes,
}

impl Payload for RegistryRequest {
    fn encode(&self) -> Bytes {
        [&[self.hop as u8], &self.command[..]].concat().into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let code = usize::from(data.try_get_u8().ok()?);
        let hop = *[Hop::Forward, Hop::Execute, Hop::Peek].get(code)?;
        Some(Self { hop, command: data })
    }
}

/// The core's `registry::Outcome` as JSON. A response without it leaves the outcome unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryResponse(pub Bytes);

impl Payload for RegistryResponse {
    fn encode(&self) -> Bytes {
        self.0.clone()
    }

    fn decode(data: Bytes) -> Option<Self> {
        Some(Self(data))
    }
}
