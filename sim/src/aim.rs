//! Targets a fault at the node that has a given role when the fault fires.

use serde::{Deserialize, Serialize};

use crate::{network::Ends, plan::Fault};

/// A role that a node has at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Aim {
    /// The active controller.
    Controller,
    /// The leader of a partition.
    Leader {
        /// The partition's index in the scenario, modulo the partition count.
        place: usize,
    },
    /// A follower of a partition.
    Follower {
        /// The partition, as above.
        place: usize,
        /// The follower's index, in node order.
        nth: usize,
    },
}

impl Aim {
    /// The leader of `_schemas`, which need not be among the scenario's partitions.
    pub const SCHEMA_REGISTRY: Self = Self::Leader {
        place: u32::MAX as usize,
    };
    /// The leader of one of a cluster link's mirrors.
    pub const MIRROR: Self = Self::Leader {
        place: u32::MAX as usize - 1,
    };
}

impl Fault {
    /// Retargets the fault at node `to` in a cluster of `nodes` nodes.
    #[must_use]
    pub fn moved_to(mut self, (to, nodes): (usize, usize)) -> Self {
        match &mut self {
            Self::Crash { node, .. }
            | Self::PowerLoss { node, .. }
            | Self::Pause { node, .. }
            | Self::Join { node }
            | Self::Starve { node, .. }
            | Self::CleanStop { node, .. }
            | Self::Wipe { node, .. }
            | Self::Damage { node, .. }
            | Self::Corrupt { node, .. }
            | Self::Disk { node, .. }
            | Self::Clock { node, .. }
            | Self::Snapshot { node }
            | Self::Restore { node, .. }
            | Self::NeverReturn { node }
            | Self::ForceQuorum { node }
            | Self::FailRequests { node, .. }
            | Self::Link { node, .. } => *node = to,
            Self::Cut { cut, .. } | Self::Jam { path: cut, .. } => {
                for ends in [&mut cut.from, &mut cut.to] {
                    match ends {
                        Ends::Node(node) => *node = to,
                        Ends::After(places) => *ends = Ends::Node((to + *places) % nodes),
                        Ends::Nodes | Ends::Clients | Ends::All => {}
                    }
                }
            }
            Self::Together(faults) => {
                for fault in faults {
                    *fault = fault.clone().moved_to((to, nodes));
                }
            }
            Self::Operator(fault) => fault.move_to(to),
            other => assert!(other.node().is_none(), "{other:?} keeps its node"),
        }
        self
    }
}
