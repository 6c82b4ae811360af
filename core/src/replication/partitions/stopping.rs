//! Before a controlled shutdown: pauses `acks=1` writes, and tracks the leaders whose followers have yet to catch up.

use std::collections::BTreeSet;

use super::{Context, Partitions, SlotScan};
use crate::{
    replication::{Partition, SlotId},
    time::Instant,
};

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    scan: SlotScan,
    behind: BTreeSet<SlotId>,
}

impl CatchUp {
    pub(super) fn after_step(&mut self, slot: SlotId, partition: &Partition) {
        if partition.has_unreplicated_acks() {
            self.behind.insert(slot);
        } else {
            self.behind.remove(&slot);
        }
    }
}

impl Partitions {
    /// Pauses the `acks=1` writes of all partitions, a slice in each turn. That includes those that are added later.
    pub(crate) fn begin_catch_up(&mut self, context: &mut Context<'_>) {
        self.catch_up = Some(CatchUp::default());
        self.continue_catch_up(context);
    }

    /// Returns whether any ISR member can take over any partition without losing an acknowledged record.
    pub(crate) fn is_caught_up(&self) -> bool {
        (self.catch_up.as_ref()).is_some_and(|it| it.scan.is_complete(self) && it.behind.is_empty())
    }

    pub(super) fn continue_catch_up(&mut self, context: &mut Context<'_>) {
        let Some(mut scan) = self.catch_up.as_ref().map(|it| it.scan) else {
            return;
        };
        for slot in scan.next_slice(self, context.planted) {
            self.with(context, slot, |partition, log, _| {
                partition.begin_stopping(log.now.instant);
            });
        }
        self.catch_up.as_mut().expect("it never ends").scan = scan;
    }

    pub(super) fn catch_up_deadline(&self) -> Option<Instant> {
        let scan = self.catch_up.as_ref()?.scan;
        (!scan.is_complete(self)).then_some(Instant::ORIGIN)
    }
}
