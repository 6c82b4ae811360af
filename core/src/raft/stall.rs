//! Gives up leadership while the disk is stalled, since no vote or entry can become durable.

use super::{Phase, Raft, config::RaftContext, role::Role};
use crate::ids::NodeId;

impl Raft {
    /// Call this repeatedly during a stall: a leader resigns only once the other voters could elect a successor.
    pub(crate) fn set_disk_stalled(&mut self, cx: &mut RaftContext<'_>, is_stalled: bool) {
        self.lifecycle.set_disk_stalled(is_stalled);
        if !is_stalled || !matches!(self.phase, Phase::Running) || !self.is_elected() {
            return;
        }
        // A voter that waits for a snapshot from this disk can vote, though it makes no progress.
        let others = self.voters().iter().map(super::Voter::key);
        let live =
            others.filter(|key| *key != self.local.key && !self.is_silent(key.id, cx.now.instant));
        if live.count() >= self.voters().majority() {
            self.resign(cx);
            self.finish(cx, Ok(()));
        }
    }

    /// Keeps the role for another fetch timeout. The leader's address is still needed for heartbeats.
    pub(super) fn await_disk(&mut self, cx: &RaftContext<'_>) {
        if let Some(follower) = self.role.follower_mut() {
            follower.set_fetched(false);
        }
        self.timing.reset_fetch_timer(cx.now.instant);
    }

    /// Returns the leader if it is this replica or has responded to a fetch lately. [`Self::leader_id`] keeps naming a dead one.
    pub(crate) fn live_leader(&self) -> Option<NodeId> {
        self.leader_id()
            .filter(|_| matches!(self.role, Role::Leader(_)) || self.role.has_fetched())
    }
}
