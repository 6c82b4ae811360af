//! The threads for blocking disk work: fsyncs, large writes, uncached reads and directory removals.
//!
//! The metadata log has a pool of its own. A priority in the shared one would not do: long fsyncs can occupy all its threads.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;
use seedlog_core::{
    ids::ConnectionId,
    storage::{Completion, FileId, LinkCounts, OpId, OpResult, Owner, StorageFault},
};
use tokio::sync::mpsc::UnboundedSender;

use super::{
    copying::{Copied, Read},
    descriptors::OpenFile,
    fault::fault,
    gathering::{AlignedBuffers, GatheredWrite},
    journal,
    pool::Pool,
    queue::Kind,
    range::Cold,
    reclaimer::{Directory, Reclaimer},
    sync_set::SyncSet,
    tracked_paths::TrackedPath,
    unsharing::Replacement,
};
use crate::{
    shard::{Buffers, READ_BYTES},
    sys,
};

#[derive(Debug)]
pub(crate) enum Job {
    SyncFile(Arc<SyncSet>, Arc<OpenFile>),
    /// Fsync a directory or a closed file.
    SyncPath(Arc<SyncSet>, Arc<TrackedPath>),
    /// Write and fsync a record of the journal.
    Commit(GatheredWrite),
    Write(GatheredWrite),
    /// Write the dirty pages of the log directories in one pass, ahead of this many queued fsyncs.
    WriteBack(usize),
    Read(Read),
    /// Bring bytes that a connection is about to send into the page cache.
    Warm {
        connection: ConnectionId,
        cold: Cold,
    },
    RemoveDir {
        id: OpId,
        path: PathBuf,
    },
    /// Copy a file that may have another name, or fsync the directory afterwards.
    Unshare(Box<Replacement>),
    /// Close an unlinked file. That frees its blocks, which is slow for a large one.
    CloseUnlinked(Arc<OpenFile>),
}

impl Job {
    pub(super) fn is_lone_sync(&self) -> bool {
        matches!(self, Self::SyncFile(set, _) | Self::SyncPath(set, _) if set.has_one_part())
    }

    fn is_for_metadata(&self) -> bool {
        let id = match self {
            Self::SyncFile(set, _) | Self::SyncPath(set, _) => set.id(),
            Self::Read(read) => Some(read.id),
            _ => None,
        };
        id.is_some_and(|id| id.owner == Owner::METADATA)
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::SyncFile(..) | Self::SyncPath(..) | Self::Commit(_) => Kind::Sync,
            Self::Write(_) => Kind::Write,
            Self::WriteBack(_) => Kind::WriteBack,
            Self::Read(_) | Self::Warm { .. } | Self::Unshare(_) => Kind::Read,
            Self::RemoveDir { .. } | Self::CloseUnlinked(_) => Kind::Removal,
        }
    }
}

/// The result of a job.
#[derive(Debug)]
pub(crate) enum Done {
    /// An operation of the core, and the file whose waiting operations it unblocks.
    Storage(Completion, Option<FileId>),
    /// A write to a file, up to this position, has ended.
    Gathered(Completion, FileId, u64),
    /// The creator thread has finished an entry.
    Created,
    /// An I/O thread has finished a job.
    Copied(Copied),
    /// A step of a file's replacement has ended.
    Unshared(Box<Replacement>, Result<(), StorageFault>),
    /// Bytes are in the page cache, or cannot be read.
    Warmed(ConnectionId, Result<(), StorageFault>),
}

#[derive(Debug)]
pub(crate) struct Workers {
    shared: Arc<Shared>,
    bulk: Arc<Pool>,
    metadata: Arc<Pool>,
}

/// What the jobs of all pools use.
#[derive(Debug)]
pub(super) struct Shared {
    log_dirs: Vec<PathBuf>,
    reclaimer: Arc<Reclaimer>,
    fsyncs: OnceLock<Histogram>,
    /// The time of direct writes that the histogram has not counted yet.
    direct_time: Mutex<Duration>,
    /// The lowest sequence number of the operations for which an fsync has ended lately, or `u64::MAX`.
    progressed: AtomicU64,
    aligned: AlignedBuffers,
    buffers: Buffers,
    done: UnboundedSender<Done>,
}

impl Workers {
    pub(crate) fn new(
        log_dirs: Vec<PathBuf>,
        link_counts: LinkCounts,
        buffers: Buffers,
        done: UnboundedSender<Done>,
    ) -> Self {
        let shared = Arc::new(Shared {
            reclaimer: Reclaimer::new(log_dirs.clone(), link_counts),
            log_dirs,
            fsyncs: OnceLock::new(),
            direct_time: Mutex::default(),
            progressed: AtomicU64::new(u64::MAX),
            aligned: AlignedBuffers::default(),
            buffers,
            done,
        });
        Self {
            bulk: Pool::new("seedlog-disk", THREADS_PRESTARTED, Arc::clone(&shared)),
            metadata: Pool::new("seedlog-quorum", METADATA_THREADS, Arc::clone(&shared)),
            shared,
        }
    }

    pub(super) fn time_fsyncs(&self, histogram: Histogram) {
        self.shared.fsyncs.get_or_init(|| histogram);
    }

    /// Performs a write on this thread. A direct one does part of the next fsync's work, so it counts in that one's duration.
    pub(super) fn write_inline(&self, write: &GatheredWrite) -> io::Result<()> {
        let histogram = self.shared.fsyncs.get().filter(|_| write.bypasses_cache);
        let start = histogram.map(|_| Instant::now());
        let result = write.perform(&self.shared.aligned);
        if let Some(start) = start {
            *locked(&self.shared.direct_time) += start.elapsed();
        }
        result
    }

    pub(super) fn free_buffers(&self) {
        self.shared.aligned.clear();
    }

    /// Fsyncs one file on this thread.
    pub(super) fn sync_inline(&self, file: &OpenFile) -> io::Result<()> {
        self.shared.time_fsync(|| file.sync_data())
    }

    pub(super) fn take_fsync_progress(&self) -> Option<u64> {
        let oldest = self.shared.progressed.swap(u64::MAX, Ordering::Relaxed);
        (oldest != u64::MAX).then_some(oldest)
    }

    /// The jobs must belong to one operation.
    pub(crate) fn submit(&self, jobs: impl IntoIterator<Item = Job>) {
        let mut jobs = jobs.into_iter().peekable();
        match jobs.peek().is_some_and(Job::is_for_metadata) {
            true => self.metadata.submit(jobs),
            false => self.bulk.submit(jobs),
        }
    }

    pub(super) fn reclaim(&self, file: Arc<OpenFile>) {
        self.shared.reclaimer.push(file);
    }

    pub(crate) fn prestart(&self) {
        self.bulk.start_thread();
    }

    /// Runs the jobs of an [awaited](SyncSet::awaited) set on the pool and this thread, and waits for them.
    pub(crate) fn perform_awaited(&self, set: &SyncSet, jobs: Vec<Job>) -> io::Result<OpResult> {
        self.bulk.perform_with_help(jobs);
        set.wait()
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.bulk.close();
        self.metadata.close();
    }
}

impl Shared {
    fn time_fsync<T>(&self, fsync: impl FnOnce() -> T) -> T {
        self.reclaimer.on_commit();
        let Some(histogram) = self.fsyncs.get() else {
            return fsync();
        };
        let start = Instant::now();
        let result = fsync();
        let direct = std::mem::take(&mut *locked(&self.direct_time));
        histogram.observe((direct + start.elapsed()).as_secs_f64());
        result
    }

    fn end_fsync(&self, set: &SyncSet, result: io::Result<()>) -> Option<Done> {
        if let Some(id) = set.id() {
            self.progressed.fetch_min(id.seq, Ordering::Relaxed);
        }
        set.end(result)
    }

    pub(super) fn perform(&self, job: Job) {
        let done = match job {
            Job::SyncFile(set, file) => self.end_fsync(&set, self.time_fsync(|| file.sync_data())),
            Job::SyncPath(set, tracked) => self.end_fsync(&set, self.time_fsync(|| tracked.sync())),
            Job::Commit(write) => Some(self.time_fsync(|| journal::commit(write, &self.aligned))),
            Job::Write(write) => Some(write.finish(&self.aligned)),
            Job::WriteBack(fsyncs) => {
                for dir in &self.log_dirs {
                    sys::write_back(
                        dir,
                        fsyncs
                            .saturating_mul(DIRTY_BYTES_PER_FSYNC)
                            .min(DIRTY_BYTES_MAX),
                    );
                }
                None
            }
            Job::Read(Read {
                id,
                file,
                source,
                at,
                len,
            }) => {
                let result = read_at_most(&self.buffers, &source, at, len).map(OpResult::Data);
                let result = result.map_err(|error| fault(&error));
                Some(Done::Storage(Completion { id, result }, Some(file)))
            }
            Job::Warm { connection, cold } => {
                let result = cold.warm().map_err(|error| fault(&error));
                Some(Done::Warmed(connection, result))
            }
            Job::RemoveDir { id, path } => {
                self.reclaimer
                    .remove(Directory::new(id, path, self.done.clone()));
                None
            }
            Job::Unshare(replacement) => Some(replacement.perform()),
            Job::CloseUnlinked(file) => {
                drop(file);
                None
            }
        };
        if let Some(done) = done {
            // Fails only if the shard was dropped.
            let _ = self.done.send(done);
        }
    }
}

/// Reads up to `len` bytes; fewer only at the end of the file.
pub(super) fn read_at_most(
    buffers: &Buffers,
    source: &File,
    at: u64,
    len: usize,
) -> io::Result<Bytes> {
    if len > READ_BYTES {
        // A worker's heap would keep the memory.
        return buffers.read(len, |bytes| fill(source, at, bytes));
    }
    let mut bytes = vec![0; len];
    let filled = fill(source, at, &mut bytes)?;
    bytes.truncate(filled);
    Ok(Bytes::from(bytes))
}

fn fill(source: &File, at: u64, bytes: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < bytes.len() {
        let position = at.saturating_add(u64::try_from(filled).unwrap_or(u64::MAX));
        match source.read_at(&mut bytes[filled..], position) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Locks a mutex, ignoring poisoning.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// With more dirty data per fsync, a pass over the file system saves little, or mostly writes unrelated data.
const DIRTY_BYTES_PER_FSYNC: usize = 256 * 1024;

/// Bounds how long a pass occupies the device, which delays the fsyncs of the metadata log too.
const DIRTY_BYTES_MAX: usize = 128 << 20;

const THREADS_PRESTARTED: usize = 6;

/// A commit fsyncs the segment and `synced-mark` at the same time.
const METADATA_THREADS: usize = 2;
