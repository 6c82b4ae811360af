//! Indexes partitions by broker, so that fencing a broker costs time only for its own partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use super::partition::{NO_LEADER, PartitionImage};
use crate::ids::{NodeId, TopicIdPartition};

type ByBroker = BTreeMap<NodeId, BTreeSet<TopicIdPartition>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionIndex {
    /// Partitions by ISR member; leaderless ones are listed under [`NO_LEADER`].
    in_sync: ByBroker,
    /// Partitions by ELR member.
    eligible: ByBroker,
    /// The partitions whose leader is not the preferred replica.
    led_elsewhere: BTreeSet<TopicIdPartition>,
    /// The partitions with a reassignment in progress.
    pub(super) reassigning: BTreeSet<TopicIdPartition>,
}

impl PartitionIndex {
    pub(super) fn add(&mut self, key: TopicIdPartition, partition: &PartitionImage) {
        if partition.is_reassigning() {
            self.reassigning.insert(key);
        }
        for broker in in_sync_entries(partition) {
            self.in_sync.entry(broker).or_default().insert(key);
        }
        for broker in &partition.elr {
            self.eligible.entry(*broker).or_default().insert(key);
        }
        if is_led_elsewhere(partition) {
            self.led_elsewhere.insert(key);
        }
    }

    pub(super) fn remove(&mut self, key: TopicIdPartition, partition: &PartitionImage) {
        self.reassigning.remove(&key);
        for broker in in_sync_entries(partition) {
            forget(&mut self.in_sync, broker, key);
        }
        for broker in &partition.elr {
            forget(&mut self.eligible, *broker, key);
        }
        if is_led_elsewhere(partition) {
            self.led_elsewhere.remove(&key);
        }
    }

    pub(super) fn in_sync(
        &self,
        broker: NodeId,
        after: Option<TopicIdPartition>,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        of(&self.in_sync, broker, after)
    }

    pub(super) fn eligible(
        &self,
        broker: NodeId,
        after: Option<TopicIdPartition>,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        of(&self.eligible, broker, after)
    }

    /// Returns every partition that has an eligible leader, once.
    pub(super) fn with_eligible(&self) -> BTreeSet<TopicIdPartition> {
        self.eligible.values().flatten().copied().collect()
    }

    pub(super) fn led_elsewhere(
        &self,
        after: Option<TopicIdPartition>,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'_> {
        self.led_elsewhere.range(from(after)).copied()
    }
}

fn of(
    by_broker: &ByBroker,
    broker: NodeId,
    after: Option<TopicIdPartition>,
) -> impl Iterator<Item = TopicIdPartition> {
    by_broker
        .get(&broker)
        .into_iter()
        .flat_map(move |keys| keys.range(from(after)))
        .copied()
}

fn from(after: Option<TopicIdPartition>) -> (Bound<TopicIdPartition>, Bound<TopicIdPartition>) {
    (
        after.map_or(Bound::Unbounded, Bound::Excluded),
        Bound::Unbounded,
    )
}

fn forget(by_broker: &mut ByBroker, broker: NodeId, key: TopicIdPartition) {
    if let Some(keys) = by_broker.get_mut(&broker) {
        keys.remove(&key);
        if keys.is_empty() {
            by_broker.remove(&broker);
        }
    }
}

fn in_sync_entries(partition: &PartitionImage) -> impl Iterator<Item = NodeId> {
    let leaderless = (partition.leader == NO_LEADER).then_some(NO_LEADER);
    partition.isr.iter().copied().chain(leaderless)
}

fn is_led_elsewhere(partition: &PartitionImage) -> bool {
    partition.leader != NO_LEADER && !partition.has_preferred_leader()
}
