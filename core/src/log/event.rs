//! The requests, results and events that a log exchanges with its host.

use bytes::Bytes;

use crate::{
    event::{Event, OfflineReason, StartReason},
    ids::{Epoch, Offset, Uuid},
    planted::PlantedSet,
    storage::{FilePath, Part, StorageFault, StorageQueue},
    time::{Now, Timestamp},
};

use super::scan::{BatchMetadata, HEADER_BYTES};

/// The environment of a call into a log: the time, the storage queue and the event sink.
#[derive(Debug)]
pub struct LogContext<'a> {
    /// The monotonic and wall clocks.
    pub now: Now,
    /// The queue for submitting file operations.
    pub storage: &'a mut StorageQueue,
    /// The events that the log emits.
    pub events: &'a mut Vec<LogEvent>,
    /// The enabled planted bugs; always empty in a release.
    pub planted: PlantedSet,
}

/// The caller's id for a read or lookup; unique among those in flight on one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// An event that a log emits to its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEvent {
    /// Recovery is complete: the log accepts reads and appends.
    Opened {
        /// The log start offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
        /// Whether recovery scanned and verified batches.
        recovered: bool,
        /// The topic id from `partition.metadata`, if any.
        topic_id: Option<Uuid>,
    },
    /// Every record below `end` is written or has its space reserved, and will not be rolled back.
    Readable {
        /// The new [`Log::readable_end`](super::Log::readable_end).
        end: Offset,
    },
    /// The indexes of a rolled segment are written. The host should flush under any flush policy, because the next
    /// startup scans the segment unless they are durable.
    SealWritten,
    /// A write failed. The batches at or above `from` are rolled back, and the log end offset is `from` again.
    AppendFailed {
        /// The first offset that was rolled back.
        from: Offset,
        /// The storage error.
        fault: StorageFault,
    },
    /// A pending read completed.
    ReadDone {
        /// The id of the request.
        id: ReadId,
        /// The batches, or the error.
        result: Result<FetchSlice, ReadError>,
    },
    /// A pending lookup completed.
    LookupDone {
        /// The id of the request.
        id: ReadId,
        /// The matching record if there is one, or the error.
        result: Result<Option<FoundOffset>, ReadError>,
    },
    /// The records below `start` have exceeded retention. The log is unchanged: the host must make the new log start
    /// offset durable, then call [`Log::delete_before`](super::Log::delete_before).
    RetentionDue {
        /// The new log start offset.
        start: Offset,
        /// The retention limit that was exceeded.
        reason: StartReason,
    },
    /// The log start offset changed.
    StartMoved {
        /// The new log start offset.
        start: Offset,
        /// The cause of the change.
        reason: StartReason,
    },
    /// The entry of an epoch is durable in `leader-epoch-checkpoint`.
    EpochRecorded {
        /// The latest durable epoch.
        epoch: Epoch,
    },
    /// A requested truncation is complete.
    Truncated {
        /// The log end offset.
        end: Offset,
    },
    /// A requested close is complete, and all its writes are durable.
    Closed,
    /// The log is offline and can only be deleted.
    Offline {
        /// The affected file.
        file: FilePath,
        /// The position of the corruption, if known.
        at: Option<u64>,
        /// Why the log went offline.
        reason: OfflineReason,
    },
    /// The directory belongs to another topic and was not modified. This log is unusable: the host must move the
    /// directory aside, clear the partition's checkpoint entries and create a new log.
    Foreign {
        /// The topic id from `partition.metadata`, if any.
        owner: Option<Uuid>,
        /// Whether the directory contains no records.
        is_empty: bool,
    },
    /// The whole log directory has failed: after a failed fsync its durable state is unknown, or a segment that the journal holds
    /// stays unwritable.
    SyncFailed {
        /// The file or directory that has failed.
        path: FilePath,
        /// The storage error.
        fault: StorageFault,
    },
    /// The log is being deleted. Its directory is durably renamed, so the name can be reused.
    Unlinked,
    /// A whole-log deletion is complete: nothing is left on disk.
    Deleted,
    /// An event for operators and checkers, which the host forwards unchanged.
    Notice(Event),
}

/// A validated batch to append, split into header and records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendBatch {
    /// The header; base offset and leader epoch are overwritten.
    pub head: [u8; HEADER_BYTES],
    /// The records, compressed or not.
    pub body: Bytes,
}

impl AppendBatch {
    /// Splits exactly one batch; `None` if the header is invalid or its size does not match.
    #[must_use]
    pub fn split(bytes: &Bytes) -> Option<Self> {
        let head = *bytes.first_chunk::<HEADER_BYTES>()?;
        let facts = BatchMetadata::read(&head)?;
        (usize::try_from(facts.size).ok()? == bytes.len()).then(|| Self {
            head,
            body: bytes.slice(HEADER_BYTES..),
        })
    }
}

impl From<crate::batch::Batch> for AppendBatch {
    fn from(batch: crate::batch::Batch) -> Self {
        Self {
            head: *batch.head(),
            body: batch.body().clone(),
        }
    }
}

/// An accepted append: its offsets are assigned, and its write or reservation is submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// The broker's timestamp, when the batch carries one (`LogAppendTime`).
    pub log_append_time: Option<Timestamp>,
    /// The log start offset at the time of the append.
    pub log_start: Offset,
}

/// Why an append was rejected. The log is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The log is not open yet, or is being truncated; try again.
    #[error("the log is not open")]
    NotOpen,
    /// The log went offline.
    #[error("the log is offline")]
    Offline,
    /// The batch is invalid, or its last offset overflows.
    #[error("not a batch that can be appended")]
    Malformed,
    /// The epoch is older than one that this log has seen.
    #[error("epoch {given} is older than {latest}")]
    StaleEpoch {
        /// The leader epoch of the append.
        given: Epoch,
        /// The latest leader epoch of the log.
        latest: Epoch,
    },
    /// A batch with preassigned offsets does not continue the log.
    #[error("offset {found} does not continue the log at {expected}")]
    Unordered {
        /// The log end offset.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
}

/// A request to read batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The first offset to read. An offset inside a batch returns the whole batch.
    pub offset: Offset,
    /// The maximum size of the result.
    pub max_bytes: u32,
    /// Whether the first batch is returned whole even if it is larger than `max_bytes`.
    pub min_one_batch: bool,
    /// No record at or past this offset is returned, nor any byte of its batch.
    pub limit: Offset,
    /// Whether the batches are read, or only located.
    pub form: ReadForm,
    /// The id for [`LogEvent::ReadDone`].
    pub id: ReadId,
}

/// How a read returns its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadForm {
    /// As verified bytes in memory.
    Bytes,
    /// As a file range, which the driver verifies when it sends it.
    Range(RangeOptions),
}

/// The particulars of a [`ReadForm::Range`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RangeOptions {
    /// Records below this offset are never truncated. The driver copies later ones, because bytes that are queued in a socket
    /// would follow a change of the file.
    pub settled: Offset,
    /// A result of up to this size is returned as bytes instead, if the tail has its batches.
    pub memory_bytes_max: u32,
    /// Empty batches are left out. If there are no others, the result is the last of them.
    pub hides_empty_batches: bool,
    /// Fills [`FetchSlice::headers`].
    pub listing: Option<Listing>,
}

/// The batch headers that a reader wants, in order to send only some of the batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listing {
    /// No batch that starts at or past this offset is listed, unless it is the first.
    pub until: Offset,
    /// Transactional batches are verified, because the reader will skip some for their headers. Empty and control batches always
    /// are.
    pub verifies_transactional: bool,
}

/// The immediate result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// The read completed.
    Ready(FetchSlice),
    /// [`LogEvent::ReadDone`] follows.
    Pending,
    /// The read failed.
    Failed(ReadError),
}

/// Why a read or lookup failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the log start offset or above the log end offset.
    #[error("offset is not within [{start}, {end}]")]
    OutOfRange {
        /// The log start offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// The log is not open yet, or is being truncated; try again.
    #[error("the log is not open")]
    NotOpen,
    /// The log went offline.
    #[error("the log is offline")]
    Offline,
    /// The records of a batch cannot be decompressed or parsed.
    #[error("records cannot be read")]
    Unreadable,
}

/// Whole batches, in order, from one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchSlice {
    /// The data, as buffers or file ranges.
    pub parts: Vec<Part>,
    /// The total size in bytes.
    pub size: usize,
    /// The base offset of the first batch; the requested offset if the slice is empty.
    pub base_offset: Offset,
    /// The offset after the last batch; the requested offset if the slice is empty.
    pub next_offset: Offset,
    /// The headers of the batches of a file range, if the read had a [`Listing`].
    pub headers: Vec<[u8; HEADER_BYTES]>,
}

/// The target of a lookup, as in ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupTarget {
    /// The log start offset (-2).
    Earliest,
    /// The log end offset (-1).
    Latest,
    /// The record with the largest timestamp (-3).
    MaxTimestamp,
    /// The first record at or after this time.
    Timestamp(i64),
}

/// The immediate result of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupOutcome {
    /// The lookup completed; `None` if no record matches.
    Ready(Option<FoundOffset>),
    /// [`LogEvent::LookupDone`] follows.
    Pending,
    /// The lookup failed.
    Failed(ReadError),
}

/// A record found by a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset of the record.
    pub offset: Offset,
    /// Its timestamp, -1 for the start and the end of the log.
    pub timestamp: i64,
    /// Its leader epoch, if known.
    pub epoch: Option<Epoch>,
}
