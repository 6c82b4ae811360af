//! Anonymous mappings for large frames.
//!
//! The machine holds a producer's frames until their commit, so many are alive at once. On the heap, their memory would stay
//! resident after the load has ended.

use std::{
    collections::VecDeque,
    ops::RangeInclusive,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::BufMut;
use memmap2::MmapMut;

/// Includes the Fetch responses of a follower.
const FRAME_BYTES: RangeInclusive<usize> = 256 << 10..=16 << 20;
const FREE_BYTES_MAX: usize = 32 << 20;

/// Unused mappings, oldest first. Reuse avoids page faults, which cost more than the read.
#[derive(Clone, Debug, Default)]
pub(super) struct Mappings(Arc<Mutex<VecDeque<MmapMut>>>);

/// The received part of one frame. Dropping it frees the mapping for another frame.
#[derive(Debug)]
pub(super) struct MappedFrame {
    /// `None` only during the drop.
    mapping: Option<MmapMut>,
    len: usize,
    pool: Mappings,
}

impl Mappings {
    /// Starts a frame of `total` bytes with `head`. Returns `None` if it must use the heap.
    pub(super) fn start(&self, total: usize, head: &[u8]) -> Option<MappedFrame> {
        if !FRAME_BYTES.contains(&total) {
            return None;
        }
        let size = total.next_power_of_two();
        let mut free = self.lock();
        let mut mapping = match free.iter().rposition(|it| it.len() == size) {
            Some(index) => free.remove(index)?,
            None => MmapMut::map_anon(size).ok()?,
        };
        mapping[..head.len()].copy_from_slice(head);
        Some(MappedFrame {
            mapping: Some(mapping),
            len: head.len(),
            pool: self.clone(),
        })
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<MmapMut>> {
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
        let mut free = self.pool.lock();
        free.extend(self.mapping.take());
        while free.iter().map(|it| it.len()).sum::<usize>() > FREE_BYTES_MAX {
            free.pop_front();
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
        assert_eq!(pool.lock().len(), 1);
        let mut next = pool.start(MIB - 1, b"a").unwrap();
        next.fill(100, |target| target.put_u8(b'b'));
        assert_eq!(next.as_ref(), b"ab");
        assert_eq!(next.as_ref().as_ptr(), address);
    }

    #[test]
    fn unused_mappings_are_bounded() {
        let pool = Mappings::default();
        drop([(); 100].map(|()| pool.start(MIB, &[])));
        assert_eq!(pool.lock().len(), FREE_BYTES_MAX / MIB);
    }
}
