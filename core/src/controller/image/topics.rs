//! Topics and partitions in the image, with the look-ups that keep a request's cost independent of their number.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use super::{index::PartitionIndex, partition::PartitionImage};
use crate::{
    controller::records::{PartitionChangeV1, PartitionV1},
    ids::{TopicIdPartition, TopicName, Uuid},
};

/// A topic; cheap to share, copied only when it changes while shared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    id: Uuid,
    name: TopicName,
    partitions: Vec<PartitionImage>,
}

impl TopicImage {
    /// Returns the topic's id.
    #[must_use]
    pub const fn id(&self) -> Uuid {
        self.id
    }

    /// Returns the topic's name.
    #[must_use]
    pub const fn name(&self) -> &TopicName {
        &self.name
    }

    /// Returns the partitions, from number 0 on without a gap.
    #[must_use]
    pub fn partitions(&self) -> &[PartitionImage] {
        // Callers scan it; those that need one use `partition`.
        #[cfg(test)]
        crate::work::visits::add(self.partitions.len());
        &self.partitions
    }

    /// Returns one partition.
    #[must_use]
    pub fn partition(&self, partition_id: i32) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(partition_id).ok()?)
    }

    /// Returns the number of partitions.
    #[must_use]
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }
}

/// Topic names by a normalized form.
type Aliases = BTreeMap<String, BTreeSet<TopicName>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Topics {
    by_id: BTreeMap<Uuid, Arc<TopicImage>>,
    by_name: BTreeMap<TopicName, Uuid>,
    /// Names with a dot or an underscore, by their normalized metric name.
    by_metric_name: Aliases,
    /// Names with an upper-case letter, by their lower-case form.
    by_lower_case: Aliases,
    index: PartitionIndex,
    partitions: usize,
}

impl Topics {
    pub(super) fn get(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id.get(&id)
    }

    pub(super) fn find(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id.get(self.by_name.get(name)?)
    }

    pub(super) fn by_name(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.values().filter_map(|id| self.by_id.get(id))
    }

    pub(super) fn names_from(&self, first: &str) -> impl Iterator<Item = &str> + use<'_> {
        let names = self
            .by_name
            .range::<str, _>((Bound::Included(first), Bound::Unbounded));
        names.map(|(name, _)| name.as_str())
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) const fn partition_count(&self) -> usize {
        self.partitions
    }

    pub(super) fn colliding(&self, name: &str) -> Option<&TopicName> {
        self.by_metric_name.get(&metric_name(name)?)?.first()
    }

    pub(super) fn in_other_case(&self, name: &str) -> Option<&TopicName> {
        let lower = name.to_ascii_lowercase();
        let mixed = self.by_lower_case.get(&lower).into_iter().flatten();
        let plain = self.find(&lower).map(|topic| &topic.name);
        mixed.chain(plain).find(|other| other.as_str() != name)
    }

    pub(super) const fn index(&self) -> &PartitionIndex {
        &self.index
    }

    pub(super) fn create(&mut self, id: Uuid, name: &str) -> bool {
        let name = TopicName::new(name);
        if self.by_id.contains_key(&id) || self.by_name.contains_key(&name) {
            return false;
        }
        for (aliases, alias) in self.aliases(&name) {
            aliases.entry(alias).or_default().insert(name.clone());
        }
        self.by_name.insert(name.clone(), id);
        self.by_id.insert(
            id,
            Arc::new(TopicImage {
                id,
                name,
                partitions: Vec::new(),
            }),
        );
        true
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<TopicImage>> {
        let topic = self.by_id.remove(&id)?;
        self.by_name.remove(&topic.name);
        for (aliases, alias) in self.aliases(&topic.name) {
            let names = aliases.get_mut(&alias).expect("the topic was indexed");
            names.remove(&topic.name);
            if names.is_empty() {
                aliases.remove(&alias);
            }
        }
        for (number, partition) in (0..).zip(&topic.partitions) {
            self.index
                .remove(TopicIdPartition::new(id, number), partition);
        }
        self.partitions = self.partitions.saturating_sub(topic.partitions.len());
        Some(topic)
    }

    /// Adds the topic's next partition; false if the topic is unknown or the number is not the next one.
    pub(super) fn add_partition(&mut self, record: &PartitionV1) -> bool {
        let Some(topic) = self.by_id.get_mut(&record.topic_id) else {
            return false;
        };
        if topic.partition_count() != record.partition_id {
            return false;
        }
        let partition = PartitionImage::from_record(record);
        Arc::make_mut(topic).partitions.push(partition.clone());
        self.partitions += 1;
        self.index.add(
            TopicIdPartition::new(record.topic_id, record.partition_id),
            &partition,
        );
        true
    }

    /// Changes a partition and returns its previous state; `None` if it does not exist.
    pub(super) fn change_partition(
        &mut self,
        change: &PartitionChangeV1,
    ) -> Option<PartitionImage> {
        let key = TopicIdPartition::new(change.topic_id, change.partition_id);
        self.update(key, |partition| {
            partition.apply(change);
            true
        })
    }

    /// Clears the ELRs of one topic, or of all; returns the partitions that changed.
    pub(super) fn clear_elr(&mut self, name: Option<&str>) -> Vec<TopicIdPartition> {
        let topic = name.and_then(|name| self.by_name.get(name)).copied();
        let mut keys = self.index.with_eligible();
        keys.retain(|TopicIdPartition { topic_id, .. }| name.is_none() || Some(*topic_id) == topic);
        keys.into_iter()
            .filter(|key| self.update(*key, PartitionImage::clear_elr).is_some())
            .collect()
    }

    /// Lists the indexes that hold `name`, each with its key.
    fn aliases(&mut self, name: &TopicName) -> impl Iterator<Item = (&mut Aliases, String)> {
        let metric = metric_name(name.as_str()).map(|alias| (&mut self.by_metric_name, alias));
        let lower = lower_case(name.as_str()).map(|alias| (&mut self.by_lower_case, alias));
        metric.into_iter().chain(lower)
    }

    /// Applies `change` to one partition, and returns its previous state if it changed.
    fn update(
        &mut self,
        key: TopicIdPartition,
        change: impl FnOnce(&mut PartitionImage) -> bool,
    ) -> Option<PartitionImage> {
        let topic = self.by_id.get_mut(&key.topic_id)?;
        let at = usize::try_from(key.partition).ok()?;
        let before = topic.partitions.get(at)?.clone();
        let mut after = before.clone();
        if !change(&mut after) {
            return None;
        }
        self.index.remove(key, &before);
        self.index.add(key, &after);
        if let Some(partition) = Arc::make_mut(topic).partitions.get_mut(at) {
            *partition = after;
        }
        Some(before)
    }
}

/// Returns the normalized metric name, if the name has a dot or an underscore.
fn metric_name(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

/// Returns the lower-case form, if it differs from the name.
fn lower_case(name: &str) -> Option<String> {
    let has_upper_case = name.bytes().any(|byte| byte.is_ascii_uppercase());
    has_upper_case.then(|| name.to_ascii_lowercase())
}
