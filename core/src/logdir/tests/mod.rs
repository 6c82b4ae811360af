//! Tests of the log directory's small machines on an in-memory disk.

mod small_files;
mod startup;

use super::files::MetaProperties;
use crate::{
    ids::{NodeId, Uuid},
    log::tests::disk::Disk,
    storage::{
        Completion, FaultKind, FileOp, FilePath, LogDirId, OpId, Owner, StorageFault, StorageQueue,
    },
};

pub(super) const OWNER: Owner = Owner(2);

pub(super) fn root() -> FilePath {
    FilePath::root(LogDirId(0))
}

fn meta() -> MetaProperties {
    MetaProperties {
        cluster_id: Some("seed".into()),
        node_id: NodeId(3),
        directory_id: Uuid([7; 16]),
    }
}

/// The failure of an operation that no machine has submitted.
fn unrelated() -> Completion {
    Completion {
        id: OpId {
            owner: OWNER,
            seq: u64::MAX,
        },
        result: Err(StorageFault::new(FaultKind::Io)),
    }
}

/// Performs the operations of one machine in order.
#[derive(Default)]
pub(super) struct Driver {
    pub(super) disk: Disk,
    pub(super) storage: StorageQueue,
    /// The index in `performed` of the operation that fails.
    pub(super) fault: Option<(usize, FaultKind)>,
    /// The operations whose completions the machine has got.
    pub(super) performed: Vec<FileOp>,
}

impl Driver {
    /// Makes a disk with these durable files, which may be one directory deep.
    pub(super) fn with(files: &[(&str, &[u8])]) -> Self {
        let mut disk = Disk::new();
        for (path, content) in files {
            let dir = root().join(path).parent();
            disk.run(FileOp::CreateDir { dir }).unwrap();
            disk.put(path, content);
        }
        disk.run(FileOp::sync_dir(root())).unwrap();
        Self {
            disk,
            ..Self::default()
        }
    }

    /// Runs the machine until it has a result, and then only the closes. A machine that succeeds must have closed every file.
    pub(super) fn run<T, E>(
        &mut self,
        mut on_completion: impl FnMut(&mut StorageQueue, Completion) -> Result<Option<T>, E>,
    ) -> Result<T, E> {
        let mut outcome = None;
        while let Some(op) = self.storage.pop() {
            if op.id.owner == Owner::NOBODY {
                let files = self.disk.open_files();
                self.disk.run(op.op).unwrap();
                assert_eq!(self.disk.open_files() + 1, files, "the file was open");
            } else if outcome.is_none() {
                let result = match self.fault {
                    Some((at, kind)) if at == self.performed.len() => Err(StorageFault::new(kind)),
                    _ => self.disk.run(op.op.clone()),
                };
                self.performed.push(op.op);
                assert!(self.performed.len() < 1000, "the machine ends");
                outcome =
                    on_completion(&mut self.storage, Completion { id: op.id, result }).transpose();
            }
        }
        let outcome = outcome.expect("the machine has a result");
        assert!(outcome.is_err() || self.disk.open_files() == 0);
        outcome
    }
}
