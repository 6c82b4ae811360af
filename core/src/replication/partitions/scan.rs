//! Visits all partitions over several turns.

use super::Partitions;
use crate::{capacity::Capacity, planted::PlantedSet, replication::SlotId, work::visited};

/// The progress of one pass over the slots. It includes the partitions that are added meanwhile.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlotScan {
    next: usize,
}

impl SlotScan {
    /// Returns the slots for this turn. Some may be free.
    pub(crate) fn next_slice(
        &mut self,
        partitions: &Partitions,
        planted: PlantedSet,
    ) -> impl Iterator<Item = SlotId> + use<> {
        let from = self.next;
        self.next += Capacity::PartitionSlice.fit(planted, partitions.slots.len() - from);
        visited(from..self.next).filter_map(SlotId::new)
    }

    pub(crate) const fn is_complete(&self, partitions: &Partitions) -> bool {
        self.next == partitions.slots.len()
    }
}
