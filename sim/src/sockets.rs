//! The receive buffers of a simulated broker: a frame stays there until the core's admission lets the broker read it.
//!
//! The network delivers whole frames, so an admitted frame is read at once, and no sender is slow.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use seedlog_core::{
    admission::{Admission, PartialFrame, SMALL_FRAME_BYTES, Sender},
    broker::{BrokerConfig, Input, Output},
    config::{MemoryBudget, StaticConfig},
    ids::ConnectionId,
    protocol::{ApiKey, FRAME_PREFIX_BYTES},
};

#[derive(Debug)]
pub(crate) struct Sockets {
    admission: Admission,
    unread: BTreeMap<ConnectionId, Unread>,
    /// The connections that the broker has paused.
    paused: BTreeSet<ConnectionId>,
    /// The connections to try next.
    readable: VecDeque<ConnectionId>,
}

/// A frame that waits for memory, and what arrived behind it.
#[derive(Debug, Default)]
struct Unread {
    inputs: VecDeque<Input>,
    /// How much of the first frame was read before the memory ran out.
    buffered: usize,
}

impl Sockets {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        // With invalid settings, the broker stops before it reads.
        let settings = StaticConfig::new(config.properties.clone()).unwrap_or_default();
        Self {
            admission: Admission::new(MemoryBudget::request_limit(&settings), config.planted),
            unread: BTreeMap::new(),
            paused: BTreeSet::new(),
            readable: VecDeque::new(),
        }
    }

    /// Returns the input if the broker may have it now. Otherwise [`Self::poll_input`] returns it later.
    pub(crate) fn receive(&mut self, input: Input, produce_bytes: usize) -> Option<Input> {
        let (connection, is_large) = match &input {
            Input::Frame { connection, bytes } => (*connection, size(bytes) > SMALL_FRAME_BYTES),
            Input::Closed { connection } => (*connection, false),
            _ => return Some(input),
        };
        if matches!(input, Input::Closed { .. }) && self.paused.remove(&connection) {
            self.readable.push_back(connection);
        }
        if let Some(unread) = self.unread.get_mut(&connection) {
            unread.inputs.push_back(input);
            return None;
        }
        if !is_large {
            return Some(input);
        }
        let unread = self.unread.entry(connection).or_default();
        unread.inputs.push_back(input);
        self.admission.on_produce_bytes(produce_bytes);
        self.read(connection)
    }

    /// Takes an input that no longer has to wait.
    pub(crate) fn poll_input(&mut self, produce_bytes: usize) -> Option<Input> {
        self.admission.on_produce_bytes(produce_bytes);
        loop {
            if let Some(woken) = self.admission.take_woken() {
                self.readable.extend(woken);
            }
            let connection = self.readable.pop_front()?;
            if !self.paused.contains(&connection)
                && let Some(input) = self.read(connection)
            {
                return Some(input);
            }
        }
    }

    pub(crate) fn on_output(&mut self, output: &Output) {
        match *output {
            // No response reaches a closed connection, so nothing would end its pause.
            Output::PauseReading { connection } if !self.is_closed(connection) => {
                self.paused.insert(connection);
            }
            Output::ResumeReading { connection } => {
                self.paused.remove(&connection);
                self.readable.push_back(connection);
            }
            Output::Close { connection } => {
                self.paused.remove(&connection);
                if let Some(unread) = self.unread.remove(&connection) {
                    self.admission.on_resized(connection, unread.buffered, 0);
                    self.admission.on_frame_ended(connection);
                }
            }
            _ => {}
        }
    }

    fn is_closed(&self, connection: ConnectionId) -> bool {
        let last = self.unread.get(&connection).and_then(|it| it.inputs.back());
        matches!(last, Some(Input::Closed { .. }))
    }

    /// Reads a connection's first input as a node does, into a buffer that doubles.
    fn read(&mut self, connection: ConnectionId) -> Option<Input> {
        let unread = self.unread.get_mut(&connection)?;
        if let Some(Input::Frame { bytes, .. }) = unread.inputs.front() {
            let mut frame = PartialFrame {
                connection,
                sender: Sender::Client,
                is_produce: bytes.starts_with(&ApiKey::Produce.key().to_be_bytes()),
                size: size(bytes),
                received: unread.buffered,
            };
            while frame.received < frame.size {
                if !self.admission.may_read(&frame) {
                    unread.buffered = frame.received;
                    return None;
                }
                let grown = frame.size.min(2 * frame.received.max(SMALL_FRAME_BYTES));
                self.admission.on_resized(connection, frame.received, grown);
                frame.received = grown;
            }
            unread.buffered = 0;
            self.admission.on_resized(connection, frame.size, 0);
            self.admission.on_frame_ended(connection);
        }
        let input = unread.inputs.pop_front();
        if unread.inputs.is_empty() {
            self.unread.remove(&connection);
        } else {
            self.readable.push_back(connection);
        }
        input
    }
}

const fn size(frame: &Bytes) -> usize {
    frame.len() + FRAME_PREFIX_BYTES
}
