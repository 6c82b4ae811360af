//! The common interface of the third-party clients under test.

use std::{fmt, time::Duration};

use serde_json::{Value, json};

/// A record, as it is to be produced or as it was consumed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub partition: i32,
    /// Unknown before it is produced.
    pub offset: Option<i64>,
    /// Left to the client when absent.
    pub timestamp: Option<i64>,
    pub key: Option<String>,
    pub value: Option<String>,
    pub headers: Vec<(String, Option<String>)>,
}

impl Record {
    /// Creates a record with only a value.
    pub fn of(partition: i32, value: &str) -> Self {
        Self {
            partition,
            offset: None,
            timestamp: None,
            key: None,
            value: Some(value.to_owned()),
            headers: Vec::new(),
        }
    }

    pub fn to_json(&self) -> Value {
        json!({
            "partition": self.partition, "timestamp": self.timestamp, "key": self.key, "value": self.value,
            "headers": self.headers,
        })
    }

    pub fn from_json(json: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(ToOwned::to_owned);
        let header = |pair: &Value| Some((text(&pair[0])?, text(&pair[1])));
        Some(Self {
            partition: i32::try_from(json["partition"].as_i64()?).ok()?,
            offset: Some(json["offset"].as_i64()?),
            timestamp: Some(json["timestamp"].as_i64()?),
            key: text(&json["key"]),
            value: text(&json["value"]),
            headers: json["headers"]
                .as_array()?
                .iter()
                .map(header)
                .collect::<Option<_>>()?,
        })
    }
}

/// Where a consumer starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Offset(i64),
    Time(i64),
    Beginning,
}

/// The parameters of a consume job.
#[derive(Debug, Clone)]
pub struct Consume<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub start: Start,
    pub count: usize,
    /// The client's fetch size limit, per response and per partition.
    pub fetch_bytes: Option<i32>,
    pub timeout_ms: u64,
    /// Overrides the default of Java and franz-go; librdkafka has it already.
    pub is_read_committed: bool,
}

impl<'a> Consume<'a> {
    /// Consumes `count` records from `start`, with default limits and a timeout that suits a busy machine.
    pub fn of(topic: &'a str, partition: i32, start: Start, count: usize) -> Self {
        Self {
            topic,
            partition,
            start,
            count,
            fetch_bytes: None,
            timeout_ms: 30_000,
            is_read_committed: false,
        }
    }
}

/// The parameters of a produce job.
#[derive(Debug, Clone, Copy)]
pub struct Produce<'a> {
    pub topic: &'a str,
    pub codec: &'a str,
    pub acks: &'a str,
    pub records: &'a [Record],
}

/// An error that a client reported.
#[derive(Debug)]
pub struct Failure {
    /// Kafka's error code, if the client exposes it.
    pub code: Option<i64>,
    pub message: String,
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self {
            code: None,
            message,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// A client library or tool.
pub trait Client: Send {
    /// The name used in reports and topic names.
    fn name(&self) -> &'static str;
    /// Whether an application can set timestamps, and distinguish empty from null.
    fn is_library(&self) -> bool {
        true
    }
    /// Produces records and returns their offsets.
    fn produce(&mut self, job: Produce<'_>) -> Result<Vec<i64>, Failure>;
    /// Produces records with a pause after each, and retries failures.
    fn keep_producing(&mut self, job: Produce<'_>, pace: Duration) -> Result<Vec<i64>, Failure>;
    /// Consumes records; returns fewer than requested on a timeout.
    fn consume(&mut self, job: &Consume<'_>) -> Result<Vec<Record>, Failure>;
    /// Looks an offset up by time.
    fn offset_for_time(
        &mut self,
        topic: &str,
        partition: i32,
        time: i64,
    ) -> Result<Option<i64>, Failure>;
    /// Writes a topic's configs back as they are, if the client can: how many, and the names of those that changed.
    fn configs_round_trip(&mut self, topic: &str) -> Result<Option<(u64, Vec<String>)>, Failure>;
    /// Creates a topic of one partition.
    fn create_topic(&mut self, topic: &str) -> Result<(), Failure>;
}

/// The codecs of Kafka's record batches.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
