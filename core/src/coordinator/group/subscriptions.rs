//! Indexes a group's members by subscription. Most share one, so an assignment need not pair each member with each topic.

use std::collections::{BTreeMap, BTreeSet};

use super::Id;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Subscription {
    /// Empty if there is none.
    regex: Id,
    topics: Vec<Id>,
}

impl Subscription {
    fn new(topics: &BTreeSet<Id>, regex: &str) -> Self {
        Self {
            regex: regex.into(),
            topics: topics.iter().cloned().collect(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    members: BTreeMap<Subscription, BTreeSet<Id>>,
}

/// Topics with the same subscribers.
#[derive(Debug)]
pub(super) struct SharedTopics {
    /// The members' positions: ascending and not empty.
    pub(super) subscribers: Vec<usize>,
    /// In order.
    pub(super) names: Vec<Id>,
}

impl Subscriptions {
    pub(super) fn add(&mut self, member: &Id, topics: &BTreeSet<Id>, regex: &str) {
        let members = self.members.entry(Subscription::new(topics, regex));
        members.or_default().insert(member.clone());
    }

    pub(super) fn remove(&mut self, member: &str, topics: &BTreeSet<Id>, regex: &str) {
        let subscription = Subscription::new(topics, regex);
        let members = self.members.get_mut(&subscription);
        let members = members.expect("the member was added");
        members.remove(member);
        if members.is_empty() {
            self.members.remove(&subscription);
        }
    }

    /// Groups the subscribed topics by their subscribers. `members` gives each one's position; `matches` resolves a regex.
    pub(super) fn shared_topics<'group>(
        &'group self,
        members: impl Iterator<Item = &'group Id>,
        matches: impl Fn(&str) -> Option<&'group BTreeSet<Id>>,
    ) -> Vec<SharedTopics> {
        let positions: BTreeMap<&Id, usize> = members.zip(0..).collect();
        let subscribers: Vec<&BTreeSet<Id>> = self.members.values().collect();

        // Subscriptions stand in for their members, by their indexes.
        let mut by_topic: BTreeMap<&Id, Vec<usize>> = BTreeMap::new();
        for (index, subscription) in self.members.keys().enumerate() {
            let matched = matches(&subscription.regex).into_iter().flatten();
            for name in subscription.topics.iter().chain(matched) {
                let indexes = by_topic.entry(name).or_default();
                if indexes.last() != Some(&index) {
                    indexes.push(index);
                }
            }
        }
        let mut shared: BTreeMap<Vec<usize>, Vec<Id>> = BTreeMap::new();
        for (name, indexes) in by_topic {
            shared.entry(indexes).or_default().push(name.clone());
        }

        let shared = shared.into_iter().map(|(indexes, names)| {
            let members = indexes.into_iter().flat_map(|index| subscribers[index]);
            let mut subscribers: Vec<usize> = members.map(|id| positions[&id]).collect();
            subscribers.sort();
            SharedTopics { subscribers, names }
        });
        shared.collect()
    }
}
