//! Compaction of this replica's log. Leaders and followers compact independently.

use super::{Partition, PartitionAction, PartitionState};
use crate::{
    config::LogConfig,
    ids::NodeId,
    log::{LogContext, PassBudget},
    replication::Effects,
};

impl Partition {
    /// Starts a pass if one is due; see [`Log::compact`](crate::log::Log::compact).
    pub(crate) fn compact(
        &mut self,
        log: &mut LogContext<'_>,
        config: &LogConfig,
        budget: PassBudget,
        secret: impl FnOnce() -> [u8; 16],
        is_gone: impl Fn(NodeId) -> bool,
        effects: &mut Effects,
    ) {
        if self.state == PartitionState::Closed {
            effects.actions.push(PartitionAction::Open);
        } else if !self.is_sealed() {
            self.note_replication(is_gone);
            self.log
                .compact(log, config, self.high_watermark, budget, secret);
            effects.dirty |= self.log.is_open() && self.log.has_unflushed_sealed_segment();
            self.settle(log, effects);
        }
    }

    /// A replica outside the ISR still needs the tombstones, unless its broker is gone. If that one returns, it starts from empty.
    pub(super) fn note_replication(&mut self, is_gone: impl Fn(NodeId) -> bool) {
        let (replicas, isr) = (&self.assignment.replicas, &self.assignment.isr);
        let is_served = |replica: &NodeId| isr.contains(replica) || is_gone(*replica);
        self.log
            .set_fully_replicated(replicas.iter().all(is_served));
    }
}
