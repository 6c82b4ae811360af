//! A broker's frames, for the commands that decode them.

use bytes::{BufMut as _, Bytes, BytesMut};
use seedlog_core::{
    protocol::FRAME_PREFIX_BYTES,
    storage::{Frame, Part},
};

/// Returns a frame without its length prefix, with zeros for the records that are still in files.
pub fn flatten(frame: &Frame) -> Bytes {
    let bytes = match frame {
        Frame::Whole(bytes) => bytes.clone(),
        Frame::Parts(parts) => {
            let mut bytes = BytesMut::with_capacity(frame.len());
            for part in parts {
                match part {
                    Part::Bytes(part) | Part::Cached(part) => bytes.put_slice(part),
                    Part::File(_) => bytes.put_bytes(0, part.len()),
                }
            }
            bytes.freeze()
        }
    };
    bytes.slice(FRAME_PREFIX_BYTES..)
}
