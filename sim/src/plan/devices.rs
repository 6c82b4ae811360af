//! Faults of a node's disk, clock and connections.

use seedlog_core::storage::FaultKind;
use serde::{Deserialize, Serialize};

use crate::glob::Glob;

/// A disk fault in a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlannedDiskFault {
    /// Syncs of matching files fail.
    FailSync {
        /// The files to match.
        file: Glob,
        /// The number of failures.
        times: u32,
    },
    /// Writes to matching files fail.
    FailWrite {
        /// The files to match.
        file: Glob,
        /// The number of failures.
        times: u32,
        /// No space left, or a device error.
        no_space: bool,
        /// Whether a prefix is written before the error.
        short: bool,
    },
    /// Reads of matching files fail.
    FailRead {
        /// The files to match.
        file: Glob,
        /// The number of failures.
        times: u32,
    },
    /// A write is acknowledged and goes nowhere.
    LoseWrite {
        /// The files to match.
        file: Glob,
    },
    /// Fsyncs succeed without making anything durable.
    Lie {
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// Operations take effect late.
    Stall {
        /// For how long, milliseconds.
        for_ms: u64,
        /// Whether only syncs stall.
        syncs_only: bool,
    },
    /// The disk's free space is limited.
    Full {
        /// Bytes left.
        room: u64,
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// Fsyncs of partition segments and of their flushed offsets succeed, but leave the data in a volatile cache. Unlike
    /// [`Self::Lie`], this spares the metadata log, so no checker exempts the node.
    LieAboutLogs {
        /// For how long, milliseconds. The next fsync after that writes the cache out.
        for_ms: u64,
    },
    /// No operation ever completes again, also after a restart and when all other faults end.
    Hang {
        /// Whether only fsyncs hang.
        syncs_only: bool,
    },
    /// The file system is remounted read-only.
    ReadOnly {
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// There is no space for a new file or directory, while the existing ones can grow.
    NoInodes {
        /// For how long, milliseconds.
        for_ms: u64,
    },
}

impl PlannedDiskFault {
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::FailSync { .. } => "failed-sync",
            Self::FailWrite { .. } => "write-error",
            Self::FailRead { .. } => "read-error",
            Self::LoseWrite { .. } => "lost-write",
            Self::Lie { .. } | Self::LieAboutLogs { .. } => "lying-sync",
            Self::Stall { .. } => "disk-stall",
            Self::Full { .. } => "disk-full",
            Self::Hang { .. } => "disk-hung",
            Self::ReadOnly { .. } => "disk-read-only",
            Self::NoInodes { .. } => "no-inodes",
        }
    }

    /// The fault kind of a failing write.
    #[must_use]
    pub const fn write_fault(no_space: bool) -> FaultKind {
        if no_space {
            FaultKind::NoSpace
        } else {
            FaultKind::Io
        }
    }
}

/// A clock fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockFault {
    /// The wall clock jumps.
    Jump {
        /// How far, milliseconds; negative is back.
        by_ms: i64,
    },
    /// Both clocks run fast or slow until the heal.
    Drift {
        /// Parts per million.
        ppm: i64,
    },
    /// The wall clock flips between two values.
    Strobe {
        /// How far apart, milliseconds.
        by_ms: i64,
        /// How fast, milliseconds.
        period_ms: u64,
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// The monotonic clock stands still.
    Stall {
        /// For how long, milliseconds.
        for_ms: u64,
    },
}

/// A fault of a node's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkFault {
    /// All connections are reset; frames in flight are lost in both directions.
    Reset,
    /// All connections silently drop outgoing data.
    HalfOpen,
    /// New connections are refused.
    Refuse {
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// New connections hang.
    Hang {
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// Traffic on open connections is held in both directions; new connections work. It may arrive after a retry or a restart.
    Stall {
        /// For how long, milliseconds.
        for_ms: u64,
    },
    /// Everything takes longer.
    Slow {
        /// How many milliseconds longer.
        by_ms: u64,
        /// For how long, milliseconds.
        for_ms: u64,
    },
}
