//! The share group of a scenario, and its history.

use std::ops::Range;

use crate::{batch::ValueId, history::PartitionRef, time::SimTime, workload::Target};

pub(crate) const GROUP: &str = "queue";
pub(crate) const STATE_TOPIC: &str = "__share_group_state";
pub(crate) const DEAD_LETTER_TOPIC: &str = "dlq.queue";
pub(crate) const LOCK_MS: u32 = 2_000;

/// What the members know of the scenario.
#[derive(Clone, Debug)]
pub(crate) struct SharePlan {
    pub(crate) nodes: usize,
    pub(crate) delivery_limit: i16,
    /// The partitions whose leaders are the share coordinator and the group coordinator.
    pub(crate) state: Target,
    pub(crate) offsets: Target,
    /// The partitions of plain clients, then those that transactions write.
    pub(crate) data: Vec<Target>,
    /// The transaction coordinator's partition.
    pub(crate) transactions: Option<PartitionRef>,
    pub(crate) dead_letters: Option<Target>,
}

/// The values are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcknowledgeType {
    Accept = 1,
    NodeFactory = 2,
    Reject = 3,
    Renew = 4,
}

/// A range of offsets in one partition, with its acknowledge type.
pub(crate) type Acknowledgement = (PartitionRef, Range<i64>, AcknowledgeType);

/// A record of the dead-letter topic.
#[derive(Clone, Debug)]
pub(crate) struct DeadLetter {
    /// Its own offset.
    pub(crate) position: i64,
    pub(crate) source: (PartitionRef, i64),
    pub(crate) value: Option<ValueId>,
    pub(crate) deliveries: i16,
}

/// What a member did or saw. It has one request in flight at a time; `sent` is when that left.
#[derive(Clone, Debug)]
pub(crate) enum ShareObservation {
    /// A ShareFetch for these partitions is sent.
    Fetching(Vec<PartitionRef>, SimTime),
    /// The response to the request sent at that time arrived.
    Fetched(Vec<PartitionRef>, SimTime),
    /// It acquired records, each with this delivery count.
    Delivered {
        partition_ref: PartitionRef,
        offsets: Range<i64>,
        count: i16,
        sent: SimTime,
    },
    Acknowledging(Vec<Acknowledgement>),
    /// The response to an acknowledgement, in the session that delivered the records.
    Acknowledged {
        acknowledgement: Acknowledgement,
        code: i16,
        sent: SimTime,
    },
    /// A response broke a guarantee by itself.
    Wrong {
        guarantee: &'static str,
        seen: String,
    },
    /// The last member cannot finish yet.
    Waiting(String),
    /// The start offset that the group has stored for a partition.
    StartOffset(PartitionRef, i64),
    /// The whole dead-letter topic, once the group has no lag.
    DeadLetters(Vec<DeadLetter>),
    /// The group has no lag.
    Final,
}
