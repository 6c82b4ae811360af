//! The moments of faults: a time, a storage operation, or an event of a node at which faults do most harm.

use serde::{Deserialize, Serialize};

use crate::glob::Glob;

/// The moment of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// At a point in simulated time, in milliseconds since the start of the safety phase.
    At(u64),
    /// At the nth matching storage operation of a node since the start of the safety phase, counted from 1.
    Storage {
        /// The node.
        node: usize,
        /// The kind of operation.
        kind: OpKind,
        /// The files.
        file: Glob,
        /// Which one.
        nth: u64,
        /// Before, within or after its effect.
        moment: Moment,
    },
    /// When all other faults end: it stays to the end of the run.
    Heal,
    /// After the nth decisive event of a node since the start of the safety phase, counted from 1.
    Event {
        /// The node.
        node: usize,
        /// What happens there.
        event: Decisive,
        /// Which one.
        nth: u64,
        /// How long after it, milliseconds. Faults that wait for the same event strike one after the other.
        #[serde(default)]
        after_ms: u64,
    },
    /// After the verdict and the audits, for a fault from which only an operator can recover. Only safety is checked afterwards.
    End,
}

/// Where in a storage operation a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Moment {
    /// The operation never reaches the disk.
    Before,
    /// So many of a thousand bytes of a write reach the disk; any other operation takes no effect.
    Within(u32),
    /// It takes effect, but its completion never arrives.
    After,
}

/// A kind of storage operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum OpKind {
    /// Any of them.
    Any,
    /// List a folder.
    List,
    /// Create a folder.
    CreateDir,
    /// Open a file.
    Open,
    /// Write bytes.
    Write,
    /// Read bytes.
    Read,
    /// Cut or extend a file.
    Truncate,
    /// Make files and folders durable.
    Sync,
    /// Rename a file or folder.
    Rename,
    /// Remove a file.
    Remove,
    /// Remove a folder.
    RemoveDir,
    /// Forget a file id.
    Close,
}

impl OpKind {
    /// Whether a trigger for this kind fires at an operation of `other`.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self == Self::Any || self == other
    }
}

/// An event of a node at which faults do most harm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Decisive {
    /// The broker became ready.
    Ready,
    /// A log opened.
    LogOpened,
    /// Recovery cut a tail.
    TailCut,
    /// A segment rolled.
    SegmentRolled,
    /// A high watermark moved.
    HighWatermark,
    /// The log start moved.
    LogStartMoved,
    /// A leader epoch began.
    BecameLeader,
    /// An answer left for a client.
    Answered,
    /// It follows a leader in a new epoch.
    BecameFollower,
    /// Its log is about to be cut, for it is not its leader's.
    LogDiverged,
    /// A leader asks for other in-sync replicas: the change is in flight.
    IsrProposed,
    /// It hears of another leader or of other in-sync replicas.
    PartitionChanged,
    /// It decides for the cluster from now on, and another no longer.
    BecameController,
}
