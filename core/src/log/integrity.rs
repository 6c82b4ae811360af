//! The host's settings for how a log detects and handles corruption.

/// The settings of one log. The default trusts the [`OpenHint`](super::OpenHint) and writes the formats of level 4.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Integrity {
    /// The cluster is at `seedlog.metadata.version` 5.
    pub(crate) writes_checksums: bool,
    /// The cluster is at level 8.
    pub(crate) stores_max_timestamps: bool,
    /// No checksum covered the log start offset of the hint.
    pub(crate) is_start_unverified: bool,
    /// If this is known, opening the log verifies its boundaries.
    pub(crate) replicas: Option<Replicas>,
    /// Corruption fails the reads in progress, but leaves the log in service.
    pub(crate) survives_corrupt_reads: bool,
}

impl Integrity {
    /// The metadata log, which alone survives corrupt reads, takes its start from a snapshot.
    pub(crate) const fn needs_start_witness(self) -> bool {
        self.replicas.is_some() && !self.writes_checksums && !self.survives_corrupt_reads
    }
}

/// Whether a corrupt log can be fetched again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replicas {
    One,
    Multiple,
}

impl Replicas {
    pub(crate) const fn of(count: usize) -> Self {
        if count > 1 { Self::Multiple } else { Self::One }
    }
}
