//! `cleaner-checkpoint`: how far a log is compacted.
//!
//! The file is durable before the log gets its first offset gap. Its presence therefore makes gaps legal under any later
//! `cleanup.policy`. Unreadable content only costs a pass over the whole log.

use bytes::{Buf as _, BufMut as _};

use crate::{
    ids::{Epoch, Offset},
    log::{
        checksummed,
        side_files::{Failure, Io, Written},
    },
    storage::{AtomicFile, Completion, DirEntry, FileId, OpId, ReadFile, ReadProgress},
};

pub(in crate::log) const CHECKPOINT_FILE: &str = "cleaner-checkpoint";
const ENTRY_BYTES: usize = 20;
const FILE_BYTES_MAX: u32 = 4096;

/// The result of the last complete pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) first_dirty: Offset,
    /// The leader epoch of the offset before `first_dirty`. It stops matching if those records are replaced.
    pub(super) epoch: Epoch,
    /// When the last tombstone or marker below `first_dirty` expires.
    pub(super) horizon: Option<i64>,
}

#[derive(Debug)]
enum Task {
    Read(ReadFile),
    Write(AtomicFile),
}

#[derive(Debug, Default)]
pub(super) struct Checkpoint {
    progress: Option<Progress>,
    exists: bool,
    is_dirty: bool,
    task: Option<Box<Task>>,
}

impl Checkpoint {
    pub(super) fn on_listing(&mut self, io: &mut Io<'_>, listing: &[DirEntry]) {
        self.exists = listing.iter().any(|entry| entry.name == CHECKPOINT_FILE);
        if self.exists {
            let read = ReadFile::start(
                io.storage,
                io.owner,
                io.dir.join(CHECKPOINT_FILE),
                FILE_BYTES_MAX,
            );
            self.task = Some(Box::new(Task::Read(read)));
        }
    }

    pub(super) const fn progress(&self) -> Option<Progress> {
        self.progress
    }

    pub(super) const fn exists(&self) -> bool {
        self.exists
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.task.is_none()
    }

    pub(super) fn save(&mut self, io: &mut Io<'_>, progress: Option<Progress>) {
        self.progress = progress;
        self.is_dirty = true;
        self.write(io);
    }

    fn write(&mut self, io: &mut Io<'_>) {
        if self.task.is_some() || !std::mem::take(&mut self.is_dirty) {
            return;
        }
        let mut entry: Vec<u8> = Vec::new();
        if let Some(progress) = self.progress {
            entry.put_i64(progress.first_dirty);
            entry.put_i32(progress.epoch.0);
            entry.put_i64(progress.horizon.unwrap_or(-1));
        }
        let content = checksummed::encode(&entry, ENTRY_BYTES);
        let file = AtomicFile::start(io.storage, io.owner, io.dir.join(CHECKPOINT_FILE), content);
        self.task = Some(Box::new(Task::Write(file)));
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.task.as_deref().is_some_and(|task| match task {
            Task::Read(file) => file.awaits(id),
            Task::Write(file) => file.awaits(id),
        })
    }

    pub(super) fn on_completion(
        &mut self,
        io: &mut Io<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let mut task = self.task.take().expect("the completion was awaited");
        match &mut *task {
            Task::Read(file) => match file.on_completion(io.storage, completion) {
                Ok(ReadProgress::Pending) => self.task = Some(task),
                Ok(ReadProgress::Content(content)) if !self.is_dirty => {
                    self.progress = decode(&content)
                }
                Ok(_) | Err(_) => {}
            },
            Task::Write(file) => match io.advance(file, completion)? {
                Written::Pending => self.task = Some(task),
                Written::Durable => self.exists = true,
                Written::NoSpace => {}
            },
        }
        self.write(io);
        Ok(())
    }

    /// Abandons the running task and returns its open file.
    pub(super) fn abandon(&mut self) -> Option<FileId> {
        match *self.task.take()? {
            Task::Read(file) => Some(file.file()),
            Task::Write(file) => file.open_file(),
        }
    }
}

fn decode(content: &[u8]) -> Option<Progress> {
    let mut entry = checksummed::decode(content, ENTRY_BYTES)?.next()?;
    Some(Progress {
        first_dirty: entry.get_i64(),
        epoch: Epoch(entry.get_i32()),
        horizon: Some(entry.get_i64()).filter(|horizon| *horizon >= 0),
    })
}
