//! Memory that a peer can pin by not reading: unsent responses, and pending requests other than Produce.
//!
//! What the response queue has admitted stays. The rest could not wait, so over the limit the connection that has held such memory
//! longest is evicted. Clients, the controller listener and followers each have their own share.

use std::collections::BTreeMap;

use super::LARGE_BYTES;
use crate::{
    frontend::response_queue::ResponseQueue,
    ids::{ConnectionId, NodeId},
};

/// Whose share a connection uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Class {
    #[default]
    Client,
    Controller,
    Follower(NodeId),
}

/// One connection's part of [`PinnedMemory`].
#[derive(Debug, Default)]
pub(super) struct Pinned {
    class: Class,
    /// Its position among the large holders.
    rank: Option<u64>,
}

impl Pinned {
    pub(super) const fn class(&self) -> Class {
        self.class
    }
}

/// Counts large holders only: a few kilobytes are part of the fixed cost of a connection.
#[derive(Debug)]
struct Share {
    bytes: usize,
    /// By rank, which is by age.
    holders: BTreeMap<u64, (ConnectionId, usize)>,
    next_rank: u64,
}

impl Share {
    const EMPTY: Self = Self {
        bytes: 0,
        holders: BTreeMap::new(),
        next_rank: 0,
    };

    /// Returns what the connection held before.
    fn set(&mut self, connection: ConnectionId, pinned: &mut Pinned, bytes: usize) -> usize {
        let bytes = if bytes < LARGE_BYTES { 0 } else { bytes };
        let rank = match pinned.rank {
            Some(rank) => rank,
            None if bytes == 0 => return 0,
            None => {
                self.next_rank += 1;
                self.next_rank - 1
            }
        };
        pinned.rank = (bytes > 0).then_some(rank);
        let before = match pinned.rank {
            Some(rank) => self.holders.insert(rank, (connection, bytes)),
            None => self.holders.remove(&rank),
        };
        let before = before.map_or(0, |(_, bytes)| bytes);
        self.bytes = self.bytes - before + bytes;
        before
    }

    /// Admitted responses take at most half of the limit from the others. A sole holder stays, so that any one response can be
    /// delivered.
    #[inline]
    fn victim(&self, limit: usize, queue: Option<&ResponseQueue>) -> Option<ConnectionId> {
        let admitted = |connection| queue.map_or(0, |queue| queue.admitted_bytes(connection));
        if self.bytes <= limit || self.bytes.saturating_sub(admitted(None)) <= limit / 2 {
            return None;
        }
        let mut evictable = (self.holders.values())
            .filter(|(connection, bytes)| *bytes >= admitted(Some(*connection)) + LARGE_BYTES);
        let (oldest, _) = evictable.next()?;
        evictable.next().map(|_| *oldest)
    }
}

/// The totals over all connections.
#[derive(Debug)]
pub(super) struct PinnedMemory {
    limit: usize,
    clients: Share,
    controller: Share,
    /// Evicts nobody: it has one connection per broker, and each needs its batch, however large.
    followers: Share,
}

impl PinnedMemory {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            clients: Share::EMPTY,
            controller: Share::EMPTY,
            followers: Share::EMPTY,
        }
    }

    const fn share(&mut self, class: Class) -> &mut Share {
        match class {
            Class::Client => &mut self.clients,
            Class::Controller => &mut self.controller,
            Class::Follower(_) => &mut self.followers,
        }
    }

    pub(super) fn set(&mut self, connection: ConnectionId, pinned: &mut Pinned, bytes: usize) {
        self.share(pinned.class).set(connection, pinned, bytes);
    }

    pub(super) fn set_class(
        &mut self,
        connection: ConnectionId,
        pinned: &mut Pinned,
        class: Class,
    ) {
        let bytes = self.share(pinned.class).set(connection, pinned, 0);
        pinned.class = class;
        self.set(connection, pinned, bytes);
    }

    /// Returns the connection to evict.
    #[inline]
    pub(super) fn victim(&self, queue: &ResponseQueue) -> Option<ConnectionId> {
        (self.clients.victim(self.limit, Some(queue)))
            .or_else(|| self.controller.victim(self.limit / 2, None))
    }

    pub(super) const fn client_bytes(&self) -> usize {
        self.clients.bytes
    }

    pub(super) const fn limit(&self) -> usize {
        self.limit
    }
}
