//! The settings and events of a group consumer.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    client::{ConsumerEvent, RequestError},
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
};

/// Settings of a group member, with Kafka's defaults.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupConfig {
    /// The group (`group.id`).
    pub group_id: String,
    /// The subscribed topics.
    pub topics: BTreeSet<TopicName>,
    /// The time without a heartbeat after which the coordinator removes the member (`session.timeout.ms`).
    pub session_timeout_ms: u64,
    /// The time between heartbeats (`heartbeat.interval.ms`).
    pub heartbeat_interval_ms: u64,
    /// How long a rebalance waits for this member to rejoin (`max.poll.interval.ms`).
    pub rebalance_timeout_ms: u64,
    /// The time between commits of stored offsets (`auto.commit.interval.ms`).
    pub auto_commit_interval_ms: u64,
}

impl GroupConfig {
    /// Subscribes to `topics` with Kafka's defaults.
    #[must_use]
    pub fn new(group_id: &str, topics: impl IntoIterator<Item = TopicName>) -> Self {
        Self {
            group_id: group_id.to_owned(),
            topics: topics.into_iter().collect(),
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 3_000,
            rebalance_timeout_ms: 300_000,
            auto_commit_interval_ms: 5_000,
        }
    }
}

/// An event of a [`GroupConsumer`](super::GroupConsumer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupEvent {
    /// The member owns these partitions until the next `Revoked`, or until it is closed.
    Assigned {
        /// The id that the coordinator gave the member.
        member_id: String,
        /// The group's generation.
        generation: i32,
        /// The partitions with their committed offsets. Without one, `auto.offset.reset` applies.
        offsets: BTreeMap<TopicPartition, Option<Offset>>,
    },
    /// A cooperative member has completed a rebalance; it gets this event in place of `Assigned`. It keeps the partitions that are not
    /// named.
    Reassigned {
        /// The id that the coordinator gave the member.
        member_id: String,
        /// The group's generation.
        generation: i32,
        /// The new partitions with their committed offsets.
        added: BTreeMap<TopicPartition, Option<Offset>>,
        /// If there are any, store their last offsets, then call [`release`](super::GroupConsumer::release).
        revoked: BTreeSet<TopicPartition>,
    },
    /// Records of an owned partition, or another event about it.
    Consumer(ConsumerEvent),
    /// All partitions are revoked. Store the last offsets, then call [`release`](super::GroupConsumer::release).
    Revoked {
        /// The member was fenced: others may own the partitions already, and nothing more is committed.
        lost: bool,
    },
    /// The coordinator acknowledged a commit.
    Committed {
        /// The generation of the commit.
        generation: i32,
        /// The committed offsets.
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    /// Stored offsets were not acknowledged, so their records may be delivered again. An earlier attempt whose response was lost may
    /// have committed them.
    CommitFailed {
        /// The offsets.
        offsets: BTreeMap<TopicPartition, Offset>,
        /// The reason.
        error: ErrorCode,
    },
    /// The member cannot continue; `Closed` follows.
    Failed(RequestError),
    /// The last event.
    Closed,
}
