//! Finds the commits that pass a record whose output the application has not sent yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    history::{Commit, CommitKind, History, IN_FLIGHT, Id, Partition},
    input_ids::InputIds,
};

/// A committed record counts as filtered once its output is this much later than any other has been.
const LATENESS_MARGIN: Duration = Duration::from_secs(1);

/// Returns whether a record's first output has come after its commit. A record without any output may have been filtered.
pub(crate) fn has_committed_early(history: &History, input: &InputIds) -> bool {
    let times = commit_and_output_times(history, input);
    times.iter().any(|(commit, output)| *output > Some(*commit))
}

/// Returns when each committed record was first committed, and when its first output was sent.
fn commit_and_output_times(
    history: &History,
    input: &InputIds,
) -> Vec<(Duration, Option<Duration>)> {
    let mut first_writes: BTreeMap<Id, Duration> = BTreeMap::new();
    for write in history.held.iter().chain(&history.writes) {
        for id in &write.content.ids {
            let at = first_writes.entry(*id).or_insert(write.at);
            *at = write.at.min(*at);
        }
    }

    let mut times = Vec::new();
    for (partition, consumption) in &history.consumed {
        let mut passed = 0;
        for commit in &consumption.commits {
            let records = newly_passed(input, partition, &mut passed, commit);
            times.extend(records.map(|(_, id)| (commit.at, first_writes.get(&id).copied())));
        }
    }
    times
}

/// Returns the offsets and ids that a commit is the first to cover. In a transaction, the order of output and offsets does not matter.
fn newly_passed<'a>(
    input: &'a InputIds,
    partition: &Partition,
    passed: &mut i64,
    commit: &Commit,
) -> impl Iterator<Item = (i64, Id)> + use<'a> {
    let from = *passed;
    *passed = from.max(commit.offset);
    let to = if commit.kind == CommitKind::Plain {
        *passed
    } else {
        from
    };
    input.within(partition, from..to)
}

/// A record that was committed before its output reached a broker.
#[derive(Clone, Debug)]
pub(crate) struct Gap {
    /// The sender and the time of the commit.
    pub(crate) instance: u16,
    pub(crate) at: Duration,
    pub(crate) id: Id,
    partition: Partition,
    offset: i64,
}

/// Follows the history as it grows. Each look costs only what is new, so that it can be frequent.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    written: BTreeSet<Id>,
    writes_seen: usize,
    /// The unwritten ids in the requests that a fault has held.
    held: BTreeSet<Id>,
    held_seen: usize,
    passed: BTreeMap<Partition, i64>,
    gaps: BTreeMap<Id, Gap>,
    /// Some records never get an output, so only a held request proves that one is outstanding.
    is_filtering: bool,
}

impl Watch {
    /// Ignores the gaps of the commits so far.
    pub(crate) fn new(history: &History, input: &InputIds, now: Duration) -> Self {
        let highest = history.consumed.iter().map(|(partition, consumption)| {
            (partition.clone(), consumption.highest_commit().unwrap_or(0))
        });

        let times = commit_and_output_times(history, input);
        let delays = times
            .iter()
            .filter_map(|(commit, output)| (*output)?.checked_sub(*commit));
        let delay_max = delays.max().unwrap_or_default() + LATENESS_MARGIN;
        Self {
            passed: highest.collect(),
            is_filtering: times
                .iter()
                .any(|(commit, output)| output.is_none() && *commit + delay_max < now),
            ..Self::default()
        }
    }

    /// Returns an open gap whose process still runs.
    pub(crate) fn look(&mut self, history: &History, input: &InputIds) -> Option<Gap> {
        self.follow_writes(history);
        self.follow_commits(history, input);

        let is_live = |gap: &&Gap| {
            let since = gap.at.saturating_sub(IN_FLIGHT);
            is_committed(history, gap) && !history.has_restarted(gap.instance, since..Duration::MAX)
        };
        let mut proven = self.held.iter().filter_map(|id| self.gaps.get(id));
        let gap = proven.find(is_live);
        if gap.is_some() || self.is_filtering {
            return gap.cloned();
        }
        self.gaps.values().rfind(is_live).cloned()
    }

    /// Returns whether the record is still committed, and still without output.
    pub(crate) fn is_open(&mut self, history: &History, gap: &Gap) -> bool {
        self.follow_writes(history);
        !self.written.contains(&gap.id) && is_committed(history, gap)
    }

    fn follow_writes(&mut self, history: &History) {
        let held = history.held[self.held_seen..].iter();
        let ids = held.flat_map(|it| &it.content.ids);
        self.held
            .extend(ids.filter(|id| !self.written.contains(id)));
        self.held_seen = history.held.len();

        let writes = history.writes[self.writes_seen..].iter();
        for id in writes.flat_map(|it| &it.content.ids) {
            self.written.insert(*id);
            self.held.remove(id);
            self.gaps.remove(id);
        }
        self.writes_seen = history.writes.len();
    }

    fn follow_commits(&mut self, history: &History, input: &InputIds) {
        for (partition, consumption) in &history.consumed {
            let Some(commit) = consumption.commits.last() else {
                continue;
            };
            let passed = self.passed.entry(partition.clone()).or_default();
            for (offset, id) in newly_passed(input, partition, passed, commit) {
                if !self.written.contains(&id) {
                    let gap = Gap {
                        instance: commit.instance,
                        at: commit.at,
                        id,
                        partition: partition.clone(),
                        offset,
                    };
                    self.gaps.insert(id, gap);
                }
            }
        }
    }
}

/// A worker that finishes late can move the committed offset back, after which a kill would lose nothing.
fn is_committed(history: &History, gap: &Gap) -> bool {
    let latest = history.consumed[&gap.partition].commits.last();
    latest.is_some_and(|it| it.covers(gap.offset))
}
