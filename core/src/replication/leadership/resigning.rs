//! The ISR changes with which a leader gives up its partition without losing a record.

use super::Leadership;
use crate::{
    ids::{NodeId, Offset},
    replication::IsrProposal,
    time::Instant,
};

impl Leadership {
    /// Returns whether every follower that the controller could elect has the records below `end`.
    pub(in crate::replication) fn is_replicated(&self, end: Offset) -> bool {
        self.candidates_behind(end).next().is_none()
    }

    /// Returns whether a proposal of an ISR without the leader is in flight.
    pub(in crate::replication) fn is_resigning(&self, local: NodeId) -> bool {
        self.isr.is_leaving(local)
    }

    /// Proposes an ISR without the leader, once another member remains and all have the records below `end`.
    pub(in crate::replication) fn maybe_resign(
        &mut self,
        local: NodeId,
        end: Offset,
        now: Instant,
    ) -> Option<IsrProposal> {
        if self.isr().len() < 2 || !self.is_replicated(end) || !self.isr.may_propose(now) {
            return None;
        }
        let (id, isr) = self.isr.shrink(self.epoch, vec![local]);
        Some(self.proposal(id, &isr))
    }

    /// Proposes to remove the members that lack records below `end`, if another follower in the ISR has them.
    pub(in crate::replication) fn maybe_remove_behind(
        &mut self,
        end: Offset,
        now: Instant,
    ) -> Option<IsrProposal> {
        let behind: Vec<NodeId> = self.candidates_behind(end).collect();
        let has_successor = behind.len() + 1 < self.isr().len();
        if behind.is_empty() || !has_successor || !self.isr.may_propose(now) {
            return None;
        }
        let (id, isr) = self.isr.shrink(self.epoch, behind);
        Some(self.proposal(id, &isr))
    }

    fn candidates_behind(&self, end: Offset) -> impl Iterator<Item = NodeId> {
        // The successor of the ISR's last member comes from the ELR, which a leader does not know.
        let is_last = self.isr().len() == 1;
        self.followers()
            .filter(move |(node, it)| self.isr.maximal_contains(*node) || is_last && it.may_join())
            .filter(move |(_, it)| it.end() < Some(end))
            .map(|(node, _)| node)
    }
}
