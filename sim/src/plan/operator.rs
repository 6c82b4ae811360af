//! Mistakes of the operator, which no failed machine explains.

use super::node_index;
use seedlog_core::ids::NodeId;
use serde::{Deserialize, Serialize};

/// A mistake that must cost no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum OperatorFault {
    /// A node restarts with other static settings. The scenario's remain the operator's intent.
    Misconfigure {
        /// The node.
        node: NodeId,
        /// The names and values.
        properties: Vec<(String, String)>,
    },
    /// A node's wall clock is set, in place of any earlier jump beyond the tolerance.
    SetClock {
        /// The node.
        node: NodeId,
        /// How far ahead, in milliseconds; 0 corrects it.
        off_ms: i64,
    },
    /// A node restarts with an object store, until the faults end.
    UseStore {
        /// The node.
        node: NodeId,
        /// Its store.
        store: Endpoint,
    },
    /// For so many milliseconds, the address of the object store leads to [`Endpoint::WebServer`] on all nodes.
    MisrouteStore(u64),
    /// Objects vanish from the store, as far as the in-sync replicas can upload them again.
    LoseObjects(LostObjects),
    /// Takes an atomic snapshot of all disks, for [`Self::StartCopy`].
    BackUp,
    /// Starts the last backup as a second cluster, on a network of its own and on the same object store.
    StartCopy {
        /// Starts only this node, after `seedlog recover` has forced a quorum on it.
        forced: Option<NodeId>,
        /// For how long, in milliseconds.
        for_ms: u64,
    },
}

/// What a node reaches at the address of its object store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Endpoint {
    /// The cluster's store.
    #[default]
    Right,
    /// A working store that no other node uses.
    Other,
    /// Acknowledges every request, keeps nothing, and returns a web page for reads.
    WebServer,
}

/// The objects that vanish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LostObjects {
    /// The chunks of remote segments; their indexes stay.
    Chunks,
    /// The indexes of one remote segment.
    Index,
    /// Chunks, indexes, and all objects that belong to no segment.
    Everything,
    /// One bit of the largest chunk of one remote segment. The object stays.
    Bit,
}

impl OperatorFault {
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Misconfigure { .. } => "other-defaults",
            Self::SetClock { .. } => "wrong-clock",
            Self::UseStore { .. } | Self::MisrouteStore(_) => "wrong-store",
            Self::LoseObjects(_) => "lost-objects",
            Self::BackUp => super::SNAPSHOT,
            Self::StartCopy { .. } => "cluster-copy",
        }
    }

    pub(crate) const fn node(&self) -> Option<usize> {
        match self {
            Self::Misconfigure { node, .. }
            | Self::SetClock { node, .. }
            | Self::UseStore { node, .. } => Some(node_index(*node)),
            _ => None,
        }
    }

    pub(crate) const fn move_to(&mut self, to: NodeId) {
        if let Self::Misconfigure { node, .. }
        | Self::SetClock { node, .. }
        | Self::UseStore { node, .. } = self
        {
            *node = to;
        }
    }
}

/// A step of [`Fault::Tiered`](super::Fault::Tiered). All but the first are meant for [`Trigger::End`](super::Trigger::End).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TieredRecovery {
    /// Saves the store and the metadata logs.
    Snapshot,
    /// Restores a new cluster from the saved store or the present one, which may lose an object. The copy is killed twice.
    Restore,
    /// Forces a quorum on a saved metadata log, which lacks the later uploads.
    Adopt,
    /// Turns tiering off for a topic, and on again.
    Disable,
}

impl TieredRecovery {
    pub(crate) const fn kind(self) -> &'static str {
        match self {
            Self::Snapshot => super::SNAPSHOT,
            Self::Restore => "store-restore",
            Self::Adopt => "upload-adoption",
            Self::Disable => "tiering-disabled",
        }
    }
}
