//! Decides which connections a driver may read while the memory for requests is scarce.
//!
//! Two things share that memory: the frames that are still arriving, and the Produce requests that the broker holds. A driver
//! calls [`Admission::may_read`] before each read, reports what changes either of them, and ends each turn with
//! [`Admission::take_woken`].
//!
//! A frame is read once memory is reserved for it. Frames of one kind get their reservations in order of arrival, and only a frame
//! that has got one is woken. Every wait ends, because the oldest frame's does:
//!
//! | the oldest frame waits for | which ends because |
//! | --- | --- |
//! | Produce requests above `produce_bytes_kept()` | no later one is admitted, and the broker responds or frees them after 100 ms |
//! | Produce requests below it, or other partial frames | it does not wait: it takes the overdraft |
//! | the overdraft | its holder passes it on when its frame is complete |
//! | a slow sender | [`Admission::sweep`] takes back the reservation beyond its buffer, and the frame still ends |
//! | a sender that has stopped | [`Admission::sweep`] names it, and the driver closes it |
//!
//! Responses from other nodes never wait, so clients cannot starve replication. The broker bounds their number and size.

mod progress;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::progress::{MOVING_BYTES, Milestone, Progress};
use crate::{
    ids::ConnectionId,
    planted::{Planted, PlantedSet},
};

/// A buffer up to this size is part of the fixed cost of a connection, so a frame that fits it never waits for other frames. A
/// Produce request of this size waits only for those that the broker holds, and only if the driver asks, which it should do while
/// memory [is scarce](Admission::is_scarce).
pub const SMALL_FRAME_BYTES: usize = 64 << 10;

/// Above the default request size of Kafka's clients.
const ORDINARY_FRAME_BYTES: usize = 2 << 20;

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

impl PartialFrame {
    const fn kind(&self) -> Kind {
        match self.sender {
            _ if self.size <= SMALL_FRAME_BYTES => Kind::Small,
            Sender::Unauthenticated => Kind::Login,
            _ if self.size > ORDINARY_FRAME_BYTES => Kind::Huge,
            Sender::Node if !self.is_produce => Kind::BetweenNodes,
            Sender::Node | Sender::Client => Kind::Ordinary,
        }
    }

    /// Frames that wait for different things have different queues, so that none waits behind one that needs more.
    const fn queue(&self) -> usize {
        2 * self.kind() as usize + self.is_produce as usize
    }
}

/// Decides how far a frame may fill the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Small,
    Login,
    Huge,
    Ordinary,
    BetweenNodes,
}

const QUEUES: usize = 2 * (Kind::BetweenNodes as usize + 1);

/// A connection with a large buffer, or with a frame that has asked for memory.
#[derive(Clone, Copy, Debug, Default)]
struct Holder {
    /// The size of its buffer, if that is above [`SMALL_FRAME_BYTES`].
    buffer: usize,
    /// The size to which its buffer may grow.
    reserved: usize,
    /// The size of a small frame that was admitted.
    small: usize,
    /// Its frame's number in the order of arrival. A frame that waits again keeps its place.
    ticket: Option<u64>,
    /// The queue in which its frame waits.
    queue: Option<usize>,
}

impl Holder {
    fn bytes(&self) -> usize {
        self.buffer.max(self.reserved)
    }
}

/// A frame in a queue.
#[derive(Clone, Copy, Debug)]
struct Waiter {
    frame: PartialFrame,
    /// The number of sweeps before its wait.
    since: u64,
}

/// The memory for requests, and the connections that wait for it.
#[derive(Debug)]
pub struct Admission {
    limit: usize,
    /// With more in Produce requests, waiting is enough, because the broker will free them.
    produce_bytes_kept: usize,
    /// The buffers of all connections.
    buffered_bytes: usize,
    holders: BTreeMap<ConnectionId, Holder>,
    /// The sum of the holders that receive requests.
    held_bytes: usize,
    /// The sum of the small frames that were admitted.
    small_bytes: usize,
    /// The broker's Produce requests as last reported.
    produce_bytes: usize,
    /// The one connection whose frame may exceed the limit.
    overdraft: Option<ConnectionId>,
    /// The waiting frames, by ticket.
    queues: [BTreeMap<u64, Waiter>; QUEUES],
    waiting: usize,
    next_ticket: u64,
    /// Something was freed since the queues were last served.
    is_freed: bool,
    woken: Vec<ConnectionId>,
    progress: BTreeMap<ConnectionId, Progress>,
    sweeps: u64,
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
            holders: BTreeMap::new(),
            held_bytes: 0,
            small_bytes: 0,
            produce_bytes: 0,
            overdraft: None,
            queues: [const { BTreeMap::new() }; QUEUES],
            waiting: 0,
            next_ticket: 0,
            is_freed: false,
            woken: Vec::new(),
            progress: BTreeMap::new(),
            sweeps: 0,
        }
    }

    /// Returns whether connections should keep as little in their buffers as they can.
    #[must_use]
    pub const fn is_scarce(&self) -> bool {
        self.buffered_bytes + self.produce_bytes > self.limit / 2 || self.waiting > 0
    }

    /// Returns whether a request may get its whole buffer before its bytes have arrived, which saves copies.
    #[must_use]
    pub const fn may_preallocate(&self, size: usize) -> bool {
        size <= ORDINARY_FRAME_BYTES && self.buffered_bytes <= self.limit / 2
    }

    /// Returns for how many sweeps the frame with the longest wait has waited, among the first of each queue.
    #[must_use]
    pub fn waited_sweeps(&self) -> u64 {
        let waits = self.first_waiters().map(|(_, it)| self.sweeps - it.since);
        waits.max().unwrap_or(0)
    }

    /// Returns whether more of a frame may be read, into a buffer of up to twice the present size or, if
    /// [allowed](Self::may_preallocate), of the frame's size. If not, [`take_woken`](Self::take_woken) names the connection later.
    pub fn may_read(&mut self, frame: &PartialFrame) -> bool {
        let id = frame.connection;
        // The broker holds no Produce request of a peer without a login, so that gets no place among the producers.
        let is_producer = frame.is_produce && frame.sender != Sender::Unauthenticated;
        let is_exempt = frame.kind() == Kind::Small && !is_producer;
        if is_exempt || id.is_dialled() || self.has_room(frame) {
            return true;
        }
        let holder = self.holders.entry(id).or_default();
        if holder.queue.is_none() {
            self.next_ticket += 1;
            let ticket = *holder.ticket.get_or_insert(self.next_ticket);
            holder.queue = Some(frame.queue());
            let (frame, since) = (*frame, self.sweeps);
            self.queues[frame.queue()].insert(ticket, Waiter { frame, since });
            self.waiting += 1;
        }
        self.serve();
        self.woken.retain(|other| *other != id);
        self.has_room(frame)
    }

    fn has_room(&self, frame: &PartialFrame) -> bool {
        let holder = self.holder(frame.connection);
        let bytes = match frame.kind() {
            Kind::Small => holder.small,
            _ => holder.bytes(),
        };
        frame.received < bytes || frame.size <= bytes || self.overdraft == Some(frame.connection)
    }

    /// Reserves memory for the waiting frames whose turn has come.
    fn serve(&mut self) {
        self.is_freed = false;
        while let Some(frame) = self.next_in_turn() {
            let (id, reserved) = (frame.connection, self.reservation(&frame));
            if !self.fits(&frame) {
                self.overdraft = Some(id);
            }
            self.leave_queue(id);
            self.change(id, |holder| match frame.kind() {
                Kind::Small => holder.small = reserved,
                _ => holder.reserved = reserved,
            });
            self.woken.push(id);
        }
    }

    fn next_in_turn(&self) -> Option<PartialFrame> {
        let oldest = self.oldest(|frame| !matches!(frame.kind(), Kind::Login | Kind::Small));
        let Some(oldest) = oldest.filter(|_| self.overdraft.is_none()) else {
            return self.oldest(|frame| self.fits(frame));
        };
        if let Some(first) = self.oldest(|frame| frame.kind() != Kind::Login)
            && first.kind() == Kind::Small
        {
            // It would otherwise wait behind every later frame that takes the overdraft.
            let is_ready = |frame: &PartialFrame| frame.kind() == Kind::Small || !frame.is_produce;
            return self.oldest(|frame| is_ready(frame) && self.fits(frame));
        }
        // Partial frames free nothing by waiting for each other, so one at a time may exceed the limit.
        if self.produce_bytes_before(&oldest) <= self.produce_bytes_kept || self.fits(&oldest) {
            return Some(oldest);
        }
        // Later Produce requests would take the place of those that the oldest waits for.
        self.oldest(|frame| !frame.is_produce && self.fits(frame))
    }

    fn oldest(&self, is_wanted: impl Fn(&PartialFrame) -> bool) -> Option<PartialFrame> {
        let wanted = self.first_waiters().filter(|(_, it)| is_wanted(&it.frame));
        let (_, oldest) = wanted.min_by_key(|(ticket, _)| **ticket)?;
        Some(oldest.frame)
    }

    fn first_waiters(&self) -> impl Iterator<Item = (&u64, &Waiter)> {
        self.queues.iter().filter_map(BTreeMap::first_key_value)
    }

    fn fits(&self, frame: &PartialFrame) -> bool {
        if frame.kind() == Kind::Small {
            let is_alone = self.small_bytes == 0 && self.produce_bytes <= self.produce_bytes_kept;
            let bytes = self.produce_bytes + self.small_bytes + frame.size;
            return is_alone || bytes <= self.share(Kind::Small);
        }
        let overdrawn = self.overdraft.map_or(0, |id| self.holder(id).bytes());
        let others = self.held_bytes - overdrawn - self.holder(frame.connection).bytes();
        let others = others + self.produce_bytes_before(frame);
        others.saturating_add(self.reservation(frame)) <= self.share(frame.kind())
    }

    /// Only producers wait for Produce requests: replication is what completes those.
    const fn produce_bytes_before(&self, frame: &PartialFrame) -> usize {
        if frame.is_produce {
            self.produce_bytes
        } else {
            0
        }
    }

    /// Returns the memory that a frame needs to go on. That is all of it where possible, because frames that stop halfway can only
    /// end one at a time.
    fn reservation(&self, frame: &PartialFrame) -> usize {
        let present = self.holder(frame.connection).buffer.max(frame.received);
        if frame.kind() == Kind::Huge && present < ORDINARY_FRAME_BYTES {
            // So a length prefix alone blocks no other connection.
            return frame.size.min(2 * present.max(SMALL_FRAME_BYTES));
        }
        frame.size
    }

    const fn share(&self, kind: Kind) -> usize {
        let limit = self.limit;
        match kind {
            Kind::Login => limit / 2,
            Kind::Huge => limit - limit / 4,
            Kind::Small | Kind::Ordinary => limit,
            Kind::BetweenNodes => limit.saturating_add(limit / 4),
        }
    }

    fn holder(&self, id: ConnectionId) -> Holder {
        self.holders.get(&id).copied().unwrap_or_default()
    }

    fn change(&mut self, id: ConnectionId, change: impl FnOnce(&mut Holder)) {
        let holder = self.holders.entry(id).or_default();
        let (before, small_before) = (holder.bytes(), holder.small);
        change(holder);
        let after = holder.bytes();
        self.small_bytes = self.small_bytes + holder.small - small_before;
        self.is_freed |= holder.small < small_before;
        if after == 0 && holder.ticket.is_none() {
            self.holders.remove(&id);
        }
        if !id.is_dialled() {
            self.held_bytes = self.held_bytes + after - before;
            self.is_freed |= after < before;
        }
    }

    fn leave_queue(&mut self, id: ConnectionId) {
        if let Some(holder) = self.holders.get_mut(&id)
            && let (Some(queue), Some(ticket)) = (holder.queue.take(), holder.ticket)
        {
            self.queues[queue].remove(&ticket);
            self.waiting -= 1;
        }
    }

    /// Records a connection's new buffer size, which is 0 once it is closed. A smaller buffer also ends its reservation.
    #[inline]
    pub fn on_resized(&mut self, id: ConnectionId, before: usize, after: usize) {
        self.buffered_bytes = self.buffered_bytes + after - before;
        if before != after && before.max(after) > SMALL_FRAME_BYTES {
            self.on_large_resized(id, before, after);
        }
    }

    fn on_large_resized(&mut self, id: ConnectionId, before: usize, after: usize) {
        let large = |bytes| if bytes > SMALL_FRAME_BYTES { bytes } else { 0 };
        self.change(id, |holder| {
            assert_eq!(holder.buffer, large(before), "a resize was missed");
            holder.buffer = large(after);
            if after < before {
                holder.reserved = 0;
            }
        });
    }

    /// Records that a connection's frame is complete, or that the connection is closed.
    ///
    /// A driver also calls this for a woken connection that it does not read for now, which passes the turn on.
    #[inline]
    pub fn on_frame_ended(&mut self, id: ConnectionId) {
        if !self.holders.is_empty() {
            self.end_frame(id);
        }
    }

    fn end_frame(&mut self, id: ConnectionId) {
        self.progress.remove(&id);
        self.overdraft.take_if(|holder| *holder == id);
        self.leave_queue(id);
        self.change(id, |holder| {
            (holder.reserved, holder.small, holder.ticket) = (0, 0, None);
        });
        self.is_freed = true;
    }

    /// Records the size of the Produce requests that the node holds.
    #[inline]
    pub fn on_produce_bytes(&mut self, bytes: usize) {
        self.is_freed |= bytes < std::mem::replace(&mut self.produce_bytes, bytes);
    }

    /// Takes the connections for which memory is now reserved.
    #[inline]
    pub fn take_woken(&mut self) -> Option<Vec<ConnectionId>> {
        if self.waiting > 0 && self.is_freed {
            self.serve();
        }
        (!self.woken.is_empty()).then(|| std::mem::take(&mut self.woken))
    }

    /// Returns the senders that have stopped, and whose memory others wait for. The driver calls this once a second and closes them.
    ///
    /// `frames` leaves out the connections that the driver does not read for its own reasons, because those cannot send.
    pub fn sweep(&mut self, frames: &[PartialFrame]) -> Vec<ConnectionId> {
        self.sweeps += 1;
        let earlier = std::mem::take(&mut self.progress);
        let (mut fast, mut stopped) = (BTreeSet::new(), Vec::new());
        for frame in frames {
            let (id, received) = (frame.connection, frame.received);
            let is_waiting = self.holder(id).queue.is_some();
            if frame.size <= SMALL_FRAME_BYTES || id.is_dialled() || is_waiting {
                continue;
            }
            let start = Milestone {
                received,
                sweeps_since: 0,
            };
            let mut progress = earlier.get(&id).copied().unwrap_or(Progress {
                fast: start,
                moving: start,
            });
            if !progress.fast.is_missed(received, frame.size / 10) {
                fast.insert(id);
            }
            if progress.moving.is_missed(received, MOVING_BYTES) && self.blocks_others(id) {
                stopped.push(id);
            }
            self.progress.insert(id, progress);
        }
        if self.waiting > 0 {
            self.end_reservations_except(&fast);
        }
        stopped
    }

    fn blocks_others(&self, id: ConnectionId) -> bool {
        // With less in partial frames, the others wait for Produce requests.
        let is_holder = self.held_bytes > self.limit / 4 && self.holder(id).buffer > 0;
        self.waiting > 0 && (is_holder || self.overdraft == Some(id))
    }

    /// Leaves each other frame only its buffer. Once that is full, the frame asks again, ahead of all that arrived after it.
    fn end_reservations_except(&mut self, fast: &BTreeSet<ConnectionId>) {
        let others = self.holders.iter();
        let others = others.filter(|(id, it)| it.reserved + it.small > 0 && !fast.contains(*id));
        for id in Vec::from_iter(others.map(|(id, _)| *id)) {
            self.change(id, |holder| (holder.reserved, holder.small) = (0, 0));
        }
        if let Some(id) = self.overdraft.filter(|id| !fast.contains(id))
            && (self.holder(id).buffer == 0 || self.held_bytes <= self.share(Kind::Huge))
        {
            (self.overdraft, self.is_freed) = (None, true);
        }
    }

    /// Returns the connections to a cluster link's source that the driver must close, because their responses exceed the limit.
    ///
    /// A link requests little from each source broker, but must accept a large batch from any. The largest response may go on.
    #[must_use]
    pub fn oversized_responses(&self, is_source: fn(ConnectionId) -> bool) -> Vec<ConnectionId> {
        let mut smallest_first = BTreeSet::new();
        for (id, holder) in self.holders.iter().filter(|(id, _)| is_source(**id)) {
            smallest_first.insert((holder.buffer, *id));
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
