//! Reassignments and the balancer's state in the image.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, MetadataImage, PartitionImage};
use crate::{
    controller::{
        Capability,
        records::{BalancingV1, ManualAssignmentV1, Record},
    },
    ids::{NodeId, TopicIdPartition, Uuid},
};

/// Keeps a record well below the size limit.
const PARTITIONS_PER_RECORD: usize = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Balancing {
    goals: BalancingV1,
    manual: BTreeMap<Uuid, BTreeSet<i32>>,
}

impl Balancing {
    pub(super) fn set_goals(&mut self, record: &BalancingV1) -> Change {
        self.goals.clone_from(record);
        Change::None
    }

    pub(super) fn mark(&mut self, record: &ManualAssignmentV1) -> Change {
        let manual = self.manual.entry(record.topic_id).or_default();
        for partition in &record.partitions {
            if record.is_manual {
                manual.insert(*partition);
            } else {
                manual.remove(partition);
            }
        }
        if manual.is_empty() {
            self.forget(record.topic_id);
        }
        Change::None
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        self.manual.remove(&topic_id);
    }

    pub(super) fn for_each_record(&self, emit: &mut dyn FnMut(Record)) {
        if self.goals != BalancingV1::default() {
            emit(self.goals.clone().into());
        }
        self.mark_all(true).for_each(emit);
    }

    fn mark_all(&self, is_manual: bool) -> impl Iterator<Item = Record> {
        self.manual.iter().flat_map(move |(topic_id, partitions)| {
            marks(*topic_id, partitions.iter().copied(), is_manual)
        })
    }
}

fn marks(topic_id: Uuid, partitions: impl Iterator<Item = i32>, is_manual: bool) -> Vec<Record> {
    let partitions: Vec<i32> = partitions.collect();
    let record = |chunk: &[i32]| {
        ManualAssignmentV1 {
            topic_id,
            partitions: chunk.to_vec(),
            is_manual,
        }
        .into()
    };
    partitions
        .chunks(PARTITIONS_PER_RECORD)
        .map(record)
        .collect()
}

impl MetadataImage {
    pub(crate) const fn balancing(&self) -> &BalancingV1 {
        &self.balancing.goals
    }

    pub(crate) fn is_draining(&self, broker: NodeId) -> bool {
        self.balancing().draining.contains(&broker)
    }

    pub(crate) fn is_manual(
        &self,
        TopicIdPartition {
            topic_id,
            partition,
        }: TopicIdPartition,
    ) -> bool {
        self.balancing
            .manual
            .get(&topic_id)
            .is_some_and(|manual| manual.contains(&partition))
    }

    pub(crate) fn manual_count(&self) -> usize {
        self.balancing.manual.values().map(BTreeSet::len).sum()
    }

    /// Returns the records that mark partitions as manually assigned; none below the feature level.
    pub(crate) fn mark_manual(
        &self,
        topic_id: Uuid,
        partitions: impl IntoIterator<Item = i32>,
    ) -> Vec<Record> {
        let is_new = |partition: &i32| {
            self.supports(Capability::Reassignment)
                && !self.is_manual(TopicIdPartition::new(topic_id, *partition))
        };
        marks(topic_id, partitions.into_iter().filter(is_new), true)
    }

    /// Returns the records that hand every manual assignment to the balancer.
    pub(crate) fn release_manual(&self) -> impl Iterator<Item = Record> {
        self.balancing.mark_all(false)
    }

    pub(crate) fn partition_at(
        &self,
        TopicIdPartition {
            topic_id,
            partition,
        }: TopicIdPartition,
    ) -> Option<&PartitionImage> {
        self.topic_by_id(topic_id)?.partition(partition)
    }

    /// Lists the partitions with a reassignment in progress, by topic id.
    pub(crate) fn reassignments(
        &self,
    ) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage)> {
        self.topics
            .index()
            .reassigning
            .iter()
            .filter_map(|key| Some((*key, self.partition_at(*key)?)))
    }

    /// Returns whether a partition's reassignment belongs to a rebalance or a decommission.
    pub(crate) fn is_balancer_move(
        &self,
        key: TopicIdPartition,
        partition: &PartitionImage,
    ) -> bool {
        !self.is_manual(key)
            || partition
                .removing_replicas
                .iter()
                .any(|id| self.is_draining(*id))
    }
}

/// A replica that a superseded reassignment added is in both `adding_replicas` and `removing_replicas`.
impl PartitionImage {
    pub(crate) const fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Returns the replicas once the reassignment has completed.
    pub(crate) fn target_replicas(&self) -> Vec<NodeId> {
        without(&self.replicas, &self.removing_replicas)
    }

    /// Returns the replicas from before the reassignment.
    pub(crate) fn original_replicas(&self) -> Vec<NodeId> {
        without(&self.replicas, &self.adding_replicas)
    }

    /// Returns the target replicas that are not original ones.
    pub(crate) fn incoming_replicas(&self) -> Vec<NodeId> {
        without(&self.adding_replicas, &self.removing_replicas)
    }

    /// Returns the number of original replicas, which caps the min ISR on the leader and the controller alike.
    pub(crate) const fn replication_factor(&self) -> usize {
        self.replicas
            .len()
            .saturating_sub(self.adding_replicas.len())
    }
}

/// Returns the brokers of `all` that are not in `others`, in order.
pub(crate) fn without(all: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    all.iter()
        .copied()
        .filter(|id| !others.contains(id))
        .collect()
}
