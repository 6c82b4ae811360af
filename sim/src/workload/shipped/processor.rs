//! A read-process-write loop of the shipped group consumer and transactional producer.

use std::ops::Range;

use bytes::Bytes;
use seedlog_core::{
    client::{
        Address, ClientMachine, ConsumedRecord, ConsumerConfig, ConsumerEvent, GroupConfig,
        GroupConsumer, GroupEvent, GroupMetadata, IsolationLevel, OffsetReset, ProduceRecord,
        ProducerConfig, TransactionConfig, TransactionEvent, TransactionalProducer,
    },
    ids::TopicName,
    time::{Instant, Now},
};

use super::Sockets;
use crate::{
    application::{Application, Observation},
    batch::ValueId,
    client::{Client, ClientInput, ClientOutput},
    group::{HEARTBEAT_INTERVAL_MS, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS},
    history::PartitionRef,
    random::Stream,
    time::SimTime,
    transaction::{INPUT_TOPIC, LoopPlan, Read, TIMEOUT_MS, TransactionId, TransactionObservation},
};

#[derive(Debug)]
pub(crate) struct ShippedProcessor {
    plan: LoopPlan,
    instance: usize,
    consumer_sockets: Sockets,
    producer_sockets: Sockets,
    process: Option<Process>,
    id: TransactionId,
    /// When the next transaction begins, the open one ends, or the process restarts. `None` once the run winds down.
    act_at: Option<Instant>,
    stream: Stream,
    observations: Vec<Observation>,
}

#[derive(Debug)]
struct Process {
    consumer: GroupConsumer,
    producer: TransactionalProducer,
    /// The membership, while it owns the input.
    owner: Option<GroupMetadata>,
    is_revoked: bool,
    /// The input that is read and not yet committed.
    input: Range<i64>,
    /// The end of the current transaction's input.
    input_end: Option<i64>,
    offset_sent: SimTime,
    /// The writes of the open transaction.
    writes: Vec<(PartitionRef, ValueId)>,
}

impl ShippedProcessor {
    pub(crate) fn new(
        plan: LoopPlan,
        instance: usize,
        id: TransactionId,
        brokers: Vec<Address>,
        stream: Stream,
    ) -> Self {
        Self {
            plan,
            instance,
            consumer_sockets: Sockets::new(brokers.clone()),
            producer_sockets: Sockets {
                last_link: 1 << 24,
                ..Sockets::new(brokers)
            },
            process: None,
            id,
            act_at: Some(Instant::ORIGIN),
            stream,
            observations: Vec::new(),
        }
    }

    fn start(&mut self) -> Process {
        let client = self.consumer_sockets.config(self.stream.word());
        let mut group = GroupConfig::new(&self.plan.group, [TopicName::new(INPUT_TOPIC)]);
        group.session_timeout_ms = SESSION_TIMEOUT_MS.into();
        group.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS.into();
        group.heartbeat_interval_ms = HEARTBEAT_INTERVAL_MS.into();
        let consumer = ConsumerConfig {
            offset_reset: OffsetReset::Earliest,
            ..ConsumerConfig::default()
        };
        let producer = ProducerConfig {
            delivery_timeout_ms: self.stream.magnitude(1_000..=10_000),
            ..ProducerConfig::default()
        };
        let mut config = TransactionConfig::new(&self.plan.ids[self.instance]);
        config.transaction_timeout_ms = TIMEOUT_MS.into();
        config.allow_v2 = self.stream.one_in(2);
        Process {
            consumer: GroupConsumer::new(client.clone(), consumer, group)
                .with_isolation_level(IsolationLevel::ReadCommitted),
            producer: TransactionalProducer::new(client, producer, config)
                .expect("the default is acks=all"),
            owner: None,
            is_revoked: false,
            input: 0..0,
            input_end: None,
            offset_sent: SimTime::START,
            writes: Vec::new(),
        }
    }

    fn observe(&mut self, observation: TransactionObservation) {
        self.observations
            .push(Observation::Transaction(observation));
    }

    /// Returns `None` if the process exits.
    fn step(&mut self, mut process: Process, now: Now, input: ClientInput) -> Option<Process> {
        self.consumer_sockets
            .feed(&mut process.consumer, now, input.clone());
        self.producer_sockets
            .feed(&mut process.producer, now, input);
        while let Some(event) = self.consumer_sockets.next_event(&mut process.consumer) {
            self.on_consumer_event(&mut process, event)?;
        }
        while let Some(event) = self.producer_sockets.next_event(&mut process.producer) {
            let is_committed = match event {
                TransactionEvent::Committed => true,
                TransactionEvent::Aborted(_) => false,
                TransactionEvent::Failed(_) => return None,
                _ => continue,
            };
            self.observe(TransactionObservation::Ended {
                id: self.id,
                is_committed,
            });
            if let Some(end) = process.input_end.take().filter(|_| is_committed) {
                process.input.start = end;
                self.observations
                    .push(Observation::Activity("shipped-txn-commit"));
            }
        }
        if process.is_revoked && process.input_end.is_none() {
            (process.is_revoked, process.owner) = (false, None);
            process.consumer.release();
        }
        if self.act_at? <= now.instant {
            self.act_at = Some(now.instant.plus_millis(self.stream.magnitude(4..=1_000)));
            if process.writes.is_empty() {
                self.begin(&mut process, now);
            } else if self.stream.one_in(30) {
                return None;
            } else {
                self.end(&mut process);
            }
        }
        Some(process)
    }

    fn on_consumer_event(&mut self, process: &mut Process, event: GroupEvent) -> Option<()> {
        match event {
            GroupEvent::Assigned {
                member_id,
                generation,
                offsets,
            } if !offsets.is_empty() => {
                let offset = offsets.into_values().flatten().next().unwrap_or(0);
                process.owner = Some(GroupMetadata::member(
                    &self.plan.group,
                    &member_id,
                    generation,
                ));
                process.input = offset..offset;
                self.observe(TransactionObservation::Resumed {
                    index: self.plan.index,
                    offset,
                });
            }
            GroupEvent::Consumer(ConsumerEvent::Batch(batch)) => {
                let value = |record: &ConsumedRecord| {
                    Some(u64::from_be_bytes(*record.value.as_ref()?.first_chunk()?))
                };
                let records = batch
                    .records
                    .iter()
                    .map(|record| (record.offset, ValueId(value(record).unwrap_or(0))))
                    .collect();
                let range = process.input.end..batch.next_offset;
                process.input.end = range.end;
                self.observe(TransactionObservation::Read(Read {
                    partition_ref: self.plan.input().partition_ref,
                    range,
                    records,
                }));
            }
            GroupEvent::Revoked { .. } => process.is_revoked = true,
            GroupEvent::Consumer(
                ConsumerEvent::Stopped { .. } | ConsumerEvent::OutOfRange { .. },
            )
            | GroupEvent::Closed => return None,
            _ => {}
        }
        Some(())
    }

    fn begin(&mut self, process: &mut Process, now: Now) {
        let Some(owner) = process.owner.clone() else {
            return;
        };
        if process.producer.begin().is_err() {
            return;
        }
        self.id = self.id.next();
        for (target, value) in self.plan.draw_writes(self.id, &mut self.stream) {
            let bytes = Bytes::copy_from_slice(&value.0.to_be_bytes());
            let record = ProduceRecord {
                partition: Some(target.partition),
                ..ProduceRecord::new(TopicName::new(&target.topic), bytes, value.0)
            };
            process
                .producer
                .send(now, record)
                .expect("the transaction has just begun");
            process.writes.push((target.partition_ref, value));
        }
        let input = crate::partition_table::topic_partition(INPUT_TOPIC, 0);
        process
            .producer
            .send_offsets(owner, [(input, process.input.end)].into())
            .expect("the transaction has just begun");
        process.input_end = Some(process.input.end);
        process.offset_sent = SimTime::from_nanos(now.instant.as_nanos());
    }

    fn end(&mut self, process: &mut Process) {
        let writes = std::mem::take(&mut process.writes);
        let input = process.input.start..process.input_end.expect("a transaction is open");
        let result = if self.stream.one_in(4) {
            process.producer.abort()
        } else {
            self.observe(TransactionObservation::Committing {
                id: self.id,
                index: self.plan.index,
                input,
                offset_sent: process.offset_sent,
                writes,
            });
            process.producer.commit()
        };
        result.expect("a transaction is open");
    }
}

impl Client for ShippedProcessor {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if matches!(input, ClientInput::WindDown) {
            self.act_at = None;
        }
        let is_due = self.act_at.is_some_and(|at| at <= now.instant);
        let process = self.process.take().or_else(|| is_due.then(|| self.start()));
        self.process = process.and_then(|process| self.step(process, now, input));
        if self.process.is_none() {
            self.consumer_sockets.close_all();
            self.producer_sockets.close_all();
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.consumer_sockets
            .outputs
            .pop_front()
            .or_else(|| self.producer_sockets.outputs.pop_front())
    }

    fn deadline(&self) -> Option<Instant> {
        let machines = self
            .process
            .iter()
            .flat_map(|process| [process.consumer.deadline(), process.producer.deadline()]);
        machines.flatten().chain(self.act_at).min()
    }

    fn is_idle(&self) -> bool {
        self.act_at.is_none()
    }

    fn status(&self) -> String {
        "shipped read-process-write loop".to_owned()
    }
}

impl Application for ShippedProcessor {
    fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.observations)
    }
}
