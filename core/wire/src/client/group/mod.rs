//! The group consumer: a [`Consumer`] whose partitions are assigned by the classic group protocol, or by its caller.

mod api;
mod assignor;
mod member;
mod responses;
mod sticky;

use std::collections::{BTreeMap, BTreeSet};

pub use self::api::{GroupConfig, GroupEvent};
use self::member::{Member, Mode};
use super::{
    ApiError, ClientConfig, ClientInput, ClientMachine, ClientOutput, ConsumeFault, Consumer,
    ConsumerConfig, ConsumerEvent, IsolationLevel, OffsetReset, StartAt,
};
use crate::{
    ids::{Offset, TopicPartition},
    time::{Instant, Now},
};

/// A member of a consumer group.
///
/// It commits only what the application has passed to [`store_offset`](Self::store_offset): periodically, before a rebalance and
/// when it is closed. An application that stores an offset after processing the record gets at-least-once delivery.
#[derive(Debug)]
pub struct GroupConsumer {
    consumer: Consumer,
    member: Member,
    offset_reset: OffsetReset,
    is_paused: bool,
    /// A method call left work for the next input.
    needs_pump: bool,
    now: Instant,
}

impl GroupConsumer {
    /// Creates a consumer that joins its group as soon as it is driven.
    #[must_use]
    pub fn new(client: ClientConfig, config: ConsumerConfig, group: GroupConfig) -> Self {
        let offset_reset = config.offset_reset;
        let mut consumer = Consumer::new(client.clone(), config);
        for topic in &group.topics {
            consumer.want_topic(topic);
        }
        let mut member = Member::new(client, group);
        consumer.share_driver(&mut member.coordinator.network);
        Self {
            consumer,
            member,
            offset_reset,
            is_paused: false,
            needs_pump: true,
            now: Instant::ORIGIN,
        }
    }

    /// Sets `isolation.level`. Call it before the consumer is driven.
    #[must_use]
    pub fn with_isolation_level(mut self, level: IsolationLevel) -> Self {
        self.consumer = self.consumer.with_isolation_level(level);
        self
    }

    /// Uses the `cooperative-sticky` assignor (KIP-429): a rebalance revokes only the partitions that move. Call it before the consumer
    /// is driven.
    #[must_use]
    pub fn cooperative(mut self) -> Self {
        self.member.mode = Mode::Cooperative;
        self
    }

    /// Reads these partitions without joining the group, which only holds the offsets. With an empty group id, offsets are neither
    /// fetched nor stored. Call it before the consumer is driven.
    #[must_use]
    pub fn with_assignment(mut self, partitions: BTreeSet<TopicPartition>) -> Self {
        self.member.mode = Mode::Manual(partitions);
        self.member.session_ends = Instant::NEVER;
        self
    }

    /// Continues elsewhere in a partition, and drops its undelivered records. Has no effect unless the member reads the partition.
    pub fn seek(&mut self, partition: &TopicPartition, start: StartAt) {
        if self.member.reads(partition) {
            self.consumer.discard_events(partition);
            self.consumer.assign(partition.clone(), start);
        }
    }

    /// Stops or resumes fetching a partition, until it is revoked. Records that were already fetched are still delivered.
    pub fn set_partition_paused(&mut self, partition: &TopicPartition, paused: bool) {
        self.consumer.set_paused(partition, paused);
    }

    /// Marks the records before `next` as processed. Has no effect unless the member owns the partition.
    pub fn store_offset(&mut self, partition: &TopicPartition, next: Offset) {
        // Commits name topics, so the offset of a deleted topic would apply to its successor.
        if !self.consumer.is_gone(&partition.topic) {
            self.member.store_offset(partition, next);
        }
    }

    /// Commits the stored offsets without waiting for the commit interval.
    pub const fn commit(&mut self) {
        self.member.commit_at = Instant::ORIGIN;
        self.needs_pump = true;
    }

    /// Stores offsets and commits them, even those that equal the last ones stored.
    pub fn commit_offsets(&mut self, offsets: &BTreeMap<TopicPartition, Offset>) {
        for (partition, next) in offsets {
            if let Some(stored) = self.member.owned.get_mut(partition) {
                *stored = None;
            }
            self.store_offset(partition, *next);
        }
        self.commit();
    }

    /// Gives up the partitions and rejoins, to resume at the committed offsets. [`GroupEvent::Revoked`] follows if it owns any.
    pub fn rejoin(&mut self) {
        self.needs_pump |= self.member.revoke_all();
    }

    /// Returns whether the coordinator has fenced the member, which can then commit nothing until it has rejoined.
    #[must_use]
    pub const fn is_fenced(&self) -> bool {
        self.member.fenced_by.is_some()
    }

    /// Completes a revocation: commits the stored offsets and rejoins. The group's rebalance waits for this call.
    pub fn release(&mut self) {
        self.member.release();
        self.needs_pump = true;
    }

    /// Stops or resumes [`GroupEvent::Consumer`] events. Heartbeats and commits continue, so a slow application keeps its partitions.
    pub const fn set_paused(&mut self, paused: bool) {
        self.is_paused = paused;
    }

    /// Commits the stored offsets and leaves the group. [`GroupEvent::Closed`] follows within `timeout_ms`.
    pub fn close(&mut self, now: Now, timeout_ms: u64) {
        self.now = self.now.max(now.instant);
        self.consumer.clear_assignment();
        self.member.close(self.now, timeout_ms);
        self.needs_pump = true;
    }

    /// Returns whether the member is in contact with its coordinator.
    #[must_use]
    pub fn has_coordinator(&self) -> bool {
        self.member.coordinator.is_available()
    }

    /// Returns the coordinator error after which the member is retrying.
    #[must_use]
    pub const fn last_error(&self) -> Option<&ApiError> {
        self.member.coordinator.last_error()
    }

    fn start(&mut self, partition: TopicPartition, committed: Option<Offset>) {
        let start = match (committed, self.offset_reset) {
            (Some(offset), _) => StartAt::Offset(offset),
            (None, OffsetReset::Earliest) => StartAt::Beginning,
            (None, OffsetReset::Latest) => StartAt::End,
            (None, OffsetReset::None) => {
                return self
                    .consumer
                    .stop(&partition, None, ConsumeFault::OutOfRange);
            }
        };
        self.consumer.assign(partition, start);
    }

    fn may_deliver(&self) -> bool {
        !self.is_paused && self.member.may_deliver(self.now)
    }
}

impl ClientMachine for GroupConsumer {
    type Event = GroupEvent;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.now = self.now.max(now.instant);
        self.needs_pump = false;
        self.consumer.handle(now, input.clone());
        if !self.may_deliver() {
            self.consumer.discard_fetch_errors();
        }
        self.member
            .uncommitted
            .retain(|partition, _| !self.consumer.is_gone(&partition.topic));
        self.member.handle(self.now, input);
    }

    fn poll_output(&mut self) -> Option<ClientOutput<GroupEvent>> {
        if let Some(output) = self.member.coordinator.network.poll_output() {
            return Some(output);
        }
        if let Some(event) = self.member.events.pop_front() {
            match &event {
                GroupEvent::Assigned { offsets, .. } => {
                    for (partition, committed) in offsets {
                        self.start(partition.clone(), *committed);
                    }
                }
                GroupEvent::Reassigned { added, revoked, .. } => {
                    for partition in revoked {
                        self.consumer.revoke(partition);
                    }
                    for (partition, committed) in added {
                        self.start(partition.clone(), *committed);
                    }
                }
                GroupEvent::Revoked { .. } | GroupEvent::Closed => self.consumer.clear_assignment(),
                _ => {}
            }
            return Some(ClientOutput::Event(event));
        }
        if !self.may_deliver() {
            return self.consumer.poll_network();
        }
        Some(match self.consumer.poll_output()? {
            ClientOutput::Connect { connection, to } => ClientOutput::Connect { connection, to },
            ClientOutput::Send { connection, frame } => ClientOutput::Send { connection, frame },
            ClientOutput::Close { connection } => ClientOutput::Close { connection },
            ClientOutput::Event(event) => {
                if let ConsumerEvent::Stopped {
                    partition,
                    fault: ConsumeFault::Deleted,
                    ..
                } = &event
                {
                    self.member.on_deleted(partition);
                    self.needs_pump = true;
                }
                ClientOutput::Event(GroupEvent::Consumer(event))
            }
        })
    }

    fn deadline(&self) -> Option<Instant> {
        if self.needs_pump {
            return Some(self.now);
        }
        self.member
            .deadline(self.now)
            .into_iter()
            .chain(self.consumer.deadline())
            .min()
    }
}
