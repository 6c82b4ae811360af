//! A trace line in words, with the attributes that the timeline filters by.

use std::fmt;

use seedlog_core::{
    event::{Event, StartReason},
    ids::TopicPartition,
};
use serde::Serialize;

use super::{
    faults,
    names::{METADATA, Names, error, list, printable},
};
use crate::{
    application::{GroupObservation, Observation, Offsets},
    checker::Phase,
    history::{Note, Outcome},
    time::SimTime,
    trace::{Item, Line, StepKind, What},
    transaction::TransactionObservation,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Phase,
    Fault,
    Process,
    Leader,
    Isr,
    Log,
    Group,
    Transaction,
    Record,
    /// Client traffic and routine broker events.
    #[default]
    Detail,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Entry {
    pub(super) at: SimTime,
    pub(super) step: u64,
    pub(super) kind: Kind,
    pub(super) actor: String,
    pub(super) text: String,
    /// The indexes of the nodes concerned.
    pub(super) nodes: Vec<usize>,
    pub(super) partition: Option<String>,
    pub(super) group: Option<String>,
    /// When a fault ends.
    pub(super) until: Option<SimTime>,
    /// Whether it is likely to bear on the failure.
    pub(super) causal: bool,
}

impl Entry {
    pub(super) fn new(kind: Kind, text: impl AsRef<str>) -> Self {
        Self {
            kind,
            text: printable(text.as_ref()),
            ..Self::default()
        }
    }

    pub(crate) fn of(line: &Line, names: &Names) -> Self {
        let entry = match &line.item {
            Item::Fault(injected) => faults::entry(injected, line.at, names),
            Item::Step(step) => {
                let kind = match step.kind {
                    StepKind::Fault => Kind::Fault,
                    StepKind::Application => Kind::Process,
                    StepKind::Detail => Kind::Detail,
                };
                Self {
                    actor: step.actor.clone(),
                    ..Self::new(kind, &step.text)
                }
            }
            Item::Observation(client, seen) => observation(seen, names).by_client(*client),
            Item::What(What::Phase(phase)) => Self::new(
                Kind::Phase,
                match phase {
                    Phase::SetUp => "set-up begins",
                    Phase::Safety => "clients and faults begin",
                    Phase::Settle => "faults end",
                    Phase::Drain => "final read begins",
                },
            ),
            Item::What(What::Fault(text)) => Self::new(Kind::Detail, text),
            Item::What(What::Node(node, text)) => {
                Self::new(Kind::Process, text).by_broker(*node, names)
            }
            Item::What(What::Event(node, event)) => replication_event(event)
                .or_else(|| log_event(event))
                .unwrap_or_else(|| other_event(event, names))
                .by_broker(*node, names),
            Item::What(What::Note(client, seen)) => note(seen, names).by_client(*client),
            Item::What(What::Read(client, partition_ref, from, count, high_watermark)) => Self::new(
                Kind::Detail,
                format!(
                    "fetched {count} records from offset {from}, high watermark {high_watermark}"
                ),
            )
            .on(names.partition(*partition_ref))
            .by_client(*client),
        };
        Self {
            at: line.at,
            step: line.step,
            ..entry
        }
    }

    pub(super) fn on(self, partition: impl ToString) -> Self {
        Self {
            partition: Some(partition.to_string()),
            ..self
        }
    }

    pub(super) fn by_broker(self, node: usize, names: &Names) -> Self {
        Self {
            actor: format!("broker {}", names.broker(node)),
            nodes: vec![node],
            ..self
        }
    }

    fn by_client(self, client: usize) -> Self {
        Self {
            actor: format!("client {client}"),
            ..self
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = match self.kind {
            Kind::Fault => '!',
            Kind::Record => '*',
            _ => ' ',
        };
        write!(f, "{} {mark} {:<10} ", self.at, self.actor)?;
        if let Some(partition) = &self.partition {
            write!(f, "{}: ", printable(partition))?;
        }
        f.write_str(&self.text)
    }
}

fn replication_event(event: &Event) -> Option<Entry> {
    let (kind, partition, text) = match event {
        Event::BecameLeader {
            partition,
            epoch,
            start,
        } => (
            Kind::Leader,
            partition,
            format!("became leader in epoch {epoch}, log end {start}"),
        ),
        Event::BecameFollower {
            partition,
            epoch,
            leader,
            end,
        } => (
            Kind::Leader,
            partition,
            format!("follows broker {leader} in epoch {epoch}, log end {end}"),
        ),
        Event::PartitionChanged {
            partition,
            leader,
            epoch,
            isr,
            partition_epoch,
            ..
        } => {
            let leader = leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
            let isr = list(isr);
            let text = format!(
                "leader {leader}, epoch {epoch}, ISR {isr} (partition epoch {partition_epoch})"
            );
            (Kind::Isr, partition, text)
        }
        Event::LeaderElectedUncleanly {
            partition, epoch, ..
        } => (
            Kind::Isr,
            partition,
            format!("unclean leader election in epoch {epoch}"),
        ),
        Event::IsrChanging {
            partition,
            from,
            to,
            ..
        } => {
            let text = format!("proposes ISR {} -> {}", list(from), list(to));
            (Kind::Isr, partition, text)
        }
        Event::IsrRejected {
            partition, error, ..
        } => (
            Kind::Isr,
            partition,
            format!("ISR change rejected: {error}"),
        ),
        Event::HighWatermark { partition, offset } => {
            (Kind::Detail, partition, format!("high watermark {offset}"))
        }
        _ => return None,
    };
    Some(Entry::new(kind, text).on(partition))
}

fn log_event(event: &Event) -> Option<Entry> {
    let (partition, text): (&TopicPartition, _) = match event {
        Event::LogOpened {
            partition,
            start,
            end,
            recovered,
        } => {
            let verb = if *recovered { "recovered" } else { "opened" };
            (partition, format!("{verb} the log, offsets {start}..{end}"))
        }
        Event::TailTruncated {
            partition,
            bytes,
            end,
            ..
        } => (
            partition,
            format!("recovery truncated {bytes} bytes, log end {end}"),
        ),
        Event::LogDiverged {
            partition,
            end,
            to,
            high_watermark,
            ..
        } => (
            partition,
            format!("truncates from {end} to {to}, high watermark {high_watermark}"),
        ),
        Event::LogStartMoved {
            partition,
            start,
            reason,
        } => {
            let reason = match reason {
                StartReason::RetentionTime => "retention.ms",
                StartReason::RetentionSize => "retention.bytes",
                StartReason::DeleteRecords => "DeleteRecords",
                StartReason::LeaderLogStart => "the leader's log start",
                StartReason::Snapshot => "snapshot",
            };
            (partition, format!("log start moved to {start} ({reason})"))
        }
        Event::PartitionOffline {
            partition,
            file,
            reason,
            ..
        } => (partition, format!("offline: {file}: {reason}")),
        Event::IndexRebuilt { partition, file } => (partition, format!("rebuilt {file}")),
        Event::DiskFull { partition, .. } => (partition, "disk full".to_owned()),
        _ => return None,
    };
    Some(Entry::new(Kind::Log, text).on(partition))
}

fn other_event(event: &Event, names: &Names) -> Entry {
    let of_group = |group: &str, text: String| Entry {
        group: Some(group.to_owned()),
        ..Entry::new(Kind::Group, format!("group {group}: {text}"))
    };
    match event {
        Event::BecameController { epoch } => Entry::new(
            Kind::Leader,
            format!("became the active controller in epoch {epoch}"),
        )
        .on(METADATA),
        Event::GroupRebalanceStarted {
            group,
            epoch,
            reason,
            ..
        } => of_group(group, format!("rebalance to epoch {epoch}: {reason}")),
        Event::GroupAssigned {
            group,
            epoch,
            members,
            ..
        } => of_group(
            group,
            format!("epoch {epoch} assigned to {members} members"),
        ),
        Event::GroupOffsetsExpired { group, offsets } => {
            of_group(group, format!("{offsets} offsets expired"))
        }
        Event::CoordinatorLoaded {
            partition, records, ..
        } => Entry::new(Kind::Group, format!("coordinator loaded {records} records")).on(partition),
        Event::CoordinatorFailed { partition, reason } => {
            Entry::new(Kind::Group, format!("coordinator failed: {reason}")).on(partition)
        }
        Event::SegmentRolled { partition, base } => {
            Entry::new(Kind::Detail, format!("rolled a segment at {base}")).on(partition)
        }
        Event::TransactionTimedOut { .. }
        | Event::TransactionalIdExpired { .. }
        | Event::TransactionRejected { .. } => Entry::new(Kind::Transaction, names.describe(event)),
        Event::VotersChanged { voters } => {
            let ids: Vec<i32> = voters.iter().map(|(id, _)| id.0).collect();
            Entry::new(Kind::Leader, format!("uses the voter set {ids:?}")).on(METADATA)
        }
        Event::QuorumWarning { message } => Entry::new(Kind::Log, message).on(METADATA),
        Event::Ready
        | Event::IsrProposed { .. }
        | Event::CleanShutdown { .. }
        | Event::FutureTimestamp { .. }
        | Event::MetadataChanged(_)
        | Event::SettingOverridden(_)
        | Event::FlushIntervalElapsed(_)
        | Event::ConfigWithoutEffect { .. }
        | Event::ConnectionRefused { .. } => Entry::new(Kind::Detail, names.describe(event)),
        _ => {
            let text = names.describe(event);
            let partition = super::focus::named_partition(&text, names)
                .map(|partition_ref| names.partition(partition_ref));
            Entry {
                partition,
                ..Entry::new(Kind::Log, text)
            }
        }
    }
}

fn note(note: &Note, names: &Names) -> Entry {
    let text = match note {
        Note::Invoked {
            write,
            partition_ref,
            acks,
            values,
            ..
        } => {
            let text = format!(
                "produces write {}: {} records, acks={}",
                write.0,
                values.count,
                acks.wire()
            );
            return Entry::new(Kind::Detail, text).on(names.partition(partition_ref.0));
        }
        Note::Responded { write, outcome } => {
            let outcome = match outcome {
                Outcome::Ok(acked) => format!("acknowledged at offset {}", acked.base),
                Outcome::Failed(code) => format!("rejected with {}", error(*code)),
                Outcome::Unknown(code) => format!("has an unknown outcome: {}", error(*code)),
            };
            format!("write {} {outcome}", write.0)
        }
        _ => names.translate(&note.to_string()),
    };
    Entry::new(Kind::Detail, text)
}

fn transaction(seen: &TransactionObservation, names: &Names) -> Entry {
    let text = match seen {
        TransactionObservation::Resumed { offset, .. } => {
            format!("resumes at input offset {offset}")
        }
        TransactionObservation::Committing { id, input, .. } => {
            format!("commits {id:?} for input {input:?}")
        }
        TransactionObservation::Ended {
            id,
            is_committed: true,
        } => format!("{id:?} committed"),
        TransactionObservation::Ended { id, .. } => format!("{id:?} aborted"),
        TransactionObservation::Final(_) => {
            return Entry::new(Kind::Detail, "read the final state");
        }
        _ => return Entry::new(Kind::Detail, names.describe(seen)),
    };
    Entry::new(Kind::Transaction, names.translate(&text))
}

fn observation(seen: &Observation, names: &Names) -> Entry {
    if let Observation::Transaction(seen) = seen {
        return transaction(seen, names);
    }
    if let Observation::Schema(seen) = seen {
        return Entry::new(Kind::Detail, seen.describe());
    }
    let Observation::Group(_, seen) = seen else {
        return Entry::new(Kind::Detail, names.describe(seen));
    };
    let listed = |offsets: &Offsets| {
        list(offsets.iter().map(|(partition_ref, offset)| {
            format!("{}@{offset}", names.partition(partition_ref.0))
        }))
    };
    let text = match seen {
        GroupObservation::Owns { partition_refs, .. } => format!(
            "owns {}",
            list(
                partition_refs
                    .iter()
                    .map(|partition_ref| names.partition(partition_ref.0))
            )
        ),
        GroupObservation::Committed { offsets, .. } => format!("committed {}", listed(offsets)),
        GroupObservation::Fetched { offsets, .. } => {
            format!("OffsetFetch returned {}", listed(offsets))
        }
        GroupObservation::Ended { .. } => "gave up its partitions".to_owned(),
        _ => return Entry::new(Kind::Detail, names.describe(seen)),
    };
    Entry::new(Kind::Group, text)
}
