//! Delivers storage completions in batches, as a busy node does.

use seedlog_core::{broker::Call, storage::Completion};

use super::{Cluster, ClusterEvent, inject::Effect};

impl Cluster {
    pub(super) const fn batch_completions(&mut self, within_us: u64) -> Effect {
        self.plan.batch_nanos = within_us.saturating_mul(1_000);
        Effect::Later
    }

    pub(super) fn complete(&mut self, node: usize, completion: Completion) {
        if self.plan.batch_nanos == 0 {
            return self.feed(node, Call::Storage(completion));
        }
        let completed = &mut self.hosts[node].completed;
        completed.push(completion);
        if completed.len() == 1 {
            let delay = self.chance.within(0..=self.plan.batch_nanos);
            self.engine
                .schedule_in(delay, ClusterEvent::Completions { node });
        }
    }

    pub(super) fn feed_completions(&mut self, node: usize) {
        let mut completed = std::mem::take(&mut self.hosts[node].completed);
        if completed.len() > 1 {
            *self.tally.events.entry("completion-batch").or_default() += 1;
            self.feed(node, Call::StorageMany(completed));
        } else if let Some(completion) = completed.pop() {
            self.feed(node, Call::Storage(completion));
        }
    }
}
