//! `seedlog produce`: sends each line of standard input as a record.

mod lines;
mod progress;

use std::{
    io::{self, Read},
    process::ExitCode,
    thread,
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::{
    batch::{Compression, CompressionType},
    client::{
        Acks, ClientConfig, DeliveryReport, Failure, Header, Idempotence, Outcome, ProduceRecord,
        Producer, ProducerConfig, SendError,
    },
    ids::TopicName,
    protocol::ErrorCode,
};
use tokio::sync::mpsc;

use self::{lines::Lines, progress::Progress};
use super::{
    bootstrap::{Bootstrap, CommandError, block_on, retriable},
    interrupts::Interrupts,
    output::print_error,
    schema::{Encoder, RegistryArgs},
};
use crate::client::{Driver, DriverEvent, Unsent};

/// Options of `seedlog produce`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("destination").required(true))]
pub(super) struct ProduceArgs {
    /// The topic
    #[arg(value_name = "TOPIC", group = "destination")]
    name: Option<String>,
    /// The topic, as in Kafka's tools
    #[arg(short, long, group = "destination")]
    topic: Option<String>,
    /// The partition [default: by the key's hash; records without a key are spread over all]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Split each line into key and value at the first occurrence of this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Send a key or value that equals this text as null; a null value is a tombstone
    #[arg(long, value_name = "TEXT")]
    null_literal: Option<String>,
    #[command(flatten)]
    encoding: Encoding,
    /// A header for every record; repeatable
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// Required acknowledgements: the ISR (all), the leader (1) or none (0)
    #[arg(long, value_name = "ACKS", default_value = "all", value_parser = acks)]
    acks: Acks,
    /// Do not use idempotence, so that a retry may duplicate records; implied by --acks 0 and --acks 1
    #[arg(long)]
    no_idempotence: bool,
    /// The compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "CODEC", default_value = "none", value_parser = compression)]
    compression_type: CompressionType,
    /// How long a batch waits for more records, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 5)]
    linger_ms: u64,
    /// The batch size before compression, in bytes; one batch per partition is in flight
    #[arg(long, value_name = "BYTES", default_value_t = 262_144)]
    batch_size: usize,
    /// How long a record is retried before it is reported as failed, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 120_000)]
    delivery_timeout_ms: u64,
    /// Print only errors
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    pub(super) bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
struct Encoding {
    /// End lines only at LF and keep every other byte; by default CR and CRLF end a line too
    #[arg(long)]
    raw: bool,
    /// Encode each value from JSON: with a schema file, which is registered under TOPIC-value, or with a subject's latest version
    #[arg(long, value_name = "FILE|SUBJECT")]
    schema: Option<String>,
    /// The Protobuf message [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    #[command(flatten)]
    registry: RegistryArgs,
}

fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err("expected NAME=VALUE".to_owned()),
    }
}

pub(super) fn acks(text: &str) -> Result<Acks, String> {
    match text {
        "0" => Ok(Acks::None),
        "1" => Ok(Acks::Leader),
        "all" | "-1" => Ok(Acks::All),
        _ => Err("expected 0, 1 or all".to_owned()),
    }
}

pub(super) fn compression(text: &str) -> Result<CompressionType, String> {
    (0..=4)
        .filter_map(CompressionType::from_id)
        .find(|codec| codec.name() == text)
        .ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}

pub(super) fn run(args: &ProduceArgs) -> ExitCode {
    match block_on(produce(args)) {
        Ok(code) => code,
        Err(error) => {
            print_error(args.bootstrap.explain_denial(error, "Write"));
            ExitCode::FAILURE
        }
    }
}

struct Work<'a> {
    args: &'a ProduceArgs,
    driver: Driver<Producer>,
    progress: Progress<'a>,
    topic: TopicName,
    headers: Vec<Header>,
    encoder: Option<Encoder>,
    next: u64,
    /// A record that did not fit the producer's buffer.
    waiting: Option<ProduceRecord>,
}

async fn produce(args: &ProduceArgs) -> Result<ExitCode, CommandError> {
    let client = args.bootstrap.client("produce")?;
    let config = ProducerConfig {
        acks: args.acks,
        compression: Compression::of(args.compression_type),
        linger_ms: args.linger_ms,
        batch_size: args.batch_size,
        guarantee_message_order: true,
        delivery_timeout_ms: args.delivery_timeout_ms,
        max_block_ms: args.bootstrap.effective_timeout_ms(),
        ..ProducerConfig::default()
    };
    let line_max = config.max_request_size;
    let producer = if args.acks == Acks::All && !args.no_idempotence {
        Producer::idempotent(client, config, Idempotence::IfSupported).expect("acks is all")
    } else {
        Producer::new(client, config)
    };
    let headers = args.headers.iter().map(|(name, value)| Header {
        key: Bytes::copy_from_slice(name.as_bytes()),
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
    });
    let topic = args
        .name
        .as_ref()
        .or(args.topic.as_ref())
        .expect("clap requires one");
    let encoder = args.encoding.schema.as_ref().map(|source| {
        let registry = args.encoding.registry.client(&args.bootstrap)?;
        Encoder::new(&registry, source, topic, args.encoding.message.clone())
    });
    let work = Work {
        args,
        driver: args
            .bootstrap
            .driver(producer, ClientConfig::CONTROL_BYTES_MAX),
        progress: Progress::new(args.quiet, &args.bootstrap),
        topic: TopicName::new(topic),
        encoder: encoder.transpose()?,
        headers: headers.collect(),
        next: 0,
        waiting: None,
    };
    work.run(Lines::new(line_max, args.encoding.raw)).await
}

impl Work<'_> {
    async fn run(mut self, mut lines: Lines) -> Result<ExitCode, CommandError> {
        let mut input = read_input();
        let unsent = self.driver.unsent();
        let (mut ended, mut must_look_up, mut is_new) = (None, !self.args.quiet, false);
        let mut interrupts = Interrupts::listen()?;
        let mut tick = tokio::time::interval(progress::INTERVAL);
        let timeout = Duration::from_millis(self.args.delivery_timeout_ms);
        while ended.is_none() || self.driver.machine().outstanding() > 0 {
            if ended.is_none()
                && let Err(error) = self.send_lines(&mut lines)
            {
                ended = Some(Ended::Failed(error));
                self.driver.machine_now().0.flush();
            }
            // Stop reading while the producer's buffer is full.
            let may_read = ended.is_none() && self.waiting.is_none();
            tokio::select! {
                biased;
                status = interrupts.first(), if !matches!(ended, Some(Ended::Interrupted(_))) => {
                    ended = Some(Ended::Interrupted(status));
                    self.driver.machine_now().0.flush();
                }
                _ = tick.tick() => self.progress.show(),
                driver_event = self.driver.next() => self.happened(driver_event)?,
                // With acks=0 this is the only sign of a stalled broker.
                () = unsent.stuck(timeout), if ended.is_none() && self.args.acks == Acks::None => {
                    let text = format!("the broker read no data for {} ms", timeout.as_millis());
                    ended = Some(Ended::Failed(CommandError::Message(text.into())));
                    self.driver.machine_now().0.flush();
                }
                chunk = next_chunk(&mut input, &unsent), if may_read => match chunk {
                    Some(chunk) => {
                        if std::mem::take(&mut must_look_up) {
                            tokio::select! {
                                status = interrupts.first() => return Ok(status),
                                is_missing = self.is_topic_missing() => is_new = is_missing?,
                            }
                        }
                        lines.push(&chunk?);
                    }
                    None => {
                        lines.end();
                        if let Err(error) = self.send_lines(&mut lines) {
                            ended = Some(Ended::Failed(error));
                        } else if self.waiting.is_none() {
                            ended = Some(Ended::Input);
                        }
                        self.driver.machine_now().0.flush();
                    }
                },
            }
        }
        if self.args.acks == Acks::None {
            let timeout = Duration::from_millis(self.args.bootstrap.effective_timeout_ms());
            self.progress.unsent(self.driver.finish(timeout).await);
        }
        self.progress.summary(&self.topic, is_new);
        match ended {
            Some(Ended::Failed(error)) => Err(error),
            Some(Ended::Interrupted(status)) => Ok(status),
            _ if self.progress.has_failures() => Ok(ExitCode::FAILURE),
            _ => Ok(ExitCode::SUCCESS),
        }
    }

    /// The producer's own metadata request would create the topic. It also reports every other problem better.
    async fn is_topic_missing(&self) -> Result<bool, CommandError> {
        match self.args.bootstrap.partitions(&self.topic, &[]).await {
            Err(error @ (CommandError::Unreachable { .. } | CommandError::Message(_))) => {
                Err(error)
            }
            found => Ok(matches!(found, Err(CommandError::NoTopic { .. }))),
        }
    }

    /// Sends buffered lines until the producer's buffer is full.
    fn send_lines(&mut self, lines: &mut Lines) -> Result<(), CommandError> {
        loop {
            let record = match self.waiting.take() {
                Some(record) => record,
                None => match lines.next()? {
                    Some(line) => self.record(&line)?,
                    None => return Ok(()),
                },
            };
            let (producer, now) = self.driver.machine_now();
            match producer.send(now, record) {
                Ok(()) => {}
                Err(SendError::BufferFull { record }) => {
                    self.waiting = Some(*record);
                    return Ok(());
                }
                Err(error) => {
                    let line = self.next;
                    return Err(CommandError::Message(
                        format!("line {line}: {error}").into(),
                    ));
                }
            }
        }
    }

    fn record(&mut self, line: &Bytes) -> Result<ProduceRecord, CommandError> {
        self.next += 1;
        let (key, value) = match &self.args.key_separator {
            None => (None, line.clone()),
            Some(separator) => {
                let at = line
                    .windows(separator.len())
                    .position(|window| window == separator.as_bytes());
                let Some(at) = at else {
                    let text = format!(
                        "line {}: no key separator {separator:?}; earlier lines were sent",
                        self.next
                    );
                    return Err(CommandError::Message(text.into()));
                };
                (Some(line.slice(..at)), line.slice(at + separator.len()..))
            }
        };
        let null = self.args.null_literal.as_ref();
        let is_set = |field: &Bytes| null.is_none_or(|null| field != null.as_bytes());
        let value = match (Some(value).filter(is_set), &self.encoder) {
            (Some(json), Some(encoder)) => {
                Some(Bytes::from(encoder.encode(&json).map_err(|error| {
                    let text = format!("line {}: {error}; earlier lines were sent", self.next);
                    CommandError::Message(text.into())
                })?))
            }
            (value, _) => value,
        };
        Ok(ProduceRecord {
            partition: self.args.partition,
            key: key.filter(is_set),
            value,
            headers: self.headers.clone(),
            ..ProduceRecord::new(self.topic.clone(), Bytes::new(), self.next)
        })
    }

    fn happened(&mut self, driver_event: DriverEvent<DeliveryReport>) -> Result<(), CommandError> {
        match driver_event {
            DriverEvent::CannotConnect { to, error } => {
                self.progress.on_connect_error(&to, retriable(&to, error)?);
                Ok(())
            }
            DriverEvent::Event(report) => match report.outcome {
                Outcome::Failed(Failure::NoSuchPartition(error)) => {
                    Err(self.destination_error(error))
                }
                _ => {
                    self.progress
                        .report(&report, self.driver.machine().is_idempotent());
                    Ok(())
                }
            },
        }
    }

    /// Builds the error for a failure that all later lines would hit too.
    fn destination_error(&mut self, error: ErrorCode) -> CommandError {
        let topic = self.topic.clone();
        let cluster = self.driver.machine().cluster();
        if cluster.brokers.is_empty() {
            let last = self.progress.last_connect_error();
            return self.args.bootstrap.unreachable(last);
        }
        match (cluster.topic(&topic), self.args.partition) {
            (Some(known), Some(missing)) if !known.error.is_error() => {
                let count = known.partitions.len();
                CommandError::NoPartition {
                    topic,
                    missing,
                    count,
                }
            }
            _ if error.is_retriable() => CommandError::NoTopic { topic },
            _ => CommandError::Topic { topic, error },
        }
    }
}

/// Why reading stopped.
enum Ended {
    Input,
    Interrupted(ExitCode),
    Failed(CommandError),
}

/// Reads more input once most queued bytes are sent. With acks=0 this is the only backpressure.
async fn next_chunk(
    input: &mut mpsc::Receiver<io::Result<Bytes>>,
    unsent: &Unsent,
) -> Option<io::Result<Bytes>> {
    unsent.below(UNSENT_MAX).await;
    input.recv().await
}

/// Reads standard input on a thread of its own: it may block for ever.
fn read_input() -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, receiver) = mpsc::channel(4);
    thread::spawn(move || {
        let mut input = io::stdin().lock();
        let mut buffer = vec![0; 64 << 10];
        loop {
            let read = match input.read(&mut buffer) {
                Ok(0) => return,
                Ok(read) => Ok(Bytes::copy_from_slice(&buffer[..read])),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => Err(error),
            };
            let failed = read.is_err();
            if sender.blocking_send(read).is_err() || failed {
                return;
            }
        }
    });
    receiver
}

/// Reading pauses at this many unsent bytes.
const UNSENT_MAX: usize = 1 << 20;
