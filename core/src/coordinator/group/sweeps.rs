//! Work on many groups, a slice at a time: expiry, and the removal of deleted topics' offsets.

use std::ops::Bound;

use super::{Effects, Group, GroupShard, Id, offsets};
use crate::{capacity::Capacity, coordinator::shard::ShardContext};

impl GroupShard {
    /// Expires offsets and groups.
    pub(super) fn sweep(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        let expire = offsets::expiry(context);
        let mut budget = context.share_of(Capacity::GroupWork, self.planted);
        while let Some(id) = self.next_to_sweep() {
            if budget == 0 {
                return Capacity::GroupWork.mark_full(self.planted);
            }
            self.update(context, effects, &id, |group, step| {
                budget = budget.saturating_sub(cost(group));
                expire(group, step);
            });
            self.swept = Some(id);
        }

        self.swept = None;
        self.next_sweep = context.now.instant + self.settings.retention_check_interval;
    }

    fn next_to_sweep(&self) -> Option<Id> {
        let start = self.swept.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let (id, _) = self.groups.range((start, Bound::Unbounded)).next()?;
        Some(id.clone())
    }

    /// Removes offsets of deleted topics. OffsetFetch hides those that are left by their topic id.
    pub(super) fn forget_topics(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        let mut budget = context.share_of(Capacity::GroupWork, self.planted);
        while budget > 0
            && let Some((topic, id)) = self.by_topic.next_deletion()
        {
            self.update(context, effects, &id, |group, step| {
                budget = budget.saturating_sub(cost(group));
                group.offsets.forget_topic(step, &topic);
            });
        }
    }
}

/// Returns what a pass over a group's offsets costs, in groups without any.
fn cost(group: &Group) -> usize {
    1 + group.offsets.len() / 8
}
