//! Writes the journal's records past the page cache: nothing reads them, and an fsync always follows.
//!
//! Such a write blocks. A worker therefore runs it together with the fsync, and the core's own fsync then completes at once, so a
//! commit still takes one hand-off. The same job copies large batches into the record.

use std::{
    io::{self, IoSlice},
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use seedlog_core::{
    logdir::files::JOURNAL,
    storage::{
        Completion, FaultKind, FileId, FilePath, OpId, OpResult, RecordBuffer, RecordWrite,
        StorageFault, StorageOp, WriteData,
    },
};

use super::{
    Done, Files, OpenFile,
    fault::fault,
    pending::write_all,
    workers::{Job, locked},
};
use crate::sys;

/// What direct I/O needs of an address, on all common devices.
const ALIGNMENT: usize = 4096;

/// A write and its fsync.
#[derive(Debug)]
pub(crate) struct Commit {
    id: OpId,
    file: FileId,
    target: Arc<OpenFile>,
    record: Record,
}

#[derive(Debug)]
enum Record {
    Whole { at: u64, bytes: Bytes },
    Pieces(RecordWrite),
}

impl Commit {
    /// Drops the record before the core hears of it, so that its memory can be reused.
    pub(super) fn perform(self, buffer: &Mutex<RecordBuffer>) -> Done {
        let (at, record) = match self.record {
            Record::Whole { at, bytes } => (at, bytes),
            Record::Pieces(write) => {
                let (at, data) = write.assemble(&mut locked(buffer));
                (at, data.body)
            }
        };
        // A full disk fails a write harmlessly, but no failure of an fsync may pass for that.
        let fatal = |error| StorageFault {
            kind: FaultKind::Io,
            ..fault(&error)
        };
        let result = (write(&self.target, at, &record).map_err(|error| fault(&error)))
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
}

fn write(target: &OpenFile, at: u64, record: &[u8]) -> io::Result<()> {
    if sys::write_direct(target, at, record)? {
        return Ok(());
    }
    write_all(target, at, &mut [IoSlice::new(record)]).1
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

    /// Returns `None` if the write completes later.
    pub(super) fn write_record(
        &mut self,
        id: OpId,
        file: FileId,
        at: u64,
        data: WriteData,
    ) -> Option<io::Result<OpResult>> {
        if self.hot.commits_inline(file, data.len()) {
            self.waiting.push_write(id, file, at, data);
            return None;
        }
        let bytes = data.body;
        match self.table.handle_for_write(file) {
            Ok(target) => self.commit(id, file, target, Record::Whole { at, bytes }),
            Err(error) => return Some(Err(error)),
        }
        None
    }

    /// Leaves the copying of a record to the worker that writes it. Returns the ordinary operation in any unusual case.
    pub(crate) fn submit_record(&mut self, write: RecordWrite) -> Option<StorageOp> {
        let (id, file, size) = (write.id, write.file, write.size());
        let table = &self.table;
        let fits = !write.leaves_reserve
            || (self.reserve).admits(size, table.dirs(), || table.log_dir(file));
        if fits
            && !self.hot.commits_inline(file, size)
            && (self.table.entry(file)).is_some_and(|it| it.order.is_idle() && it.own_from == 0)
            && let Ok(target) = self.table.handle_for_write(file)
        {
            self.hot.on_write(file, size);
            self.commit(id, file, target, Record::Pieces(write));
            return None;
        }
        Some(write.into_op(&mut self.workers.record_buffer()))
    }

    fn commit(&mut self, id: OpId, file: FileId, target: Arc<OpenFile>, record: Record) {
        let entry = self.table.entry(file).expect("it has a handle");
        entry.order.begin_commit();
        self.workers.submit([Job::Commit(Commit {
            id,
            file,
            target,
            record,
        })]);
    }
}
