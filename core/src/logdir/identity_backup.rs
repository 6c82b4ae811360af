//! `meta.properties.backup`: the node's identity with a checksum, from which a corrupt or missing `meta.properties` is restored.

use bytes::Bytes;

use super::files::MetaProperties;
use crate::storage::{
    AtomicFile, Completion, FaultKind, FilePath, LogDirId, OpId, Owner, StorageFault, StorageQueue,
};

/// A change of the identity removes this file first.
pub(crate) const IDENTITY_BACKUP: &str = "meta.properties.backup";

/// The state of the file. A write that is torn or finds no space is repeated at the next start.
#[derive(Debug, Default)]
pub(crate) enum IdentityBackup {
    #[default]
    Missing,
    Writing(Box<AtomicFile>),
    Done,
}

impl IdentityBackup {
    pub(crate) fn write_if_missing(
        &mut self,
        storage: &mut StorageQueue,
        owner: Owner,
        meta: &MetaProperties,
    ) {
        if matches!(self, Self::Missing) {
            let path = FilePath::root(LogDirId(0)).join(IDENTITY_BACKUP);
            *self = Self::Writing(Box::new(AtomicFile::start_first(
                storage,
                owner,
                path,
                encode(meta),
            )));
        }
    }

    pub(crate) fn awaits(&self, id: OpId) -> bool {
        matches!(self, Self::Writing(file) if file.awaits(id))
    }

    pub(crate) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<(), (FilePath, StorageFault)> {
        let Self::Writing(file) = self else {
            unreachable!("the completion is awaited");
        };
        match file.on_completion(storage, completion) {
            Ok(false) => {}
            Err(fault) if fault.kind != FaultKind::NoSpace => {
                return Err((file.path().clone(), fault));
            }
            Ok(true) | Err(_) => *self = Self::Done,
        }
        Ok(())
    }
}

pub(super) fn parse(bytes: &[u8]) -> Option<MetaProperties> {
    MetaProperties::parse(bytes)
        .ok()
        .filter(|meta| encode(meta) == bytes)
}

fn encode(meta: &MetaProperties) -> Bytes {
    let text = meta.encode();
    let checksum = format!("#crc32c {}\n", crc32c::crc32c(&text));
    [&text, checksum.as_bytes()].concat().into()
}
