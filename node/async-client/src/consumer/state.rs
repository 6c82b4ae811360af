//! Turns the events of a [`GroupConsumer`] into results for the application, and its calls into commands.

use std::{collections::BTreeMap, sync::Arc};

use seedlog_wire::{
    client::{
        self, ConsumeFault, ConsumedBatch, GroupConsumer, GroupEvent, GroupMetadata, OffsetReset,
        StartAt,
    },
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
};

use super::{
    ConsumerEvent,
    assignment::{Assignment, Partition, Stage},
};
use crate::{
    Error, Message, Result,
    record::{NextOffset, Offsets, Ownership, list, list_offsets},
    runtime::Runtime,
    session::State,
    settings::Settings,
};

/// No further batch is decompressed while this much is waiting for the application.
const BUFFER_BYTES_MAX: usize = 1 << 20;

pub(super) struct Consuming {
    pub(super) machine: GroupConsumer,
    pub(super) max_poll_records: usize,
    pub(super) is_closed: bool,
    /// Empty without a group.
    group: String,
    topics: String,
    resets_to_latest: bool,
    /// During a rewind, where partitions without a committed offset resume.
    rewind_to: Offsets,
    assignment: Assignment,
    is_joining: bool,
    /// The group waits for the application to release partitions.
    must_release: bool,
    /// The part of the last commit that is not acknowledged yet.
    committing: Result<Offsets>,
    failure: Option<Error>,
}

impl Consuming {
    pub(super) fn new(machine: GroupConsumer, settings: &Settings) -> Self {
        let topics: Vec<&str> = settings
            .group
            .topics
            .iter()
            .map(TopicName::as_str)
            .collect();
        Self {
            machine,
            max_poll_records: settings.max_poll_records,
            is_closed: false,
            group: settings.group.group_id.clone(),
            topics: format!("{topics:?}"),
            resets_to_latest: matches!(settings.consumer.offset_reset, OffsetReset::Latest),
            rewind_to: Offsets::new(),
            assignment: Assignment::default(),
            is_joining: true,
            must_release: false,
            committing: Ok(Offsets::new()),
            failure: None,
        }
    }

    pub(super) fn first_assignment(&self) -> Option<Result<()>> {
        let failure = self.failure.clone().map(Err);
        failure.or_else(|| (!self.is_joining).then_some(Ok(())))
    }

    pub(super) fn next_message(&mut self) -> Option<Result<Message>> {
        Some(self.next_messages(1)?.map(|mut one| one.remove(0)))
    }

    pub(super) fn next_messages(&mut self, max: usize) -> Option<Result<Vec<Message>>> {
        loop {
            match self.next_event(max)? {
                Ok(ConsumerEvent::Messages(messages)) => return Some(Ok(messages)),
                Ok(_) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    }

    pub(super) fn next_event(&mut self, max: usize) -> Option<Result<ConsumerEvent>> {
        if self.failure.is_some() {
            return self.failure.clone().map(Err);
        }
        if let Some(change) = self.next_change() {
            return Some(Ok(change));
        }
        let messages = self.assignment.take(max);
        if messages.is_empty() {
            let (partition, fault) = self.assignment.fault()?;
            return Some(Err(Error::Unreadable(partition.clone(), fault)));
        }
        self.pause_if_full();
        Some(Ok(ConsumerEvent::Messages(messages)))
    }

    fn next_change(&mut self) -> Option<ConsumerEvent> {
        let assignment = &mut self.assignment;
        if !assignment.has_changes {
            return None;
        }
        if let Some(revoked) = assignment.advance(Stage::Revoked, Stage::Releasing) {
            return Some(if self.machine.is_fenced() {
                ConsumerEvent::Lost(revoked)
            } else {
                ConsumerEvent::Revoked(revoked)
            });
        }
        if std::mem::take(&mut self.must_release) {
            assignment
                .partitions
                .retain(|_, partition| partition.stage != Stage::Releasing);
            self.is_joining = assignment.partitions.is_empty();
            self.machine.release();
        }
        let assigned = assignment.advance(Stage::Assigned, Stage::Active);
        assignment.has_changes = assignment.fault().is_some();
        assigned.map(ConsumerEvent::Assigned)
    }

    pub(super) fn seek(&mut self, name: &TopicPartition, to: StartAt) -> Result<()> {
        let partition = self.assigned(name)?;
        partition.position = match to {
            StartAt::Offset(offset) => Some(offset),
            _ => None,
        };
        partition.is_seeking = partition.position.is_none();
        partition.fault = None;
        let is_paused = partition.is_paused;
        self.machine.seek(name, to);
        // The machine does not track a partition that never had a position.
        self.machine.set_partition_paused(name, is_paused);
        self.assignment.discard(name);
        self.pause_if_full();
        Ok(())
    }

    pub(super) fn set_paused(&mut self, name: &TopicPartition, is_paused: bool) -> Result<()> {
        self.assigned(name)?.is_paused = is_paused;
        self.assignment.has_changes = true;
        self.machine.set_partition_paused(name, is_paused);
        // Its messages would fill the buffer and hold up the other partitions, so they are fetched again.
        if is_paused && let Some(first) = self.assignment.discard(name) {
            self.seek(name, StartAt::Offset(first))?;
        }
        self.pause_if_full();
        Ok(())
    }

    fn assigned(&mut self, name: &TopicPartition) -> Result<&mut Partition> {
        let partition = self.assignment.partitions.get_mut(name);
        partition.ok_or_else(|| {
            Error::Invalid(format!(
                "{name} is not assigned to this consumer; Consumer::poll reports its partitions"
            ))
        })
    }

    pub(super) fn rewind(&mut self) {
        if self.resets_to_latest {
            for (name, partition) in &mut self.assignment.partitions {
                let offset = partition.reset_offset.take();
                self.rewind_to
                    .extend(offset.map(|offset| (name.clone(), offset)));
            }
        }
        self.machine.rejoin();
    }

    /// A second reset to the log end would skip the rewound messages. Committing their offset any earlier could overwrite a
    /// transaction's commit.
    fn finish_rewind(&mut self, committed: &BTreeMap<TopicPartition, Option<Offset>>) {
        for (name, offset) in std::mem::take(&mut self.rewind_to) {
            if committed.get(&name) != Some(&None) {
                continue;
            }
            if self.group.is_empty() {
                self.machine.seek(&name, StartAt::Offset(offset));
                self.rewind_to.insert(name, offset);
            } else {
                self.machine.store_offset(&name, offset);
                self.machine.rejoin();
            }
        }
    }

    fn pause_if_full(&mut self) {
        let assignment = &self.assignment;
        self.machine.set_paused(
            assignment.holds_at_least(self.max_poll_records, BUFFER_BYTES_MAX)
                || assignment.fault().is_some(),
        );
    }

    pub(super) fn commit(&mut self, next: Vec<NextOffset>) -> Result<()> {
        let mut offsets = Offsets::new();
        for (name, ownership, offset) in next {
            let partition = self.assignment.partitions.get(&name);
            let current = partition.and_then(|partition| partition.ownership.as_ref());
            if !current.is_some_and(|current| Arc::ptr_eq(current, &ownership)) {
                return Err(Error::Rebalanced);
            }
            offsets.insert(name, offset);
        }
        self.machine.commit_offsets(&offsets);
        self.committing = Ok(offsets);
        Ok(())
    }

    pub(super) fn commit_result(&self) -> Option<Result<()>> {
        match &self.committing {
            Ok(pending) if pending.is_empty() => Some(Ok(())),
            _ if self.machine.is_fenced() => Some(Err(Error::Rebalanced)),
            Ok(_) => self.failure.clone().map(Err),
            Err(error) => Some(Err(error.clone())),
        }
    }

    fn on_assigned(
        &mut self,
        (member_id, generation): (&str, i32),
        added: BTreeMap<TopicPartition, Option<Offset>>,
        runtime: &dyn Runtime,
    ) {
        self.finish_rewind(&added);
        let member = GroupMetadata::member(&self.group, member_id, generation);
        let partitions = &mut self.assignment.partitions;
        for ownership in partitions.values().flat_map(|owned| &owned.ownership) {
            ownership.renew(member.clone());
        }
        for (name, committed) in added {
            let ownership = (!self.group.is_empty()).then(|| Ownership::new(member.clone()));
            partitions.insert(name, Partition::new(ownership, committed));
        }
        (self.is_joining, self.assignment.has_changes) = (false, true);
        let partitions = self.assignment.describe();
        match generation {
            ..0 => runtime.trace(format_args!("assigned {partitions}")),
            _ => runtime.trace(format_args!(
                "assigned {partitions} in generation {generation}"
            )),
        }
    }

    fn on_batch(&mut self, batch: ConsumedBatch, runtime: &dyn Runtime) {
        let (name, first) = (&batch.partition, batch.records[0].offset);
        let Some(partition) = self.assignment.partitions.get_mut(name) else {
            return;
        };
        if partition.is_paused {
            return self.machine.seek(name, StartAt::Offset(first));
        }
        let count = batch.records.len();
        runtime.trace(format_args!("fetched {count} at {name}@{first}"));
        partition.position = Some(batch.next_offset);
        for message in Message::of_batch(batch, partition.ownership.clone()) {
            self.assignment.push(message);
        }
    }

    fn on_consumer_event(&mut self, event: client::ConsumerEvent, runtime: &dyn Runtime) {
        let partitions = &mut self.assignment.partitions;
        match event {
            client::ConsumerEvent::Batch(batch) => self.on_batch(batch, runtime),
            client::ConsumerEvent::Positioned {
                partition: name,
                offset,
                ..
            } => {
                let Some(partition) = partitions.get_mut(&name) else {
                    return;
                };
                partition.position = Some(offset);
                if std::mem::take(&mut partition.is_seeking) {
                    runtime.trace(format_args!("seek chose {name}@{offset}"));
                } else {
                    runtime.trace(format_args!("auto.offset.reset chose {name}@{offset}"));
                    partition.reset_offset = Some(offset);
                }
            }
            // After a deletion the member rejoins.
            client::ConsumerEvent::Stopped {
                partition, fault, ..
            } if fault != ConsumeFault::Deleted => {
                if let Some(partition) = partitions.get_mut(&partition) {
                    partition.fault = Some(fault);
                    self.assignment.has_changes = true;
                }
            }
            _ => {}
        }
    }

    fn on_commit_failed(&mut self, offsets: &Offsets, error: ErrorCode, runtime: &dyn Runtime) {
        let text = format!("commit of {} failed", list_offsets(offsets));
        runtime.trace(format_args!("{text}: {error}"));
        if error == ErrorCode::RebalanceInProgress {
            self.committing = Err(Error::Rebalanced);
        } else if !error.is_retriable() {
            self.committing = Err(Error::rejected(error, text));
        }
    }
}

impl State for Consuming {
    type Machine = GroupConsumer;

    fn machine(&mut self) -> &mut GroupConsumer {
        &mut self.machine
    }

    fn on_event(&mut self, event: GroupEvent, runtime: &dyn Runtime) {
        match event {
            GroupEvent::Assigned {
                member_id,
                generation,
                offsets,
            } => self.on_assigned((&member_id, generation), offsets, runtime),
            GroupEvent::Reassigned {
                member_id,
                generation,
                added,
                revoked,
            } => {
                self.on_assigned((&member_id, generation), added, runtime);
                if !revoked.is_empty() {
                    runtime.trace(format_args!("revoked {}", list(revoked.iter())));
                    self.assignment.revoke(|name| revoked.contains(name));
                    self.must_release = true;
                }
            }
            GroupEvent::Revoked { lost } => {
                let how = if lost { "lost" } else { "revoked" };
                runtime.trace(format_args!("partitions {how}"));
                self.assignment.revoke(|_| true);
                self.must_release = true;
            }
            GroupEvent::Consumer(event) => self.on_consumer_event(event, runtime),
            GroupEvent::Committed { offsets, .. } => {
                runtime.trace(format_args!("committed {}", list_offsets(&offsets)));
                if let Ok(pending) = &mut self.committing {
                    pending.retain(|partition, offset| offsets.get(partition) != Some(offset));
                }
            }
            GroupEvent::CommitFailed { offsets, error } => {
                self.on_commit_failed(&offsets, error, runtime);
            }
            GroupEvent::Failed(error) => self.failure = Some(error.into()),
            GroupEvent::Closed => self.is_closed = true,
            _ => {}
        }
        self.pause_if_full();
    }

    fn status(&self) -> String {
        let progress = if self.is_joining {
            "joining".to_owned()
        } else {
            format!("at {}", self.assignment.describe())
        };
        if self.group.is_empty() {
            return progress;
        }
        let problem = match self.machine.last_error() {
            Some(error) => format!(", last error: {error}"),
            None if !self.machine.has_coordinator() => ", coordinator unreachable".to_owned(),
            None => String::new(),
        };
        format!(
            "group {:?}, topics {}, {progress}{problem}",
            self.group, self.topics
        )
    }
}
