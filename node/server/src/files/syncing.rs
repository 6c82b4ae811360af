//! Runs fsyncs: in parallel on workers, or on the event loop if that delays no other client.

use std::{collections::HashSet, fs::File, io, sync::Arc};

use seedlog_core::storage::{Completion, FileId, FilePath, OpId, OpResult, SyncTarget};

use super::{
    Files, descriptors::OpenFile, fault::fault, gathering::GatheredWrite, sync_set::SyncSet,
    table::Access, tracked_paths::TrackedPath, workers::Job,
};
use crate::{shard::READ_BYTES, sys};

#[derive(Debug, Default)]
struct Targets {
    files: Vec<Arc<OpenFile>>,
    /// Directories and closed files. Workers open them one at a time, at their current paths.
    tracked_paths: Vec<Arc<TrackedPath>>,
}

impl Targets {
    fn len(&self) -> usize {
        self.files.len() + self.tracked_paths.len()
    }

    /// Directories come last: a journaling file system has often persisted them with the files.
    fn into_jobs(self, set: &Arc<SyncSet>) -> Vec<Job> {
        let files = self.files.into_iter();
        let files = files.map(|file| Job::SyncFile(Arc::clone(set), file));
        let tracked_paths = self.tracked_paths.into_iter();
        let tracked_paths = tracked_paths.map(|tracked| Job::SyncPath(Arc::clone(set), tracked));
        files.chain(tracked_paths).collect()
    }
}

/// The blocking operations that the event loop performs itself, once the turn's responses are sent.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    syncs: Vec<(OpId, Targets)>,
    /// The direct write of a journal record.
    write: Option<GatheredWrite>,
}

impl Waiting {
    pub(super) fn push_write(&mut self, write: GatheredWrite) {
        let earlier = self.write.replace(write);
        assert!(earlier.is_none(), "one direct write waits at a time");
    }

    pub(super) fn writes_to(&self, file: FileId) -> bool {
        self.write.as_ref().is_some_and(|write| write.file == file)
    }
}

impl Files {
    /// Returns whether the event loop will fsync the pending writes itself, and more writes can join them. That delays no other
    /// client, and an fsync costs more than a write.
    pub(crate) fn can_batch_writes(&self) -> bool {
        let (reserved_file, reserved) = self.reservations.pending().unzip();
        let file = self.pending.file().or(reserved_file);
        self.hot.is_single_client
            && file.is_some()
            && (file == self.hot.file || self.hot.may_be_next())
            && self.pending.has_room(reserved.unwrap_or(0) + READ_BYTES)
    }

    /// No request waits for the cleaner's output, so the event loop must not either.
    pub(super) fn is_background(&self, file: FileId) -> bool {
        self.table
            .path(file)
            .is_some_and(|path| path.relative().ends_with(".cleaned"))
    }

    /// Performs the queued direct write. Returns whether there was one.
    pub(super) fn write_waiting(&mut self, completed: &mut Vec<Completion>) -> bool {
        let Some(write) = self.waiting.write.take() else {
            return false;
        };
        let result = self.workers.write_inline(&write).map(|()| OpResult::Done);
        let (id, result) = (write.id, result.map_err(|error| fault(&error)));
        completed.push(Completion { id, result });
        true
    }

    /// Performs the queued blocking operations. Returns whether there were any.
    pub(crate) fn sync_waiting(&mut self, completed: &mut Vec<Completion>) -> bool {
        let has_written = self.write_waiting(completed);
        let result = match &self.waiting.syncs[..] {
            [] => return has_written,
            [
                (
                    _,
                    Targets {
                        files,
                        tracked_paths,
                    },
                ),
            ] if files.len() == 1 && tracked_paths.is_empty() => {
                self.workers.sync_inline(&files[0]).map(|()| OpResult::Done)
            }
            _ => self.sync_in_parallel(),
        };
        let result = result.map_err(|error| fault(&error));
        for (id, _) in self.waiting.syncs.drain(..) {
            let completion = Completion {
                id,
                result: result.clone(),
            };
            self.above.on_done(&completion);
            completed.push(completion);
        }
        true
    }

    /// Fsyncs the targets of all waiting syncs, with the help of the workers.
    fn sync_in_parallel(&mut self) -> io::Result<OpResult> {
        let mut all = Targets::default();
        for (_, targets) in &mut self.waiting.syncs {
            all.files.append(&mut targets.files);
            all.tracked_paths.append(&mut targets.tracked_paths);
        }
        let mut seen = HashSet::new();
        all.tracked_paths
            .retain(|tracked| seen.insert(Arc::as_ptr(tracked)));
        if !self.is_serving && all.files.len() > 1 {
            all.files.iter().for_each(|file| begin_writing(file));
        }
        let set = SyncSet::awaited(all.len());
        let jobs = all.into_jobs(&set);
        self.workers.perform_awaited(&set, jobs)
    }

    /// Returns `None` unless the fsync completes immediately.
    pub(super) fn sync(
        &mut self,
        id: OpId,
        files: &[SyncTarget],
        dirs: &[FilePath],
    ) -> Option<io::Result<OpResult>> {
        if files.is_empty() && dirs.is_empty() {
            return Some(Ok(OpResult::Done));
        }
        let mut targets = match self.sync_targets(files, dirs) {
            Ok(targets) => targets,
            Err(error) => return Some(Err(error)),
        };
        if !self.above.unsynced.is_empty() {
            targets
                .tracked_paths
                .extend_from_slice(&self.above.unsynced);
            self.above.syncs.push(id);
        }
        let only = match (files, &targets.tracked_paths[..]) {
            ([target], []) => Some(target.file),
            _ => None,
        };
        let is_hot = !only.is_some_and(|file| self.is_background(file)) && self.hot.note(only);
        if only
            .and_then(|file| self.table.entry(file))
            .is_some_and(|it| it.is_committed)
        {
            return Some(Ok(OpResult::Done));
        }
        if !self.is_serving || (self.hot.is_single_client && is_hot) {
            self.waiting.syncs.push((id, targets));
            return None;
        }
        let set = SyncSet::new(id, targets.len());
        self.workers.submit(targets.into_jobs(&set));
        None
    }

    fn sync_targets(&mut self, files: &[SyncTarget], dirs: &[FilePath]) -> io::Result<Targets> {
        let mut targets = Targets {
            files: Vec::with_capacity(files.len()),
            tracked_paths: Vec::new(),
        };
        for target in files {
            match self.table.begin_sync(target.file)? {
                Access::Open(file) => targets.files.push(file),
                Access::At(path) => targets.tracked_paths.push(self.tracked(&path)?),
            }
        }
        for dir in dirs {
            targets.tracked_paths.push(self.tracked(dir)?);
        }
        Ok(targets)
    }

    fn tracked(&mut self, path: &FilePath) -> io::Result<Arc<TrackedPath>> {
        let table = &self.table;
        self.tracked_paths.find(path, |path| table.locate(path))
    }
}

/// Detects a single file that is fsynced repeatedly. With more active files, other requests can proceed during an fsync.
#[derive(Debug, Default)]
pub(super) struct HotFile {
    /// Whether at most one connection is in use.
    pub(super) is_single_client: bool,
    file: Option<FileId>,
    /// Consecutive fsyncs of the file.
    in_a_row: u32,
    /// Bytes written to other files since the last fsync.
    elsewhere: usize,
}

impl HotFile {
    pub(super) fn on_write(&mut self, file: FileId, bytes: usize) {
        if self.file != Some(file) {
            self.elsewhere = self.elsewhere.saturating_add(bytes);
        }
    }

    /// Returns whether the writes to other files so far can still end in an inline fsync of this one, as with the journal.
    const fn may_be_next(&self) -> bool {
        self.in_a_row > 0 && self.elsewhere <= ELSEWHERE_BYTES_MAX
    }

    /// Returns whether the event loop will wait for the fsync of a journal record, and may as well wait for its write.
    pub(super) fn commits_inline(&self, file: FileId, bytes: usize) -> bool {
        self.is_single_client
            && self.file == Some(file)
            && self.may_be_next()
            && bytes <= ELSEWHERE_BYTES_MAX
    }

    /// Records an fsync; `only` is its target if it has just one. Returns whether it may run inline.
    fn note(&mut self, only: Option<FileId>) -> bool {
        let elsewhere = std::mem::take(&mut self.elsewhere);
        if only.is_some() && only == self.file {
            self.in_a_row = self.in_a_row.saturating_add(1);
            return elsewhere <= ELSEWHERE_BYTES_MAX;
        }
        // An occasional housekeeping fsync does not mean that other files are active.
        if self.in_a_row < IN_A_ROW_MIN {
            self.file = only;
        }
        self.in_a_row = 0;
        false
    }
}

/// Starts the write-back of a small file, which may evict it from the page cache. If all files of a set have their blocks before
/// the first fsync, one commit of the file system's journal covers them all.
fn begin_writing(file: &File) {
    if file
        .metadata()
        .is_ok_and(|metadata| metadata.len() <= SMALL_BYTES)
    {
        sys::start_writeback(file);
    }
}

/// Larger files should stay in the page cache.
const SMALL_BYTES: u64 = 16 * 1024;

/// With more bytes behind a journal commit, the event loop gains more by reading on than two wake-ups cost.
const ELSEWHERE_BYTES_MAX: usize = 32 * 1024;

/// After this many consecutive fsyncs, one fsync of another file does not replace the hot file.
const IN_A_ROW_MIN: u32 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: Option<FileId> = Some(FileId(1));
    const OTHER: Option<FileId> = Some(FileId(2));

    #[test]
    fn hot_file_survives_a_single_fsync_of_another() {
        let mut hot = HotFile::default();
        assert!(!hot.note(LOG), "one fsync does not make a file hot");
        for _ in 0..3 {
            for _ in 0..IN_A_ROW_MIN {
                assert!(hot.note(LOG));
            }
            assert!(!hot.note(OTHER));
            assert!(hot.note(LOG));
            for _ in 0..IN_A_ROW_MIN {
                assert!(hot.note(LOG));
            }
            assert!(!hot.note(None), "several files");
        }
    }

    #[test]
    fn alternating_files_are_not_hot() {
        let mut hot = HotFile::default();
        for _ in 0..IN_A_ROW_MIN * 2 {
            hot.note(LOG);
        }
        let found: Vec<bool> = (0..4)
            .flat_map(|_| [hot.note(OTHER), hot.note(LOG)])
            .collect();
        assert_eq!(found[2..], [false; 6]);
    }
}
