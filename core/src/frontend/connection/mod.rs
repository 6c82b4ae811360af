//! Orders the requests and responses of each connection, and bounds their memory.
//!
//! Kafka executes one request of a connection at a time. Here a Produce may also start while earlier Produces wait for storage or
//! replicas. Any other request waits until the connection is idle, so a Fetch sees all earlier writes. A request that waits for
//! logs to open blocks its connection: it has not appended yet, so later requests would overtake it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, Ipv4Addr},
};

use bytes::Bytes;

mod closing;
mod memory;
mod produces;
mod repeats;
mod restrictions;
mod shares;
mod state;

use self::{
    memory::{Class, PinnedMemory},
    produces::ProduceMemory,
    repeats::Repeat,
    state::{Connection, InFlight, Stream},
};
use super::{RequestFrame, authentication::Session, usage::Client};
use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    effect::Effect,
    ids::{ConnectionId, NodeId},
    planted::{Planted, PlantedSet},
    request::RequestToken,
    storage::Frame,
    time::Instant,
};

/// The limits on the memory of pending requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// The bytes of pending requests at which reading from a connection pauses.
    pub connection_bytes: usize,
    /// The bytes of pending Produce requests, over all connections, at which reading pauses from the producers with the most.
    pub total_bytes: usize,
    /// The number of pending requests at which reading from a connection pauses.
    pub connection_frames: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            connection_bytes: Capacity::ConnectionBytes.default_size(),
            total_bytes: Capacity::RequestMemory.default_size() / 2,
            connection_frames: Capacity::ConnectionFrames.default_size(),
        }
    }
}

/// The threshold for a large response. The limit on pending requests per connection bounds the memory of smaller ones.
pub(super) const LARGE_BYTES: usize = 64 * 1024;

/// Produce has API key 0.
fn is_produce(frame: &Bytes) -> bool {
    matches!(frame[..], [0, 0, ..])
}

/// All connections of a broker.
#[derive(Debug)]
pub(crate) struct Connections {
    connections: BTreeMap<ConnectionId, Connection>,
    /// The connections that are paused for the total of all producers.
    crowded: BTreeSet<ConnectionId>,
    /// The one connection of each broker that uses the followers' share.
    followers: BTreeMap<NodeId, ConnectionId>,
    muted: BTreeSet<(Instant, ConnectionId)>,
    /// Connections with a large response that has not reached the socket.
    backpressured: BTreeSet<ConnectionId>,
    budget: Budget,
    /// Produce bytes that a connection may have beyond its budget. They share an fsync, which is paid per partition.
    produce_allowance: usize,
    produces: ProduceMemory,
    memory: PinnedMemory,
    planted: PlantedSet,
}

impl Connections {
    /// Creates an empty connection table.
    #[must_use]
    pub(crate) const fn new(budget: Budget) -> Self {
        let connections = BTreeMap::new();
        Self {
            connections,
            crowded: BTreeSet::new(),
            followers: BTreeMap::new(),
            muted: BTreeSet::new(),
            backpressured: BTreeSet::new(),
            budget,
            produce_allowance: 0,
            produces: ProduceMemory::new(budget.total_bytes),
            memory: PinnedMemory::new(MemoryBudget::DEFAULT.responses()),
            planted: PlantedSet::NONE,
        }
    }

    pub(super) fn within(memory: MemoryBudget, planted: PlantedSet) -> Self {
        let budget = Budget {
            connection_bytes: Capacity::ConnectionBytes.size(planted),
            // Reading pauses at half of the share, which leaves room for the frames that are arriving.
            total_bytes: Capacity::RequestMemory.size_within(planted, memory.requests()) / 2,
            connection_frames: Capacity::ConnectionFrames.size(planted),
        };
        let responses = Capacity::ResponseMemory.size_within(planted, memory.responses());
        let mut connections = Self {
            memory: PinnedMemory::new(responses),
            produce_allowance: budget.total_bytes / 4,
            planted,
            ..Self::new(budget)
        };
        connections.produces.pauses_all = planted.has(Planted::ALL_PRODUCERS_PAUSE);
        connections
    }

    /// Registers an accepted connection.
    pub(crate) fn on_connected(&mut self, connection: ConnectionId, listener: u16, peer: IpAddr) {
        let state = Connection::new(listener, peer);
        self.connections.insert(connection, state);
    }

    /// Records that all responses so far have reached the socket; returns whether that unblocks the next request.
    pub(crate) fn on_sent(&mut self, connection: ConnectionId) -> bool {
        if let Some(state) = self.connections.get_mut(&connection) {
            state.unsent_bytes = 0;
            state.account(connection, &mut self.memory, &mut self.produces);
        }
        self.backpressured.remove(&connection)
    }

    /// Blocks or unblocks the requests queued behind this one.
    pub(crate) fn hold(&mut self, token: RequestToken, is_held: bool) {
        let state = self.connections.get_mut(&token.connection);
        let mut requests = state.into_iter().flat_map(|state| &mut state.in_flight);
        if let Some(request) = requests.find(|request| request.seq == token.seq) {
            request.is_held = is_held;
        }
    }

    /// Queues a request frame for [`Self::dequeue`].
    pub(crate) fn enqueue(
        &mut self,
        connection: ConnectionId,
        frame: RequestFrame,
        outputs: &mut VecDeque<Effect>,
    ) {
        let Some(state) = self.connections.get_mut(&connection) else {
            return;
        };
        if state.closing {
            return;
        }

        state.bytes += frame.bytes.len();
        let is_produce = is_produce(&frame.bytes);
        if is_produce {
            state.produces.bytes += frame.bytes.len();
        }
        state.backlog.push_back(frame);
        state.account(connection, &mut self.memory, &mut self.produces);

        // The frame is kept even beyond a budget: the driver has read it already. A pause stops the next ones.
        let is_crowded = is_produce && self.produces.must_pause(state.counted);
        if is_crowded {
            self.crowded.insert(connection);
        }
        let exceeded = is_crowded
            .then_some(Capacity::RequestMemory)
            .or_else(|| state.exceeded(&self.budget, self.produce_allowance));
        if let Some(capacity) = exceeded {
            capacity.mark_full(self.planted);
            self.pause(connection, outputs);
        }
    }

    /// Takes a connection's next request, if it may start now. Only a Produce may start behind a large unsent response: otherwise
    /// a client that does not read could pile up such responses in memory.
    pub(crate) fn dequeue(
        &mut self,
        connection: ConnectionId,
    ) -> Option<(RequestToken, RequestFrame)> {
        let state = self.connections.get_mut(&connection)?;
        let next = &state.backlog.front()?.bytes;
        let is_held_up = !is_produce(next)
            && (self.backpressured.contains(&connection)
                || matches!(state.repeat, Repeat::Waiting));
        if state.closing || is_held_up || state.waits_for_quota(next) || !state.may_start(next) {
            return None;
        }

        let frame = state.backlog.pop_front()?;
        state.next_seq += 1;
        let seq = state.next_seq;
        let produce = is_produce(&frame.bytes);
        if !produce {
            state.repeat.on_start(&frame.bytes);
        }
        state.in_flight.push_back(InFlight {
            seq,
            produce,
            is_held: false,
            is_freed: false,
            bytes: frame.bytes.len(),
            response: None,
            amendments: restrictions::Amendments::default(),
        });
        Some((RequestToken { connection, seq }, frame))
    }

    /// Completes a request (with `None` for acks=0), and sends the responses that are next in request order.
    ///
    /// Returns whether another request of the connection may start.
    pub(crate) fn complete(
        &mut self,
        token: RequestToken,
        response: Option<Frame>,
        outputs: &mut VecDeque<Effect>,
    ) -> bool {
        let connection = token.connection;
        let Some(state) = self.connections.get_mut(&connection) else {
            return false;
        };
        let Some(request) = state
            .in_flight
            .iter_mut()
            .find(|request| request.seq == token.seq)
        else {
            return false;
        };

        request.response = Some(response);
        // It may have to wait behind a request for a stuck partition.
        if request.produce && !std::mem::replace(&mut request.is_freed, true) {
            state.produces.freed_bytes += request.bytes;
        }

        // Kafka's clients expect responses in the order of their requests.
        while let Some(InFlight {
            response: Some(_), ..
        }) = state.in_flight.front()
        {
            let Some(done) = state.in_flight.pop_front() else {
                break;
            };
            state.bytes -= done.bytes;
            if done.produce {
                state.produces.bytes -= done.bytes;
                state.produces.freed_bytes -= done.bytes;
            } else {
                // The frame would pin the driver's read buffer.
                state.repeat = Repeat::No;
            }
            if let Some(Some(frame)) = done.response
                && !state.is_gone()
            {
                state.unsent_bytes += frame.memory();
                // Downloads count too: a client that sends fetches and reads nothing must not fill the disk with them.
                if frame.loaded_len() >= LARGE_BYTES {
                    self.backpressured.insert(connection);
                }
                outputs.push_back(Effect::Send { connection, frame });
            }
        }
        state.account(connection, &mut self.memory, &mut self.produces);

        if state.stream != Stream::Open && state.frames() == 0 {
            if state.is_gone() {
                self.remove(connection, outputs);
            }
            return false;
        }
        if state.paused {
            self.resume(connection, outputs);
        }
        self.resume_crowded(outputs);
        true
    }

    /// Returns the listener that accepted a connection.
    #[must_use]
    pub(crate) fn listener(&self, connection: ConnectionId) -> Option<u16> {
        self.connections
            .get(&connection)
            .map(|state| state.listener)
    }

    pub(super) fn session(&self, connection: ConnectionId) -> Option<&Session> {
        Some(&self.connections.get(&connection)?.session)
    }

    /// Also returns the index of the listener.
    pub(super) fn session_mut(
        &mut self,
        connection: ConnectionId,
    ) -> Option<(usize, &mut Session)> {
        let state = self.connections.get_mut(&connection)?;
        Some((state.listener.into(), &mut state.session))
    }

    /// Returns the place for a connection's sender; `None` for a follower, and on a controller listener.
    #[inline]
    pub(super) fn client_entry(
        &mut self,
        connection: ConnectionId,
    ) -> Option<&mut Option<Box<Client>>> {
        let state = self.connections.get_mut(&connection)?;
        (state.pinned.class() == Class::Client).then_some(&mut state.client)
    }

    #[inline]
    pub(super) fn client(&mut self, connection: ConnectionId) -> Option<&mut Client> {
        self.client_entry(connection)?.as_deref_mut()
    }

    /// Returns the client's address, or the unspecified address once the connection is closed.
    #[must_use]
    pub(crate) fn peer(&self, connection: ConnectionId) -> IpAddr {
        let state = self.connections.get(&connection);
        state.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |state| state.peer)
    }

    /// Returns whether the client is still connected, and has not ended its stream.
    #[must_use]
    pub(crate) fn is_open(&self, connection: ConnectionId) -> bool {
        self.connections
            .get(&connection)
            .is_some_and(|state| state.stream == Stream::Open)
    }

    /// Returns whether reading from a connection is paused or over. A disconnect goes unnoticed meanwhile.
    #[must_use]
    pub(crate) fn is_paused(&self, connection: ConnectionId) -> bool {
        self.connections
            .get(&connection)
            .is_some_and(|it| it.paused || it.stream == Stream::Ended)
    }

    /// Returns the number of queued and executing requests.
    #[must_use]
    pub(crate) fn pending_requests(&self) -> usize {
        self.connections.values().map(Connection::frames).sum()
    }

    /// Returns how many requests are being executed.
    #[must_use]
    pub(crate) fn executing(&self) -> usize {
        self.connections
            .values()
            .map(|state| state.in_flight.len())
            .sum()
    }

    /// Returns all connections, in the order of their ids.
    #[must_use]
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        self.connections.keys().copied().collect()
    }

    fn pause(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        if let Some(state) = self.connections.get_mut(&connection)
            && !state.is_gone()
            && !std::mem::replace(&mut state.paused, true)
        {
            outputs.push_back(Effect::PauseReading { connection });
        }
    }

    /// Resumes reading if the budgets allow it. Half of a budget must be free, to avoid flapping.
    fn resume(&mut self, connection: ConnectionId, outputs: &mut VecDeque<Effect>) {
        let Some(state) = self.connections.get_mut(&connection).filter(|it| it.paused) else {
            return;
        };
        let half = Budget {
            connection_bytes: self.budget.connection_bytes / 2,
            connection_frames: self.budget.connection_frames / 2,
            ..self.budget
        };
        if state.exceeded(&half, self.produce_allowance / 2).is_some() || state.mute.is_muted() {
            return;
        }
        if self.produces.may_resume(state.counted) {
            state.paused = false;
            self.crowded.remove(&connection);
            outputs.push_back(Effect::ResumeReading { connection });
        } else {
            self.crowded.insert(connection);
        }
    }

    fn resume_crowded(&mut self, outputs: &mut VecDeque<Effect>) {
        while self.produces.has_room()
            && let Some(connection) = self.crowded.pop_first()
        {
            self.resume(connection, outputs);
        }
    }
}

#[cfg(test)]
mod tests;
