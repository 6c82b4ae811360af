//! Reports the leader's view of the quorum for DescribeQuorum.

use crate::{
    ids::{Epoch, NodeId, Offset},
    time::Timestamp,
};

use super::{
    Raft,
    leader::{Fetched, OBSERVER_SESSION_MS},
    role::Role,
    voters::ReplicaKey,
};

/// The quorum as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The leader's node id.
    pub leader: NodeId,
    /// The leader epoch.
    pub epoch: Epoch,
    /// One past the last committed offset.
    pub high_watermark: Offset,
    /// The voters in the order of their ids, the leader included.
    pub voters: Vec<ReplicaProgress>,
    /// The non-voters that fetch the log.
    pub observers: Vec<ReplicaProgress>,
}

/// The replication progress of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The replica's node id and directory id.
    pub replica: ReplicaKey,
    /// One past the last offset that it holds durably; -1 until it has fetched in this epoch.
    pub log_end: Offset,
    /// When it fetched last, by the leader's wall clock; -1 when it has not.
    pub last_fetch: Timestamp,
    /// When it was last caught up with the leader; -1 if never.
    pub last_caught_up: Timestamp,
}

impl Raft {
    /// Returns the quorum as this replica sees it, if it leads.
    #[must_use]
    pub(crate) fn describe_quorum(&self, now: Timestamp) -> Option<QuorumDescription> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let known = |key: ReplicaKey, fetched: Fetched| ReplicaProgress {
            replica: key,
            log_end: fetched.end,
            last_fetch: fetched.at,
            last_caught_up: fetched.caught_up_at,
        };
        let unknown = |replica| ReplicaProgress {
            replica,
            log_end: -1,
            last_fetch: Timestamp::NONE,
            last_caught_up: Timestamp::NONE,
        };
        let own = ReplicaProgress {
            replica: self.local.key,
            log_end: self.log.flushed_end(),
            last_fetch: now,
            last_caught_up: now,
        };
        let voters = self.voters().iter().map(|voter| {
            if voter.id == self.local.key.id {
                return own;
            }
            leader
                .replicas()
                .find(|(key, _)| voter.is(*key))
                .map_or_else(
                    || unknown(voter.key()),
                    |(key, fetched)| known(key, fetched),
                )
        });
        let observers = leader
            .replicas()
            .filter(|(key, _)| !self.voters().contains(*key))
            .filter(|(key, fetched)| {
                self.timing.last_input() < fetched.last_contact.plus_millis(OBSERVER_SESSION_MS)
                    && !leader.is_superseded(*key, fetched.last_contact)
            })
            .map(|(key, fetched)| known(key, fetched))
            .chain((!self.voters().contains(own.replica)).then_some(own));
        Some(QuorumDescription {
            leader: self.local.key.id,
            epoch: self.epoch(),
            high_watermark: self.high_watermark(),
            voters: voters.collect(),
            observers: observers.collect(),
        })
    }
}
