//! The history of idempotent producers and group members, beyond the reads and writes of [`Note`](crate::history::Note).

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    protocol::ErrorCode,
    time::{Instant, Now},
};

use crate::{client::Client, group::MemberFault, history::PartitionRef};

/// A client that also records [`Observation`]s.
pub(crate) trait Application: Client {
    /// Takes the observations made since the last call.
    fn take_observations(&mut self) -> Vec<Observation>;

    /// Applies a fault to a group member. Returns whether it had an effect.
    fn inject(&mut self, _now: Now, _fault: MemberFault) -> bool {
        false
    }
}

pub(crate) type Offsets = BTreeMap<PartitionRef, i64>;

/// The offset that OffsetFetch returns where none is committed.
pub(crate) const NO_OFFSET: i64 = -1;

/// Something that an application did or saw. Times are on the clients' clock, which is exact.
#[derive(Clone, Debug)]
pub(crate) enum Observation {
    /// One of [`ACTIVITIES`](crate::report::ACTIVITIES) happened.
    Activity(&'static str),
    /// An audit saw a wrong result.
    Mismatch(crate::audit::Mismatch),
    /// The values of this producer (their upper 32 bits) are written idempotently, in ascending order.
    Idempotent {
        producer: u64,
    },
    /// InitProducerId returned an id.
    ProducerId {
        id: i64,
    },
    /// A batch was rejected as out of order although its predecessor had been acknowledged at offset `previous`, and
    /// created at `since`.
    OutOfOrder {
        partition_ref: PartitionRef,
        previous: Option<i64>,
        since: Instant,
    },
    /// An observation by a member of the group with this index.
    Group(usize, GroupObservation),
    Transaction(crate::transaction::TransactionObservation),
    Share(crate::share::ShareObservation),
    Schema(crate::schemas::SchemaObservation),
    Link(crate::linking::LinkObservation),
}

/// What a group member did or saw.
///
/// A `tenure` numbers an uninterrupted membership of one client. It ends when the member gives up all its partitions: it is
/// fenced, leaves, or rejoins eagerly. Once the coordinator has removed a member, nothing in that tenure may succeed.
#[derive(Clone, Debug)]
pub(crate) enum GroupObservation {
    /// The client consumes in the group; `heartbeats` says whether it reports its heartbeats.
    Subscribed { heartbeats: bool },
    /// The member now owns exactly these partitions.
    Owns {
        tenure: u32,
        partition_refs: BTreeSet<PartitionRef>,
    },
    /// A request failed; this only explains a finding.
    Failed(ErrorCode),
    /// The tenure is over.
    Ended { tenure: u32 },
    /// The coordinator treated the member as valid in a request sent no earlier than `sent`.
    Confirmed { tenure: u32, sent: Instant },
    /// A classic heartbeat succeeded. That confirms nothing: as in Kafka, a loading coordinator accepts any.
    Heartbeat { tenure: u32 },
    /// The member processed the offsets `from..to`.
    Consumed {
        partition_ref: PartitionRef,
        from: i64,
        to: i64,
    },
    /// These offsets may be committed from now on; `once` if by a single request that is sent now.
    Committing { offsets: Offsets, once: bool },
    /// A commit sent no earlier than `sent` was acknowledged.
    Committed {
        tenure: u32,
        sent: Instant,
        offsets: Offsets,
    },
    /// The commit sent at `sent` was rejected with an error that excludes a write.
    CommitRejected { sent: Instant },
    /// An OffsetFetch sent no earlier than `sent` returned these offsets.
    Fetched { sent: Instant, offsets: Offsets },
}

/// Maps a tenure to that of its late commit, and back.
pub(crate) const fn paired_tenure(tenure: u32) -> u32 {
    u32::MAX - tenure
}
