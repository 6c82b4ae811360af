//! Finds the groups with offsets of a topic, so that its deletion costs nothing for the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use super::{Id, Offsets};

#[derive(Debug, Default)]
pub(in crate::coordinator::group) struct TopicIndex {
    groups: BTreeMap<Id, BTreeSet<Id>>,
    /// The deleted topics with groups left to visit, and the last group that was.
    deletions: BTreeMap<Id, Bound<Id>>,
}

impl TopicIndex {
    pub(in crate::coordinator::group) fn update(&mut self, group: &Id, offsets: &mut Offsets) {
        while let Some(topic) = offsets.changed_topics.pop_first() {
            if offsets.has_topic(&topic) {
                self.groups.entry(topic).or_default().insert(group.clone());
            } else if let Some(groups) = self.groups.get_mut(&topic) {
                groups.remove(group);
                if groups.is_empty() {
                    self.groups.remove(&topic);
                }
            }
        }
    }

    pub(in crate::coordinator::group) fn on_deleted(&mut self, topic: &str) {
        if let Some((topic, _)) = self.groups.get_key_value(topic) {
            self.deletions.insert(topic.clone(), Bound::Unbounded);
        }
    }

    pub(in crate::coordinator::group) fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Returns a deleted topic, and a group that has offsets under its name.
    pub(in crate::coordinator::group) fn next_deletion(&mut self) -> Option<(Id, Id)> {
        loop {
            let (topic, after) = self.deletions.pop_first()?;
            let groups = self.groups.get(&topic).into_iter();
            let mut rest = groups.flat_map(|it| it.range((after.clone(), Bound::Unbounded)));
            if let Some(group) = rest.next() {
                (self.deletions).insert(topic.clone(), Bound::Excluded(group.clone()));
                return Some((topic, group.clone()));
            }
        }
    }
}
