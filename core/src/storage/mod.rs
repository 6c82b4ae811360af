//! The storage boundary: the core decides every byte on disk, and a driver only performs [`FileOp`]s.
//!
//! A state machine submits operations to the [`StorageQueue`]. The broker passes them to its driver and routes each [`Completion`]
//! back to its owner. In production and in simulation, the host must guarantee:
//!
//! 1. Operations on one file take effect and complete in submission order. A [`FileOp::Sync`] is exempt: later operations do not
//!    wait for it. Neither do they for a [`FileOp::Reserve`]. A [`FileOp::Read`] may complete after later operations that change
//!    none of its bytes.
//! 2. Operations on different files, or on directories, are unordered. A caller that needs an order waits for a completion.
//! 3. A [`FileOp::Sync`] makes durable at least the operations that had *completed* before its submission: changes to the named
//!    files, and creations, renames and removals in the named directories. Nothing else is durable, not even the existence of a
//!    file whose directory was never synced.
//! 4. Every operation completes exactly once, with its result or a [`StorageFault`]. It may take any time.
//! 5. After a failed `Sync` it is unknown which bytes are durable, so the core takes that log directory offline.
//! 6. No operation changes what a hard link from before the start shows. The driver copies such a file first.

use std::{collections::VecDeque, fmt, sync::Arc};

use bytes::Bytes;

mod atomic_file;
#[cfg(any(test, feature = "contract"))]
pub mod contract;
mod link_counts;
mod op;
mod part;
mod range_reader;

pub(crate) use atomic_file::{AtomicFile, ReadFile, ReadProgress};
pub use link_counts::LinkCounts;
pub use op::{
    Completion, DirEntry, EntryKind, FaultKind, FileOp, OpResult, StorageFault, StorageOp,
    SyncTarget,
};
pub use part::{ExpectedBatches, FileRange, Frame, Head, Part, WriteData};
pub use range_reader::{RangeError, RangeReader};

/// The backoff before a retry on a full disk.
pub(crate) const FULL_DISK_PAUSE_MS: u64 = 1_000;

/// One of the broker's data directories (`log.dirs`), by its position in the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogDirId(pub u16);

/// The path of a file or directory within a log directory; cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FilePath {
    dir: LogDirId,
    path: Arc<str>,
}

impl FilePath {
    /// Returns the path of the log directory itself.
    #[must_use]
    pub fn root(dir: LogDirId) -> Self {
        Self {
            dir,
            path: Arc::from(""),
        }
    }

    /// Returns the path of an entry in this directory.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        let path = if self.path.is_empty() {
            Arc::from(name)
        } else {
            Arc::from(format!("{}/{name}", self.path))
        };
        Self {
            dir: self.dir,
            path,
        }
    }

    /// Returns the parent directory; the root is its own parent.
    #[must_use]
    pub fn parent(&self) -> Self {
        let path = self.path.rsplit_once('/').map_or("", |(parent, _)| parent);
        Self {
            dir: self.dir,
            path: Arc::from(path),
        }
    }

    /// Returns the last component, empty for the root.
    #[must_use]
    pub fn name(&self) -> &str {
        let slash = self.path.bytes().rposition(|byte| byte == b'/');
        &self.path[slash.map_or(0, |at| at + 1)..]
    }

    /// Returns the log directory.
    #[must_use]
    pub const fn log_dir(&self) -> LogDirId {
        self.dir
    }

    /// Returns the path relative to the log directory, with `/` between components, empty for the root.
    #[must_use]
    pub fn relative(&self) -> &str {
        &self.path
    }
}

impl fmt::Display for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.path.is_empty() {
            "."
        } else {
            &self.path
        })
    }
}

impl fmt::Debug for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{self}", self.dir.0)
    }
}

/// A file that the core has opened; never reused within one incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub u64);

/// Counts a file's truncations. Ranges and syncs of an earlier generation are invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u32);

/// The machine that submitted an operation and gets its completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner(pub u32);

impl Owner {
    /// Discards the completion, as for a close or a best-effort removal.
    pub(crate) const NOBODY: Self = Self(0);

    /// The metadata log. The quorum loses its leader if these operations queue behind those of the partitions.
    pub const METADATA: Self = Self(1);
}

/// A submitted operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId {
    /// The recipient of the completion.
    pub owner: Owner,
    /// Counts all operations of this incarnation.
    pub seq: u64,
}

/// Operations on their way to the driver, in order.
#[derive(Debug, Default)]
pub struct StorageQueue {
    ops: VecDeque<StorageOp>,
    next_file: u64,
    next_op: u64,
    fetch_reads: FetchReads,
}

/// What the core has read for Fetch and ShareFetch requests. The driver's reads of their file ranges are not included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchReads {
    /// The size of the reads, of indexes too. The walk from an index entry to the first wanted batch is left out: only the index
    /// decides its length.
    pub bytes: u64,
    /// How often the batches of a partition had to be found on the disk.
    pub searches: u64,
}

impl StorageQueue {
    pub(crate) const fn fetch_reads(&self) -> FetchReads {
        self.fetch_reads
    }

    pub(crate) const fn count_fetch_reads(&mut self, more: FetchReads) {
        self.fetch_reads.bytes += more.bytes;
        self.fetch_reads.searches += more.searches;
    }

    /// Reserves an id for a file about to be opened.
    pub const fn new_file(&mut self) -> FileId {
        self.next_file += 1;
        FileId(self.next_file)
    }

    /// Submits an operation; its completion goes to `owner`.
    pub fn submit(&mut self, owner: Owner, op: FileOp) -> OpId {
        self.next_op += 1;
        let id = OpId {
            owner,
            seq: self.next_op,
        };
        self.ops.push_back(StorageOp { id, op });
        id
    }

    /// Takes the oldest operation that the driver has not seen yet.
    pub fn pop(&mut self) -> Option<StorageOp> {
        self.ops.pop_front()
    }

    /// Takes back the operations from position `first` on, to delay some. The caller keeps the order of those on one file.
    pub(crate) fn take_from(&mut self, first: usize) -> VecDeque<StorageOp> {
        self.ops.split_off(first)
    }

    /// Queues an operation from [`Self::take_from`] again.
    pub(crate) fn put_back(&mut self, op: StorageOp) {
        self.ops.push_back(op);
    }

    /// Returns how many operations the driver has not seen yet.
    pub(crate) fn len(&self) -> usize {
        self.ops.len()
    }

    /// Returns whether the driver has taken all operations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }
}

pub(crate) const EMPTY: Bytes = Bytes::new();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_join_and_split_at_slashes() {
        let root = FilePath::root(LogDirId(0));
        let directory = root.join("orders-0");
        let file = directory.join("00000000000000000000.log");
        assert_eq!(file.relative(), "orders-0/00000000000000000000.log");
        assert_eq!(file.parent(), directory);
        assert_eq!(directory.parent(), root);
        assert_eq!(root.parent(), root);
        assert_eq!(file.name(), "00000000000000000000.log");
        assert_eq!(root.name(), "");
    }

    #[test]
    fn operations_leave_in_submission_order() {
        let mut queue = StorageQueue::default();
        let root = FilePath::root(LogDirId(0));
        let first = queue.submit(Owner(1), FileOp::List { dir: root.clone() });
        let second = queue.submit(Owner(2), FileOp::CreateDir { dir: root });
        assert_eq!(queue.pop().map(|op| op.id), Some(first));
        assert_eq!(queue.pop().map(|op| op.id), Some(second));
        assert!(queue.is_empty());
    }
}
