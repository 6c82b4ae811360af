//! The async consumer: receiving, committing, seeking and rebalance events.

mod assignment;
mod state;

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures_core::Stream;
use seedlog_wire::{
    client::{GroupConsumer, StartAt},
    ids::{TopicName, TopicPartition},
};

use self::state::Consuming;
use crate::{
    Error, Message, Result,
    record::next_offsets,
    runtime::{Runtime, Timeout},
    session::Session,
    settings::Settings,
};

/// The result of [`Consumer::poll`]. No list is empty.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// Up to `max.poll.records` messages.
    Messages(Vec<Message>),
    /// These partitions are new, and none of their messages has been returned yet. Load their state, or seek.
    Assigned(Vec<TopicPartition>),
    /// These partitions are released at the next call that receives. Commit what is processed, and drop their state.
    Revoked(Vec<TopicPartition>),
    /// Other members may own these partitions already, and commits fail. Drop their state.
    Lost(Vec<TopicPartition>),
}

/// A member of a consumer group, or a reader of fixed partitions. It commits only on request.
///
/// Heartbeats run in the background. In a rebalance the member keeps its partitions until the next `recv`, for at most
/// `max.poll.interval.ms`, so that it can finish and commit the messages that it has received.
///
/// As a [`Stream`] it yields the results of [`recv`](Self::recv), and never ends.
#[derive(Debug)]
pub struct Consumer {
    session: Session<Consuming>,
    timeout_ms: u64,
}

impl Consumer {
    pub(crate) fn subscribe(
        runtime: &Arc<dyn Runtime>,
        mut settings: Settings,
        group: &str,
        topics: &[&str],
    ) -> Result<Self> {
        let config = &mut settings.group;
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
        let mut machine = machine(&settings);
        if settings.is_cooperative {
            machine = machine.cooperative();
        }
        let config = &settings.group;
        let timeouts = vec![
            Timeout::lease("session.timeout.ms", config.session_timeout_ms),
            Timeout::lease("max.poll.interval.ms", config.rebalance_timeout_ms),
        ];
        Ok(Self::start(runtime, &settings, machine, timeouts))
    }

    pub(crate) async fn assign(
        runtime: &Arc<dyn Runtime>,
        mut settings: Settings,
        group: Option<&str>,
        partitions: &[(&str, i32)],
    ) -> Result<Self> {
        if partitions.is_empty() || group == Some("") {
            return Err(Error::Invalid(
                "a consumer needs at least one partition, and its group id cannot be empty"
                    .to_owned(),
            ));
        }
        if let Some((topic, index)) = partitions.iter().find(|(_, index)| *index < 0) {
            return Err(Error::Invalid(format!(
                "invalid partition {index} of topic {topic:?}"
            )));
        }
        settings.group.group_id = group.unwrap_or_default().to_owned();
        settings.group.topics = partitions
            .iter()
            .map(|(topic, _)| TopicName::new(topic))
            .collect();
        let partitions = partitions
            .iter()
            .map(|(topic, index)| topic_partition(topic, *index));
        let machine = machine(&settings).with_assignment(partitions.collect());
        let consumer = Self::start(runtime, &settings, machine, Vec::new());
        consumer
            .session
            .wait_at_most("Client::assign", consumer.timeout_ms, |state, _| {
                state.first_assignment()
            })
            .await?;
        Ok(consumer)
    }

    fn start(
        runtime: &Arc<dyn Runtime>,
        settings: &Settings,
        machine: GroupConsumer,
        mut timeouts: Vec<Timeout>,
    ) -> Self {
        timeouts.extend(settings.api_timeouts());
        Self {
            session: Session::start(runtime, Consuming::new(machine, settings), timeouts),
            timeout_ms: settings.api_timeout_ms,
        }
    }

    /// Waits for the next message, and skips changes of the assignment. Cancelling the call loses nothing.
    pub async fn recv(&mut self) -> Result<Message> {
        self.session
            .wait("Consumer::recv", |state, _| state.next_message())
            .await
    }

    /// Waits for at least one message, and returns up to `max.poll.records`. Cancelling the call loses nothing.
    pub async fn recv_batch(&mut self) -> Result<Vec<Message>> {
        self.session
            .wait("Consumer::recv_batch", |state, _| {
                state.next_messages(state.max_poll_records)
            })
            .await
    }

    /// Waits for messages or for a change of the assignment. Cancelling the call loses nothing.
    pub async fn poll(&mut self) -> Result<ConsumerEvent> {
        self.session
            .wait("Consumer::poll", |state, _| {
                state.next_event(state.max_poll_records)
            })
            .await
    }

    /// Marks these messages, and all earlier ones of their partitions, as processed, and waits for the acknowledgement.
    pub async fn commit<'a>(
        &mut self,
        messages: impl IntoIterator<Item = &'a Message>,
    ) -> Result<()> {
        let offsets = next_offsets(messages)?;
        if offsets.is_empty() {
            return Ok(());
        }
        self.session.update(|state, _| state.commit(offsets))?;
        self.session
            .wait_at_most("Consumer::commit", self.timeout_ms, |state, _| {
                state.commit_result()
            })
            .await
    }

    /// Continues elsewhere in an assigned partition. It does not commit.
    pub fn seek(&mut self, topic: &str, partition: i32, to: StartAt) -> Result<()> {
        if matches!(to, StartAt::Offset(..0))
            || matches!(to, StartAt::Timestamp(at) if at.as_millis() < 0)
        {
            return Err(Error::Invalid(
                "cannot seek to a negative offset or timestamp".to_owned(),
            ));
        }
        let partition = topic_partition(topic, partition);
        self.session.update(|state, _| state.seek(&partition, to))
    }

    /// Returns no messages of an assigned partition until [`resume`](Self::resume), or until it is revoked.
    pub fn pause(&mut self, topic: &str, partition: i32) -> Result<()> {
        let partition = topic_partition(topic, partition);
        self.session
            .update(|state, _| state.set_paused(&partition, true))
    }

    /// Continues a paused partition after the last message that was returned.
    pub fn resume(&mut self, topic: &str, partition: i32) -> Result<()> {
        let partition = topic_partition(topic, partition);
        self.session
            .update(|state, _| state.set_paused(&partition, false))
    }

    /// Gives up all partitions, rejoins the group and resumes at the committed offsets. Call it after a transaction has aborted.
    ///
    /// Under `auto.offset.reset=latest`, if it regains a partition that has no committed offset, it commits the offset at which it
    /// had started and resumes there.
    pub fn rewind(&mut self) {
        self.session.update(|state, _| state.rewind());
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

impl Stream for Consumer {
    type Item = Result<Message>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.session
            .poll_wait(context, "Consumer::poll_next", |state, _| {
                state.next_message()
            })
            .map(Some)
    }
}

fn machine(settings: &Settings) -> GroupConsumer {
    GroupConsumer::new(
        settings.client.clone(),
        settings.consumer.clone(),
        settings.group.clone(),
    )
    .with_isolation_level(settings.isolation)
}

fn topic_partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicName::new(topic),
        partition,
    }
}
