//! One connection: its queued and executing requests, and the memory that they hold.

use std::{collections::VecDeque, net::IpAddr};

use bytes::Bytes;

use super::{
    Budget, LARGE_BYTES, is_produce,
    memory::{Pinned, PinnedMemory},
    produces::{Held, ProduceMemory},
    repeats::Repeat,
    restrictions::{Amendments, QuotaMute},
};
use crate::{
    capacity::Capacity,
    frontend::{RequestFrame, authentication::Session, usage::Client},
    ids::ConnectionId,
    storage::Frame,
};

#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) seq: u64,
    pub(super) produce: bool,
    /// Waits for logs to open, or for its turn to decompress.
    pub(super) is_held: bool,
    /// Its frame is no longer in memory.
    pub(super) is_freed: bool,
    pub(super) bytes: usize,
    pub(super) response: Option<Option<Frame>>,
    pub(super) amendments: Amendments,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) listener: u16,
    pub(super) peer: IpAddr,
    pub(super) session: Session,
    pub(super) client: Option<Box<Client>>,
    pub(super) in_flight: VecDeque<InFlight>,
    pub(super) backlog: VecDeque<RequestFrame>,
    pub(super) bytes: usize,
    /// Its pending Produce requests.
    pub(super) produces: Held,
    /// Its part of [`ProduceMemory`].
    pub(super) counted: Held,
    /// Memory of responses that have not reached the socket.
    pub(super) unsent_bytes: usize,
    pub(super) pinned: Pinned,
    pub(super) next_seq: u64,
    pub(super) paused: bool,
    pub(super) closing: bool,
    pub(super) mute: QuotaMute,
    pub(super) stream: Stream,
    pub(super) repeat: Repeat,
}

/// The client's side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stream {
    Open,
    /// The client sends no more requests, but may still read responses.
    Ended,
    /// The client has disconnected, but its acks=0 requests must still be executed.
    Gone,
}

impl Connection {
    pub(super) fn new(listener: u16, peer: IpAddr) -> Self {
        Self {
            listener,
            peer,
            session: Session::default(),
            client: None,
            in_flight: VecDeque::new(),
            backlog: VecDeque::new(),
            bytes: 0,
            produces: Held::default(),
            counted: Held::default(),
            unsent_bytes: 0,
            pinned: Pinned::default(),
            next_seq: 0,
            paused: false,
            closing: false,
            mute: QuotaMute::default(),
            stream: Stream::Open,
            repeat: Repeat::No,
        }
    }

    pub(super) fn is_gone(&self) -> bool {
        self.stream == Stream::Gone
    }

    /// An I/O thread delivers a few frames after a pause. Large Produce requests among them start, and lengthen the throttle time:
    /// those of many throttled producers would otherwise fill the budget for minutes. Nor do those of a disconnected client wait.
    pub(super) fn waits_for_quota(&self, frame: &Bytes) -> bool {
        self.mute.is_muted() && !self.is_gone() && (self.bytes < LARGE_BYTES || !is_produce(frame))
    }

    pub(super) fn may_start(&self, frame: &Bytes) -> bool {
        self.in_flight.is_empty()
            || (is_produce(frame)
                && self
                    .in_flight
                    .iter()
                    .all(|request| request.produce && !request.is_held))
    }

    /// Updates both totals. Produce requests behind another kind of request wait for as long as the client likes, so they
    /// count as pinned: they would otherwise take the memory of other producers.
    pub(super) fn account(
        &mut self,
        connection: ConnectionId,
        memory: &mut PinnedMemory,
        produces: &mut ProduceMemory,
    ) {
        let is_producing = match self.in_flight.front() {
            Some(request) => request.produce,
            None => {
                !self.mute.is_muted()
                    && self.backlog.front().is_some_and(|it| is_produce(&it.bytes))
            }
        };
        let counted = is_producing.then_some(self.produces);
        produces.set(&mut self.counted, counted.unwrap_or_default());
        let bytes = self.bytes - self.counted.bytes + self.unsent_bytes;
        memory.set(connection, &mut self.pinned, bytes);
    }

    pub(super) fn frames(&self) -> usize {
        self.in_flight.len() + self.backlog.len()
    }

    /// Returns the part of `budget` that its pending requests exceed.
    pub(super) fn exceeded(&self, budget: &Budget, produce_allowance: usize) -> Option<Capacity> {
        if self.bytes - self.counted.bytes.min(produce_allowance) > budget.connection_bytes {
            return Some(Capacity::ConnectionBytes);
        }
        (self.frames() > budget.connection_frames).then_some(Capacity::ConnectionFrames)
    }
}
