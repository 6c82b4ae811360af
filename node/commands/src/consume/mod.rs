//! `seedlog consume`: prints records to standard output.

mod format;
mod member;
mod share;
mod stdout;
mod writer;

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    io::{self, BufWriter, StdoutLock, Write},
    process::ExitCode,
    time::Duration,
};

use seedlog_core::{
    client::{
        ClientConfig, ConsumeFault, ConsumedBatch, Consumer, ConsumerConfig, ConsumerEvent,
        IsolationLevel, OffsetReset, OffsetSpec, StartAt,
    },
    ids::{TopicName, TopicPartition},
    time::Timestamp,
};
use seedlog_server::client::{Driver, DriverEvent};
use tokio::time::{self, Instant};

use self::format::Format;
pub use self::format::{ConsoleFormat, Deserializer};
use super::{
    bootstrap::{Bootstrap, CommandError, block_on, retriable},
    client_options::ClientOptions,
    connect_errors::ConnectErrors,
    group::Queries,
    interrupts::Interrupts,
    output::{print_error, print_note},
    times,
};
use crate::output;

/// Options of `seedlog consume`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("timeout_ms", |timeout| timeout.help(
    "How long to wait for the cluster, in milliseconds [default: 10000]; if given, also exit after this long without a record"
)))]
pub struct ConsumeArgs {
    /// The topics
    #[arg(
        value_name = "TOPIC",
        value_delimiter = ',',
        required_unless_present = "topics"
    )]
    names: Vec<String>,
    /// A topic, as in Kafka's tools; repeatable, or comma-separated
    #[arg(short, long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    pub topics: Vec<String>,
    /// Join this consumer group: share the partitions with its members, and resume from its committed offsets
    #[arg(
        short,
        long,
        conflicts_with_all = ["partitions", "offset", "timestamp", "last"],
        value_parser = clap::builder::NonEmptyStringValueParser::new()
    )]
    group: Option<String>,
    /// Join this share group: each record goes to one member, and is accepted once it is printed
    ///
    /// The group's configs decide where it starts and its isolation level; `seedlog group reset-offsets --share` sets the start.
    #[arg(
        long,
        value_name = "GROUP",
        conflicts_with_all = ["group", "partitions", "offset", "timestamp", "last", "from_beginning", "isolation_level", "exit_at_end"],
        value_parser = clap::builder::NonEmptyStringValueParser::new()
    )]
    share_group: Option<String>,
    /// The time without a heartbeat after which the group removes this member, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 45_000, requires = "group")]
    session_timeout_ms: u64,
    /// A partition of each topic; repeatable [default: all]
    #[arg(short, long = "partition", value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Start at the earliest offset instead of the end; with --group, only where the group has no committed offset
    #[arg(long)]
    from_beginning: bool,
    /// Start at this offset, or at `earliest` or `latest`
    #[arg(
        short,
        long,
        value_name = "OFFSET",
        requires = "partitions",
        conflicts_with = "from_beginning",
        value_parser = offset
    )]
    offset: Option<Offset>,
    /// Start at the first record at or after this time: ISO 8601, or milliseconds since the Unix epoch
    #[arg(long, value_name = "TIME", conflicts_with_all = ["from_beginning", "offset"], value_parser = times::parse)]
    timestamp: Option<i64>,
    /// Start N offsets before the end of each partition
    #[arg(long, value_name = "N", conflicts_with_all = ["from_beginning", "offset", "timestamp"])]
    last: Option<u32>,
    /// `read_committed` skips aborted transactions and stops at the oldest open one; `read_uncommitted` returns every record
    #[arg(long, value_name = "LEVEL", default_value = "read_uncommitted", value_parser = isolation_level)]
    isolation_level: IsolationLevel,
    /// Exit after this many records
    #[arg(short = 'n', long, value_name = "N")]
    max_messages: Option<u64>,
    /// Exit once every partition has been read to its end
    #[arg(short = 'e', long)]
    exit_at_end: bool,
    #[command(flatten)]
    pub format: format::FormatArgs,
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    #[arg(skip)]
    pub console: Box<ConsoleConsumer>,
    #[arg(skip)]
    pub tally: Tally,
}

/// The options that only `kafka-console-consumer` has. The default changes nothing.
#[derive(Debug, Default)]
pub struct ConsoleConsumer {
    pub client: ClientOptions,
    /// Replaces the policy that follows from the start position.
    pub offset_reset: Option<OffsetReset>,
    /// Where a group starts in a partition without a committed offset.
    pub reset_time: Option<Timestamp>,
    pub never_commits: bool,
    pub skips_checksums: bool,
}

/// What a run has done, also if it fails.
#[derive(Debug, Default)]
pub struct Tally {
    /// Includes a record that could not be formatted.
    records: Cell<u64>,
    has_timed_out: Cell<bool>,
}

impl Tally {
    pub fn records(&self) -> u64 {
        self.records.get()
    }

    pub fn has_timed_out(&self) -> bool {
        self.has_timed_out.get()
    }

    pub fn on_timeout(&self) {
        self.has_timed_out.set(true);
    }

    fn set_records(&self, count: u64) {
        self.records.set(count);
    }
}

/// The value of `--offset`.
#[derive(Clone, Copy, Debug)]
struct Offset(StartAt);

fn offset(text: &str) -> Result<Offset, String> {
    match text {
        "earliest" => Ok(Offset(StartAt::Beginning)),
        "latest" => Ok(Offset(StartAt::End)),
        _ => match text.parse() {
            Ok(offset) if offset >= 0 => Ok(Offset(StartAt::Offset(offset))),
            _ => Err("expected a non-negative offset, earliest or latest".to_owned()),
        },
    }
}

fn isolation_level(text: &str) -> Result<IsolationLevel, String> {
    match text.to_ascii_lowercase().replace('-', "_").as_str() {
        "read_uncommitted" => Ok(IsolationLevel::ReadUncommitted),
        "read_committed" => Ok(IsolationLevel::ReadCommitted),
        _ => Err("expected read_committed or read_uncommitted".to_owned()),
    }
}

impl ConsumeArgs {
    fn start(&self) -> StartAt {
        match (self.offset, self.timestamp) {
            (Some(Offset(start)), _) => start,
            (None, Some(millis)) => StartAt::Timestamp(Timestamp::from_millis(millis)),
            (None, None) if self.from_beginning || self.last.is_some() => StartAt::Beginning,
            (None, None) => StartAt::End,
        }
    }

    fn topics(&self) -> BTreeSet<TopicName> {
        self.names
            .iter()
            .chain(&self.topics)
            .map(|name| TopicName::new(name))
            .collect()
    }

    fn consumer_config(&self) -> ConsumerConfig {
        // An empty partition is known to be at its end only when its first response arrives.
        let fetch_max_wait_ms = match self.bootstrap.timeout_ms {
            Some(timeout) => u32::try_from(timeout / 4).map_or(100, |wait| wait.clamp(1, 100)),
            None if self.exit_at_end => 100,
            None => 500,
        };
        let offset_reset = match self.start() {
            // Any other reset could skip records that the group has not read.
            _ if self.group.is_some() => OffsetReset::Earliest,
            StartAt::End => OffsetReset::Latest,
            StartAt::Beginning | StartAt::Timestamp(_) => OffsetReset::Earliest,
            StartAt::Offset(_) => OffsetReset::None,
        };
        ConsumerConfig {
            offset_reset: self.console.offset_reset.unwrap_or(offset_reset),
            check_crcs: !self.console.skips_checksums,
            fetch_max_wait_ms,
            ..ConsumerConfig::default()
        }
    }

    fn summarize(&self, records: u64) {
        if !self.format.is_quiet() {
            print_note(format_args!(
                "{} read from {}",
                output::records(records),
                [&self.names[..], &self.topics].concat().join(",")
            ));
        }
    }
}

pub fn run(args: &ConsumeArgs) -> ExitCode {
    match block_on(consume(args)) {
        Ok(code) => code,
        // The reader closed the pipe, as `head` does.
        Err(CommandError::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_error(args.bootstrap.explain_denial(error, "Read"));
            ExitCode::FAILURE
        }
    }
}

pub async fn consume(args: &ConsumeArgs) -> Result<ExitCode, CommandError> {
    let mut reading = BTreeSet::new();
    for topic in args.topics() {
        reading.extend(args.bootstrap.partitions(&topic, &args.partitions).await?);
    }
    let mut client = ClientConfig {
        allow_auto_create_topics: false,
        ..args.bootstrap.client("consume")?
    };
    args.console.client.apply(&mut client);
    if let Some(group) = &args.group {
        return member::run(args, group, client, reading).await;
    }
    if let Some(group) = &args.share_group {
        return share::run(args, group, client).await;
    }
    let frame_bytes_max = client.response_bytes_max;
    let mut consumer =
        Consumer::new(client, args.consumer_config()).with_isolation_level(args.isolation_level);
    let starts = last_offsets(args, &reading).await?;
    for partition in &reading {
        let start = starts.get(partition).copied().map(StartAt::Offset);
        consumer.assign(partition.clone(), start.unwrap_or_else(|| args.start()));
    }
    let work = Work {
        args,
        driver: args.bootstrap.driver(consumer, frame_bytes_max),
        out: BufWriter::with_capacity(64 << 10, io::stdout().lock()),
        format: args.format.format(&args.bootstrap)?,
        left: args.max_messages.unwrap_or(u64::MAX),
        read: 0,
        may_explain_wait: args.start() == StartAt::End
            && args.offset.is_none()
            && !args.format.is_quiet(),
        reading,
        connect_errors: ConnectErrors::default(),
        timeout: args.bootstrap.timeout_ms.map(Duration::from_millis),
        last_record_at: Instant::now(),
    };
    work.run().await
}

/// Returns the start offsets of `--last`.
async fn last_offsets(
    args: &ConsumeArgs,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, i64>, CommandError> {
    let Some(count) = args.last else {
        return Ok(BTreeMap::new());
    };
    let mut queries = Queries::new(&args.bootstrap)?;
    let starts = queries
        .log_offsets(partitions, OffsetSpec::Earliest)
        .await?;
    let ends = queries.log_offsets(partitions, OffsetSpec::Latest).await?;
    let offsets =
        partitions.iter().map(
            |partition| match starts.get(partition).zip(ends.get(partition)) {
                Some((start, end)) => Ok((partition.clone(), (end - i64::from(count)).max(*start))),
                None => Err(CommandError::Message(
                    format!("cannot look up the end of {partition}; see `seedlog cluster status`")
                        .into(),
                )),
            },
        );
    offsets.collect()
}

struct Work<'a> {
    args: &'a ConsumeArgs,
    driver: Driver<Consumer>,
    out: BufWriter<StdoutLock<'static>>,
    format: Format,
    left: u64,
    read: u64,
    may_explain_wait: bool,
    /// Partitions whose end was not reached.
    reading: BTreeSet<TopicPartition>,
    connect_errors: ConnectErrors,
    /// How long to wait for each next record.
    timeout: Option<Duration>,
    last_record_at: Instant,
}

impl Work<'_> {
    async fn run(mut self) -> Result<ExitCode, CommandError> {
        let mut interrupts = Interrupts::listen()?;
        let mut ended = Ok(ExitCode::SUCCESS);
        while self.left > 0 && !(self.args.exit_at_end && self.reading.is_empty()) {
            let driver_event = tokio::select! {
                biased;
                status = interrupts.first() => {
                    ended = Ok(status);
                    break;
                }
                // Available records come first; the output is flushed only when there are none.
                driver_event = self.driver.next() => driver_event,
                () = idle(self.last_record_at, self.timeout) => {
                    self.args.tally.on_timeout();
                    let mut topics = self.args.topics().into_iter();
                    if let Some(topic) = topics.find(|topic| self.driver.machine().is_gone(topic)) {
                        ended = Err(CommandError::Deleted { topic });
                    } else if !self.reading.is_empty() {
                        ended = Err(unread(&self.reading));
                    }
                    break;
                }
                () = time::sleep(FLUSH_AFTER), if !self.out.buffer().is_empty() => {
                    self.out.flush()?;
                    // Time blocked on standard output does not count as idle.
                    self.last_record_at = Instant::now();
                    continue;
                }
            };
            match driver_event {
                DriverEvent::Event(event) => self.happened(event)?,
                DriverEvent::CannotConnect { to, error } => {
                    self.connect_errors.report(&to, retriable(&to, error)?)
                }
            }
        }
        self.out.flush()?;
        self.args.summarize(self.read);
        ended
    }

    fn happened(&mut self, event: ConsumerEvent) -> Result<(), CommandError> {
        match event {
            ConsumerEvent::Batch(batch) => {
                self.connect_errors.end();
                self.write(&batch)?;
                self.last_record_at = Instant::now();
            }
            ConsumerEvent::EndOfPartition { partition, offset } => {
                if offset > 0 && self.read == 0 && std::mem::take(&mut self.may_explain_wait) {
                    print_note(
                        "waiting for new records; --from-beginning or --last N reads older ones",
                    );
                }
                self.reading.remove(&partition);
            }
            ConsumerEvent::OutOfRange { .. } | ConsumerEvent::Stopped { .. } => {
                self.out.flush()?;
                report_fault(event)?;
            }
            ConsumerEvent::Fetched(_) | ConsumerEvent::Positioned { .. } => {}
        }
        Ok(())
    }

    fn write(&mut self, batch: &ConsumedBatch) -> io::Result<()> {
        for record in &batch.records {
            if self.left == 0 {
                break;
            }
            self.args.tally.set_records(self.read + 1);
            self.format.write(&mut self.out, batch, record)?;
            self.left -= 1;
            self.read += 1;
        }
        Ok(())
    }
}

/// Returns the error that lists the partitions not read to their end.
fn unread(partitions: &BTreeSet<TopicPartition>) -> CommandError {
    let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    let text = format!(
        "timed out before these partitions were read to their end: {}; see `seedlog cluster status`, or raise --timeout-ms",
        names.join(", ")
    );
    CommandError::Message(text.into())
}

/// Warns of an out-of-range offset, and fails if a partition has stopped.
fn report_fault(event: ConsumerEvent) -> Result<(), CommandError> {
    match event {
        ConsumerEvent::OutOfRange { partition, offset } => print_error(format_args!(
            "offset out of range: {partition} does not hold offset {offset}"
        )),
        ConsumerEvent::Stopped {
            partition,
            fault: ConsumeFault::Deleted,
            ..
        } => {
            return Err(CommandError::Deleted {
                topic: partition.topic,
            });
        }
        ConsumerEvent::Stopped {
            partition,
            offset,
            fault,
        } => {
            let at = offset.map_or_else(String::new, |at| format!(" at offset {at}"));
            return Err(CommandError::Message(
                format!("cannot read {partition}{at}: {fault}").into(),
            ));
        }
        _ => {}
    }
    Ok(())
}

/// Completes when the idle timeout expires.
async fn idle(last_record_at: Instant, timeout: Option<Duration>) {
    match timeout {
        Some(timeout) => time::sleep_until(last_record_at + timeout).await,
        None => std::future::pending().await,
    }
}

/// How long output may stay buffered while no record arrives.
const FLUSH_AFTER: Duration = Duration::from_millis(5);
