//! A model disk: page cache and durable state apart, per file and per directory entry.
//!
//! A process crash keeps the cache. A power loss keeps only what a sync covered, and of the rest any subset of sectors, any
//! file length and any dependency-closed subset of entry changes that the drawn [`Survival`] leaves. This module is the file
//! system at the instant an operation takes effect; when that is, and whether it fails, is decided by `Device`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;
use seedlog_core::storage::{
    DirEntry, EntryKind, FileId, FileOp, FilePath, OpResult, StorageFault,
};

use crate::random::Stream;

mod corruption;
mod device;
mod errors;
mod fields;
mod file;
mod journal;
mod journal_copies;
mod lane;
mod ledger;
mod links;
mod loss;
pub(crate) mod oracle;
mod outage;
mod rollback;
#[cfg(test)]
mod tests;
mod tree;
mod view;

pub use corruption::{Corruption, CorruptionSite};
pub use device::Latency;
pub(crate) use device::{Device, DeviceEvent, DiskFault, DiskTally};
pub use fields::field_bits;
pub use file::Survival;
pub(crate) use journal_copies::JournalCopy;
pub use ledger::StoredBatch;
pub use links::LinkFaults;
pub use loss::Loss;
pub use tree::InodeId;

use errors::{EXISTS, IS_A_DIR, NO_SPACE, NOT_A_DIR, NOT_EMPTY, NOT_FOUND};
use file::Content;
use journal_copies::JournalCopies;
use ledger::Ledger;
use links::Links;
use tree::{Body, Tree};

/// One node's files and directories, in the page cache and on disk.
#[derive(Clone, Debug)]
pub struct Disk {
    tree: Tree,
    ledger: Ledger,
    links: Links,
    handles: BTreeMap<FileId, InodeId>,
    /// Counts everything that took effect or completed; orders changes, completions and syncs.
    step: u64,
    capacity: Option<u64>,
    /// A failed fsync reverts the page cache to the disk's contents.
    reverts: bool,
    /// Files whose last fsync lied.
    unwritten: BTreeSet<InodeId>,
    /// The positions of the journal records that no fsync has covered yet.
    unsynced_records: Vec<usize>,
    journal_copies: JournalCopies,
}

/// The changes that an fsync must cover, fixed at its submission.
#[derive(Clone, Debug)]
pub(super) struct SyncScope {
    files: Vec<(InodeId, u64)>,
    dirs: Vec<FilePath>,
    submitted: u64,
}

impl Disk {
    /// Makes an empty disk with some log directories.
    #[must_use]
    pub fn new(log_dirs: u16) -> Self {
        Self {
            tree: Tree::new(log_dirs),
            ledger: Ledger::default(),
            links: Links::default(),
            handles: BTreeMap::new(),
            step: 0,
            capacity: None,
            reverts: false,
            unwritten: BTreeSet::new(),
            unsynced_records: Vec::new(),
            journal_copies: JournalCopies::default(),
        }
    }

    /// Sets whether a failed fsync reverts the page cache to the disk's contents.
    pub const fn revert_on_failed_sync(&mut self, reverts: bool) {
        self.reverts = reverts;
    }

    /// Limits how many bytes all files may hold together.
    pub const fn limit(&mut self, capacity: Option<u64>) {
        self.capacity = capacity;
    }

    /// Returns how many bytes the files hold.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.tree.used()
    }

    /// Returns the step count: changes, completions and syncs so far.
    #[must_use]
    pub const fn step(&self) -> u64 {
        self.step
    }

    /// Reads a file's bytes as the page cache shows them.
    #[must_use]
    pub fn read_file(&self, path: &str) -> Option<&[u8]> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let id = *self
            .tree
            .directories(directory)
            .find_map(|entries| entries.get(name))?;
        self.tree.file(id).map(|content| content.bytes())
    }

    /// Returns all paths with their files, in order.
    #[must_use]
    pub fn files(&self) -> Vec<(String, InodeId)> {
        self.tree.walk()
    }

    /// Returns a file's bytes and the length of its durable prefix, which requires durable directory entries.
    #[must_use]
    pub fn content(&self, id: InodeId) -> Option<(&[u8], usize)> {
        let content = self.tree.file(id)?;
        let durable = if self.tree.is_linked_durably(id) {
            content.synced_prefix()
        } else {
            0
        };
        Some((content.bytes(), durable))
    }

    /// Returns the batches of a log file.
    #[must_use]
    pub fn batches(&self, id: InodeId) -> &[StoredBatch] {
        self.ledger.batches(id)
    }

    /// Returns the bytes of one of a log file's batches, which only the journal may have.
    pub(crate) fn batch_bytes(&self, id: InodeId, batch: &StoredBatch) -> Option<&[u8]> {
        (self.ledger.in_journal(id, batch))
            .or_else(|| self.tree.file(id)?.bytes().get(batch.at..batch.end))
    }

    /// The process died: open files are forgotten, the cache stays.
    pub fn crash(&mut self) {
        self.handles.clear();
        self.step += 1;
        self.tree.forget_handles(self.step);
    }

    /// Simulates a power loss: drops unsynced changes according to `survival`.
    pub fn lose_power(&mut self, survival: Survival, stream: &mut Stream) -> Loss {
        self.handles.clear();
        let mut loss = Loss {
            files: 0,
            entries: self.tree.lose_edits(survival, stream),
        };
        for (_, content) in self.tree.files_mut() {
            if content.lose_power(survival, stream) {
                loss.files += 1;
            }
        }
        self.tree.settle();
        self.step += 1;
        self.unsynced_records.clear();
        self.view_replay();
        self.ledger.settle(&self.tree, self.step);
        loss
    }

    /// Whether a power loss now could change anything.
    #[must_use]
    pub(crate) fn is_synced(&mut self) -> bool {
        self.tree.entries_are_synced()
            && self
                .tree
                .files_mut()
                .all(|(_, content)| content.is_synced())
    }

    pub(super) fn inode_of(&self, file: FileId) -> Option<InodeId> {
        self.handles.get(&file).copied()
    }

    /// Records that an operation's completion was delivered.
    pub(super) fn complete(&mut self, effect: u64, inode: Option<InodeId>) {
        self.step += 1;
        self.tree.complete(effect, self.step);
        if let Some(inode) = inode.and_then(|id| self.tree.inode_mut(id)) {
            inode.completed = inode.completed.max(effect);
        }
    }

    pub(super) fn sync_scope(&mut self, files: &[FileId], dirs: &[FilePath]) -> SyncScope {
        self.step += 1;
        let files = files.iter().filter_map(|file| {
            let id = *self.handles.get(file)?;
            Some((id, self.tree.inode(id)?.completed))
        });
        SyncScope {
            files: files.collect(),
            dirs: dirs.to_vec(),
            submitted: self.step,
        }
    }

    /// Makes exactly `scope` durable or, with `everything`, its later changes too.
    pub(super) fn sync(&mut self, scope: &SyncScope, everything: bool) {
        self.step += 1;
        let mut touched: Vec<InodeId> = scope.files.iter().map(|(id, _)| *id).collect();
        for (id, up_to) in &scope.files {
            let up_to = if everything { u64::MAX } else { *up_to };
            if let Some(content) = self.tree.file_mut(*id) {
                content.sync(up_to);
            }
        }
        for dir in &scope.dirs {
            if let Some(id) = self.tree.resolve(dir) {
                self.tree
                    .sync_dir(id, (!everything).then_some(scope.submitted));
            }
        }
        if !scope.dirs.is_empty() {
            touched = self.ledger.unsynced().collect();
        }
        for id in touched {
            self.ledger.synced(&self.tree, id, self.step);
        }
        if !self.unsynced_records.is_empty() {
            self.on_journal_synced();
        }
    }

    /// A sync failed: its files' dirty pages are forgotten.
    pub(super) fn fail_sync(&mut self, scope: &SyncScope) {
        self.write_cache_out();
        self.step += 1;
        for (id, _) in &scope.files {
            if let Some(content) = self.tree.file_mut(*id) {
                content.drop_dirty(self.reverts);
            }
        }
        if self.reverts {
            let replayed = self.view_replay();
            for id in scope.files.iter().map(|(id, _)| *id).chain(replayed) {
                self.ledger.changed(&self.tree, id, 0, self.step);
                self.ledger.synced(&self.tree, id, self.step);
            }
        }
    }

    /// Performs an fsync that takes no time.
    pub fn sync_at_once(&mut self, files: &[FileId], dirs: &[FilePath]) {
        let scope = self.sync_scope(files, dirs);
        self.sync(&scope, true);
    }

    /// Lets an operation other than a sync take effect.
    pub fn apply(&mut self, op: &FileOp) -> Result<OpResult, StorageFault> {
        self.step += 1;
        match op {
            FileOp::List { dir } => self.list(dir),
            FileOp::CreateDir { dir } => self.create_dir(dir),
            FileOp::Open { file, path, create } => self.open(*file, path, *create),
            FileOp::Write { file, at, data } => {
                let parts = [data.head.as_slice(), &data.body[..]];
                self.write(*file, *at, parts)
            }
            FileOp::WriteMany { .. } => self.apply(&op.clone().joined()),
            FileOp::Reserve { file, data, .. } => self.reserve(*file, data.len()),
            FileOp::Read { file, at, len } => self.read(*file, *at, *len).map(OpResult::Data),
            FileOp::Truncate { file, len } => self.truncate(*file, *len),
            FileOp::Sync { .. } => Ok(OpResult::Done),
            FileOp::Rename { from, to } => self.rename(from, to),
            FileOp::Remove { path } => self.remove(path),
            FileOp::RemoveDir { dir } => self.remove_dir(dir),
            FileOp::Close { file } => {
                self.close(*file);
                Ok(OpResult::Done)
            }
        }
    }

    /// Reads bytes of an open file.
    ///
    /// # Errors
    ///
    /// Fails when the id names no open file.
    pub fn read(&self, file: FileId, at: u64, len: u32) -> Result<Bytes, StorageFault> {
        let id = self.handles.get(&file).ok_or(NOT_FOUND)?;
        let bytes = self.tree.file(*id).ok_or(NOT_FOUND)?.bytes();
        let from = usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len());
        let to = from.saturating_add(len as usize).min(bytes.len());
        Ok(Bytes::copy_from_slice(&bytes[from..to]))
    }

    /// Writes only the first bytes of a write, as a process that dies within the call.
    pub(super) fn write_torn(&mut self, op: &FileOp, keep: usize) {
        if let FileOp::Write { file, at, data } = op {
            self.step += 1;
            let head = data.head.as_slice();
            let head = &head[..keep.min(head.len())];
            let body = &data.body[..(keep - head.len()).min(data.body.len())];
            // A torn write has no completion that could report its failure.
            let _ = self.write(*file, *at, [head, body]);
        }
    }

    fn list(&self, dir: &FilePath) -> Result<OpResult, StorageFault> {
        let id = self.tree.resolve(dir).ok_or(NOT_FOUND)?;
        let entries = self.tree.entries(id).ok_or(NOT_A_DIR)?;
        let entries = entries.iter().map(|(name, id)| DirEntry {
            name: name.clone(),
            kind: self
                .tree
                .file(*id)
                .map_or(EntryKind::Dir, |content| EntryKind::File {
                    len: wide(content.len()),
                }),
        });
        Ok(OpResult::Listing(entries.collect()))
    }

    fn create_dir(&mut self, dir: &FilePath) -> Result<OpResult, StorageFault> {
        if let Some(id) = self.tree.resolve(dir) {
            return match self.tree.entries(id) {
                Some(_) => Ok(OpResult::Done),
                None => Err(EXISTS),
            };
        }
        let parent = self.directory(&dir.parent())?;
        let body = Body::Dir(BTreeMap::new());
        self.tree.create(self.step, parent, dir.name(), body);
        Ok(OpResult::Done)
    }

    fn open(
        &mut self,
        file: FileId,
        path: &FilePath,
        create: bool,
    ) -> Result<OpResult, StorageFault> {
        let id = match self.tree.resolve(path) {
            Some(id) => id,
            None if create => {
                let parent = self.directory(&path.parent())?;
                let body = Body::File(Content::default());
                self.tree.create(self.step, parent, path.name(), body)
            }
            None => return Err(NOT_FOUND),
        };
        let len = wide(self.tree.file(id).ok_or(IS_A_DIR)?.len());
        self.handles.insert(file, id);
        if let Some(inode) = self.tree.inode_mut(id) {
            inode.handles += 1;
        }
        Ok(OpResult::Opened { len })
    }

    fn write(
        &mut self,
        file: FileId,
        at: u64,
        parts: [&[u8]; 2],
    ) -> Result<OpResult, StorageFault> {
        let id = *self.handles.get(&file).ok_or(NOT_FOUND)?;
        let at = usize::try_from(at).map_err(|_| NO_SPACE)?;
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let end = at
            .checked_add(len)
            .filter(|end| *end <= FILE_MAX)
            .ok_or(NO_SPACE)?;
        let used = self.capacity.map(|capacity| (capacity, self.tree.used()));
        let step = self.step;
        let content = self.tree.file_mut(id).ok_or(NOT_FOUND)?;
        let overwrites = at < content.len();
        if let Some((capacity, used)) = used
            && used + wide(end.saturating_sub(content.len())) > capacity
        {
            return Err(NO_SPACE);
        }
        content.write(step, at, parts);
        self.change_other_names(id, overwrites, |it| it.write(step, at, parts));
        self.note_change(id, at..end);
        Ok(OpResult::Done)
    }

    /// Keeps no promise, as if another process took the space at once: the write can still find the disk full.
    fn reserve(&self, file: FileId, len: usize) -> Result<OpResult, StorageFault> {
        self.handles.get(&file).ok_or(NOT_FOUND)?;
        match self
            .capacity
            .is_some_and(|it| self.tree.used() + wide(len) > it)
        {
            true => Err(NO_SPACE),
            false => Ok(OpResult::Done),
        }
    }

    fn truncate(&mut self, file: FileId, len: u64) -> Result<OpResult, StorageFault> {
        let id = *self.handles.get(&file).ok_or(NOT_FOUND)?;
        let len = usize::try_from(len)
            .ok()
            .filter(|len| *len <= FILE_MAX)
            .ok_or(NO_SPACE)?;
        let step = self.step;
        let content = self.tree.file_mut(id).ok_or(NOT_FOUND)?;
        let from = len.min(content.len());
        let overwrites = len < content.len();
        content.truncate(step, len);
        self.change_other_names(id, overwrites, |it| it.truncate(step, len));
        self.note_change(id, from..usize::MAX);
        Ok(OpResult::Done)
    }

    fn note_change(&mut self, id: InodeId, bytes: Range<usize>) {
        match self.tree.inode(id).and_then(|inode| inode.parent.as_ref()) {
            Some((_, name)) if Ledger::is_log(name) => {
                self.ledger.changed(&self.tree, id, bytes.start, self.step);
            }
            Some((_, name)) if name == journal::FILE_NAME => self.on_journal_written(bytes),
            _ => {}
        }
    }

    fn rename(&mut self, from: &FilePath, to: &FilePath) -> Result<OpResult, StorageFault> {
        let moved = self.tree.resolve(from).ok_or(NOT_FOUND)?;
        let old_dir = self.directory(&from.parent())?;
        let new_dir = self.directory(&to.parent())?;
        match self.tree.resolve(to) {
            Some(there) if there == moved => return Ok(OpResult::Done),
            Some(there)
                if self
                    .tree
                    .entries(there)
                    .is_some_and(|entries| !entries.is_empty()) =>
            {
                return Err(NOT_EMPTY);
            }
            Some(_) | None => {}
        }
        let step = self.step;
        self.tree
            .rename(step, (old_dir, from.name()), (new_dir, to.name()), moved);
        if Ledger::is_log(to.name()) {
            self.ledger.changed(&self.tree, moved, 0, step);
        } else if from.name() == journal::FILE_NAME {
            self.on_journal_written(0..0);
        }
        Ok(OpResult::Done)
    }

    fn remove(&mut self, path: &FilePath) -> Result<OpResult, StorageFault> {
        let id = self.tree.resolve(path).ok_or(NOT_FOUND)?;
        if self.tree.file(id).is_none() {
            return Err(IS_A_DIR);
        }
        let parent = self.directory(&path.parent())?;
        self.tree.unlink(self.step, parent, path.name());
        if path.name().ends_with(".deleted") {
            self.reclaim(id);
        }
        Ok(OpResult::Done)
    }

    fn remove_dir(&mut self, dir: &FilePath) -> Result<OpResult, StorageFault> {
        let Some(id) = self.tree.resolve(dir) else {
            return Ok(OpResult::Done);
        };
        let entries = self
            .tree
            .entries(id)
            .filter(|_| dir.name().ends_with("-delete"));
        let files = Vec::from_iter(entries.into_iter().flat_map(BTreeMap::values).copied());
        self.remove_inside(id);
        files.into_iter().for_each(|file| self.reclaim(file));
        if !dir.relative().is_empty() {
            let parent = self.directory(&dir.parent())?;
            self.tree.unlink(self.step, parent, dir.name());
        }
        Ok(OpResult::Done)
    }

    fn remove_inside(&mut self, dir: InodeId) {
        let entries: Vec<(String, InodeId)> = self
            .tree
            .entries(dir)
            .map(|entries| {
                entries
                    .iter()
                    .map(|(name, id)| (name.clone(), *id))
                    .collect()
            })
            .unwrap_or_default();
        for (name, id) in entries {
            self.remove_inside(id);
            self.tree.unlink(self.step, dir, &name);
        }
    }

    fn close(&mut self, file: FileId) {
        if let Some(inode) = self
            .handles
            .remove(&file)
            .and_then(|id| self.tree.inode_mut(id))
        {
            inode.handles = inode.handles.saturating_sub(1);
        }
    }

    fn directory(&self, path: &FilePath) -> Result<InodeId, StorageFault> {
        let id = self.tree.resolve(path).ok_or(NOT_FOUND)?;
        self.tree.entries(id).map(|_| id).ok_or(NOT_A_DIR)
    }
}

fn wide(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

/// Files live in memory, so a write beyond this size fails as on a full disk.
const FILE_MAX: usize = 256 << 20;
