//! Reads and writes the records of one partition at a time, for `copy-back` and `late-records`.

use std::{collections::VecDeque, ops::Range, time::Duration};

use seedlog_core::{
    batch::{Compression, HEADER_SIZE, TimestampType},
    client::{
        ClientConfig, ClientMachine, ConsumedRecord, Consumer, ConsumerConfig, ConsumerEvent,
        Failure, Idempotence, IsolationLevel, OffsetReset, Outcome, ProduceRecord, Producer,
        ProducerConfig, StartAt,
    },
    ids::{Offset, TopicPartition},
    protocol::ErrorCode,
    time::Timestamp,
};
use seedlog_server::client::{Driver, DriverEvent};
use tokio::time::{Instant, timeout_at};

use super::failure;
use crate::bootstrap::{Bootstrap, CommandError, retriable};

const TIMEOUT: Duration = Duration::from_secs(60);
const BATCH_BYTES_MAX: usize = 900 << 10;
/// For the batch header, and for a codec that finds nothing to compress.
const BATCH_SLACK_PERCENT: usize = 10;
const RECORD_BYTES_MAX: usize = 256 << 20;
/// Those for a large record, until one fits. No compression is the smallest for random bytes.
const STRONG_CODECS: [Compression; 3] = [
    Compression::Zstd { level: 12 },
    Compression::Gzip { level: 9 },
    Compression::None,
];

/// Reads committed records.
pub(super) struct RangeReader {
    driver: Driver<Consumer>,
    /// The partition and the end of the range, until that is reached.
    reading: Option<(TopicPartition, Offset)>,
    records: VecDeque<ConsumedRecord>,
    open_transaction: Option<Offset>,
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
            open_transaction: None,
        })
    }

    pub(super) fn seek(&mut self, name: &TopicPartition, range: Range<Offset>) {
        self.stop();
        self.records.clear();
        self.open_transaction = None;
        if !range.is_empty() {
            self.driver
                .machine_now()
                .0
                .assign(name.clone(), StartAt::Offset(range.start));
            self.reading = Some((name.clone(), range.end));
        }
    }

    /// Returns the offset at which an open transaction has ended the range early.
    pub(super) const fn open_transaction(&self) -> Option<Offset> {
        self.open_transaction
    }

    /// Fails if an open transaction has ended the range early.
    pub(super) fn require_whole(&self, name: &TopicPartition) -> Result<(), CommandError> {
        self.open_transaction.map_or(Ok(()), |offset| {
            Err(failure(format_args!(
                "{name} has an open transaction at offset {offset}; wait until it has ended"
            )))
        })
    }

    /// Returns the number of committed records in a range.
    pub(super) async fn count(
        &mut self,
        name: &TopicPartition,
        range: Range<Offset>,
    ) -> Result<i64, CommandError> {
        self.seek(name, range);
        let mut count = 0;
        while self.next().await?.is_some() {
            count += 1;
        }
        self.require_whole(name).map(|()| count)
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
                ConsumerEvent::EndOfPartition { offset, .. } => {
                    self.open_transaction = (offset < end).then_some(offset);
                    self.stop();
                }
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

/// Records of one partition that fit one batch of its topic.
#[derive(Debug)]
pub(super) struct PendingBatch {
    records: Vec<ProduceRecord>,
    bytes: usize,
    bytes_max: usize,
}

impl PendingBatch {
    /// `message_bytes_max` is the receiving topic's `max.message.bytes`.
    pub(super) fn new(message_bytes_max: usize) -> Self {
        let usable = message_bytes_max / 100 * (100 - BATCH_SLACK_PERCENT);
        Self {
            records: Vec::new(),
            bytes: 0,
            bytes_max: usable.saturating_sub(HEADER_SIZE).min(BATCH_BYTES_MAX),
        }
    }

    /// Gives the record back if the batch is full. An empty batch takes any.
    pub(super) fn push(
        &mut self,
        name: &TopicPartition,
        record: ConsumedRecord,
    ) -> Option<ConsumedRecord> {
        let copy = ProduceRecord {
            topic: name.topic.clone(),
            partition: Some(name.partition),
            timestamp: Some(record.timestamp).filter(|time| time.as_millis() >= 0),
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
            token: record.offset.cast_unsigned(),
        };
        if !self.records.is_empty() && self.bytes + copy.size_max() > self.bytes_max {
            return Some(record);
        }
        self.bytes += copy.size_max();
        self.records.push(copy);
        None
    }

    pub(super) fn clear(&mut self) {
        self.records.clear();
        self.bytes = 0;
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Where a record was read, and where it was written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    pub(super) from: Offset,
    pub(super) to: Offset,
}

/// Writes one batch at a time, so that a failure leaves a prefix of the records.
pub(super) struct OrderedWriter<'command> {
    cluster: &'command Bootstrap,
    /// By codec, each from its first use on.
    drivers: Vec<(Compression, Driver<Producer>)>,
}

impl<'command> OrderedWriter<'command> {
    pub(super) const fn new(cluster: &'command Bootstrap) -> Self {
        Self {
            cluster,
            drivers: Vec::new(),
        }
    }

    /// Empties the batch, and returns the offsets of its records.
    pub(super) async fn write(
        &mut self,
        name: &TopicPartition,
        batch: &mut PendingBatch,
    ) -> Result<Vec<Written>, CommandError> {
        let records = std::mem::take(&mut batch.records);
        if records.is_empty() {
            return Ok(Vec::new());
        }
        // A single record may have fitted only because its producer had a stronger codec.
        let codecs = match std::mem::take(&mut batch.bytes) > batch.bytes_max {
            true => &STRONG_CODECS[..],
            false => &[Compression::Snappy],
        };
        let mut cause = String::new();
        for codec in codecs {
            match self.send(name, *codec, &records).await? {
                Ok(written) => return Ok(written),
                Err(rejection) => cause = rejection,
            }
        }
        Err(failure(format_args!(
            "cannot write {name}: {cause}; check the topic's max.message.bytes and timestamp limits in the receiving cluster"
        )))
    }

    /// The inner error is a rejection, which has written nothing.
    async fn send(
        &mut self,
        name: &TopicPartition,
        codec: Compression,
        records: &[ProduceRecord],
    ) -> Result<Result<Vec<Written>, String>, CommandError> {
        let known = self.drivers.iter().position(|(own, _)| *own == codec);
        let mut driver = match known {
            Some(position) => self.drivers.swap_remove(position).1,
            None => self.connect(codec)?,
        };
        let (producer, now) = driver.machine_now();
        for record in records {
            producer.send(now, record.clone()).map_err(failure)?;
        }
        producer.flush();
        let mut written = Vec::with_capacity(records.len());
        while written.len() < records.len() {
            let report = next_event(&mut driver, name, Instant::now() + TIMEOUT).await?;
            match &report.outcome {
                Outcome::Failed(Failure::Rejected(
                    code @ (ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::TopicAuthorizationFailed),
                )) => {
                    return Err(failure(format_args!(
                        "cannot write {name}: {code}; that needs Write on the topic, and before Kafka 2.8 also IdempotentWrite on the cluster"
                    )));
                }
                // The producer is dropped, since its sequence may now have a gap.
                Outcome::Failed(error) if written.is_empty() => return Ok(Err(error.to_string())),
                Outcome::Failed(error) | Outcome::Unknown(error) => {
                    return Err(failure(format_args!("cannot write {name}: {error}")));
                }
                _ => written.extend(report.delivered().map(|(token, to, _)| Written {
                    from: token.cast_signed(),
                    to,
                })),
            }
        }
        self.drivers.push((codec, driver));
        Ok(Ok(written))
    }

    fn connect(&self, compression: Compression) -> Result<Driver<Producer>, CommandError> {
        let config = ProducerConfig {
            batch_size: 2 * BATCH_BYTES_MAX,
            compression,
            max_in_flight: 1,
            max_request_size: RECORD_BYTES_MAX,
            buffer_memory: 2 * RECORD_BYTES_MAX,
            ..Default::default()
        };
        let producer = Producer::idempotent(client(self.cluster)?, config, Idempotence::Required);
        Ok(self
            .cluster
            .driver(producer.map_err(failure)?, ClientConfig::CONTROL_BYTES_MAX))
    }
}

/// Returns whether a record of the source is a copy of ours.
pub(super) fn is_copy(ours: &ConsumedRecord, theirs: &ConsumedRecord) -> bool {
    (&ours.key, &ours.value, &ours.headers) == (&theirs.key, &theirs.value, &theirs.headers)
        && (ours.timestamp == theirs.timestamp
            || ours.timestamp.min(theirs.timestamp).as_millis() < 0)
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
