//! `seedlog produce`: sends each line of standard input as a record.

mod args;
mod console;
mod lines;
mod progress;
mod reader;

use std::{
    fmt::Display,
    io::{self, Read},
    process::ExitCode,
    thread,
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::{
    client::{
        Acks, ClientConfig, DeliveryReport, Failure, Header, Idempotence, Outcome, ProduceRecord,
        Producer, ProducerConfig, SendError,
    },
    ids::TopicName,
    protocol::ErrorCode,
};
use seedlog_net::settings_file::is_invisible;
use seedlog_server::client::{Driver, DriverEvent, Unsent};
use tokio::sync::mpsc;

pub use self::{
    args::{ProduceArgs, acks, compression},
    console::ConsoleProducer,
    reader::{HeaderSyntax, LineReader},
};
use self::{
    console::FailureLog,
    lines::{Line, Lines},
    progress::Progress,
};
use super::{
    bootstrap::{CommandError, block_on, retriable},
    interrupts::Interrupts,
    output::{print_error, print_note},
    schema::Encoder,
};

pub fn run(args: &ProduceArgs) -> ExitCode {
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
    config: ProducerConfig,
    driver: Driver<Producer>,
    reader: LineReader,
    /// Only the console producer has one.
    failures: Option<FailureLog>,
    progress: Progress<'a>,
    topic: TopicName,
    headers: Vec<Header>,
    encoder: Option<Encoder>,
    next: u64,
    /// A record that did not fit the producer's buffer.
    waiting: Option<ProduceRecord>,
}

async fn produce(args: &ProduceArgs) -> Result<ExitCode, CommandError> {
    let mut client = args.bootstrap.client("produce")?;
    if let Some(console) = &args.console {
        console.client.apply(&mut client);
    }
    let (config, is_idempotent) = args.config();
    let mut lines = Lines::new(config.max_request_size, args.encoding.raw);
    if args.console.is_none() && !args.encoding.raw {
        lines.expect_mark();
    }
    let producer = if is_idempotent {
        Producer::idempotent(client, config.clone(), Idempotence::IfSupported).expect("acks is all")
    } else {
        Producer::new(client, config.clone())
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
    let log = |_| FailureLog::new(TopicName::new(topic), config.max_block_ms);
    let work = Work {
        args,
        reader: args.reader(),
        failures: args.console.as_ref().map(log),
        config,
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
    work.run(lines).await
}

impl Work<'_> {
    async fn run(mut self, mut lines: Lines) -> Result<ExitCode, CommandError> {
        let mut input = read_input();
        let unsent = self.driver.unsent();
        let (mut ended, mut must_look_up, mut is_new) = (None, !self.args.quiet, false);
        let mut interrupts = Interrupts::listen()?;
        let mut tick = tokio::time::interval(progress::INTERVAL);
        let timeout = Duration::from_millis(self.config.delivery_timeout_ms);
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
                () = unsent.stuck(timeout), if ended.is_none() && self.config.acks == Acks::None => {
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
                        // A file is always ready, so the sockets would seldom be polled, and requests could time out.
                        tokio::task::yield_now().await;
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
        if self.config.acks == Acks::None {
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
                None => match lines.next() {
                    Some(Line::Whole(line)) => match self.record(&line) {
                        // Editors leave blank lines. A failure would make a script send all earlier lines again.
                        Err(_) if self.args.console.is_none() && is_blank(&line) => continue,
                        record => record?,
                    },
                    Some(Line::Utf16) => return Err(CommandError::Message(UTF_16.into())),
                    Some(Line::TooLong(size)) => {
                        self.next += 1;
                        self.on_too_large(size)?;
                        continue;
                    }
                    None => return Ok(()),
                },
            };
            if self.is_sync() && self.driver.machine().outstanding() > 0 {
                self.waiting = Some(record);
                return Ok(());
            }
            let (producer, now) = self.driver.machine_now();
            match producer.send(now, record) {
                Ok(()) => {}
                Err(SendError::BufferFull { record }) => {
                    self.waiting = Some(*record);
                    return Ok(());
                }
                Err(SendError::TooLarge { size, .. }) => self.on_too_large(size)?,
                Err(error) => return Err(self.line_error(error)),
            }
        }
    }

    fn is_sync(&self) -> bool {
        self.args.console.as_ref().is_some_and(|it| it.is_sync)
    }

    /// Like Kafka's, the console producer goes on with the next line.
    fn on_too_large(&mut self, size: usize) -> Result<(), CommandError> {
        let max = self.config.max_request_size;
        let Some(failures) = &mut self.failures else {
            return Err(self.line_error(format_args!(
                "exceeds the request size limit of {max} bytes, which --max-request-size raises"
            )));
        };
        failures.on_too_large(self.next, size, max);
        self.progress.skip();
        match self.is_sync() {
            true => Err(self.line_error("too large")),
            false => Ok(()),
        }
    }

    fn line_error(&self, problem: impl Display) -> CommandError {
        let text = format!("line {}: {problem}; earlier lines were sent", self.next);
        CommandError::Message(text.into())
    }

    fn record(&mut self, line: &Bytes) -> Result<ProduceRecord, CommandError> {
        self.next += 1;
        let fields = self.reader.read(line, self.next).map_err(|problem| {
            match &self.args.key_separator {
                Some(separator) => self.line_error(format_args!("no key separator {separator:?}")),
                None => {
                    print_note(format_args!(
                        "org.apache.kafka.common.KafkaException: {problem}"
                    ));
                    self.line_error("cannot be parsed")
                }
            }
        })?;
        let value = match (fields.value, &self.encoder) {
            (Some(json), Some(encoder)) => Some(
                encoder
                    .encode(&json)
                    .map_err(|error| self.line_error(error))?
                    .into(),
            ),
            (value, _) => value,
        };
        let partitions = self.args.console.as_ref().and_then(|it| it.round_robin);
        let in_turn = partitions.and_then(|count| i32::try_from((self.next - 1) % count).ok());
        let record = ProduceRecord {
            partition: self.args.partition.or(in_turn),
            key: fields.key,
            value,
            headers: self.headers.iter().cloned().chain(fields.headers).collect(),
            ..ProduceRecord::new(self.topic.clone(), Bytes::new(), self.next)
        };
        if let Some(failures) = &mut self.failures {
            failures.on_record(&record);
        }
        Ok(record)
    }

    fn happened(&mut self, driver_event: DriverEvent<DeliveryReport>) -> Result<(), CommandError> {
        match driver_event {
            DriverEvent::CannotConnect { to, error } => {
                self.progress.on_connect_error(&to, retriable(&to, error)?);
                Ok(())
            }
            DriverEvent::Event(report) => {
                if let Some(failures) = &mut self.failures {
                    failures.on_report(&report);
                }
                if let Outcome::Failed(Failure::NoSuchPartition(error)) = report.outcome {
                    return Err(self.destination_error(error));
                }
                self.progress
                    .report(&report, self.driver.machine().is_idempotent());
                if self.is_sync() && self.progress.has_failures() {
                    return Err(CommandError::Message(
                        "--sync: no later line was sent".into(),
                    ));
                }
                Ok(())
            }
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

fn is_blank(line: &[u8]) -> bool {
    let is_blank = |it: char| it.is_whitespace() || is_invisible(it);
    str::from_utf8(line).is_ok_and(|it| it.chars().all(is_blank))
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

const UTF_16: &str = "the input is UTF-16, and nothing was sent; save it as UTF-8, or pipe it through \
                      `iconv -f UTF-16 -t UTF-8`. For binary input, pass --raw";
