//! Admission of large responses that are sent from memory: their clients take turns, and none is evicted.
//!
//! A request without a turn may still get a small response. If that is not enough, its connection gets a place in the queue, which
//! it keeps over any number of empty responses. Only a request that is *waiting* in the broker holds up later places. A client
//! that is between two requests is passed over, and may then use the last quarter of the memory when it is back. If one
//! batch has filled that too, its next request [stays in the broker](ResponseQueue::wait_ms).
//!
//! Every wait ends, because an admitted response reaches its socket or its reader is [stalled](ResponseQueue::stalled).

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::{
    capacity::{Capacity, LongWaits},
    ids::{ConnectionId, Offset},
    planted::PlantedSet,
    replication::SlotId,
    time::Instant,
};

/// The records that a response may have without a turn. They are part of the fixed cost of a connection, so slow readers of large
/// batches do not hold up readers of small ones.
pub(super) const SMALL_BYTES: usize = 32 << 10;
/// A reader whose socket takes no byte for this long has stopped: Kafka's clients give a request up after it. TCP reopens its
/// window in steps of up to megabytes, so a slow reader is silent for many seconds at a time.
const STALL_MS: u64 = 30_000;
/// A client that has not asked for this long has not been waiting.
const PAUSE_MS: u64 = 10_000;
/// The least wait of a client that was passed over.
const PASSED_WAIT_MS: u64 = 1_000;
/// How long after a refusal the memory counts as scarce. It spans the driver's sweeps.
const SCARCE_MS: u64 = 2_000;

/// What waits for a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waiter {
    Fetch,
    ShareFetch,
    /// A request that runs again, and whose response had this size.
    Repeated(usize),
}

/// A connection's place in the queue.
#[derive(Debug)]
struct Ticket {
    number: u64,
    /// The first and the last of the refusals that have followed each other.
    rejected: (Instant, Instant),
    /// The batches that were read and found too large, so that they are not read again without a turn.
    large_batches: BTreeMap<SlotId, Offset>,
}

#[derive(Debug)]
pub(super) struct ResponseQueue {
    limit: usize,
    planted: PlantedSet,
    /// The admitted responses that have not reached their sockets.
    unsent: BTreeMap<ConnectionId, usize>,
    unsent_bytes: usize,
    /// Of the responses that are being read or that wait for a coordinator.
    reserved_bytes: usize,
    tickets: BTreeMap<ConnectionId, Ticket>,
    /// By the number of their place.
    waiting: BTreeMap<u64, (ConnectionId, Waiter)>,
    next_number: u64,
    /// The places below this number have been passed over.
    passed_below: u64,
    refused_at: Option<Instant>,
    long_waits: LongWaits,
}

impl ResponseQueue {
    pub(super) fn new(limit: usize, planted: PlantedSet) -> Self {
        Self {
            limit,
            planted,
            unsent: BTreeMap::new(),
            unsent_bytes: 0,
            reserved_bytes: 0,
            tickets: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next_number: 0,
            passed_below: 0,
            refused_at: None,
            long_waits: LongWaits::default(),
        }
    }

    /// Returns whether a connection may have a large response now. That response may exceed the limit, so that any batch fits.
    pub(super) fn has_turn(&self, connection: ConnectionId) -> bool {
        let number = self.number(connection);
        let is_first = (self.waiting.keys().next()).is_none_or(|first| number <= *first);
        is_first && self.has_room_for(number)
    }

    /// Returns how long a fetch may wait. One that never waits would never be in the broker at its turn.
    #[inline]
    pub(super) fn wait_ms(&self, connection: ConnectionId, now: Instant, requested_ms: i32) -> u64 {
        let requested_ms = u64::try_from(requested_ms).unwrap_or(0);
        let is_passed_over = self.tickets.get(&connection).is_some_and(|ticket| {
            ticket.number < self.passed_below && now <= ticket.rejected.1.plus_millis(PAUSE_MS)
        });
        match is_passed_over && !self.has_turn(connection) {
            true => requested_ms.max(PASSED_WAIT_MS),
            false => requested_ms,
        }
    }

    /// Returns whether a response that is already built may pass the queue, into the last quarter.
    pub(super) const fn has_headroom(&self) -> bool {
        self.used_bytes() < self.limit
    }

    const fn has_room_for(&self, number: u64) -> bool {
        match number < self.passed_below {
            true => self.has_headroom(),
            false => self.used_bytes() < self.limit - self.limit / 4,
        }
    }

    /// A connection without a place is behind all others.
    fn number(&self, connection: ConnectionId) -> u64 {
        let ticket = self.tickets.get(&connection);
        ticket.map_or(self.next_number, |ticket| ticket.number)
    }

    pub(super) const fn used_bytes(&self) -> usize {
        self.unsent_bytes + self.reserved_bytes
    }

    pub(super) const fn reserve(&mut self, bytes: usize) {
        self.reserved_bytes += bytes;
    }

    pub(super) const fn release(&mut self, bytes: usize) {
        self.reserved_bytes -= bytes;
    }

    /// Ends a connection's turn with a large response.
    pub(super) fn admit(&mut self, connection: ConnectionId, bytes: usize) {
        self.passed_below = self.passed_below.max(self.number(connection));
        self.leave(connection);
        *self.unsent.entry(connection).or_default() += bytes;
        self.unsent_bytes += bytes;
    }

    /// Records that a response was kept small.
    pub(super) fn on_shrunk(&mut self, now: Instant) {
        Capacity::ResponseMemory.mark_full(self.planted);
        self.refused_at = Some(now);
    }

    /// Gives a place to a connection for which a small response is not enough, unless it has one.
    pub(super) fn join(&mut self, connection: ConnectionId, now: Instant) {
        self.on_shrunk(now);
        let ticket = self.tickets.entry(connection).or_insert_with(|| {
            self.next_number += 1;
            Ticket {
                number: self.next_number - 1,
                rejected: (now, now),
                large_batches: BTreeMap::new(),
            }
        });
        let (first, last) = ticket.rejected;
        let has_paused = last.plus_millis(PAUSE_MS) < now;
        ticket.rejected = (if has_paused { now } else { first }, now);
        self.long_waits
            .on_rejected(now, now.since(ticket.rejected.0));
    }

    /// Follows [`Self::join`].
    pub(super) fn add_large_batch(&mut self, connection: ConnectionId, slot: SlotId, at: Offset) {
        if let Some(ticket) = self.tickets.get_mut(&connection) {
            ticket.large_batches.insert(slot, at);
        }
    }

    pub(super) fn is_large_batch(
        &self,
        connection: ConnectionId,
        slot: SlotId,
        at: Offset,
    ) -> bool {
        let ticket = self.tickets.get(&connection);
        ticket.is_some_and(|ticket| ticket.large_batches.get(&slot) == Some(&at))
    }

    /// Follows [`Self::join`], if the request stays in the broker. [`Self::take_next`] returns it at its turn.
    pub(super) fn wait(&mut self, connection: ConnectionId, waiter: Waiter) {
        if let Some(ticket) = self.tickets.get(&connection) {
            self.waiting.insert(ticket.number, (connection, waiter));
        }
    }

    /// The connection keeps its place.
    #[inline]
    pub(super) fn stop_waiting(&mut self, connection: ConnectionId) {
        if !self.waiting.is_empty() {
            self.waiting.remove(&self.number(connection));
        }
    }

    /// Gives up a connection's place.
    pub(super) fn leave(&mut self, connection: ConnectionId) {
        if let Some(ticket) = self.tickets.remove(&connection) {
            self.waiting.remove(&ticket.number);
        }
    }

    /// Returns whether it is a waiting request's turn.
    #[inline]
    pub(super) fn has_next(&self) -> bool {
        !self.waiting.is_empty()
            && (self.waiting.keys().next()).is_some_and(|first| self.has_room_for(*first))
    }

    #[inline]
    pub(super) fn take_next(&mut self) -> Option<(ConnectionId, Waiter)> {
        self.has_next()
            .then(|| self.waiting.pop_first())?
            .map(|(_, next)| next)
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
        let is_scarce = !self.waiting.is_empty()
            || (self.refused_at).is_some_and(|at| now < at.plus_millis(SCARCE_MS));
        let has_stopped = |connection: &ConnectionId| {
            last_progress(*connection).is_some_and(|at| at.plus_millis(STALL_MS) <= now)
        };
        let holders = self.unsent.keys().copied().take_while(|_| is_scarce);
        holders.filter(has_stopped).collect()
    }

    /// Returns whether a client has lately waited long for its turn.
    pub(super) fn is_too_small(&mut self, now: Instant) -> bool {
        // A request that waits in the broker is not refused again.
        if let Some((connection, _)) = self.waiting.values().next() {
            (self.long_waits).on_rejected(now, now.since(self.tickets[connection].rejected.0));
        }
        self.long_waits.is_recent(now)
    }
}
