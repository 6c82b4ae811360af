//! Defines the events and errors that a quorum replica reports to its host.

use bytes::Bytes;

use crate::{
    event::Event,
    ids::{Epoch, NodeId, Offset},
};

/// An event for the host, which must apply events in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RaftEvent {
    /// A snapshot was loaded, and replaces all of the host's state.
    SnapshotLoaded {
        /// One past the last offset that it replaces.
        end_offset: Offset,
        /// Epoch of the entry before that.
        epoch: Epoch,
        /// The metadata records.
        records: Vec<Bytes>,
    },
    /// Records are committed: every future leader has them.
    Committed {
        /// Offset of the first.
        base_offset: Offset,
        /// Epoch of the leader that appended them.
        epoch: Epoch,
        /// The metadata records of one append.
        records: Vec<Bytes>,
    },
    /// A sole voter is bootstrapping a cluster in an empty directory. The host must persist the new identity and then call
    /// [`Raft::identity_written`](super::Raft::identity_written). Nothing is committed before that.
    Bootstrapping,
    /// This replica is the leader and has emitted all previously committed records. The host may append.
    BecameLeader {
        /// The new leader epoch.
        epoch: Epoch,
    },
    /// This replica is no longer the leader. Appends that were not reported as committed may be lost.
    LostLeadership {
        /// The epoch that it led.
        epoch: Epoch,
    },
    /// The known leader, or its epoch, has changed.
    LeaderChanged {
        /// The current epoch.
        epoch: Epoch,
        /// Its leader, where known.
        leader: Option<NodeId>,
    },
    /// This node and a peer disagree about a cluster id or voter identity. An operator should investigate.
    Warning {
        /// The problem and its remedy.
        message: String,
    },
    /// The host should pass its state as of this event to [`Raft::write_snapshot`](super::Raft::write_snapshot).
    SnapshotNeeded {
        /// One past the last offset that the state reflects.
        at: Offset,
    },
    /// The shutdown is complete and the log is durable.
    Closed,
    /// An event for the node's log and the checkers; the host forwards it unchanged.
    Notice(Event),
    /// This replica has failed permanently.
    Fatal {
        /// The cause and its remedy.
        message: String,
    },
}

/// Why records were not appended; nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// This replica is not the leader, or has not emitted [`RaftEvent::BecameLeader`] yet.
    #[error("not the leader of epoch {epoch}")]
    NotLeader {
        /// The epoch this replica knows.
        epoch: Epoch,
        /// Its leader, where known.
        leader: Option<NodeId>,
    },
    /// There is nothing to append.
    #[error("an append needs a record")]
    Empty,
    /// The records do not fit into one batch, and only a batch is atomic.
    #[error("the records exceed the metadata log's maximum batch size")]
    TooLarge,
}
