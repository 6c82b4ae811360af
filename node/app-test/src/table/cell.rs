//! The dimensions of the table: a call, its outcome, its length and the load.

use std::fmt;

/// The proxy before the schema registry. No --proxy can have this name.
pub(crate) const REGISTRY: &str = "schema-registry";

/// For each proxy.
pub(crate) const STEPS_MAX: usize = 12;

/// A fault at one of the application's calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) call: Call,
    pub(crate) outcome: Outcome,
    /// It lasts until the application reacts, or for --patience.
    pub(crate) is_long: bool,
    /// It hits while the application has records of all its partitions.
    pub(crate) has_backlog: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// To any topic, or to one.
    Produce(Option<String>),
    Api(&'static str, Role),
    Step(ProxyStep),
}

/// What an application uses an API for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Commit,
    Transaction,
    Fetch,
    Heartbeat,
    /// A running instance does not call it, so the fault first restarts one.
    Start,
}

pub(super) const APIS: [(&str, Role); 16] = [
    ("OffsetCommit", Role::Commit),
    ("ShareAcknowledge", Role::Commit),
    ("AddPartitionsToTxn", Role::Transaction),
    ("AddOffsetsToTxn", Role::Transaction),
    ("TxnOffsetCommit", Role::Transaction),
    ("EndTxn", Role::Transaction),
    ("Fetch", Role::Fetch),
    ("ShareFetch", Role::Fetch),
    ("Heartbeat", Role::Heartbeat),
    ("ConsumerGroupHeartbeat", Role::Heartbeat),
    ("ShareGroupHeartbeat", Role::Heartbeat),
    ("JoinGroup", Role::Start),
    ("SyncGroup", Role::Start),
    ("OffsetFetch", Role::Start),
    ("ListOffsets", Role::Start),
    ("InitProducerId", Role::Start),
];

/// One step of the conversation with a system behind --proxy, or with the schema registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProxyStep {
    pub(crate) proxy: String,
    /// From 1, in the order of first appearance.
    pub(crate) number: usize,
    /// What its requests say, if the protocol is known.
    pub(crate) label: Option<String>,
    pub(crate) is_http: bool,
    /// Its requests carry input ids.
    pub(crate) has_ids: bool,
    /// The first step with ids, or else the first step.
    pub(crate) is_main: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// An error response that a client library does not retry.
    Reject,
    /// The other side is unavailable.
    Refuse,
    LoseResponse,
    Delay,
    DelayResponse,
    KillBefore,
    KillAfter,
    /// One request is held while the other connections flow, and then the instance is killed.
    HoldOne,
    Rebalance,
    Zombie,
    Restart,
    /// The leader dies before it has replicated the write.
    Failover,
}

impl Outcome {
    pub(super) const ALL: [Self; 12] = [
        Self::Reject,
        Self::Refuse,
        Self::LoseResponse,
        Self::Delay,
        Self::DelayResponse,
        Self::KillBefore,
        Self::KillAfter,
        Self::HoldOne,
        Self::Rebalance,
        Self::Zombie,
        Self::Restart,
        Self::Failover,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Reject => "reject",
            Self::Refuse => "refuse",
            Self::LoseResponse => "lose-response",
            Self::Delay => "delay",
            Self::DelayResponse => "delay-response",
            Self::KillBefore => "kill-before",
            Self::KillAfter => "kill-after",
            Self::HoldOne => "hold-one-produce",
            Self::Rebalance => "rebalance",
            Self::Zombie => "zombie",
            Self::Restart => "restart",
            Self::Failover => "unreplicated-write",
        }
    }

    /// Whether only the call is hit, and every process is left alone.
    pub(crate) const fn spares_processes(self) -> bool {
        self.is_rejection()
            || matches!(self, Self::LoseResponse | Self::Delay | Self::DelayResponse)
    }

    pub(crate) const fn is_rejection(self) -> bool {
        matches!(self, Self::Reject | Self::Refuse)
    }

    pub(super) const fn can_be_long(self) -> bool {
        self.spares_processes() || matches!(self, Self::KillBefore)
    }
}

impl Call {
    pub(crate) fn is_at_start(&self) -> bool {
        match self {
            Self::Produce(_) => false,
            Self::Api(_, role) => *role == Role::Start,
            // Clients cache their schemas.
            Self::Step(step) => step.proxy == REGISTRY,
        }
    }

    /// Whether the call carries a record's effect, which an offset commit could overtake.
    pub(crate) const fn is_output(&self) -> bool {
        matches!(self, Self::Produce(_) | Self::Step(_))
    }
}

/// The form that --only and --skip take.
impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Produce(None) => f.write_str("Produce"),
            Self::Produce(Some(topic)) => write!(f, "Produce/{topic}"),
            Self::Api(api, _) => f.write_str(api),
            Self::Step(step) => write!(f, "{}/{}", step.proxy, step.number),
        }
    }
}

impl Cell {
    /// Whether it hits an instance that has just received records. Holding the Fetch would leave it none.
    pub(crate) const fn follows_fetch(&self) -> bool {
        matches!(self.call, Call::Api(_, Role::Fetch)) && !self.outcome.spares_processes()
    }

    /// Whether it hits twice: the first call of a small poll, and a later call of a large one.
    pub(crate) const fn has_two_rounds(&self) -> bool {
        self.has_backlog && !self.is_long && self.outcome.is_rejection() && self.call.is_output()
    }
}
