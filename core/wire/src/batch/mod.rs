//! Record batches v2: the unit that producers send, the log stores and consumers read.
//!
//! The leader's [`Validator`] checks the header, the checksum, the compression framing and every
//! record in one pass, and sets the max timestamp from the records. The records stay the
//! producer's bytes unless the topic sets another codec or some clients could not read them.
//! [`Batch::assign`] sets base offset and leader epoch, which the checksum does not cover;
//! [`BatchIter`] walks batches again when they are read or recovered. No input causes a panic.
//!
//! # Error codes
//!
//! [`BatchError::kafka_code`] returns Kafka 4.3's codes, in Kafka's order of checks:
//!
//! | rejected because | code |
//! | --- | --- |
//! | no records, no complete batch | `INVALID_RECORD` |
//! | length below 14, magic below 0 or above 2 | `CORRUPT_MESSAGE` |
//! | magic 0 or 1 | `INVALID_RECORD` |
//! | Zstandard before Produce version 7 | `UNSUPPORTED_COMPRESSION_TYPE` |
//! | a second batch | `INVALID_RECORD` |
//! | base offset other than 0 | `INVALID_RECORD` |
//! | above `max.message.bytes`, as sent or recompressed | `MESSAGE_TOO_LARGE` |
//! | smaller than a header, checksum | `CORRUPT_MESSAGE` |
//! | codec 5 to 7 | `UNSUPPORTED_COMPRESSION_TYPE` |
//! | count, last offset delta, control batch, missing sequence | `INVALID_RECORD` |
//! | record malformed, key missing in a compacted topic | `INVALID_RECORD` |
//! | timestamp out of range or stamped as the broker | `INVALID_TIMESTAMP` |
//! | above `segment.bytes` | `RECORD_LIST_TOO_LARGE` |
//!
//! `UNSUPPORTED_FOR_MESSAGE_FORMAT` cannot arise any more: only format 2 is stored. Errors that
//! differ from Kafka's on purpose:
//!
//! - Codec 5 to 7, records that cannot be decompressed, negative timestamps in a recompressed batch:
//!   Kafka throws an exception and returns `UNKNOWN_SERVER_ERROR`. Here the error says
//!   what is wrong; neither is retried by clients.
//! - Records that decompress beyond the bound are `MESSAGE_TOO_LARGE`; Kafka 4.3 has no bound.
//! - At most [`REJECTED_RECORDS_MAX`] records are listed in one response.
//! - Offset deltas that do not count up by one are `INVALID_RECORD` in a compressed batch (Kafka:
//!   `UNKNOWN_SERVER_ERROR`) and renumbered in an uncompressed one (Kafka stores them unchanged).
//! - Records are parsed as strictly in a compressed batch as in a plain one; Kafka skips fields of
//!   the former without comparing them with the record's size.
//! - Header keys are bytes: a recompressed batch keeps a key that is not UTF-8, where Kafka writes
//!   replacement characters.

mod builder;
mod codec;
pub mod control;
pub mod crc;
mod error;
mod header;
mod large;
mod lookup;
mod marker;
mod pace;
mod prevalidated;
mod recompress;
mod record;
mod retain;
mod scan;
mod stored;
mod validate;
pub mod varint;

#[cfg(test)]
mod tests;

pub use builder::{BatchBuilder, BuildError, NewRecord, ProducerState};
pub use codec::{CodecError, Compression, compress, decompress};
pub use error::{BatchError, REJECTED_RECORDS_MAX, RejectReason, RejectedRecord};
#[cfg(test)]
pub(crate) use error::{
    CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TIMESTAMP, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE,
    UNSUPPORTED_COMPRESSION_TYPE,
};
pub use header::{
    Attributes, BatchHeader, CompressionType, HEADER_SIZE, HeaderFault, LOG_OVERHEAD, MAGIC_V2,
    NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP, TimestampType,
    increment_sequence,
};
pub use large::LargeBatch;
pub use lookup::{TimestampOffset, first_at_or_after, max_timestamp};
pub use marker::Marker;
pub use prevalidated::Prevalidated;
pub use recompress::{RecompressError, recompress};
pub use record::{Headers, OpenError, Record, RecordFault, RecordHeader, RecordIter, Records};
pub use scan::{BatchIter, BatchView, ScanFault, ScanFaultKind, batch_size};
pub use stored::Batch;
pub use validate::{ProduceRules, Validator, deep_check, validate_produce};
