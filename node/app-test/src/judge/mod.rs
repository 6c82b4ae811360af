//! Compares the history with the final logs, and names the likely cause of each violation.

mod advice;
mod aggregates;
mod blame;
mod cause;
mod check;
mod order;
mod output;
mod stall;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

pub(crate) use self::{advice::Library, cause::Cause, order::Overtaking};
use self::{blame::Blame, output::Output};
use super::{
    Guarantee,
    args::Topics,
    history::{Consumption, History, Id, Partition, Producer, Write},
    logs::{Log, Logs},
    report::FaultReport,
    story::Story,
};

/// A partition and an offset.
pub(crate) type Position<'a> = (&'a Partition, i64);
type Positions<'a> = BTreeMap<Id, Vec<Position<'a>>>;

#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub(crate) cause: Cause,
    pub(crate) summary: String,
    pub(crate) count: usize,
    /// The history of the first affected record, and its start time.
    pub(crate) story: Vec<String>,
    pub(crate) at: Option<Duration>,
    pub(crate) symptom: Symptom,
    /// The positions of the faults that may have caused it, the most likely first.
    pub(crate) suspects: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// With whether the ids are spread evenly, which no fault explains.
    Missing {
        is_throughout: bool,
    },
    Repeated,
    /// A check printed ids, with the cause that most of them suggest.
    Check(Option<Cause>),
    Other,
}

impl Finding {
    pub(crate) const fn new(cause: Cause, summary: String, story: Vec<String>) -> Self {
        Self {
            cause,
            summary,
            count: 1,
            story,
            at: None,
            symptom: Symptom::Other,
            suspects: Vec::new(),
        }
    }

    /// Ranks the faults in a sample of the records' stories, and shows a story with the first.
    fn add_stories<T>(&mut self, records: &[T], story: impl Fn(&T) -> Story) {
        const SAMPLE_MAX: usize = 16;
        let mut stories = Vec::from_iter(
            records
                .iter()
                .step_by(records.len() / SAMPLE_MAX + 1)
                .map(story),
        );
        let faults = Vec::from_iter(stories.iter().map(Story::fault));
        stories.sort_by_key(|story| {
            (
                faults.iter().filter(|it| **it != story.fault()).count(),
                story.fault(),
            )
        });
        self.suspects = stories.iter().filter_map(Story::fault).collect();
        self.suspects.dedup();
        let first = stories.swap_remove(0);
        self.at = first.start();
        self.story.extend(first.into_lines());
    }
}

#[derive(Debug)]
pub(crate) struct Judgement {
    /// The most specific cause first.
    pub(crate) findings: Vec<Finding>,
    /// Why the run cannot pass even without a finding.
    pub(crate) doubt: Option<String>,
    pub(crate) totals: String,
    pub(crate) input_ids: Vec<Id>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence<'a> {
    /// Taken before the logs were read.
    pub(crate) history: &'a History,
    pub(crate) logs: &'a Logs,
    pub(crate) faults: &'a [FaultReport],
    pub(crate) inputs: &'a [String],
    pub(crate) outputs: &'a [Topics],
    /// The ids that --feed has printed.
    pub(crate) accepted: &'a BTreeSet<Id>,
    pub(crate) guarantee: Option<Guarantee>,
    pub(crate) is_ordered: bool,
    /// Describes the unconsumed input.
    pub(crate) lag: Option<&'a str>,
    pub(crate) hung: &'a [Finding],
}

impl<'a> Evidence<'a> {
    pub(crate) fn judge(&self) -> Judgement {
        let (lost, retried, skipped) = (
            self.lost_writes(),
            self.duplicated_retries(),
            self.skipped_records(),
        );
        let mut findings = Vec::new();
        for (cause, is_all) in [(Cause::Acks, false), (Cause::Broker, true)] {
            let writes: Vec<_> = lost
                .iter()
                .filter(|write| (write.acks == -1) == is_all)
                .collect();
            findings.extend(finding(cause, &writes, "acknowledged", "lost", |write| {
                Story::of_write(self, write)
            }));
        }
        findings.extend(finding(
            Cause::OffsetReset,
            &skipped,
            "",
            "skipped: committed as consumed, but never fetched",
            |at| Story::of_record(self, *at),
        ));
        // At least once allows both.
        if self.guarantee != Some(Guarantee::AtLeastOnce) {
            findings.extend(finding(
                Cause::Retry,
                &retried,
                "retried",
                "stored more than once",
                |write| Story::of_write(self, write),
            ));
            let aborted = self.delivered_aborted_records();
            let mut fetches = self.history.fetches_since(Duration::ZERO);
            let cause = if fetches.all(|it| it.is_read_committed) {
                Cause::UnfilteredAborts
            } else {
                Cause::ReadUncommitted
            };
            findings.extend(finding(cause, &aborted, "aborted", "delivered", |at| {
                Story::of_record(self, *at)
            }));
        }
        let (input, mut doubt) = (self.input_ids(), None);
        for topics in self.outputs {
            let blame = Blame::new(self, topics, &retried, &skipped);
            if let Err(reason) = Output::new(self, &input, topics).judge(&blame, &mut findings) {
                doubt.get_or_insert(reason);
            }
        }
        self.explain_stall(&mut findings);
        doubt_shutdown(&mut findings);
        findings.sort_by_key(|finding| finding.cause);
        Judgement {
            findings,
            doubt,
            totals: self.totals(),
            input_ids: input.into_keys().collect(),
        }
    }

    fn is_duplicated(&self, id: Id) -> bool {
        self.faults.iter().any(|it| it.duplicates.contains(&id))
    }

    /// Returns the bad input that the application met while it committed a record.
    fn bad_input_beside(&self, (partition, offset): Position<'_>) -> Option<&'a FaultReport> {
        let commits = &self.history.consumed.get(partition)?.commits;
        let commit = commits.iter().find(|it| it.covers(offset))?;
        let mut faults = self.faults.iter().filter(|it| it.entry.name.is_bad_input());
        faults.find(|it| it.time.contains(&commit.at))
    }

    /// Returns the ids that the application must process.
    fn input_ids(&self) -> Positions<'a> {
        let mut ids = self.ids_in(self.inputs);
        // Otherwise the input topics decide: the application is not to blame for a record that --feed lost.
        if ids.is_empty()
            || self
                .history
                .writes
                .iter()
                .any(|it| it.partition.is_in(self.inputs))
        {
            for id in self.accepted {
                ids.entry(*id).or_default();
            }
        }
        ids
    }

    fn totals(&self) -> String {
        let count = |topics| {
            self.logs_of(topics)
                .map(|(_, log)| log.committed().count())
                .sum::<usize>()
        };
        let outputs = self.outputs.concat();
        let topics = [(self.inputs, "input"), (&outputs, "output")]
            .into_iter()
            .filter(|(topics, _)| !topics.is_empty());
        let mut parts = Vec::from_iter(
            (!self.accepted.is_empty()).then(|| format!("{} accepted ids", self.accepted.len())),
        );
        parts.extend(topics.map(|(topics, name)| format!("{} {name} records", count(topics))));
        parts.push(format!(
            "{} acknowledged writes",
            self.history.acknowledged_since(Duration::ZERO).count()
        ));
        parts.join(", ")
    }

    fn logs_of(&self, topics: &[String]) -> impl Iterator<Item = (&'a Partition, &'a Log)> {
        self.logs
            .iter()
            .filter(move |(partition, _)| partition.is_in(topics))
    }

    /// Returns where each id is in these topics, under `read_committed`.
    pub(crate) fn ids_in(&self, topics: &[String]) -> Positions<'a> {
        let mut ids = Positions::new();
        for (partition, log) in self.logs_of(topics) {
            for (offset, content) in log.committed() {
                content
                    .ids
                    .iter()
                    .for_each(|id| ids.entry(*id).or_default().push((partition, offset)));
            }
        }
        ids
    }

    /// An offset without a record proves nothing: compaction or retention may have removed it.
    pub(crate) fn is_lost(&self, write: &Write) -> bool {
        let (Some(offset), Some(log)) = (write.acknowledged, self.logs.get(&write.partition))
        else {
            return false;
        };
        offset >= log.end
            || log
                .records
                .get(&offset)
                .is_some_and(|stored| stored.content.hash != write.content.hash)
    }

    fn is_read_again(&self, (partition, offset): Position<'_>) -> bool {
        let fetches = self
            .history
            .consumed
            .get(partition)
            .into_iter()
            .flat_map(|it| &it.fetches);
        fetches
            .filter(|it| it.offsets.contains(&offset))
            .nth(1)
            .is_some()
    }

    fn was_started_behind(&self, (partition, offset): Position<'_>) -> bool {
        self.history
            .consumed
            .get(partition)
            .is_some_and(|it| it.started_behind(offset))
    }

    fn lost_writes(&self) -> Vec<&'a Write> {
        self.history
            .writes
            .iter()
            .filter(|write| self.is_lost(write))
            .collect()
    }

    /// Returns the writes without a response that were sent again, and that the log holds more often than they were acknowledged.
    fn duplicated_retries(&self) -> Vec<&'a Write> {
        let identity = self.history.identity();
        let mut attempts: BTreeMap<_, Vec<&Write>> = BTreeMap::new();
        for write in self
            .history
            .writes
            .iter()
            .filter(|write| write.producer == Producer::Plain && write.acks != 0)
        {
            attempts
                .entry(identity(&write.partition, &write.content))
                .or_default()
                .push(write);
        }
        let mut occurrences: BTreeMap<_, usize> = BTreeMap::new();
        for (partition, log) in self.logs {
            log.committed()
                .for_each(|(_, it)| *occurrences.entry(identity(partition, it)).or_default() += 1);
        }
        let retried = attempts.iter().filter_map(|(record, attempts)| {
            let first = attempts.iter().find(|write| write.acknowledged.is_none())?;
            let acknowledged = attempts.iter().filter(|write| write.acknowledged.is_some());
            let is_retried = acknowledged.clone().any(|write| {
                write.instance == first.instance
                    && write.at > first.at
                    && !self
                        .history
                        .has_restarted(first.instance, first.at..write.at)
            });
            (is_retried && *occurrences.get(record)? > acknowledged.count()).then_some(*first)
        });
        let mut retried: Vec<&Write> = retried.collect();
        retried.sort_by_key(|write| write.at);
        retried
    }

    fn consumed(&self) -> impl Iterator<Item = (&'a Partition, &'a Consumption, &'a Log)> {
        self.history
            .consumed
            .iter()
            .filter_map(|(partition, it)| Some((partition, it, self.logs.get(partition)?)))
    }

    /// Returns the records between the first fetch offset and the highest committed offset that no response held.
    fn skipped_records(&self) -> Vec<Position<'a>> {
        let mut skipped = Vec::new();
        for (partition, consumption, log) in self.consumed() {
            let (Some(start), Some(end)) = (consumption.start, consumption.highest_commit()) else {
                continue;
            };
            let fetched = consumption.fetched(|_| true);
            let offsets = log.committed().map(|(offset, _)| offset);
            skipped.extend(
                offsets
                    .filter(|offset| (start..end).contains(offset) && !fetched(*offset))
                    .map(|offset| (partition, offset)),
            );
        }
        skipped
    }

    fn delivered_aborted_records(&self) -> Vec<Position<'a>> {
        // A client can also request `read_committed` and not filter.
        let (mut delivered, output) = (Vec::new(), self.ids_in(&self.outputs.concat()));
        for (partition, consumption, log) in self.consumed() {
            let fetched = consumption.fetched(|fetch| !fetch.is_read_committed);
            let aborted = log.records.iter().filter(|(offset, stored)| {
                let is_copied = partition.is_in(self.inputs)
                    && stored.content.ids.iter().any(|id| output.contains_key(id));
                stored.is_aborted && (fetched(**offset) || is_copied)
            });
            delivered.extend(aborted.map(|(offset, _)| (partition, *offset)));
        }
        delivered
    }
}

/// An application that always commits early does so at a SIGTERM too, whatever its shutdown does.
fn doubt_shutdown(findings: &mut [Finding]) {
    let early = [
        Cause::CommitBeforeOutput,
        Cause::CommitPastUnfinished,
        Cause::AcceptBeforeOutput,
    ];
    if findings.iter().any(|it| early.contains(&it.cause)) {
        for finding in findings
            .iter_mut()
            .filter(|it| it.cause == Cause::CommitAtShutdown)
        {
            finding.cause = Cause::Unknown;
        }
    }
}

fn finding<T>(
    cause: Cause,
    records: &[T],
    adjective: &str,
    what: &str,
    story: impl Fn(&T) -> Story,
) -> Option<Finding> {
    let count = Some(records.len()).filter(|it| *it > 0)?;
    let subject = format!("{count} {adjective}");
    let summary = format!(
        "{} {} {what}",
        subject.trim_end(),
        if count == 1 {
            "record was"
        } else {
            "records were"
        }
    );
    let mut finding = Finding {
        count,
        ..Finding::new(cause, summary, Vec::new())
    };
    finding.add_stories(records, story);
    Some(finding)
}
