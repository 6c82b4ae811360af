//! Frees the blocks of large deleted files in small steps, between commits.
//!
//! Freeing a gigabyte at once blocks every fsync on the device, for up to a second with the `discard` mount option. A file is
//! unlinked first, so a crash leaves nothing to resume. Readers hold a shared lock, and their file stays whole until they close it.

use std::{
    collections::VecDeque,
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use seedlog_core::storage::{Completion, OpId, OpResult};
use tokio::sync::mpsc::UnboundedSender;

use super::{Done, OpenFile, Space, descriptors::retry_on_shortage, fault, workers::locked};

/// Also the alignment of each new length. A truncation inside a large folio would zero bytes that `sendfile` has queued.
const STEP_BYTES: u64 = 2 << 20;
/// Between commits, each step is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 6;
/// A journaling file system returns at once, and discards the blocks with its next commit.
const STEP_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The disk counts as idle after this long without a commit.
const IDLE_AFTER: Duration = Duration::from_millis(100);
/// With more files queued, deletion falls behind the writes, and stops pausing.
const PACED_FILES_MAX: usize = 32;

/// A directory whose files are opened and unlinked one at a time, so that it holds no descriptors.
#[derive(Debug)]
pub(super) struct Directory {
    id: OpId,
    path: PathBuf,
    large_files: Vec<PathBuf>,
    done: UnboundedSender<Done>,
}

impl Directory {
    pub(super) fn new(id: OpId, path: PathBuf, done: UnboundedSender<Done>) -> Self {
        // Only a deleted partition's directory may stay for long. The final removal reports any error.
        let may_wait = path.to_string_lossy().ends_with("-delete") && !path.is_symlink();
        let entries = fs::read_dir(&path).ok().filter(|_| may_wait);
        let large_files = entries
            .into_iter()
            .flatten()
            .flatten()
            .filter(|entry| {
                entry
                    .metadata()
                    .is_ok_and(|it| it.is_file() && it.len() >= STEP_BYTES)
            })
            .map(|entry| entry.path())
            .collect();
        Self {
            id,
            path,
            large_files,
            done,
        }
    }

    fn unlink_next(&mut self) -> Option<Arc<OpenFile>> {
        let path = self.large_files.pop()?;
        let file = File::options().write(true).open(&path).ok()?;
        fs::remove_file(path).ok()?;
        Some(OpenFile::new(file, &Arc::default()))
    }

    fn remove(self) {
        let result = match retry_on_shortage(|| fs::remove_dir_all(&self.path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(fault(&error)),
            _ => Ok(OpResult::Done),
        };
        let _ = self.done.send(Done::Storage(
            Completion {
                id: self.id,
                result,
            },
            None,
        ));
    }
}

#[derive(Debug, Default)]
struct Queue {
    files: VecDeque<Arc<OpenFile>>,
    /// Files that a reader still has open.
    in_use: VecDeque<Arc<OpenFile>>,
    directories: VecDeque<Directory>,
    has_thread: bool,
}

/// Has a thread only while there is something to free.
#[derive(Debug, Default)]
pub(super) struct Reclaimer {
    log_dirs: Vec<PathBuf>,
    queue: Mutex<Queue>,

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
        if self.start_thread(&mut queue) {
            let retry = queue.in_use.pop_front();
            queue.files.extend(retry.into_iter().chain([file]));
        }
    }

    /// Removes a directory, on this thread if it has no large file.
    pub(super) fn remove(self: &Arc<Self>, directory: Directory) {
        let mut queue = locked(&self.queue);
        if !directory.large_files.is_empty() && self.start_thread(&mut queue) {
            return queue.directories.push_back(directory);
        }
        drop(queue);
        directory.remove();
    }

    fn start_thread(self: &Arc<Self>, queue: &mut Queue) -> bool {
        if !queue.has_thread {
            let reclaimer = Arc::clone(self);
            let thread = thread::Builder::new().name("seedlog-reclaim".to_owned());
            queue.has_thread = thread.spawn(move || reclaimer.work()).is_ok();
        }
        queue.has_thread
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
        loop {
            let mut queue = locked(&self.queue);
            if let Some(file) = queue.files.pop_front() {
                return Some(file);
            }
            let (directory, retries) = (
                queue.directories.pop_front(),
                std::mem::take(&mut queue.in_use),
            );
            if directory.is_none() && retries.is_empty() {
                queue.has_thread = false;
                return None;
            }
            queue.files = retries;
            drop(queue);
            match directory {
                // The node has stopped. Its next start removes the rest.
                Some(directory) if directory.done.is_closed() => {}
                Some(mut directory) => match directory.unlink_next() {
                    Some(file) => {
                        locked(&self.queue).directories.push_front(directory);
                        return Some(file);
                    }
                    None => directory.remove(),
                },
                None => thread::sleep(PAUSE_MAX),
            }
        }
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
