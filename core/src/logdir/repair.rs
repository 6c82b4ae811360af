//! Repairs of a log directory that precede the start of its node. Each step is durable before the next, and a crash in between
//! leaves the corruption for the next start to find.

use std::collections::VecDeque;

use bytes::Bytes;

use super::{
    IDENTITY_BACKUP, StartError,
    files::{self, MetaProperties},
    names::{self, METADATA_LOG},
};
use crate::{
    ids::Uuid,
    storage::{AtomicFile, Completion, FaultKind, FileOp, FilePath, LogDirId, Owner, StorageQueue},
};

#[derive(Debug)]
enum Step {
    Replace(FilePath, Bytes),
    Remove(FilePath),
    Rename(FilePath, FilePath),
    SyncDir(FilePath),
}

/// A repair in progress. Its owner submits nothing else meanwhile.
#[derive(Debug)]
pub(crate) struct Repair {
    /// The first is in flight.
    steps: VecDeque<Step>,
    file: Option<AtomicFile>,
}

impl Repair {
    pub(crate) fn restore_identity(meta: &MetaProperties) -> Self {
        let steps = [Step::Replace(
            root().join(files::META_PROPERTIES),
            meta.encode(),
        )]
        .into();
        Self { steps, file: None }
    }

    /// Sets the metadata log aside under `id`. A controller forgets its votes with it, so it first takes `id` as its directory
    /// id, and rejoins as a restored disk. Also returns the log's new path.
    pub(crate) fn reset_metadata_log(
        meta: &MetaProperties,
        id: Uuid,
        is_controller: bool,
    ) -> (Self, FilePath) {
        let (log, to) = (
            root().join(METADATA_LOG),
            root().join(&names::corrupt_metadata_log(id)),
        );
        let mut steps = VecDeque::new();
        if is_controller {
            let new = MetaProperties {
                directory_id: id,
                ..meta.clone()
            };
            steps.extend([
                Step::Replace(log.join(files::META_PROPERTIES), meta.encode()),
                Step::Remove(root().join(IDENTITY_BACKUP)),
                Step::Remove(root().join(files::CLEAN_SHUTDOWN)),
                Step::SyncDir(root()),
                Step::Replace(root().join(files::META_PROPERTIES), new.encode()),
            ]);
        }
        steps.extend([Step::Rename(log, to.clone()), Step::SyncDir(root())]);
        (Self { steps, file: None }, to)
    }

    /// Submits the next step; returns false if there is none.
    pub(crate) fn advance(&mut self, storage: &mut StorageQueue, owner: Owner) -> bool {
        self.file = None;
        let op = match self.steps.front() {
            None => return false,
            Some(Step::Replace(path, content)) => {
                self.file = Some(AtomicFile::start(
                    storage,
                    owner,
                    path.clone(),
                    content.clone(),
                ));
                return true;
            }
            Some(Step::Remove(path)) => FileOp::Remove { path: path.clone() },
            Some(Step::Rename(from, to)) => FileOp::Rename {
                from: from.clone(),
                to: to.clone(),
            },
            Some(Step::SyncDir(dir)) => FileOp::sync_dir(dir.clone()),
        };
        storage.submit(owner, op);
        true
    }

    /// Returns whether the repair is complete.
    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<bool, StartError> {
        let owner = completion.id.owner;
        let result = match &mut self.file {
            Some(file) => file.on_completion(storage, completion),
            None => completion.result.map(|_| true),
        };
        match (result, &self.steps[0]) {
            (Ok(false), _) => return Ok(false),
            (Ok(true), _) => {}
            (Err(fault), Step::Remove(_)) if fault.kind == FaultKind::NotFound => {}
            (
                Err(fault),
                Step::Replace(path, _)
                | Step::Remove(path)
                | Step::Rename(path, _)
                | Step::SyncDir(path),
            ) => {
                return Err(StartError::Fault {
                    path: path.clone(),
                    fault,
                });
            }
        }
        self.steps.pop_front();
        Ok(!self.advance(storage, owner))
    }
}

fn root() -> FilePath {
    FilePath::root(LogDirId(0))
}
