//! Assigns an index (a *place*) to each partition of each topic incarnation.
//!
//! Directories, events and old clients identify topics by name, but a recreated topic is a different topic. Its partitions get new
//! indexes and a name that no real topic can have, so that checkers keep the incarnations apart.

use std::collections::BTreeSet;

use seedlog_core::ids::{TopicName, TopicPartition, Uuid};

use crate::{
    disk::Disk, flushed_offsets, group::OFFSETS_TOPIC, history::PartitionRef, share, transaction,
};

/// Separates a topic name from its incarnation number. It is illegal in topic names.
const INCARNATION_SEPARATOR: char = '~';

/// The partitions of a scenario, by index.
#[derive(Clone, Debug, Default)]
pub struct PartitionTable {
    partitions: Vec<Entry>,
    /// Partitions of topics whose deletion was requested.
    gone: BTreeSet<usize>,
    /// Topics whose records the simulator's own clients neither write nor read.
    pub(crate) foreign: BTreeSet<String>,
    /// The first partition of the first topic that the plan recreates.
    pub(crate) first_recreated: Option<PartitionRef>,
}

#[derive(Clone, Debug)]
struct Entry {
    /// As checkers name it.
    partition: TopicPartition,
    /// The topic id, once it has been observed.
    topic_id: Option<Uuid>,
}

impl PartitionTable {
    /// Numbers partitions in order.
    #[must_use]
    pub fn new(partitions: Vec<TopicPartition>) -> Self {
        let entry = |partition| Entry {
            partition,
            topic_id: None,
        };
        Self {
            partitions: partitions.into_iter().map(entry).collect(),
            gone: BTreeSet::new(),
            foreign: BTreeSet::new(),
            first_recreated: None,
        }
    }

    /// Returns the partition at an index, as checkers name it.
    #[must_use]
    pub fn partition(&self, partition_ref: PartitionRef) -> &TopicPartition {
        &self.partitions[partition_ref.0].partition
    }

    /// Returns the index of a partition, as checkers name it, if the scenario has it.
    #[must_use]
    pub fn partition_ref(&self, partition: &TopicPartition) -> Option<PartitionRef> {
        self.partitions
            .iter()
            .position(|known| {
                known.partition.partition == partition.partition
                    && known.partition.topic == partition.topic
            })
            .map(PartitionRef)
    }

    /// Returns all partitions, except those of topics whose deletion was requested.
    pub fn all(&self) -> impl Iterator<Item = PartitionRef> + use<> {
        let gone = self.gone.clone();
        let all = 0..self.partitions.len();
        all.filter(move |at| !gone.contains(at)).map(PartitionRef)
    }

    /// Returns those of [`Self::all`] that plain clients write and read: none of an internal topic or of transactions.
    pub(crate) fn of_clients(&self) -> impl Iterator<Item = PartitionRef> {
        self.all()
            .filter(|partition_ref| self.partition(*partition_ref).topic.as_str() != OFFSETS_TOPIC)
            .filter(|partition_ref| {
                self.partition(*partition_ref).topic.as_str() != share::STATE_TOPIC
            })
            .filter(|partition_ref| {
                !self
                    .foreign
                    .contains(self.partition(*partition_ref).topic.as_str())
            })
            .filter(|partition_ref| {
                !transaction::TOPICS
                    .iter()
                    .any(|(name, _)| self.partition(*partition_ref).topic.as_str() == *name)
            })
    }

    /// Returns those of [`Self::of_clients`] that idempotent producers and groups use. They name their topics, so they stop before
    /// the first that is recreated.
    pub(crate) fn of_applications(&self) -> impl Iterator<Item = PartitionRef> {
        self.of_clients().take_while(|partition_ref| {
            self.first_recreated
                .is_none_or(|first| *partition_ref < first)
        })
    }

    /// Returns how many there are, those of deleted topics included.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Returns whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Returns the same partition in the topic's latest incarnation.
    #[must_use]
    pub(crate) fn newest(&self, partition_ref: PartitionRef) -> PartitionRef {
        let named = real(self.partition(partition_ref));
        let mut all = (0..self.partitions.len()).rev().map(PartitionRef);
        all.find(|other| real(self.partition(*other)) == named)
            .unwrap_or(partition_ref)
    }

    /// Returns whether the topic's deletion was requested, which ends its guarantees.
    #[must_use]
    pub(crate) fn is_gone(&self, partition_ref: PartitionRef) -> bool {
        self.gone.contains(&partition_ref.0)
    }

    /// Returns whether any topic's deletion was requested.
    #[must_use]
    pub(crate) fn is_any_gone(&self) -> bool {
        !self.gone.is_empty()
    }

    /// Returns a partition's topic id, once it has been observed.
    #[must_use]
    pub fn topic_id(&self, partition_ref: PartitionRef) -> Option<Uuid> {
        self.partitions[partition_ref.0].topic_id
    }

    /// Looks a partition up by topic id.
    #[must_use]
    pub fn by_id(&self, topic_id: Uuid, partition: i32) -> Option<PartitionRef> {
        let is_it = |known: &Entry| {
            known.topic_id == Some(topic_id) && known.partition.partition == partition
        };
        self.partitions.iter().position(is_it).map(PartitionRef)
    }

    /// Looks a partition up by the topic id text stored in its directory.
    #[must_use]
    pub(crate) fn named_by(&self, topic_id: &str, partition: i32) -> Option<PartitionRef> {
        let is_it = |known: &Entry| {
            let known_id = known.topic_id.map(|id| id.to_string());
            known_id.as_deref() == Some(topic_id) && known.partition.partition == partition
        };
        self.partitions.iter().position(is_it).map(PartitionRef)
    }

    /// Returns a partition's index, registering its topic id if that is new. The first id seen for a name is the scenario's topic.
    /// Each later id is a new incarnation, for which the original's index is returned too.
    pub(crate) fn admit(
        &mut self,
        named: &TopicPartition,
        topic_id: Uuid,
    ) -> Option<(PartitionRef, PartitionRef)> {
        let first = self.partition_ref(named)?;
        if topic_id == Uuid::ZERO {
            return Some((first, first));
        }
        let known = &mut self.partitions[first.0];
        if *known.topic_id.get_or_insert(topic_id) == topic_id {
            return Some((first, first));
        }
        if let Some(partition_ref) = self.by_id(topic_id, named.partition) {
            return Some((partition_ref, first));
        }
        let same = |known: &&Entry| {
            known.partition.partition == named.partition && real(&known.partition) == *named
        };
        let number = self.partitions.iter().filter(same).count() + 1;
        self.partitions.push(Entry {
            partition: topic_partition(
                &format!("{}{INCARNATION_SEPARATOR}{number}", named.topic),
                named.partition,
            ),
            topic_id: Some(topic_id),
        });
        Some((PartitionRef(self.partitions.len() - 1), first))
    }

    /// Records that a topic's deletion was requested.
    pub(crate) fn retire(&mut self, topic_id: Uuid) {
        let all = self.partitions.iter().enumerate();
        let own = all.filter(|(_, known)| known.topic_id == Some(topic_id));
        self.gone.extend(own.map(|(at, _)| at));
    }

    /// Returns a partition's directory name.
    #[must_use]
    pub(crate) fn directory_name(&self, partition_ref: PartitionRef) -> String {
        directory_name(self.partition(partition_ref))
    }

    /// Returns whether the directory on a disk belongs to this incarnation of the topic. A directory without a topic id belongs to
    /// none, unless `synced-marks` identifies it.
    #[must_use]
    pub(crate) fn is_own(&self, partition_ref: PartitionRef, disk: &Disk) -> bool {
        let Entry {
            partition,
            topic_id,
        } = &self.partitions[partition_ref.0];
        let Some(topic_id) = topic_id else {
            return true;
        };
        let partition = real(partition);
        flushed_offsets::topic_of(disk, &partition)
            .is_some_and(|found| found == topic_id.to_string())
            || flushed_offsets::of_topic(disk, &topic_id.to_string(), partition.partition) > Some(0)
    }
}

/// Strips the incarnation suffix from a partition's name.
#[must_use]
pub(crate) fn real(partition: &TopicPartition) -> TopicPartition {
    let name = partition.topic.as_str();
    let name = name
        .split_once(INCARNATION_SEPARATOR)
        .map_or(name, |(name, _)| name);
    topic_partition(name, partition.partition)
}

/// Returns the directory name of a partition, as checkers name it.
#[must_use]
pub(crate) fn directory_name(partition: &TopicPartition) -> String {
    // Checkers call this after most steps.
    let topic = partition
        .topic
        .as_str()
        .split(INCARNATION_SEPARATOR)
        .next()
        .unwrap_or_default();
    [topic, "-", &partition.partition.to_string()].concat()
}

pub(crate) fn topic_partition(topic: &str, partition: i32) -> TopicPartition {
    let topic = TopicName::new(topic);
    TopicPartition { topic, partition }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(partition: i32) -> TopicPartition {
        topic_partition("orders", partition)
    }

    #[test]
    fn recreated_topic_gets_new_indexes_and_the_same_directories() {
        let [old, new, newest] = [1, 2, 3].map(|byte| Uuid([byte; 16]));
        let mut partition_table = PartitionTable::new(vec![named(0), named(1)]);
        assert_eq!(
            partition_table.admit(&named(0), old),
            Some((PartitionRef(0), PartitionRef(0)))
        );
        assert_eq!(
            partition_table.admit(&named(0), new),
            Some((PartitionRef(2), PartitionRef(0)))
        );
        assert_eq!(
            partition_table.admit(&named(0), old),
            Some((PartitionRef(0), PartitionRef(0)))
        );
        assert_eq!(
            partition_table.admit(&named(0), newest),
            Some((PartitionRef(3), PartitionRef(0)))
        );
        assert_eq!(
            partition_table.partition(PartitionRef(3)).to_string(),
            "orders~3-0"
        );
        assert_eq!(partition_table.directory_name(PartitionRef(3)), "orders-0");
        assert_eq!(partition_table.newest(PartitionRef(0)), PartitionRef(3));
        partition_table.retire(old);
        partition_table.retire(new);
        assert_eq!(
            partition_table.all().collect::<Vec<_>>(),
            [PartitionRef(1), PartitionRef(3)]
        );
        assert_eq!(
            partition_table.admit(&named(7), new),
            None,
            "no such partition"
        );
    }
}
