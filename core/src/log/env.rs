//! The context that the log's components work in, and the table of their storage operations in flight.

use std::collections::BTreeMap;

use super::{
    Integrity,
    event::LogEvent,
    recovery::Slot,
    segment::{FileKind, file_name},
    segments::{IndexWrite, Remover, Truncation},
};
use crate::{
    config::LogConfig,
    event::Event,
    ids::{Offset, TopicPartition},
    planted::PlantedSet,
    storage::{FileId, FileOp, FilePath, Owner, StorageQueue, WriteData},
    time::Now,
};

/// One call's [`LogContext`](super::LogContext), together with the log's identity and settings.
pub(super) struct Env<'a> {
    pub(super) now: Now,
    pub(super) storage: &'a mut StorageQueue,
    pub(super) events: &'a mut Vec<LogEvent>,
    pub(super) planted: PlantedSet,
    pub(super) partition: &'a TopicPartition,
    pub(super) dir: &'a FilePath,
    pub(super) owner: Owner,
    pub(super) config: &'a LogConfig,
    pub(super) pending: &'a mut PendingOps,
    pub(super) is_open: bool,
    pub(super) may_have_gaps: bool,
    pub(super) integrity: Integrity,
}

impl Env<'_> {
    pub(super) fn submit(&mut self, op: FileOp, purpose: Pending) {
        let id = self.storage.submit(self.owner, op);
        self.pending.0.insert(id.seq, purpose);
    }

    pub(super) fn close(&mut self, file: FileId) {
        self.submit(FileOp::Close { file }, Pending::Ignored);
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.events.push(LogEvent::Notice(event));
    }

    pub(super) fn report_corrupt(&mut self, file: FilePath, remedy: impl Into<String>) {
        let remedy = remedy.into();
        self.emit(Event::FileCorrupt { file, remedy });
    }

    pub(super) fn path(&self, base: Offset, kind: FileKind) -> FilePath {
        self.dir.join(&file_name(base, kind))
    }
}

/// The purpose of an operation in flight. Batch writes, side files and scrubs track their own.
#[derive(Debug)]
pub(super) enum Pending {
    Recovery(Slot),
    Open {
        segment: Offset,
        kind: FileKind,
        create: bool,
    },
    IndexWrite(IndexWrite),
    Truncation(Truncation),
    /// The creation of a file whose segment was dropped meanwhile. Its removal follows.
    Orphan(FilePath, Remover),
    /// The removal of a segment file. Appends wait, because they may reuse its name.
    Removal(FilePath),
    Job(u64),
    Epochs,
    Deletion(u64),
    Ignored,
}

/// Operations in flight, by sequence number. Removing an entry abandons the operation: its completion is ignored.
#[derive(Debug, Default)]
pub(super) struct PendingOps(BTreeMap<u64, Pending>);

impl PendingOps {
    pub(super) fn take(&mut self, seq: u64) -> Option<Pending> {
        self.0.remove(&seq)
    }

    pub(super) fn abandon_all(&mut self) {
        self.0.clear();
    }

    pub(super) fn abandon_epoch_write(&mut self) {
        self.0.retain(|_, op| !matches!(op, Pending::Epochs));
    }

    /// Returns the latest creation of a segment file that is still in flight.
    pub(super) fn creation_mut(&mut self, base: Offset, file: FileKind) -> Option<&mut Pending> {
        self.0.values_mut().rev().find(|op| {
            matches!(op, Pending::Open { segment, kind, create: true } if (*segment, *kind) == (base, file))
        })
    }

    /// Iterates over the segment files that are being opened.
    pub(super) fn opens(&self) -> impl Iterator<Item = (Offset, FileKind)> {
        self.0.values().filter_map(|op| match op {
            Pending::Open { segment, kind, .. } => Some((*segment, *kind)),
            _ => None,
        })
    }

    /// Returns whether the truncation of a failed write is in flight.
    pub(super) fn is_undoing_write(&self) -> bool {
        let mut ops = self.0.values();
        ops.any(|op| matches!(op, Pending::Truncation(it) if it.undoes_write()))
    }

    /// An emptied map keeps its last chunk, which can be larger than the rest of the log's state.
    pub(super) fn free_if_empty(&mut self) {
        if self.0.is_empty() {
            self.0.clear();
        }
    }
}

/// Returns the operations that create or empty a file and write `text` to it.
pub(super) fn overwrite(file: FileId, path: FilePath, text: String) -> [FileOp; 3] {
    let (create, data) = (true, WriteData::from_body(text.into()));
    [
        FileOp::Open { file, path, create },
        FileOp::Truncate { file, len: 0 },
        FileOp::Write { file, at: 0, data },
    ]
}
