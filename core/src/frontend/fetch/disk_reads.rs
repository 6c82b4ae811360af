//! Admission of disk reads: each needs a buffer, so only so many run at once and the other fetches queue.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::ReadId;

/// A read in progress. It outlives a closed connection, as its buffer does.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskRead {
    pub(super) fetch: u64,
    /// Its part of the memory for reads.
    pub(super) bytes: usize,
    /// Its reservation in the response queue.
    pub(super) response_bytes: usize,
}

/// The reads in progress and the fetches that wait to start one.
#[derive(Debug)]
pub(super) struct DiskReads {
    limit: usize,
    reserved: usize,
    running: BTreeMap<ReadId, DiskRead>,
    /// Followers first, because producers wait for them; then by age.
    queued: BTreeSet<(bool, u64)>,
}

impl DiskReads {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            reserved: 0,
            running: BTreeMap::new(),
            queued: BTreeSet::new(),
        }
    }

    pub(super) const fn has_room(&self) -> bool {
        self.reserved < self.limit
    }

    pub(super) const fn reserved(&self) -> usize {
        self.reserved
    }

    pub(super) fn start(&mut self, id: ReadId, read: DiskRead) {
        self.reserved += read.bytes;
        self.running.insert(id, read);
    }

    /// Releases a read's part of the memory for reads.
    pub(super) fn finish(&mut self, id: ReadId) -> Option<DiskRead> {
        let read = self.running.remove(&id)?;
        self.reserved -= read.bytes;
        Some(read)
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
