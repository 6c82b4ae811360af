//! Fault triggers: a time, a storage operation, or a broker event at which faults do most harm.

use serde::{Deserialize, Serialize};

use crate::glob::Glob;
use seedlog_core::ids::NodeId;

/// The condition on which a fault fires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// At a point in simulated time, in milliseconds since the start of the safety phase.
    At(u64),
    /// At the nth matching storage operation of a node since the start of the safety phase, counted from 1.
    Storage {
        /// The node.
        node: NodeId,
        /// The kind of operation.
        kind: OpKind,
        /// The files.
        file: Glob,
        /// The occurrence, counted from 1.
        nth: u64,
        /// Before, within or after its effect.
        moment: Moment,
    },
    /// When all other faults end: it stays to the end of the run.
    Heal,
    /// After the nth decisive event of a node since the start of the safety phase, counted from 1.
    Event {
        /// The node.
        node: NodeId,
        /// The event to wait for.
        event: Decisive,
        /// The occurrence, counted from 1.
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
    /// This many thousandths of a write reach the disk; any other operation has no effect.
    Within(u32),
    /// It takes effect, but its completion never arrives.
    After,
}

/// A kind of storage operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum OpKind {
    /// Any of them.
    Any,
    /// List a directory.
    List,
    /// Create a directory.
    CreateDir,
    /// Open a file.
    Open,
    /// Write bytes.
    Write,
    /// Read bytes.
    Read,
    /// Truncate or extend a file.
    Truncate,
    /// Fsync files and directories.
    Sync,
    /// Rename a file or directory.
    Rename,
    /// Remove a file.
    Remove,
    /// Remove a directory.
    RemoveDir,
    /// Close a file.
    Close,
}

impl OpKind {
    /// Whether a trigger for this kind fires at an operation of `other`.
    #[must_use]
    pub(crate) fn covers(self, other: Self) -> bool {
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
    /// Recovery truncated a log's tail.
    TailTruncated,
    /// A segment rolled.
    SegmentRolled,
    /// A high watermark moved.
    HighWatermark,
    /// The log start moved.
    LogStartMoved,
    /// A leader epoch began.
    BecameLeader,
    /// A response was sent to a client.
    Responded,
    /// It follows a leader in a new epoch.
    BecameFollower,
    /// A follower is about to truncate a divergent log.
    LogDiverged,
    /// A leader has proposed an ISR change, which is in flight.
    IsrProposed,
    /// The broker learned of a new leader or ISR.
    PartitionChanged,
    /// The node became the active controller.
    BecameController,
}
