//! Batches ISR changes into AlterPartition requests, one request in flight at a time (KIP-497).
//!
//! A proposal stays queued until it gets a final response or a newer proposal replaces it. A request without a response is
//! retried. That is safe because the controller applies a change only at the partition epoch that it names.

use std::collections::BTreeMap;

use super::{IsrProposal, IsrResponse, ProposalId, SlotId, TopicIdPartition};
use crate::{
    capacity::Capacity,
    ids::{Epoch, NodeId},
    planted::PlantedSet,
    protocol::ErrorCode,
    time::Instant,
};

const RETRY_PAUSE_MS: u64 = 50;

/// One partition of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionAlteration {
    /// The partition's local slot.
    pub(crate) slot: SlotId,
    /// The topic id and partition index.
    pub(crate) partition: TopicIdPartition,
    /// The change; the leader recovery state is always RECOVERED.
    pub(crate) proposal: IsrProposal,
}

/// An AlterPartition request to be sent to the active controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AlterPartitionCall {
    /// The request number, passed back with the response.
    pub(crate) number: u64,
    /// The proposed changes, one per partition.
    pub(crate) alterations: Vec<PartitionAlteration>,
}

/// One partition of an AlterPartition response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionAltered {
    /// The topic id and partition index.
    pub(crate) partition: TopicIdPartition,
    /// The error, or none.
    pub(crate) error: ErrorCode,
    /// The leader epoch that the controller knows.
    pub(crate) leader_epoch: Epoch,
    /// The partition epoch after the change.
    pub(crate) partition_epoch: i32,
}

/// The final result of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SettledProposal {
    /// The partition's local slot.
    pub(crate) slot: SlotId,
    /// The proposal that this result belongs to.
    pub(crate) id: ProposalId,
    /// Whether the change was applied.
    pub(crate) response: IsrResponse,
    /// The controller's error code.
    pub(crate) error: ErrorCode,
}

/// The number and the proposals of the request in flight.
type InFlight = (u64, BTreeMap<TopicIdPartition, (SlotId, ProposalId)>);

/// All proposals of this broker.
#[derive(Debug, Default)]
pub(crate) struct IsrProposals {
    waiting: BTreeMap<SlotId, (TopicIdPartition, IsrProposal)>,
    in_flight: Option<InFlight>,
    retry_at: Option<Instant>,
    number: u64,
}

impl IsrProposals {
    /// Queues a proposal, replacing any older one for the same partition.
    pub(crate) fn submit(
        &mut self,
        slot: SlotId,
        partition: TopicIdPartition,
        proposal: IsrProposal,
    ) {
        self.waiting.insert(slot, (partition, proposal));
    }

    /// Drops the proposal of a partition that no longer leads or was deleted.
    pub(crate) fn withdraw(&mut self, slot: SlotId) {
        self.waiting.remove(&slot);
    }

    /// Returns the next request for this node and broker epoch; `None` while one is in flight.
    #[inline]
    pub(crate) fn poll(
        &mut self,
        now: Instant,
        local: NodeId,
        broker_epoch: i64,
        planted: PlantedSet,
    ) -> Option<AlterPartitionCall> {
        if self.in_flight.is_some() || self.waiting.is_empty() {
            return None;
        }
        let is_due = self.retry_at.is_none_or(|at| at <= now);
        is_due.then(|| self.begin_call(local, broker_epoch, planted))
    }

    #[inline(never)]
    fn begin_call(
        &mut self,
        local: NodeId,
        broker_epoch: i64,
        planted: PlantedSet,
    ) -> AlterPartitionCall {
        self.retry_at = None;
        self.number += 1;
        let mut alterations = Vec::new();
        let mut sent = BTreeMap::new();
        let count = Capacity::AlteredPartitions.fit(planted, self.waiting.len());
        for (slot, (partition, proposal)) in self.waiting.iter().take(count) {
            let mut proposal = proposal.clone();
            for member in proposal
                .isr
                .iter_mut()
                .filter(|member| member.node == local)
            {
                member.broker_epoch = broker_epoch;
            }
            sent.insert(*partition, (*slot, proposal.id));
            alterations.push(PartitionAlteration {
                slot: *slot,
                partition: *partition,
                proposal,
            });
        }
        self.in_flight = Some((self.number, sent));
        AlterPartitionCall {
            number: self.number,
            alterations,
        }
    }

    /// Handles a response: a top-level error or per-partition results. Unresolved proposals are retried.
    pub(crate) fn on_response(
        &mut self,
        now: Instant,
        number: u64,
        response: Result<&[PartitionAltered], ErrorCode>,
    ) -> Vec<SettledProposal> {
        let Some((_, sent)) = self.in_flight.take_if(|(known, _)| *known == number) else {
            return Vec::new();
        };
        let mut settled = Vec::new();
        for altered in response.unwrap_or_default() {
            let Some((slot, id)) = sent.get(&altered.partition).copied() else {
                continue;
            };
            let Some(response) = conclude(altered, id) else {
                continue;
            };
            let is_it = |waiting: &(TopicIdPartition, IsrProposal)| waiting.1.id == id;
            if self.waiting.get(&slot).is_some_and(is_it) {
                self.waiting.remove(&slot);
            }
            settled.push(SettledProposal {
                slot,
                id,
                response,
                error: altered.error,
            });
        }
        // The remaining proposals of this request got a retriable error.
        let is_left = |(slot, id): &(SlotId, ProposalId)| {
            self.waiting
                .get(slot)
                .is_some_and(|(_, waiting)| waiting.id == *id)
        };
        if sent.values().any(is_left) {
            self.retry_at = Some(now.plus_millis(RETRY_PAUSE_MS));
        }
        settled
    }

    /// Handles a request that got no response, and so may or may not have been applied.
    pub(crate) fn on_failed(&mut self, now: Instant, number: u64) {
        if self
            .in_flight
            .take_if(|(known, _)| *known == number)
            .is_some()
        {
            self.retry_at = Some(now.plus_millis(RETRY_PAUSE_MS));
        }
    }

    /// Returns when [`IsrProposals::poll`] is due for a retry.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let is_waiting = self.in_flight.is_none() && !self.waiting.is_empty();
        self.retry_at.filter(|_| is_waiting)
    }
}

/// Classifies a partition's response; `None` if it is retriable.
fn conclude(altered: &PartitionAltered, id: ProposalId) -> Option<IsrResponse> {
    Some(match altered.error {
        ErrorCode::None if altered.leader_epoch == id.leader_epoch => IsrResponse::Accepted {
            partition_epoch: altered.partition_epoch,
        },
        // The partition epoch matched and this controller rejected the change, so no other controller will apply it.
        ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => IsrResponse::NotApplied,
        // The controller has newer state, or has already applied the change.
        ErrorCode::None
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::NewLeaderElected
        | ErrorCode::InvalidRequest
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId => IsrResponse::AwaitMetadata,
        // An inactive or lagging controller (NOT_CONTROLLER) is not authoritative.
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_in_another_leader_epoch_is_not_this_proposals() {
        let id = ProposalId {
            leader_epoch: Epoch(3),
            number: 1,
        };
        let altered = PartitionAltered {
            partition: TopicIdPartition {
                topic_id: crate::ids::Uuid::ZERO,
                partition: 0,
            },
            error: ErrorCode::None,
            leader_epoch: Epoch(4),
            partition_epoch: 9,
        };
        assert_eq!(conclude(&altered, id), Some(IsrResponse::AwaitMetadata));
    }

    #[test]
    fn proposal_that_got_a_retriable_error_is_sent_again_after_a_pause() {
        let id = ProposalId {
            leader_epoch: Epoch(3),
            number: 1,
        };
        let proposal = IsrProposal {
            id,
            partition_epoch: 1,
            isr: Vec::new(),
        };
        let partition = TopicIdPartition {
            topic_id: crate::ids::Uuid::ZERO,
            partition: 0,
        };
        let (mut proposals, now) = (IsrProposals::default(), Instant::ORIGIN);
        proposals.submit(
            SlotId::of(crate::storage::Owner(64)).unwrap(),
            partition,
            proposal,
        );
        let call = proposals.poll(now, NodeId(1), 1, PlantedSet::NONE).unwrap();
        proposals.on_response(now, call.number, Err(ErrorCode::NotController));
        assert!(
            proposals
                .poll(now, NodeId(1), 1, PlantedSet::NONE)
                .is_none()
        );
        let later = now.plus_millis(RETRY_PAUSE_MS);
        assert!(
            proposals
                .poll(later, NodeId(1), 1, PlantedSet::NONE)
                .is_some()
        );
    }
}
