//! `seedlog bench`: a producer that reports its throughput and the latency of acknowledgements.

use std::time::Duration;

use bytes::Bytes;
use hdrhistogram::Histogram;
use seedlog_core::{
    batch::{Compression, CompressionType},
    client::{
        Acks, ClientConfig, ClientInput, ClientMachine as _, DeliveryReport, Idempotence, Outcome,
        ProduceRecord, Producer, ProducerConfig, SendError,
    },
    ids::TopicName,
};
use seedlog_server::client::{Driver, DriverEvent};
use serde_json::json;
use tokio::{
    signal::unix::SignalKind,
    time::{Instant, sleep_until},
};

use super::{
    bootstrap::{Bootstrap, CommandError, retriable},
    connect_errors::ConnectErrors,
    json,
    output::print,
    produce::{acks, compression},
};

/// Responses are read between bursts.
const BURST_RECORDS: u64 = 256;
/// A record that is later than this was held up by the cluster, not by the timer, and its wait counts as latency.
const TIMER_SLACK: Duration = Duration::from_millis(2);
/// Values are slices of this much random data, which no codec can compress.
const POOL_BYTES: usize = 4 << 20;
const PERCENTILES: [(&str, f64); 5] = [
    ("p50", 0.5),
    ("p95", 0.95),
    ("p99", 0.99),
    ("p99.9", 0.999),
    ("max", 1.0),
];

#[derive(Debug, clap::Args)]
pub struct BenchArgs {
    /// An existing topic; it keeps the records
    #[arg(value_name = "TOPIC", required_unless_present = "topic")]
    name: Option<String>,
    /// The topic, as in Kafka's tools
    #[arg(short, long, conflicts_with = "name")]
    topic: Option<String>,
    /// Records per second [default: as many as the cluster takes]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// How long to send
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// The size of each value, which is random
    #[arg(long, value_name = "BYTES", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    record_size: u32,
    /// Required acknowledgements: the ISR (all) or the leader (1)
    #[arg(long, value_name = "ACKS", default_value = "all", value_parser = required_acks)]
    acks: Acks,
    /// The compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "CODEC", default_value = "none", value_parser = compression)]
    compression_type: CompressionType,
    /// How long a batch waits for more records, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 0)]
    linger_ms: u64,
    /// The batch size before compression, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 262_144)]
    batch_size: usize,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

fn required_acks(text: &str) -> Result<Acks, &'static str> {
    let acks = acks(text).ok().filter(|acks| *acks != Acks::None);
    acks.ok_or("expected 1 or all; without acknowledgements there is no latency")
}

struct Run<'a> {
    args: &'a BenchArgs,
    driver: Driver<Producer>,
    topic: TopicName,
    pool: Bytes,
    start: Instant,
    sent: u64,
    /// In microseconds.
    latencies: Histogram<u64>,
    failed: usize,
    last_failure: String,
}

pub async fn run(args: &BenchArgs) -> Result<(), CommandError> {
    let name = args.name.as_ref().or(args.topic.as_ref());
    let topic = TopicName::new(name.expect("one is required"));
    args.bootstrap.partitions(&topic, &[]).await?;
    let config = ProducerConfig {
        acks: args.acks,
        compression: Compression::of(args.compression_type),
        linger_ms: args.linger_ms,
        batch_size: args.batch_size,
        max_block_ms: args.bootstrap.effective_timeout_ms(),
        ..ProducerConfig::default()
    };
    let client = args.bootstrap.client("bench")?;
    let producer = match args.acks {
        Acks::All => {
            Producer::idempotent(client, config, Idempotence::IfSupported).expect("acks is all")
        }
        _ => Producer::new(client, config),
    };
    let mut pool = vec![0; POOL_BYTES + args.record_size as usize];
    getrandom::fill(&mut pool).map_err(std::io::Error::other)?;
    let mut run = Run {
        args,
        driver: args
            .bootstrap
            .driver(producer, ClientConfig::CONTROL_BYTES_MAX),
        topic,
        pool: pool.into(),
        start: Instant::now(),
        sent: 0,
        latencies: Histogram::new(3).expect("a valid precision"),
        failed: 0,
        last_failure: String::new(),
    };
    run.produce().await?;
    run.report()
}

impl Run<'_> {
    /// Ctrl-C ends the run at once, with the figures so far.
    async fn produce(&mut self) -> Result<(), CommandError> {
        let mut interrupts = seedlog_server::signals::listen(SignalKind::interrupt())?;
        let end = self.start + Duration::from_secs(self.args.seconds.into());
        let mut connect_errors = ConnectErrors::default();
        loop {
            let is_sending = Instant::now() < end;
            if !is_sending && self.driver.machine().outstanding() == 0 {
                return Ok(());
            }
            if !is_sending {
                self.driver.machine_now().0.flush();
            }
            let has_room = is_sending && self.send_due()?;
            let due = self
                .due()
                .map(|due| due.min(end))
                .filter(|due| *due > Instant::now());
            let pause = async {
                match due {
                    Some(due) => sleep_until(due).await,
                    None => tokio::task::yield_now().await,
                }
            };
            tokio::select! {
                biased;
                _ = interrupts.recv() => return Ok(()),
                driver_event = self.driver.next() => match driver_event {
                    DriverEvent::Event(report) => self.record(&report),
                    DriverEvent::CannotConnect { to, error } => connect_errors.report(&to, retriable(&to, error)?),
                },
                () = pause, if has_room => {}
                () = sleep_until(end), if is_sending => {}
            }
        }
    }

    /// Returns when the next record is due, if there is a rate.
    fn due(&self) -> Option<Instant> {
        Some(self.start + Duration::from_secs(self.sent) / self.args.rate?)
    }

    /// Returns `false` if the producer's buffer is full.
    fn send_due(&mut self) -> Result<bool, CommandError> {
        let (now, size) = (Instant::now(), self.args.record_size as usize);
        let mut has_room = true;
        for _ in 0..BURST_RECORDS {
            let since = match self.due() {
                Some(due) if due > now => break,
                Some(due) if now - due > TIMER_SLACK => due,
                _ => now,
            };
            let at = (self.sent as usize).wrapping_mul(size) % POOL_BYTES;
            let token = (since - self.start).as_micros() as u64;
            let record =
                ProduceRecord::new(self.topic.clone(), self.pool.slice(at..at + size), token);
            let (producer, now) = self.driver.machine_now();
            match producer.send(now, record) {
                Ok(()) => self.sent += 1,
                Err(SendError::BufferFull { .. }) => {
                    has_room = false;
                    break;
                }
                Err(error) => return Err(CommandError::Message(error.to_string().into())),
            }
        }
        // The driver's timer would round a due deadline up to the next millisecond.
        let (producer, now) = self.driver.machine_now();
        producer.handle(now, ClientInput::Timeout);
        Ok(has_room)
    }

    fn record(&mut self, report: &DeliveryReport) {
        if let Outcome::Failed(failure) | Outcome::Unknown(failure) = report.outcome {
            self.failed += report.records.len();
            self.last_failure = failure.to_string();
            return;
        }
        let now = self.start.elapsed().as_micros() as u64;
        for record in &report.records {
            let latency = now.saturating_sub(record.token);
            self.latencies.record(latency).expect("the histogram grows");
        }
    }

    fn report(&self) -> Result<(), CommandError> {
        let (records, seconds) = (self.latencies.len(), self.start.elapsed().as_secs_f64());
        let rate = records as f64 / seconds;
        let megabytes = rate * f64::from(self.args.record_size) / 1e6;
        let latencies = PERCENTILES
            .map(|(name, share)| (name, self.latencies.value_at_quantile(share) as f64 / 1e3));
        if self.args.json {
            let latencies = latencies.map(|(name, millis)| (name.to_owned(), json!(millis)));
            json::print(json!({
                "records": records,
                "failed": self.failed,
                "seconds": seconds,
                "records_per_second": rate,
                "megabytes_per_second": megabytes,
                "latency_ms": serde_json::Map::from_iter(latencies),
            }))?;
        } else {
            print(format_args!(
                "{records} records in {seconds:.1} s: {rate:.0} records/s, {megabytes:.1} MB/s"
            ))?;
            let latencies = latencies.map(|(name, millis)| format!("{name} {millis:.2}"));
            print(format_args!("latency in ms: {}", latencies.join(", ")))?;
        }
        match self.failed {
            0 => Ok(()),
            failed => Err(CommandError::Message(
                format!(
                    "failed records: {failed}; last error: {}",
                    self.last_failure
                )
                .into(),
            )),
        }
    }
}
