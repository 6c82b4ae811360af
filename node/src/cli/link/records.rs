//! Reads and writes the records of one partition at a time, for `copy-back`.

use std::{collections::VecDeque, ops::Range, time::Duration};

use seedlog_core::{
    batch::{Compression, TimestampType},
    client::{
        ClientConfig, ClientMachine, ConsumedRecord, Consumer, ConsumerConfig, ConsumerEvent,
        Idempotence, IsolationLevel, OffsetReset, Outcome, ProduceRecord, Producer, ProducerConfig,
        StartAt,
    },
    ids::{Offset, TopicPartition},
    time::Timestamp,
};
use tokio::time::{Instant, timeout_at};

use super::failure;
use crate::{
    cli::bootstrap::{Bootstrap, CommandError, retriable},
    client::{Driver, DriverEvent},
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Below Kafka's default of `max.message.bytes`.
const BATCH_BYTES: usize = 900 << 10;
const RECORD_BYTES_MAX: usize = 256 << 20;

/// Reads committed records.
pub(super) struct RangeReader {
    driver: Driver<Consumer>,
    /// The partition and the end of the range, until that is reached.
    reading: Option<(TopicPartition, Offset)>,
    records: VecDeque<ConsumedRecord>,
}

impl RangeReader {
    pub(super) fn new(cluster: &Bootstrap) -> Result<Self, CommandError> {
        let config = ConsumerConfig {
            fetch_max_wait_ms: 10,
            offset_reset: OffsetReset::None,
            ..Default::default()
        };
        let consumer = Consumer::new(client(cluster)?, config)
            .with_isolation_level(IsolationLevel::ReadCommitted);
        Ok(Self {
            driver: cluster.driver(consumer, RECORD_BYTES_MAX),
            reading: None,
            records: VecDeque::new(),
        })
    }

    pub(super) fn seek(&mut self, name: &TopicPartition, range: Range<Offset>) {
        self.stop();
        self.records.clear();
        if !range.is_empty() {
            self.driver
                .machine_now()
                .0
                .assign(name.clone(), StartAt::Offset(range.start));
            self.reading = Some((name.clone(), range.end));
        }
    }

    /// A record has no timestamp if a broker chose it.
    pub(super) async fn next(&mut self) -> Result<Option<ConsumedRecord>, CommandError> {
        let deadline = Instant::now() + TIMEOUT;
        while self.records.is_empty()
            && let Some((name, end)) = self.reading.clone()
        {
            match next_event(&mut self.driver, &name, deadline).await? {
                ConsumerEvent::Batch(mut batch) => {
                    if batch.timestamp_type == TimestampType::LogAppendTime {
                        batch
                            .records
                            .iter_mut()
                            .for_each(|it| it.timestamp = Timestamp::NONE);
                    }
                    self.records
                        .extend(batch.records.into_iter().filter(|it| it.offset < end));
                    if batch.next_offset >= end {
                        self.stop();
                    }
                }
                ConsumerEvent::EndOfPartition { offset, .. } if offset < end => {
                    return Err(failure(format_args!(
                        "{name} has an open transaction at offset {offset}; wait until it has ended"
                    )));
                }
                ConsumerEvent::EndOfPartition { .. } => self.stop(),
                ConsumerEvent::Stopped { fault, .. } => {
                    return Err(failure(format_args!("cannot read {name}: {fault}")));
                }
                _ => {}
            }
        }
        Ok(self.records.pop_front())
    }

    fn stop(&mut self) {
        if let Some((name, _)) = self.reading.take() {
            self.driver.machine_now().0.unassign(&name);
        }
    }
}

/// Writes one batch at a time, so that a failure leaves a prefix of the records.
pub(super) struct OrderedWriter {
    driver: Driver<Producer>,
    bytes: usize,
    unreported: usize,
}

impl OrderedWriter {
    pub(super) fn new(cluster: &Bootstrap) -> Result<Self, CommandError> {
        let config = ProducerConfig {
            batch_size: 2 * BATCH_BYTES,
            compression: Compression::Snappy,
            max_in_flight: 1,
            max_request_size: RECORD_BYTES_MAX,
            buffer_memory: 2 * RECORD_BYTES_MAX,
            ..Default::default()
        };
        let producer = Producer::idempotent(client(cluster)?, config, Idempotence::Required)
            .map_err(failure)?;
        Ok(Self {
            driver: cluster.driver(producer, ClientConfig::CONTROL_BYTES_MAX),
            bytes: 0,
            unreported: 0,
        })
    }

    /// Queues a record that must get this offset.
    pub(super) async fn push(
        &mut self,
        name: &TopicPartition,
        record: ConsumedRecord,
        offset: Offset,
    ) -> Result<(), CommandError> {
        let record = ProduceRecord {
            topic: name.topic.clone(),
            partition: Some(name.partition),
            timestamp: Some(record.timestamp).filter(|it| it.as_millis() >= 0),
            key: record.key,
            value: record.value,
            headers: record.headers,
            token: offset.cast_unsigned(),
        };
        if self.bytes + record.size_max() > BATCH_BYTES {
            self.flush(name).await?;
        }
        (self.bytes, self.unreported) = (self.bytes + record.size_max(), self.unreported + 1);
        let (producer, now) = self.driver.machine_now();
        producer.send(now, record).map_err(failure)
    }

    pub(super) async fn flush(&mut self, name: &TopicPartition) -> Result<(), CommandError> {
        self.driver.machine_now().0.flush();
        while self.unreported > 0 {
            let report = next_event(&mut self.driver, name, Instant::now() + TIMEOUT).await?;
            if let Outcome::Failed(error) | Outcome::Unknown(error) = report.outcome {
                return Err(failure(format_args!(
                    "cannot write {name} at the source: {error}"
                )));
            }
            if let Some((expected, ..)) = report
                .delivered()
                .find(|(token, offset, _)| token.cast_signed() != *offset)
            {
                return Err(failure(format_args!(
                    "another producer has written to {name} at the source, at offset {expected}"
                )));
            }
            self.unreported -= report.records.len();
        }
        self.bytes = 0;
        Ok(())
    }
}

fn client(cluster: &Bootstrap) -> Result<ClientConfig, CommandError> {
    Ok(ClientConfig {
        allow_auto_create_topics: false,
        response_bytes_max: RECORD_BYTES_MAX,
        ..cluster.client("copy-back")?
    })
}

async fn next_event<M: ClientMachine>(
    driver: &mut Driver<M>,
    name: &TopicPartition,
    deadline: Instant,
) -> Result<M::Event, CommandError> {
    loop {
        match timeout_at(deadline, driver.next()).await {
            Ok(DriverEvent::Event(event)) => return Ok(event),
            Ok(DriverEvent::CannotConnect { to, error }) => _ = retriable(&to, error)?,
            Err(_) => {
                return Err(failure(format_args!(
                    "{name} is unavailable; run the command again when it is back"
                )));
            }
        }
    }
}
