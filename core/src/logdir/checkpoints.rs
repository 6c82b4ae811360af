//! Replaces the checkpoint files of a log directory atomically, with at most one write per file in flight.

use bytes::Bytes;

use super::files;
use crate::storage::{AtomicFile, Completion, FilePath, Owner, StorageFault, StorageQueue};

/// One of the checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CheckpointKind {
    /// Each log's recovery point, in `recovery-point-offset-checkpoint`.
    RecoveryPoint,
    /// Each log's start offset, in `log-start-offset-checkpoint`.
    LogStart,
    /// Each partition's high watermark, in `replication-offset-checkpoint`.
    HighWatermark,
    /// The clean-shutdown marker: not a checkpoint, but written in the same way, last.
    CleanShutdown,
    /// `meta.properties`: written at the first start, and again once the cluster id is known.
    MetaProperties,
}

impl CheckpointKind {
    /// Returns the file's name.
    #[must_use]
    pub(crate) const fn file_name(self) -> &'static str {
        match self {
            Self::RecoveryPoint => files::RECOVERY_POINT,
            Self::LogStart => files::LOG_START,
            Self::HighWatermark => files::HIGH_WATERMARK,
            Self::CleanShutdown => files::CLEAN_SHUTDOWN,
            Self::MetaProperties => files::META_PROPERTIES,
        }
    }
}

/// Writes checkpoint files.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    owner: Owner,
    root: FilePath,
    writing: Vec<(CheckpointKind, AtomicFile)>,
}

impl Checkpoints {
    /// Makes a writer for one log directory.
    #[must_use]
    pub(crate) const fn new(owner: Owner, root: FilePath) -> Self {
        Self {
            owner,
            root,
            writing: Vec::new(),
        }
    }

    /// Returns whether a file is being replaced.
    #[must_use]
    pub(crate) fn is_writing(&self, kind: CheckpointKind) -> bool {
        self.writing.iter().any(|(writing, _)| *writing == kind)
    }

    /// Starts to replace a file; does nothing if that is under way.
    pub(crate) fn write(
        &mut self,
        storage: &mut StorageQueue,
        kind: CheckpointKind,
        content: Bytes,
    ) {
        if self.is_writing(kind) {
            return;
        }
        let path = self.root.join(kind.file_name());
        let file = AtomicFile::start(storage, self.owner, path, content);
        self.writing.push((kind, file));
    }

    /// Writes the first `meta.properties` of a new directory. No data depends on it until it is durable, so startup can recognise
    /// a torn write.
    pub(crate) fn write_identity(&mut self, storage: &mut StorageQueue, content: Bytes) {
        let kind = CheckpointKind::MetaProperties;
        let path = self.root.join(kind.file_name());
        let file = AtomicFile::start_first(storage, self.owner, path, content);
        self.writing.push((kind, file));
    }

    /// Handles a completion; returns the file whose replacement is now durable.
    ///
    /// # Errors
    /// The file that could not be replaced, and the cause.
    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<Option<CheckpointKind>, (CheckpointKind, StorageFault)> {
        let Some(at) = self
            .writing
            .iter()
            .position(|(_, file)| file.awaits(completion.id))
        else {
            return Ok(None);
        };
        let (kind, file) = &mut self.writing[at];
        let kind = *kind;
        match file.on_completion(storage, completion) {
            Ok(false) => Ok(None),
            Ok(true) => {
                self.writing.swap_remove(at);
                Ok(Some(kind))
            }
            Err(fault) => {
                self.writing.swap_remove(at);
                Err((kind, fault))
            }
        }
    }
}
