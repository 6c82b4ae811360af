//! Reads the files of a stopped node through the caller's `perform`.

use bytes::Bytes;

use super::RecoverError;
use crate::storage::{DirEntry, FaultKind, FileId, FileOp, FilePath, OpResult, StorageFault};

/// Performs an operation that reads, and drops any other with success.
pub(super) type Perform<'a> = &'a mut dyn FnMut(FileOp) -> Result<OpResult, StorageFault>;

/// A missing directory is empty.
pub(super) fn list(perform: Perform<'_>, dir: &FilePath) -> Result<Vec<DirEntry>, RecoverError> {
    match perform(FileOp::List { dir: dir.clone() }) {
        Ok(OpResult::Listing(entries)) => Ok(entries),
        Err(fault) if fault.kind != FaultKind::NotFound => Err(failure(dir, fault)),
        Ok(_) | Err(_) => Ok(Vec::new()),
    }
}

/// A missing file is empty.
pub(super) fn read(perform: Perform<'_>, path: &FilePath) -> Result<Bytes, RecoverError> {
    let (file, create) = (FileId(u64::MAX), false);
    let len = match perform(FileOp::Open {
        file,
        path: path.clone(),
        create,
    }) {
        Ok(OpResult::Opened { len }) => {
            u32::try_from(len).map_err(|_| failure(path, "the file exceeds 4 GiB"))?
        }
        Err(fault) if fault.kind != FaultKind::NotFound => return Err(failure(path, fault)),
        Ok(_) | Err(_) => return Ok(Bytes::new()),
    };
    let result = perform(FileOp::Read { file, at: 0, len });
    let result = perform(FileOp::Close { file }).and(result);
    result
        .map(OpResult::into_data)
        .map_err(|fault| failure(path, fault))
}

pub(super) fn failure(path: &FilePath, cause: impl std::fmt::Display) -> RecoverError {
    RecoverError(format!("{}: {cause}", path.relative()))
}
