//! Builds the history of one record for a violation report.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use seedlog_core::protocol::ErrorCode;

use super::{
    history::{CommitKind, Consumption, Content, Event, History, Id, Producer, Write},
    judge::{Evidence, Overtaking, Position},
};

/// A verdict fits one screen.
const EVENTS_MAX: usize = 10;
const EVENTS_BEFORE_FAULT: usize = 2;
const POSITIONS_MAX: usize = 3;
/// A fault can hit a record that was sent this long before it.
const IN_FLIGHT: Duration = Duration::from_millis(300);
/// A fault that ended longer before a record was first seen is no evidence.
const AFTERMATH: Duration = Duration::from_secs(10);

/// Formats one event of a story.
pub(crate) fn line(at: Duration, text: &str) -> String {
    format!("{:6.2} s  {text}", at.as_secs_f64())
}

#[derive(Debug, Default)]
pub(crate) struct Story {
    subject: String,
    events: Vec<(Duration, String)>,
    outcome: Option<String>,
    /// When a write of the record failed, a process ended that had not finished it, or it was fetched again.
    setbacks: Vec<Duration>,
    /// The fault of the last setback, and the time of its line.
    fault: Option<(usize, Duration)>,
}

impl Story {
    /// Traces a record that the application wrote.
    pub(crate) fn of_write(evidence: &Evidence<'_>, write: &Write) -> Self {
        let identity = evidence.history.identity();
        let is_same = |content: &Content| {
            identity(&write.partition, content) == identity(&write.partition, &write.content)
        };
        let attempts = evidence
            .history
            .writes
            .iter()
            .filter(|it| it.partition == write.partition && is_same(&it.content));
        let stored = evidence
            .logs
            .get(&write.partition)
            .into_iter()
            .flat_map(|log| log.committed());
        let positions: Vec<_> = stored
            .filter(|(_, content)| is_same(content))
            .map(|(offset, _)| (&write.partition, offset))
            .collect();
        let story = Self {
            subject: format!("{}, written to {}", name(&write.content), write.partition),
            events: attempts
                .map(|write| describe(evidence, write, "it"))
                .collect(),
            outcome: Some(outcome("the partition", &positions)),
            ..Self::default()
        };
        story.with_fault(evidence)
    }

    /// Traces a record that the application should have consumed, or should not have.
    pub(crate) fn of_record(evidence: &Evidence<'_>, (partition, offset): Position<'_>) -> Self {
        let id = evidence.logs[partition].records[&offset]
            .content
            .ids
            .first();
        Self::of_id(
            evidence,
            id.copied(),
            Some((partition, offset)),
            &evidence.outputs.concat(),
        )
    }

    /// Traces an input id to these topics. An id that --feed accepted may have no position.
    pub(crate) fn of_id(
        evidence: &Evidence<'_>,
        id: Option<Id>,
        position: Option<Position<'_>>,
        topics: &[String],
    ) -> Self {
        let (history, mut story) = (evidence.history, Self::default());
        if let Some(id) = id {
            story.subject = format!("{id}, which --feed reported as accepted");
            story.add_writes(evidence, id, "it");
            story.outcome = (!topics.is_empty()).then(|| outcome_of_id(evidence, id, topics));
        }
        if let Some((partition, offset)) = position {
            let stored = &evidence.logs[partition].records[&offset];
            let aborted = if stored.is_aborted {
                ", in an aborted transaction"
            } else {
                ""
            };
            story.subject = format!(
                "{}, at offset {offset} of {partition}{aborted}",
                name(&stored.content)
            );
            story.events.extend(
                history
                    .consumed
                    .get(partition)
                    .into_iter()
                    .flat_map(|it| fetches_and_commits(history, it, offset, stored.is_aborted)),
            );
            let consumption = history
                .consumed
                .get(partition)
                .filter(|_| !stored.is_aborted);
            if let Some(consumption) = consumption {
                story.add_redeliveries(history, consumption, offset);
            }
        }

        // What happened after the last output cannot have caused it.
        let is_output = |it: &&Write| {
            let log = evidence
                .logs
                .get(&it.partition)
                .filter(|_| it.partition.is_in(topics));
            let stored = log
                .zip(it.acknowledged)
                .and_then(|(log, offset)| log.records.get(&offset));
            stored.is_some_and(|it| {
                !it.is_aborted && id.is_some_and(|id| it.content.ids.contains(&id))
            })
        };
        if let Some(last) = history.writes.iter().rfind(is_output) {
            story.setbacks.retain(|at| *at <= last.at);
        }
        story.with_fault(evidence)
    }

    /// Traces the writes of two records that changed places.
    pub(crate) fn of_overtaking(
        evidence: &Evidence<'_>,
        Overtaking { earlier, later }: Overtaking<'_>,
    ) -> Self {
        let place =
            |(id, (partition, offset)): (Id, Position<'_>)| format!("{id} at {partition}@{offset}");
        let mut story = Self {
            subject: format!(
                "{} overtook {}, which has the same key and was before it in the input",
                later.0, earlier.0
            ),
            outcome: Some(format!(
                "the output has {}, and {}",
                place(later),
                place(earlier)
            )),
            ..Self::default()
        };
        story.add_writes(evidence, later.0, &later.0.to_string());
        let overtaker_events = story.events.len();
        story.add_writes(evidence, earlier.0, &earlier.0.to_string());
        // Two records of one request have one time. They must be shown in the request's order, not by id.
        for (at, _) in &mut story.events[overtaker_events..] {
            *at += Duration::from_nanos(1);
        }
        story.with_fault(evidence)
    }

    /// `record` is the story's word for the id.
    fn add_writes(&mut self, evidence: &Evidence<'_>, id: Id, record: &str) {
        let has_id = |write: &&Write| write.content.ids.contains(&id);
        for write in evidence.history.writes.iter().filter(has_id) {
            self.events.push(describe(evidence, write, record));
            self.setbacks
                .extend(write.acknowledged.is_none().then_some(write.at));
        }
        for Write {
            at,
            instance,
            partition,
            ..
        } in evidence.history.held.iter().filter(has_id)
        {
            let text = format!(
                "instance {instance} sent {record} to {partition}, and the fault held the request"
            );
            self.events.push((*at, text));
            self.setbacks.push(*at);
        }
        let rejections = evidence.faults.iter().filter(|it| it.refused.contains(&id));
        self.setbacks.extend(rejections.map(|it| it.time.start));
    }

    /// Adds the end of each process that had fetched a record, unless that was well after its commit.
    fn add_redeliveries(&mut self, history: &History, consumption: &Consumption, offset: i64) {
        let commit = consumption.commits.iter().find(|it| it.covers(offset));
        let until = commit.map_or(Duration::MAX, |it| it.at + IN_FLIGHT);
        let fetches = consumption
            .fetches
            .iter()
            .filter(|it| it.offsets.contains(&offset));
        self.setbacks
            .extend(fetches.clone().skip(1).map(|it| it.at));

        let ends = fetches.filter_map(|fetch| {
            let mut restarts = history.restarts.iter();
            restarts.find(|(at, instance)| {
                *instance == fetch.instance && (fetch.at..until).contains(at)
            })
        });
        for (at, instance) in BTreeSet::from_iter(ends) {
            self.events
                .push((*at, format!("the process of instance {instance} ended")));
            self.setbacks.push(*at);
        }
    }

    /// Adds the faults, and the first event of each kind since the last of them.
    fn with_fault(mut self, evidence: &Evidence<'_>) -> Self {
        self.events.sort();
        // A client's retries.
        self.events
            .dedup_by(|a, b| a.1 == b.1 && a.1.contains(" returned "));
        let (Some(&(start, _)), Some(&(end, _))) = (self.events.first(), self.events.last()) else {
            return self;
        };

        let faults = self.faults(evidence, start..end);
        self.fault = faults.last_key_value().map(|(index, at)| (*index, *at));
        for (index, at) in faults {
            let label = if Some(index) == self.fault() {
                "fault"
            } else {
                "earlier fault"
            };
            self.events
                .push((at, format!("{label}: {}", evidence.faults[index].detail)));
        }

        let since = self.fault.map_or(start, |(_, at)| start.max(at));
        let steps = [
            (Event::Rebalance, "joined a rebalance"),
            (Event::Abort, "aborted a transaction"),
            (Event::Sigterm, "got SIGTERM"),
        ];
        for (event, text) in steps {
            let mut events = evidence.history.events.iter();
            let first = events.find(|it| it.2 == event && (since..end + IN_FLIGHT).contains(&it.0));
            self.events.extend(
                first.map(|(at, instance, _)| (*at, format!("instance {instance} {text}"))),
            );
        }
        self.events.sort();
        self
    }

    /// Returns the fault of each setback; without one, the first fault during the story or the one before it. Each has the time at
    /// which to show it: a fault learns of its request a moment after the request has failed.
    fn faults(&self, evidence: &Evidence<'_>, time: Range<Duration>) -> BTreeMap<usize, Duration> {
        let fired = evidence
            .faults
            .iter()
            .enumerate()
            .filter(|(_, it)| it.has_fired);
        let mut faults = BTreeMap::new();
        for moment in &self.setbacks {
            let latest = fired
                .clone()
                .rfind(|(_, it)| it.time.start <= *moment + IN_FLIGHT / 3);
            if let Some((index, fault)) = latest {
                let at = faults.entry(index).or_insert(fault.time.start);
                *at = (*moment).min(*at);
            }
        }
        if faults.is_empty() {
            let mut earlier = fired.filter(|(_, it)| it.time.start <= time.end + IN_FLIGHT);
            let during = earlier.clone().find(|(_, it)| it.time.end >= time.start);
            faults.extend(
                during
                    .or_else(|| earlier.next_back())
                    .map(|(index, it)| (index, it.time.start)),
            );
        }
        faults.retain(|index, _| evidence.faults[*index].time.end + AFTERMATH >= time.start);
        // One that came before the record is worth a line only as the suspect.
        let suspect = faults.last_key_value().map(|(index, _)| *index);
        faults.retain(|index, at| Some(*index) == suspect || *at >= time.start);
        faults
    }

    /// Returns the position of its fault among those of the run.
    pub(crate) fn fault(&self) -> Option<usize> {
        self.fault.map(|(index, _)| index)
    }

    pub(crate) fn start(&self) -> Option<Duration> {
        self.events.first().map(|(at, _)| *at)
    }

    /// A long story leaves out its start rather than its fault.
    pub(crate) fn into_lines(self) -> Vec<String> {
        let before_fault = self
            .fault
            .map_or(0, |(_, at)| self.events.partition_point(|it| it.0 < at));
        let skipped = before_fault
            .saturating_sub(EVENTS_BEFORE_FAULT)
            .min(self.events.len().saturating_sub(EVENTS_MAX));
        let (shown, rest) =
            self.events[skipped..].split_at(EVENTS_MAX.min(self.events.len() - skipped));

        let mut lines = vec![self.subject];
        lines.extend((skipped > 0).then(|| format!("          after {skipped} earlier events")));
        lines.extend(shown.iter().map(|(at, what)| line(*at, what)));
        lines.extend(
            (!rest.is_empty()).then(|| format!("          and {} more events", rest.len())),
        );
        lines.extend(self.outcome.map(|outcome| format!("     end  {outcome}")));
        lines
    }
}

fn fetches_and_commits(
    history: &History,
    consumption: &Consumption,
    offset: i64,
    is_aborted: bool,
) -> Vec<(Duration, String)> {
    let mut events = Vec::new();
    for fetch in consumption
        .fetches
        .iter()
        .filter(|fetch| fetch.offsets.contains(&offset))
    {
        let level = if is_aborted && !fetch.is_read_committed {
            " with read_uncommitted"
        } else {
            ""
        };
        events.push((
            fetch.at,
            format!("instance {} fetched it{level}", fetch.instance),
        ));
    }
    if events.is_empty()
        && let Some(fetch) = consumption
            .fetches
            .iter()
            .find(|fetch| fetch.offsets.start > offset)
    {
        events.push((
            fetch.at,
            format!(
                "instance {} fetched from offset {}, past it",
                fetch.instance, fetch.offsets.start
            ),
        ));
    }
    // The first commit past the record, and that of each other process that had fetched it.
    let mut instances = Vec::new();
    for commit in consumption
        .commits
        .iter()
        .filter(|commit| commit.covers(offset))
    {
        let has_fetched = consumption
            .fetches
            .iter()
            .filter(|it| it.instance == commit.instance && it.offsets.contains(&offset))
            .any(|it| {
                !history.has_restarted(it.instance, it.at..commit.at.saturating_sub(IN_FLIGHT))
            });
        if instances.is_empty() || (has_fetched && !instances.contains(&commit.instance)) {
            let committed = format!("committed offset {}", commit.offset);
            let what = match commit.kind {
                CommitKind::Plain => committed,
                CommitKind::Transactional => committed + " in a transaction",
                CommitKind::Unfenced => committed + " in a transaction, without a generation",
                CommitKind::Share(_) => "accepted or rejected it".to_owned(),
            };
            events.push((commit.at, format!("instance {} {what}", commit.instance)));
            instances.push(commit.instance);
        }
    }
    events
}

fn name(content: &Content) -> String {
    content.ids.first().map_or_else(
        || format!("the record with timestamp {}", content.timestamp),
        ToString::to_string,
    )
}

fn describe(evidence: &Evidence<'_>, write: &Write, record: &str) -> (Duration, String) {
    let how = match (write.producer, write.acks) {
        (Producer::Transactional, _) => "in a transaction".to_owned(),
        (_, -1) => "with acks=all".to_owned(),
        (_, acks) => format!("with acks={acks}"),
    };
    let response = match write.acknowledged {
        Some(offset) if evidence.is_lost(write) => format!(
            "broker {} acknowledged offset {offset}, which was truncated",
            write.broker
        ),
        Some(offset) => format!("broker {} acknowledged offset {offset}", write.broker),
        None => write.error.and_then(ErrorCode::from_code).map_or_else(
            || "no acknowledgement".to_owned(),
            |code| format!("broker {} returned {}", write.broker, code.name()),
        ),
    };
    (
        write.at,
        format!(
            "instance {} sent {record} to {} {how}: {response}",
            write.instance, write.partition
        ),
    )
}

fn outcome_of_id(evidence: &Evidence<'_>, id: Id, topics: &[String]) -> String {
    let positions = evidence.ids_in(topics).remove(&id).unwrap_or_default();
    let counts = positions
        .iter()
        .map(|(partition, offset)| evidence.logs[partition].records[offset].content.count(id));
    let within = counts
        .max()
        .filter(|it| *it > 1)
        .map(|it| format!(", and {it} times within one value"));
    outcome("the output", &positions) + &within.unwrap_or_default()
}

fn outcome(location: &str, positions: &[Position<'_>]) -> String {
    let shown: Vec<String> = positions
        .iter()
        .take(POSITIONS_MAX)
        .map(|(partition, offset)| format!("{partition}@{offset}"))
        .collect();
    match positions.len() {
        0 => format!("{location} does not have it"),
        1 => format!("{location} has it at {}", shown[0]),
        count => format!("{location} has it {count} times: {}", shown.join(", ")),
    }
}
