//! Opens, creates, truncates and removes the files of a segment.

use super::Segments;
use crate::{
    ids::Offset,
    log::{
        durability::Durability,
        env::{Env, Pending},
        recovery::Slot,
        segment::{FileKind, Segment},
        side_files::{Failure, offline_reason},
    },
    storage::{FaultKind, FileId, FileOp, FilePath, OpResult, StorageFault},
};

/// A truncation of a segment file. If it fails, stale bytes remain and the log goes offline.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Truncation {
    segment: Offset,
    kind: FileKind,
    generation: u32,
}

impl Truncation {
    pub(in crate::log) fn undoes_write(&self) -> bool {
        self.kind == FileKind::Log
    }
}

/// The component that waits for a file's removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) enum Remover {
    /// The open log, which rejects appends meanwhile.
    Log,
    Recovery,
}

impl Remover {
    pub(in crate::log) fn remove(self, env: &mut Env<'_>, path: FilePath) {
        let pending = match self {
            Self::Log => Pending::Removal(path.clone()),
            Self::Recovery => Pending::Recovery(Slot::Optional),
        };
        env.submit(FileOp::Remove { path }, pending);
    }
}

impl Segment {
    /// Opens a file on first use. Operations submitted afterwards find it open, or fail.
    pub(in crate::log) fn open(&mut self, env: &mut Env<'_>, kind: FileKind) -> FileId {
        if let Some(file) = self.handle(kind).id {
            return file;
        }
        // Only an index that is in memory can be written out again.
        let index = self.memory().filter(|_| kind != FileKind::Log);
        let valid_len = index.map(|index| index.written_len(kind));
        let file = self.submit_open(env, kind, valid_len.is_some());
        if let Some(len) = valid_len {
            // A failed write may have left garbage after the valid entries.
            self.truncate_file(env, kind, len);
        }
        file
    }

    pub(super) fn create_files(&mut self, env: &mut Env<'_>) {
        for kind in FileKind::ALL {
            if self.handle(kind).id.is_none() {
                let file = self.submit_open(env, kind, true);
                // An existing file is not part of the log. If this fails, so does the write after it.
                env.submit(FileOp::Truncate { file, len: 0 }, Pending::Ignored);
            }
        }
    }

    pub(super) fn submit_open(
        &mut self,
        env: &mut Env<'_>,
        kind: FileKind,
        create: bool,
    ) -> FileId {
        let (file, path) = (env.storage.new_file(), self.path(env.dir, kind));
        self.handle_mut(kind).id = Some(file);
        let segment = self.base;
        env.submit(
            FileOp::Open { file, path, create },
            Pending::Open {
                segment,
                kind,
                create,
            },
        );
        file
    }

    /// Starts a new generation of a file, and truncates it if it is open.
    pub(super) fn truncate_file(&mut self, env: &mut Env<'_>, kind: FileKind, len: u64) {
        let generation = self.handle_mut(kind).bump();
        if let Some(file) = self.handle(kind).id {
            if let Some(index) = self.memory_mut() {
                index.on_truncation_submitted(kind, generation);
            }
            let truncation = Truncation {
                segment: self.base,
                kind,
                generation,
            };
            env.submit(
                FileOp::Truncate { file, len },
                Pending::Truncation(truncation),
            );
        }
    }

    /// Closes and removes the files of a segment that has left the log.
    pub(in crate::log) fn remove_files(
        self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        remover: Remover,
    ) {
        for kind in FileKind::ALL {
            if let Some(file) = self.handle(kind).id {
                durability.close_file(env, file);
            }
            if remover == Remover::Log {
                durability.start_removal();
            }
            let path = self.path(env.dir, kind);
            // Storage does not order a creation with the removal of its name, so the removal waits.
            match env.pending.creation_mut(self.base, kind) {
                Some(creation) => *creation = Pending::Orphan(path, remover),
                None => remover.remove(env, path),
            }
        }
    }
}

impl Segments {
    /// If a `.log` file could not be created, returns the error.
    pub(in crate::log) fn on_opened(
        &mut self,
        env: &Env<'_>,
        durability: &mut Durability,
        (base, kind): (Offset, FileKind),
        create: bool,
        result: Result<OpResult, StorageFault>,
    ) -> Result<Option<StorageFault>, Failure> {
        // The segment may have been deleted meanwhile.
        let Some(segment) = self.find_mut(base) else {
            return Ok(None);
        };
        let Err(fault) = result else {
            if create {
                durability.on_dir_changed();
            }
            return Ok(None);
        };
        segment.handle_mut(kind).id = None;
        match kind {
            // The next operation on the index fails too, and then rewrites or rebuilds it.
            FileKind::OffsetIndex | FileKind::TimeIndex => Ok(None),
            FileKind::Log if create => Ok(Some(fault)),
            FileKind::Log => Err(Failure::Offline(
                env.path(base, kind),
                None,
                offline_reason(fault),
            )),
        }
    }

    pub(in crate::log) fn on_truncated(
        &mut self,
        env: &Env<'_>,
        durability: &mut Durability,
        op: Truncation,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        if op.undoes_write() {
            // An fsync covers only what completed before its submission.
            durability.invalidate_flushes();
        }
        let index = self.find_mut(op.segment).and_then(Segment::memory_mut);
        match (result, index) {
            (Err(fault), _) if fault.kind != FaultKind::NotFound => {
                return Err(Failure::Fault(env.path(op.segment, op.kind), fault));
            }
            (Ok(_), Some(index)) => index.on_truncation_completed(op.kind, op.generation),
            // The file was never created.
            (Err(_), Some(index)) => index.on_truncation_skipped(op.kind, op.generation),
            (_, None) => {}
        }
        Ok(())
    }
}
