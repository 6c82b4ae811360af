//! Memory that a client can pin by not reading: unsent responses, and pending requests other than Produce.
//!
//! Waiting does not free it, so over the limit the connection that has held it longest is evicted.

use std::collections::BTreeSet;

use super::LARGE_BYTES;
use crate::ids::ConnectionId;

/// One connection's part of [`PinnedMemory`].
#[derive(Debug, Default)]
pub(super) struct Pinned {
    bytes: usize,
    /// Its position among the large holders.
    rank: Option<u64>,
}

/// The total over all connections.
#[derive(Debug)]
pub(super) struct PinnedMemory {
    limit: usize,
    /// Counts large holders only: a few kilobytes are part of the fixed cost of a connection.
    bytes: usize,
    /// Oldest first.
    large: BTreeSet<(u64, ConnectionId)>,
}

impl PinnedMemory {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            bytes: 0,
            large: BTreeSet::new(),
        }
    }

    pub(super) fn set(&mut self, connection: ConnectionId, pinned: &mut Pinned, bytes: usize) {
        let bytes = if bytes < LARGE_BYTES { 0 } else { bytes };
        self.bytes = self.bytes - pinned.bytes + bytes;
        pinned.bytes = bytes;
        if bytes > 0 && pinned.rank.is_none() {
            let rank = self.large.last().map_or(0, |(rank, _)| rank + 1);
            self.large.insert((rank, connection));
            pinned.rank = Some(rank);
        } else if let Some(rank) = pinned.rank.take_if(|_| bytes == 0) {
            self.large.remove(&(rank, connection));
        }
    }

    /// Returns the connection to evict. A sole holder stays, so that any one response can be delivered.
    pub(super) fn victim(&self) -> Option<ConnectionId> {
        let is_over = self.bytes > self.limit && self.large.len() > 1;
        self.large.first().filter(|_| is_over).map(|(_, id)| *id)
    }

    /// Returns how many bytes one more Fetch response may copy. Responses shrink long before anything is evicted.
    pub(super) const fn fetch_allowance(&self) -> usize {
        (self.limit / 2).saturating_sub(self.bytes) / 3
    }

    pub(super) const fn limit(&self) -> usize {
        self.limit
    }
}
