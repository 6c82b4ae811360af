//! The thread pool for blocking disk work: fsyncs, uncached reads and directory removals.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;
use seedlog_core::{
    ids::ConnectionId,
    storage::{Completion, FileId, OpId, OpResult, RecordBuffer, StorageFault},
};
use tokio::sync::mpsc::UnboundedSender;

use super::{
    copying::{Copied, Read},
    descriptors::OpenFile,
    fault::fault,
    journal::Commit,
    queue::{Kind, Queue},
    reclaimer::{Directory, Reclaimer},
    sync_set::SyncSet,
    tracked_paths::TrackedPath,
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
    Commit(Commit),
    /// Write the dirty pages of the log directories in one pass, ahead of this many queued fsyncs.
    WriteBack(usize),
    Read(Read),
    /// Bring bytes that a connection is about to send into the page cache.
    Warm {
        connection: ConnectionId,
        source: Arc<OpenFile>,
        at: u64,
        len: usize,
    },
    RemoveDir {
        id: OpId,
        path: PathBuf,
    },
    /// Close an unlinked file. That frees its blocks, which is slow for a large one.
    CloseUnlinked(Arc<OpenFile>),
}

impl Job {
    pub(super) fn is_lone_sync(&self) -> bool {
        matches!(self, Self::SyncFile(set, _) | Self::SyncPath(set, _) if set.has_one_part())
            || matches!(self, Self::Commit(_))
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::SyncFile(..) | Self::SyncPath(..) | Self::Commit(_) => Kind::Sync,
            Self::WriteBack(_) => Kind::WriteBack,
            Self::Read(_) | Self::Warm { .. } => Kind::Read,
            Self::RemoveDir { .. } | Self::CloseUnlinked(_) => Kind::Removal,
        }
    }
}

/// The result of a job.
#[derive(Debug)]
pub(crate) enum Done {
    /// An operation of the core, and the file whose waiting operations it unblocks.
    Storage(Completion, Option<FileId>),
    /// The creator thread has finished an entry.
    Created,
    /// An I/O thread has finished a job.
    Copied(Copied),
    /// Bytes are in the page cache, or cannot be read.
    Warmed(ConnectionId, Result<(), StorageFault>),
}

/// A pool that starts threads only when all that it has are busy.
#[derive(Debug)]
pub(crate) struct Workers {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    log_dirs: Vec<PathBuf>,
    reclaimer: Arc<Reclaimer>,
    fsyncs: OnceLock<Histogram>,
    /// The time of direct writes that the histogram has not counted yet.
    direct_time: Mutex<Duration>,
    /// The lowest sequence number of the operations for which an fsync has ended lately, or `u64::MAX`.
    progressed: AtomicU64,
    /// The memory for journal records, of which one is in flight at a time.
    record_buffer: Mutex<RecordBuffer>,
    buffers: Buffers,
    done: UnboundedSender<Done>,
}

impl Workers {
    pub(crate) fn new(
        log_dirs: Vec<PathBuf>,
        buffers: Buffers,
        done: UnboundedSender<Done>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                queue: Mutex::default(),
                wake: Condvar::new(),
                reclaimer: Reclaimer::new(log_dirs.clone()),
                log_dirs,
                fsyncs: OnceLock::new(),
                direct_time: Mutex::default(),
                progressed: AtomicU64::new(u64::MAX),
                record_buffer: Mutex::default(),
                buffers,
                done,
            }),
        }
    }

    pub(super) fn time_fsyncs(&self, histogram: Histogram) {
        self.shared.fsyncs.get_or_init(|| histogram);
    }

    /// Runs [`sys::write_direct`] on this thread. It does part of the next fsync's work, so it counts in that one's duration.
    pub(super) fn write_direct(&self, file: &File, at: u64, bytes: &[u8]) -> io::Result<bool> {
        let start = self.shared.fsyncs.get().map(|_| Instant::now());
        let result = sys::write_direct(file, at, bytes);
        if let Some(start) = start {
            *locked(&self.shared.direct_time) += start.elapsed();
        }
        result
    }

    pub(super) fn record_buffer(&self) -> MutexGuard<'_, RecordBuffer> {
        locked(&self.shared.record_buffer)
    }

    /// Fsyncs one file on this thread.
    pub(super) fn sync_inline(&self, file: &OpenFile) -> io::Result<()> {
        self.shared.time_fsync(|| file.sync_data())
    }

    pub(super) fn take_fsync_progress(&self) -> Option<u64> {
        let oldest = self.shared.progressed.swap(u64::MAX, Ordering::Relaxed);
        (oldest != u64::MAX).then_some(oldest)
    }

    pub(crate) fn submit(&self, jobs: impl IntoIterator<Item = Job>) {
        let (waiting, idle, threads) = {
            let mut queue = locked(&self.shared.queue);
            jobs.into_iter().for_each(|job| queue.push(job));
            (queue.waiting(), queue.idle, queue.threads)
        };
        for _ in 0..waiting.min(idle) {
            self.shared.wake.notify_one();
        }
        if threads == 0 && !self.shared.start_thread() {
            // Without any thread, the caller runs the jobs.
            self.shared.drain(Queue::take_any);
        }
    }

    pub(super) fn reclaim(&self, file: Arc<OpenFile>) {
        self.shared.reclaimer.push(file);
    }

    pub(crate) fn prestart(&self) {
        locked(&self.shared.queue).wanted = THREADS_PRESTARTED;
        self.shared.start_thread();
    }

    /// Runs the jobs of an [awaited](SyncSet::awaited) set on the pool and this thread, and waits for them.
    pub(crate) fn perform_awaited(&self, set: &SyncSet, jobs: Vec<Job>) -> io::Result<OpResult> {
        let mut jobs = jobs.into_iter();
        let own = jobs.next();
        let is_shared = jobs.len() > 0;
        if is_shared {
            locked(&self.shared.queue).is_helped = true;
            self.submit(jobs);
        }
        if let Some(own) = own {
            self.shared.perform(own);
        }
        if is_shared {
            self.shared.drain(Queue::take_sync);
            locked(&self.shared.queue).is_helped = false;
        }
        set.wait()
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        locked(&self.shared.queue).closed = true;
        self.shared.wake.notify_all();
    }
}

impl Shared {
    fn start_thread(self: &Arc<Self>) -> bool {
        let shared = Arc::clone(self);
        locked(&self.queue).threads += 1;
        let started = thread::Builder::new()
            .name("seedlog-disk".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || shared.work());
        match started {
            Ok(_) => true,
            Err(error) => {
                let mut queue = locked(&self.queue);
                queue.threads -= 1;
                tracing::warn!(%error, threads = queue.threads, "cannot start another disk thread");
                false
            }
        }
    }

    fn work(self: &Arc<Self>) {
        let is_wanted = {
            let queue = locked(&self.queue);
            queue.threads < queue.wanted
        };
        if is_wanted {
            self.start_thread();
        }
        let mut queue = locked(&self.queue);
        loop {
            if let Some(job) = queue.take() {
                let kind = job.kind();
                if kind == Kind::Sync && queue.wants_another() {
                    self.wake.notify_one();
                }
                drop(queue);
                self.perform(job);
                queue = locked(&self.queue);
                queue.ended(kind);
                if kind == Kind::WriteBack {
                    self.wake.notify_all();
                }
                // Starting a thread costs more than many an fsync. Add one at a time, only if a backlog remains after a whole job,
                // and not while the event loop waits.
                let is_missed = queue.waiting() > queue.threads && queue.threads < THREADS_MAX;
                if is_missed && !queue.is_helped {
                    drop(queue);
                    self.start_thread();
                    queue = locked(&self.queue);
                }
            } else if queue.closed {
                return;
            } else {
                queue.idle += 1;
                queue = self
                    .wake
                    .wait(queue)
                    .unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
            }
        }
    }

    fn drain(&self, next: impl Fn(&mut Queue) -> Option<Job>) {
        loop {
            let Some(job) = next(&mut locked(&self.queue)) else {
                return;
            };
            self.perform(job);
        }
    }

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

    fn perform(&self, job: Job) {
        let done = match job {
            Job::SyncFile(set, file) => self.end_fsync(&set, self.time_fsync(|| file.sync_data())),
            Job::SyncPath(set, tracked) => self.end_fsync(&set, self.time_fsync(|| tracked.sync())),
            Job::Commit(commit) => Some(self.time_fsync(|| commit.perform(&self.record_buffer))),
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
            Job::Warm {
                connection,
                source,
                at,
                len,
            } => Some(Done::Warmed(
                connection,
                warm(&self.buffers, &source, at, len),
            )),
            Job::RemoveDir { id, path } => {
                self.reclaimer
                    .remove(Directory::new(id, path, self.done.clone()));
                None
            }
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

/// Reads bytes to have them in the page cache and to learn whether they can be read at all.
fn warm(buffers: &Buffers, source: &File, at: u64, len: usize) -> Result<(), StorageFault> {
    let bytes = read_at_most(buffers, source, at, len).map_err(|error| fault(&error))?;
    if bytes.len() < len {
        return Err(fault(&io::ErrorKind::UnexpectedEof.into()));
    }
    Ok(())
}

/// Locks a mutex, ignoring poisoning.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// With more dirty data per fsync, a pass over the file system saves little, or mostly writes unrelated data.
const DIRTY_BYTES_PER_FSYNC: usize = 256 * 1024;

/// Bounds how long a pass delays every fsync, those of the metadata log included.
const DIRTY_BYTES_MAX: usize = 128 << 20;

/// Syncs of several files overlap in the device; more threads than this gain nothing on any disk that was measured.
const THREADS_MAX: usize = 8;

const THREADS_PRESTARTED: usize = 6;

/// The deepest call is a recursive directory removal, two levels in Kafka's layout.
const STACK_BYTES: usize = 128 * 1024;
