//! Finds the commits that pass a record whose output the application has not sent yet.

use std::time::Duration;

use seedlog_core::sorted::{SortedMap, SortedSet};

use super::history::{Commit, CommitKind, History, Id, Partition};

/// The id at each offset of the built-in input.
pub(crate) type InputIds = SortedMap<(Partition, i64), Id>;

/// Returns whether a record's first output has come after its commit. A record without any output may have been filtered.
pub(crate) fn has_committed_early(history: &History, input: &InputIds) -> bool {
    let mut first_writes: SortedMap<Id, Duration> = SortedMap::new();
    for write in history.held.iter().chain(&history.writes) {
        for id in &write.content.ids {
            let at = first_writes.entry(*id).or_insert(write.at);
            *at = write.at.min(*at);
        }
    }

    history.consumed.iter().any(|(partition, consumption)| {
        let mut passed = 0;
        consumption.commits.iter().any(|commit| {
            newly_passed(input, partition, &mut passed, commit)
                .any(|id| first_writes.get(&id).is_some_and(|at| *at > commit.at))
        })
    })
}

/// Returns the ids that a commit is the first to cover. In a transaction, the order of output and offsets does not matter.
fn newly_passed<'a>(
    input: &'a InputIds,
    partition: &Partition,
    passed: &mut i64,
    commit: &Commit,
) -> impl Iterator<Item = Id> + use<'a> {
    let from = *passed;
    *passed = from.max(commit.offset);
    let to = if commit.kind == CommitKind::Plain {
        *passed
    } else {
        from
    };
    input
        .range((partition.clone(), from)..(partition.clone(), to))
        .map(|(_, id)| *id)
}

/// Follows the history as it grows. Each look costs only what is new, so that it can be frequent.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    written: SortedSet<Id>,
    writes_seen: usize,
    passed: SortedMap<Partition, i64>,
}

impl Watch {
    /// Ignores the commits so far.
    pub(crate) fn new(history: &History) -> Self {
        let highest = history.consumed.iter().map(|(partition, consumption)| {
            (partition.clone(), consumption.highest_commit().unwrap_or(0))
        });
        Self {
            passed: highest.collect(),
            ..Self::default()
        }
    }

    /// Returns an instance that has committed past an unsent record since the last look, and that record.
    pub(crate) fn look(&mut self, history: &History, input: &InputIds) -> Option<(u16, Id)> {
        let writes = &history.writes[self.writes_seen..];
        self.written
            .extend(writes.iter().flat_map(|it| &it.content.ids));
        self.writes_seen = history.writes.len();

        history.consumed.iter().find_map(|(partition, it)| {
            let (commit, passed) = (it.commits.last()?, self.passed.get_mut(partition)?);
            // The latest record is the likeliest to be unfinished still.
            let unsent = newly_passed(input, partition, passed, commit)
                .filter(|id| !self.written.contains(id))
                .last()?;
            Some((commit.instance, unsent))
        })
    }
}
