//! Finds why an id is missing from an output, or repeated in it. A cause needs evidence in the requests; otherwise it is unknown.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    super::history::{Commit, CommitKind, Event, History, Id, Partition, Producer, Write},
    Cause, Evidence, Position,
};

/// Requests this close belong to one step of the application.
const MOMENT: Duration = Duration::from_millis(500);

pub(super) struct Blame<'a> {
    evidence: &'a Evidence<'a>,
    history: &'a History,
    topics: &'a [String],
    /// The writes of each id on its way to the output, held ones included, in the order of time.
    attempts: BTreeMap<Id, Vec<&'a Write>>,
    retried: BTreeSet<Id>,
    last_skipped: BTreeMap<&'a Partition, i64>,
    /// The commits that were the first to cover a record, by their offsets.
    commits: BTreeMap<Position<'a>, &'a Commit>,
    has_plain_commits: bool,
    has_unfenced_commits: bool,
}

impl<'a> Blame<'a> {
    pub(super) fn new(
        evidence: &'a Evidence<'a>,
        topics: &'a [String],
        retried: &[&Write],
        skipped: &[Position<'a>],
    ) -> Self {
        let history = evidence.history;
        // A topic without a consumer, such as an audit log, is not on the way to the output.
        let is_on_path = |it: &&Write| {
            it.partition.is_in(topics) || history.consumed.contains_key(&it.partition)
        };
        let mut attempts: BTreeMap<Id, Vec<&Write>> = BTreeMap::new();
        for write in history
            .held
            .iter()
            .chain(&history.writes)
            .filter(is_on_path)
        {
            write
                .content
                .ids
                .iter()
                .for_each(|id| attempts.entry(*id).or_default().push(write));
        }
        attempts
            .values_mut()
            .for_each(|it| it.sort_by_key(|write| write.at));
        let mut commits = BTreeMap::new();
        for (partition, consumption) in &history.consumed {
            let mut highest = 0;
            for commit in &consumption.commits {
                if commit.offset > highest || matches!(commit.kind, CommitKind::Share(_)) {
                    highest = commit.offset;
                    commits.insert((partition, highest), commit);
                }
            }
        }
        let has_commit = |kind| {
            history
                .of_topics(evidence.inputs)
                .any(|it| it.has_commit(kind))
        };
        Self {
            evidence,
            history,
            topics,
            attempts,
            retried: retried
                .iter()
                .copied()
                .filter(is_on_path)
                .flat_map(|it| it.content.ids.clone())
                .collect(),
            last_skipped: skipped.iter().copied().collect(),
            commits,
            has_plain_commits: has_commit(CommitKind::Plain),
            has_unfenced_commits: has_commit(CommitKind::Unfenced),
        }
    }

    fn attempts(&self, id: Id) -> &[&'a Write] {
        self.attempts.get(&id).map_or(&[], Vec::as_slice)
    }

    pub(super) fn repeated(&self, id: Id, position: Option<Position<'_>>) -> Cause {
        match () {
            () if self.retried.contains(&id) => Cause::Retry,
            () if !position
                .is_some_and(|it| self.evidence.is_read_again(it) && self.has_one_group(it.0)) =>
            {
                Cause::Unknown
            }
            () if self
                .attempts(id)
                .iter()
                .any(|it| it.producer != Producer::Transactional) =>
            {
                Cause::NoTransaction
            }
            () if self.has_unfenced_commits => Cause::Zombie,
            () if self.has_plain_commits => Cause::OffsetsOutside,
            () => Cause::Unknown,
        }
    }

    pub(super) fn missing(&self, id: Id, position: Option<Position<'a>>) -> Cause {
        let attempts = self.attempts(id);
        let commit = position.and_then(|(partition, offset)| {
            let (_, commit) = self
                .commits
                .range((partition, offset + 1)..=(partition, i64::MAX))
                .next()?;
            commit.covers(offset).then_some(*commit)
        });
        // It may still wait in a later stage.
        let is_passed_on = attempts
            .last()
            .is_some_and(|it| it.acknowledged.is_some() && !it.partition.is_in(self.topics));
        if attempts
            .iter()
            .any(|it| it.acks == 0 || it.acks == 1 && self.evidence.is_lost(it))
        {
            Cause::Acks
        } else if position
            .is_some_and(|(partition, offset)| self.last_skipped.get(partition) >= Some(&offset))
        {
            Cause::OffsetReset
        } else if self.evidence.lag.is_some()
            && (is_passed_on || commit.is_none_or(Commit::is_transactional))
        {
            Cause::Stalled
        } else if attempts
            .last()
            .is_some_and(|it| self.has_ignored_error(it, commit))
        {
            Cause::DeliveryError
        } else {
            commit
                .zip(position)
                .filter(|(_, it)| !is_passed_on && self.has_one_group(it.0))
                .map_or(Cause::Unknown, |(commit, position)| {
                    self.of_commit(commit, position, attempts)
                })
        }
    }

    /// With several, a fetch or a commit may be that of an unrelated consumer.
    fn has_one_group(&self, partition: &Partition) -> bool {
        self.history.consumed[partition].groups.len() <= 1
    }

    fn has_ignored_error(&self, write: &Write, commit: Option<&Commit>) -> bool {
        let has_exited = || {
            self.history.events.iter().any(|&(at, instance, event)| {
                (instance, event) == (write.instance, Event::Exit)
                    && at >= write.at
                    && !self.history.has_restarted(instance, write.at..at)
            })
        };
        // A process that finishes its batch, commits and then exits has seen the error, but too late.
        let since = commit
            .filter(|it| it.instance == write.instance && has_exited())
            .map_or(write.at, |it| it.at.max(write.at));

        write.error.is_some()
            && write.producer != Producer::Transactional
            && self.history.acknowledged_since(since + MOMENT).any(|it| {
                it.instance == write.instance
                    && !self.history.has_restarted(it.instance, write.at..it.at)
            })
    }

    /// `commit` was the first to cover a missing record.
    fn of_commit(
        &self,
        commit: &Commit,
        (partition, offset): Position<'_>,
        attempts: &[&Write],
    ) -> Cause {
        let (history, instance) = (self.history, commit.instance);
        let started = history.started(instance, commit.at);
        let is_own = |by: u16, at| by == instance && history.started(by, at) == started;
        let mut fetches = history.consumed[partition]
            .fetches
            .iter()
            .filter(|it| it.offsets.contains(&offset));
        let Some(fetched) = fetches
            .clone()
            .rfind(|it| is_own(it.instance, it.at))
            .map(|it| it.at)
        else {
            return Cause::Unknown;
        };
        let own = attempts.iter().rfind(|it| is_own(it.instance, it.at));
        if commit.is_transactional() {
            let has_aborted = own.is_some_and(|it| {
                history.has_event(instance, Event::Abort, it.at.max(fetched)..commit.at)
            });
            return if has_aborted {
                Cause::NoRewind
            } else {
                Cause::Unknown
            };
        }
        if own.is_some_and(|it| it.producer == Producer::Transactional) {
            return Cause::OffsetsOutside;
        }
        // Without a write of its own, the process may have dropped the record as a duplicate.
        let is_redelivered = own.is_none() && fetches.any(|it| !is_own(it.instance, it.at));
        if is_redelivered || attempts.iter().any(|it| it.acknowledged.is_some()) {
            return Cause::Unknown;
        }
        if history.has_event(instance, Event::Sigterm, started..commit.at)
            && !history.consumed[partition]
                .commits
                .iter()
                .any(|it| is_own(it.instance, it.at) && it.at > commit.at)
        {
            return Cause::CommitAtShutdown;
        }
        // A client queues further records behind a request that is held until its process dies.
        let is_queued = || {
            history.held.iter().any(|it| {
                let is_undelivered = |id: &Id| {
                    !self
                        .attempts(*id)
                        .iter()
                        .any(|it| it.acknowledged.is_some())
                };
                is_own(it.instance, it.at)
                    && it.at <= commit.at + MOMENT
                    && it.content.ids.iter().any(is_undelivered)
            })
        };
        match commit.kind {
            _ if own.is_none() && !is_queued() => Cause::Unknown,
            CommitKind::Share(_) => Cause::AcceptBeforeOutput,
            _ if history.has_event(
                instance,
                Event::Rebalance,
                commit.at..commit.at + MOMENT / 5,
            ) =>
            {
                Cause::Unknown
            }
            _ => Cause::CommitBeforeOutput,
        }
    }
}
