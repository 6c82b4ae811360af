//! Frees the blocks of large deleted files in small steps, between commits.
//!
//! Freeing a gigabyte at once blocks every fsync on the device, for up to a second with the `discard` mount option. A file is
//! unlinked first, so a crash leaves nothing to resume. Readers hold a shared lock, and their file stays whole until they close it.

use std::{
    collections::VecDeque,
    fs::{File, TryLockError},
    io,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use super::{OpenFile, Space, workers::locked};

/// Also the alignment of each new length. A truncation inside a large folio would zero bytes that `sendfile` has queued.
pub(super) const STEP_BYTES: u64 = 2 << 20;
/// Between commits, each step is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 6;
/// A journaling file system returns at once, and discards the blocks with its next commit.
const STEP_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The disk counts as idle after this long without a commit.
const IDLE_AFTER: Duration = Duration::from_millis(100);
/// With more files queued, deletion falls behind the writes, and stops pausing.
const PACED_FILES_MAX: usize = 32;
/// The removal of a directory opens no more files while this many are queued.
const DIRECTORY_FILES_MAX: usize = 8;

#[derive(Debug, Default)]
struct Queue {
    files: VecDeque<Arc<OpenFile>>,
    /// Files that a reader still has open.
    in_use: VecDeque<Arc<OpenFile>>,
    has_thread: bool,
}

/// Has a thread only while there is something to free.
#[derive(Debug, Default)]
pub(super) struct Reclaimer {
    log_dirs: Vec<PathBuf>,
    queue: Mutex<Queue>,
    changed: Condvar,
    has_committed: AtomicBool,
}

impl Reclaimer {
    pub(super) fn new(log_dirs: Vec<PathBuf>) -> Arc<Self> {
        Arc::new(Self {
            log_dirs,
            ..Self::default()
        })
    }

    pub(super) fn on_commit(&self) {
        self.has_committed.store(true, Ordering::Relaxed);
    }

    /// Takes an unlinked file that is open for writing.
    pub(super) fn push(self: &Arc<Self>, file: Arc<OpenFile>) {
        let mut queue = locked(&self.queue);
        if !queue.has_thread {
            let reclaimer = Arc::clone(self);
            let thread = thread::Builder::new().name("seedlog-reclaim".to_owned());
            queue.has_thread = thread.spawn(move || reclaimer.work()).is_ok();
        }
        if queue.has_thread {
            let retry = queue.in_use.pop_front();
            queue.files.extend(retry.into_iter().chain([file]));
        }
    }

    pub(super) fn wait_for_room(&self) {
        let is_full = |queue: &mut Queue| queue.files.len() >= DIRECTORY_FILES_MAX;
        drop(self.changed.wait_while(locked(&self.queue), is_full));
    }

    fn work(&self) {
        let mut last_commit = Instant::now();
        while let Some(file) = self.next() {
            match file.try_lock() {
                // After an error, closing the file frees the rest.
                Ok(()) => drop(self.shrink(&file, &mut last_commit)),
                Err(TryLockError::WouldBlock) => locked(&self.queue).in_use.push_back(file),
                Err(TryLockError::Error(_)) => {}
            }
        }
    }

    fn next(&self) -> Option<Arc<OpenFile>> {
        let mut queue = locked(&self.queue);
        if queue.files.is_empty() && !queue.in_use.is_empty() {
            let retries = std::mem::take(&mut queue.in_use);
            drop(queue);
            thread::sleep(PAUSE_MAX);
            queue = locked(&self.queue);
            queue.files.extend(retries);
        }
        queue.has_thread = !queue.files.is_empty();
        self.changed.notify_all();
        queue.files.pop_front()
    }

    fn shrink(&self, file: &File, last_commit: &mut Instant) -> io::Result<()> {
        let metadata = file.metadata()?;
        // A hard link, such as a backup's, keeps the content.
        if metadata.nlink() > 0 {
            return Ok(());
        }
        for step in (0..metadata.len().div_ceil(STEP_BYTES)).rev() {
            if self
                .log_dirs
                .iter()
                .filter_map(|dir| Space::of(dir))
                .any(is_short)
            {
                break;
            }
            let start = Instant::now();
            file.set_len(step * STEP_BYTES)?;
            if self.has_committed.swap(false, Ordering::Relaxed) {
                *last_commit = start;
            }
            if last_commit.elapsed() < IDLE_AFTER
                && locked(&self.queue).files.len() <= PACED_FILES_MAX
            {
                thread::sleep((start.elapsed().max(STEP_MIN) * PAUSE_FACTOR).min(PAUSE_MAX));
            }
        }
        Ok(())
    }
}

/// A full disk stops producers for longer than freeing a whole file does.
fn is_short(space: Space) -> bool {
    space.free < (space.size / 20).max(1 << 30)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const LEN: u64 = 3 * STEP_BYTES + 1;

    /// Returns the queued descriptor, and another one.
    fn unlinked(dir: &tempfile::TempDir, name: &str, backup: Option<&str>) -> [Arc<OpenFile>; 2] {
        let path = dir.path().join(name);
        let files = [(); 2].map(|()| OpenFile::new(File::create(&path).unwrap(), &Arc::default()));
        files[0].set_len(LEN).unwrap();
        if let Some(backup) = backup {
            fs::hard_link(&path, dir.path().join(backup)).unwrap();
        }
        fs::remove_file(path).unwrap();
        files
    }

    fn wait_until(is_done: impl Fn() -> bool) {
        let start = Instant::now();
        while !is_done() {
            assert!(start.elapsed() < Duration::from_secs(60));
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn file_shrinks_only_without_readers_and_hard_links() {
        let dir = tempfile::tempdir().unwrap();
        let len = |file: &File| file.metadata().unwrap().len();
        let [read, reader] = unlinked(&dir, "read", None);
        let [linked, backup] = unlinked(&dir, "linked", Some("backup"));
        let [unused, _] = unlinked(&dir, "unused", None);
        reader.protect();
        let reclaimer = Reclaimer::new(Vec::new());
        for file in [&read, &linked, &unused] {
            reclaimer.push(Arc::clone(file));
        }
        wait_until(|| len(&unused) == 0);
        assert_eq!((len(&reader), len(&backup)), (LEN, LEN));
        drop(reader);
        wait_until(|| !locked(&reclaimer.queue).has_thread);
        assert_eq!((len(&read), len(&backup)), (0, LEN));
    }
}
