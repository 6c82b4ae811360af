//! Limits the codec work between two timeouts. The driver polls its sockets before it delivers the next one.

use crate::time::Instant;

/// A few milliseconds, in the unit of [`Validator::take_work`](crate::batch::Validator::take_work).
const WORK_MAX: u64 = 2 << 20;

#[derive(Debug, Default)]
pub(super) struct WorkBudget {
    spent: u64,
    exhausted_at: Option<Instant>,
}

impl WorkBudget {
    pub(super) fn spend(&mut self, work: u64, now: Instant) {
        self.spent = self.spent.saturating_add(work);
        if self.spent >= WORK_MAX {
            self.exhausted_at.get_or_insert(now);
        }
    }

    pub(super) fn spend_all(&mut self, now: Instant) {
        self.spend(WORK_MAX, now);
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.exhausted_at.is_some()
    }

    /// A spent budget is due for renewal at once.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.exhausted_at
    }
}
