//! An application of the shipped idempotent producer. Each record is one write of the history.

use bytes::Bytes;
use seedlog_core::{
    client::{
        self, Address, ClientMachine, DeliveryReport, Idempotence, ProduceRecord, Producer,
        ProducerConfig,
    },
    ids::TopicName,
    planted::PlantedSet,
    time::{Instant, Now, Timestamp},
};

use super::Sockets;
use crate::{
    application::{Application, Observation},
    batch::ValueId,
    client::{Client, ClientInput, ClientOutput},
    history::{Acked, Acks, Note, Outcome, Values, WriteId},
    random::Stream,
    workload::{Target, producer::DISCONNECTED},
};

#[derive(Debug)]
pub(crate) struct ShippedProducer {
    machine: Producer,
    sockets: Sockets,
    targets: Vec<Target>,
    next_value: u64,
    /// `None` once the run winds down.
    produce_at: Option<Instant>,
    stream: Stream,
    observations: Vec<Observation>,
}

impl ShippedProducer {
    pub(crate) fn new(
        number: u32,
        brokers: Vec<Address>,
        targets: &[Target],
        planted: PlantedSet,
        mut stream: Stream,
    ) -> Self {
        let sockets = Sockets::new(brokers);
        let config = ProducerConfig {
            // Fits the smallest segment that a swarm draws.
            batch_size: 180,
            delivery_timeout_ms: stream.magnitude(5_000..=30_000),
            max_block_ms: 5_000,
            ..ProducerConfig::default()
        };
        let mut machine =
            Producer::idempotent(sockets.config(stream.word()), config, Idempotence::Required)
                .expect("the defaults allow idempotence");
        machine.plant(planted);
        let producer = u64::from(number) + 1;
        Self {
            machine,
            sockets,
            targets: targets.to_vec(),
            next_value: producer << 32,
            produce_at: Some(Instant::ORIGIN),
            stream,
            observations: vec![Observation::Idempotent { producer }],
        }
    }

    fn produce(&mut self, now: Now) {
        self.produce_at = Some(now.instant.plus_millis(self.stream.magnitude(2..=500)));
        let (target, value) = (self.stream.pick(&self.targets), self.next_value);
        self.next_value += 1;
        let record = ProduceRecord {
            partition: Some(target.partition),
            ..ProduceRecord::new(
                TopicName::new(&target.topic),
                Bytes::copy_from_slice(&value.to_be_bytes()),
                value,
            )
        };
        self.machine
            .send(now, record)
            .expect("the buffer holds all records of a delivery timeout");
        let write = WriteId(value);
        self.sockets.note(Note::Invoked {
            write,
            partition_ref: target.partition_ref,
            acks: Acks::All,
            values: Values {
                first: ValueId(value),
                count: 1,
            },
            timestamp: now.wall.as_millis(),
        });
        self.sockets.note(Note::Transmitted { write });
    }

    fn on_report(&mut self, report: &DeliveryReport) {
        for (delta, record) in (0..).zip(&report.records) {
            let outcome = match report.outcome {
                client::Outcome::Delivered {
                    base_offset,
                    log_append_time,
                    log_start_offset,
                } => {
                    let activity = if report.transmissions > 1 {
                        "shipped-retry"
                    } else {
                        "shipped-write"
                    };
                    self.observations.push(Observation::Activity(activity));
                    Outcome::Ok(Acked {
                        base: base_offset + delta,
                        append_time: log_append_time.map_or(-1, Timestamp::as_millis),
                        log_start: log_start_offset,
                    })
                }
                _ => Outcome::Unknown(DISCONNECTED),
            };
            let (write, acknowledged) = (WriteId(record.token), matches!(outcome, Outcome::Ok(_)));
            if report.transmissions > 1 {
                self.sockets.note(Note::Responded {
                    write,
                    outcome: Outcome::Unknown(DISCONNECTED),
                });
                self.sockets.note(Note::Transmitted { write });
            }
            self.sockets.note(Note::Responded { write, outcome });
            self.sockets.note(Note::Settled {
                write,
                acknowledged,
            });
        }
    }
}

impl Client for ShippedProducer {
    fn handle(&mut self, now: Now, input: ClientInput) {
        match input {
            ClientInput::Rest(millis) => {
                self.produce_at = self.produce_at.map(|_| now.instant.plus_millis(millis))
            }
            ClientInput::WindDown => self.produce_at = None,
            input => self.sockets.feed(&mut self.machine, now, input),
        }
        if self.produce_at.is_some_and(|at| at <= now.instant) {
            self.produce(now);
        }
        while let Some(report) = self.sockets.next_event(&mut self.machine) {
            self.on_report(&report);
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.sockets.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        self.machine
            .deadline()
            .into_iter()
            .chain(self.produce_at)
            .min()
    }

    fn is_idle(&self) -> bool {
        self.produce_at.is_none() && self.machine.outstanding() == 0
    }

    fn status(&self) -> String {
        format!(
            "shipped producer with {} records outstanding",
            self.machine.outstanding()
        )
    }
}

impl Application for ShippedProducer {
    fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.observations)
    }
}
