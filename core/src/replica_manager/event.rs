//! Events of the replica manager, and the tags that route results to their callers.

use crate::{
    id_ranges::{ORIGIN_MASK, ORIGIN_SHIFT},
    log::{FetchSlice, FoundOffset, ReadError, ReadId},
    replication::{AckToken, Acknowledged, AppendFailure, SlotId},
    storage::{FilePath, StorageFault},
};

/// Something that the broker routes or reacts to.
#[derive(Debug)]
pub(crate) enum ReplicaEvent {
    /// An append, read or lookup has finished. Only its caller is notified.
    Completed(Origin, Completed),
    /// A partition changed. Every caller is notified.
    Partition(SlotId, PartitionChange),
    /// A log has written everything that a clean shutdown needs.
    LogClosed(SlotId),
    /// The sizes of all closed logs that requests wait for are known.
    SizesKnown,
    /// `meta.properties` is durable.
    IdentityWritten,
    /// The log directory failed: which bytes are durable is unknown.
    LogDirFailed(FilePath, StorageFault),
    /// The last file of the shutdown is durable.
    MarkedClean,
}

/// The result of an asynchronous operation, under the caller's own id.
#[derive(Debug)]
pub(crate) enum Completed {
    Append(AckToken, Result<Acknowledged, AppendFailure>),
    Read(ReadId, Result<FetchSlice, ReadError>),
    Lookup(ReadId, Result<Option<FoundOffset>, ReadError>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum PartitionChange {
    /// The log is open, or never will be.
    Opened,
    /// The log has more records for followers.
    Grown,
    /// The high watermark advanced.
    HighWatermark,
    /// The replica leads in its assigned epoch, and accepts appends.
    BecameLeader,
    /// The replica's role changed, or its log is gone.
    Role,
    /// A new log start offset is durable.
    LogStart,
    /// A new log start offset could not be checkpointed.
    LogStartFailed,
}

/// The caller of an append or read.
///
/// Partitions carry an opaque id per operation. The origin is stored in that id, so routing a result needs no table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The frontend. Its tag is zero, so it uses its ids as they are.
    Client = 0,
    GroupCoordinator = 1,
    TransactionCoordinator = 2,
    ShareCoordinator = 3,
    Upload = 4,
    SchemaRegistry = 5,
    Mirror = 6,
}

impl Origin {
    pub(super) fn tag(self, id: u64) -> u64 {
        assert_eq!(
            id & ORIGIN_MASK,
            0,
            "ids are counters and stay below the tag"
        );
        id | (self as u64) << ORIGIN_SHIFT
    }

    pub(super) fn untag(id: u64) -> (Self, u64) {
        let origin = match (id & ORIGIN_MASK) >> ORIGIN_SHIFT {
            0 => Self::Client,
            1 => Self::GroupCoordinator,
            2 => Self::TransactionCoordinator,
            3 => Self::ShareCoordinator,
            4 => Self::Upload,
            5 => Self::SchemaRegistry,
            6 => Self::Mirror,
            tag => unreachable!("no caller has tag {tag}"),
        };
        (origin, id & !ORIGIN_MASK)
    }
}
