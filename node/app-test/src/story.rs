//! Builds the history of one record for a violation report.

use std::time::Duration;

use seedlog_core::{protocol::ErrorCode, sorted::StableSort};

use super::{
    history::{CommitKind, Consumption, Content, Event, History, Id, Producer, Write},
    judge::{Evidence, Position},
};

/// A verdict fits one screen.
const EVENTS_MAX: usize = 10;
const POSITIONS_MAX: usize = 3;
/// A fault can hit a record that was sent this long before it.
const IN_FLIGHT: Duration = Duration::from_millis(300);
/// A fault that ended longer before a record was first seen is no evidence.
const AFTERMATH: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Story {
    subject: String,
    events: Vec<(Duration, String)>,
    outcome: Option<String>,
    /// When a write of the record failed, or a process ended that had not finished it.
    failed_at: Option<Duration>,
    fault: Option<usize>,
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
            events: attempts.map(|write| describe(evidence, write)).collect(),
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
            let has_id = |write: &&Write| write.content.ids.contains(&id);
            story.events.extend(
                history
                    .writes
                    .iter()
                    .filter(has_id)
                    .map(|write| describe(evidence, write)),
            );
            story
                .events
                .extend(history.held.iter().filter(has_id).map(|it| {
                    (
                        it.at,
                        format!(
                            "instance {} sent it to {}, and the fault held the request",
                            it.instance, it.partition
                        ),
                    )
                }));
            let failed = history
                .held
                .iter()
                .chain(&history.writes)
                .filter(has_id)
                .filter(|it| it.acknowledged.is_none());
            let refusals = evidence.faults.iter().filter(|it| it.refused.contains(&id));
            story.failed_at = failed
                .map(|it| it.at)
                .chain(refusals.map(|it| it.time.start))
                .max();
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
                    .flat_map(|it| fetches_and_commits(it, offset, stored.is_aborted)),
            );
            let consumption = history
                .consumed
                .get(partition)
                .filter(|_| !stored.is_aborted);
            if let Some((at, instance)) =
                consumption.and_then(|it| interruption(history, it, offset))
            {
                story
                    .events
                    .push((at, format!("the process of instance {instance} ended")));
                story.failed_at.get_or_insert(at);
            }
        }
        story.with_fault(evidence)
    }

    pub(crate) fn ending_with(mut self, text: &str) -> Self {
        self.outcome.get_or_insert_default().push_str(text);
        self
    }

    /// Adds the fault of the failure, or else the first during the story or the one before it, and the first event of each kind.
    fn with_fault(mut self, evidence: &Evidence<'_>) -> Self {
        self.events.stable_sort();
        // A client's retries.
        self.events
            .dedup_by(|a, b| a.1 == b.1 && a.1.contains(" returned "));
        let (Some((start, _)), Some((end, _))) = (self.events.first(), self.events.last()) else {
            return self;
        };
        let steps = [
            (Event::Rebalance, "joined a rebalance"),
            (Event::Abort, "aborted a transaction"),
            (Event::Sigterm, "got SIGTERM"),
        ]
        .map(|(event, text)| {
            let (at, instance, _) = evidence
                .history
                .events
                .iter()
                .find(|it| it.2 == event && (*start..*end + IN_FLIGHT).contains(&it.0))?;
            Some((*at, format!("instance {instance} {text}")))
        });
        let fired = evidence
            .faults
            .iter()
            .enumerate()
            .filter(|(_, it)| it.has_fired);
        let mut earlier = fired
            .clone()
            .filter(|(_, it)| it.time.start <= *end + IN_FLIGHT);
        let at = |moment: Duration| {
            fired
                .clone()
                .rfind(|(_, it)| it.time.start <= moment + IN_FLIGHT / 3)
        };
        let fault = self
            .failed_at
            .and_then(at)
            .or_else(|| earlier.clone().find(|(_, it)| it.time.end >= *start))
            .or_else(|| earlier.next_back())
            .filter(|(_, it)| it.time.end + AFTERMATH >= *start);
        if let Some((index, fault)) = fault {
            self.fault = Some(index);
            self.events
                .push((fault.time.start, format!("fault: {}", fault.detail)));
        }
        self.events.extend(steps.into_iter().flatten());
        self.events.stable_sort();
        self
    }

    /// Returns the position of its fault among those of the run.
    pub(crate) const fn fault(&self) -> Option<usize> {
        self.fault
    }

    pub(crate) fn start(&self) -> Option<Duration> {
        self.events.first().map(|(at, _)| *at)
    }

    pub(crate) fn into_lines(self) -> Vec<String> {
        let mut lines = vec![self.subject];
        lines.extend(
            self.events
                .iter()
                .take(EVENTS_MAX)
                .map(|(at, what)| format!("{:6.2} s  {what}", at.as_secs_f64())),
        );
        lines.extend((self.events.len() > EVENTS_MAX).then(|| {
            format!(
                "          and {} more events",
                self.events.len() - EVENTS_MAX
            )
        }));
        lines.extend(self.outcome.map(|outcome| format!("     end  {outcome}")));
        lines
    }
}

/// Returns the first end of a process that had fetched a record, unless that was well after its commit.
fn interruption(
    history: &History,
    consumption: &Consumption,
    offset: i64,
) -> Option<(Duration, u16)> {
    let commit = consumption.commits.iter().find(|it| it.covers(offset));
    let until = commit.map_or(Duration::MAX, |it| it.at + IN_FLIGHT);
    let mut fetches = consumption
        .fetches
        .iter()
        .filter(|it| it.offsets.contains(&offset));
    fetches.find_map(|fetch| {
        history
            .restarts
            .iter()
            .copied()
            .find(|(at, instance)| *instance == fetch.instance && (fetch.at..until).contains(at))
    })
}

fn fetches_and_commits(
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
    // Each instance's first commit past the record.
    let mut instances = Vec::new();
    for commit in consumption
        .commits
        .iter()
        .filter(|commit| commit.covers(offset))
    {
        let has_fetched = consumption
            .fetches
            .iter()
            .any(|it| it.instance == commit.instance && it.offsets.contains(&offset));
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

fn describe(evidence: &Evidence<'_>, write: &Write) -> (Duration, String) {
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
            "instance {} sent it to {} {how}: {response}",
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
