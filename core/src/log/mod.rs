//! One partition's log: segments, indexes and leader epochs, in Kafka's directory layout.
//!
//! A [`Log`] does no I/O. It submits [`FileOp`](crate::storage::FileOp)s, handles their completions, and emits [`LogEvent`]s.
//!
//! | state | serves | leads to |
//! | --- | --- | --- |
//! | closed | nothing | opening, by [`Log::open`] |
//! | opening | nothing; recovery or a truncation runs | open, offline, or deleted if the directory is another topic's |
//! | open | appends, reads, lookups, flushes | opening by a truncation, offline, deleted |
//! | offline | nothing | deleted, by [`Log::delete`] |
//! | deleted | nothing; [`LogEvent::Deleted`] follows once the directory is removed | |
//!
//! [`Log::end`] is assigned, [`Log::readable_end`] is confirmed, [`Log::written_end`] is in the segments, and [`Log::flushed_end`] is
//! durable. Only a truncation or a failed append lowers them. Start reading in `tail`, which explains how they move.
//!
//! | component | owns |
//! | --- | --- |
//! | `Segments` | the segment list and log start offset; rolls, index files, swaps, deletion |
//! | `Durability` | the four end offsets, flush state |
//! | `Tail` | the newest batches, for the journal, followers, consumers and the segment writer |
//! | `Reader` | fetch, lookup, rebuild and scrub jobs |
//! | `Epochs` | the leader epoch cache and its checkpoint |
//! | `Recovery` | the steps of opening and truncating |
//! | `Producers`, `WriteTimes`, `Cleaner` | their own state and files |
//!
//! A component takes the others that it needs as parameters, and returns a failure instead of taking the log offline itself.
//!
//! Besides the storage contract, the host guarantees:
//!
//! - Completions for this log's [`Owner`](crate::storage::Owner) are passed to it.
//! - A [`FlushSet`] is submitted before any other input, and [`Log::flush_done`] follows its success.
//! - A failed fsync, of a flush set or in [`LogEvent::SyncFailed`], fails the whole log directory.
//! - The checkpointed recovery point never exceeds [`Log::recovery_point`], and is lowered durably before a truncation below it.

mod append;
pub mod checkpoint;
mod checksummed;
mod cleaner;
mod continuity;
mod durability;
mod env;
mod epoch_cache;
mod epochs;
mod event;
mod flush;
mod flush_set;
mod flushed;
pub(crate) mod import;
mod index_progress;
mod index_search;
mod integrity;
pub(crate) mod journaling;
mod machine;
mod max_timestamps;
mod memory_index;
pub(crate) mod mirroring;
mod offset_index;
mod open_hint;
pub mod partition_metadata;
mod probe;
mod producers;
mod read;
mod recovery;
mod retention;
mod scan;
mod segment;
mod segments;
mod side_files;
mod tail;
pub(crate) mod tiering;
mod time_index;
mod truncate;

mod write_times;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use cleaner::{PassBudget, Removals};
pub(crate) use epochs::EPOCH_FILE;
pub use event::{
    AppendBatch, AppendError, Appended, FetchSlice, FoundOffset, Listing, LogContext, LogEvent,
    LookupOutcome, LookupTarget, RangeOptions, ReadError, ReadForm, ReadId, ReadOutcome,
    ReadRequest,
};
pub(crate) use flush_set::FlushSet;
pub use flush_set::PendingFlush;
pub(crate) use integrity::{Integrity, Replicas};
pub(crate) use journaling::{JournalEntry, PendingCommit};
pub use machine::Log;
pub use open_hint::OpenHint;
pub use probe::{LogProbe, LogState};
#[cfg(test)]
pub(crate) use producers::tests::sequenced_batch;
pub(crate) use producers::{AbortedTxn, SequenceError, Sequenced};
pub(crate) use read::{RECORDS_BYTES_MAX, ScrubStep};
pub use scan::HEADER_BYTES;
pub(crate) use segment::{is_log_file, segment_base, segment_name};
pub use segments::set_aside_name;
pub(crate) use tail::{TailPolicy, TailUsage, unpin_request};
