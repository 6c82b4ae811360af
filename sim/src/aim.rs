//! Targets a fault at the node that has a given role when the fault fires.

use serde::{Deserialize, Serialize};

use crate::{
    network::Ends,
    plan::{Fault, node_id},
};

/// A role that a node has at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Aim {
    /// The active controller.
    Controller,
    /// The leader of a partition.
    Leader {
        /// The partition's index in the scenario, modulo the partition count.
        partition_ref: usize,
    },
    /// A follower of a partition.
    Follower {
        /// The partition, as above.
        partition_ref: usize,
        /// The follower's index, in node order.
        nth: usize,
    },
    /// The leader of `_schemas`, which need not be among the scenario's partitions.
    SchemaRegistry,
    /// The leader of one of a cluster link's mirrors.
    Mirror,
}

impl Fault {
    /// Retargets the fault at the node with the index `to`, in a cluster of `nodes` nodes.
    #[must_use]
    pub(crate) fn moved_to(mut self, (to, nodes): (usize, usize)) -> Self {
        match &mut self {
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
            | Self::Link { node, .. } => *node = node_id(to),
            Self::NetworkPartition { blocked, .. } | Self::Jam { path: blocked, .. } => {
                for ends in [&mut blocked.from, &mut blocked.to] {
                    match ends {
                        Ends::Node(node) => *node = node_id(to),
                        Ends::After(steps) => *ends = Ends::Node(node_id((to + *steps) % nodes)),
                        Ends::Nodes | Ends::Clients | Ends::All => {}
                    }
                }
            }
            Self::Together(faults) => {
                for fault in faults {
                    *fault = fault.clone().moved_to((to, nodes));
                }
            }
            Self::Operator(fault) => fault.move_to(node_id(to)),
            other => assert!(other.node().is_none(), "{other:?} keeps its node"),
        }
        self
    }
}
