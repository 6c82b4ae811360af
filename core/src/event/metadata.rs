//! Committed metadata changes that operators follow.

use crate::ids::{NodeId, TopicName, TopicPartition};

/// A change that the controller quorum has committed. Every running node emits it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MetadataChange {
    /// A broker was fenced.
    BrokerFenced {
        /// The broker.
        broker: NodeId,
        /// Whether this ends a controlled shutdown.
        is_controlled: bool,
    },
    /// A broker was unfenced.
    BrokerUnfenced(NodeId),
    /// A broker was removed from the cluster.
    BrokerUnregistered(NodeId),
    /// A partition has a different leader.
    Leader {
        /// The partition.
        partition: TopicPartition,
        /// The previous leader.
        from: Option<NodeId>,
        /// The new leader; `None` if the partition is offline.
        to: Option<NodeId>,
    },
    /// A partition has a different ISR.
    Isr {
        /// The partition.
        partition: TopicPartition,
        /// The previous ISR.
        from: Vec<NodeId>,
        /// The new ISR.
        to: Vec<NodeId>,
    },
    /// A topic was created, or partitions were added to it.
    Partitions {
        /// The topic.
        topic: TopicName,
        /// The previous partition count; 0 for a new topic.
        from: i32,
        /// The new partition count.
        to: i32,
    },
    /// A topic was deleted.
    TopicDeleted(TopicName),
    /// A config of an existing topic changed.
    TopicConfig {
        /// The topic.
        topic: TopicName,
        /// The config.
        name: String,
        /// The new value; `None` if it was deleted.
        value: Option<String>,
    },
    /// A dynamic broker config changed. The value is omitted because it may be a secret.
    BrokerConfig {
        /// The broker; `None` for the cluster-wide default.
        broker: Option<NodeId>,
        /// The config.
        name: String,
        /// Whether a value was stored that Seedlog does not apply.
        is_ignored: bool,
    },
}
