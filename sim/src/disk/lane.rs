//! The order of the operations on one file.

use seedlog_core::storage::FileOp;

use crate::time::SimTime;

/// When the operations on one file end, so that those which follow keep their order.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lane {
    effect: SimTime,
    done: SimTime,
    /// The highest position that a read has requested, and when all reads complete.
    read_end: u64,
    reads_done: SimTime,
}

impl Lane {
    /// Schedules the next operation; returns when it takes effect and when it completes.
    pub(super) fn schedule(
        &mut self,
        op: &FileOp,
        effect: SimTime,
        done: SimTime,
    ) -> (SimTime, SimTime) {
        let mut effect = effect.max(self.effect);
        // A read blocks only operations that would change its bytes.
        let is_free = match op {
            FileOp::Read { .. } => true,
            FileOp::Write { at, .. } => *at >= self.read_end,
            _ => false,
        };
        if !is_free {
            effect = effect.max(self.reads_done);
        }
        // Completions of one file come in order, also of operations that end at the same instant.
        let done = done.max(effect).max(self.done.plus_nanos(1));
        if let FileOp::Read { at, len, .. } = op {
            self.read_end = self.read_end.max(at.saturating_add(u64::from(*len)));
            self.reads_done = self.reads_done.max(done.plus_nanos(1));
        } else {
            (self.effect, self.done) = (effect, done);
        }
        (effect, done)
    }
}
