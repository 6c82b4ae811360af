//! Temporary one-way network partitions and congestion.

use serde::{Deserialize, Serialize};

use super::End;
use crate::{plan::node_index, time::SimTime};
use seedlog_core::ids::NodeId;

/// A set of network endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ends {
    /// One broker.
    Node(NodeId),
    /// The broker this many indexes after an aimed fault's target, wrapping around. It matches nothing in other faults.
    After(usize),
    /// All brokers.
    Nodes,
    /// All clients.
    Clients,
    /// All brokers and clients.
    All,
}

impl Ends {
    const fn contain(self, end: End) -> bool {
        match (self, end) {
            (Self::All, _) | (Self::Clients, End::Client(_)) | (Self::Nodes, End::Node(_)) => true,
            (Self::Node(node), End::Node(one)) => node_index(node) == one,
            (Self::Node(_) | Self::Nodes, End::Client(_))
            | (Self::Clients, End::Node(_))
            | (Self::After(_), _) => false,
        }
    }
}

/// A one-way network partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkPath {
    /// The blocked senders.
    pub from: Ends,
    /// The receivers that they cannot reach.
    pub to: Ends,
    /// Affects only connections to this listener, in either direction; `None` affects all.
    pub listener: Option<u16>,
}

impl NetworkPath {
    pub(crate) const fn all_listeners(from: Ends, to: Ends) -> Self {
        Self {
            from,
            to,
            listener: None,
        }
    }
}

/// The delay and bandwidth of a congested path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jam {
    /// The extra delay per packet, in milliseconds.
    pub by_ms: u64,
    /// Bytes per millisecond that a connection carries.
    pub bandwidth: u64,
}

/// The active network partitions or congestions, each with its end time.
#[derive(Clone, Debug)]
pub(super) struct PathFaults<T>(Vec<(NetworkPath, SimTime, T)>);

impl<T> PathFaults<T> {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn add(&mut self, blocked: NetworkPath, until: SimTime, what: T) {
        self.0.push((blocked, until, what));
    }

    pub(super) fn expire(&mut self, now: SimTime) {
        self.0.retain(|(_, until, _)| *until > now);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the faults on the path between two endpoints. Loopback traffic is never affected.
    pub(super) fn on_way(
        &self,
        now: SimTime,
        (from, to): (End, End),
        listener: u16,
    ) -> impl Iterator<Item = &T> {
        let lies_between = move |(blocked, until, _): &&(NetworkPath, SimTime, T)| {
            from != to
                && *until > now
                && blocked.from.contain(from)
                && blocked.to.contain(to)
                && blocked.listener.is_none_or(|only| only == listener)
        };
        self.0.iter().filter(lies_between).map(|(.., what)| what)
    }
}
