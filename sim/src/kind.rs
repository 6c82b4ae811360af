//! The kinds of faults that the nemesis draws, and the names under which faults are counted.

/// A kind of fault that a seed may have or leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Kind {
    /// Process kill.
    Crash,
    /// Power loss of one machine.
    PowerLoss,
    /// Process kill, then power loss before or after the restart.
    CrashThenPowerLoss,
    /// Pause of a process.
    Pause,
    /// Clean shutdown and restart.
    CleanStop,
    /// Several kills in a row.
    RestartStorm,
    /// Failing syncs.
    SyncError,
    /// Failing writes.
    WriteError,
    /// Failing reads.
    ReadError,
    /// Slow disk.
    DiskStall,
    /// Full disk.
    DiskFull,
    /// Corruption of files that a broker can rebuild at startup.
    IndexCorruption,
    /// Clock jumps, drift, strobe, stall.
    Clock,
    /// Resets, refused and hanging connections, half-open ones, slow links.
    Link,
}

impl Kind {
    /// Whether it takes effect without waiting for a broker operation.
    pub(crate) const fn is_sure(self) -> bool {
        matches!(
            self,
            Self::Crash
                | Self::PowerLoss
                | Self::Pause
                | Self::CleanStop
                | Self::IndexCorruption
                | Self::Clock
                | Self::Link
        )
    }

    /// All kinds.
    pub(crate) const ALL: &'static [Self] = &[
        Self::Crash,
        Self::PowerLoss,
        Self::CrashThenPowerLoss,
        Self::Pause,
        Self::CleanStop,
        Self::RestartStorm,
        Self::SyncError,
        Self::WriteError,
        Self::ReadError,
        Self::DiskStall,
        Self::DiskFull,
        Self::IndexCorruption,
        Self::Clock,
        Self::Link,
    ];
}

/// The counter names of all faults within the budget, and of their consequences.
pub const KINDS: &[&str] = &[
    "crash",
    "crash-at-op",
    "power-loss",
    "unsynced-loss",
    "entry-lost",
    "torn-write",
    "pause",
    "clean-stop",
    "failed-sync",
    "write-error",
    "read-error",
    "disk-stall",
    "disk-full",
    "bit-flip",
    "file-cut",
    "file-zeroed",
    "file-lost",
    "clock-jump",
    "clock-drift",
    "clock-strobe",
    "clock-stall",
    "link-reset",
    "half-open",
    "link-refused",
    "link-hang",
    "link-slow",
    "directory-restored",
    "lying-sync",
    "rare-operation",
    "object-store",
    "wrong-clock",
    "wrong-store",
    "lost-objects",
    "cluster-copy",
    "late-request",
    "no-inodes",
    "link-source",
    "lasting-pauses",
    "lasting-store-errors",
    "lasting-full-store",
    "lasting-throttles",
];

/// The kinds that a multi-broker cluster has in addition to [`KINDS`].
pub const CLUSTER_KINDS: &[&str] = &[
    "cut",
    "control-cut",
    "jam",
    "link-stall",
    "power-loss-all",
    "slow-cpu",
    "preferred-election",
    "unclean-election",
    "config-change",
    "recreation",
    "lull",
    "wipe",
    "live-corruption",
    "field-flip",
    "standing-crash",
    "standing-cut",
    "standing-slow",
    "disk-restored",
    "never-returns",
    "majority-lost",
    "request-failure",
    "other-defaults",
    "forced-quorum",
    "lasting-wrong-clocks",
    "lasting-quorum-loss",
    "dedicated-controllers",
];
