//! Compaction of this replica's log. Leaders and followers compact independently.

use super::{Partition, PartitionAction, PartitionState};
use crate::{
    config,
    log::{LogContext, PassBudget},
    replication::Effects,
};

impl Partition {
    /// Starts a pass if one is due; see [`Log::compact`](crate::log::Log::compact).
    pub(crate) fn compact(
        &mut self,
        log: &mut LogContext<'_>,
        config: &config::LogConfig,
        budget: PassBudget,
        secret: impl FnOnce() -> [u8; 16],
        effects: &mut Effects,
    ) {
        if self.state == PartitionState::Closed {
            effects.actions.push(PartitionAction::Open);
        } else if !self.is_sealed() {
            self.note_replication();
            self.log
                .compact(log, config, self.high_watermark, budget, secret);
            effects.dirty |= self.log.is_open() && self.log.has_unflushed_sealed_segment();
            self.settle(log, effects);
        }
    }

    pub(super) fn note_replication(&mut self) {
        let assignment = &self.assignment;
        self.log.set_fully_replicated(
            assignment
                .replicas
                .iter()
                .all(|replica| assignment.isr.contains(replica)),
        );
    }
}
