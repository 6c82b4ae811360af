//! Opens logs in the background, with limited concurrency.
//!
//! A log normally opens on first use. Unused logs must open too: for retention, and after a crash so that the next shutdown can be
//! clean. They queue here, so that ten thousand recoveries do not start at once.

use std::collections::{BTreeSet, VecDeque};

use crate::{capacity::Capacity, planted::PlantedSet, replication::SlotId};

#[derive(Debug, Default)]
pub(super) struct Opener {
    waiting: VecDeque<SlotId>,
    opening: BTreeSet<SlotId>,
}

impl Opener {
    pub(super) fn push(&mut self, slot: SlotId) {
        self.waiting.push_back(slot);
    }

    pub(super) fn next(&mut self, planted: PlantedSet) -> Option<SlotId> {
        if self.waiting.is_empty()
            || Capacity::BackgroundRecoveries.is_full(planted, self.opening.len())
        {
            return None;
        }
        self.waiting.pop_front()
    }

    pub(super) fn started(&mut self, slot: SlotId) {
        self.opening.insert(slot);
    }

    /// Notes that a log is open, or never will be.
    pub(super) fn finished(&mut self, slot: SlotId) {
        self.opening.remove(&slot);
    }
}
