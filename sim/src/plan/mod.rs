//! The fault plan: faults and their triggers. It is drawn from a seed, but can be edited and replayed without it.

mod devices;
mod lasting;
mod migration;
mod node_ids;
mod operator;
mod text;

pub use crate::object_store::StoreFault;

use seedlog_core::{capacity::Capacity, ids::NodeId};
use serde::{Deserialize, Serialize};

pub use self::{
    devices::{ClockFault, LinkFault, PlannedDiskFault},
    lasting::LastingFault,
    node_ids::{node_id, node_index},
    operator::{Endpoint, LostObjects, OperatorFault, TieredRecovery},
    text::PlanError,
};
pub use crate::{
    admin_operation::Order,
    aim::Aim,
    audit::Audit,
    glob::Glob,
    linking::{Cutover, SourceFault},
    trigger::{Decisive, Moment, OpKind, Trigger},
};
use crate::{
    disk::{Corruption, Survival},
    group::MemberFault,
    network::{Jam, NetworkPath},
};

/// All faults of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The faults; each fires at most once.
    pub faults: Vec<PlannedFault>,
}

/// A fault and its trigger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFault {
    /// When it happens.
    pub when: Trigger,
    /// The fault to inject.
    pub what: Fault,
}

/// A fault that the simulator can inject. Nodes have the ids 1 to n, as in the kit and in reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// The process dies; its page cache stays. It starts again after a while.
    Crash {
        /// The node.
        node: NodeId,
        /// How long it stays down, milliseconds.
        down_ms: u64,
    },
    /// The machine loses power.
    PowerLoss {
        /// The node.
        node: NodeId,
        /// How long it stays down, milliseconds.
        down_ms: u64,
        /// Which unsynced data survives.
        survival: Survival,
    },
    /// All machines lose power at once.
    PowerLossAll {
        /// How long they stay down, milliseconds.
        down_ms: u64,
        /// Which unsynced data survives.
        survival: Survival,
    },
    /// The process freezes and later resumes, as with SIGSTOP.
    Pause {
        /// The node.
        node: NodeId,
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// The process is starved of CPU, so its inputs queue.
    Starve {
        /// The node.
        node: NodeId,
        /// How long it takes for each input, microseconds.
        by_us: u64,
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// Starts a node that the scenario held back.
    Join {
        /// The node.
        node: NodeId,
    },
    /// The broker shuts down cleanly and restarts later.
    CleanStop {
        /// The node.
        node: NodeId,
        /// How long it stays down, milliseconds.
        down_ms: u64,
    },
    /// The node crashes and comes back with an empty disk.
    Wipe {
        /// The node.
        node: NodeId,
        /// How long it stays down, milliseconds.
        down_ms: u64,
    },
    /// The node stops, one of its files is corrupted, and it restarts.
    CorruptOffline {
        /// The node.
        node: NodeId,
        /// The kind of corruption.
        corruption: Corruption,
        /// The files to draw from.
        file: Glob,
        /// How long it stays down, milliseconds.
        down_ms: u64,
        /// Whether it shuts down cleanly instead of crashing.
        clean: bool,
    },
    /// A disk fault that waits for its operations.
    Disk {
        /// The node.
        node: NodeId,
        /// The kind of disk fault.
        fault: PlannedDiskFault,
    },
    /// A fault of a node's clocks.
    Clock {
        /// The node.
        node: NodeId,
        /// The kind of clock fault.
        fault: ClockFault,
    },
    /// A fault of a node's connections.
    Link {
        /// The node.
        node: NodeId,
        /// The kind of connection fault.
        fault: LinkFault,
    },
    /// Injects a fault into the node that has a role when the trigger fires.
    Aimed {
        /// The role.
        at: Aim,
        /// The fault; its node is replaced by the target.
        fault: Box<Self>,
    },
    /// A one-way network partition.
    NetworkPartition {
        /// The blocked path.
        blocked: NetworkPath,
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// One-way congestion: traffic is throttled and delayed.
    Jam {
        /// The congested path.
        path: NetworkPath,
        /// Its delay and bandwidth.
        jam: Jam,
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// An admin client performs an operation.
    Ordered {
        /// The admin operation.
        order: Order,
    },
    /// An admin client deletes and recreates a partition's topic.
    Recreate {
        /// The partition's index in the scenario, modulo the partition count.
        partition_ref: usize,
        /// The time between deletion and creation, in milliseconds.
        pause_ms: u64,
    },
    /// Producers pause; in-flight requests complete.
    Lull {
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// Waits until a transactional client next reaches a step, then so many microseconds, then injects the fault.
    AtStep(crate::transaction::TransactionStep, u64, Box<Self>),
    /// A member of a consumer group fails.
    Member {
        /// The member, counted over all groups in the order added, modulo their number.
        member: usize,
        /// How it fails.
        fault: MemberFault,
    },
    /// A client uses an API and checks its results. This never counts as an effective fault.
    Audit {
        /// The script.
        audit: Audit,
        /// The index of the partition that it uses, if any, modulo their number.
        partition_ref: usize,
    },
    /// Reduces the scenario before the run starts, whatever the trigger. Shrinking adds these.
    Limit {
        /// One of [`Scenario::parts`](crate::scenario::Scenario::parts).
        part: String,
        /// Its maximum size.
        to: usize,
    },
    /// Takes an atomic snapshot of the node's disk, including its page cache. It replaces the previous one.
    Snapshot {
        /// The node.
        node: NodeId,
    },
    /// The node crashes and returns with the contents of its last [`Fault::Snapshot`].
    ///
    /// A voter whose whole disk is restored starts only when a majority of the voters has the metadata log without it.
    Restore {
        /// The node.
        node: NodeId,
        /// Restores one of the matching partition directories; `None` restores the whole disk.
        directory: Option<Glob>,
        /// The minimum downtime, in milliseconds.
        down_ms: u64,
    },
    /// The node crashes, if it runs, and never starts again. Skipped if the other voters are no majority.
    NeverReturn {
        /// The node.
        node: NodeId,
    },
    /// All nodes crash, and a majority of the voters returns with empty disks. Meant for [`Trigger::End`].
    LoseMajority {
        /// The first of the consecutive voters that are wiped.
        first: NodeId,
    },
    /// A file is corrupted or removed while the broker runs.
    Corrupt {
        /// The node.
        node: NodeId,
        /// The kind of corruption.
        corruption: Corruption,
        /// The files to draw from.
        file: Glob,
    },
    /// Caps the brokers' internal batches and queues, and starts producer ids, epochs and sequences near their limits.
    /// It applies to the whole run, whatever the trigger.
    SmallLimits {
        /// The cap; 0 changes nothing.
        to: u8,
    },
    /// From now on, all nodes get storage completions in batches. This never counts as an effective fault.
    BatchCompletions {
        /// How long a completion waits for others at most, in microseconds.
        within_us: u64,
    },
    /// Up to three of each API's requests from this node to another are lost or delayed, lose their response or get an error.
    FailRequests {
        /// The sender.
        node: NodeId,
        /// For how long, in milliseconds.
        for_ms: u64,
    },
    /// Waits for the next request, event or job of a rare kind on any node, and then injects the fault there.
    AtRare {
        /// How often that kind has occurred in the run at most, this time included.
        seen_max: u64,
        /// The delay, in microseconds.
        after_us: u64,
        /// The fault; its node is replaced by the target.
        fault: Box<Self>,
    },
    /// Waits until a member of the share group next sends an acknowledgement, then so many microseconds, then injects the fault.
    AtAcknowledgement(u64, Box<Self>),
    /// Waits for the next request, event or job of this name in [`Tally::events`](crate::cluster::Tally::events), then so many
    /// microseconds, then injects the fault on that node. Spaces separate alternative names.
    After(String, u64, Box<Self>),
    /// The object store of tiered storage misbehaves for so many milliseconds.
    Store(StoreFault, u64),
    /// The operator makes a mistake.
    Operator(OperatorFault),
    /// Past requests of clients and nodes, and to the object store, arrive just after a leader, an epoch or an owner has changed.
    LateRequests {
        /// For how long, in milliseconds.
        for_ms: u64,
    },
    /// As [`Fault::After`] for a request between nodes, but injects the fault on its sender.
    AfterSending(String, u64, Box<Self>),
    /// Several faults at one moment. When it is aimed, all hit the same node.
    Together(Vec<Self>),
    /// Starts leader epochs near 2³¹, and the clients' partitions at a high offset. It applies to the whole run, whatever the trigger.
    StartHigh {
        /// The first offset.
        offset: i64,
    },
    /// The operator makes a node the only voter, and the others return with old or empty disks. Meant for [`Trigger::End`].
    ForceQuorum {
        /// The survivor.
        node: NodeId,
    },
    /// The operator recovers or reconfigures a copy of a tiered cluster.
    Tiered(TieredRecovery),
    /// The source of a cluster link changes or misbehaves.
    Source(SourceFault),
    /// A condition begins that no healing ends.
    Lasting(LastingFault),
    /// Three more nodes, after the brokers, are the voters and no brokers. It applies to the whole run, whatever the trigger.
    DedicatedControllers,
    /// Shrinks one of the brokers' caches, budgets, queues, tables or turns. It applies to the whole run, whatever the trigger.
    SmallCapacity {
        /// Its name, as a sweep prints it.
        name: String,
        /// 1 for its smallest size, 2 for twice and 3 for five times that.
        level: u8,
    },
}

/// The kind of [`Fault::LateRequests`].
pub(crate) const LATE_REQUEST: &str = "late-request";
/// The kind of [`Fault::FailRequests`].
pub(crate) const REQUEST_FAILURE: &str = "request-failure";
/// The kind of [`Fault::Recreate`].
pub(crate) const RECREATION: &str = "recreation";
/// The kind of [`Fault::Snapshot`].
pub(crate) const SNAPSHOT: &str = "snapshot";

impl Fault {
    pub(crate) const fn crash(node: usize, down_ms: u64) -> Self {
        Self::Crash {
            node: node_id(node),
            down_ms,
        }
    }

    pub(crate) const fn power_loss(node: usize, down_ms: u64, survival: Survival) -> Self {
        Self::PowerLoss {
            node: node_id(node),
            down_ms,
            survival,
        }
    }

    /// Returns the counter name.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Aimed { fault, .. } => fault.kind(),
            Self::Crash { .. } => "crash",
            Self::PowerLoss { .. } => "power-loss",
            Self::PowerLossAll { .. } => "power-loss-all",
            Self::Pause { .. } => "pause",
            Self::Join { .. } => "join",
            Self::Starve { .. } => "slow-cpu",
            Self::CleanStop { .. } => "clean-stop",
            Self::Wipe { .. } => "wipe",
            Self::CorruptOffline { corruption, .. } => corruption.kind(),
            Self::Corrupt { .. } => "live-corruption",
            Self::Disk { fault, .. } => fault.kind(),
            Self::Clock { fault, .. } => match fault {
                ClockFault::Jump { .. } => "clock-jump",
                ClockFault::Drift { .. } => "clock-drift",
                ClockFault::Strobe { .. } => "clock-strobe",
                ClockFault::Stall { .. } => "clock-stall",
            },
            Self::Link { fault, .. } => match fault {
                LinkFault::Reset => "link-reset",
                LinkFault::HalfOpen => "half-open",
                LinkFault::Refuse { .. } => "link-refused",
                LinkFault::Hang { .. } => "link-hang",
                LinkFault::Stall { .. } => "link-stall",
                LinkFault::Slow { .. } => "link-slow",
            },
            Self::NetworkPartition { blocked, .. } if blocked.listener.is_some() => "control-cut",
            Self::NetworkPartition { .. } => "cut",
            Self::Jam { .. } => "jam",
            Self::Limit { .. } => "limit",
            Self::SmallLimits { .. } => "small-limits",
            Self::SmallCapacity { .. } => "small-capacity",
            Self::BatchCompletions { .. } => "batch-completions",
            Self::FailRequests { .. } => REQUEST_FAILURE,
            Self::AtRare { .. } => "rare-operation",
            Self::After(..) | Self::AfterSending(..) | Self::Together(_) => "follow-up",
            Self::LateRequests { .. } => LATE_REQUEST,
            Self::StartHigh { .. } => "high-start",
            Self::ForceQuorum { .. } => "forced-quorum",
            Self::Tiered(step) => step.kind(),
            Self::Ordered { order } => order.kind(),
            Self::Recreate { .. } => RECREATION,
            Self::Lull { .. } => "lull",
            Self::Store(..) => "object-store",
            Self::Source(_) => "link-source",
            Self::Operator(fault) => fault.kind(),
            Self::Lasting(fault) => fault.kind(),
            Self::DedicatedControllers => "dedicated-controllers",
            Self::AtStep(..) => "transaction-step",
            Self::AtAcknowledgement(..) => "share-acknowledgement",
            Self::Audit { .. } => "audit",
            Self::Member { fault, .. } => fault.kind(),
            Self::Snapshot { .. } => SNAPSHOT,
            Self::Restore {
                directory: None, ..
            } => "disk-restored",
            Self::Restore { .. } => "directory-restored",
            Self::NeverReturn { .. } => "never-returns",
            Self::LoseMajority { .. } => "majority-lost",
        }
    }

    /// Returns the index of the node that it concerns; all nodes if `None`.
    #[must_use]
    pub const fn node(&self) -> Option<usize> {
        match self {
            Self::PowerLossAll { .. }
            | Self::NetworkPartition { .. }
            | Self::Jam { .. }
            | Self::Limit { .. }
            | Self::Aimed { .. }
            | Self::Ordered { .. }
            | Self::Recreate { .. }
            | Self::Member { .. }
            | Self::AtStep(..)
            | Self::AtAcknowledgement(..)
            | Self::AtRare { .. }
            | Self::After(..)
            | Self::AfterSending(..)
            | Self::Together(_)
            | Self::LateRequests { .. }
            | Self::StartHigh { .. }
            | Self::SmallLimits { .. }
            | Self::SmallCapacity { .. }
            | Self::BatchCompletions { .. }
            | Self::Audit { .. }
            | Self::LoseMajority { .. }
            | Self::Tiered(_)
            | Self::Store(..)
            | Self::Source(_)
            | Self::Lasting(_)
            | Self::DedicatedControllers
            | Self::Lull { .. } => None,
            Self::Operator(fault) => fault.node(),
            Self::Crash { node, .. }
            | Self::PowerLoss { node, .. }
            | Self::Pause { node, .. }
            | Self::Join { node }
            | Self::Starve { node, .. }
            | Self::CleanStop { node, .. }
            | Self::Wipe { node, .. }
            | Self::CorruptOffline { node, .. }
            | Self::Corrupt { node, .. }
            | Self::Disk { node, .. }
            | Self::Clock { node, .. }
            | Self::Snapshot { node }
            | Self::Restore { node, .. }
            | Self::NeverReturn { node }
            | Self::ForceQuorum { node }
            | Self::FailRequests { node, .. }
            | Self::Link { node, .. } => Some(node_index(*node)),
        }
    }
}

impl Plan {
    /// Returns the audits of the plan, each with its partition index.
    pub fn audits(&self) -> impl Iterator<Item = (Audit, usize)> {
        self.faults.iter().filter_map(|fault| match fault.what {
            Fault::Audit {
                audit,
                partition_ref,
            } => Some((audit, partition_ref)),
            _ => None,
        })
    }

    /// Returns the capacities that the plan shrinks, each with its level.
    ///
    /// # Panics
    ///
    /// Panics at a name that is no capacity's.
    pub(crate) fn small_capacities(&self) -> impl Iterator<Item = (Capacity, u8)> {
        self.faults.iter().filter_map(|fault| match &fault.what {
            Fault::SmallCapacity { name, level } => match Capacity::named(name) {
                Some(capacity) => Some((capacity, *level)),
                None => panic!("the plan shrinks {name:?}, which is no capacity"),
            },
            _ => None,
        })
    }

    /// Returns whether the plan recreates a topic.
    #[must_use]
    pub fn recreates(&self) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|fault| matches!(fault.what, Fault::Recreate { .. }))
    }
}
