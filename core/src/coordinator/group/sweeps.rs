//! Work on many groups, a slice at a time: expiry, and the removal of deleted topics' offsets.

use std::ops::Bound;

use super::{Effects, GroupShard, Id, offsets};
use crate::{capacity::Capacity, coordinator::shard::ShardContext};

impl GroupShard {
    /// Expires offsets and groups.
    pub(super) fn sweep(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        let start = self.swept.take().map_or(Bound::Unbounded, Bound::Excluded);
        let remaining = self.groups.range((start, Bound::Unbounded));
        let remaining = remaining.map(|(id, _)| id.clone());
        let count = Capacity::GroupWork.size(self.planted);
        let mut ids: Vec<Id> = remaining.take(count + 1).collect();
        ids.truncate(Capacity::GroupWork.fit(self.planted, ids.len()));
        let expire = offsets::expiry(context);
        for id in &ids {
            self.update(context, effects, id, &expire);
        }
        self.swept = ids.get(count - 1).cloned();
        if self.swept.is_none() {
            self.next_sweep = context.now.instant + self.settings.retention_check_interval;
        }
    }

    /// Removes offsets of deleted topics. OffsetFetch hides those that are left by their topic id.
    pub(super) fn forget_topics(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        for _ in 0..Capacity::GroupWork.size(self.planted) {
            let Some((topic, id)) = self.by_topic.next_deletion() else {
                return;
            };
            self.update(context, effects, &id, |group, step| {
                group.offsets.forget_topic(step, &topic)
            });
        }
    }
}
