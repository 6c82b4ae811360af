//! The interface of a simulated client: a state machine over frames and time that records history entries.

use std::fmt;

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    time::{Instant, Now},
};

use crate::{
    history::Note,
    network::{LinkId, Side},
};

/// A connection id, unique within one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientLink(pub u32);

impl ClientLink {
    /// A link with this bit leads to the node's listener named `SASL`, if it has one.
    pub(crate) const SASL: u32 = 1 << 31;
    /// The socket of a link with this bit takes no response, and sends only half of a large request.
    pub(crate) const STALLED: u32 = 1 << 30;
    /// A node has dialled a link with this bit. Its lowest bits are the listener.
    const ACCEPTED: u32 = 1 << 29;
    const LISTENERS: u32 = 4;
    /// The two bits from here on are the [`LinkSpeed`] of a link that a client dials.
    const SPEED_SHIFT: u32 = 27;

    pub(crate) const fn speed(self) -> LinkSpeed {
        LinkSpeed::ALL[(self.0 >> Self::SPEED_SHIFT & 3) as usize]
    }

    pub(crate) const fn accepted(link: LinkId, listener: u16) -> Self {
        Self(Self::ACCEPTED | (link.0 as u32 * Self::LISTENERS + listener as u32))
    }

    pub(crate) const fn listener(self) -> u16 {
        (self.0 % Self::LISTENERS) as u16
    }

    pub(crate) const fn side(self) -> Side {
        if self.0 & Self::ACCEPTED == 0 {
            Side::Dialer
        } else {
            Side::Acceptor
        }
    }
}

/// The bandwidth of one client's connection, in each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkSpeed {
    Full,
    Fast,
    Medium,
    Slow,
}

impl LinkSpeed {
    pub(crate) const ALL: [Self; 4] = [Self::Full, Self::Fast, Self::Medium, Self::Slow];

    /// Returns the bits of a [`ClientLink`] with this speed.
    pub(crate) const fn flags(self) -> u32 {
        (self as u32) << ClientLink::SPEED_SHIFT
    }

    pub(crate) const fn bytes_per_ms(self) -> Option<u64> {
        match self {
            Self::Full => None,
            Self::Fast => Some(1_000),
            Self::Medium => Some(200),
            Self::Slow => Some(40),
        }
    }
}

/// An input to a client.
#[derive(Clone, Debug)]
pub enum ClientInput {
    /// The client starts.
    Start,
    /// A connection is open.
    Opened(ClientLink),
    /// A frame arrived, without its length prefix.
    Frame(ClientLink, Bytes),
    /// A connection was refused, closed or reset.
    Closed(ClientLink),
    /// The deadline has passed.
    Timeout,
    /// Pause producing for this many milliseconds.
    Rest(u64),
    /// Finish pending work and start no more.
    WindDown,
}

/// An action that a client requests.
#[derive(Debug)]
pub enum ClientOutput {
    /// Open a connection to a node.
    Dial(ClientLink, usize),
    /// Send a frame, its length prefix included.
    Send(ClientLink, Bytes),
    /// Close a connection.
    Close(ClientLink),
    /// Record a history entry.
    Note(Note),
    /// Record a history entry for this topic id, since topic names can be reused.
    NoteOn(Uuid, Note),
}

/// A client machine: a workload, a reader of the final read, or an application under test.
pub trait Client: fmt::Debug {
    /// Feeds one input.
    fn handle(&mut self, now: Now, input: ClientInput);
    /// Takes the next output, in order.
    fn poll_output(&mut self) -> Option<ClientOutput>;
    /// Returns when [`ClientInput::Timeout`] is next due.
    fn deadline(&self) -> Option<Instant>;
    /// Whether the client has no pending work.
    fn is_idle(&self) -> bool;
    /// Describes the pending work, for a report.
    fn status(&self) -> String;
}
