//! Pools read buffers. A connection holds one only while it has a partial frame.
//!
//! One 64 KiB buffer serves all connections with small frames. It stays in the CPU cache, which measured better than fewer, larger
//! reads. A larger frame gets a [mapping](super::mapped) of its own.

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
    spare: Arc<Mutex<Vec<BytesMut>>>,
    mappings: Mappings,
}

impl Buffers {
    /// Returns a pool with the same mappings. Its small buffers are its own, so that they stay in their thread's CPU cache.
    pub(super) fn sibling(&self) -> Self {
        Self {
            spare: Arc::default(),
            mappings: self.mappings.clone(),
        }
    }

    /// Limits the unused mappings of this pool and its siblings.
    pub(super) fn keep_at_most(&self, bytes: usize) {
        self.mappings.keep_at_most(bytes);
    }

    /// Lends an empty buffer from the heap with room for at least `bytes`.
    pub(crate) fn take(&self, bytes: usize) -> BytesMut {
        let (mut spare, bytes) = (self.lock(), bytes.max(READ_BYTES));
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

    /// Returns `len` bytes if `fill` has overwritten them all.
    pub(crate) fn filled(
        &self,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> io::Result<bool>,
    ) -> io::Result<Option<Bytes>> {
        let bytes = self.read(len, |bytes| Ok(if fill(bytes)? { len } else { 0 }))?;
        Ok(Some(bytes).filter(|bytes| bytes.len() == len))
    }

    /// Returns as many of `len` bytes as `read` says that it has overwritten. A reused mapping needs no zeroing first.
    pub(crate) fn read(
        &self,
        len: usize,
        read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<Bytes> {
        if len > READ_BYTES
            && let Some(mut mapped) = self.map(len, &[])
        {
            let count = read(mapped.extend(len))?;
            mapped.truncate(count);
            return Ok(Bytes::from_owner(mapped));
        }
        let mut buffer = self.take(len);
        buffer.resize(len, 0);
        let count = read(&mut buffer);
        let bytes = buffer.split().freeze();
        self.give(buffer, len);
        Ok(bytes.slice(..count?))
    }

    /// Copies a small frame, so that it keeps no whole buffer from the pool.
    pub(super) fn copy(&self, frame: &[u8]) -> Bytes {
        let mapped = (frame.len() > READ_BYTES / 8).then(|| self.map(frame.len(), frame));
        (mapped.flatten()).map_or_else(|| Bytes::copy_from_slice(frame), Bytes::from_owner)
    }

    /// Returns a buffer to the pool, discarding its content.
    pub(crate) fn give(&self, mut buffer: BytesMut, bytes: usize) {
        if bytes > READ_BYTES {
            return;
        }
        buffer.clear();
        let mut spare = self.lock();
        if spare.len() == POOLED_MAX {
            // Evict the oldest: the machine has held its frames longest.
            spare.remove(0);
        }
        spare.push(buffer);
    }

    /// Frees the unused mappings. Called periodically.
    pub(crate) fn shrink(&self) {
        self.mappings.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<BytesMut>> {
        self.spare.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Two alternate on one busy connection; a few more cover frames that the machine holds for a moment.
const POOLED_MAX: usize = 4;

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
        }
        let spare = buffers.lock();
        let bytes: usize = spare.iter().map(BytesMut::capacity).sum();
        assert_eq!(bytes, POOLED_MAX * READ_BYTES);
    }
}
