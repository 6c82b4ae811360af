//! Follower logs that the leader's records cannot bring up to date, although offsets and epochs agree.
//!
//! - A log that ends below the leader's removal offset may hold a deleted key or an aborted record for good. It is exempt only
//!   while it is being fetched from empty, in one leader epoch and with no further removal.
//! - A log that ends at the leader's log start offset cannot be checked for divergence: the leader has no epochs below it.

use super::{Partition, Role};
use crate::{
    ids::Offset,
    log::{LogContext, Removals},
    replication::{Effects, FetchPosition, FetchedPartition, FollowerFetch},
};

/// What a follower does with a response from below the leader's removal offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Append its records.
    Fresh,
    /// Drop it; the follower fetches again if it needs to.
    Retry,
    /// Drop it, and replace the log with an empty one.
    Stale,
}

impl Partition {
    pub(crate) const fn enable_removal_offset(&mut self) {
        self.log.enable_removal_offset();
    }

    /// Decides on the response to a fetch from `sent`, before [`Self::on_fetched`].
    pub(crate) fn check_freshness(
        &mut self,
        log: &mut LogContext<'_>,
        sent: &FetchPosition,
        leader: Removals,
        effects: &mut Effects,
    ) -> Freshness {
        let is_blocked = self.is_sealed() || self.checkpoints.awaits_high_watermark();
        let following = match &mut self.role {
            Role::Following(it) if !is_blocked && it.is_current(&self.log, sent) => it,
            _ => return Freshness::Retry,
        };
        let freshness = if !following.check_removals(&self.log, leader) {
            Freshness::Stale
        } else if self.log.raise_removal_offset(log, leader.end) {
            return Freshness::Fresh;
        } else {
            Freshness::Retry
        };
        self.pause_following(log);
        self.settle(log, effects);
        freshness
    }

    /// Returns whether this follower has uncommitted records that the leader cannot verify, because its log starts at their end.
    pub(super) fn ends_unverified(&self, leader: &FetchedPartition) -> bool {
        let end = self.log.end();
        // The metadata here may be old. The leader commits beyond this log only once its replica has left the ISR.
        let is_in_isr = || self.is_listed_in_isr() && leader.high_watermark <= end;
        end == leader.log_start && self.may_differ_below(end) && !is_in_isr()
    }

    /// Returns whether a follower must not join the ISR before it has dropped its records, which this leader cannot verify.
    pub(super) fn is_unverified(&self, fetch: &FollowerFetch) -> bool {
        fetch.fetch_offset == self.log.start()
            && (0..fetch.fetch_offset).contains(&fetch.log_start)
            && !self.assignment.isr.contains(&fetch.node)
    }

    /// Returns whether records that a truncation to `to` would keep may have diverged too. Each replica forgets the epochs below its
    /// log start, although the segment of that offset still has earlier batches.
    pub(super) fn is_unverifiable(&self, to: Offset, leader_start: Offset) -> bool {
        if to == leader_start {
            return self.may_differ_below(leader_start) && !self.is_listed_in_isr();
        }
        // An unclean election can leave the follower with the higher start.
        to > leader_start
            && to == self.log.start()
            && self.tiers.is_none()
            && !self.is_listed_in_isr()
    }

    /// Returns whether a follower's records below the leader's local start may differ from the leader's. In a tiered partition those
    /// are not deleted, so committed ones count too: an unclean election may have replaced them. They also count if the logs diverge below
    /// the high watermark.
    fn may_differ_below(&self, leader_start: Offset) -> bool {
        let verified_end = if self.tiers.is_some() || self.high_watermark > leader_start {
            self.log.start()
        } else {
            self.high_watermark
        };
        verified_end < leader_start
    }

    fn is_listed_in_isr(&self) -> bool {
        self.assignment.isr.contains(&self.assignment.local)
    }
}
