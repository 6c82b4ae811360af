//! The deadline of each partition.

use std::collections::BTreeSet;

use crate::{replication::SlotId, time::Instant};

#[derive(Debug, Default)]
pub(super) struct Timers {
    by_time: BTreeSet<(Instant, SlotId)>,
    by_slot: Vec<Option<Instant>>,
}

impl Timers {
    pub(super) fn set(&mut self, slot: SlotId, deadline: Option<Instant>) {
        let index = slot.as_usize();
        if self.by_slot.len() <= index {
            self.by_slot.resize(index + 1, None);
        }
        let before = std::mem::replace(&mut self.by_slot[index], deadline);
        if before == deadline {
            return;
        }
        if let Some(before) = before {
            self.by_time.remove(&(before, slot));
        }
        if let Some(deadline) = deadline {
            self.by_time.insert((deadline, slot));
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.by_time.first().map(|(deadline, _)| *deadline)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<SlotId> {
        let (_, slot) = *self.by_time.first().filter(|(due, _)| *due <= now)?;
        self.set(slot, None);
        Some(slot)
    }
}
