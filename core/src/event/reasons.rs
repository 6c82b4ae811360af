//! The causes that events carry.

use std::fmt;

use crate::{
    ids::{Epoch, Offset},
    storage::StorageFault,
};

/// Why a partition went offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfflineReason {
    /// Bytes below the synced mark fail their check.
    Damaged,
    /// A file below the synced mark is missing or short.
    Missing,
    /// The storage failed.
    Fault(StorageFault),
}

impl OfflineReason {
    /// [`Self::Damaged`] by its standard name.
    pub(crate) const CORRUPT: Self = Self::Damaged;
}

impl fmt::Display for OfflineReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged => f.write_str("fsynced data is corrupt"),
            Self::Missing => f.write_str("fsynced data is missing"),
            Self::Fault(fault) => fault.fmt(f),
        }
    }
}

/// Why a follower does not take what its leader sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadFault {
    /// The bytes are no whole batch, or its checksum does not fit.
    #[error("invalid batch at offset {at}")]
    Invalid {
        /// Where the batch should have been.
        at: Offset,
    },
    /// A batch does not continue the log.
    #[error("batch starts at offset {found}, expected {expected}")]
    Unordered {
        /// The log end.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// A batch is of an epoch that cannot stand here.
    #[error("unexpected leader epoch {found} at offset {at}")]
    Epoch {
        /// The batch's base offset.
        at: Offset,
        /// Its epoch.
        found: Epoch,
    },
}

/// Why a log start moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    /// `retention.ms`.
    RetentionTime,
    /// `retention.bytes`.
    RetentionSize,
    /// A DeleteRecords request.
    DeleteRecords,
    /// The leader's log begins there.
    LeaderLogStart,
    /// A snapshot of the metadata took the place of its log's first records.
    Snapshot,
}
