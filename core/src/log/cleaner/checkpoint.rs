//! `cleaner-checkpoint`: a log's first dirty offset and its removal offset.
//!
//! The file is durable before the log gets its first offset gap. Its presence therefore makes gaps legal under any later
//! `cleanup.policy`. Without a stored removal offset, the first dirty offset is used as an upper bound.

use bytes::{Buf as _, BufMut as _};

use crate::{
    batch::NO_LEADER_EPOCH,
    ids::{Epoch, Offset},
    log::{
        checksummed,
        side_files::{Failure, Io, Written},
    },
    storage::{AtomicFile, Completion, FileId, OpId},
};

pub(in crate::log) const CHECKPOINT_FILE: &str = "cleaner-checkpoint";
const ENTRY_BYTES: usize = 20;

/// The result of the last complete pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) first_dirty: Offset,
    /// The leader epoch of the offset before `first_dirty`. It stops matching if those records are replaced.
    pub(super) epoch: Epoch,
    /// When the last tombstone or marker below `first_dirty` expires.
    pub(super) horizon: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Checkpoint {
    progress: Option<Progress>,
    /// One past the last tombstone or marker that compaction removed from this log.
    removal_offset: Offset,
    durable_removal_offset: Offset,
    /// The loaded file had no bound on earlier removals. The next complete pass provides one.
    is_unbounded: bool,
    stores_removal_offset: bool,
    exists: bool,
    is_dirty: bool,
    /// The write in progress, and the removal offset in it.
    writing: Option<Box<(AtomicFile, Offset)>>,
}

impl Checkpoint {
    pub(super) fn load(content: &[u8]) -> Self {
        let mut entries = checksummed::decode(content, ENTRY_BYTES)
            .into_iter()
            .flatten();
        let progress = entries.next().map(|mut entry| Progress {
            first_dirty: entry.get_i64(),
            epoch: Epoch(entry.get_i32()),
            horizon: Some(entry.get_i64()).filter(|horizon| *horizon >= 0),
        });
        let progress = progress.filter(|progress| progress.first_dirty >= 0);
        let stored = entries.next().map(|mut entry| entry.get_i64());
        let bound = stored.or_else(|| progress.map(|progress| progress.first_dirty));
        Self {
            progress,
            removal_offset: bound.unwrap_or(0),
            durable_removal_offset: bound.unwrap_or(0),
            is_unbounded: bound.is_none(),
            stores_removal_offset: stored.is_some(),
            exists: true,
            ..Self::default()
        }
    }

    pub(super) const fn progress(&self) -> Option<Progress> {
        self.progress
    }

    pub(super) const fn removal_offset(&self) -> Offset {
        self.removal_offset
    }

    pub(super) const fn exists(&self) -> bool {
        self.exists
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.writing.is_none()
    }

    pub(super) const fn enable_removal_offset(&mut self) {
        self.stores_removal_offset = true;
    }

    const fn writes_removal_offset(&self) -> bool {
        self.stores_removal_offset && !self.is_unbounded
    }

    /// Returns whether the durable file permits removing tombstones and markers below `offset`.
    pub(super) fn covers(&self, offset: Offset) -> bool {
        let is_lowering = matches!(self.writing.as_deref(), Some((_, next)) if *next < offset);
        let is_stored = offset <= self.durable_removal_offset && !is_lowering;
        self.exists && (is_stored || !self.writes_removal_offset())
    }

    pub(super) fn raise_removal_offset(&mut self, io: &mut Io<'_>, offset: Offset) {
        self.removal_offset = self.removal_offset.max(offset);
        if !self.covers(offset) {
            self.save(io, self.progress);
        }
    }

    pub(super) fn limit_removal_offset(&mut self, offset: Offset) {
        self.removal_offset = self.removal_offset.min(offset);
    }

    pub(super) fn save(&mut self, io: &mut Io<'_>, progress: Option<Progress>) {
        if let Some(progress) = progress
            && std::mem::take(&mut self.is_unbounded)
        {
            self.removal_offset = self.removal_offset.max(progress.first_dirty);
        }
        self.progress = progress;
        self.is_dirty = true;
        self.write(io);
    }

    fn write(&mut self, io: &mut Io<'_>) {
        if self.writing.is_some() || !std::mem::take(&mut self.is_dirty) {
            return;
        }
        let mut entries: Vec<u8> = Vec::new();
        let mut put = |offset: Offset, epoch: Epoch, horizon: Option<i64>| {
            entries.put_i64(offset);
            entries.put_i32(epoch.0);
            entries.put_i64(horizon.unwrap_or(-1));
        };
        let stored = self.writes_removal_offset().then_some(self.removal_offset);
        match self.progress {
            Some(progress) => put(progress.first_dirty, progress.epoch, progress.horizon),
            None if stored.is_some() => put(-1, NO_LEADER_EPOCH, None),
            None => {}
        }
        if let Some(offset) = stored {
            put(offset, NO_LEADER_EPOCH, None);
        }
        let content = checksummed::encode(&entries, ENTRY_BYTES);
        let file = AtomicFile::start(io.storage, io.owner, io.dir.join(CHECKPOINT_FILE), content);
        self.writing = Some(Box::new((file, stored.unwrap_or(0))));
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.writing
            .as_deref()
            .is_some_and(|(file, _)| file.awaits(id))
    }

    pub(super) fn on_completion(
        &mut self,
        io: &mut Io<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let mut writing = self.writing.take().expect("the completion was awaited");
        match io.advance(&mut writing.0, completion)? {
            Written::Pending => self.writing = Some(writing),
            Written::Durable => (self.exists, self.durable_removal_offset) = (true, writing.1),
            Written::NoSpace => {}
        }
        self.write(io);
        Ok(())
    }

    /// Abandons the write in progress and returns its open file.
    pub(super) fn abandon(&mut self) -> Option<FileId> {
        self.writing.take()?.0.open_file()
    }
}
