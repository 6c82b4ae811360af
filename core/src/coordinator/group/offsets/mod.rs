//! The committed offsets of a group.

pub(in crate::coordinator) mod backup;
mod commit;
mod fetch;
mod index;
mod mirrored;
mod pending;
mod removal;
mod txn_commit;

pub(crate) use self::txn_commit::txn_commit_error;
pub(super) use self::{
    commit::{commit, commit_error},
    fetch::{fetch, fetch_error},
    index::TopicIndex,
    pending::OpenTransactions,
    removal::{delete, expiry},
    txn_commit::txn_commit,
};
use std::collections::{BTreeMap, BTreeSet};

use super::{
    Id,
    records::{CommittedOffset, Key},
    step::Step,
};
use crate::{
    controller::image::MetadataImage,
    ids::{Offset, TopicName, TopicPartition, Uuid},
    replay_check::StoredState,
};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Offsets {
    topics: BTreeMap<Id, BTreeMap<i32, CommittedOffset>>,
    /// The commits of open transactions by partition, in log order.
    pending: BTreeMap<(Id, i32), Vec<pending::PendingOffset>>,
    /// The topics that may have been added or removed since [`TopicIndex::update`].
    changed_topics: BTreeSet<Id>,
    len: usize,
    bytes: usize,
}

impl Offsets {
    /// Counts committed and pending offsets.
    pub(super) fn len(&self) -> usize {
        self.len + self.pending.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn committed(&self) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            let topic = TopicName::new(topic);
            partitions.iter().map(move |(&partition, committed)| {
                let topic = topic.clone();
                (TopicPartition { topic, partition }, committed.offset)
            })
        })
    }

    pub(super) fn stored_state(&self, group: &str, state: &mut StoredState) {
        for (topic, partitions) in &self.topics {
            state.add(format_args!("{group}'s offset in {topic}"), partitions);
        }
        for (key, commits) in &self.pending {
            state.add(format_args!("{group}'s pending offset in {key:?}"), commits);
        }
    }

    fn has_topic(&self, topic: &Id) -> bool {
        let partitions = (topic.clone(), i32::MIN)..=(topic.clone(), i32::MAX);
        self.topics.contains_key(topic) || self.pending.range(partitions).next().is_some()
    }

    fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.topics.get(topic)?.get(&partition)
    }

    pub(super) fn insert(&mut self, topic: &str, partition: i32, offset: CommittedOffset) {
        self.supersede_pending(topic, partition);
        let partitions = match self.topics.get_mut(topic) {
            Some(partitions) => partitions,
            None => {
                let topic = Id::from(topic);
                self.changed_topics.insert(topic.clone());
                self.topics.entry(topic).or_default()
            }
        };
        self.bytes += offset.bytes();
        match partitions.insert(partition, offset) {
            Some(old) => self.bytes -= old.bytes(),
            None => self.len += 1,
        }
    }

    pub(super) fn remove(&mut self, topic: &str, partition: i32) -> Option<CommittedOffset> {
        let pending = self.remove_pending(topic, partition);
        self.remove_committed(topic, partition).or(pending)
    }

    fn remove_committed(&mut self, topic: &str, partition: i32) -> Option<CommittedOffset> {
        let partitions = self.topics.get_mut(topic)?;
        let offset = partitions.remove(&partition)?;
        if partitions.is_empty() {
            self.topics.remove(topic);
            self.changed_topics.insert(topic.into());
        }
        self.len -= 1;
        self.bytes -= offset.bytes();
        Some(offset)
    }

    /// Removes the offsets that `condition` selects, and writes their tombstones. Partitions with a pending commit stay.
    pub(super) fn remove_if(
        &mut self,
        step: &mut Step<'_>,
        condition: impl Fn(&str, &CommittedOffset) -> bool,
    ) {
        self.topics.retain(|topic, partitions| {
            let is_selected = |index: &i32, offset: &mut CommittedOffset| {
                condition(topic, offset) && !self.pending.contains_key(&(topic.clone(), *index))
            };
            for (partition, offset) in partitions.extract_if(.., is_selected) {
                step.tombstone(Key::Offset(topic, partition));
                self.len -= 1;
                self.bytes -= offset.bytes();
            }
            if partitions.is_empty() {
                self.changed_topics.insert(topic.clone());
            }
            !partitions.is_empty()
        });
    }

    /// Removes the offsets of a deleted topic, but not those of a successor with the same name.
    pub(super) fn forget_topic(&mut self, step: &mut Step<'_>, deleted: &str) {
        let successor = step.image.topic(deleted).map(|topic| topic.id());
        self.purge(step, |topic, offset| {
            topic == deleted && Some(offset.topic_id) != successor
        });
    }
}

impl CommittedOffset {
    fn bytes(&self) -> usize {
        128 + self.metadata.len()
    }

    /// Returns whether the topic was deleted while no coordinator was loaded to see it.
    fn is_orphaned(&self, image: &MetadataImage, topic: &str) -> bool {
        image
            .topic(topic)
            .is_none_or(|topic| ![Uuid::ZERO, topic.id()].contains(&self.topic_id))
    }
}
