//! The producer's input records and delivery reports.

use bytes::Bytes;

use crate::{
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
    time::Timestamp,
};

/// A header of a record: a name and a value that may be null.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The name.
    pub key: Bytes,
    /// The value.
    pub value: Option<Bytes>,
}

/// A record to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceRecord {
    /// The topic.
    pub topic: TopicName,
    /// The partition. If unset, the key's hash decides, or without a key the sticky partitioner.
    pub partition: Option<i32>,
    /// The timestamp; without one the time of sending.
    pub timestamp: Option<Timestamp>,
    /// The key, or null.
    pub key: Option<Bytes>,
    /// The value, or null.
    pub value: Option<Bytes>,
    /// The headers in order.
    pub headers: Vec<Header>,
    /// A caller-chosen id, returned in the delivery report.
    pub token: u64,
}

impl ProduceRecord {
    /// Creates a record of a value alone.
    #[must_use]
    pub const fn new(topic: TopicName, value: Bytes, token: u64) -> Self {
        Self {
            topic,
            partition: None,
            timestamp: None,
            key: None,
            value: Some(value),
            headers: Vec::new(),
            token,
        }
    }

    /// Returns an upper bound of the bytes the record takes in a batch.
    #[must_use]
    pub fn size_max(&self) -> usize {
        let field = |bytes: &Option<Bytes>| VARINT_MAX + bytes.as_ref().map_or(0, Bytes::len);
        let header = |header: &Header| VARINT_MAX + header.key.len() + field(&header.value);
        RECORD_OVERHEAD_MAX
            + field(&self.key)
            + field(&self.value)
            + self.headers.iter().map(header).sum::<usize>()
    }
}

const VARINT_MAX: usize = 5;
/// Size, attributes, timestamp delta, offset delta and number of headers at their longest.
const RECORD_OVERHEAD_MAX: usize = 5 + 1 + 10 + 5 + 5;

/// Why the producer rejected a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// `buffer.memory` is used up; try again after a report.
    #[error("buffer.memory is exhausted by unacknowledged records")]
    BufferFull {
        /// The record, given back.
        record: Box<ProduceRecord>,
    },
    /// The record can never fit a request.
    #[error("a record of {size} bytes is larger than max.request.size {max}")]
    TooLarge {
        /// Its size, overhead included.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// The timestamp lies before 1970.
    #[error("timestamp {timestamp} is negative")]
    NegativeTimestamp {
        /// The timestamp.
        timestamp: Timestamp,
    },
    /// The partition is a negative number.
    #[error("partition {partition} is negative")]
    NegativePartition {
        /// The partition.
        partition: i32,
    },
}

/// The delivery outcome of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Written at consecutive offsets and acknowledged.
    Delivered {
        /// The offset of the first record; -1 if an old broker omitted it.
        base_offset: Offset,
        /// The broker's time, if the topic stamps records with it.
        log_append_time: Option<Timestamp>,
        /// The log start offset at that time; -1 if an old broker omitted it.
        log_start_offset: Offset,
    },
    /// Sent with `acks=0`: it may or may not have been written.
    Unacknowledged,
    /// Definitely not written.
    Failed(Failure),
    /// Written or not, once or several times: a transmission was lost or timed out.
    Unknown(Failure),
}

/// Why a batch failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The broker's last error.
    #[error("{0}")]
    Rejected(ErrorCode),
    /// `delivery.timeout.ms` passed; with the last error of the batch or of one before it, if there
    /// was one.
    #[error("delivery.timeout.ms expired{}", after(.0))]
    TimedOut(ErrorCode),
    /// The topic or partition did not become known in time.
    #[error("unknown topic or partition ({0})")]
    NoSuchPartition(ErrorCode),
    /// The connection was lost and `retries` is used up.
    #[error("the connection was lost")]
    ConnectionLost,
    /// The batch or the request cannot be encoded.
    #[error("the records cannot be encoded")]
    Unencodable,
}

fn after(error: &ErrorCode) -> String {
    match error {
        ErrorCode::None => " without a response".to_owned(),
        error => format!(" (last error: {error})"),
    }
}

/// One record of a batch that was reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// The record's caller-chosen id.
    pub token: u64,
    /// Its timestamp as it was sent.
    pub timestamp: Timestamp,
}

/// The final report of a batch. Every accepted record appears in exactly one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryReport {
    /// The partition; `None` if it was not even chosen.
    pub partition: Option<TopicPartition>,
    /// The records in order of their offsets.
    pub records: Vec<Sent>,
    /// Whether the records were written.
    pub outcome: Outcome,
    /// The number of send attempts. Each one that was not rejected may have appended the batch.
    pub transmissions: u32,
    /// The number of attempts rejected with an error that rules out an append.
    pub rejections: u32,
    /// The broker's message for the last reported error.
    pub message: Option<Box<str>>,
}

impl DeliveryReport {
    /// Lists the records with offset and timestamp as the log has them, if they were delivered.
    pub fn delivered(&self) -> impl Iterator<Item = (u64, Offset, Timestamp)> + '_ {
        let placed = match self.outcome {
            Outcome::Delivered {
                base_offset,
                log_append_time,
                ..
            } if base_offset >= 0 => Some((base_offset, log_append_time)),
            _ => None,
        };
        placed.into_iter().flat_map(|(base, append_time)| {
            (base..).zip(&self.records).map(move |(offset, record)| {
                let timestamp = append_time.unwrap_or(record.timestamp);
                (record.token, offset, timestamp)
            })
        })
    }
}
