//! Finds the records whose output comes after that of a later record of their partition, as in a worker pool.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    history::{CommitKind, History, Id, Partition, Write},
    input_ids::InputIds,
};

/// Returns whether the application works on a partition's records in parallel, and commits outside transactions.
///
/// It compares only the writes to one partition, because a client sends those to different partitions in any order.
pub(crate) fn has_parallel_workers(history: &History, input: &InputIds) -> bool {
    let mut consumed = history.consumed.values();
    if !consumed.any(|it| it.has_commit(CommitKind::Plain)) {
        return false;
    }

    let (mut written, mut highest) = (BTreeSet::new(), BTreeMap::new());
    history.writes.iter().any(|write| {
        // The ids within one record have no order.
        let first = write.content.ids.first().filter(|id| written.insert(**id));
        first
            .and_then(|id| input.position(*id))
            .is_some_and(|(partition, offset)| {
                let route = (write.instance, partition, &write.partition);
                highest.insert(route, *offset) > Some(*offset)
            })
    })
}

/// Follows the writes as they grow.
#[derive(Debug, Default)]
pub(crate) struct Overtakes {
    written: BTreeSet<Id>,
    writes_seen: usize,
    /// The highest offset of each input partition whose record has an output.
    highest: BTreeMap<Partition, i64>,
}

impl Overtakes {
    /// Returns whether one of `writes`, which are not in the history, is the first output of an overtaken record.
    pub(crate) fn has_overtaken_record(
        &mut self,
        history: &History,
        input: &InputIds,
        writes: &[Write],
    ) -> bool {
        for id in ids(&history.writes[self.writes_seen..]) {
            self.written.insert(id);
            if let Some((partition, offset)) = input.position(id) {
                let highest = self.highest.entry(partition.clone()).or_default();
                *highest = (*highest).max(*offset);
            }
        }
        self.writes_seen = history.writes.len();

        ids(writes)
            .filter(|id| !self.written.contains(id))
            .filter_map(|id| input.position(id))
            .any(|(partition, offset)| self.highest.get(partition) > Some(offset))
    }
}

fn ids(writes: &[Write]) -> impl Iterator<Item = Id> {
    writes.iter().flat_map(|it| &it.content.ids).copied()
}
