//! Commits the journal's records: a direct write, and the fsync that always follows it.
//!
//! Both block. A worker therefore runs them together, and the core's own fsync then completes at once, so a commit takes one
//! hand-off.

use seedlog_core::{
    logdir::files::JOURNAL,
    storage::{Completion, FaultKind, FileId, FilePath, OpResult, StorageFault},
};

use super::{
    Done, Files,
    fault::fault,
    gathering::{AlignedBuffers, GatheredWrite},
    workers::Job,
};

/// Writes and fsyncs a record.
pub(super) fn commit(write: GatheredWrite, buffers: &AlignedBuffers) -> Done {
    // A full disk fails a write harmlessly, but no failure of an fsync may pass for that.
    let fatal = |error| StorageFault {
        kind: FaultKind::Io,
        ..fault(&error)
    };
    let result = (write.perform(buffers).map_err(|error| fault(&error)))
        .and_then(|()| write.target().sync_data().map_err(fatal))
        .map(|()| OpResult::Done);
    let (id, file) = (write.id, write.file);
    Done::Storage(Completion { id, result }, Some(file))
}

impl Files {
    /// Returns whether a write to this file is a commit, which runs alone.
    pub(super) fn is_journal(&mut self, file: FileId) -> bool {
        self.table.path(file).map(FilePath::relative) == Some(JOURNAL)
            && (self.table.entry(file)).is_some_and(|it| !it.order.has_reads())
    }

    pub(super) fn commit(&mut self, write: GatheredWrite) {
        if self.hot.commits_inline(write.file, write.len()) {
            return self.waiting.push_write(write);
        }
        let entry = self.table.entry(write.file).expect("it has a handle");
        entry.order.begin_commit();
        self.workers.submit([Job::Commit(write)]);
    }
}
