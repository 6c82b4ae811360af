//! Faults that no healing ends.

use seedlog_core::ids::NodeId;
use serde::{Deserialize, Serialize};

/// A condition that lasts to the end of the run. Clients write meanwhile, and must get what they would get from Kafka.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LastingFault {
    /// All nodes pause in turn. The scenario gets Kafka's default timeouts, by which that removes no replica.
    Pauses {
        /// The length of a pause, in milliseconds.
        for_ms: u64,
        /// The time between the pauses of one node, in milliseconds.
        every_ms: u64,
    },
    /// The object store rejects a share of all requests.
    FlakyStore {
        /// That share.
        percent: u32,
    },
    /// The object store is at its quota: it rejects every PUT and COPY, and allows the rest.
    FullStore,
    /// Some nodes restart with a wrong wall clock. Skipped unless they are a minority of all nodes.
    WrongClocks {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// How far ahead, in milliseconds.
        off_ms: i64,
    },
    /// Replication throttles and one client's quota are below the write rate. Meant for [`Trigger::End`](super::Trigger::End),
    /// because a throttled replica that is far behind never catches up.
    Throttles,
    /// A majority of the dedicated controllers dies, or else the control plane is partitioned between all nodes. Meant for
    /// [`Trigger::End`](super::Trigger::End), because no broker can start without a quorum.
    NoQuorum,
}

impl LastingFault {
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Pauses { .. } => "lasting-pauses",
            Self::FlakyStore { .. } => "lasting-store-errors",
            Self::FullStore => "lasting-full-store",
            Self::WrongClocks { .. } => "lasting-wrong-clocks",
            Self::Throttles => "lasting-throttles",
            Self::NoQuorum => "lasting-quorum-loss",
        }
    }
}

impl super::Plan {
    pub(crate) fn lasting_faults(&self) -> impl Iterator<Item = &LastingFault> {
        self.faults.iter().filter_map(|fault| match &fault.what {
            super::Fault::Lasting(fault) => Some(fault),
            _ => None,
        })
    }
}
