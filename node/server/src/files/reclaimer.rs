//! Frees the blocks of large deleted files in small steps, between commits.
//!
//! Freeing a gigabyte at once blocks every fsync on the device, for up to a second with the `discard` mount option. A file is
//! unlinked first, so a crash leaves nothing to resume. Readers hold a shared lock, and their file stays whole until they close it.
//!
//! Shrinking destroys a file under all its names, so it needs proof that none is left: a link count of 0 on a local file system
//! whose counts were tested. Any other file is only closed.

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

use rustix::param::page_size;
use seedlog_core::storage::{Completion, LinkCounts, OpId, OpResult};
use tokio::sync::mpsc::UnboundedSender;

use super::{
    Done, OpenFile, Space, descriptors::retry_on_shortage, fault, file_system::FileSystem,
    workers::locked,
};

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
                    .is_ok_and(|it| it.is_file() && it.len() >= step_bytes(page_size()))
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
    link_counts: LinkCounts,
    queue: Mutex<Queue>,
    has_committed: AtomicBool,
}

impl Reclaimer {
    pub(super) fn new(log_dirs: Vec<PathBuf>, link_counts: LinkCounts) -> Arc<Self> {
        Arc::new(Self {
            log_dirs,
            link_counts,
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

    /// Removes a directory, on this thread if it has no file to shrink.
    pub(super) fn remove(self: &Arc<Self>, directory: Directory) {
        let mut queue = locked(&self.queue);
        let may_shrink = self.link_counts.may_shrink(0) && !directory.large_files.is_empty();
        if may_shrink && self.start_thread(&mut queue) {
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
        // A client of a file server may not know yet of a link that was made there.
        if !self.link_counts.may_shrink(metadata.nlink())
            || FileSystem::of(file) != FileSystem::Local
        {
            return Ok(());
        }

        let step_bytes = step_bytes(page_size());
        for step in (0..metadata.len().div_ceil(step_bytes)).rev() {
            if self
                .log_dirs
                .iter()
                .filter_map(|dir| Space::of(dir))
                .any(is_short)
            {
                break;
            }
            let start = Instant::now();
            file.set_len(step * step_bytes)?;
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

/// Returns the size of the largest folio, which one page of 8-byte page table entries maps. It is also the alignment of each new
/// length: a truncation inside a folio would zero bytes that `sendfile` has queued.
const fn step_bytes(page_bytes: usize) -> u64 {
    (page_bytes * (page_bytes / 8)) as u64
}

/// A full disk stops producers for longer than freeing a whole file does.
fn is_short(space: Space) -> bool {
    space.free < (space.size / 20).max(1 << 30)
}

#[cfg(test)]
mod tests {

    use super::*;

    const LEN: u64 = 3 * step_bytes(4096) + 1;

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
    #[cfg(target_os = "linux")]
    fn file_shrinks_only_without_readers_and_hard_links() {
        // The usual directory may be an overlay.
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let len = |file: &File| file.metadata().unwrap().len();
        let [read, reader] = unlinked(&dir, "read", None);
        let [linked, backup] = unlinked(&dir, "linked", Some("backup"));
        let [unused, _] = unlinked(&dir, "unused", None);
        reader.protect();
        let reclaimer = Reclaimer::new(Vec::new(), LinkCounts::Exact);
        for file in [&read, &linked, &unused] {
            reclaimer.push(Arc::clone(file));
        }
        wait_until(|| len(&unused) == 0);
        assert_eq!((len(&reader), len(&backup)), (LEN, LEN));
        drop(reader);
        wait_until(|| !locked(&reclaimer.queue).has_thread);
        assert_eq!((len(&read), len(&backup)), (0, LEN));
    }

    #[test]
    fn no_file_shrinks_where_link_counts_are_not_proven() {
        for counts in [LinkCounts::Untested, LinkCounts::Wrong] {
            let dir = tempfile::tempdir().unwrap();
            let [queued, other] = unlinked(&dir, "file", None);
            let reclaimer = Reclaimer::new(Vec::new(), counts);
            reclaimer.push(queued);
            wait_until(|| !locked(&reclaimer.queue).has_thread);
            assert_eq!(other.metadata().unwrap().len(), LEN);
        }
    }

    #[test]
    fn step_is_as_large_as_a_huge_page() {
        let steps = [4 << 10, 16 << 10, 64 << 10].map(step_bytes);
        assert_eq!(steps, [2 << 20, 32 << 20, 512 << 20]);
    }
}
