//! The files of a group commit.

use crate::{
    ids::Offset,
    storage::{FileOp, FilePath, SyncTarget},
};

/// Files and directories to be fsynced together.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlushSet {
    /// The files to fsync, with their generations.
    pub(crate) files: Vec<SyncTarget>,
    /// The directories, each once.
    pub(crate) dirs: Vec<FilePath>,
}

impl FlushSet {
    /// Converts the set into its storage operation.
    #[must_use]
    pub(crate) fn into_op(self) -> FileOp {
        FileOp::Sync {
            files: self.files,
            dirs: self.dirs,
        }
    }

    pub(super) fn add_dir(&mut self, dir: FilePath) {
        if !self.dirs.contains(&dir) {
            self.dirs.push(dir);
        }
    }
}

/// The state of one log that a [`FlushSet`] makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingFlush {
    pub(super) id: u64,
    pub(super) end: Offset,
    pub(super) truncations: u64,
    pub(super) dir_changes: u64,
    pub(super) parent: bool,
    pub(super) metadata: bool,
}
