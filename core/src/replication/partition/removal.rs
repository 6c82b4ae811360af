//! Handles the removal of a replica from the replica set.

use super::Partition;
use crate::{
    log::LogContext,
    planted::{Planted, PlantedSet},
    replication::{Effects, LeaderAssignment, Leadership},
    storage::FilePath,
};

impl Partition {
    /// Ends this replica and renames its directory.
    pub(crate) fn remove(&mut self, log: &mut LogContext<'_>, to: FilePath, effects: &mut Effects) {
        self.log.unlink_to(log, to);
        self.delete(log, effects);
    }
}

/// Applies new metadata within a leader epoch. B07 keeps the progress of removed followers.
pub(super) fn update_followers(
    leadership: &mut Leadership,
    assignment: &LeaderAssignment,
    planted: PlantedSet,
) {
    if !planted.has(Planted::REMOVED_FOLLOWER_REMEMBERED) {
        return leadership.on_metadata(assignment);
    }
    let mut stale = assignment.clone();
    for (node, _) in leadership.followers() {
        if !stale.replicas.contains(&node) {
            stale.replicas.push(node);
            stale.adding += 1;
        }
    }
    leadership.on_metadata(&stale);
}
