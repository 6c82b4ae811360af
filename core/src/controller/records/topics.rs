//! Bodies of the records about topics. Frozen: a change is a new version beside the old one.

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, NodeId, Uuid};

/// A new topic; its configs and partitions follow in the same batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicV1 {
    /// The topic's id, never used again.
    pub topic_id: Uuid,
    /// Its name, unique while it lives.
    pub name: String,
}

/// Deletes a topic with its partitions and configs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveTopicV1 {
    /// The topic.
    pub topic_id: Uuid,
}

/// A partition's full state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionV1 {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
    /// The assigned replicas, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The log directory of each replica, in the same order.
    pub directories: Vec<Uuid>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// The eligible leader replicas (KIP-966).
    pub elr: Vec<NodeId>,
    /// The last known ELR, whose members may have lost data.
    pub last_known_elr: Vec<NodeId>,
    /// Replicas that a reassignment is about to remove.
    pub removing_replicas: Vec<NodeId>,
    /// Replicas that a reassignment is about to add.
    pub adding_replicas: Vec<NodeId>,
    /// The leader; -1 if there is none.
    pub leader: NodeId,
    /// Whether the leader was elected uncleanly and has not recovered yet.
    pub leader_recovering: bool,
    /// Rises with each new leader.
    pub leader_epoch: Epoch,
    /// Rises with each change of this record.
    pub partition_epoch: i32,
}

/// A change of a partition; `None` leaves a part as it is.
///
/// Each change raises the partition epoch; one with a leader, even the same one, raises the leader epoch too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionChangeV1 {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
    /// The new in-sync replicas.
    pub isr: Option<Vec<NodeId>>,
    /// The new leader, -1 for none.
    pub leader: Option<NodeId>,
    /// The new replicas.
    pub replicas: Option<Vec<NodeId>>,
    /// The new directories, one for each replica.
    pub directories: Option<Vec<Uuid>>,
    /// The new eligible leader replicas.
    pub elr: Option<Vec<NodeId>>,
    /// The new last known ELR.
    pub last_known_elr: Option<Vec<NodeId>>,
    /// The new removing replicas.
    pub removing_replicas: Option<Vec<NodeId>>,
    /// The new adding replicas.
    pub adding_replicas: Option<Vec<NodeId>>,
    /// Whether the leader is recovering from an unclean election.
    pub leader_recovering: Option<bool>,
}

impl PartitionChangeV1 {
    /// Creates an empty change.
    #[must_use]
    pub const fn none(topic_id: Uuid, partition_id: i32) -> Self {
        Self {
            topic_id,
            partition_id,
            isr: None,
            leader: None,
            replicas: None,
            directories: None,
            elr: None,
            last_known_elr: None,
            removing_replicas: None,
            adding_replicas: None,
            leader_recovering: None,
        }
    }

    /// Returns whether the change is empty.
    #[must_use]
    pub fn is_none(&self) -> bool {
        *self == Self::none(self.topic_id, self.partition_id)
    }
}

/// Clears the ELRs of one topic or of all, after a change of the min ISR.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClearElrV1 {
    /// The topic's name; all topics if absent.
    pub topic_name: Option<String>,
}

/// A partition's latest elections from outside the ISR and ELR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaderRecoveryV1 {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
    /// The leader epoch of the latest such election; -1 for none.
    pub epoch: Epoch,
    /// The leader epoch of the latest unclean one, which was requested or configured; -1 for none.
    pub unclean_epoch: Epoch,
}
