//! Planned leader changes, which wait until the leader has let its ISR catch up.
//!
//! A decision that would replace a live leader is deferred: the leader gets a request with its heartbeat response, and the
//! successor is elected when the leader resigns. A request lasts until then, or until the successor is no longer the first choice.
//!
//! The requests are in memory only. A new controller derives those of reassignments again, and leaves the others to the next
//! preferred election.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use crate::{
    capacity::Capacity,
    controller::{
        decide::{DecisionContext, may_lead},
        image::{MetadataImage, PartitionImage},
        records::{PartitionChangeV1, Record},
    },
    ids::{NodeId, TopicIdPartition},
    planted::{Planted, PlantedSet},
    protocol::private::HandoverRequests,
};

#[derive(Debug, Default)]
pub(in crate::controller) struct Handovers {
    by_leader: BTreeMap<NodeId, Requests>,
    /// The brokers of an earlier release, which cannot be asked.
    unable: BTreeSet<NodeId>,
}

#[derive(Debug, Default)]
struct Requests {
    successors: BTreeMap<TopicIdPartition, NodeId>,
    /// The last partition sent in this round. A round ends with a response that has none.
    sent: Option<TopicIdPartition>,
}

impl Handovers {
    /// Returns the records to append in place of `records`, whose leader changes must all be planned ones.
    pub(in crate::controller) fn defer(
        &mut self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        records: Vec<Record>,
    ) -> Vec<Record> {
        let mut kept = Vec::with_capacity(records.len());
        let mut announcements = BTreeMap::new();
        for record in records {
            let Record::PartitionChange(change) = &record else {
                kept.push(record);
                continue;
            };
            let key = TopicIdPartition::new(change.topic_id, change.partition_id);
            let partition = image
                .partition_at(key)
                .expect("the change is for this image");
            let leader = partition.leader;
            let can_hand_over = may_lead(image, context, partition, leader)
                && !self.unable.contains(&leader)
                && !context.planted.has(Planted::ELECTION_WITHOUT_HANDOVER);
            let Some(successor) = change.leader.filter(|id| *id != leader && can_hand_over) else {
                kept.push(record);
                continue;
            };

            // A new order of the replicas need not wait. The end of a reassignment does, and is decided again afterwards.
            if change.replicas.is_some() && change.isr.is_none() {
                let reordering = PartitionChangeV1 {
                    leader: None,
                    ..change.clone()
                };
                kept.push(reordering.into());
            }
            let requests = self.by_leader.entry(leader).or_default();
            if requests.successors.insert(key, successor) != Some(successor) {
                requests.sent = None;
                announcements.insert(leader, key);
            }
        }

        // An empty change makes the leader send its heartbeat now.
        let announce = |key: &TopicIdPartition| {
            Record::from(PartitionChangeV1::none(key.topic_id, key.partition))
        };
        kept.extend(announcements.values().map(announce));
        kept
    }

    /// Returns the next slice of a leader's requests, or `None` at the end of a round.
    pub(in crate::controller) fn next_requests(
        &mut self,
        image: &MetadataImage,
        leader: NodeId,
        planted: PlantedSet,
    ) -> Option<HandoverRequests> {
        self.unable.remove(&leader);
        let requests = self.by_leader.get_mut(&leader)?;
        let after = requests.sent.map_or(Bound::Unbounded, Bound::Excluded);
        let slice = requests.successors.range((after, Bound::Unbounded));
        let slice: Vec<(TopicIdPartition, NodeId)> = slice
            .take(Capacity::PartitionSlice.size(planted))
            .map(|(key, successor)| (*key, *successor))
            .collect();
        requests.sent = slice.last().map(|(key, _)| *key);

        let mut wanted = Vec::new();
        for (key, successor) in slice {
            match image
                .partition_at(key)
                .filter(|it| is_wanted(image, it, leader, successor))
            {
                Some(partition) => wanted.push((key, partition.leader_epoch)),
                None => {
                    requests.successors.remove(&key);
                }
            }
        }
        requests.sent.map(|_| HandoverRequests(wanted))
    }

    /// Notes that a leader cannot be asked, and returns the elections that waited for it.
    pub(in crate::controller) fn elect_without_handover(
        &mut self,
        image: &MetadataImage,
        leader: NodeId,
    ) -> Vec<Record> {
        self.unable.insert(leader);
        let requests = self.by_leader.remove(&leader).unwrap_or_default();
        let elect = |(key, successor): (&TopicIdPartition, &NodeId)| {
            let change = PartitionChangeV1 {
                leader: Some(*successor),
                ..PartitionChangeV1::none(key.topic_id, key.partition)
            };
            is_wanted(image, image.partition_at(*key)?, leader, *successor)
                .then(|| Record::from(change))
        };
        requests.successors.iter().filter_map(elect).collect()
    }

    /// Returns the replica that waits for the partition's leader to resign.
    pub(in crate::controller) fn successor(
        &self,
        image: &MetadataImage,
        key: TopicIdPartition,
    ) -> Option<NodeId> {
        let partition = image.partition_at(key)?;
        let successor = *self
            .by_leader
            .get(&partition.leader)?
            .successors
            .get(&key)?;
        is_wanted(image, partition, partition.leader, successor).then_some(successor)
    }

    pub(super) fn is_idle(&self, image: &MetadataImage) -> bool {
        let mut keys = self.by_leader.values().flat_map(|it| it.successors.keys());
        keys.all(|key| self.successor(image, *key).is_none())
    }

    /// Ends a request when its leader is replaced, so that it does not come back with that leader.
    pub(super) fn observe(&mut self, partition: &PartitionImage, change: &PartitionChangeV1) {
        if change.leader.is_some_and(|id| id != partition.leader)
            && let Some(requests) = self.by_leader.get_mut(&partition.leader)
        {
            let key = TopicIdPartition::new(change.topic_id, change.partition_id);
            requests.successors.remove(&key);
        }
    }
}

/// Every planned change elects the first replica that is in the ISR and stays.
fn is_wanted(
    image: &MetadataImage,
    partition: &PartitionImage,
    leader: NodeId,
    successor: NodeId,
) -> bool {
    let mut replicas = partition.replicas.iter();
    let first =
        replicas.find(|id| partition.isr.contains(id) && !partition.removing_replicas.contains(id));
    partition.leader == leader && first == Some(&successor) && super::is_active(image, successor)
}
