//! Decides which connections a driver may read while the memory for requests is scarce.
//!
//! Two things share that memory: the buffers of frames that are still arriving, and the Produce requests that the broker holds.
//! A driver calls [`Admission::may_read`] before each read, reports what changes either of them, and ends each turn with
//! [`Admission::take_woken`].
//!
//! Every wait ends:
//!
//! | a frame waits for | which ends because |
//! | --- | --- |
//! | Produce requests above `produce_bytes_kept()` | the broker responds, or frees their frames after 100 ms |
//! | Produce requests below it | it does not wait: it takes the overdraft |
//! | other partial frames | one of them has the overdraft, and passes it on when it is complete |
//! | a sender that has stopped | [`Admission::sweep`] names it, and the driver closes it |
//!
//! Responses from other nodes never wait, so clients cannot starve replication. The broker bounds their number and size.

#[cfg(test)]
mod tests;

use crate::{
    ids::ConnectionId,
    planted::{Planted, PlantedSet},
    sorted::{SortedMap, SortedSet},
};

/// A buffer up to this size is part of the fixed cost of a connection, so a frame that fits it never waits.
pub const SMALL_FRAME_BYTES: usize = 64 << 10;

/// Above the default request size of Kafka's clients.
const ORDINARY_FRAME_BYTES: usize = 2 << 20;

/// A sender is slow if this many sweeps bring less than a tenth of its frame.
const SLOW_SWEEPS: u8 = 3;

/// Returns how much of `limit` may stay with Produce requests that only wait for replicas. The broker frees their frames above it.
pub(crate) const fn produce_bytes_kept(limit: usize) -> usize {
    // Above the half at which the largest producers pause.
    limit / 8 * 5
}

/// Who sends a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// A peer that has not finished its login.
    Unauthenticated,
    /// A peer on a listener for clients.
    Client,
    /// A peer on a listener that other nodes use.
    Node,
}

/// A frame whose length is known, and which has not arrived in full.
#[derive(Clone, Copy, Debug)]
pub struct PartialFrame {
    /// The connection that carries it.
    pub connection: ConnectionId,
    /// Who sends it.
    pub sender: Sender,
    /// Whether it is a Produce request.
    pub is_produce: bool,
    /// Its size, with the length prefix.
    pub size: usize,
    /// The bytes that have arrived.
    pub received: usize,
}

/// How far a large frame had come when it last made enough progress.
#[derive(Clone, Copy, Debug)]
struct Progress {
    received: usize,
    sweeps_since: u8,
}

/// The memory for requests, and the connections that wait for it.
#[derive(Debug)]
pub struct Admission {
    limit: usize,
    /// With more in Produce requests, waiting is enough, because the broker will free them.
    produce_bytes_kept: usize,
    /// The buffers of all connections.
    buffered_bytes: usize,
    /// The buffers above [`SMALL_FRAME_BYTES`].
    large_buffers: SortedMap<ConnectionId, usize>,
    /// The sum of those that hold requests.
    large_request_bytes: usize,
    /// The broker's Produce requests as last reported.
    produce_bytes: usize,
    /// The one connection whose frame may exceed the limit.
    overdraft: Option<ConnectionId>,
    waiting: SortedSet<ConnectionId>,
    /// The waiting connections in order of arrival, which is the order in which they try again.
    queue: Vec<ConnectionId>,
    woken: Vec<ConnectionId>,
    progress: SortedMap<ConnectionId, Progress>,
}

impl Admission {
    /// Creates the admission of a node with `limit` bytes for requests.
    #[must_use]
    pub const fn new(limit: usize, planted: PlantedSet) -> Self {
        Self {
            limit,
            produce_bytes_kept: if planted.has(Planted::WAITS_FOR_KEPT_PRODUCES) {
                limit / 2
            } else {
                produce_bytes_kept(limit)
            },
            buffered_bytes: 0,
            large_buffers: SortedMap::new(),
            large_request_bytes: 0,
            produce_bytes: 0,
            overdraft: None,
            waiting: SortedSet::new(),
            queue: Vec::new(),
            woken: Vec::new(),
            progress: SortedMap::new(),
        }
    }

    /// Returns whether idle connections should give their buffers back.
    #[must_use]
    pub const fn is_scarce(&self) -> bool {
        self.buffered_bytes > self.limit / 2
    }

    /// Returns whether a request may get its whole buffer before its bytes have arrived, which saves copies.
    #[must_use]
    pub const fn may_preallocate(&self, size: usize) -> bool {
        size <= ORDINARY_FRAME_BYTES && !self.is_scarce()
    }

    /// Returns whether more of a frame may be read, into a buffer of up to twice the present size or, if
    /// [allowed](Self::may_preallocate), of the frame's size. If not, [`take_woken`](Self::take_woken) names the connection later.
    pub fn may_read(&mut self, frame: &PartialFrame) -> bool {
        let id = frame.connection;
        if frame.size <= SMALL_FRAME_BYTES
            || id.is_dialled()
            || frame.received < self.large_buffer(id)
            || self.overdraft == Some(id)
        {
            return true;
        }
        // Only producers wait for Produce requests: replication is what completes those.
        let produce_bytes = if frame.is_produce {
            self.produce_bytes
        } else {
            0
        };
        let overdrawn = self.overdraft.map_or(0, |id| self.large_buffer(id));
        let others = self.large_request_bytes - overdrawn - self.large_buffer(id) + produce_bytes;
        if others.saturating_add(self.next_buffer(frame)) <= self.share(frame) {
            return true;
        }
        // Partial frames free nothing by waiting for each other, so one at a time may exceed the limit.
        if self.overdraft.is_none()
            && produce_bytes <= self.produce_bytes_kept
            && frame.sender != Sender::Unauthenticated
        {
            self.overdraft = Some(id);
            return true;
        }
        if self.waiting.insert(id) {
            self.queue.push(id);
        }
        false
    }

    /// Returns the size of the buffer that a frame needs to go on.
    fn next_buffer(&self, frame: &PartialFrame) -> usize {
        if frame.size <= ORDINARY_FRAME_BYTES || frame.sender == Sender::Unauthenticated {
            return frame.size;
        }
        // The buffer doubles as bytes arrive, so a length prefix alone blocks no other connection.
        let present = self.large_buffer(frame.connection).max(SMALL_FRAME_BYTES);
        frame.size.min(2 * present)
    }

    /// Returns how far a frame may fill the memory.
    const fn share(&self, frame: &PartialFrame) -> usize {
        let limit = self.limit;
        match frame.sender {
            Sender::Unauthenticated => limit / 2,
            _ if frame.size > ORDINARY_FRAME_BYTES => limit - limit / 4,
            Sender::Node if !frame.is_produce => limit.saturating_add(limit / 4),
            Sender::Node | Sender::Client => limit,
        }
    }

    fn large_buffer(&self, id: ConnectionId) -> usize {
        self.large_buffers.get(&id).copied().unwrap_or(0)
    }

    /// Records a connection's new buffer size, which is 0 once it is closed.
    #[inline]
    pub fn on_resized(&mut self, id: ConnectionId, before: usize, after: usize) {
        self.buffered_bytes = self.buffered_bytes + after - before;
        if before != after && before.max(after) > SMALL_FRAME_BYTES {
            self.on_large_resized(id, before, after);
        }
    }

    fn on_large_resized(&mut self, id: ConnectionId, before: usize, after: usize) {
        let large = |bytes| if bytes > SMALL_FRAME_BYTES { bytes } else { 0 };
        let known = match large(after) {
            0 => self.large_buffers.remove(&id),
            _ => self.large_buffers.insert(id, after),
        };
        assert_eq!(known.unwrap_or(0), large(before), "a resize was missed");
        if !id.is_dialled() {
            self.large_request_bytes = self.large_request_bytes + large(after) - large(before);
        }
        if after < before {
            self.wake_all();
        }
    }

    /// Records that a connection's frame is complete, or that the connection is closed.
    #[inline]
    pub fn on_frame_ended(&mut self, id: ConnectionId) {
        if !self.progress.is_empty() {
            self.progress.remove(&id);
        }
        if self.overdraft == Some(id) {
            self.overdraft = None;
            self.wake_all();
        }
        // Otherwise a closed connection would count as contention.
        if !self.waiting.is_empty() && self.waiting.remove(&id) {
            self.queue.retain(|other| *other != id);
        }
    }

    /// Records the size of the Produce requests that the node holds.
    #[inline]
    pub fn on_produce_bytes(&mut self, bytes: usize) {
        if bytes < std::mem::replace(&mut self.produce_bytes, bytes) && !self.queue.is_empty() {
            self.wake_all();
        }
    }

    fn wake_all(&mut self) {
        self.waiting.clear();
        self.woken.append(&mut self.queue);
    }

    /// Takes the connections that should try to read again.
    #[inline]
    pub fn take_woken(&mut self) -> Option<Vec<ConnectionId>> {
        (!self.woken.is_empty()).then(|| std::mem::take(&mut self.woken))
    }

    /// Returns the slow senders whose memory others wait for. The driver calls this once a second and closes them.
    ///
    /// `frames` leaves out the connections that the driver does not read for its own reasons, because those cannot send.
    pub fn sweep(&mut self, frames: &[PartialFrame]) -> Vec<ConnectionId> {
        let earlier = std::mem::take(&mut self.progress);
        let mut slow = Vec::new();
        for frame in frames {
            let id = frame.connection;
            if frame.size <= SMALL_FRAME_BYTES || id.is_dialled() || self.waiting.contains(&id) {
                continue;
            }
            let mut progress = match earlier.get(&id) {
                Some(last) if frame.received < last.received + frame.size / 10 => *last,
                _ => Progress {
                    received: frame.received,
                    sweeps_since: 0,
                },
            };
            progress.sweeps_since = progress.sweeps_since.saturating_add(1);
            self.progress.insert(id, progress);
            if progress.sweeps_since > SLOW_SWEEPS && self.blocks_others(id) {
                slow.push(id);
            }
        }
        slow
    }

    fn blocks_others(&self, id: ConnectionId) -> bool {
        // With less in partial frames, the others wait for Produce requests.
        let are_buffers_the_cause = self.large_request_bytes > self.limit / 4;
        let is_holder = are_buffers_the_cause && self.large_buffers.contains_key(&id);
        !self.waiting.is_empty() && (is_holder || self.overdraft == Some(id))
    }

    /// Returns the connections to a cluster link's source that the driver must close, because their responses exceed the limit.
    ///
    /// A link requests little from each source broker, but must accept a large batch from any. The largest response may go on.
    #[must_use]
    pub fn oversized_responses(&self, is_source: fn(ConnectionId) -> bool) -> Vec<ConnectionId> {
        let mut smallest_first = SortedSet::new();
        for (id, bytes) in self.large_buffers.iter().filter(|(id, _)| is_source(**id)) {
            smallest_first.insert((*bytes, *id));
        }
        smallest_first.pop_last();
        let (mut total, mut oversized) = (0, Vec::new());
        for (bytes, id) in smallest_first {
            total += bytes;
            if total > self.limit {
                oversized.push(id);
            }
        }
        oversized
    }
}
