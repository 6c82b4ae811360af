//! Finds why an id is missing from an output, or repeated in it. A cause needs evidence in the requests; otherwise it is unknown.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use seedlog_core::protocol::ErrorCode;

use super::{
    super::{
        history::{Commit, CommitKind, Event, History, Id, Partition, Producer, Write},
        table::{Call, Incident},
    },
    Cause, Evidence, FaultReport, Position,
};

/// Requests this close belong to one step of the application.
const MOMENT: Duration = Duration::from_millis(500);
/// A busy broker may handle the request of a dead process this late.
const LATE_REQUEST: Duration = Duration::from_secs(3);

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
    has_outbox: OnceCell<bool>,
    commits_finished_records: OnceCell<bool>,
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
            has_outbox: OnceCell::new(),
            commits_finished_records: OnceCell::new(),
            has_plain_commits: has_commit(CommitKind::Plain),
            has_unfenced_commits: has_commit(CommitKind::Unfenced),
        }
    }

    pub(super) fn attempts(&self, id: Id) -> &[&'a Write] {
        self.attempts.get(&id).map_or(&[], Vec::as_slice)
    }

    pub(super) fn repeated(&self, id: Id, position: Option<Position<'_>>) -> Cause {
        match () {
            () if self.evidence.is_duplicated(id) => Cause::UpstreamDuplicate,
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

    pub(super) fn missing(
        &self,
        id: Id,
        position: Option<Position<'a>>,
        may_be_filtered: bool,
    ) -> Cause {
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
        } else if position.is_some_and(|it| self.evidence.was_started_behind(it)) {
            Cause::NoOffsets
        } else if self.evidence.lag.is_some()
            && (is_passed_on || commit.is_none_or(Commit::is_transactional))
        {
            Cause::Stalled
        } else if attempts.is_empty() && may_be_filtered {
            Cause::Unknown
        } else if let Some(fault) = position.and_then(|it| self.evidence.bad_input_beside(it))
            && attempts
                .iter()
                .all(|it| it.at < fault.time.start && it.acknowledged.is_none())
        {
            Cause::of_bad_input(fault)
        } else if self.has_outbox() {
            // The brokers cannot see why a record was never taken from the store.
            if attempts.is_empty() || attempts.iter().any(|it| it.acknowledged.is_some()) {
                Cause::Unknown
            } else {
                Cause::Outbox
            }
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

    /// Returns whether processes write ids that they never fetched, and so took from a store.
    fn has_outbox(&self) -> bool {
        *self.has_outbox.get_or_init(|| {
            let (history, input) = (self.history, self.evidence.ids_in(self.evidence.inputs));
            let is_relayed = |(id, attempts): (&Id, &Vec<&Write>)| {
                let (write, since) = (
                    attempts[0],
                    history.started(
                        attempts[0].instance,
                        attempts[0].at.saturating_sub(LATE_REQUEST),
                    ),
                );
                let has_fetched = |(partition, offset): &Position<'_>| {
                    let mut fetches = history
                        .consumed
                        .get(*partition)
                        .into_iter()
                        .flat_map(|it| it.fetches_since(since));
                    fetches.any(|it| it.instance == write.instance && it.offsets.contains(offset))
                };
                write.content.ids.len() == 1
                    && !write.partition.is_in(self.evidence.inputs)
                    && input.get(id).is_some_and(|it| !it.iter().any(has_fetched))
            };
            self.attempts.iter().any(is_relayed)
        })
    }

    /// Returns whether every commit came after the output of its last record, if not of those before it.
    fn commits_finished_records(&self) -> bool {
        let is_finished = |((partition, end), commit): (&Position<'_>, &&Commit)| {
            let last = self
                .evidence
                .logs
                .get(*partition)
                .and_then(|it| it.records.get(&(end - 1)));
            let mut ids = last.into_iter().flat_map(|it| &it.content.ids);
            ids.all(|id| {
                self.attempts(*id)
                    .iter()
                    .any(|it| it.acknowledged.is_some() && it.at < commit.at)
            })
        };
        *self
            .commits_finished_records
            .get_or_init(|| self.commits.iter().all(is_finished))
    }

    /// Returns whether a process lost a partition after a fetch, and lived on after its commit.
    fn is_revoked(&self, commit: &Commit, fetched: Duration) -> bool {
        self.history.has_event(
            commit.instance,
            Event::Rebalance,
            fetched..commit.at + MOMENT / 5,
        ) && !self
            .history
            .has_restarted(commit.instance, fetched..commit.at + 2 * MOMENT)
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

        // A client retries this error in the background, and has given up only once it goes on in the same partition.
        let is_retriable = write.error == Some(ErrorCode::NotEnoughReplicas.code());
        write.error.is_some()
            && write.producer != Producer::Transactional
            && self.history.acknowledged_since(since + MOMENT).any(|it| {
                it.instance == write.instance
                    && (!is_retriable || it.partition == write.partition)
                    && !self.history.has_restarted(it.instance, write.at..it.at)
            })
    }

    /// Returns whether a process had a send rejected between a fetch and its commit, and lived on.
    fn has_met_error(&self, commit: &Commit, fetched: Duration) -> bool {
        let mut writes = self
            .history
            .writes
            .iter()
            .rev()
            .take_while(|it| it.at >= fetched);
        writes.any(|it| {
            it.instance == commit.instance
                && it.at < commit.at
                && it.error == Some(ErrorCode::InvalidRecord.code())
        }) && !self
            .history
            .has_restarted(commit.instance, fetched..commit.at + MOMENT)
    }

    /// Returns a cause if a process committed a record although a fault had made a call fail since its fetch.
    fn of_failed_call(&self, commit: &Commit, fetched: Duration, was_sent: bool) -> Option<Cause> {
        let was_hit = |fault: &&FaultReport| {
            let Range { start, end } = fault.time;
            fault.victims.contains(&commit.instance)
                && fetched <= end
                && (start.saturating_sub(MOMENT)..end + MOMENT).contains(&commit.at)
                && !self
                    .history
                    .has_restarted(commit.instance, start..commit.at)
        };
        self.evidence
            .faults
            .iter()
            .filter(was_hit)
            .find_map(|fault| {
                let cell = fault.entry.cell()?;
                match &cell.call {
                    Call::Produce(Some(topic)) if !self.topics.contains(topic) => None,
                    Call::Produce(_)
                        if fault.aftermath.has_timed_out
                            && commit.at > fault.time.start + 2 * MOMENT =>
                    {
                        Some(Cause::DeliveryError)
                    }
                    Call::Step(_) if cell.outcome.is_rejection() && !was_sent => {
                        Some(Cause::IgnoredRejection)
                    }
                    _ => None,
                }
            })
    }

    /// Returns whether a commit followed SIGTERM, and was the last of its process for the partition.
    fn is_at_shutdown(&self, commit: &Commit, partition: &Partition) -> bool {
        let (history, instance) = (self.history, commit.instance);
        let started = history.started(instance, commit.at);
        let mut later = history.consumed[partition]
            .commits
            .iter()
            .filter(|it| it.at > commit.at);
        history.has_event(instance, Event::Sigterm, started..commit.at)
            && !later
                .any(|it| it.instance == instance && history.started(instance, it.at) == started)
    }

    /// A client queues further records behind a request that is held until its process dies.
    fn is_queued(&self, commit: &Commit, is_own: impl Fn(u16, Duration) -> bool) -> bool {
        self.history.held.iter().any(|it| {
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
    }

    /// Returns whether an output was held by the time of a commit, and its process never wrote to that partition again.
    fn stayed_blocked(&self, commit: &Commit, is_own: impl Fn(u16, Duration) -> bool) -> bool {
        self.history.held.iter().any(|held| {
            is_own(held.instance, held.at)
                && held.partition.is_in(self.topics)
                && held.at <= commit.at + MOMENT
                && !self
                    .history
                    .acknowledged_since(held.at)
                    .any(|it| it.partition == held.partition && is_own(it.instance, it.at))
        })
    }

    /// A process fetched a record again and committed it without a write.
    fn of_redelivery(
        &self,
        commit: &Commit,
        fetched: Duration,
        is_own: impl Fn(u16, Duration) -> bool,
    ) -> Cause {
        // After a crash, it may have had no time for the record, or queued it behind a held request.
        let has_crashed = self
            .history
            .has_restarted(commit.instance, fetched..commit.at + 6 * MOMENT);
        if has_crashed || self.stayed_blocked(commit, is_own) || self.is_revoked(commit, fetched) {
            Cause::Unknown
        } else {
            Cause::Redelivery
        }
    }

    /// A fault that a commit triggers begins a moment after it.
    fn fault_at(&self, commit: &Commit) -> Option<&FaultReport> {
        let mut faults = self.evidence.faults.iter().filter(|it| it.has_fired);
        faults.rfind(|it| (it.time.start.saturating_sub(MOMENT)..it.time.end).contains(&commit.at))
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
        if attempts.iter().any(|it| it.acknowledged.is_some()) {
            return Cause::Unknown;
        }
        if let Some(cause) = self.of_failed_call(commit, fetched, own.is_some()) {
            return cause;
        }
        if own.is_none() && !is_redelivered && self.is_revoked(commit, fetched) {
            return Cause::CommitAfterRevoke;
        }
        if attempts.is_empty() && !is_redelivered && self.has_met_error(commit, fetched) {
            return Cause::RestOfPoll;
        }
        if is_redelivered {
            return self.of_redelivery(commit, fetched, is_own);
        }
        if self.is_at_shutdown(commit, partition) {
            return Cause::CommitAtShutdown;
        }
        self.of_early_commit(commit, own.copied(), is_own)
    }

    /// A process committed a record whose output was never acknowledged. `own` is its last attempt to send that output.
    fn of_early_commit(
        &self,
        commit: &Commit,
        own: Option<&Write>,
        is_own: impl Fn(u16, Duration) -> bool,
    ) -> Cause {
        let (history, instance, fault) = (self.history, commit.instance, self.fault_at(commit));
        let is_killed_early = fault.is_some_and(|it| it.entry.is(Incident::KillAtEarlyCommit))
            && history.has_restarted(instance, commit.at..commit.at + LATE_REQUEST);
        let is_in_backlog = fault.is_some_and(|it| it.entry.is(Incident::LongBacklog));
        match commit.kind {
            _ if own.is_none() && is_in_backlog => Cause::DroppedInBacklog,
            _ if own.is_none() && !is_killed_early && !self.is_queued(commit, is_own) => {
                Cause::Unknown
            }
            CommitKind::Share(_) => Cause::AcceptBeforeOutput,
            _ if history.has_event(
                instance,
                Event::Rebalance,
                commit.at..commit.at + MOMENT / 5,
            ) =>
            {
                Cause::Unknown
            }
            _ if self.topics.len() == 1
                && own.is_none_or(|it| it.partition.is_in(self.topics))
                && self.commits_finished_records() =>
            {
                Cause::CommitPastUnfinished
            }
            _ => Cause::CommitBeforeOutput,
        }
    }
}
