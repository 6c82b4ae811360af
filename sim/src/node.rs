//! The interface of a simulated broker: frames, file operations and time.

use std::{fmt, rc::Rc};

use seedlog_core::{
    broker::{BrokerConfig, Call, Effect, Identity},
    ids::{ConnectionId, Epoch, NodeId, Offset, TopicPartition, Uuid},
    protocol::health::Condition,
    replay_check::{Comparison, Perform, ReplicaProducers},
    storage::FetchReads,
    time::{Instant, Now},
};

use crate::history::PartitionRef;

/// A simulated broker. Tests wrap the real one to watch it, or to give it a flaw.
pub trait Node {
    /// Handles one call.
    fn call(&mut self, now: Now, call: Call);
    /// Takes the next effect. Requests to the object store come last.
    fn poll_effect(&mut self) -> Option<Effect>;
    /// Returns when [`Call::Timeout`] is next due.
    fn deadline(&self) -> Option<Instant>;
    /// Fills in the state that white-box checkers inspect.
    fn probe(&self, probe: &mut Probe);
    /// Digests the whole state.
    fn state_hash(&self) -> u64;

    /// Returns the conditions that its status shows.
    fn conditions(&self) -> Vec<Condition> {
        Vec::new()
    }

    /// Takes the beginning of a large frame. [`Call::Frame`] follows with all of it, unless the sender stops.
    fn on_frame_part(&mut self, _now: Now, _part: FramePart) {}

    /// Notes that a connection has taken a part of its responses.
    fn on_send_progress(&mut self, _now: Now, _connection: ConnectionId) {}

    /// Compares its memory with what it would load from the files that `perform` reads.
    fn compare_with_replay(&mut self, _perform: &mut Perform<'_>) -> Vec<Comparison> {
        Vec::new()
    }

    /// Returns what its replicas know of the idempotent producers.
    fn replica_producers(&self) -> Vec<ReplicaProducers> {
        Vec::new()
    }
    /// Returns the bytes that it holds for clients: requests, responses, reads and downloads.
    fn client_memory(&self) -> usize {
        0
    }

    /// Returns what its fetches have read, apart from their file ranges.
    fn fetch_reads(&self) -> FetchReads {
        FetchReads::default()
    }
}

/// How much of a frame has arrived.
#[derive(Clone, Copy, Debug)]
pub struct FramePart {
    pub(crate) connection: ConnectionId,
    pub(crate) is_produce: bool,
    /// With the length prefix, as is `arrived`.
    pub(crate) size: usize,
    pub(crate) arrived: usize,
}

/// The broker state that white-box checkers inspect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probe {
    /// One past the last committed record of the metadata log.
    pub committed_metadata: Offset,
    /// The replica of the controller quorum.
    pub quorum: QuorumProbe,
    /// Each voter's replicated offset; empty unless this node leads the quorum.
    pub voter_ends: Vec<(NodeId, Offset)>,
    /// All partitions whose log is open or offline.
    pub partitions: Vec<PartitionProbe>,
    /// The ISR of every partition, including those whose log is not open.
    pub assigned: Vec<AssignmentProbe>,
}

/// A partition's ISR in a broker's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignmentProbe {
    /// The partition.
    pub partition: TopicPartition,
    /// The topic id.
    pub topic_id: Uuid,
    /// The partition epoch.
    pub partition_epoch: i32,
    /// The leader epoch.
    pub epoch: Epoch,
    /// The in-sync replicas of that partition epoch.
    pub isr: Vec<NodeId>,
}

/// The state of one replica of the controller quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumProbe {
    /// The epoch.
    pub epoch: Epoch,
    /// The leader of that epoch, as far as this node knows.
    pub leader: Option<NodeId>,
    /// The epoch of the durable vote.
    pub voted_epoch: Epoch,
    /// The candidate of the durable vote.
    pub voted: Option<NodeId>,
    /// The end offset of the latest durable metadata snapshot.
    pub snapshot: Option<Offset>,
    /// First offset of the metadata log.
    pub log_start: Offset,
    /// One past its last record.
    pub log_end: Offset,
    /// One past its last durable record.
    pub flushed: Offset,
}

/// The state of one partition replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProbe {
    /// The partition.
    pub partition: TopicPartition,
    /// The topic id.
    pub topic_id: Uuid,
    /// Its index in the scenario, if it has one.
    pub partition_ref: Option<PartitionRef>,
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// One past the last offset that is written to the page cache.
    pub written: Offset,
    /// One past the last offset that is known to be durable.
    pub flushed: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The leader epoch, as this broker knows it; -1 if it knows none.
    pub leader_epoch: Epoch,
    /// Whether this broker considers itself the leader of that epoch.
    pub leads: bool,
    /// The leader of that epoch, as this broker knows it.
    pub leader: Option<NodeId>,
    /// The partition epoch, as this broker knows it.
    pub partition_epoch: i32,
    /// The committed in-sync replicas, as this broker knows them.
    pub isr: Vec<NodeId>,
    /// The ISR plus the replicas that a pending change would add; empty on a follower.
    pub maximal_isr: Vec<NodeId>,
    /// Whether a leader's change of the in-sync replicas is in flight.
    pub is_isr_changing: bool,
    /// The replicated offset of each follower that has fetched in this epoch; empty on a follower.
    pub follower_ends: Vec<(NodeId, Offset)>,
    /// Start offset of each leader epoch that has records, and of the present one.
    pub epochs: Vec<(Epoch, Offset)>,
    /// Whether the partition cannot be served.
    pub offline: bool,
    /// Whether the flush policy is `durable`: records count as replicated only after an fsync.
    pub durable: bool,
}

/// A node's identity and config, which outlive restarts.
#[derive(Clone, Debug)]
pub struct Seat {
    /// Its id.
    pub id: NodeId,
    /// The config for each start.
    pub config: BrokerConfig,
    /// Whether the fault plan starts it, later than the other nodes.
    pub is_late: bool,
}

/// Starts brokers of one kind: the real one, or one with a flaw or a wrapper.
#[derive(Clone)]
pub struct NodeFactory(Rc<StartNode>);

type StartNode = dyn Fn(&Seat, Identity, Now) -> Box<dyn Node>;

impl NodeFactory {
    /// Wraps a broker constructor.
    pub fn new(start: impl Fn(&Seat, Identity, Now) -> Box<dyn Node> + 'static) -> Self {
        Self(Rc::new(start))
    }

    /// Starts a broker.
    #[must_use]
    pub fn start(&self, seat: &Seat, identity: Identity, now: Now) -> Box<dyn Node> {
        (self.0)(seat, identity, now)
    }
}

impl fmt::Debug for NodeFactory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeFactory")
    }
}
