//! The building blocks of the payloads' two encodings.
//!
//! In the binary one, integers are big-endian, and a text or a list starts with its 32-bit length. The other is JSON.

use bytes::{Buf, BufMut, Bytes};

use crate::ids::NodeId;

/// A longer JSON payload counts as malformed.
pub(super) const JSON_BYTES_MAX: usize = 16 << 20;

/// Implements [`Payload`](super::Payload) with a type's serde form.
macro_rules! json_payload {
    ($payload:ty) => {
        impl $crate::protocol::private::Payload for $payload {
            fn encode(&self) -> bytes::Bytes {
                serde_json::to_vec(self)
                    .expect("map keys are texts or numbers")
                    .into()
            }

            fn decode(data: bytes::Bytes) -> Option<Self> {
                if data.len() > $crate::protocol::private::encoding::JSON_BYTES_MAX {
                    return None;
                }
                serde_json::from_slice(&data).ok()
            }
        }
    };
}

pub(super) use json_payload;

pub(super) fn put_count(data: &mut Vec<u8>, count: usize) {
    data.put_u32(u32::try_from(count).unwrap_or(u32::MAX));
}

pub(super) fn put_text(data: &mut Vec<u8>, text: &str) {
    put_count(data, text.len());
    data.put_slice(text.as_bytes());
}

pub(super) fn put_brokers(data: &mut Vec<u8>, brokers: &[NodeId]) {
    put_count(data, brokers.len());
    for broker in brokers {
        data.put_i32(broker.0);
    }
}

pub(super) fn count(data: &mut Bytes) -> Option<usize> {
    data.try_get_u32().ok()?.try_into().ok()
}

pub(super) fn text(data: &mut Bytes) -> Option<String> {
    let length = count(data).filter(|length| *length <= data.len())?;
    String::from_utf8(data.split_to(length).to_vec()).ok()
}

pub(super) fn brokers(data: &mut Bytes) -> Option<Vec<NodeId>> {
    (0..count(data)?)
        .map(|_| data.try_get_i32().ok().map(NodeId))
        .collect()
}
