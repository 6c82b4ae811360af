//! Finds the follower that alone holds the high watermark back, and takes it out of the ISR.

use super::{LeaderView, Leadership};
use crate::{
    ids::{NodeId, Offset},
    replication::{FollowerProgress, IsrProposal, stragglers::Straggler},
};

impl Leadership {
    pub(in crate::replication) const fn straggler(&self) -> Option<&Straggler> {
        self.straggler.as_ref()
    }

    pub(in crate::replication) const fn set_straggler(&mut self, straggler: Straggler) {
        self.straggler = Some(straggler);
    }

    pub(in crate::replication) fn update_straggler(
        &mut self,
        high_watermark: Offset,
        view: &LeaderView,
    ) {
        let found = self.find_straggler(high_watermark, view);
        if found != self.straggler.map(|it| (it.node, it.end)) {
            self.straggler = found.map(|(node, end)| Straggler::new(node, end, view.now));
        }
    }

    fn find_straggler(
        &self,
        high_watermark: Offset,
        view: &LeaderView,
    ) -> Option<(NodeId, Option<Offset>)> {
        if self.stored_end <= Some(high_watermark) || !self.has_min_isr(view.min_insync_replicas) {
            return None;
        }
        let mut behind = (self.holders(view)).filter(|(_, end)| *end <= Some(high_watermark));
        let straggler = behind.next().filter(|_| behind.next().is_none())?;
        self.peers_of(straggler.0, straggler.1)
            .next()
            .map(|_| straggler)
    }

    /// Iterates over the followers that a straggler is compared with: the other ISR members, and those on probation that are ahead.
    pub(in crate::replication) fn peers_of(
        &self,
        straggler: NodeId,
        end: Option<Offset>,
    ) -> impl Iterator<Item = NodeId> {
        let peers = self.followers().filter(move |(node, follower)| {
            *node != straggler
                && (self.isr().contains(node) || follower.is_barred() && follower.end() > end)
        });
        peers.map(|(node, _)| node)
    }

    /// Lets the followers on probation return, so that one can replace a straggler that the ISR cannot spare.
    pub(in crate::replication) fn admit_substitutes(&mut self) {
        self.followers
            .values_mut()
            .for_each(FollowerProgress::end_probation);
    }

    /// Returns the size below which no straggler takes the ISR.
    fn least_isr(&self, view: &LeaderView) -> usize {
        self.effective_min_isr(view.min_insync_replicas).max(2)
    }

    /// Returns whether the ISR needs even a follower that is on probation.
    pub(super) fn is_short(&self, view: &LeaderView) -> bool {
        self.isr().len() < self.least_isr(view)
    }

    pub(in crate::replication) fn can_spare(&self, node: NodeId, view: &LeaderView) -> bool {
        self.isr().iter().filter(|it| **it != node).count() >= self.least_isr(view)
    }

    /// Does nothing while another change is in flight. With `is_barred`, the follower stays out until [`Self::end_probation`].
    pub(in crate::replication) fn remove_straggler(
        &mut self,
        is_barred: bool,
        view: &LeaderView,
    ) -> Option<IsrProposal> {
        let node = self
            .straggler
            .filter(|_| self.isr.may_propose(view.now))?
            .node;
        self.followers
            .get_mut(&node)?
            .straggled(self.end, is_barred);
        if !self.isr().contains(&node) {
            return None;
        }
        let (id, isr) = self.isr.shrink(self.epoch, vec![node]);
        Some(self.proposal(id, &isr))
    }

    pub(in crate::replication) fn end_probation(&mut self, node: NodeId) {
        if let Some(follower) = self.followers.get_mut(&node) {
            follower.end_probation();
        }
    }
}
