//! The producer: partitions and batches records, sends them to leaders, retries, and reports each outcome.
//!
//! | a batch ended with | report |
//! | --- | --- |
//! | a successful response | [`Outcome::Delivered`] |
//! | an error, and every attempt was rejected before the append | [`Outcome::Failed`] |
//! | an error or a timeout, and some attempt was lost or may have been appended | [`Outcome::Unknown`] |
//! | `acks=0` | [`Outcome::Unacknowledged`] |
//!
//! Retries may duplicate a batch unless the producer is [idempotent](Producer::idempotent).

mod config;
mod dispatch;
mod idempotence;
mod partitioner;
mod queue;
mod record;
mod responses;
mod scope;
mod sequencer;

use std::collections::{BTreeMap, VecDeque};

pub(crate) use self::partitioner::partition_for_key;
pub use self::{
    config::{Acks, ProducerConfig},
    idempotence::{Idempotence, IdempotenceError},
    record::{DeliveryReport, Failure, Header, Outcome, ProduceRecord, SendError, Sent},
};
use self::{
    idempotence::{IdempotentState, sequencer},
    partitioner::Sticky,
    queue::{Added, Queue, Sealed},
    scope::Scope,
};
use super::{
    ClientConfig, ClientInput, ClientMachine, ClientOutput, Cluster,
    network::{Loss, Network, Peer, Reply},
};
use crate::{
    ids::{TopicName, TopicPartition, Uuid},
    planted::PlantedSet,
    protocol::{
        ErrorCode,
        messages::{InitProducerIdRequestData, ProduceRequestData},
    },
    time::{Instant, Now, Timestamp},
};

/// A request in flight.
#[derive(Debug)]
enum Request {
    Produce(Vec<InFlightBatch>),
    InitProducerId(Peer),
}

/// One batch of an in-flight Produce request.
#[derive(Debug)]
struct InFlightBatch {
    partition: TopicPartition,
    topic_id: Uuid,
    first: u64,
}

/// A record that waits for its topic's metadata.
#[derive(Debug)]
struct UnpartitionedRecord {
    record: ProduceRecord,
    timestamp: Timestamp,
    since: Instant,
}

/// A sans-IO Kafka producer.
#[derive(Debug)]
pub struct Producer {
    config: ProducerConfig,
    network: Network<Request>,
    idempotent: Option<IdempotentState>,
    scope: Option<Scope>,
    planted: PlantedSet,
    undecided: BTreeMap<TopicName, VecDeque<UnpartitionedRecord>>,
    sticky: BTreeMap<TopicName, Sticky>,
    queues: BTreeMap<TopicPartition, Queue>,
    /// Numbers records when their batch is sealed. It outlives the queues, so that a late response for an abandoned batch never
    /// matches a newer one.
    next_record: u64,
    reports: VecDeque<DeliveryReport>,
    memory: usize,
    /// Records without a report.
    records: u64,
    flushing: bool,
    /// The buffer filled up: batches skip `linger.ms` until some memory is free.
    buffer_exhausted: bool,
    /// Work is pending before the next deadline.
    needs_pump: bool,
    turn: usize,
    now: Instant,
}

impl Producer {
    /// Creates a non-idempotent producer.
    #[must_use]
    pub fn new(client: ClientConfig, config: ProducerConfig) -> Self {
        Self {
            config,
            network: Network::new(client),
            idempotent: None,
            scope: None,
            planted: PlantedSet::NONE,
            undecided: BTreeMap::new(),
            sticky: BTreeMap::new(),
            queues: BTreeMap::new(),
            next_record: 0,
            reports: VecDeque::new(),
            memory: 0,
            records: 0,
            flushing: false,
            buffer_exhausted: false,
            needs_pump: false,
            turn: 0,
            now: Instant::ORIGIN,
        }
    }

    /// Queues a record, to be sent no later than the deadline. Its delivery report carries its token.
    ///
    /// # Errors
    ///
    /// Returns a [`SendError`] if the record is rejected; no report follows then.
    pub fn send(&mut self, now: Now, record: ProduceRecord) -> Result<(), SendError> {
        let result = self.enqueue(now, record);
        // The deadline omits timers up to `self.now`, so that may advance only if a pump follows.
        if self.needs_pump {
            self.now = self.now.max(now.instant);
        }
        result
    }

    fn enqueue(&mut self, now: Now, record: ProduceRecord) -> Result<(), SendError> {
        let (size, memory) = (record.size_max(), memory_of(&record));
        let max = self.config.max_request_size;
        let timestamp = record
            .timestamp
            .unwrap_or_else(|| now.wall.max(Timestamp::from_millis(0)));
        if timestamp < Timestamp::NONE {
            return Err(SendError::NegativeTimestamp { timestamp });
        }
        if let Some(partition) = record.partition.filter(|at| *at < 0) {
            return Err(SendError::NegativePartition { partition });
        }
        if size.saturating_add(crate::batch::HEADER_SIZE) > max {
            return Err(SendError::TooLarge { size, max });
        }
        if self.memory > 0 && self.memory.saturating_add(memory) > self.config.buffer_memory {
            self.buffer_exhausted = true;
            self.needs_pump = true;
            let record = Box::new(record);
            return Err(SendError::BufferFull { record });
        }
        self.memory = self.memory.saturating_add(memory);
        self.records += 1;
        let undecided = UnpartitionedRecord {
            record,
            timestamp,
            since: now.instant,
        };
        let topic = undecided.record.topic.clone();
        // This cannot overtake waiting records: they are partitioned as soon as metadata arrives.
        match self.decide(&undecided.record) {
            Ok(partition) => self.add(partition, &undecided),
            Err(_) => {
                self.network.refresh.want(&topic);
                self.needs_pump = true;
                self.undecided
                    .entry(topic)
                    .or_default()
                    .push_back(undecided);
            }
        }
        self.needs_pump |= self.flushing || self.config.linger_ms == 0;
        Ok(())
    }

    /// Sends all queued records without lingering, including those queued during the flush.
    pub fn flush(&mut self) {
        self.flushing = true;
        self.needs_pump = true;
    }

    /// Returns the number of records whose report has not been polled yet.
    #[must_use]
    pub fn outstanding(&self) -> u64 {
        let reported = self.reports.iter().map(|report| report.records.len());
        let reported = u64::try_from(reported.sum::<usize>()).unwrap_or(u64::MAX);
        self.records.saturating_add(reported)
    }

    /// Returns the cached cluster metadata.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.network.cluster
    }

    /// Enables planted bugs; the set is always empty in a release.
    pub const fn plant(&mut self, planted: PlantedSet) {
        self.planted = planted;
    }

    fn take_replies(&mut self) {
        while let Some(reply) = self.network.poll_reply() {
            match reply {
                Reply::Response {
                    peer,
                    tag: Request::Produce(batches),
                    version,
                    frame,
                } => {
                    match self
                        .network
                        .decode::<ProduceRequestData>(self.now, peer, version, &frame)
                    {
                        Some(response) => self.on_response(batches, version, response),
                        None => self.on_lost(batches, Loss::Malformed),
                    }
                }
                Reply::Lost {
                    tag: Request::Produce(batches),
                    loss,
                } => self.on_lost(batches, loss),
                Reply::Response {
                    peer,
                    tag: Request::InitProducerId(sent_to),
                    version,
                    frame,
                } => {
                    let response = self
                        .network
                        .decode::<InitProducerIdRequestData>(self.now, peer, version, &frame);
                    self.on_producer_id(sent_to, idempotence::producer_id(response));
                }
                Reply::Lost {
                    tag: Request::InitProducerId(sent_to),
                    ..
                } => {
                    self.on_producer_id(sent_to, Err(ErrorCode::NetworkException));
                }
            }
        }
    }

    fn pump(&mut self) {
        let now = self.now;
        self.needs_pump = false;
        self.expire(now);
        self.decide_waiting();
        self.dispatch(now);
        self.network.pump(now);
        if self.records == 0 {
            self.flushing = false;
        }
    }

    /// Chooses a record's partition; fails without metadata for its topic.
    fn decide(&mut self, record: &ProduceRecord) -> Result<TopicPartition, ErrorCode> {
        let topic = self.network.cluster.topic(&record.topic);
        let topic = topic.ok_or(ErrorCode::LeaderNotAvailable)?;
        if topic.error.is_error() {
            return Err(topic.error);
        }
        let named = record.partition;
        let partition = match (named, &record.key) {
            (Some(partition), _) => Some(partition).filter(|at| topic.partitions.contains_key(at)),
            (None, Some(key)) => {
                let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
                i32::try_from(partition_for_key(key, count)).ok()
            }
            (None, None) => {
                let all = topic.partitions.iter();
                let led = all.clone().filter(|(_, known)| known.leader.is_some());
                let mut open: Vec<i32> = led.map(|(at, _)| *at).collect();
                if open.is_empty() {
                    open = all.map(|(at, _)| *at).collect();
                }
                let sticky = self.sticky.entry(record.topic.clone()).or_default();
                let size = record.size_max();
                sticky.choose(&open, size, self.config.batch_size, &mut self.network.rng)
            }
        };
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(TopicPartition {
            topic: record.topic.clone(),
            partition,
        })
    }

    fn decide_waiting(&mut self) {
        let topics: Vec<TopicName> = self.undecided.keys().cloned().collect();
        for topic in topics {
            let known = self.network.cluster.topic(&topic).map(|known| known.error);
            if known.is_none_or(ErrorCode::is_retriable) {
                self.network.refresh.request();
                continue;
            }
            let mut stays = VecDeque::new();
            for undecided in self.undecided.remove(&topic).unwrap_or_default() {
                match self.decide(&undecided.record) {
                    Ok(partition) => self.add(partition, &undecided),
                    Err(error) if is_final_for_topic(error) => {
                        self.give_up(&undecided, Failure::NoSuchPartition(error));
                    }
                    Err(_) => stays.push_back(undecided),
                }
            }
            // An explicitly requested partition may still be created.
            if !stays.is_empty() {
                self.network.refresh.request();
                self.undecided.insert(topic, stays);
            }
        }
    }

    fn add(&mut self, partition: TopicPartition, new: &UnpartitionedRecord) {
        let settings = (
            self.config.batch_size,
            self.config.compression,
            self.scope.is_some(),
        );
        let queue = self.queues.entry(partition.clone()).or_default();
        let mut added = queue.add(&new.record, new.timestamp, new.since, settings);
        if added == Added::Full {
            self.seal(&partition);
            let queue = self.queues.entry(partition.clone()).or_default();
            added = queue.add(&new.record, new.timestamp, new.since, settings);
        }
        if added != Added::Yes {
            self.give_up(new, Failure::Unencodable);
        }
    }

    /// Closes the batch that is being filled.
    fn seal(&mut self, partition: &TopicPartition) {
        let Some(queue) = self.queues.get_mut(partition) else {
            return;
        };
        self.needs_pump = true;
        if let Err((_, records, memory)) = queue.seal(&mut self.next_record) {
            self.release(records.len(), memory);
            self.reports.push_back(DeliveryReport {
                partition: Some(partition.clone()),
                records,
                outcome: Outcome::Failed(Failure::Unencodable),
                transmissions: 0,
                rejections: 0,
                message: None,
            });
        }
    }

    /// Fails a record that was never batched.
    fn give_up(&mut self, undecided: &UnpartitionedRecord, failure: Failure) {
        let record = &undecided.record;
        self.release(1, memory_of(record));
        let topic = &record.topic;
        self.reports.push_back(DeliveryReport {
            partition: record.partition.map(|partition| TopicPartition {
                topic: topic.clone(),
                partition,
            }),
            records: vec![Sent {
                token: record.token,
                timestamp: undecided.timestamp,
            }],
            outcome: Outcome::Failed(failure),
            transmissions: 0,
            rejections: 0,
            message: None,
        });
    }

    fn report(&mut self, partition: TopicPartition, batch: Sealed, outcome: Outcome) {
        if let Some(sequencer) = sequencer(&mut self.idempotent, &partition)
            && let Some(stamp) = batch.stamp
        {
            match outcome {
                Outcome::Delivered { .. } => sequencer.on_delivered(self.now, stamp),
                _ => sequencer.on_abandoned(),
            }
        }
        self.release(batch.records.len(), batch.memory);
        self.reports.push_back(DeliveryReport {
            partition: Some(partition),
            records: batch.records,
            outcome,
            transmissions: batch.transmissions,
            rejections: batch.rejections,
            message: batch.last_message,
        });
    }

    fn release(&mut self, records: usize, memory: usize) {
        let records = u64::try_from(records).unwrap_or(u64::MAX);
        self.records = self.records.saturating_sub(records);
        self.memory = self.memory.saturating_sub(memory);
        self.buffer_exhausted = false;
    }
}

impl ClientMachine for Producer {
    type Event = DeliveryReport;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.now = self.now.max(now.instant);
        self.network.handle(self.now, input);
        self.take_replies();
        self.pump();
        self.take_replies();
    }

    fn poll_output(&mut self) -> Option<ClientOutput<DeliveryReport>> {
        self.network
            .poll_output()
            .or_else(|| self.reports.pop_front().map(ClientOutput::Event))
    }

    fn deadline(&self) -> Option<Instant> {
        if self.needs_pump {
            return Some(self.now);
        }
        let (linger, timeout) = (self.config.linger_ms, self.config.delivery_timeout_ms);
        let block = self.config.max_block_ms.min(timeout);
        let queues = self.queues.values();
        let undecided = self.undecided.values().filter_map(VecDeque::front);
        queues
            .filter_map(|queue| queue.wakes(self.now, linger, timeout))
            .chain(undecided.map(|first| first.since.plus_millis(block)))
            .chain(
                self.idempotent
                    .as_ref()
                    .and_then(|state| state.deadline(self.now)),
            )
            .chain(self.network.deadline(self.now))
            .min()
    }
}

/// Returns a record's charge against `buffer.memory`. While it waits for metadata, a small record takes several times its size.
fn memory_of(record: &ProduceRecord) -> usize {
    let headers = record.headers.len().saturating_mul(size_of::<Header>());
    let fixed = size_of::<UnpartitionedRecord>().saturating_add(headers);
    record.size_max().saturating_add(fixed)
}

/// Returns whether a topic's metadata error is non-retriable.
fn is_final_for_topic(error: ErrorCode) -> bool {
    error.is_error() && !error.is_retriable()
}
