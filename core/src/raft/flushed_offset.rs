//! Checkpoints the metadata log's flushed offset in the `synced-mark` file.
//!
//! Recovery may truncate a torn tail, but never corrupt records that were fsynced. The broker checkpoints recovery points once a
//! minute, too rarely to distinguish the two for metadata. So after each fsync the log's recovery point is written to this file's
//! page cache. The log's next fsync makes it durable, or a separate one after a second.
//!
//! After a process crash the file holds the recovery point. After a power loss it lags by the last fsync, at most a second old;
//! only there does corruption look like a torn tail. It is never ahead: a replica lowers it durably, in both slots, before
//! truncating. It therefore takes precedence over the broker's checkpoint, which may be older.

use bytes::Bytes;

use crate::{
    ids::Offset,
    storage::{
        Completion, FileId, FileOp, FilePath, Generation, OpId, Owner, StorageFault, StorageQueue,
        SyncTarget, WriteData,
    },
    time::{Instant, Now},
};

pub(super) const FILE_NAME: &str = "synced-mark";

pub(super) const FILE_LEN_MAX: u32 = 1024;

/// Writes alternate between two slots a sector apart, so a torn write leaves one intact.
const SLOT_BYTES: u64 = 512;
const SYNC_DELAY_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct FlushedOffsetFile {
    owner: Owner,
    path: FilePath,
    file: Handle,
    written: Offset,
    slot: u64,
    /// Whether the file's directory entry may need an fsync.
    is_new: bool,
    /// Whether no offset has been written yet.
    is_blank: bool,
    /// When the last write is to be made durable.
    sync_at: Option<Instant>,
    syncing: Option<OpId>,
    lowering: Option<Lowering>,
    /// Suspends writes during a bootstrap or a truncation, which invalidates earlier fsyncs.
    is_held: bool,
}

/// The progress of durably lowering the offset.
#[derive(Debug)]
enum Lowering {
    Writing(Vec<OpId>),
    Syncing(OpId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handle {
    Closed,
    Opening(FileId, OpId),
    Open(FileId),
}

impl FlushedOffsetFile {
    pub(super) fn new(owner: Owner, directory: &FilePath) -> Self {
        Self {
            owner,
            path: directory.join(FILE_NAME),
            file: Handle::Closed,
            written: 0,
            slot: 0,
            is_new: true,
            is_blank: true,
            sync_at: None,
            syncing: None,
            lowering: None,
            is_held: false,
        }
    }

    pub(super) fn open(&mut self, storage: &mut StorageQueue) {
        let file = storage.new_file();
        let open = FileOp::Open {
            file,
            path: self.path.clone(),
            create: true,
        };
        self.file = Handle::Opening(file, storage.submit(self.owner, open));
    }

    pub(super) fn advance(&mut self, storage: &mut StorageQueue, now: Now, synced: Offset) {
        let Handle::Open(file) = self.file else {
            return;
        };
        if synced <= self.written || self.is_held {
            return;
        }
        self.written = synced;
        self.is_blank = false;
        let write = FileOp::Write {
            file,
            at: self.slot * SLOT_BYTES,
            data: WriteData::from_body(encode(synced)),
        };
        // A failed write only makes the checkpoint lag.
        storage.submit(Owner::NOBODY, write);
        self.slot ^= 1;
        self.sync_at = Some(now.instant.plus_millis(SYNC_DELAY_MS));
    }

    /// Starts to lower the offset durably, and holds it there until [`FlushedOffsetFile::release`].
    pub(super) fn lower(&mut self, storage: &mut StorageQueue, to: Offset) {
        let (Handle::Open(file) | Handle::Opening(file, _)) = self.file else {
            return;
        };
        self.is_held = true;
        self.written = to;
        self.is_blank = false;
        self.sync_at = None;
        let writes = [0, SLOT_BYTES].map(|at| {
            let data = WriteData::from_body(encode(to));
            storage.submit(self.owner, FileOp::Write { file, at, data })
        });
        self.lowering = Some(Lowering::Writing(writes.to_vec()));
    }

    /// Suspends writes until [`FlushedOffsetFile::release`].
    pub(super) const fn hold(&mut self) {
        self.is_held = true;
    }

    pub(super) const fn release(&mut self) {
        self.is_held = false;
    }

    /// Adds this file to an fsync of the log.
    pub(super) fn join(&mut self, files: &mut Vec<SyncTarget>, dirs: &mut Vec<FilePath>) {
        let Handle::Open(file) = self.file else {
            return;
        };
        if !self.is_blank {
            files.push(SyncTarget {
                file,
                generation: Generation::default(),
            });
        }
        if self.is_new {
            let directory = self.path.parent();
            if !dirs.contains(&directory) {
                dirs.push(directory);
            }
            // A failure of that fsync is fatal, so no retry is needed.
            self.is_new = false;
        }
        self.sync_at = None;
    }

    /// Returns when the file needs an fsync of its own.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        if self.syncing.is_some() {
            return None;
        }
        self.sync_at
    }

    pub(super) fn on_timeout(&mut self, storage: &mut StorageQueue, now: Now) {
        if self.sync_at.is_none_or(|due| now.instant < due) || self.syncing.is_some() {
            return;
        }
        let (mut files, mut dirs) = (Vec::new(), Vec::new());
        self.join(&mut files, &mut dirs);
        let sync = FileOp::Sync { files, dirs };
        self.syncing = Some(storage.submit(self.owner, sync));
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        let is_lowering = match &self.lowering {
            Some(Lowering::Writing(writes)) => writes.contains(&id),
            Some(Lowering::Syncing(sync)) => *sync == id,
            None => false,
        };
        is_lowering
            || self.syncing == Some(id)
            || matches!(self.file, Handle::Opening(_, op) if op == id)
    }

    /// Returns true once a lowered offset is durable.
    pub(super) fn on_completion(
        &mut self,
        storage: &mut StorageQueue,
        completion: Completion,
    ) -> Result<bool, StorageFault> {
        completion.result?;
        if self.syncing == Some(completion.id) {
            self.syncing = None;
            return Ok(false);
        }
        match &mut self.lowering {
            Some(Lowering::Writing(writes)) if writes.contains(&completion.id) => {
                writes.retain(|write| *write != completion.id);
                if writes.is_empty() {
                    // A sync covers what was complete when it was submitted.
                    let (mut files, mut dirs) = (Vec::new(), Vec::new());
                    self.join(&mut files, &mut dirs);
                    let sync = storage.submit(self.owner, FileOp::Sync { files, dirs });
                    self.lowering = Some(Lowering::Syncing(sync));
                }
                return Ok(false);
            }
            Some(Lowering::Syncing(sync)) if *sync == completion.id => {
                self.lowering = None;
                return Ok(true);
            }
            Some(Lowering::Writing(_) | Lowering::Syncing(_)) | None => {}
        }
        if let Handle::Opening(file, _) = self.file {
            self.file = Handle::Open(file);
        }
        Ok(false)
    }

    pub(super) const fn path(&self) -> &FilePath {
        &self.path
    }
}

/// Writes a slot: the offset and its checksum.
fn encode(synced: Offset) -> Bytes {
    let offset = synced.to_be_bytes();
    let crc = crc32c::crc32c(&offset).to_be_bytes();
    Bytes::from([offset.as_slice(), &crc].concat())
}

/// Returns the highest offset among the intact slots.
pub(super) fn decode(content: &[u8]) -> Option<Offset> {
    let slot_bytes = usize::try_from(SLOT_BYTES).unwrap_or(usize::MAX);
    content
        .chunks(slot_bytes)
        .filter_map(|slot| {
            let (offset, rest) = slot.split_first_chunk::<8>()?;
            let crc = u32::from_be_bytes(*rest.first_chunk()?);
            (crc32c::crc32c(offset) == crc).then(|| Offset::from_be_bytes(*offset))
        })
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(first: Offset, second: Offset) -> Vec<u8> {
        let mut content = encode(first).to_vec();
        content.resize(512, 0);
        content.extend(encode(second));
        content
    }

    #[test]
    fn higher_of_the_whole_slots_counts() {
        assert_eq!(decode(&file(4, 7)), Some(7));
        assert_eq!(decode(&file(9, 7)), Some(9));
        assert_eq!(decode(&encode(5)), Some(5));
        assert_eq!(decode(&[]), None);
        assert_eq!(decode(&[0; 1024]), None);
    }

    #[test]
    fn corrupt_byte_leaves_the_other_slot_and_never_raises_the_flushed_offset() {
        let good = file(4, 7);
        for at in 0..good.len() {
            for flip in 1..=255_u8 {
                let mut bad = good.clone();
                bad[at] ^= flip;
                let expected = if (512..524).contains(&at) { 4 } else { 7 };
                assert_eq!(decode(&bad), Some(expected), "byte {at} ^ {flip}");
            }
        }
    }
}
