//! Opens logs in the background, with limited concurrency.
//!
//! A log normally opens on first use. Unused logs must open too: for retention, and after a crash so that the next shutdown can be
//! clean. They queue here, so that ten thousand recoveries do not start at once.

use std::collections::VecDeque;

use crate::{planted::PlantedSet, replication::SlotId, sorted::SortedSet};

/// Half of the limit on all recoveries, so that a log that a request needs does not queue behind these.
const CONCURRENT_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Opener {
    waiting: VecDeque<SlotId>,
    opening: SortedSet<SlotId>,
}

impl Opener {
    pub(super) fn push(&mut self, slot: SlotId) {
        self.waiting.push_back(slot);
    }

    pub(super) fn next(&mut self, planted: PlantedSet) -> Option<SlotId> {
        if self.opening.len() >= planted.limit(CONCURRENT_MAX) {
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
