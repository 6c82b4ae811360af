//! Tracks deleted and recreated topics.
//!
//! A topic loses all guarantees, for past and future writes, once its deletion is requested. A new topic with the same name is
//! distinct and has all guarantees.

use seedlog_core::ids::{TopicPartition, Uuid};

use super::{PartitionModel, ReferenceModel};
use crate::{
    batch::ValueId,
    checker::Seen,
    history::{Note, PartitionRef},
};

impl ReferenceModel {
    /// Returns a partition's index, registering its topic id if that is new. A recreated topic gets the original's guarantees.
    pub(crate) fn admit(&mut self, named: &TopicPartition, topic_id: Uuid) -> Option<PartitionRef> {
        let (partition_ref, first) = self.partition_table.admit(named, topic_id)?;
        if partition_ref.0 == self.partitions.len() {
            self.partitions
                .push(PartitionModel::new(self.partitions[first.0].at_first));
            self.partitions[partition_ref.0].losses.is_strict = self.is_strict();
        }
        Some(partition_ref)
    }

    pub(super) fn retire(&mut self, topic_id: Uuid) {
        self.partition_table.retire(topic_id);
        let Self {
            partition_table,
            writes,
            deleted_writes,
            ..
        } = self;
        writes.retain(|id, write| {
            let is_gone = partition_table.is_gone(write.partition_ref);
            if is_gone {
                deleted_writes.insert(*id, (write.partition_ref, write.values));
            }
            !is_gone
        });
    }

    /// Returns whether a history entry concerns a topic whose deletion was requested.
    #[must_use]
    pub(crate) fn is_over(&self, seen: &Seen<'_>) -> bool {
        let Seen::Note { note, .. } = seen else {
            return false;
        };
        match note {
            Note::Invoked { partition_ref, .. }
            | Note::Polled { partition_ref, .. }
            | Note::Reset { partition_ref, .. }
            | Note::Bounds { partition_ref, .. }
            | Note::Drained { partition_ref, .. }
            | Note::Unreadable { partition_ref, .. }
            | Note::Ordered { partition_ref, .. }
            | Note::Obeyed { partition_ref, .. }
            | Note::Declined { partition_ref, .. } => self.partition_table.is_gone(*partition_ref),
            Note::Transmitted { write }
            | Note::Responded { write, .. }
            | Note::Settled { write, .. } => self.deleted_writes.contains_key(write),
            _ => false,
        }
    }

    /// Returns the partition that a value was written to, even if its topic was deleted.
    #[must_use]
    pub(crate) fn home_of(&self, value: ValueId) -> Option<PartitionRef> {
        let (_, id) = self.by_value.range(..=value).next_back()?;
        let alive = self.writes.get(id);
        let (partition_ref, values) = match alive {
            Some(write) => (write.partition_ref, write.values),
            None => *self.deleted_writes.get(id)?,
        };
        (value.0 < values.first.0 + u64::from(values.count)).then_some(partition_ref)
    }
}
