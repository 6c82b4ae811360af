//! Limits the codec work between two timeouts. The driver polls its sockets before it delivers the next one.

use crate::{capacity::Capacity, planted::PlantedSet, time::Instant};

#[derive(Debug, Default)]
pub(super) struct WorkBudget {
    spent: u64,
    exhausted_at: Option<Instant>,
}

impl WorkBudget {
    pub(super) fn spend(&mut self, work: u64, now: Instant, planted: PlantedSet) {
        self.spent = self.spent.saturating_add(work);
        if self.spent >= Capacity::ProduceWork.size(planted) as u64 {
            self.exhausted_at.get_or_insert(now);
        }
    }

    pub(super) fn spend_all(&mut self, now: Instant) {
        self.exhausted_at.get_or_insert(now);
    }

    /// Reports that a batch waits for the renewal.
    pub(super) fn on_wait(&self, planted: PlantedSet) {
        Capacity::ProduceWork
            .mark_if_full(planted, usize::try_from(self.spent).unwrap_or(usize::MAX));
    }

    pub(super) const fn is_spent(&self) -> bool {
        self.exhausted_at.is_some()
    }

    /// A spent budget is due for renewal at once.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.exhausted_at
    }
}
