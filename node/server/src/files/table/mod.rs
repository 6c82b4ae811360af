//! Maps file ids to paths, and caches their descriptors.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use rustc_hash::FxHashMap;
use seedlog_core::storage::{FileId, FilePath, LinkCounts, LogDirId};

use super::{
    SpillArea,
    descriptors::{OpenFile, is_shortage, wait_for_descriptors},
    order::Order,
    range::Truncations,
    source::{Source, Unpinned},
    tracked_paths::{at_or_below, moved},
};

/// Files by id. Descriptors are a cache: the least recently used one is closed when there are too many.
#[derive(Debug)]
pub(crate) struct Table {
    dirs: Vec<PathBuf>,
    link_counts: LinkCounts,
    entries: FxHashMap<FileId, Entry>,
    /// Ids by path, for renames and removals; several ids may name one path.
    by_path: BTreeMap<FilePath, Vec<FileId>>,
    /// Ids that may hold a descriptor, in the order in which they are considered for closing.
    ring: VecDeque<FileId>,
    /// The number of open files, including those referenced only outside the table.
    open: Arc<AtomicUsize>,
    open_max: usize,
    /// Counts the calls of [`Self::close_unused`].
    seconds: u32,
}

/// Files about to be removed. They are held open, so that none loses its descriptor to the next.
#[derive(Debug, Default)]
pub(super) struct Detached {
    ids: Vec<FileId>,
    open: Vec<Arc<OpenFile>>,
}

/// How an fsync reaches its file.
#[derive(Debug)]
pub(super) enum Access {
    Open(Arc<OpenFile>),
    /// The worker opens this path.
    At(FilePath),
}

#[derive(Debug)]
pub(crate) struct Entry {
    /// `None` once the file is removed, and only its descriptor reaches it.
    path: Option<FilePath>,
    handle: Option<Arc<OpenFile>>,
    /// Used since it was last considered for closing.
    used: bool,
    /// When `used` was last cleared.
    unused_since: u32,
    /// Written since its last sync: its descriptor is the one that would report a failed write-back.
    pub(super) dirty: bool,
    /// Empty when opened, and unchanged since.
    pub(super) is_new: bool,
    /// Unchanged since a successful [commit](super::journal).
    pub(super) is_committed: bool,
    /// A change from this position on reaches no other name of the file. An earlier one is [checked](super::unsharing).
    pub(super) own_from: u64,
    /// The positions that are [reserved](super::reservations) and not written.
    pub(super) reserved: Range<u64>,
    pub(super) order: Order,
    /// Shared with unsent ranges.
    pub(super) truncations: Arc<Truncations>,
    /// The unsent ranges that rely on the path.
    unpinned: Weak<Unpinned>,
}

impl Entry {
    pub(crate) const fn written(&mut self) {
        self.dirty = true;
        self.is_new = false;
        self.is_committed = false;
    }

    /// Returns whether the file was used since the last call.
    fn take_used(&mut self, now: u32) -> bool {
        if self.used {
            self.unused_since = now;
        }
        std::mem::take(&mut self.used)
    }

    /// Returns whether only the table references the file, and it can be reopened.
    fn is_idle(&self) -> bool {
        let is_alone = |handle: &Arc<OpenFile>| Arc::strong_count(handle) == 1;
        self.path.is_some() && self.handle.as_ref().is_some_and(is_alone)
    }
}

impl Table {
    /// `open_max` is exceeded only while all descriptors are in use.
    pub(crate) fn new(dirs: Vec<PathBuf>, link_counts: LinkCounts, open_max: usize) -> Self {
        Self {
            dirs,
            link_counts,
            entries: FxHashMap::default(),
            by_path: BTreeMap::new(),
            ring: VecDeque::new(),
            open: Arc::default(),
            open_max,
            seconds: 0,
        }
    }

    pub(super) fn spill_area(&self, memory_bytes_max: usize) -> SpillArea {
        let dir = self.dirs.first().cloned().unwrap_or_default();
        SpillArea::new(
            dir,
            Arc::clone(&self.open),
            self.soft_max(),
            memory_bytes_max,
        )
    }

    pub(super) fn dirs(&self) -> &[PathBuf] {
        &self.dirs
    }

    pub(super) const fn link_counts(&self) -> LinkCounts {
        self.link_counts
    }

    /// Iterates over the ids that have the same path as this one.
    pub(super) fn ids_of_same_file(&self, id: FileId) -> impl Iterator<Item = FileId> {
        let ids = self.path(id).and_then(|path| self.by_path.get(path));
        ids.into_iter().flatten().copied()
    }

    /// Makes ids refer to the copy that has replaced their file.
    pub(super) fn redirect(&mut self, ids: &[FileId], copy: &Arc<OpenFile>) {
        for id in ids {
            if let Some(handle) = self.entries.get_mut(id).and_then(|it| it.handle.as_mut()) {
                *handle = Arc::clone(copy);
            }
        }
    }

    /// Finds the log directory of a file that was not removed.
    pub(super) fn log_dir(&self, id: FileId) -> Option<LogDirId> {
        self.path(id).map(FilePath::log_dir)
    }

    pub(super) fn path(&self, id: FileId) -> Option<&FilePath> {
        self.entries.get(&id)?.path.as_ref()
    }

    pub(crate) fn locate(&self, path: &FilePath) -> io::Result<PathBuf> {
        let dir = self.dirs.get(usize::from(path.log_dir().0));
        let dir = dir.ok_or(io::ErrorKind::NotFound)?;
        Ok(match path.relative() {
            "" => dir.clone(),
            relative => dir.join(relative),
        })
    }

    /// Opens a file under a new id and returns its length.
    pub(crate) fn open(&mut self, id: FileId, path: FilePath, create: bool) -> io::Result<u64> {
        // Where link counts prove nothing, only its creation shows that a file has no other name.
        let is_created =
            create && self.link_counts == LinkCounts::Wrong && !self.locate(&path)?.try_exists()?;
        let handle = self.open_file(&path, create)?;
        let metadata = handle.metadata()?;
        if metadata.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let ids = self.by_path.entry(path.clone()).or_default();
        for other in &*ids {
            // A write through one id is not tracked by the file's other ids.
            if let Some(entry) = self.entries.get_mut(other) {
                entry.is_new = false;
            }
        }
        let is_new = metadata.len() == 0 && ids.is_empty();
        let other_links = metadata.nlink().saturating_sub(1);
        let is_own = is_created || !self.link_counts.must_copy(other_links, true);
        ids.push(id);
        self.entries.insert(
            id,
            Entry {
                path: Some(path),
                handle: Some(handle),
                used: true,
                unused_since: self.seconds,
                dirty: false,
                is_new,
                is_committed: false,
                own_from: if is_own { 0 } else { u64::MAX },
                reserved: 0..0,
                order: Order::default(),
                truncations: Arc::default(),
                unpinned: Weak::new(),
            },
        );
        self.ring.push_back(id);
        Ok(metadata.len())
    }

    pub(crate) fn entry(&mut self, id: FileId) -> Option<&mut Entry> {
        self.entries.get_mut(&id)
    }

    /// Returns the open file of an id, opening it again if its descriptor was closed.
    pub(crate) fn handle(&mut self, id: FileId) -> io::Result<Arc<OpenFile>> {
        let entry = self.entries.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        entry.used = true;
        if let Some(handle) = &entry.handle {
            return Ok(Arc::clone(handle));
        }
        let path = entry.path.clone().ok_or(io::ErrorKind::NotFound)?;
        let handle = self.open_file(&path, false)?;
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.handle = Some(Arc::clone(&handle));
            self.ring.push_back(id);
        }
        Ok(handle)
    }

    /// Returns the file for an unsent range. That gets no descriptor while they are short, since a reader may keep it for long.
    pub(super) fn source(&mut self, id: FileId) -> io::Result<Source> {
        let is_short = self.open.load(Ordering::Relaxed) >= self.soft_max();
        let Some(path) = is_short.then(|| self.path(id)).flatten() else {
            let handle = self.handle(id)?;
            handle.protect();
            return Ok(Source::Pinned(handle));
        };
        let path = self.locate(path)?;
        let entry = self.entries.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        let unpinned = entry.unpinned.upgrade().unwrap_or_else(|| {
            let cached = entry.handle.as_ref().map_or_else(Weak::new, Arc::downgrade);
            Arc::new(Unpinned::new(path, cached, Arc::clone(&self.open)))
        });
        entry.unpinned = Arc::downgrade(&unpinned);
        Ok(Source::Unpinned(unpinned))
    }

    /// Gives a descriptor to the unsent ranges that rely on a path at or below one that is about to change.
    pub(super) fn pin_below(&mut self, path: &FilePath) {
        self.below(path).into_iter().for_each(|id| self.pin(id));
    }

    fn pin(&mut self, id: FileId) {
        let entry = self.entries.get_mut(&id);
        if let Some(unpinned) = entry.and_then(|it| std::mem::take(&mut it.unpinned).upgrade()) {
            // Deleting many files must not take the descriptors of the others. Their readers reconnect instead.
            unpinned.pin(self.handle(id).ok().filter(|_| !self.is_overdrawn()));
        }
    }

    /// As [`Self::handle`], and marks the file as written.
    pub(super) fn handle_for_write(&mut self, id: FileId) -> io::Result<Arc<OpenFile>> {
        let entry = self.entries.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        entry.written();
        entry.used = true;
        match &entry.handle {
            Some(handle) => Ok(Arc::clone(handle)),
            None => self.handle(id),
        }
    }

    /// Opens no descriptor, and pins none once too many are in use: an fsync may name more files than can be open at once.
    pub(super) fn begin_sync(&mut self, id: FileId) -> io::Result<Access> {
        let may_hold = self.open.load(Ordering::Relaxed) <= self.open_max;
        let entry = self.entries.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        // Cleared at the start, so that a write during the sync counts as not synced.
        entry.dirty = false;
        entry.used = true;
        match (&entry.handle, &entry.path) {
            (Some(handle), path) if may_hold || path.is_none() => {
                Ok(Access::Open(Arc::clone(handle)))
            }
            (_, Some(path)) => Ok(Access::At(path.clone())),
            (_, None) => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Forgets an id. Returns its file if that was removed, because dropping the last reference frees its blocks.
    pub(crate) fn close(&mut self, id: FileId) -> Option<Arc<OpenFile>> {
        // The table will not notice a change of the path.
        self.pin(id);
        let entry = self.entries.remove(&id)?;
        let removed = entry.handle.filter(|_| entry.path.is_none());
        if let Some(path) = entry.path {
            self.unbind(&path, id);
        }
        // Stale ring entries are dropped by the next sweep, or here once they are the majority.
        if self.ring.len() > 64 && self.ring.len() > self.open.load(Ordering::Relaxed) * 2 {
            let entries = &self.entries;
            self.ring
                .retain(|id| entries.get(id).is_some_and(|entry| entry.handle.is_some()));
        }
        removed
    }

    /// Opens a large file that is about to be removed, so that a thread that may block can free its blocks.
    pub(super) fn hold_large(&mut self, os_path: &Path) -> Option<Arc<OpenFile>> {
        if std::fs::metadata(os_path).ok()?.len() < LARGE_BYTES {
            return None;
        }
        self.hold(os_path)
    }

    /// As [`Self::hold_large`], for a file of any size.
    pub(super) fn hold(&mut self, os_path: &Path) -> Option<Arc<OpenFile>> {
        self.make_room();
        // This only speeds up the removal, so it must not take descriptors from files in use.
        if self.open.load(Ordering::Relaxed) >= self.open_max {
            return None;
        }
        let file = File::options().write(true).open(os_path).ok()?;
        Some(OpenFile::new(file, &self.open))
    }

    /// Prepares the removal of a file or directory. Its open files stay readable, but only by id.
    pub(super) fn detach(&mut self, path: &FilePath) -> io::Result<Detached> {
        let mut detached = Detached::default();
        for id in self.below(path) {
            self.pin(id);
            match self.handle(id) {
                Ok(handle) => {
                    handle.protect();
                    detached.open.push(handle);
                }
                Err(error) if is_shortage(&error) => return Err(error),
                // The file is gone already; there is nothing to keep.
                Err(_) => {}
            }
            detached.ids.push(id);
        }
        Ok(detached)
    }

    pub(super) fn removed(&mut self, detached: &Detached) {
        for id in &detached.ids {
            let path = self.entries.get_mut(id).and_then(|entry| entry.path.take());
            if let Some(path) = path {
                self.unbind(&path, *id);
            }
        }
    }

    /// Updates the paths at or below `from`.
    pub(crate) fn renamed(&mut self, from: &FilePath, to: &FilePath) {
        for id in self.below(from) {
            let Some(old) = self
                .entries
                .get_mut(&id)
                .and_then(|entry| entry.path.take())
            else {
                continue;
            };
            let new = moved(&old, from, to);
            self.unbind(&old, id);
            self.by_path.entry(new.clone()).or_default().push(id);
            if let Some(entry) = self.entries.get_mut(&id) {
                entry.path = Some(new);
            }
        }
    }

    /// Returns the ids of the files at or below a path.
    fn below(&self, path: &FilePath) -> Vec<FileId> {
        let found = at_or_below(&self.by_path, path);
        found.flat_map(|(_, ids)| ids).copied().collect()
    }

    fn unbind(&mut self, path: &FilePath, id: FileId) {
        if let Some(ids) = self.by_path.get_mut(path) {
            ids.retain(|bound| *bound != id);
            if ids.is_empty() {
                self.by_path.remove(path);
            }
        }
    }

    fn open_file(&mut self, path: &FilePath, create: bool) -> io::Result<Arc<OpenFile>> {
        let os_path = self.locate(path)?;
        let mut options = if create {
            super::private::file_options(&os_path)
        } else {
            File::options()
        };
        options.read(true).write(true);
        self.open_with(|| options.open(&os_path))
    }

    /// Opens a file that counts against the limit.
    pub(super) fn open_with(
        &mut self,
        open: impl FnMut() -> io::Result<File>,
    ) -> io::Result<Arc<OpenFile>> {
        let file = self.with_descriptor(open)?;
        Ok(OpenFile::new(file, &self.open))
    }

    /// Runs an action that needs a descriptor. If none is available, closes all idle files and then blocks briefly, which is
    /// better than taking a partition offline.
    pub(super) fn with_descriptor<T>(
        &mut self,
        mut act: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        self.make_room();
        let mut tries = 0;
        loop {
            match act() {
                Err(error) if is_shortage(&error) && tries < TRIES_MAX => {
                    if !self.close_idle() {
                        // Waiting cannot help: only this thread releases the files that unsent responses hold.
                        if self.is_overdrawn() {
                            return Err(error);
                        }
                        wait_for_descriptors();
                    }
                    tries += 1;
                }
                result => return result,
            }
        }
    }

    /// Closes clean files from seven eighths of the limit on, unused ones first. Successive calls thus search the whole ring
    /// before the limit itself forces a dirty file to be closed.
    fn make_room(&mut self) {
        let (now, round) = (self.seconds, self.ring.len().min(ROUND_MAX));
        let soft_max = self.soft_max();
        for (pass, max) in [soft_max, soft_max, self.open_max].into_iter().enumerate() {
            for _ in 0..round {
                if self.open.load(Ordering::Relaxed) < max {
                    return;
                }
                self.close_next_if(|entry| match pass {
                    0 => !entry.take_used(now) && !entry.dirty,
                    1 => !entry.dirty,
                    _ => true,
                });
            }
        }
    }

    /// Returns whether the files in use exceed the limit.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.open.load(Ordering::Relaxed) > self.open_max
    }

    const fn soft_max(&self) -> usize {
        self.open_max - self.open_max / 8
    }

    /// Closes some of the files that were not used for [`UNUSED_SECONDS`].
    pub(super) fn close_unused(&mut self) {
        self.seconds += 1;
        let now = self.seconds;
        for _ in 0..self.ring.len().min(SWEPT_MAX) {
            self.close_next_if(|entry| {
                !entry.take_used(now) && !entry.dirty && now - entry.unused_since >= UNUSED_SECONDS
            });
        }
    }

    /// Closes the first file of the ring, or moves it to the end.
    fn close_next_if(&mut self, may_close: impl FnOnce(&mut Entry) -> bool) {
        while let Some(id) = self.ring.pop_front() {
            let Some(entry) = self
                .entries
                .get_mut(&id)
                .filter(|entry| entry.handle.is_some())
            else {
                continue;
            };
            if may_close(entry) && entry.is_idle() {
                entry.handle = None;
            } else {
                self.ring.push_back(id);
            }
            return;
        }
    }

    /// Returns whether any file was closed.
    fn close_idle(&mut self) -> bool {
        let before = self.ring.len();
        let entries = &mut self.entries;
        self.ring.retain(|id| {
            let Some(entry) = entries.get_mut(id) else {
                return false;
            };
            if entry.is_idle() {
                entry.handle = None;
            }
            entry.handle.is_some()
        });
        self.ring.len() < before
    }
}

/// Bounds the search for a descriptor to close, which would otherwise visit every file while all are in use.
const ROUND_MAX: usize = 32;

const UNUSED_SECONDS: u32 = 60;

/// Files that one call of [`Table::close_unused`] visits.
const SWEPT_MAX: usize = 512;

/// Freeing the blocks of a smaller file takes less than a millisecond.
const LARGE_BYTES: u64 = 1 << 20;

/// Attempts to get a descriptor before an operation fails.
const TRIES_MAX: u32 = 50;

#[cfg(test)]
mod tests;
