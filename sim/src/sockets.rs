//! The sockets of a simulated broker, which it treats as a node does.
//!
//! A large frame stays in its receive buffer until the core's admission lets the broker read it. Once a second, the broker closes
//! the senders and readers that the core names as stalled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use seedlog_core::{
    admission::{Admission, PartialFrame, SMALL_FRAME_BYTES, Sender},
    broker::{Broker, BrokerConfig, Call, Effect},
    capacity::Capacity,
    config::{MemoryBudget, StaticConfig},
    ids::ConnectionId,
    planted::PlantedSet,
    protocol::{ApiKey, FRAME_PREFIX_BYTES},
    time::{Instant, Now},
};

use crate::node::FramePart;

const SWEEP_MS: u64 = 1_000;

#[derive(Debug)]
pub(crate) struct Sockets {
    admission: Admission,
    planted: PlantedSet,
    unread: BTreeMap<ConnectionId, Unread>,
    /// The connections that the broker has paused.
    paused: BTreeSet<ConnectionId>,
    /// The connections to try next.
    readable: VecDeque<ConnectionId>,
    /// When each connection with a large unsent response last took bytes.
    last_progress: BTreeMap<ConnectionId, Instant>,
    sweep_at: Option<Instant>,
}

/// A frame that is incomplete or waits for memory, and what arrived behind it.
#[derive(Debug, Default)]
struct Unread {
    calls: VecDeque<Call>,
    /// The incomplete frame behind `calls`.
    arriving: Option<FramePart>,
    /// The size of the first frame's buffer, and how much of it is filled.
    buffer: usize,
    received: usize,
}

impl Sockets {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        // With invalid settings, the broker stops before it reads.
        let settings = StaticConfig::new(config.properties.clone()).unwrap_or_default();
        let (limit, planted) = (MemoryBudget::request_limit(&settings), config.planted);
        Self {
            admission: Admission::new(Capacity::RequestMemory.size_within(planted, limit), planted),
            planted,
            unread: BTreeMap::new(),
            paused: BTreeSet::new(),
            readable: VecDeque::new(),
            last_progress: BTreeMap::new(),
            sweep_at: None,
        }
    }

    /// Returns the call if the broker may have it now. Otherwise [`Self::poll_call`] returns it later.
    pub(crate) fn receive(&mut self, call: Call, produce_bytes: usize) -> Option<Call> {
        if let Call::Sent { connection } | Call::Closed { connection } = &call {
            self.last_progress.remove(connection);
        }
        let (connection, size) = match &call {
            Call::Frame { connection, bytes } => (*connection, size(bytes)),
            Call::Closed { connection } => (*connection, 0),
            _ => return Some(call),
        };
        if matches!(call, Call::Closed { .. }) && self.paused.remove(&connection) {
            self.readable.push_back(connection);
        }
        if let Some(unread) = self.unread.get_mut(&connection) {
            let arriving = unread.arriving.take();
            if !unread.calls.is_empty() {
                unread.calls.push_back(call);
                return None;
            }
            // The parts so far were those of a frame that was lost.
            if arriving.is_none_or(|it| it.size != size) {
                self.forget_unread(connection);
            }
        }
        if size <= SMALL_FRAME_BYTES {
            return Some(call);
        }
        let unread = self.unread.entry(connection).or_default();
        unread.calls.push_back(call);
        self.admission.on_produce_bytes(produce_bytes);
        self.read(connection)
    }

    /// Takes more of an incomplete frame. [`Self::poll_call`] reads it.
    pub(crate) fn on_part(&mut self, now: Instant, part: FramePart) {
        let unread = self.unread.entry(part.connection).or_default();
        if unread.arriving.is_none_or(|it| it.size == part.size) {
            unread.arriving = Some(part);
            self.readable.push_back(part.connection);
            self.sweep_soon(now);
        }
    }

    pub(crate) fn on_send_progress(&mut self, now: Instant, connection: ConnectionId) {
        if let Some(last) = self.last_progress.get_mut(&connection) {
            *last = now;
        }
    }

    /// Takes a call that no longer has to wait.
    pub(crate) fn poll_call(&mut self, produce_bytes: usize) -> Option<Call> {
        self.admission.on_produce_bytes(produce_bytes);
        loop {
            if let Some(woken) = self.admission.take_woken() {
                self.readable.extend(woken);
            }
            let connection = self.readable.pop_front()?;
            if self.paused.contains(&connection) {
                // Its turn passes to the next frame.
                self.admission.on_frame_ended(connection);
            } else if let Some(call) = self.read(connection) {
                return Some(call);
            }
        }
    }

    pub(crate) fn on_effect(&mut self, now: Instant, effect: &Effect) {
        match effect {
            Effect::Send { connection, frame } if frame.memory() >= SMALL_FRAME_BYTES / 2 => {
                self.last_progress.entry(*connection).or_insert(now);
                self.sweep_soon(now);
            }
            // No response reaches a closed connection, so nothing would end its pause.
            Effect::PauseReading { connection } if !self.is_closed(*connection) => {
                self.paused.insert(*connection);
            }
            Effect::ResumeReading { connection } => {
                self.paused.remove(connection);
                self.readable.push_back(*connection);
            }
            Effect::Close { connection } => {
                self.paused.remove(connection);
                self.last_progress.remove(connection);
                self.forget_unread(*connection);
            }
            _ => {}
        }
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.sweep_at
    }

    /// Returns the connections to close, if a sweep is due.
    pub(crate) fn sweep(&mut self, time: Now, broker: &mut Broker) -> Vec<ConnectionId> {
        let now = time.instant;
        if self.sweep_at.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        if !self.unread.is_empty() || !self.last_progress.is_empty() {
            self.sweep_soon(now);
        }

        let incomplete = self.unread.iter().filter_map(|(connection, unread)| {
            let is_read = unread.calls.is_empty() && !self.paused.contains(connection);
            let part = unread.arriving.filter(|_| is_read)?;
            Some(partial_frame(part, unread.received))
        });
        let mut stalled = self.admission.sweep(&Vec::from_iter(incomplete));
        let seconds = self.admission.waited_sweeps();
        broker.call(time, Call::RequestsWaited { seconds });
        let last_progress = |connection| self.last_progress.get(&connection).copied();
        stalled.extend(broker.stalled_readers(now, &last_progress));
        stalled.sort_unstable();
        stalled.dedup();
        stalled
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.unread.values().map(|unread| unread.buffer).sum()
    }

    fn sweep_soon(&mut self, now: Instant) {
        self.sweep_at
            .get_or_insert_with(|| now.plus_millis(SWEEP_MS));
    }

    fn forget_unread(&mut self, connection: ConnectionId) {
        if let Some(unread) = self.unread.remove(&connection) {
            self.admission.on_resized(connection, unread.buffer, 0);
            self.admission.on_frame_ended(connection);
        }
    }

    fn is_closed(&self, connection: ConnectionId) -> bool {
        let last = self.unread.get(&connection).and_then(|it| it.calls.back());
        matches!(last, Some(Call::Closed { .. }))
    }

    /// Reads what has arrived of a connection's first frame, and returns the first call once that is complete.
    fn read(&mut self, connection: ConnectionId) -> Option<Call> {
        let unread = self.unread.get_mut(&connection)?;
        let part = match unread.calls.front() {
            Some(Call::Frame { bytes, .. }) => Some(FramePart {
                connection,
                is_produce: bytes.starts_with(&ApiKey::Produce.key().to_be_bytes()),
                size: size(bytes),
                arrived: size(bytes),
            }),
            Some(_) => None,
            None => unread.arriving,
        };
        if let Some(part) = part {
            if !unread.fill_buffer(&mut self.admission, part) {
                Capacity::RequestMemory.mark_full(self.planted);
                return None;
            }
            if part.arrived < part.size {
                return None;
            }
            self.admission.on_resized(connection, unread.buffer, 0);
            self.admission.on_frame_ended(connection);
            (unread.buffer, unread.received) = (0, 0);
        }

        let call = unread.calls.pop_front();
        if unread.calls.is_empty() && unread.arriving.is_none() {
            self.unread.remove(&connection);
        } else {
            self.readable.push_back(connection);
        }
        call
    }
}

impl Unread {
    /// Reads as a node does, into a buffer that is whole or doubles. Returns false if the memory runs out first.
    fn fill_buffer(&mut self, admission: &mut Admission, part: FramePart) -> bool {
        while self.received < part.arrived {
            if !admission.may_read(&partial_frame(part, self.received)) {
                return false;
            }
            if self.received == self.buffer {
                let grown = match admission.may_preallocate(part.size) {
                    true => part.size,
                    false => part.size.min(2 * self.buffer.max(SMALL_FRAME_BYTES)),
                };
                admission.on_resized(part.connection, self.buffer, grown);
                self.buffer = grown;
            }
            self.received = part.arrived.min(self.buffer);
        }
        true
    }
}

const fn partial_frame(part: FramePart, received: usize) -> PartialFrame {
    PartialFrame {
        connection: part.connection,
        sender: Sender::Client,
        is_produce: part.is_produce,
        size: part.size,
        received,
    }
}

const fn size(frame: &Bytes) -> usize {
    frame.len() + FRAME_PREFIX_BYTES
}
