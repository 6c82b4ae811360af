//! Topics that are deleted, and those that are created anew under their names.
//!
//! From the moment at which an operator asks for it a topic may go, and nothing is promised of it any more: neither of what it holds nor
//! of what is written to it later. Everything is promised of the topic that takes its name, which is another one.

use seedlog_core::ids::{TopicPartition, Uuid};

use super::{Ghost, Known};
use crate::{
    batch::ValueId,
    checker::Seen,
    history::{Note, Place},
};

impl Ghost {
    /// Finds the place of a partition that somebody names beside its topic's id; a new topic has the promises of the first.
    pub fn admit(&mut self, named: &TopicPartition, topic_id: Uuid) -> Option<Place> {
        let (place, first) = self.places.admit(named, topic_id)?;
        if place.0 == self.known.len() {
            self.known.push(Known::new(self.known[first.0].at_first));
            self.known[place.0].losses.is_strict = self.is_strict();
        }
        Some(place)
    }

    pub(super) fn retire(&mut self, topic_id: Uuid) {
        self.places.retire(topic_id);
        let Self {
            places,
            writes,
            buried,
            ..
        } = self;
        writes.retain(|id, write| {
            let is_gone = places.is_gone(write.place);
            if is_gone {
                buried.insert(*id, (write.place, write.values));
            }
            !is_gone
        });
    }

    /// Returns whether a line of the history is about a topic that somebody asked to delete.
    #[must_use]
    pub fn is_over(&self, seen: &Seen<'_>) -> bool {
        let Seen::Note { note, .. } = seen else {
            return false;
        };
        match note {
            Note::Invoked { place, .. }
            | Note::Polled { place, .. }
            | Note::Reset { place, .. }
            | Note::Bounds { place, .. }
            | Note::Drained { place, .. }
            | Note::Unreadable { place, .. }
            | Note::Ordered { place, .. }
            | Note::Obeyed { place, .. }
            | Note::Declined { place, .. } => self.places.is_gone(*place),
            Note::Transmitted { write }
            | Note::Answered { write, .. }
            | Note::Settled { write, .. } => self.buried.contains_key(write),
            _ => false,
        }
    }

    /// Returns where a value was written to, be the topic deleted or not.
    #[must_use]
    pub fn home_of(&self, value: ValueId) -> Option<Place> {
        let (_, id) = self.by_value.range(..=value).next_back()?;
        let alive = self.writes.get(id);
        let (place, values) = match alive {
            Some(write) => (write.place, write.values),
            None => *self.buried.get(id)?,
        };
        (value.0 < values.first.0 + u64::from(values.count)).then_some(place)
    }
}
