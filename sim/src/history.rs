//! The client history: the requests and responses that checkers verify.

use std::fmt;

use seedlog_core::ids::Uuid;

pub use crate::partition_table::PartitionTable;
use crate::{
    admin_operation::Order,
    batch::{SeenRecord, ValueId},
};

/// One produce of one batch, over all its transmissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

/// A partition's index in the scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionRef(pub usize);

/// The producer's `acks` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Acks {
    /// `acks=0`: no response.
    None,
    /// `acks=1`: the leader has the batch.
    Leader,
    /// `acks=all`: the whole ISR has the batch.
    All,
}

impl Acks {
    /// Returns the number on the wire.
    #[must_use]
    pub const fn wire(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// Values of one batch: consecutive numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Values {
    /// The first value.
    pub first: ValueId,
    /// The number of values.
    pub count: u32,
}

impl Values {
    /// Returns the values in order.
    pub fn iter(self) -> impl Iterator<Item = ValueId> {
        (self.first.0..self.first.0 + u64::from(self.count)).map(ValueId)
    }
}

/// How a produce ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Acknowledged.
    Ok(Acked),
    /// Rejected with an error code that guarantees that this attempt appended nothing.
    Failed(i16),
    /// Indeterminate: a timeout, a disconnect, or an error after which the batch may be stored.
    Unknown(i16),
}

/// The fields of a successful Produce response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acked {
    /// Offset of the first record.
    pub base: i64,
    /// Log-append time, or -1.
    pub append_time: i64,
    /// First offset of the log, or -1.
    pub log_start: i64,
}

/// A history entry.
#[derive(Clone, Debug, PartialEq)]
pub enum Note {
    /// A produce began.
    Invoked {
        /// The write's id.
        write: WriteId,
        /// The target partition.
        partition_ref: PartitionRef,
        /// The `acks` setting.
        acks: Acks,
        /// The record values.
        values: Values,
        /// Timestamp of all records, milliseconds.
        timestamp: i64,
    },
    /// The Produce request was sent or retried.
    Transmitted {
        /// The write's id.
        write: WriteId,
    },
    /// One attempt got a response or was abandoned.
    Responded {
        /// The write's id.
        write: WriteId,
        /// The attempt's result.
        outcome: Outcome,
    },
    /// The producer is done with it; no further transmission follows.
    Settled {
        /// The write's id.
        write: WriteId,
        /// Whether it ended with an acknowledgement.
        acknowledged: bool,
    },
    /// A request timed out.
    Overdue {
        /// A description of the request.
        what: String,
        /// The destination node.
        node: usize,
        /// When the connection was made, on the clients' clock.
        connected: u64,
        /// When the request was sent, on the clients' clock.
        requested: u64,
    },
    /// A reader received a Fetch response.
    Polled {
        /// The partition read.
        partition_ref: PartitionRef,
        /// The fetch offset.
        from: i64,
        /// The records from that offset on.
        records: Vec<SeenRecord>,
        /// The high watermark in the response.
        high_watermark: i64,
        /// The log start offset in the response, or -1.
        log_start: i64,
        /// When the request was sent, on the clients' clock.
        requested: u64,
    },
    /// A reader got OFFSET_OUT_OF_RANGE and resets to the log start offset.
    Reset {
        /// The partition read.
        partition_ref: PartitionRef,
        /// Its position.
        at: i64,
    },
    /// A reader received a ListOffsets response.
    Bounds {
        /// The partition queried.
        partition_ref: PartitionRef,
        /// The log start offset, if requested.
        start: Option<i64>,
        /// The high watermark, if requested.
        end: Option<i64>,
        /// When the request was sent, on the clients' clock.
        requested: u64,
    },
    /// A reader of the final read has read everything up to the high watermark.
    Drained {
        /// The partition read.
        partition_ref: PartitionRef,
        /// First offset of the log.
        start: i64,
        /// The high watermark it stopped at.
        end: i64,
    },
    /// Reads of a partition fail with an error.
    Unreadable {
        /// The failing partition.
        partition_ref: PartitionRef,
        /// The error code.
        code: i16,
    },
    /// An admin request was sent or retried.
    Ordered {
        /// The partition that it concerns.
        partition_ref: PartitionRef,
        /// The admin operation.
        order: Order,
    },
    /// An admin client requested a topic's deletion.
    DeletionRequested {
        /// The topic.
        topic_id: Uuid,
    },
    /// An admin operation succeeded.
    Obeyed {
        /// The partition that it concerns.
        partition_ref: PartitionRef,
        /// The admin operation.
        order: Order,
    },
    /// The controller rejected the last admin request, which had no effect.
    Declined {
        /// The partition that it concerns.
        partition_ref: PartitionRef,
        /// The admin operation.
        order: Order,
        /// The error code.
        code: i16,
    },
    /// A deleted topic was recreated.
    Recreated,
    /// The topics exist.
    TopicsReady,
    /// A response violated the protocol.
    Garbled {
        /// A description of the violation.
        what: String,
    },
}

impl Note {
    pub(crate) const fn partition_state_mut(&mut self) -> Option<&mut PartitionRef> {
        match self {
            Self::Invoked { partition_ref, .. }
            | Self::Polled { partition_ref, .. }
            | Self::Reset { partition_ref, .. }
            | Self::Bounds { partition_ref, .. }
            | Self::Drained { partition_ref, .. }
            | Self::Unreadable { partition_ref, .. }
            | Self::Ordered { partition_ref, .. }
            | Self::Obeyed { partition_ref, .. }
            | Self::Declined { partition_ref, .. } => Some(partition_ref),
            _ => None,
        }
    }
}

/// Reports replace this form by the partition's name.
impl fmt::Display for PartitionRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition_ref {}", self.0)
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invoked {
                write,
                partition_ref,
                acks,
                values,
                ..
            } => write!(
                f,
                "write {} of {}+{} to {partition_ref} acks={}",
                write.0,
                values.first,
                values.count,
                acks.wire()
            ),
            Self::Transmitted { write } => write!(f, "write {} sent", write.0),
            Self::Responded { write, outcome } => match outcome {
                Outcome::Ok(acked) => write!(f, "write {} acknowledged at {}", write.0, acked.base),
                Outcome::Failed(code) => write!(f, "write {} refused with {code}", write.0),
                Outcome::Unknown(code) => write!(f, "write {} unknown ({code})", write.0),
            },
            Self::Settled {
                write,
                acknowledged,
            } => write!(f, "write {} settled, acknowledged: {acknowledged}", write.0),
            Self::Overdue { what, .. } => write!(f, "overdue: {what}"),
            Self::Polled {
                partition_ref,
                from,
                records,
                high_watermark,
                ..
            } => write!(
                f,
                "read {} records of {partition_ref} from {from}, high watermark {high_watermark}",
                records.len()
            ),
            Self::Reset { partition_ref, at } => {
                write!(f, "reader of {partition_ref} at {at} begins anew")
            }
            Self::Bounds {
                partition_ref,
                start,
                end,
                ..
            } => {
                write!(f, "{partition_ref} has start {start:?} end {end:?}")
            }
            Self::Drained {
                partition_ref,
                start,
                end,
            } => {
                write!(f, "{partition_ref} drained from {start} to {end}")
            }
            Self::Unreadable {
                partition_ref,
                code,
            } => {
                write!(f, "{partition_ref} answers readers with error {code}")
            }
            Self::DeletionRequested { topic_id } => write!(f, "topic {topic_id} is to be deleted"),
            Self::Ordered { order, .. } => write!(f, "orders {order:?}"),
            Self::Obeyed { order, .. } => write!(f, "is obeyed: {order:?}"),
            Self::Declined { order, code, .. } => write!(f, "is refused with {code}: {order:?}"),
            Self::Recreated => f.write_str("a topic is created anew"),
            Self::TopicsReady => f.write_str("topics exist"),
            Self::Garbled { what } => write!(f, "garbled answer: {what}"),
        }
    }
}
