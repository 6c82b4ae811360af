//! Where each id is in the input topics.

use std::{collections::BTreeMap, ops::Range};

use super::history::{Id, Partition};

#[derive(Debug, Default)]
pub(crate) struct InputIds {
    ids: BTreeMap<(Partition, i64), Id>,
    /// An id that is in several topics has the position that was learnt first.
    positions: BTreeMap<Id, (Partition, i64)>,
}

impl InputIds {
    pub(crate) fn insert(&mut self, id: Id, partition: Partition, offset: i64) {
        self.ids.insert((partition.clone(), offset), id);
        self.positions.entry(id).or_insert((partition, offset));
    }

    pub(crate) fn position(&self, id: Id) -> Option<&(Partition, i64)> {
        self.positions.get(&id)
    }

    /// Returns the offsets and ids in a part of a partition.
    pub(crate) fn within<'a>(
        &'a self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> impl Iterator<Item = (i64, Id)> + use<'a> {
        self.ids
            .range((partition.clone(), offsets.start)..(partition.clone(), offsets.end))
            .map(|((_, offset), id)| (*offset, *id))
    }
}
