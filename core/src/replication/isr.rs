//! Tracks a leader's committed ISR and the one change in flight (KIP-497).
//!
//! A change stays in flight until metadata with a newer partition epoch arrives, or until the controller responds that it was a
//! no-op or will never be applied.
//!
//! A successful response is not enough. It may overtake an earlier change of `min.insync.replicas` in the metadata log, and the
//! high watermark would then advance with a smaller ISR under the old setting.

use crate::{
    ids::{Epoch, NodeId},
    time::Instant,
};

/// A member of a proposed ISR with the incarnation for which it is proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsrMember {
    /// The member's broker id.
    pub node: NodeId,
    /// Its broker epoch, -1 while it has not fetched in this leader epoch (KIP-903).
    pub broker_epoch: i64,
}

/// Identifies a proposal, so that responses to superseded ones are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalId {
    /// The leader epoch it was made in.
    pub leader_epoch: Epoch,
    /// Its number within that epoch.
    pub number: u64,
}

/// A change of the ISR that the controller is to commit: one partition of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// Matches the proposal with its response.
    pub id: ProposalId,
    /// The partition epoch that it is based on. The controller rejects it at any other.
    pub partition_epoch: i32,
    /// The whole new ISR.
    pub isr: Vec<IsrMember>,
}

/// The controller's final response to a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IsrResponse {
    /// The ISR is as proposed, as of this partition epoch.
    Accepted {
        /// The partition epoch after the change.
        partition_epoch: i32,
    },
    /// The change was not applied and never will be: INELIGIBLE_REPLICA, OPERATION_NOT_ATTEMPTED.
    NotApplied,
    /// The leader's metadata is stale or the result is unknown. Newer metadata resolves the change.
    AwaitMetadata,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum IsrChange {
    Expand(NodeId),
    Shrink(Vec<NodeId>),
}

#[derive(Clone, Debug)]
struct InFlight {
    id: ProposalId,
    change: IsrChange,
}

#[derive(Clone, Debug)]
pub(super) struct Isr {
    committed: Vec<NodeId>,
    partition_epoch: i32,
    in_flight: Option<InFlight>,
    proposals: u64,
    /// The end of the backoff after a rejection.
    not_before: Option<Instant>,
}

/// The backoff after a rejection, which lets the leader's metadata catch up.
pub(super) const REJECTION_BACKOFF_MS: u64 = 100;

impl Isr {
    pub(super) fn new(committed: &[NodeId], partition_epoch: i32) -> Self {
        Self {
            committed: committed.to_vec(),
            partition_epoch,
            in_flight: None,
            proposals: 0,
            not_before: None,
        }
    }

    pub(super) fn committed(&self) -> &[NodeId] {
        &self.committed
    }

    pub(super) const fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    pub(super) const fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    pub(super) fn may_propose(&self, now: Instant) -> bool {
        self.in_flight.is_none() && self.not_before.is_none_or(|until| until <= now)
    }

    pub(super) const fn not_before(&self) -> Option<Instant> {
        self.not_before
    }

    /// Returns whether a replica is in the committed ISR or would be by the change in flight.
    pub(super) fn maximal_contains(&self, node: NodeId) -> bool {
        let joins = matches!(
            &self.in_flight,
            Some(InFlight { change: IsrChange::Expand(joining), .. }) if *joining == node
        );
        joins || self.committed.contains(&node)
    }

    pub(super) fn joining(&self) -> Option<NodeId> {
        match &self.in_flight {
            Some(InFlight {
                change: IsrChange::Expand(joining),
                ..
            }) => Some(*joining),
            _ => None,
        }
    }

    pub(super) fn is_leaving(&self, node: NodeId) -> bool {
        matches!(
            &self.in_flight,
            Some(InFlight { change: IsrChange::Shrink(leaving), .. }) if leaving.contains(&node)
        )
    }

    /// Returns the maximal ISR, which bounds the high watermark.
    pub(super) fn maximal(&self) -> Vec<NodeId> {
        let mut members = self.committed.clone();
        if let Some(InFlight {
            change: IsrChange::Expand(joining),
            ..
        }) = &self.in_flight
            && !members.contains(joining)
        {
            members.push(*joining);
        }
        members
    }

    /// Starts an expansion; returns its id and the proposed ISR.
    pub(super) fn expand(
        &mut self,
        leader_epoch: Epoch,
        node: NodeId,
    ) -> (ProposalId, Vec<NodeId>) {
        debug_assert!(!self.committed.contains(&node), "already in the ISR");
        let mut isr = self.committed.clone();
        isr.push(node);
        (self.propose(leader_epoch, IsrChange::Expand(node)), isr)
    }

    /// Starts a shrink; returns its id and the proposed ISR.
    pub(super) fn shrink(
        &mut self,
        leader_epoch: Epoch,
        leaving: Vec<NodeId>,
    ) -> (ProposalId, Vec<NodeId>) {
        let isr = self
            .committed
            .iter()
            .copied()
            .filter(|member| !leaving.contains(member))
            .collect();
        (self.propose(leader_epoch, IsrChange::Shrink(leaving)), isr)
    }

    fn propose(&mut self, leader_epoch: Epoch, change: IsrChange) -> ProposalId {
        debug_assert!(!self.is_in_flight(), "two ISR changes are in flight");
        self.proposals += 1;
        let id = ProposalId {
            leader_epoch,
            number: self.proposals,
        };
        self.in_flight = Some(InFlight { id, change });
        self.not_before = None;
        id
    }

    /// Returns whether the response ends the change in flight.
    pub(super) fn on_response(
        &mut self,
        id: ProposalId,
        response: IsrResponse,
        now: Instant,
    ) -> bool {
        if self.in_flight.as_ref().is_none_or(|known| known.id != id) {
            return false;
        }
        match response {
            // The change was a no-op, so no metadata will follow.
            IsrResponse::Accepted { partition_epoch }
                if partition_epoch == self.partition_epoch =>
            {
                self.in_flight = None;
                true
            }
            IsrResponse::Accepted { .. } | IsrResponse::AwaitMetadata => false,
            IsrResponse::NotApplied => {
                self.in_flight = None;
                self.not_before = Some(now.plus_millis(REJECTION_BACKOFF_MS));
                true
            }
        }
    }

    /// Applies metadata of the same leader epoch. A newer partition epoch ends the change in flight.
    pub(super) fn on_metadata(&mut self, committed: &[NodeId], partition_epoch: i32) {
        if partition_epoch > self.partition_epoch {
            self.committed = committed.to_vec();
            self.partition_epoch = partition_epoch;
            self.in_flight = None;
            self.not_before = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: Epoch = Epoch(4);

    fn ids(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().map(|id| NodeId(*id)).collect()
    }

    fn isr() -> Isr {
        Isr::new(&ids(&[1, 2]), 10)
    }

    #[test]
    fn joining_replica_counts_from_the_proposal_on_and_a_leaving_one_until_metadata() {
        let mut isr = isr();
        let (_, proposed) = isr.expand(EPOCH, NodeId(3));
        assert_eq!(proposed, ids(&[1, 2, 3]));
        assert!(isr.maximal_contains(NodeId(3)));
        isr.on_metadata(&ids(&[1, 2, 3]), 11);
        assert!(!isr.is_in_flight());
        let (_, proposed) = isr.shrink(EPOCH, ids(&[3]));
        assert_eq!(proposed, ids(&[1, 2]));
        assert!(isr.maximal_contains(NodeId(3)));
        assert!(isr.is_leaving(NodeId(3)));
        isr.on_metadata(&ids(&[1, 2]), 12);
        assert!(!isr.maximal_contains(NodeId(3)));
    }

    #[test]
    fn accepted_change_stays_in_flight_until_the_metadata_brings_it() {
        let mut isr = isr();
        let (id, _) = isr.shrink(EPOCH, ids(&[2]));
        let response = IsrResponse::Accepted {
            partition_epoch: 11,
        };
        assert!(!isr.on_response(id, response, Instant::ORIGIN));
        assert_eq!(isr.committed(), ids(&[1, 2]));
        isr.on_metadata(&ids(&[1]), 11);
        assert_eq!(isr.committed(), ids(&[1]));
    }

    #[test]
    fn response_to_a_superseded_proposal_is_ignored() {
        let mut isr = isr();
        let (old, _) = isr.expand(EPOCH, NodeId(3));
        isr.on_metadata(&ids(&[1]), 11);
        let (new, _) = isr.expand(EPOCH, NodeId(2));
        assert!(!isr.on_response(old, IsrResponse::NotApplied, Instant::ORIGIN));
        assert!(isr.is_in_flight());
        assert!(isr.on_response(new, IsrResponse::NotApplied, Instant::ORIGIN));
        assert!(!isr.may_propose(Instant::ORIGIN));
        assert!(isr.may_propose(Instant::ORIGIN.plus_millis(REJECTION_BACKOFF_MS)));
    }

    #[test]
    fn metadata_that_is_not_newer_leaves_the_change_in_flight() {
        let mut isr = isr();
        isr.expand(EPOCH, NodeId(3));
        isr.on_metadata(&ids(&[1, 2]), 10);
        assert!(isr.is_in_flight());
    }

    #[test]
    fn no_op_proposal_ends_with_its_response() {
        let mut isr = isr();
        let (id, _) = isr.expand(EPOCH, NodeId(3));
        let response = IsrResponse::Accepted {
            partition_epoch: 10,
        };
        assert!(isr.on_response(id, response, Instant::ORIGIN));
    }
}
