//! The consumer: fetches assigned partitions from their leaders and tracks their positions.
//!
//! | position | meaning | next states |
//! | --- | --- | --- |
//! | unknown | being resolved with ListOffsets | at, stopped |
//! | at an offset | fetching, one request per broker at a time | at, unknown (reset), stopped |
//! | stopped | a fatal error was reported | unknown or at, when assigned again |
//!
//! Batches are decompressed one at a time as the host polls. A partition with buffered records is not fetched, which provides
//! backpressure. Records before the position, control batches and, under `read_committed`, aborted batches are skipped. Fetch
//! sessions are not used.
//!
//! Topics are tracked by id: a deleted topic's partitions stop, and a recreated topic is not read at the old positions.

mod acquired;
mod assigned;
mod config;
mod drain;
mod event;
mod fetch;
mod isolation;
mod lookup;
mod topics;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::{
    assigned::{Assigned, Position},
    drain::Fetched,
    fetch::InFlightFetch,
    lookup::InFlightLookup,
    topics::TopicIdentity,
};
pub use self::{
    config::{ConsumerConfig, OffsetReset},
    event::{ConsumeFault, ConsumedBatch, ConsumedRecord, ConsumerEvent, FetchSummary, StartAt},
    isolation::IsolationLevel,
};
use super::{
    ClientConfig, ClientInput, ClientMachine, ClientOutput, Cluster,
    network::{Network, Peer, Reply},
};
use crate::{
    ids::{NodeId, Offset, TopicName, TopicPartition},
    protocol::{
        ErrorCode,
        messages::{FetchRequestData, ListOffsetsRequestData},
    },
    time::{Instant, Now},
};

/// The context of an in-flight request.
#[derive(Debug)]
enum InFlightRequest {
    Fetch(Vec<InFlightFetch>),
    Offsets(Vec<InFlightLookup>),
}

/// A consumer of manually assigned partitions.
#[derive(Debug)]
pub struct Consumer {
    config: ConsumerConfig,
    isolation: IsolationLevel,
    network: Network<InFlightRequest>,
    assigned: BTreeMap<TopicPartition, Assigned>,
    /// The identity of each topic when it was first seen.
    found: BTreeMap<TopicName, TopicIdentity>,
    /// Brokers with a fetch in flight.
    fetching: BTreeSet<NodeId>,
    fetched: VecDeque<Fetched>,
    events: VecDeque<ConsumerEvent>,
    next_generation: u64,
    next_served: u64,
    needs_pump: bool,
    now: Instant,
}

impl Consumer {
    /// Creates a consumer without partitions.
    #[must_use]
    pub fn new(client: ClientConfig, config: ConsumerConfig) -> Self {
        Self {
            config,
            isolation: IsolationLevel::default(),
            network: Network::new(client),
            assigned: BTreeMap::new(),
            found: BTreeMap::new(),
            fetching: BTreeSet::new(),
            fetched: VecDeque::new(),
            events: VecDeque::new(),
            next_generation: 0,
            next_served: 0,
            needs_pump: false,
            now: Instant::ORIGIN,
        }
    }

    /// Sets `isolation.level`. Call it before the consumer is driven.
    #[must_use]
    pub const fn with_isolation_level(mut self, level: IsolationLevel) -> Self {
        self.isolation = level;
        self
    }

    /// Assigns a partition, or seeks in one that is already assigned.
    pub fn assign(&mut self, partition: TopicPartition, start: StartAt) {
        let position = match start {
            StartAt::Offset(offset) => Position::At(offset),
            other => Position::Unknown(other),
        };
        self.next_generation += 1;
        self.network.refresh.want(&partition.topic);
        let paused = self.assigned.get(&partition).is_some_and(|old| old.paused);
        let assigned = Assigned {
            paused,
            ..Assigned::new(position, self.next_generation)
        };
        self.assigned.insert(partition, assigned);
        self.needs_pump = true;
    }

    /// Tracks a topic's metadata before any of its partitions is assigned; see [`cluster`](Self::cluster).
    pub(crate) fn want_topic(&mut self, topic: &TopicName) {
        self.network.refresh.want(topic);
        self.needs_pump = true;
    }

    /// Removes a partition from the assignment.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.assigned.remove(partition);
        let topic = &partition.topic;
        if !self.assigned.keys().any(|other| other.topic == *topic) {
            self.network.refresh.forget(topic);
            self.network.cluster.topics.remove(topic);
            self.found.remove(topic);
        }
    }

    /// Pauses or resumes fetching a partition. Buffered records are still delivered.
    pub fn set_paused(&mut self, partition: &TopicPartition, paused: bool) {
        if let Some(assigned) = self.assigned.get_mut(partition) {
            assigned.paused = paused;
            self.needs_pump = true;
        }
    }

    /// Returns the offset that is read next, once it is known.
    #[must_use]
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        match self.assigned.get(partition)?.position {
            Position::At(offset) => Some(offset),
            Position::Unknown(_) | Position::Stopped => None,
        }
    }

    /// Returns the cached cluster metadata.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.network.cluster
    }

    /// Lets `other` run on the same driver.
    pub(super) const fn share_driver<T>(&mut self, other: &mut Network<T>) {
        self.network.interleave(other);
    }

    /// Drops all partitions with their undelivered records and events. Metadata is kept for the next assignment.
    pub(super) fn clear_assignment(&mut self) {
        self.assigned.clear();
        self.fetched.clear();
        self.events.clear();
    }

    /// Drops one partition with its undelivered records and events. Metadata is kept.
    pub(super) fn revoke(&mut self, partition: &TopicPartition) {
        self.assigned.remove(partition);
        self.discard_events(partition);
    }

    pub(super) fn discard_events(&mut self, partition: &TopicPartition) {
        self.events.retain(|event| event.partition() != partition);
    }

    /// Drops the events of failed fetches, which would pile up while no events are taken.
    pub(super) fn discard_fetch_errors(&mut self) {
        self.events.retain(
            |event| !matches!(event, ConsumerEvent::Fetched(response) if response.error.is_error()),
        );
    }

    /// Returns the next output that is not an event.
    pub(super) fn poll_network<E>(&mut self) -> Option<ClientOutput<E>> {
        self.network.poll_output()
    }

    fn pump(&mut self) {
        self.needs_pump = false;
        self.watch_topics(self.now);
        self.look_up(self.now);
        self.fetch(self.now);
        self.network.pump(self.now);
    }

    fn take_replies(&mut self) {
        while let Some(reply) = self.network.poll_reply() {
            match reply {
                Reply::Response {
                    peer,
                    tag,
                    version,
                    frame,
                } => self.on_response(peer, tag, version, &frame),
                Reply::Lost { tag, .. } => self.on_lost(tag),
            }
        }
    }

    fn on_response(
        &mut self,
        peer: Peer,
        tag: InFlightRequest,
        version: i16,
        frame: &bytes::Bytes,
    ) {
        let now = self.now;
        match tag {
            InFlightRequest::Fetch(requested) => {
                let response = self
                    .network
                    .decode::<FetchRequestData>(now, peer, version, frame);
                if let Peer::Broker(id) = peer {
                    self.fetching.remove(&id);
                }
                match response {
                    Some(response) => self.on_fetched(requested, version, response),
                    None => self.on_lost(InFlightRequest::Fetch(requested)),
                }
            }
            InFlightRequest::Offsets(requested) => {
                let response = self
                    .network
                    .decode::<ListOffsetsRequestData>(now, peer, version, frame);
                match response {
                    Some(response) => self.on_offsets(requested, response),
                    None => self.on_lost(InFlightRequest::Offsets(requested)),
                }
            }
        }
    }

    fn on_lost(&mut self, request: InFlightRequest) {
        self.network.refresh.request();
        match request {
            InFlightRequest::Fetch(requested) => {
                for one in requested {
                    self.fetching.remove(&one.leader);
                    self.try_later(&one.partition, one.generation);
                }
            }
            InFlightRequest::Offsets(requested) => {
                for one in requested {
                    self.try_later(&one.partition, one.generation);
                }
            }
        }
    }

    /// Returns the state of a response's partition, unless its position changed after the request.
    fn complete_request(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
    ) -> Option<&mut Assigned> {
        let assigned = self.assigned.get_mut(partition)?;
        let current = assigned.generation == generation;
        if current {
            assigned.in_flight = false;
        }
        current.then_some(assigned)
    }

    /// Schedules a retry after a backoff.
    fn try_later(&mut self, partition: &TopicPartition, generation: u64) {
        let backoff = self.network.retry_backoff();
        let wait = backoff.wait_ms(self.failures(partition), &mut self.network.rng);
        let now = self.now;
        if let Some(assigned) = self.complete_request(partition, generation) {
            assigned.failures = assigned.failures.saturating_add(1);
            assigned.not_before = now.plus_millis(wait);
        }
    }

    fn failures(&self, partition: &TopicPartition) -> u32 {
        let assigned = self.assigned.get(partition);
        assigned.map_or(1, |assigned| assigned.failures.saturating_add(1))
    }

    pub(super) fn stop(
        &mut self,
        partition: &TopicPartition,
        offset: Option<Offset>,
        fault: ConsumeFault,
    ) {
        if let Some(assigned) = self.assigned.get_mut(partition) {
            assigned.position = Position::Stopped;
        }
        self.events.push_back(ConsumerEvent::Stopped {
            partition: partition.clone(),
            offset,
            fault,
        });
    }

    fn on_error(
        &mut self,
        partition: &TopicPartition,
        generation: u64,
        offset: Option<Offset>,
        error: ErrorCode,
    ) {
        if error.is_retriable() {
            self.network.refresh.request();
            self.try_later(partition, generation);
        } else {
            self.stop(partition, offset, ConsumeFault::Rejected(error));
        }
    }
}

impl ClientMachine for Consumer {
    type Event = ConsumerEvent;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.now = self.now.max(now.instant);
        self.network.handle(self.now, input);
        self.take_replies();
        self.pump();
        self.take_replies();
    }

    fn poll_output(&mut self) -> Option<ClientOutput<ConsumerEvent>> {
        loop {
            if let Some(output) = self.network.poll_output() {
                return Some(output);
            }
            if let Some(event) = self.events.pop_front() {
                return Some(ClientOutput::Event(event));
            }
            if !self.drain() {
                return None;
            }
            // A full pump: a partition may have lost its leader while its records were buffered.
            if self.fetched.is_empty() {
                self.pump();
                self.take_replies();
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        if self.needs_pump {
            return Some(self.now);
        }
        let assigned = self.assigned.values().filter(|one| !one.in_flight);
        assigned
            .map(|one| one.not_before)
            .filter(|at| *at > self.now)
            .chain(self.network.deadline(self.now))
            .min()
    }
}
