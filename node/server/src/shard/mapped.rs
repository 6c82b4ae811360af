//! Anonymous mappings for large frames.
//!
//! The machine holds a producer's frames until their commit, so many are alive at once. On the heap, their memory would stay
//! resident after the load has ended.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::BufMut;
use memmap2::MmapMut;

/// A larger mapping is not reused. This includes the Fetch responses of a follower.
const REUSED_BYTES_MAX: usize = 16 << 20;

const FREE_BYTES_MAX: usize = 64 << 20;

/// The unused mappings of a node, which its clones share. Reuse avoids page faults, which cost more than the read.
#[derive(Clone, Debug)]
pub(super) struct Mappings(Arc<Mutex<Free>>);

#[derive(Debug)]
struct Free {
    /// Oldest first.
    mappings: VecDeque<MmapMut>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for Mappings {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Free {
            mappings: VecDeque::new(),
            bytes: 0,
            bytes_max: FREE_BYTES_MAX,
        })))
    }
}

/// The received part of one frame. Dropping it frees the mapping for another frame.
#[derive(Debug)]
pub(super) struct MappedFrame {
    /// `None` only during the drop.
    mapping: Option<MmapMut>,
    len: usize,
    pool: Mappings,
}

impl Mappings {
    /// Lowers the limit of unused bytes.
    pub(super) fn keep_at_most(&self, bytes: usize) {
        self.lock().bytes_max = bytes.min(FREE_BYTES_MAX);
    }

    /// Starts a frame of up to `total` bytes with `head`. Returns `None` if the system refuses a mapping.
    pub(super) fn start(&self, total: usize, head: &[u8]) -> Option<MappedFrame> {
        let size = match total {
            ..=REUSED_BYTES_MAX => total.next_power_of_two(),
            _ => total,
        };
        let mut mapping = self.reuse(size).or_else(|| MmapMut::map_anon(size).ok())?;
        mapping[..head.len()].copy_from_slice(head);
        Some(MappedFrame {
            mapping: Some(mapping),
            len: head.len(),
            pool: self.clone(),
        })
    }

    pub(super) fn clear(&self) {
        self.free_down_to(|_| 0);
    }

    fn reuse(&self, size: usize) -> Option<MmapMut> {
        let mut free = self.lock();
        let index = free.mappings.iter().rposition(|it| it.len() == size)?;
        free.bytes -= size;
        free.mappings.remove(index)
    }

    fn keep(&self, mapping: MmapMut) {
        let mut free = self.lock();
        free.bytes += mapping.len();
        free.mappings.push_back(mapping);
        drop(free);
        self.free_down_to(|free| free.bytes_max);
    }

    /// Unmapping is slow, so it happens outside the lock.
    fn free_down_to(&self, bytes: fn(&Free) -> usize) {
        let (mut free, mut surplus) = (self.lock(), Vec::new());
        while free.bytes > bytes(&free)
            && let Some(oldest) = free.mappings.pop_front()
        {
            free.bytes -= oldest.len();
            surplus.push(oldest);
        }
        drop(free);
    }

    fn lock(&self) -> MutexGuard<'_, Free> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MappedFrame {
    /// Appends `len` bytes of old content, which the caller must overwrite.
    pub(super) fn extend(&mut self, len: usize) -> &mut [u8] {
        let mapping = self.mapping.as_mut().expect("the frame is alive");
        self.len += len;
        &mut mapping[self.len - len..self.len]
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Lets `read` append at most `room` bytes.
    pub(super) fn fill<T>(&mut self, room: usize, read: impl FnOnce(&mut dyn BufMut) -> T) -> T {
        let mapping = self.mapping.as_mut().expect("the frame is alive");
        let mut rest = &mut mapping[self.len..][..room];
        let result = read(&mut rest);
        self.len += room - rest.len();
        result
    }
}

impl AsRef<[u8]> for MappedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.mapping.as_ref().expect("the frame is alive")[..self.len]
    }
}

impl Drop for MappedFrame {
    fn drop(&mut self) {
        if let Some(mapping) = self.mapping.take_if(|it| it.len() <= REUSED_BYTES_MAX) {
            self.pool.keep(mapping);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn mapping_is_reused_only_after_its_last_slice_and_shows_no_old_bytes() {
        let pool = Mappings::default();
        let slice = Bytes::from_owner(pool.start(MIB, b"secret").unwrap()).slice(..3);
        let _other = pool.start(MIB, b"other").unwrap();
        assert_eq!(slice, "sec");
        let address = slice.as_ptr();
        drop(slice);
        assert_eq!(pool.lock().mappings.len(), 1);
        let mut next = pool.start(MIB - 1, b"a").unwrap();
        next.fill(100, |target| target.put_u8(b'b'));
        assert_eq!(next.as_ref(), b"ab");
        assert_eq!(next.as_ref().as_ptr(), address);
    }

    #[test]
    fn unused_mappings_are_bounded() {
        let pool = Mappings::default();
        drop([(); 100].map(|()| pool.start(MIB, &[])));
        assert_eq!(pool.lock().mappings.len(), FREE_BYTES_MAX / MIB);
        pool.keep_at_most(3 * MIB);
        drop(pool.start(MIB, &[]));
        drop(pool.start(REUSED_BYTES_MAX + 1, &[]));
        assert_eq!(pool.lock().mappings.len(), 3);
    }
}
