//! Advances this replica's high watermark, and lowers its checkpoint when the log has shrunk.

use super::{Partition, PartitionAction};
use crate::{event::Event, ids::Offset, log::LogContext, replication::Effects};

impl Partition {
    /// Sets the checkpointed high watermark, which takes effect when the log opens.
    pub(crate) fn seed_high_watermark(&mut self, offset: Offset) {
        self.checkpoints.raise_high_watermark(offset);
    }

    pub(super) fn move_high_watermark(&mut self, offset: Offset, effects: &mut Effects) {
        assert!(
            offset <= self.log.end(),
            "the high watermark {offset} lies past the log end {}",
            self.log.end()
        );
        if offset > self.high_watermark {
            self.high_watermark = offset;
            self.checkpoints.raise_high_watermark(offset);
            self.log.settle_below(offset);
            effects.moved = true;
            let partition = self.name.clone();
            effects
                .events
                .push(Event::HighWatermark { partition, offset });
        }
    }

    /// Requests a rewrite of the checkpoint if it may exceed the log end.
    pub(super) fn lower_watermark(&mut self, effects: &mut Effects) {
        self.lower_watermark_to(self.log.end(), effects);
    }

    /// Requests a rewrite of the checkpoint if it may exceed `end`.
    pub(super) fn lower_watermark_to(&mut self, end: Offset, effects: &mut Effects) {
        // The high watermark also rises with the log start.
        self.checkpoints.raise_high_watermark(self.high_watermark);
        if self.checkpoints.check_log_end(end) {
            effects.actions.push(PartitionAction::KeepHighWatermark);
        }
    }

    /// Resumes the replica once [`Partition::high_watermark_checkpoint`] is durably checkpointed.
    pub(crate) fn high_watermark_is_durable(
        &mut self,
        log: &mut LogContext<'_>,
        effects: &mut Effects,
    ) {
        if self
            .checkpoints
            .on_high_watermark_written(self.high_watermark)
        {
            self.take_role(log, effects);
            self.settle(log, effects);
        }
    }
}
