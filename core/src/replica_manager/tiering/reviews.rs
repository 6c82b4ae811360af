//! Which partitions need a review, and when. An idle one needs none until it changes or a segment expires.

use std::collections::{BTreeMap, BTreeSet};

use crate::{replication::SlotId, time::Timestamp};

#[derive(Debug, Default)]
pub(super) struct Reviews {
    now: BTreeSet<SlotId>,
    next_tick: BTreeSet<SlotId>,
    /// By the wall clock, which the time of retention never passes.
    by_expiry: BTreeSet<(i64, SlotId)>,
    expiries: BTreeMap<SlotId, i64>,
}

impl Reviews {
    pub(super) fn insert(&mut self, slot: SlotId) {
        self.now.insert(slot);
    }

    pub(super) fn extend(&mut self, slots: impl IntoIterator<Item = SlotId>) {
        self.now.extend(slots);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.now.is_empty()
    }

    pub(super) fn pop_first(&mut self) -> Option<SlotId> {
        self.now.pop_first()
    }

    pub(super) fn at_next_tick(&mut self, slot: SlotId) {
        self.next_tick.insert(slot);
    }

    pub(super) fn at_expiry(&mut self, slot: SlotId, at_ms: Option<i64>) {
        if let Some(before) = self.expiries.remove(&slot) {
            self.by_expiry.remove(&(before, slot));
        }
        self.expiries.extend(at_ms.map(|at| (slot, at)));
        self.by_expiry.extend(at_ms.map(|at| (at, slot)));
    }

    /// Returns the partitions that are due.
    pub(super) fn tick(&mut self, now: Timestamp) -> &BTreeSet<SlotId> {
        self.now.append(&mut self.next_tick);
        let expired = self
            .by_expiry
            .iter()
            .take_while(|it| it.0 < now.as_millis());
        self.now.extend(expired.map(|it| it.1));
        &self.now
    }
}
