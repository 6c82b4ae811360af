//! Pools read buffers. A connection holds one only while it has a partial frame.
//!
//! One 64 KiB buffer serves all connections with small frames. It stays in the CPU cache, which measured better than fewer, larger
//! reads. A larger frame gets a buffer of its own size.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::{Bytes, BytesMut};

use super::mapped::{MappedFrame, Mappings};

pub(crate) const READ_BYTES: usize = seedlog_core::admission::SMALL_FRAME_BYTES;

/// Free buffers, which its clones share. One that still shares memory with a live frame is skipped until the frame is dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buffers {
    spare: Arc<Mutex<Spare>>,
    mappings: Mappings,
}

#[derive(Debug, Default)]
struct Spare {
    ordinary: Vec<BytesMut>,
    large: Vec<BytesMut>,
}

impl Buffers {
    /// Lends an empty buffer with room for at least `bytes`.
    pub(crate) fn take(&self, bytes: usize) -> BytesMut {
        let mut spare = self.lock();
        let spare = if bytes <= READ_BYTES {
            &mut spare.ordinary
        } else {
            &mut spare.large
        };
        let bytes = bytes.max(READ_BYTES);
        // From the end: the buffer used last is the one most likely in the cache.
        for at in (0..spare.len()).rev() {
            if spare[at].try_reclaim(bytes) {
                return spare.remove(at);
            }
        }
        BytesMut::with_capacity(bytes)
    }

    /// See [`Mappings::start`].
    pub(super) fn map(&self, total: usize, head: &[u8]) -> Option<MappedFrame> {
        self.mappings.start(total, head)
    }

    /// Returns `len` bytes if `fill` has overwritten them all. A reused mapping needs no zeroing first.
    pub(crate) fn filled(
        &self,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> io::Result<bool>,
    ) -> io::Result<Option<Bytes>> {
        if let Some(mut mapped) = self.map(len, &[]) {
            return Ok(fill(mapped.extend(len))?.then(|| Bytes::from_owner(mapped)));
        }
        let mut buffer = self.take(len);
        buffer.resize(len, 0);
        let result = fill(&mut buffer);
        let bytes = buffer.split().freeze();
        self.give(buffer, len);
        Ok(result?.then_some(bytes))
    }

    /// Returns a buffer to the pool, discarding its content.
    pub(crate) fn give(&self, mut buffer: BytesMut, bytes: usize) {
        buffer.clear();
        if bytes <= READ_BYTES {
            keep(&mut self.lock().ordinary, buffer, ORDINARY_POOLED_MAX);
        } else if bytes <= LARGE_BYTES_MAX {
            keep(&mut self.lock().large, buffer, LARGE_POOLED_MAX);
        }
    }

    /// Frees the large buffers. Called periodically.
    pub(crate) fn shrink(&self) {
        self.lock().large.clear();
        self.mappings.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Spare> {
        self.spare.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn keep(spare: &mut Vec<BytesMut>, buffer: BytesMut, max: usize) {
    if spare.len() == max {
        // Evict the oldest: the machine has held its frames longest.
        spare.remove(0);
    }
    spare.push(buffer);
}

/// Two alternate on one busy connection; a few more cover frames that the machine holds for a moment.
const ORDINARY_POOLED_MAX: usize = 4;

/// Large buffers kept for the next large frame. A producer has five requests in flight, which the machine holds until their commit.
const LARGE_POOLED_MAX: usize = 6;

/// A larger buffer is not pooled.
const LARGE_BYTES_MAX: usize = 2 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_returned_buffer_is_lent_again() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take(READ_BYTES);
        buffer.extend_from_slice(b"frame");
        let address = buffer.as_ptr();
        drop(buffer.split_to(5).freeze());
        buffers.give(buffer, READ_BYTES);
        assert_eq!(buffers.take(READ_BYTES).as_ptr(), address);
    }

    #[test]
    fn a_buffer_whose_frame_is_held_is_passed_over() {
        let buffers = Buffers::default();
        let mut buffer = buffers.take(READ_BYTES);
        buffer.extend_from_slice(b"frame");
        let held = buffer.split_to(5).freeze();
        buffers.give(buffer, READ_BYTES);
        let mut other = buffers.take(READ_BYTES);
        other.extend_from_slice(b"other");
        assert_eq!(&held[..], b"frame");
    }

    #[test]
    fn spare_memory_is_bounded() {
        let buffers = Buffers::default();
        for _ in 0..100 {
            buffers.give(BytesMut::with_capacity(READ_BYTES), READ_BYTES);
            buffers.give(BytesMut::with_capacity(1 << 20), 1 << 20);
            buffers.give(BytesMut::with_capacity(1 << 24), 1 << 24);
        }
        assert_eq!(buffers.lock().ordinary.len(), ORDINARY_POOLED_MAX);
        assert_eq!(buffers.lock().large.len(), LARGE_POOLED_MAX);
    }
}
