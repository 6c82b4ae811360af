//! Kafka's client properties, parsed into the configurations of the machines.

use seedlog_wire::{
    batch::{Compression, CompressionType},
    client::{
        Acks, Admin, ClientConfig, ConsumerConfig, GroupConfig, IsolationLevel, OffsetReset,
        ProducerConfig, TransactionConfig,
    },
};

use crate::runtime::Timeout;

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) client: ClientConfig,
    pub(crate) producer: ProducerConfig,
    /// If unset, idempotence is enabled where `acks` and `retries` allow it.
    pub(crate) idempotence: Option<bool>,
    pub(crate) transaction: TransactionConfig,
    pub(crate) consumer: ConsumerConfig,
    pub(crate) isolation: IsolationLevel,
    pub(crate) group: GroupConfig,
    pub(crate) is_cooperative: bool,
    pub(crate) max_poll_records: usize,
    pub(crate) api_timeout_ms: u64,
}

const BOOLEANS: &[(&str, bool)] = &[("true", true), ("false", false)];
const ACKS: &[(&str, Acks)] = &[
    ("0", Acks::None),
    ("1", Acks::Leader),
    ("-1", Acks::All),
    ("all", Acks::All),
];
const CODECS: &[(&str, CompressionType)] = &[
    ("none", CompressionType::None),
    ("gzip", CompressionType::Gzip),
    ("snappy", CompressionType::Snappy),
    ("lz4", CompressionType::Lz4),
    ("zstd", CompressionType::Zstd),
];
const RESETS: &[(&str, OffsetReset)] = &[
    ("earliest", OffsetReset::Earliest),
    ("latest", OffsetReset::Latest),
    ("none", OffsetReset::None),
];
const ISOLATION_LEVELS: &[(&str, IsolationLevel)] = &[
    ("read_uncommitted", IsolationLevel::ReadUncommitted),
    ("read_committed", IsolationLevel::ReadCommitted),
];
/// librdkafka's names, and the Java client's class. The value says whether rebalances are cooperative.
const STRATEGIES: &[(&str, bool)] = &[
    ("range,roundrobin", false),
    ("cooperative-sticky", true),
    (
        "org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
        true,
    ),
];

impl Settings {
    pub(crate) fn new(client: ClientConfig) -> Self {
        Self {
            client,
            producer: ProducerConfig::default(),
            idempotence: None,
            transaction: TransactionConfig::new(""),
            consumer: ConsumerConfig::default(),
            isolation: IsolationLevel::default(),
            group: GroupConfig::new("", []),
            is_cooperative: false,
            max_poll_records: 500,
            api_timeout_ms: Admin::DEFAULT_API_TIMEOUT_MS,
        }
    }

    pub(crate) fn api_timeouts(&self) -> Vec<Timeout> {
        vec![Timeout::call("default.api.timeout.ms", self.api_timeout_ms)]
    }

    pub(crate) fn producer_timeouts(&self) -> Vec<Timeout> {
        vec![
            Timeout::call("request.timeout.ms", self.client.request_timeout_ms),
            Timeout::call("max.block.ms", self.producer.max_block_ms),
            Timeout::call("delivery.timeout.ms", self.producer.delivery_timeout_ms),
        ]
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let Self {
            client,
            producer,
            consumer,
            group,
            ..
        } = self;
        match name {
            "client.id" => client.client_id = value.into(),
            "request.timeout.ms" => client.request_timeout_ms = number(value, 1)?,
            "default.api.timeout.ms" => self.api_timeout_ms = number(value, 1)?,
            "socket.connection.setup.timeout.ms" => {
                client.connection_setup_timeout_ms = number(value, 1)?
            }
            "retry.backoff.ms" => client.retry_backoff_ms = number(value, 0)?,
            "metadata.max.age.ms" => client.metadata_max_age_ms = number(value, 0)?,
            "allow.auto.create.topics" => {
                client.allow_auto_create_topics = one_of(value, BOOLEANS)?
            }
            "acks" => producer.acks = one_of(value, ACKS)?,
            "enable.idempotence" => self.idempotence = Some(one_of(value, BOOLEANS)?),
            "compression.type" => producer.compression = Compression::of(one_of(value, CODECS)?),
            "batch.size" => producer.batch_size = number(value, 0)?,
            "linger.ms" => producer.linger_ms = number(value, 0)?,
            "retries" => producer.retries = number(value, 0)?,
            "max.in.flight.requests.per.connection" => producer.max_in_flight = number(value, 1)?,
            "delivery.timeout.ms" => producer.delivery_timeout_ms = number(value, 1)?,
            "max.block.ms" => producer.max_block_ms = number(value, 0)?,
            "max.request.size" => producer.max_request_size = number(value, 0)?,
            "buffer.memory" => producer.buffer_memory = number(value, 0)?,
            "transaction.timeout.ms" => self.transaction.transaction_timeout_ms = number(value, 1)?,
            "auto.offset.reset" => consumer.offset_reset = one_of(value, RESETS)?,
            "isolation.level" => self.isolation = one_of(value, ISOLATION_LEVELS)?,
            "fetch.min.bytes" => consumer.fetch_min_bytes = number(value, 0)?,
            "fetch.max.wait.ms" => consumer.fetch_max_wait_ms = number(value, 0)?,
            "max.partition.fetch.bytes" => consumer.max_partition_fetch_bytes = number(value, 0)?,
            "max.poll.records" => self.max_poll_records = number(value, 1)?,
            "max.poll.interval.ms" => group.rebalance_timeout_ms = number(value, 1)?,
            "partition.assignment.strategy" => self.is_cooperative = one_of(value, STRATEGIES)?,
            "session.timeout.ms" => group.session_timeout_ms = number(value, 1)?,
            "heartbeat.interval.ms" => group.heartbeat_interval_ms = number(value, 1)?,
            _ => {
                return Err(
                    "no such setting; the book's page \"The Rust client\" lists them".to_owned(),
                );
            }
        }
        Ok(())
    }
}

fn number<T: TryFrom<i32>>(value: &str, min: i32) -> Result<T, String> {
    let number = value.parse::<i32>().ok().filter(|number| *number >= min);
    number
        .and_then(|number| number.try_into().ok())
        .ok_or_else(|| {
            format!(
                "expected a number from {min} to {}, not {value:?}",
                i32::MAX
            )
        })
}

fn one_of<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let found = choices
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(value));
    found.map(|(_, choice)| *choice).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("expected one of {}, not {value:?}", names.join(", "))
    })
}
