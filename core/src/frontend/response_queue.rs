//! Admission of large descriptions and listings: their clients take turns, and none is evicted.
//!
//! Every wait ends, because an admitted response reaches its socket or its reader is [stalled](ResponseQueue::stalled).

use std::collections::{BTreeMap, VecDeque};

use crate::{
    capacity::{Capacity, LongWaits},
    ids::ConnectionId,
    planted::PlantedSet,
    time::Instant,
};

/// A reader whose socket takes no byte for this long has stopped: Kafka's clients give a request up after it. TCP reopens its
/// window in steps of up to megabytes, so a slow reader is silent for many seconds at a time.
const STALL_MS: u64 = 30_000;

/// A request that runs again at its turn.
#[derive(Clone, Copy, Debug)]
struct Waiter {
    connection: ConnectionId,
    /// The size of the response that was dropped.
    bytes: usize,
    since: Instant,
}

#[derive(Debug)]
pub(super) struct ResponseQueue {
    limit: usize,
    planted: PlantedSet,
    /// The admitted responses that have not reached their sockets.
    unsent: BTreeMap<ConnectionId, usize>,
    unsent_bytes: usize,
    waiting: VecDeque<Waiter>,
    long_waits: LongWaits,
}

impl ResponseQueue {
    pub(super) fn new(limit: usize, planted: PlantedSet) -> Self {
        Self {
            limit,
            planted,
            unsent: BTreeMap::new(),
            unsent_bytes: 0,
            waiting: VecDeque::new(),
            long_waits: LongWaits::default(),
        }
    }

    /// Returns whether a response may be admitted. It may exceed the limit, so that any response fits.
    pub(super) const fn has_room(&self) -> bool {
        self.unsent_bytes < self.limit
    }

    pub(super) const fn used_bytes(&self) -> usize {
        self.unsent_bytes
    }

    pub(super) fn admit(&mut self, connection: ConnectionId, bytes: usize) {
        *self.unsent.entry(connection).or_default() += bytes;
        self.unsent_bytes += bytes;
    }

    /// Queues a request whose response of this size has found no room.
    pub(super) fn wait(&mut self, connection: ConnectionId, bytes: usize, since: Instant) {
        Capacity::ResponseMemory.mark_full(self.planted);
        self.waiting.push_back(Waiter {
            connection,
            bytes,
            since,
        });
    }

    /// Gives up a connection's place.
    pub(super) fn leave(&mut self, connection: ConnectionId) {
        self.waiting.retain(|it| it.connection != connection);
    }

    /// Returns whether it is a waiting request's turn.
    #[inline]
    pub(super) fn has_next(&self) -> bool {
        !self.waiting.is_empty() && self.has_room()
    }

    /// Returns the connection whose turn it is, and the size of its response.
    #[inline]
    pub(super) fn take_next(&mut self) -> Option<(ConnectionId, usize)> {
        let next = self.has_next().then(|| self.waiting.pop_front())??;
        Some((next.connection, next.bytes))
    }

    /// Frees the responses of a connection that has sent them or is closed.
    #[inline]
    pub(super) fn on_sent(&mut self, connection: ConnectionId) {
        if self.unsent_bytes > 0 {
            self.unsent_bytes -= self.unsent.remove(&connection).unwrap_or(0);
        }
    }

    /// Returns the size of the admitted responses, of one connection or of all.
    pub(super) fn admitted_bytes(&self, connection: Option<ConnectionId>) -> usize {
        match connection {
            Some(connection) => self.unsent.get(&connection).copied().unwrap_or(0),
            None => self.unsent_bytes,
        }
    }

    /// Returns the readers that have stopped while others need their memory. `last_progress` gives the time at which a connection's
    /// socket last took bytes, if any are left.
    pub(super) fn stalled(
        &self,
        now: Instant,
        last_progress: &dyn Fn(ConnectionId) -> Option<Instant>,
    ) -> Vec<ConnectionId> {
        let has_stopped = |connection: &ConnectionId| {
            last_progress(*connection).is_some_and(|at| at.plus_millis(STALL_MS) <= now)
        };
        let holders = self
            .unsent
            .keys()
            .copied()
            .take_while(|_| !self.waiting.is_empty());
        holders.filter(has_stopped).collect()
    }

    /// Returns whether a client has lately waited long for its turn.
    pub(super) fn is_too_small(&mut self, now: Instant) -> bool {
        if let Some(first) = self.waiting.front() {
            self.long_waits.on_rejected(now, now.since(first.since));
        }
        self.long_waits.is_recent(now)
    }
}
