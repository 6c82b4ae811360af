//! Admin operations, each equivalent to one run of a Kafka command-line tool.

use serde::{Deserialize, Serialize};

/// An admin operation, retried until it succeeds or fails permanently.
///
/// Partitions are given by their index in the scenario, modulo the partition count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// A preferred leader election, which succeeds once that replica is in the ISR.
    ElectPreferred {
        /// The partition.
        partition_ref: usize,
    },
    /// An unclean leader election for a leaderless partition.
    ElectUncleanly {
        /// The partition.
        partition_ref: usize,
    },
    /// A config change of a partition's topic.
    Configure {
        /// The partition.
        partition_ref: usize,
        /// The Kafka config name.
        name: String,
        /// Its new value.
        value: String,
    },
}

impl Order {
    /// Returns the counter name.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::ElectPreferred { .. } => "preferred-election",
            Self::ElectUncleanly { .. } => "unclean-election",
            Self::Configure { .. } => "config-change",
        }
    }

    /// Returns the partition that it concerns.
    #[must_use]
    pub const fn partition_ref(&self) -> usize {
        match self {
            Self::ElectPreferred { partition_ref }
            | Self::ElectUncleanly { partition_ref }
            | Self::Configure { partition_ref, .. } => *partition_ref,
        }
    }
}
