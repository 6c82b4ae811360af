//! The mirrors and groups that are more open, or less durable, than at the source.

use std::collections::{BTreeMap, BTreeSet};

use crate::{mirror::notes::Notes, protocol::private::linking::NoteKind};

/// One cause often applies to thousands of topics.
const EXAMPLES_MAX: usize = 3;

#[derive(Debug, Default)]
pub(in crate::mirror) struct Weaknesses {
    topics: BTreeSet<String>,
    has_group: bool,
    /// The topics and groups, by cause.
    causes: BTreeMap<String, Vec<String>>,
}

impl Weaknesses {
    pub(super) fn of_topic(&mut self, name: &str, cause: String) {
        self.topics.insert(name.to_owned());
        let resources = self.causes.entry(cause).or_default();
        resources.push(format!("topic {name}"));
    }

    pub(super) fn of_group(&mut self, name: &str, cause: String) {
        self.has_group = true;
        let resources = self.causes.entry(cause).or_default();
        resources.push(format!("group {name:.100}"));
    }

    /// Returns whether a topic is weaker, or a group that may read it.
    pub(in crate::mirror) fn concern(&self, topic: &str) -> bool {
        self.has_group || self.topics.contains(topic)
    }

    pub(super) fn note(&self, notes: &mut Notes) {
        for (cause, resources) in &self.causes {
            let (examples, rest) = resources.split_at(resources.len().min(EXAMPLES_MAX));
            let examples = examples.join(", ");
            let subject = match (resources.len(), rest.len()) {
                (1, _) => format!("{examples} is"),
                (_, 0) => format!("{examples} are"),
                (_, more) => format!("{examples} and {more} more are"),
            };
            let text = format!("{subject} weaker here than at the source: {cause}");
            notes.add(NoteKind::Weaker, text);
        }
    }
}
