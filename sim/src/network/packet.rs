//! Packets, endpoints and link characteristics.

use bytes::Bytes;

use crate::time::SimTime;

/// A connection, unique in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LinkId(pub(crate) u64);

/// A network endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum End {
    /// A broker.
    Node(usize),
    /// A client machine.
    Client(usize),
}

/// One of the two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    /// The side that connected.
    Dialer,
    /// The side that accepted.
    Acceptor,
}

impl Side {
    /// Returns the other end.
    #[must_use]
    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Acceptor,
            Self::Acceptor => Self::Dialer,
        }
    }

    pub(super) const fn index(self) -> usize {
        match self {
            Self::Dialer => 0,
            Self::Acceptor => 1,
        }
    }
}

/// A packet in flight to one side of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    /// The connection.
    pub(crate) link: LinkId,
    /// The end it travels to.
    pub(crate) to: Side,
    /// The packet's content.
    pub(crate) what: Packet,
}

impl Arrival {
    pub(crate) const fn new(link: LinkId, to: Side, what: Packet) -> Self {
        Self { link, to, what }
    }
}

/// A unit of delivery on a connection.
#[derive(Clone, Debug)]
pub enum Packet {
    /// A connection request (SYN) to this listener.
    Knock(u16),
    /// The connection was accepted.
    Opened,
    /// A frame, without its length prefix, and when it left.
    Frame(Bytes, Stamp),
    /// The end of the stream, or a reset.
    Closed,
}

/// When a frame left its sender.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Simulated time.
    pub at: SimTime,
    /// The step of the sender's disk.
    pub step: u64,
}

/// Delays and rates, in nanoseconds and bytes.
#[derive(Clone, Debug)]
pub struct LinkProfile {
    /// Shortest and longest usual delay of one direction.
    pub delay: (u64, u64),
    /// The share of slow packets, per thousand.
    pub slow_permille: u32,
    /// The maximum extra delay of a slow packet.
    pub slow_nanos: u64,
    /// Bytes per millisecond.
    pub bandwidth: u64,
}

impl Default for LinkProfile {
    fn default() -> Self {
        Self {
            delay: (30_000, 300_000),
            slow_permille: 10,
            slow_nanos: 30_000_000,
            bandwidth: 100_000,
        }
    }
}
