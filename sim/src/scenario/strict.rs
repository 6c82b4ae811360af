//! Strict and lossy runs.

use super::{BOOTSTRAP_SERVERS, Scenario};
use crate::plan::{Audit, Fault, PlannedDiskFault};

impl Scenario {
    /// Makes the injector skip each disk fault that would exceed the fault budget, and end a permanent fault that a partition cannot
    /// survive. In return, the checkers accept neither as the cause of a loss or an outage.
    ///
    /// This has no effect on a *lossy* scenario: one that goes [beyond the budget](Self::beyond_budget), has a topic with
    /// unclean elections or a lying fsync, or restores its only broker.
    #[must_use]
    pub const fn strict(mut self) -> Self {
        self.wants_strict = true;
        self
    }

    /// Whether the cluster starts at the latest feature level, whose metadata keeps the defaults of stopped brokers.
    pub(crate) fn has_latest_formats(&self) -> bool {
        !self
            .properties
            .contains_key("seedlog.initial.metadata.version")
    }

    /// Whether two other voters can contradict a node's clock throughout the run.
    pub(crate) fn compares_clocks(&self) -> bool {
        self.voters() >= 3
            && !self.properties.contains_key(BOOTSTRAP_SERVERS)
            && self.plan.audits().all(|(audit, _)| audit != Audit::Voters)
    }

    pub(crate) fn is_strict(&self) -> bool {
        let has_lossy_fault = self.plan.faults.iter().any(|it| match &it.what {
            Fault::Disk { fault, .. } => matches!(
                fault,
                PlannedDiskFault::LieAboutLogs { .. }
                    | PlannedDiskFault::Lie { .. }
                    | PlannedDiskFault::LoseWrite { .. }
            ),
            Fault::Restore { .. } => self.brokers == 1,
            _ => false,
        });
        self.wants_strict
            && !self.budget.beyond
            && !has_lossy_fault
            && !self.guarantees().iter().any(|it| it.unclean)
    }
}
