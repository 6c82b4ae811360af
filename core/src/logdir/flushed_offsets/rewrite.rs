//! Makes the flushed offsets that a start has read durable, before anything relies on them.
//!
//! After a process crash the page cache can hold a lowered or torn line. A replica would then be truncated or removed at once, and
//! a power loss would restore the higher offset. The content is written again because a failed fsync leaves its pages marked clean.

use bytes::Bytes;

use crate::{
    logdir::{StartError, files::FLUSHED_OFFSETS_FILE},
    storage::{
        Completion, FaultKind, FileId, FileOp, FilePath, Generation, OpId, Owner, StorageQueue,
        SyncTarget, WriteData,
    },
};

#[derive(Debug)]
enum Step {
    Opening(Bytes),
    Writing,
    Syncing,
}

#[derive(Debug)]
pub(crate) struct FlushedOffsetsRewrite {
    path: FilePath,
    file: FileId,
    awaited: OpId,
    step: Step,
}

impl FlushedOffsetsRewrite {
    pub(crate) fn start(
        storage: &mut StorageQueue,
        owner: Owner,
        root: &FilePath,
        content: Bytes,
    ) -> Self {
        let (file, path) = (storage.new_file(), root.join(FLUSHED_OFFSETS_FILE));
        let open = FileOp::Open {
            file,
            path: path.clone(),
            create: false,
        };
        Self {
            path,
            file,
            awaited: storage.submit(owner, open),
            step: Step::Opening(content),
        }
    }

    /// Returns whether the content is durable.
    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<bool, StartError> {
        if completion.id != self.awaited {
            return Ok(false);
        }
        // A node must start on a full disk, and the fsync still covers the dirty pages.
        if let Err(fault) = completion.result
            && !matches!(
                (&self.step, fault.kind),
                (Step::Writing, FaultKind::NoSpace)
            )
        {
            let path = self.path.clone();
            return Err(StartError::Fault { path, fault });
        }
        let file = self.file;
        let (step, op) = match &self.step {
            Step::Opening(content) => {
                let data = WriteData::from_body(content.clone());
                (Step::Writing, FileOp::Write { file, at: 0, data })
            }
            Step::Writing => {
                let generation = Generation::default();
                let (files, dirs) = (vec![SyncTarget { file, generation }], Vec::new());
                (Step::Syncing, FileOp::Sync { files, dirs })
            }
            Step::Syncing => {
                storage.submit(Owner::NOBODY, FileOp::Close { file });
                return Ok(true);
            }
        };
        (self.step, self.awaited) = (step, storage.submit(completion.id.owner, op));
        Ok(false)
    }
}
