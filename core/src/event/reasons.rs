//! The causes that events carry.

use std::fmt;

use crate::{
    ids::{Epoch, Offset},
    storage::StorageFault,
};

/// Why a partition went offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfflineReason {
    /// Data below the flushed offset is corrupt.
    Corrupt,
    /// A file below the flushed offset is missing or too short.
    Missing,
    /// The storage failed.
    Fault(StorageFault),
}

impl fmt::Display for OfflineReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt => f.write_str("fsynced data is corrupt"),
            Self::Missing => f.write_str("fsynced data is missing"),
            Self::Fault(fault) => fault.fmt(f),
        }
    }
}

/// Why a follower rejects fetched records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadFault {
    /// A batch is incomplete, or its CRC does not match.
    #[error("invalid batch at offset {at}")]
    Invalid {
        /// The batch's expected offset.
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
    /// A batch's leader epoch is invalid at this offset.
    #[error("unexpected leader epoch {found} at offset {at}")]
    Epoch {
        /// The batch's base offset.
        at: Offset,
        /// Its epoch.
        found: Epoch,
    },
}

/// Why a log start offset advanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    /// `retention.ms`.
    RetentionTime,
    /// `retention.bytes`.
    RetentionSize,
    /// A DeleteRecords request.
    DeleteRecords,
    /// The follower adopted the leader's log start offset.
    LeaderLogStart,
    /// A snapshot replaced the start of the metadata log.
    Snapshot,
}
