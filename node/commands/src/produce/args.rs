//! The options of `seedlog produce`.

use seedlog_core::{
    batch::{Compression, CompressionType},
    client::{Acks, ProducerConfig},
};

use super::{ConsoleProducer, LineReader};
use crate::{bootstrap::Bootstrap, schema::RegistryArgs};

/// Options of `seedlog produce`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("destination").required(true))]
pub struct ProduceArgs {
    /// The topic
    #[arg(value_name = "TOPIC", group = "destination")]
    pub(super) name: Option<String>,
    /// The topic, as in Kafka's tools
    #[arg(short, long, group = "destination")]
    pub(super) topic: Option<String>,
    /// The partition [default: by the key's hash; records without a key are spread over all]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub(super) partition: Option<i32>,
    /// Split each line into key and value at the first occurrence of this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) key_separator: Option<String>,
    /// Send a key or value that equals this text as null; a null value is a tombstone
    #[arg(long, value_name = "TEXT")]
    null_literal: Option<String>,
    #[command(flatten)]
    pub(super) encoding: Encoding,
    /// A header for every record; repeatable
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    pub(super) headers: Vec<(String, String)>,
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
    /// The size limit of a request, and so of a record, in bytes; the topic's max.message.bytes applies too
    #[arg(long, value_name = "BYTES", default_value_t = 1 << 20, value_parser = clap::value_parser!(u32).range(1..=i64::from(i32::MAX)))]
    max_request_size: u32,
    /// How long a record is retried before it is reported as failed, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 120_000)]
    delivery_timeout_ms: u64,
    /// Print only errors
    #[arg(short, long)]
    pub(super) quiet: bool,
    #[command(flatten)]
    pub bootstrap: Bootstrap,
    #[arg(skip)]
    pub console: Option<Box<ConsoleProducer>>,
}

impl ProduceArgs {
    /// Returns the producer's settings, and whether it is idempotent.
    pub(super) fn config(&self) -> (ProducerConfig, bool) {
        if let Some(console) = &self.console {
            return (console.config.clone(), console.is_idempotent);
        }
        let config = ProducerConfig {
            acks: self.acks,
            compression: Compression::of(self.compression_type),
            linger_ms: self.linger_ms,
            batch_size: self.batch_size,
            guarantee_message_order: true,
            delivery_timeout_ms: self.delivery_timeout_ms,
            max_block_ms: self.bootstrap.effective_timeout_ms(),
            max_request_size: self.max_request_size as usize,
            ..ProducerConfig::default()
        };
        (config, self.acks == Acks::All && !self.no_idempotence)
    }

    pub(super) fn reader(&self) -> LineReader {
        let own = || LineReader {
            key_separator: self.key_separator.clone(),
            null_marker: self.null_literal.clone(),
            ..LineReader::default()
        };
        self.console
            .as_ref()
            .map_or_else(own, |it| it.reader.clone())
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct Encoding {
    /// End lines only at LF and keep every other byte; by default CR and CRLF end a line too
    #[arg(long)]
    pub(super) raw: bool,
    /// Encode each value from JSON: with a schema file, which is registered under TOPIC-value, or with a subject's latest version
    #[arg(long, value_name = "FILE|SUBJECT")]
    pub(super) schema: Option<String>,
    /// The Protobuf message [default: the first]
    #[arg(long, value_name = "NAME", requires = "schema")]
    pub(super) message: Option<String>,
    #[command(flatten)]
    pub(super) registry: RegistryArgs,
}

fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err("expected NAME=VALUE".to_owned()),
    }
}

pub fn acks(text: &str) -> Result<Acks, String> {
    match text {
        "0" => Ok(Acks::None),
        "1" => Ok(Acks::Leader),
        "all" | "-1" => Ok(Acks::All),
        _ => Err("expected 0, 1 or all".to_owned()),
    }
}

pub fn compression(text: &str) -> Result<CompressionType, String> {
    (0..=4)
        .filter_map(CompressionType::from_id)
        .find(|codec| codec.name() == text)
        .ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}
