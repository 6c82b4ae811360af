//! The header fields by which faults match frames.

use seedlog_core::storage::{Frame, Part};

pub(super) struct Header<'a> {
    pub(super) api: i16,
    pub(super) correlation_id: i32,
    pub(super) client_id: &'a [u8],
}

impl<'a> Header<'a> {
    /// Returns `None` for a malformed frame, and for the request of another broker.
    pub(super) fn of_client(frame: &'a [u8]) -> Option<Self> {
        let ([k0, k1, _, _, c0, c1, c2, c3, l0, l1], rest) = frame.split_first_chunk()?;
        let client_id = rest.get(..usize::try_from(i16::from_be_bytes([*l0, *l1])).unwrap_or(0))?;
        let node = client_id.strip_prefix(b"broker-").map(|id| {
            id.strip_suffix(b"-txn")
                .or_else(|| id.strip_suffix(b"-monitor"))
                .unwrap_or(id)
        });
        let is_broker = node.is_some_and(|id| id.iter().all(u8::is_ascii_digit));
        (!is_broker).then_some(Self {
            api: i16::from_be_bytes([*k0, *k1]),
            correlation_id: i32::from_be_bytes([*c0, *c1, *c2, *c3]),
            client_id,
        })
    }
}

pub(super) fn correlation_id(response: &Frame) -> Option<i32> {
    let head = match response {
        Frame::Whole(bytes) => bytes,
        Frame::Parts(parts) => match parts.first()? {
            Part::Bytes(bytes) => bytes,
            Part::File(_) | Part::Cached(_) => return None,
        },
    };
    Some(i32::from_be_bytes(*head.get(4..)?.first_chunk()?))
}
