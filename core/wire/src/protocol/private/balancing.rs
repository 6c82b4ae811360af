//! Commands to the balancer, and its report. A later release may append fields.
//!
//! Their carrier has no topics, and is forwarded to the controller like any reassignment.

use bytes::{Buf, BufMut, Bytes};

use super::{
    Carrier, DiskUse, Payload,
    encoding::{brokers, count, put_brokers, put_count, put_text, text},
    load::{disks, put_disks},
};
use crate::{
    ids::{NodeId, TopicPartition},
    protocol::messages::{
        AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
    },
};

/// A command to the active controller's balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BalanceCommand {
    /// Reports progress.
    Status,
    /// Evens out replicas, disk use and preferred leaders.
    Rebalance {
        /// Hands manually assigned partitions back to the balancer.
        include_manual: bool,
        /// Returns the plan without applying it.
        dry_run: bool,
    },
    /// Moves all replicas off a broker, and unregisters it once it stops.
    Decommission {
        /// The broker to drain.
        broker: NodeId,
        /// Returns the plan without applying it.
        dry_run: bool,
    },
    /// Starts no further moves of a rebalance.
    CancelRebalance,
    /// Lets a broker have replicas again.
    CancelDecommission {
        /// The draining broker.
        broker: NodeId,
    },
}

impl BalanceCommand {
    /// Returns the request that carries the command.
    #[must_use]
    pub fn to_request(self) -> AlterPartitionReassignmentsRequestData {
        AlterPartitionReassignmentsRequestData::default().with_payload(&self)
    }

    /// Returns `None` for an ordinary reassignment request.
    pub fn from_request(
        request: &AlterPartitionReassignmentsRequestData,
    ) -> Option<Result<Self, &'static str>> {
        request.has_payload::<Self>().then(|| {
            request
                .payload()
                .filter(|_| request.topics.is_empty())
                .ok_or("Unknown or malformed balancer command.")
        })
    }
}

impl Payload for BalanceCommand {
    fn encode(&self) -> Bytes {
        let (code, dry_run, argument): (u8, bool, i32) = match *self {
            Self::Status => (0, false, 0),
            Self::Rebalance {
                include_manual,
                dry_run,
            } => (1, dry_run, include_manual.into()),
            Self::Decommission { broker, dry_run } => (2, dry_run, broker.0),
            Self::CancelRebalance => (3, false, 0),
            Self::CancelDecommission { broker } => (4, false, broker.0),
        };
        let mut data = vec![code, dry_run.into()];
        data.put_i32(argument);
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let (code, dry_run) = (data.try_get_u8().ok()?, data.try_get_u8().ok()? != 0);
        let argument = data.try_get_i32().ok()?;
        Some(match code {
            0 => Self::Status,
            1 => Self::Rebalance {
                include_manual: argument != 0,
                dry_run,
            },
            2 => Self::Decommission {
                broker: NodeId(argument),
                dry_run,
            },
            3 => Self::CancelRebalance,
            4 => Self::CancelDecommission {
                broker: NodeId(argument),
            },
            _ => return None,
        })
    }
}

/// A planned change of one partition's replicas. The first replica is the preferred leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMove {
    /// The partition.
    pub partition: TopicPartition,
    /// Its replicas now.
    pub from: Vec<NodeId>,
    /// Its replicas afterwards.
    pub to: Vec<NodeId>,
}

impl PlannedMove {
    #[must_use]
    pub const fn new(partition: TopicPartition, from: Vec<NodeId>, to: Vec<NodeId>) -> Self {
        Self {
            partition,
            from,
            to,
        }
    }
}

/// The response to a [`BalanceCommand`]; empty for a cancellation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BalanceReport {
    /// Whether, before this command, no rebalance was running and no draining broker had replicas.
    pub is_done: bool,
    /// The number of planned moves that have not started.
    pub queued: usize,
    /// The number of the balancer's reassignments in progress.
    pub in_progress: usize,
    /// The number of manually assigned partitions.
    pub manual: usize,
    /// All registered brokers.
    pub registered: Vec<NodeId>,
    /// The brokers that are being decommissioned.
    pub draining: Vec<NodeId>,
    /// Why the balancer is waiting.
    pub obstacle: Option<String>,
    /// The plan of a `Rebalance` or `Decommission`, up to [`Self::MOVES_MAX`] moves.
    pub moves: Vec<PlannedMove>,
    /// The disks before that plan.
    pub disks_before: Vec<(NodeId, DiskUse)>,
    /// The same disks after it.
    pub disks_after: Vec<(NodeId, DiskUse)>,
}

impl BalanceReport {
    /// The most moves that a report lists.
    pub const MOVES_MAX: usize = 10_000;

    pub fn to_response(&self) -> AlterPartitionReassignmentsResponseData {
        AlterPartitionReassignmentsResponseData::default().with_payload(self)
    }

    /// Returns `None` if the response carries no valid report, as Kafka's does not.
    #[must_use]
    pub fn from_response(response: &AlterPartitionReassignmentsResponseData) -> Option<Self> {
        response.payload()
    }
}

impl Payload for BalanceReport {
    fn encode(&self) -> Bytes {
        let mut data = vec![u8::from(self.is_done)];
        for count in [self.queued, self.in_progress, self.manual] {
            put_count(&mut data, count);
        }
        put_brokers(&mut data, &self.registered);
        put_brokers(&mut data, &self.draining);
        put_text(&mut data, self.obstacle.as_deref().unwrap_or_default());
        put_count(&mut data, self.moves.len());
        for planned in &self.moves {
            put_text(&mut data, planned.partition.topic.as_str());
            data.put_i32(planned.partition.partition);
            put_brokers(&mut data, &planned.from);
            put_brokers(&mut data, &planned.to);
        }
        put_disks(&mut data, &self.disks_before);
        put_disks(&mut data, &self.disks_after);
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let data = &mut data;
        Some(Self {
            is_done: data.try_get_u8().ok()? != 0,
            queued: count(data)?,
            in_progress: count(data)?,
            manual: count(data)?,
            registered: brokers(data)?,
            draining: brokers(data)?,
            obstacle: Some(text(data)?).filter(|text| !text.is_empty()),
            moves: (0..count(data)?)
                .map(|_| planned_move(data))
                .collect::<Option<_>>()?,
            disks_before: disks(data).unwrap_or_default(),
            disks_after: disks(data).unwrap_or_default(),
        })
    }
}

fn planned_move(data: &mut Bytes) -> Option<PlannedMove> {
    let partition = TopicPartition::new(&text(data)?, data.try_get_i32().ok()?);
    Some(PlannedMove {
        partition,
        from: brokers(data)?,
        to: brokers(data)?,
    })
}
