//! The elections after which a partition's leader may lack committed records.

use std::collections::BTreeMap;

use super::{Change, MetadataImage, PartitionImage};
use crate::{
    controller::records::{LeaderRecoveryV1, PartitionChangeV1, Record},
    ids::{Epoch, NodeId, TopicIdPartition, Uuid},
};

/// A forced quorum adds this to leader and partition epochs: more changes than a replica of the metadata log can miss.
pub(crate) const FORCED_EPOCH_SKIP: i32 = 1_000_000;

/// Returns the number of forced quorums and restores that a partition had before this leader epoch.
pub(crate) const fn forced_recoveries(epoch: Epoch) -> i32 {
    epoch.0 / FORCED_EPOCH_SKIP
}

/// A forced quorum or a restore of the cluster adds at least this to the next producer id.
pub(crate) const PRODUCER_ID_SKIP: i64 = 1 << 32;

/// Replaying an election derives its entry, so only snapshots need the record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Recoveries {
    by_topic: BTreeMap<Uuid, BTreeMap<i32, LeaderRecoveryV1>>,
}

impl Recoveries {
    fn get(
        &self,
        TopicIdPartition {
            topic_id,
            partition: partition_id,
        }: TopicIdPartition,
    ) -> LeaderRecoveryV1 {
        let topic = self.by_topic.get(&topic_id);
        let known = topic.and_then(|topic| topic.get(&partition_id));
        known.copied().unwrap_or(LeaderRecoveryV1 {
            topic_id,
            partition_id,
            epoch: Epoch(-1),
            unclean_epoch: Epoch(-1),
        })
    }

    pub(super) fn set(&mut self, record: LeaderRecoveryV1) -> Change {
        let topic = self.by_topic.entry(record.topic_id).or_default();
        topic.insert(record.partition_id, record);
        Change::PartitionChanged {
            topic_id: record.topic_id,
            partition_id: record.partition_id,
        }
    }

    /// Notes an election from outside the ISR and ELR that started `epoch`.
    pub(super) fn on_election(&mut self, change: &PartitionChangeV1, epoch: Epoch) {
        let mut recovery = self.get(TopicIdPartition::new(change.topic_id, change.partition_id));
        recovery.epoch = epoch;
        if change.leader_recovering == Some(true) {
            recovery.unclean_epoch = epoch;
        }
        let _ = self.set(recovery);
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        self.by_topic.remove(&topic_id);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let all = self.by_topic.values().flat_map(BTreeMap::values);
        all.copied().map(Record::from)
    }
}

impl MetadataImage {
    pub(crate) fn leader_recovery(&self, key: TopicIdPartition) -> LeaderRecoveryV1 {
        self.recoveries.get(key)
    }

    /// Returns whether the quorum was ever forced or the cluster restored. Unlike the epochs, this outlives every topic.
    pub(crate) const fn was_forced(&self) -> bool {
        self.next_producer_id() >= PRODUCER_ID_SKIP
    }
}

impl PartitionImage {
    /// Lists the replicas that acknowledged every committed record, in replica order.
    pub(crate) fn holders(&self) -> impl Iterator<Item = NodeId> {
        let sets = [&self.isr, &self.elr, &self.last_known_elr];
        let replicas = self.replicas.iter().copied();
        replicas.filter(move |id| sets.iter().any(|set| set.contains(id)))
    }
}
