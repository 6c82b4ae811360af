//! Snapshots of groups for monitoring.

use std::sync::Arc;

use super::{GroupShard, membership::Membership};
use crate::ids::{Offset, TopicPartition};

/// A group with its committed offsets.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupSummary {
    /// The group id.
    pub id: Arc<str>,
    /// The state, as ListGroups names it.
    pub state: &'static str,
    /// Whether it is a share group, which commits no offsets.
    pub is_share: bool,
    /// The number of members.
    pub members: usize,
    /// The committed offsets.
    pub offsets: Vec<(TopicPartition, Offset)>,
}

impl GroupShard {
    /// Appends the groups that fit into `budget` bytes, and returns how many do not.
    pub(crate) fn summarize(&self, budget: &mut usize, summaries: &mut Vec<GroupSummary>) -> usize {
        let before = summaries.len();
        for (id, group) in self.groups.iter() {
            let (state, members) = match &group.membership {
                Membership::Classic(group) => (group.state_name(), group.len()),
                Membership::Consumer(group) => (group.state_name(), group.len()),
                Membership::Share(group) => (group.state_name(), group.len()),
                Membership::Absent => unreachable!("absent groups are not kept"),
            };
            // Every series repeats the group id.
            if let Some(left) = budget.checked_sub((1 + group.offsets.len()) * (64 + id.len())) {
                *budget = left;
                summaries.push(GroupSummary {
                    id: Arc::clone(id),
                    state,
                    is_share: matches!(group.membership, Membership::Share(_)),
                    members,
                    offsets: group.offsets.committed().collect(),
                });
            }
        }
        self.groups.len() - (summaries.len() - before)
    }
}
