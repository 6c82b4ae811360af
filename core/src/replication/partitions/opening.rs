//! Limits how many logs recover at once. One request can name every partition, and each recovery holds file descriptors.

use std::collections::{BTreeSet, VecDeque};

use super::{Context, Partitions};
use crate::{
    capacity::Capacity,
    planted::PlantedSet,
    replication::{Partition, PartitionState, SlotId},
};

#[derive(Debug, Default)]
pub(super) struct OpenQueue {
    running: BTreeSet<SlotId>,
    waiting: VecDeque<SlotId>,
}

impl Partitions {
    /// Starts to open a partition's log; returns whether a request must wait for it.
    pub fn open(&mut self, context: &mut Context<'_>, slot: SlotId) -> bool {
        if let Some(partition) = self.get_mut(slot)
            && partition.request_open()
        {
            // Internal topics go first: every consumer group and transaction waits for its coordinator's log.
            if partition.name().topic.as_str().starts_with("__") {
                self.opening.waiting.push_front(slot);
            } else {
                self.opening.waiting.push_back(slot);
            }
            self.start_recoveries(context);
        }
        self.get(slot)
            .is_some_and(|partition| partition.state() == PartitionState::Opening)
    }

    /// Leaves the queued logs closed, so that a shutdown does not wait for their recovery.
    pub(crate) fn cancel_queued_opens(&mut self) {
        while let Some(slot) = self.opening.waiting.pop_front() {
            if let Some(partition) = self.get_mut(slot) {
                partition.cancel_open();
            }
        }
    }

    fn get_mut(&mut self, slot: SlotId) -> Option<&mut Partition> {
        self.slots.get_mut(slot.as_usize())?.as_deref_mut()
    }

    pub(super) fn on_recovery_ended(&mut self, context: &mut Context<'_>, slot: SlotId) {
        if self.opening.running.remove(&slot) {
            self.start_recoveries(context);
        }
    }

    pub(crate) fn set_limits(&mut self, planted: PlantedSet) {
        self.group_commit.set_limit(planted);
    }

    fn start_recoveries(&mut self, context: &mut Context<'_>) {
        while !self.opening.waiting.is_empty()
            && !Capacity::Recoveries.is_full(context.planted, self.opening.running.len())
            && let Some(slot) = self.opening.waiting.pop_front()
        {
            if self.with(context, slot, Partition::start_recovery) == Some(true) {
                self.opening.running.insert(slot);
            }
        }
    }
}
