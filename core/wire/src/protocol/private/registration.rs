//! The fence against a late broker registration.

use bytes::{Buf, Bytes};

use super::Payload;

/// The broker epoch that a registration replaces. A registration without it replaces any epoch.
///
/// A dead incarnation cannot know its successor's epoch, so its delayed registration cannot replace that one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplacedEpoch(pub i64);

impl Payload for ReplacedEpoch {
    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        data.try_get_i64().ok().map(Self)
    }
}
