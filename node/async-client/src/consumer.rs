use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use seedlog_core::{
    client::{ConsumeFault, ConsumerEvent, GroupConsumer, GroupEvent, GroupMetadata, OffsetReset},
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
};

use crate::{
    Error, Message, Result,
    record::{Offsets, list, list_offsets, next_offsets},
    runtime::Runtime,
    session::{Session, State},
    settings::Settings,
};

/// No further batch is decompressed while this much is waiting for the application.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// A member of a consumer group. It commits only on request.
///
/// Heartbeats run in the background. In a rebalance the member keeps its partitions until the next `recv`, for at most
/// `max.poll.interval.ms`, so that it can finish and commit the messages that it has received.
#[derive(Debug)]
pub struct Consumer {
    session: Session<Consuming>,
    timeout_ms: u64,
}

impl Consumer {
    pub(crate) fn new(
        runtime: &Arc<dyn Runtime>,
        settings: Settings,
        group: &str,
        topics: &[&str],
    ) -> Result<Self> {
        let mut config = settings.group;
        if group.is_empty() || topics.is_empty() {
            return Err(Error::Invalid(
                "a consumer needs a group id and at least one topic".to_owned(),
            ));
        }
        if config.heartbeat_interval_ms >= config.session_timeout_ms {
            return Err(Error::Invalid(
                "heartbeat.interval.ms must be less than session.timeout.ms".to_owned(),
            ));
        }
        config.group_id = group.to_owned();
        config.topics = topics.iter().copied().map(TopicName::new).collect();
        let state = Consuming {
            resets_to_latest: matches!(settings.consumer.offset_reset, OffsetReset::Latest),
            rewind_to: Offsets::new(),
            machine: GroupConsumer::new(settings.client, settings.consumer, config)
                .with_isolation_level(settings.isolation),
            group: group.to_owned(),
            topics: format!("{topics:?}"),
            max_poll_records: settings.max_poll_records,
            assignment: None,
            failure: None,
            is_closed: false,
        };
        Ok(Self {
            session: Session::start(runtime, state),
            timeout_ms: settings.api_timeout_ms,
        })
    }

    /// Waits for the next message. Cancelling the call loses nothing.
    pub async fn recv(&mut self) -> Result<Message> {
        Ok(self
            .session
            .wait("Consumer::recv", |state, _| state.take(1))
            .await?
            .remove(0))
    }

    /// Waits for at least one message, and returns up to `max.poll.records`. Cancelling the call loses nothing.
    pub async fn recv_batch(&mut self) -> Result<Vec<Message>> {
        self.session
            .wait("Consumer::recv_batch", |state, _| {
                state.take(state.max_poll_records)
            })
            .await
    }

    /// Marks these messages, and all earlier ones of their partitions, as processed, and waits for the acknowledgement.
    pub async fn commit<'a>(
        &mut self,
        messages: impl IntoIterator<Item = &'a Message>,
    ) -> Result<()> {
        let offsets = next_offsets(messages)?;
        for (member, offsets) in offsets {
            self.session
                .update(|state, _| state.commit(&member, offsets))?;
            self.session
                .wait_at_most("Consumer::commit", self.timeout_ms, |state, _| {
                    state.commit_result()
                })
                .await?;
        }
        Ok(())
    }

    /// Rejoins the group and resumes at the committed offsets. Call it after a transaction has aborted.
    ///
    /// Under `auto.offset.reset=latest`, if it regains a partition that has no committed offset, it commits the offset at which it
    /// had started and resumes there.
    pub fn rewind(&mut self) {
        self.session.update(|state, _| {
            if state.resets_to_latest
                && let Some(assignment) = &mut state.assignment
            {
                state.rewind_to.append(&mut assignment.reset_offsets);
            }
            state.machine.rejoin();
        });
    }

    /// Leaves the group. A consumer that is only dropped keeps its partitions until its session expires.
    pub async fn close(self) -> Result<()> {
        self.session
            .update(|state, now| state.machine.close(now, self.timeout_ms));
        self.session
            .wait("Consumer::close", |state, _| {
                state.is_closed.then_some(Ok(()))
            })
            .await
    }
}

struct Consuming {
    resets_to_latest: bool,
    /// During a rewind, where partitions without a committed offset resume.
    rewind_to: Offsets,
    machine: GroupConsumer,
    group: String,
    topics: String,
    max_poll_records: usize,
    assignment: Option<Assignment>,
    failure: Option<Error>,
    is_closed: bool,
}

struct Assignment {
    member: Arc<GroupMetadata>,
    positions: BTreeMap<TopicPartition, Option<Offset>>,
    /// The offsets that `auto.offset.reset` chose.
    reset_offsets: Offsets,
    buffer: VecDeque<Message>,
    buffer_bytes: usize,
    /// Returned once the buffer is empty.
    read_error: Option<Error>,
    /// The part of the last commit that is not acknowledged yet.
    committing: Result<Offsets>,
    is_revoked: bool,
}

impl Assignment {
    fn on_event(&mut self, event: GroupEvent, runtime: &dyn Runtime) {
        match event {
            GroupEvent::Consumer(ConsumerEvent::Batch(batch)) => {
                let (count, first) = (batch.records.len(), batch.records[0].offset);
                runtime.trace(format_args!(
                    "fetched {count} at {}@{first}",
                    batch.partition
                ));
                self.positions
                    .insert(batch.partition.clone(), Some(batch.next_offset));
                for message in Message::of_batch(batch, Some(Arc::clone(&self.member))) {
                    self.buffer_bytes += message.size();
                    self.buffer.push_back(message);
                }
            }
            GroupEvent::Consumer(ConsumerEvent::Positioned {
                partition, offset, ..
            }) => {
                runtime.trace(format_args!("auto.offset.reset chose {partition}@{offset}"));
                self.reset_offsets.insert(partition.clone(), offset);
                self.positions.insert(partition, Some(offset));
            }
            // After a deletion the member rejoins.
            GroupEvent::Consumer(ConsumerEvent::Stopped {
                partition, fault, ..
            }) if fault != ConsumeFault::Deleted => {
                self.read_error = Some(Error::Unreadable(partition, fault));
            }
            GroupEvent::Revoked { lost } => {
                runtime.trace(format_args!(
                    "partitions {}",
                    if lost { "lost" } else { "revoked" }
                ));
                self.is_revoked = true;
            }
            GroupEvent::Committed { offsets, .. } => {
                runtime.trace(format_args!("committed {}", list_offsets(&offsets)));
                if let Ok(pending) = &mut self.committing {
                    pending.retain(|partition, offset| offsets.get(partition) != Some(offset));
                }
            }
            GroupEvent::CommitFailed { offsets, error } => {
                let text = format!("commit of {} failed", list_offsets(&offsets));
                runtime.trace(format_args!("{text}: {error}"));
                if error == ErrorCode::RebalanceInProgress {
                    self.committing = Err(Error::Rebalanced);
                } else if !error.is_retriable() {
                    self.committing = Err(Error::rejected(error, text));
                }
            }
            _ => {}
        }
    }

    fn describe(&self) -> String {
        list(
            self.positions
                .iter()
                .map(|(partition, position)| match position {
                    Some(offset) => format!("{partition}@{offset}"),
                    None => partition.to_string(),
                }),
        )
    }
}

impl Consuming {
    fn take(&mut self, max: usize) -> Option<Result<Vec<Message>>> {
        if self.failure.is_some() {
            return self.failure.clone().map(Err);
        }
        if self
            .assignment
            .take_if(|assignment| assignment.is_revoked)
            .is_some()
        {
            self.machine.release();
        }
        let assignment = self.assignment.as_mut()?;
        let count = max.min(assignment.buffer.len());
        if count == 0 {
            return assignment.read_error.clone().map(Err);
        }
        let messages: Vec<Message> = assignment.buffer.drain(..count).collect();
        assignment.buffer_bytes -= messages.iter().map(Message::size).sum::<usize>();
        self.pause_if_full();
        Some(Ok(messages))
    }

    /// A second reset to the log end would skip the rewound messages. Committing their offset any earlier could overwrite a
    /// transaction's commit.
    fn finish_rewind(&mut self, committed: &BTreeMap<TopicPartition, Option<Offset>>) {
        for (partition, offset) in std::mem::take(&mut self.rewind_to) {
            if committed.get(&partition) == Some(&None) {
                self.machine.store_offset(&partition, offset);
                self.machine.rejoin();
            }
        }
    }

    fn pause_if_full(&mut self) {
        self.machine
            .set_paused(self.assignment.as_ref().is_some_and(|assignment| {
                assignment.buffer.len() >= self.max_poll_records
                    || assignment.buffer_bytes >= BUFFER_BYTES_MAX
                    || assignment.read_error.is_some()
            }));
    }

    fn commit(&mut self, member: &Arc<GroupMetadata>, offsets: Offsets) -> Result<()> {
        let assignment = self
            .assignment
            .as_mut()
            .filter(|assignment| Arc::ptr_eq(&assignment.member, member))
            .ok_or(Error::Rebalanced)?;
        self.machine.commit_offsets(&offsets);
        assignment.committing = Ok(offsets);
        Ok(())
    }

    fn commit_result(&self) -> Option<Result<()>> {
        match &self
            .assignment
            .as_ref()
            .expect("only `take` ends an assignment")
            .committing
        {
            Ok(pending) if pending.is_empty() => Some(Ok(())),
            _ if self.machine.is_fenced() => Some(Err(Error::Rebalanced)),
            Ok(_) => self.failure.clone().map(Err),
            Err(error) => Some(Err(error.clone())),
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
            } => {
                self.finish_rewind(&offsets);
                let assignment = self.assignment.insert(Assignment {
                    member: Arc::new(GroupMetadata::member(&self.group, &member_id, generation)),
                    positions: offsets,
                    reset_offsets: Offsets::new(),
                    buffer: VecDeque::new(),
                    buffer_bytes: 0,
                    read_error: None,
                    committing: Ok(Offsets::new()),
                    is_revoked: false,
                });
                runtime.trace(format_args!(
                    "assigned {} in generation {generation}",
                    assignment.describe()
                ));
            }
            GroupEvent::Failed(error) => self.failure = Some(error.into()),
            GroupEvent::Closed => self.is_closed = true,
            event => {
                if let Some(assignment) = &mut self.assignment {
                    assignment.on_event(event, runtime);
                }
            }
        }
        self.pause_if_full();
    }

    fn status(&self) -> String {
        let progress = self.assignment.as_ref().map_or_else(
            || "joining".to_owned(),
            |assignment| format!("at {}", assignment.describe()),
        );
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
