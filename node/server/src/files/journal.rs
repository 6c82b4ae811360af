//! Writes the journal's records past the page cache: nothing reads them, and an fsync always follows.
//!
//! Such a write blocks. A worker therefore runs it together with the fsync, and the core's own fsync then completes at once, so a
//! commit still takes one hand-off.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use bytes::Bytes;
use seedlog_core::{
    logdir::files::JOURNAL,
    storage::{Completion, FaultKind, FileId, FilePath, OpId, OpResult, StorageFault, WriteData},
};

use super::{Done, Files, OpenFile, fault::fault, pending::write_all, workers::Job};
use crate::sys;

/// What direct I/O needs of an address, on all common devices.
const ALIGNMENT: usize = 4096;

/// A write and its fsync.
#[derive(Debug)]
pub(crate) struct Commit {
    id: OpId,
    file: FileId,
    target: Arc<OpenFile>,
    at: u64,
    record: Bytes,
}

impl Commit {
    /// Drops the record before the core hears of it, so that its memory can be reused.
    pub(super) fn perform(self) -> Done {
        // A full disk fails a write harmlessly, but no failure of an fsync may pass for that.
        let fatal = |error| StorageFault {
            kind: FaultKind::Io,
            ..fault(&error)
        };
        let result = (self.write().map_err(|error| fault(&error)))
            .and_then(|()| self.target.sync_data().map_err(fatal))
            .map(|()| OpResult::Done);
        Done::Storage(
            Completion {
                id: self.id,
                result,
            },
            Some(self.file),
        )
    }

    fn write(&self) -> io::Result<()> {
        if sys::write_direct(&self.target, self.at, &self.record)? {
            return Ok(());
        }
        write_all(&self.target, self.at, &mut [IoSlice::new(&self.record)]).1
    }
}

impl Files {
    pub(super) fn is_journal_record(&mut self, file: FileId, at: u64, data: &WriteData) -> bool {
        at > 0
            && data.head.as_slice().is_empty()
            && data.body.as_ptr().addr().is_multiple_of(ALIGNMENT)
            && self.table.path(file).map(FilePath::relative) == Some(JOURNAL)
            && self
                .table
                .entry(file)
                .is_some_and(|it| !it.order.has_reads())
    }

    pub(super) fn commit(
        &mut self,
        id: OpId,
        file: FileId,
        at: u64,
        record: Bytes,
    ) -> io::Result<()> {
        let target = self.table.handle(file)?;
        let entry = self.table.entry(file).expect("it has a handle");
        entry.written();
        entry.order.begin_commit();
        self.workers.submit([Job::Commit(Commit {
            id,
            file,
            target,
            at,
            record,
        })]);
        Ok(())
    }
}
