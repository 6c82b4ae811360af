//! One node's state: its running broker, and the disk, clock and config that outlive restarts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seedlog_core::{
    broker::Call,
    ids::{ConnectionId, TopicPartition, Uuid},
    storage::Completion,
    time::Instant,
};

use crate::{
    clock::Clock,
    disk::{Corruption, Device},
    network::LinkId,
    node::{Node, NodeFactory, Seat},
    plan::Glob,
    random::Stream,
    time::SimTime,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    /// No process runs; connections are refused.
    Down,
    /// Powered off; connection attempts get no response.
    Off,
    /// The process recovers or registers.
    Starting,
    Ready,
    /// A clean shutdown is in progress.
    Stopping,
}

/// The restart that follows a clean shutdown.
#[derive(Clone, Debug)]
pub(super) struct PendingRestart {
    pub(super) down_nanos: u64,
    pub(super) corruption: Option<(Corruption, Glob)>,
}

/// Blocks new connections temporarily.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ConnectionGate {
    until: SimTime,
    knocked: bool,
}

impl ConnectionGate {
    pub(super) const fn shut_until(until: SimTime) -> Self {
        Self {
            until,
            knocked: false,
        }
    }

    /// Returns `None` if connections are allowed, or else whether this is the first one blocked.
    pub(super) fn knock(&mut self, now: SimTime) -> Option<bool> {
        (self.until > now).then(|| !std::mem::replace(&mut self.knocked, true))
    }
}

pub(super) struct Host {
    pub(super) seat: Seat,
    pub(super) factory: NodeFactory,
    pub(super) machine: Option<Box<dyn Node>>,
    pub(super) status: Status,
    pub(super) incarnation: u64,
    pub(super) fetch_costs: super::ranges::FetchCosts,
    pub(super) device: Device,
    pub(super) clock: Clock,
    pub(super) stream: Stream,
    /// When the earliest timer event is scheduled.
    pub(super) armed: Option<SimTime>,
    pub(super) paused_until: Option<SimTime>,
    /// When CPU starvation ends, and the delay per input until then.
    pub(super) starved: Option<(SimTime, u64)>,
    /// It still handles the last input.
    pub(super) busy_until: SimTime,
    pub(super) backlog: VecDeque<Call>,
    /// Storage completions that wait for their batch.
    pub(super) completed: Vec<Completion>,
    /// New connections are refused.
    pub(super) refusing: ConnectionGate,
    /// New connections hang.
    pub(super) hanging: ConnectionGate,
    pub(super) stopping: Option<PendingRestart>,
    /// A start is scheduled.
    pub(super) returning: bool,
    /// It was never started.
    pub(super) is_absent: bool,
    /// It duplicates another node's id.
    pub(super) is_double: bool,
    /// It has a permanent fault.
    pub(super) is_left_behind: bool,
    /// The number of timeouts at one instant, to detect busy loops.
    pub(super) spins: (SimTime, u32),
    /// Its fatal error message.
    pub(super) last_words: Option<String>,
    /// Partitions that it reported offline.
    pub(super) offline: BTreeSet<TopicPartition>,
    /// The topic ids of its partitions, tracked once any topic has been deleted.
    pub(super) topic_ids: BTreeMap<TopicPartition, Uuid>,
    /// How often it started since it was last ready.
    pub(super) starts: u32,
    /// How many of its disk's false acknowledgements have been reported.
    pub(super) lies_seen: u64,
    /// Its outbound connections, each with the maximum response size.
    pub(super) dialled: BTreeMap<ConnectionId, (LinkId, usize)>,
}

impl Host {
    pub(super) const fn is_running(&self) -> bool {
        self.machine.is_some()
    }

    pub(super) fn is_paused(&self, now: SimTime) -> bool {
        self.paused_until.is_some_and(|until| until > now) || self.busy_until > now
    }

    /// Returns the processing delay of an input that starts now.
    pub(super) fn effort(&self, now: SimTime) -> Option<u64> {
        let (until, nanos) = self.starved?;
        (until > now).then_some(nanos)
    }

    pub(super) fn deadline(&self) -> Option<SimTime> {
        let deadline = self.machine.as_ref()?.deadline()?;
        (deadline != Instant::NEVER).then(|| self.clock.when(deadline))
    }

    pub(super) fn is_due(&self, now: SimTime) -> bool {
        let deadline = self.machine.as_ref().and_then(|machine| machine.deadline());
        deadline.is_some_and(|deadline| deadline <= self.clock.read(now).instant)
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Host")
            .field("seat", &self.seat.id)
            .field("status", &self.status)
            .field("incarnation", &self.incarnation)
            .finish_non_exhaustive()
    }
}

/// An entry in the cluster's event queue.
#[derive(Clone, Debug)]
pub(super) enum ClusterEvent {
    NodeTimer {
        node: usize,
    },
    ClientTimer {
        client: usize,
    },
    Arrival(crate::network::Arrival),
    Part(crate::node::FramePart),
    Device {
        node: usize,
        ticket: u64,
    },
    Sent {
        node: usize,
        incarnation: u64,
        connection: ConnectionId,
    },
    Start {
        node: usize,
    },
    Resume {
        node: usize,
    },
    Unreachable {
        node: usize,
        incarnation: u64,
        connection: ConnectionId,
    },
    Completions {
        node: usize,
    },
    NetworkHealed,
    /// The copy of the cluster runs for a slice of time.
    Copy,
    Pause(super::lasting_faults::Turn),
    Late(Box<super::late_requests::LateEvent>),
    Store(Box<super::store_side::StoreEvent>),
    Fault {
        index: usize,
    },
    RoomAgain {
        node: usize,
    },
    StopRequested {
        node: usize,
        incarnation: u64,
    },
    StopTooLong {
        node: usize,
        incarnation: u64,
    },
}
