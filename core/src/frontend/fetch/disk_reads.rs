//! Admission of disk reads: each needs a buffer, so only so many run at once and the other fetches queue.

use crate::{
    log::ReadId,
    sorted::{SortedMap, SortedSet},
};

/// The reads in progress and the fetches that wait to start one.
#[derive(Debug)]
pub(super) struct DiskReads {
    limit: usize,
    reserved: usize,
    /// The fetch and the reservation of each read. It outlives a closed connection, as the buffer does.
    running: SortedMap<ReadId, (u64, usize)>,
    /// Followers first, because producers wait for them; then by age.
    queued: SortedSet<(bool, u64)>,
}

impl DiskReads {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            reserved: 0,
            running: SortedMap::new(),
            queued: SortedSet::new(),
        }
    }

    pub(super) const fn has_room(&self) -> bool {
        self.reserved < self.limit
    }

    pub(super) fn start(&mut self, read: ReadId, fetch: u64, bytes: usize) {
        self.reserved += bytes;
        self.running.insert(read, (fetch, bytes));
    }

    /// Releases a read's reservation and returns its fetch.
    pub(super) fn finish(&mut self, read: ReadId) -> Option<u64> {
        let (fetch, bytes) = self.running.remove(&read)?;
        self.reserved -= bytes;
        Some(fetch)
    }

    pub(super) fn enqueue(&mut self, fetch: u64, is_follower: bool) {
        assert!(!self.running.is_empty(), "no read would wake the fetch");
        self.queued.insert((!is_follower, fetch));
    }

    pub(super) fn dequeue(&mut self, fetch: u64, is_follower: bool) {
        self.queued.remove(&(!is_follower, fetch));
    }

    /// Returns the queued fetch that may read now.
    pub(super) fn admitted(&self) -> Option<u64> {
        let first = self.queued.first().filter(|_| self.has_room());
        first.map(|(_, fetch)| *fetch)
    }
}
