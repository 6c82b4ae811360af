//! What a record has changed in the image.

use std::sync::Arc;

use super::{ConfigResource, TopicImage};
use crate::ids::{NodeId, TopicIdPartition, Uuid};

/// The effect of one replayed record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Change {
    /// No change that needs action.
    None,
    /// A feature's level.
    FeatureLevel(String),
    /// The cluster id was set.
    ClusterId,
    /// The voter set.
    Voters,
    /// A broker registered, changed or was unregistered.
    Broker(NodeId),
    /// A topic was created, still without partitions.
    TopicCreated(Uuid),
    /// A partition was created.
    PartitionCreated {
        /// The topic.
        topic_id: Uuid,
        /// The partition index.
        partition_id: i32,
    },
    /// A partition's leader, replicas or ISR changed.
    PartitionChanged {
        /// The topic.
        topic_id: Uuid,
        /// The partition index.
        partition_id: i32,
    },
    /// A leader from outside the ISR and ELR may lack committed records. The topic allows unclean elections, an operator requested
    /// one, or the replica had the best log.
    LeaderElectedUncleanly {
        /// The topic.
        topic_id: Uuid,
        /// The partition index.
        partition_id: i32,
    },
    /// A topic was deleted; this is its last state.
    TopicRemoved(Arc<TopicImage>),
    /// A config of this resource changed.
    Config(ConfigResource),
    /// The ELRs of these partitions were cleared, and their partition epochs bumped.
    ElrCleared(Vec<TopicIdPartition>),
}

impl Change {
    pub(crate) const fn adds_or_removes_partitions(&self) -> bool {
        matches!(
            self,
            Self::TopicCreated(_) | Self::PartitionCreated { .. } | Self::TopicRemoved(_)
        )
    }
}
