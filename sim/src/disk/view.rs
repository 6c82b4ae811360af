//! Lets checkers read a disk without changing it.

use bytes::Bytes;
use seedlog_core::storage::{FileId, FileOp, OpResult, StorageFault};
use std::collections::BTreeMap;

use super::{Disk, Survival, errors::NOT_FOUND, wide};
use crate::random::Stream;

/// The files as a killed process leaves them. Every write succeeds and is dropped.
#[derive(Debug)]
pub(crate) struct ReadOnly<'disk> {
    disk: &'disk Disk,
    open: BTreeMap<FileId, &'disk [u8]>,
}

impl ReadOnly<'_> {
    pub(crate) fn perform(&mut self, op: &FileOp) -> Result<OpResult, StorageFault> {
        match op {
            FileOp::List { dir } => self.disk.list(dir),
            FileOp::Open { file, path, create } => {
                let content = self
                    .disk
                    .tree
                    .resolve(path)
                    .and_then(|id| self.disk.tree.file(id));
                let bytes = content
                    .map(|it| it.bytes())
                    .or_else(|| create.then_some(&[]))
                    .ok_or(NOT_FOUND)?;
                self.open.insert(*file, bytes);
                Ok(OpResult::Opened {
                    len: wide(bytes.len()),
                })
            }
            FileOp::Read { file, at, len } => {
                let bytes = self.open.get(file).ok_or(NOT_FOUND)?;
                let rest = usize::try_from(*at)
                    .ok()
                    .and_then(|at| bytes.get(at..))
                    .unwrap_or_default();
                Ok(OpResult::Data(Bytes::copy_from_slice(
                    &rest[..rest.len().min(*len as usize)],
                )))
            }
            _ => Ok(OpResult::Done),
        }
    }
}

impl Disk {
    pub(crate) const fn read_only(&self) -> ReadOnly<'_> {
        ReadOnly {
            disk: self,
            open: BTreeMap::new(),
        }
    }

    /// Returns a file as the worst power loss would leave it now.
    pub(crate) fn read_after_power_loss(&self, path: &str) -> Option<Vec<u8>> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let id = self
            .tree
            .directories(directory)
            .find_map(|entries| entries.get(name));
        if let Some((bytes, durable)) = id.and_then(|id| self.content(*id))
            && durable == bytes.len()
            && durable > 0
        {
            return Some(bytes.to_vec());
        }

        // The name may still belong to an earlier file.
        let mut copy = self.clone();
        copy.lose_power(Survival::Nothing, &mut Stream::unused());
        copy.read_file(path).map(<[u8]>::to_vec)
    }
}
