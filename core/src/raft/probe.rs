//! Exposes a replica's internal state to white-box checkers.

use crate::ids::{Epoch, NodeId, Offset};

use super::{Raft, role::Role, snapshot::SnapshotId, voters::ReplicaKey};

/// The state of a replica at one moment, version 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftProbe {
    /// The role, by Kafka's name.
    pub role: &'static str,
    /// The current epoch.
    pub epoch: Epoch,
    /// The epoch of the durable vote.
    pub voted_epoch: Epoch,
    /// The durable vote.
    pub voted: Option<ReplicaKey>,
    /// The leader, where known.
    pub leader: Option<NodeId>,
    /// First offset of the log.
    pub log_start: Offset,
    /// One past the last offset.
    pub log_end: Offset,
    /// One past the last durable offset.
    pub flushed_end: Offset,
    /// One past the last committed offset.
    pub high_watermark: Offset,
    /// The latest durable snapshot.
    pub latest_snapshot: Option<SnapshotId>,
}

impl Raft {
    /// Returns each voter's flushed offset as the leader knows it, including its own. Empty in other roles.
    #[must_use]
    pub(crate) fn counted_ends(&self) -> Vec<(NodeId, Offset)> {
        let Role::Leader(leader) = &self.role else {
            return Vec::new();
        };
        leader.counted_ends()
    }

    /// Returns the replica's current state.
    #[must_use]
    pub(crate) fn probe(&self) -> RaftProbe {
        let durable = self.election_store.durable();
        RaftProbe {
            role: self.role.name(),
            epoch: self.epoch(),
            voted_epoch: durable.epoch,
            voted: durable.voted,
            leader: self.leader_id(),
            log_start: self.log.start(),
            log_end: self.log.end(),
            flushed_end: self.log.flushed_end(),
            high_watermark: self.high_watermark(),
            latest_snapshot: self.snapshots.latest(),
        }
    }
}
