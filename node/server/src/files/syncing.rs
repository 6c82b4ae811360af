//! Syncs: by workers beside each other, or by the thread itself where nobody has to wait for it.

use std::{collections::HashSet, fs::File, io, sync::Arc};

use seedlog_core::{
    logdir::files::JOURNAL,
    storage::{Completion, FileId, FilePath, OpId, OpResult, SyncTarget, WriteData},
};

use super::{
    Files, descriptors::OpenFile, fault::fault, places::Place, sync_set::SyncSet, table::Access,
    workers::Job,
};
use crate::{shard::READ_BYTES, sys};

/// What a sync makes durable.
#[derive(Debug, Default)]
struct Targets {
    /// Files that are open.
    files: Vec<Arc<OpenFile>>,
    /// Folders, and files that are not open. Workers open them one at a time, wherever they are by then.
    places: Vec<Arc<Place>>,
}

impl Targets {
    fn len(&self) -> usize {
        self.files.len() + self.places.len()
    }

    /// Makes the jobs of a set, the folders last: a file system with a journal has often made them durable with the files.
    fn into_jobs(self, set: &Arc<SyncSet>) -> Vec<Job> {
        let files = self.files.into_iter();
        let files = files.map(|file| Job::SyncFile(Arc::clone(set), file));
        let places = self.places.into_iter();
        let places = places.map(|place| Job::SyncPlace(Arc::clone(set), place));
        files.chain(places).collect()
    }
}

/// The blocking operations that the event loop performs itself, once the turn's responses are sent.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    syncs: Vec<(OpId, Targets)>,
    /// A [direct](Files::is_direct) write.
    write: Option<(OpId, FileId, u64, WriteData)>,
}

impl Waiting {
    pub(super) fn push_write(&mut self, id: OpId, file: FileId, at: u64, data: WriteData) {
        let earlier = self.write.replace((id, file, at, data));
        assert!(earlier.is_none(), "one direct write waits at a time");
    }

    pub(super) fn writes_to(&self, file: FileId) -> bool {
        self.write.as_ref().is_some_and(|write| write.1 == file)
    }
}

impl Files {
    /// Returns whether this thread will wait for a sync of what it has written in this turn, and more may still share it: there
    /// is nobody else whom that keeps waiting, and a sync costs more than the write.
    pub(crate) fn gathers(&self) -> bool {
        let file = self.pending.file();
        self.is_alone
            && file.is_some()
            && (file == self.usual.file || self.usual.may_be_next())
            && self.pending.has_room(READ_BYTES)
    }

    /// Returns whether a write should bypass the page cache. That blocks, so it suits only a journal record whose fsync this
    /// thread is about to wait for anyway.
    pub(super) fn is_direct(&self, file: FileId, data: &WriteData) -> bool {
        self.is_alone
            && self.usual.file == Some(file)
            && self.usual.may_be_next()
            && data.len() <= ELSEWHERE_BYTES_MAX
            && data.head.as_slice().is_empty()
            && self.table.path(file).map(FilePath::relative) == Some(JOURNAL)
    }

    /// Performs the write that waits for this thread; `false` when there is none.
    pub(super) fn write_waiting(&mut self, completed: &mut Vec<Completion>) -> bool {
        let Some((id, file, at, data)) = self.waiting.write.take() else {
            return false;
        };
        let result = self.write(file, at, &data).map(|()| OpResult::Done);
        let result = result.map_err(|error| fault(&error));
        completed.push(Completion { id, result });
        true
    }

    /// Performs the operations that wait for this thread; `false` when there are none.
    pub(crate) fn sync_waiting(&mut self, completed: &mut Vec<Completion>) -> bool {
        let has_written = self.write_waiting(completed);
        let result = match &self.waiting.syncs[..] {
            [] => return has_written,
            [(_, Targets { files, places })] if files.len() == 1 && places.is_empty() => {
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
            all.places.append(&mut targets.places);
        }
        let mut seen = HashSet::new();
        all.places.retain(|place| seen.insert(Arc::as_ptr(place)));
        if !self.is_serving && all.files.len() > 1 {
            all.files.iter().for_each(|file| begin_writing(file));
        }
        let set = SyncSet::awaited(all.len());
        let jobs = all.into_jobs(&set);
        self.workers.perform_awaited(&set, jobs)
    }

    /// Starts a sync; `None` unless it ends at once.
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
            targets.places.extend_from_slice(&self.above.unsynced);
            self.above.syncs.push(id);
        }
        let only = match (files, &targets.places[..]) {
            ([target], []) => Some(target.file),
            _ => None,
        };
        let is_usual = self.usual.note(only);
        if !self.is_serving || (self.is_alone && is_usual) {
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
            places: Vec::new(),
        };
        for target in files {
            match self.table.begin_sync(target.file)? {
                Access::Open(file) => targets.files.push(file),
                Access::At(path) => targets.places.push(self.place(&path)?),
            }
        }
        for dir in dirs {
            targets.places.push(self.place(dir)?);
        }
        Ok(targets)
    }

    fn place(&mut self, path: &FilePath) -> io::Result<Arc<Place>> {
        let table = &self.table;
        self.places.find(path, |path| table.locate(path))
    }
}

/// The one file that is synced again and again, if there is one: with more of them in use, others' requests can go on during a
/// sync.
#[derive(Debug, Default)]
pub(super) struct Usual {
    file: Option<FileId>,
    /// How often it was synced since another was.
    in_a_row: u32,
    /// Bytes written to other files since the last fsync.
    elsewhere: usize,
}

impl Usual {
    pub(super) fn on_write(&mut self, file: FileId, bytes: usize) {
        if self.file != Some(file) {
            self.elsewhere = self.elsewhere.saturating_add(bytes);
        }
    }

    /// Returns whether the writes to other files so far can still end in an inline fsync of this one, as with the journal.
    const fn may_be_next(&self) -> bool {
        self.in_a_row > 0 && self.elsewhere <= ELSEWHERE_BYTES_MAX
    }

    /// Notes the next sync, of `only` one file or of several; returns whether it is of the usual one.
    fn note(&mut self, only: Option<FileId>) -> bool {
        let elsewhere = std::mem::take(&mut self.elsewhere);
        if only.is_some() && only == self.file {
            self.in_a_row = self.in_a_row.saturating_add(1);
            return elsewhere <= ELSEWHERE_BYTES_MAX;
        }
        // What the log directory itself needs now and then does not mean that others have come.
        if self.in_a_row < IN_A_ROW_MIN {
            self.file = only;
        }
        self.in_a_row = 0;
        false
    }
}

/// Has the system begin to write a small file: it does so with pages that are not to be kept. Where every file of a set has its
/// blocks before the first sync commits the file system's journal, one commit does for all.
fn begin_writing(file: &File) {
    if file
        .metadata()
        .is_ok_and(|metadata| metadata.len() <= SMALL_BYTES)
    {
        sys::start_writeback(file);
    }
}

/// Larger files had better stay in the page cache.
const SMALL_BYTES: u64 = 16 * 1024;

/// With more bytes behind a journal commit, the event loop gains more by reading on than two wake-ups cost.
const ELSEWHERE_BYTES_MAX: usize = 32 * 1024;

/// After so many syncs of one file, a single sync of anything else is an exception.
const IN_A_ROW_MIN: u32 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: Option<FileId> = Some(FileId(1));
    const OTHER: Option<FileId> = Some(FileId(2));

    #[test]
    fn file_that_is_synced_again_and_again_is_the_usual_one_through_single_exceptions() {
        let mut usual = Usual::default();
        assert!(!usual.note(LOG), "once is not again");
        for _ in 0..3 {
            for _ in 0..IN_A_ROW_MIN {
                assert!(usual.note(LOG));
            }
            assert!(!usual.note(OTHER));
            assert!(usual.note(LOG));
            for _ in 0..IN_A_ROW_MIN {
                assert!(usual.note(LOG));
            }
            assert!(!usual.note(None), "several files");
        }
    }

    #[test]
    fn files_that_are_synced_in_turn_are_not_usual() {
        let mut usual = Usual::default();
        for _ in 0..IN_A_ROW_MIN * 2 {
            usual.note(LOG);
        }
        let found: Vec<bool> = (0..4)
            .flat_map(|_| [usual.note(OTHER), usual.note(LOG)])
            .collect();
        assert_eq!(found[2..], [false; 6]);
    }
}
