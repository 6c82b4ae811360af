//! The bytes of the newest batches, on a leader with followers.
//!
//! Followers get them from here, without a read or a second verification.

use std::{collections::VecDeque, ops::Range};

use bytes::{Bytes, BytesMut};

use crate::{
    capacity::Capacity,
    ids::Offset,
    log::{FetchSlice, ReadRequest},
    planted::PlantedSet,
    storage::Part,
};

/// Smaller batches are copied, so that they do not pin their request's buffer, and are sent as one part.
const COPIED_BELOW: usize = 4 << 10;

/// Larger batches are never copied.
const LARGE_BYTES: usize = 64 << 10;

#[derive(Clone, Debug)]
struct CachedBatch {
    base: Offset,
    next: Offset,
    head: Bytes,
    body: Bytes,
}

impl CachedBatch {
    fn size(&self) -> usize {
        self.head.len() + self.body.len()
    }
}

/// The batches, consecutive and in order.
#[derive(Clone, Debug, Default)]
pub(super) struct TailCache {
    is_enabled: bool,
    batches: VecDeque<CachedBatch>,
    size: usize,
}

impl TailCache {
    pub(super) fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
        if !is_enabled {
            self.batches = VecDeque::new();
            self.size = 0;
        }
    }

    pub(super) fn push(
        &mut self,
        offsets: Range<Offset>,
        head: &[u8],
        body: &Bytes,
        planted: PlantedSet,
    ) {
        if !self.is_enabled {
            return;
        }
        let head = Bytes::copy_from_slice(head);
        let body = if body.len() < COPIED_BELOW {
            Bytes::copy_from_slice(body)
        } else {
            body.clone()
        };
        let batch = CachedBatch {
            base: offsets.start,
            next: offsets.end,
            head,
            body,
        };
        self.size += batch.size();
        self.batches.push_back(batch);
        let shared = Capacity::TailCacheSharedBatches;
        if let Some(older) = self.batches.iter_mut().nth_back(shared.size(planted))
            && unpin_request(&mut older.body)
        {
            shared.mark_full(planted);
        }
        while self.size > Capacity::TailCacheBytes.size(planted) {
            Capacity::TailCacheBytes.mark_full(planted);
            self.drop_first();
        }
    }

    fn drop_first(&mut self) {
        if let Some(first) = self.batches.pop_front() {
            self.size -= first.size();
        }
    }

    /// Drops the batches wholly below an offset, which no follower in the ISR needs.
    pub(super) fn evict_below(&mut self, below: Offset) {
        while self
            .batches
            .front()
            .is_some_and(|batch| batch.next <= below)
        {
            self.drop_first();
        }
    }

    /// Drops the batches that have a record at or above `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        while self.batches.back().is_some_and(|batch| batch.next > end) {
            if let Some(last) = self.batches.pop_back() {
                self.size -= last.size();
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.batches.clear();
        self.size = 0;
    }

    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// Returns the index of the batch that holds `offset`.
    pub(super) fn find(&self, offset: Offset) -> Option<usize> {
        let after = self.batches.partition_point(|batch| batch.base <= offset);
        after
            .checked_sub(1)
            .filter(|at| self.batches[*at].next > offset)
    }

    /// Serves a read; `None` when its first batch is not here.
    pub(super) fn read(&self, request: &ReadRequest) -> Option<FetchSlice> {
        let first = self.find(request.offset)?;
        let max = usize::try_from(request.max_bytes).unwrap_or(usize::MAX);
        let mut slice = FetchSlice::empty(request.offset);
        let mut taken = 0;
        for batch in self.batches.range(first..) {
            let is_first = taken == 0;
            let fits = slice.size + batch.size() <= max || (is_first && request.min_one_batch);
            if batch.next > request.limit || !fits {
                break;
            }
            if is_first {
                slice.base_offset = batch.base;
            }
            taken += 1;
            slice.size += batch.size();
            slice.next_offset = batch.next;
        }
        slice.parts = parts(self.batches.range(first..first + taken), slice.size);
        Some(slice)
    }
}

/// Copies a batch that the cache would keep as a slice of its request, unless it is large. Returns whether it did.
pub(crate) fn unpin_request(body: &mut Bytes) -> bool {
    let is_copied = (COPIED_BELOW..LARGE_BYTES).contains(&body.len());
    if is_copied {
        *body = Bytes::copy_from_slice(body);
    }
    is_copied
}

/// Gathers batches: small ones are copied together, since each part costs more to send than a few bytes to copy.
fn parts<'a>(batches: impl ExactSizeIterator<Item = &'a CachedBatch>, size: usize) -> Vec<Part> {
    let count = batches.len();
    let whole = |batch: &CachedBatch| [batch.head.clone(), batch.body.clone()];
    if count == 0 || size / count >= COPIED_BELOW {
        return batches.flat_map(whole).map(Part::Bytes).collect();
    }
    let mut bytes = BytesMut::with_capacity(size);
    for part in batches.flat_map(whole) {
        bytes.extend_from_slice(&part);
    }
    vec![Part::Bytes(bytes.freeze())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::ReadId;

    fn cache(batches: i64) -> TailCache {
        let mut cache = TailCache::default();
        cache.set_enabled(true);
        for at in 0..batches {
            let base = 10 + at * 2;
            cache.push(
                base..base + 2,
                &[1; 61],
                &Bytes::from_static(&[2; 39]),
                PlantedSet::NONE,
            );
        }
        cache
    }

    fn read(
        cache: &TailCache,
        offset: Offset,
        limit: Offset,
        max_bytes: u32,
    ) -> Option<(usize, Offset)> {
        let request = ReadRequest {
            offset,
            max_bytes,
            min_one_batch: true,
            limit,
            form: crate::log::ReadForm::Bytes,
            id: ReadId(1),
        };
        let slice = cache.read(&request)?;
        Some((slice.size, slice.next_offset))
    }

    #[test]
    fn whole_batches_below_the_limit_are_read_from_the_one_that_holds_the_offset() {
        let cache = cache(5);
        assert_eq!(read(&cache, 13, 99, 250), Some((200, 16)));
        assert_eq!(read(&cache, 12, 15, 999), Some((100, 14)));
        assert_eq!(read(&cache, 12, 13, 999), Some((0, 12)), "it is not below");
        assert_eq!(read(&cache, 12, 99, 10), Some((100, 14)), "one comes whole");
        assert_eq!(read(&cache, 9, 99, 999), None);
        assert_eq!(read(&cache, 20, 99, 999), None);
    }

    #[test]
    fn committed_and_truncated_batches_are_dropped() {
        let mut cache = cache(5);
        cache.evict_below(13);
        assert_eq!(read(&cache, 11, 99, 999), None);
        cache.truncate(17);
        assert_eq!(read(&cache, 12, 99, 999), Some((200, 16)));
        assert_eq!(cache.size, 200);
    }

    #[test]
    fn default_batches_are_copied_only_when_a_follower_lags() {
        let mut cache = cache(0);
        let requests = [(); 10].map(|()| Bytes::from(vec![7; 100_000]));
        for (at, request) in (0..).zip(&requests) {
            cache.push(
                at..at + 1,
                &[0; 61],
                &request.slice(..16_000),
                PlantedSet::NONE,
            );
        }
        let released: Vec<bool> = requests.iter().map(Bytes::is_unique).collect();
        assert_eq!(released, [&[true; 2][..], &[false; 8]].concat());
        let sent = parts(cache.batches.range(9..), 16_061);
        assert!(matches!(&sent[1], Part::Bytes(it) if it.as_ptr() == requests[9].as_ptr()));
    }

    #[test]
    fn oldest_batches_are_evicted_at_the_size_limit() {
        let mut cache = TailCache::default();
        cache.set_enabled(true);
        for at in 0..5 {
            let body = Bytes::from(vec![0; 1 << 20]);
            cache.push(at..at + 1, &[0; 61], &body, PlantedSet::NONE);
        }
        assert!(cache.size <= Capacity::TailCacheBytes.default_size());
        assert_eq!(read(&cache, 1, 9, 1), None);
        assert!(read(&cache, 2, 9, 1).is_some());
        cache.set_enabled(false);
        assert_eq!(cache.size, 0);
    }
}
