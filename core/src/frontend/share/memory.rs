//! Bounds the memory of share fetches, from their disk reads until their responses have reached the socket.
//!
//! A ShareFetch response is a copy of its records. Fetches wait for room, because over the budget connections are evicted.

use crate::{
    ids::ConnectionId,
    sorted::{SortedMap, SortedSet},
    time::Instant,
};

/// The most disk reads of share fetches at once.
const DISK_READS_MAX: usize = 16;
/// Such a response is part of the fixed cost of a connection, so slow members do not hold up groups with small batches.
const SMALL_BYTES: usize = 32 << 10;

/// The responses with records that are queued on one connection.
#[derive(Debug)]
struct Unsent {
    bytes: usize,
    /// When the locks of the latest one expire.
    until: Instant,
    /// The lock duration in each of their share partitions.
    lock_ms: SortedMap<u64, u64>,
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The expected size of each share partition's disk read. An entry outlives its fetch, as the buffer does.
    reading: SortedMap<u64, usize>,
    /// Of the records that wait for the share coordinator.
    held_bytes: usize,
    held_limit: usize,
    unsent: SortedMap<ConnectionId, Unsent>,
    unsent_bytes: usize,
    total_limit: usize,
    /// The fetches that have passed over records for lack of memory.
    starved: SortedSet<u64>,
}

impl Memory {
    /// Takes the allowance of one Fetch response, and the budget of all responses. Half of that stays free for the last batch.
    pub(super) const fn set_limits(&mut self, allowance: usize, budget: usize) {
        (self.held_limit, self.total_limit) = (allowance, budget / 2);
    }

    /// Returns how many more bytes a response may take.
    pub(super) const fn response_room(&self, is_empty: bool) -> usize {
        self.room(0, is_empty)
    }

    /// Like [`Self::response_room`], before a read.
    pub(super) fn read_room(&self, is_empty: bool) -> usize {
        if self.reading.len() >= DISK_READS_MAX || self.held_bytes > self.held_limit {
            return 0;
        }
        self.room(self.reading.values().sum(), is_empty)
    }

    const fn room(&self, expected_bytes: usize, is_empty: bool) -> usize {
        if self.held_bytes + self.unsent_bytes + expected_bytes <= self.total_limit {
            usize::MAX
        } else if is_empty {
            SMALL_BYTES
        } else {
            0
        }
    }

    pub(super) fn start_read(&mut self, partition: u64, bytes: usize) {
        self.reading.insert(partition, bytes);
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

    /// Adds a share partition's records to the unsent ones of a connection.
    pub(super) fn queue(
        &mut self,
        connection: ConnectionId,
        partition: u64,
        bytes: usize,
        now: Instant,
        lock_ms: u64,
    ) {
        let unsent = self.unsent.entry(connection).or_insert_with(|| Unsent {
            bytes: 0,
            until: now,
            lock_ms: SortedMap::new(),
        });
        unsent.bytes += bytes;
        unsent.until = now.plus_millis(lock_ms);
        unsent.lock_ms.insert(partition, lock_ms);
        self.unsent_bytes += bytes;
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Frees the unsent records of a connection. Returns their share partitions, each with its lock duration.
    pub(super) fn dequeue(&mut self, connection: ConnectionId) -> SortedMap<u64, u64> {
        let Some(unsent) = self.unsent.remove(&connection) else {
            return SortedMap::new();
        };
        self.unsent_bytes -= unsent.bytes;
        unsent.lock_ms
    }

    /// Returns a connection that keeps fetches waiting with records whose locks have expired.
    pub(super) fn stalled(&self, now: Instant) -> Option<ConnectionId> {
        if self.starved.is_empty() || self.response_room(false) > 0 {
            return None;
        }
        let mut unsent = self.unsent.iter();
        unsent.find_map(|(connection, it)| (it.until <= now).then_some(*connection))
    }

    pub(super) fn wait(&mut self, fetch: u64) {
        self.starved.insert(fetch);
    }

    pub(super) fn stop_waiting(&mut self, fetch: u64) {
        self.starved.remove(&fetch);
    }

    /// Returns the oldest waiting fetch, if there is room for it.
    #[inline]
    pub(super) fn next_admitted(&self) -> Option<u64> {
        if self.starved.is_empty() || self.read_room(false) == 0 {
            return None;
        }
        self.starved.first().copied()
    }
}
