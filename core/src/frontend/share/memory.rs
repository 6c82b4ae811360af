//! Bounds the disk reads of share fetches, and the downloaded records that wait for the share coordinator.

use std::collections::{BTreeMap, BTreeSet};

use crate::{capacity::Capacity, ids::ConnectionId, planted::PlantedSet};

#[derive(Debug)]
pub(super) struct Memory {
    planted: PlantedSet,
    /// For the buffers of the reads, and again for the held records.
    limit: usize,
    /// The size of each read's buffer, by share partition. An entry outlives its fetch, as the buffer does.
    reading: BTreeMap<u64, usize>,
    /// Of the downloaded records that wait for the share coordinator.
    held_bytes: usize,
    /// The share partitions of each connection's unsent responses, with their lock durations.
    unsent: BTreeMap<ConnectionId, BTreeMap<u64, u64>>,
    /// The fetches that have passed over records because no read could start.
    waiting: BTreeSet<u64>,
}

impl Memory {
    pub(super) const fn new(response_bytes: usize, planted: PlantedSet) -> Self {
        Self {
            planted,
            limit: response_bytes / 4,
            reading: BTreeMap::new(),
            held_bytes: 0,
            unsent: BTreeMap::new(),
            waiting: BTreeSet::new(),
        }
    }

    pub(super) fn may_read(&self) -> bool {
        let buffers: usize = self.reading.values().sum();
        !Capacity::ShareDiskReads.is_full(self.planted, self.reading.len())
            && buffers < self.limit
            && self.held_bytes < self.limit
    }

    pub(super) fn start_read(&mut self, partition: u64, buffer_bytes: usize) {
        let earlier = self.reading.insert(partition, buffer_bytes);
        assert!(
            earlier.is_none(),
            "a share partition has one read at a time"
        );
    }

    pub(super) fn end_read(&mut self, partition: u64) {
        self.reading.remove(&partition);
    }

    pub(super) const fn hold(&mut self, bytes: usize) {
        self.held_bytes += bytes;
    }

    pub(super) const fn free(&mut self, bytes: usize) {
        self.held_bytes -= bytes;
    }

    /// Adds a share partition to those with unsent records on a connection.
    pub(super) fn queue(&mut self, connection: ConnectionId, partition: u64, lock_ms: u64) {
        let unsent = self.unsent.entry(connection).or_default();
        unsent.insert(partition, lock_ms);
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Returns the share partitions of a connection's unsent records, each with its lock duration.
    pub(super) fn dequeue(&mut self, connection: ConnectionId) -> BTreeMap<u64, u64> {
        self.unsent.remove(&connection).unwrap_or_default()
    }

    pub(super) fn wait(&mut self, fetch: u64) {
        self.waiting.insert(fetch);
    }

    pub(super) fn stop_waiting(&mut self, fetch: u64) {
        self.waiting.remove(&fetch);
    }

    /// Returns the oldest waiting fetch, if it may read.
    #[inline]
    pub(super) fn next_admitted(&self) -> Option<u64> {
        if self.waiting.is_empty() || !self.may_read() {
            return None;
        }
        self.waiting.first().copied()
    }
}
