//! The consumer's events, records and start positions.

use bytes::Bytes;

use crate::{
    batch::{OpenError, RecordFault, ScanFaultKind, TimestampType},
    client::Header,
    ids::{Epoch, Offset, TopicPartition},
    protocol::ErrorCode,
    time::Timestamp,
};

/// The start position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAt {
    /// At this offset.
    Offset(Offset),
    /// At the log start offset.
    Beginning,
    /// At the latest offset: only new records are read.
    End,
    /// At the first record with this timestamp or a later one; at the end if there is none.
    Timestamp(Timestamp),
}

/// A record that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The offset in the partition.
    pub offset: Offset,
    /// The create time or log append time.
    pub timestamp: Timestamp,
    /// The key, or null.
    pub key: Option<Bytes>,
    /// The value, or null.
    pub value: Option<Bytes>,
    /// Its headers in order.
    pub headers: Vec<Header>,
}

/// The records of one batch at or after the position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumedBatch {
    /// The partition.
    pub partition: TopicPartition,
    /// The records in order; never empty.
    pub records: Vec<ConsumedRecord>,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: Epoch,
    /// Whose clock the timestamps come from.
    pub timestamp_type: TimestampType,
    /// The position after the batch.
    pub next_offset: Offset,
    /// The high watermark in the Fetch response that carried the batch.
    pub high_watermark: Offset,
}

/// The per-partition fields of a Fetch response, without the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchSummary {
    /// The partition.
    pub partition: TopicPartition,
    /// The requested offset.
    pub fetch_offset: Offset,
    /// The error, or none.
    pub error: ErrorCode,
    /// The high watermark; -1 with an error.
    pub high_watermark: Offset,
    /// The log start offset; -1 with an error.
    pub log_start_offset: Offset,
    /// The last stable offset; -1 with an error.
    pub last_stable_offset: Offset,
    /// Bytes of records.
    pub bytes: usize,
}

/// Why the consumer stopped reading a partition. Assigning it again resumes reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeFault {
    /// The broker returned a non-retriable error.
    #[error("the broker returned {0}")]
    Rejected(ErrorCode),
    /// The topic was deleted; another one may have its name by now.
    #[error("the topic was deleted")]
    Deleted,
    /// The log does not hold the position, and `auto.offset.reset` is `none`.
    #[error("the offset is missing or out of range")]
    OutOfRange,
    /// A batch is corrupt.
    #[error("corrupt batch: {0}")]
    Corrupt(ScanFaultKind),
    /// A batch cannot be decompressed.
    #[error("cannot decompress a batch: {0}")]
    Unreadable(OpenError),
    /// A record cannot be parsed.
    #[error("malformed record: {0}")]
    Malformed(RecordFault),
}

/// An event that a consumer emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerEvent {
    /// The records of one fetched batch.
    Batch(ConsumedBatch),
    /// A partition's position was looked up, at first or after a reset.
    Positioned {
        /// The partition.
        partition: TopicPartition,
        /// The requested start position.
        start: StartAt,
        /// The resolved offset.
        offset: Offset,
    },
    /// A Fetch response arrived, with or without records.
    Fetched(FetchSummary),
    /// The position lies outside of the log; it is reset, unless `Stopped` follows.
    OutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The out-of-range offset.
        offset: Offset,
    },
    /// The position has come to the high watermark, or under `read_committed` to the last stable offset.
    EndOfPartition {
        /// The partition.
        partition: TopicPartition,
        /// The end offset reached.
        offset: Offset,
    },
    /// Reading of a partition stopped.
    Stopped {
        /// The partition.
        partition: TopicPartition,
        /// The offset of the bad batch or of the rejected fetch.
        offset: Option<Offset>,
        /// The error that stopped it.
        fault: ConsumeFault,
    },
}

impl ConsumerEvent {
    pub(super) const fn partition(&self) -> &TopicPartition {
        match self {
            Self::Batch(ConsumedBatch { partition, .. })
            | Self::Fetched(FetchSummary { partition, .. })
            | Self::Positioned { partition, .. }
            | Self::OutOfRange { partition, .. }
            | Self::EndOfPartition { partition, .. }
            | Self::Stopped { partition, .. } => partition,
        }
    }
}
