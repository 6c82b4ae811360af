//! The fault budget: the faults under which the system's guarantees still hold.

use serde::{Deserialize, Serialize};

use crate::plan::{Fault, PlannedDiskFault};

/// The replication settings that bound a run's faults, and whether the run may exceed them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// Replicas per partition.
    pub replication_factor: usize,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// Whether all partitions fsync before they acknowledge.
    pub durable: bool,
    /// Also injects faults beyond the budget. Checkers then require only agreement, honest reporting and no fabricated data.
    pub beyond: bool,
}

impl Budget {
    /// The budget of one broker.
    #[must_use]
    pub const fn single(durable: bool) -> Self {
        Self {
            replication_factor: 1,
            min_isr: 1,
            durable,
            beyond: false,
        }
    }

    /// Whether a fault may be injected while `lossy` other replicas have lost guaranteed data.
    #[must_use]
    pub(crate) fn allows(&self, fault: &Fault, lossy: usize) -> bool {
        if self.beyond {
            return true;
        }
        match fault {
            Fault::Aimed { fault, .. } => self.allows(fault, lossy),
            // A wiped or lying disk permanently loses one replica.
            Fault::Wipe { .. } => lossy + 1 < self.min_isr,
            // One disk may go back in time, whatever the min ISR: the checkers count the replicas that were in sync.
            Fault::Restore { .. } => lossy == 0,
            Fault::Disk { fault, .. } => match fault {
                PlannedDiskFault::LieAboutLogs { .. } => lossy == 0,
                PlannedDiskFault::Lie { .. } | PlannedDiskFault::LoseWrite { .. } => {
                    lossy + 1 < self.min_isr
                }
                PlannedDiskFault::FailSync { .. }
                | PlannedDiskFault::FailWrite { .. }
                | PlannedDiskFault::FailRead { .. }
                | PlannedDiskFault::Stall { .. }
                | PlannedDiskFault::Hang { .. }
                | PlannedDiskFault::ReadOnly { .. }
                | PlannedDiskFault::NoInodes { .. }
                | PlannedDiskFault::Full { .. } => true,
            },
            Fault::CorruptOffline { file, .. } | Fault::Corrupt { file, .. } => {
                let rebuilt = REBUILT.iter().any(|name| file.matches(name))
                    && !NEEDED.iter().any(|name| file.matches(name));
                rebuilt || lossy + 1 < self.min_isr
            }
            // `durable` must survive any number of these. Under `replicated`, the checkers count the unsynced records that they
            // destroy.
            Fault::Crash { .. }
            | Fault::PowerLoss { .. }
            | Fault::PowerLossAll { .. }
            | Fault::Pause { .. }
            | Fault::Join { .. }
            | Fault::Starve { .. }
            | Fault::CleanStop { .. }
            | Fault::Clock { .. }
            | Fault::Link { .. }
            | Fault::FailRequests { .. }
            | Fault::NetworkPartition { .. }
            | Fault::Jam { .. }
            | Fault::Ordered { .. }
            | Fault::Recreate { .. }
            | Fault::Member { .. }
            | Fault::AtStep(..)
            | Fault::AtAcknowledgement(..)
            | Fault::AtRare { .. }
            | Fault::After(..)
            | Fault::AfterSending(..)
            | Fault::Together(_)
            | Fault::LateRequests { .. }
            | Fault::StartHigh { .. }
            | Fault::ForceQuorum { .. }
            | Fault::Tiered(_)
            | Fault::SmallLimits { .. }
            | Fault::SmallCapacity { .. }
            | Fault::BatchCompletions { .. }
            | Fault::Audit { .. }
            | Fault::Limit { .. }
            | Fault::Snapshot { .. }
            | Fault::NeverReturn { .. }
            | Fault::LoseMajority { .. }
            | Fault::Store(..)
            | Fault::Source(_)
            | Fault::Operator(_)
            | Fault::Lasting(_)
            | Fault::DedicatedControllers
            | Fault::Lull { .. } => true,
        }
    }
}

/// Files that a broker can rebuild at startup.
const REBUILT: &[&str] = &[
    "t-0/00000000000000000000.index",
    "t-0/00000000000000000000.timeindex",
    "t-0/00000000000000000000.snapshot",
    "log-start-offset-checkpoint",
];
/// Files that cannot be rebuilt.
const NEEDED: &[&str] = &[
    "t-0/00000000000000000000.log",
    "t-0/partition.metadata",
    "t-0/leader-epoch-checkpoint",
    "meta.properties",
    "__cluster_metadata-0/quorum-state",
    "recovery-point-offset-checkpoint",
];

#[cfg(test)]
mod tests {
    use seedlog_core::ids::NodeId;

    use super::*;
    use crate::{disk::Corruption, plan::Glob};

    const WIPE: Fault = Fault::Wipe {
        node: NodeId(1),
        down_ms: 1,
    };

    fn corruption(file: &str) -> Fault {
        Fault::CorruptOffline {
            node: NodeId(1),
            corruption: Corruption::FlipBit,
            file: Glob::new(file),
            down_ms: 1,
            clean: false,
        }
    }

    #[test]
    fn single_replica_allows_corruption_only_of_rebuildable_files() {
        let budget = Budget::single(true);
        assert!(budget.allows(&corruption("*.index"), 0));
        assert!(!budget.allows(&corruption("*.log"), 0));
        assert!(!budget.allows(&corruption("*"), 0));
        assert!(!budget.allows(&WIPE, 0));
        let beyond = Budget {
            beyond: true,
            ..budget
        };
        assert!(beyond.allows(&corruption("*"), 0));
    }

    #[test]
    fn second_replica_allows_one_lost_disk() {
        let budget = Budget {
            replication_factor: 3,
            min_isr: 2,
            durable: true,
            beyond: false,
        };
        assert!(budget.allows(&WIPE, 0));
        assert!(!budget.allows(&WIPE, 1));
    }
}
