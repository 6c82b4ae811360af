//! Removes the clean-shutdown marker.
//!
//! The marker lets partitions skip recovery, so its removal is durable before any of them is opened (B45). Until then it stays: a
//! rejected start must not make the next one unclean.

use super::files;
use crate::storage::{
    Completion, FaultKind, FileOp, FilePath, OpId, Owner, StorageFault, StorageQueue,
};

#[derive(Debug)]
pub(crate) struct MarkerRemoval {
    root: FilePath,
    awaited: OpId,
    is_unlinked: bool,
}

impl MarkerRemoval {
    pub(crate) fn start(storage: &mut StorageQueue, owner: Owner, root: FilePath) -> Self {
        let path = root.join(files::CLEAN_SHUTDOWN);
        Self {
            awaited: storage.submit(owner, FileOp::Remove { path }),
            root,
            is_unlinked: false,
        }
    }

    pub(crate) fn awaits(&self, id: OpId) -> bool {
        self.awaited == id
    }

    /// Returns whether the removal is durable.
    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<bool, StorageFault> {
        if self.is_unlinked {
            return completion.result.map(|_| true);
        }
        if let Err(fault) = completion.result
            && fault.kind != FaultKind::NotFound
        {
            return Err(fault);
        }
        let sync = FileOp::sync_dir(self.root.clone());
        self.awaited = storage.submit(completion.id.owner, sync);
        self.is_unlinked = true;
        Ok(false)
    }
}
