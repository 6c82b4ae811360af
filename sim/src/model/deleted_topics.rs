//! Tracks deleted and recreated topics.
//!
//! A topic loses all guarantees, for past and future writes, once its deletion is requested. A new topic with the same name is
//! distinct and has all guarantees.

use seedlog_core::ids::{TopicPartition, Uuid};

use super::{PartitionModel, ReferenceModel};
use crate::{
    batch::ValueId,
    checker::Seen,
    history::{Note, Place},
};

impl ReferenceModel {
    /// Returns a partition's index, registering its topic id if that is new. A recreated topic gets the original's guarantees.
    pub fn admit(&mut self, named: &TopicPartition, topic_id: Uuid) -> Option<Place> {
        let (place, first) = self.places.admit(named, topic_id)?;
        if place.0 == self.partitions.len() {
            self.partitions
                .push(PartitionModel::new(self.partitions[first.0].at_first));
            self.partitions[place.0].losses.is_strict = self.is_strict();
        }
        Some(place)
    }

    pub(super) fn retire(&mut self, topic_id: Uuid) {
        self.places.retire(topic_id);
        let Self {
            places,
            writes,
            deleted_writes,
            ..
        } = self;
        writes.retain(|id, write| {
            let is_gone = places.is_gone(write.place);
            if is_gone {
                deleted_writes.insert(*id, (write.place, write.values));
            }
            !is_gone
        });
    }

    /// Returns whether a history entry concerns a topic whose deletion was requested.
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
            | Note::Settled { write, .. } => self.deleted_writes.contains_key(write),
            _ => false,
        }
    }

    /// Returns the partition that a value was written to, even if its topic was deleted.
    #[must_use]
    pub fn home_of(&self, value: ValueId) -> Option<Place> {
        let (_, id) = self.by_value.range(..=value).next_back()?;
        let alive = self.writes.get(id);
        let (place, values) = match alive {
            Some(write) => (write.place, write.values),
            None => *self.deleted_writes.get(id)?,
        };
        (value.0 < values.first.0 + u64::from(values.count)).then_some(place)
    }
}
