//! Replaces a file with a copy before its first change, if it may have another name. [`LinkCounts`] has the rules.
//!
//! A worker copies and fsyncs the file, the event loop renames the copy over it, and a worker fsyncs the directory. The file's
//! operations wait until then, so a power loss leaves either the old file or a copy, and no completed write is in the wrong one.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::File,
    io::{self, Seek as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustix::{
    fs::{AtFlags, CWD, renameat, unlinkat},
    io::Errno,
};
use seedlog_core::storage::{
    Completion, FaultKind, FileId, FileOp, LinkCounts, Owner, StorageFault, StorageOp,
};

use super::{Done, Files, OpenFile, Space, fault, private, workers::Job, written};

/// Bounds the descriptors that copies hold, and leaves workers to cold reads.
const RUNNING_MAX: usize = 2;

/// The files that wait for their copies.
#[derive(Debug, Default)]
pub(super) struct Unsharing {
    /// The ids that wait for one copy, by the first of them.
    waiters: BTreeMap<FileId, Vec<FileId>>,
    /// With whether the copy must stay out of the disk's reserve, as the write that caused it must.
    queue: VecDeque<(FileId, bool)>,
    /// With the temporary path of each copy.
    running: Vec<(FileId, PathBuf)>,
}

/// A copy on its way to a file's name.
#[derive(Debug)]
pub(crate) struct Replacement {
    file: FileId,
    source: Arc<OpenFile>,
    copy: Arc<OpenFile>,
    /// The directory of the copy, which may be renamed meanwhile.
    dir: Arc<OpenFile>,
    /// The copy's name in it; `None` once it has replaced the file.
    temporary: Option<PathBuf>,
}

impl Replacement {
    pub(super) fn perform(self: Box<Self>) -> Done {
        let result = match self.temporary {
            Some(_) => self.write_copy(),
            None => self.dir.sync_all().map_err(|error| fatal(&error)),
        };
        Done::Unshared(self, result)
    }

    fn write_copy(&self) -> Result<(), StorageFault> {
        // An fsync of this file may reach the copy before the rename is durable.
        self.source.sync_data().map_err(|error| fatal(&error))?;

        // All other I/O names its position, so the descriptor's own is free.
        let (mut source, mut copy): (&File, &File) = (&self.source, &self.copy);
        (source.rewind())
            .and_then(|()| io::copy(&mut source, &mut copy))
            .and_then(|_| copy.sync_all())
            .map_err(|error| copy_fault(&error))
    }
}

impl Files {
    /// Returns whether an operation changes a file that is not known to have only one name.
    #[inline]
    pub(super) fn may_reach_other_name(&mut self, op: &FileOp) -> bool {
        let is_exact = self.table.link_counts() == LinkCounts::Exact;
        let Some((file, position)) = change_of(op) else {
            return false;
        };
        // A truncation is rare enough to look for links that were made since the file was opened.
        let looks_again = is_exact && matches!(op, FileOp::Truncate { .. });
        let entry = self.table.entry(file);
        entry.is_some_and(|it| position < it.own_from || looks_again && !it.is_new)
    }

    /// Returns a change that may run now. Any other waits for a copy, or fails.
    #[cold]
    pub(super) fn unless_shared(
        &mut self,
        op: StorageOp,
        completed: &mut Vec<Completion>,
    ) -> Option<StorageOp> {
        // The copy must hold every earlier write.
        self.write_pending(completed);
        let op = self.unless_behind_writes(op)?;
        let (file, position) = change_of(&op.op).expect("the operation is a change");
        let waiters = &self.unsharing.waiters;
        let first = (self.table.ids_of_same_file(file)).find(|id| waiters.contains_key(id));
        let is_truncation = matches!(op.op, FileOp::Truncate { .. });
        match self.must_copy(file, position, is_truncation) {
            Ok(false) if first.is_none() => return Some(op),
            Ok(_) => {}
            Err(error) => {
                let (id, result) = (op.id, Err(fault(&error)));
                completed.push(Completion { id, result });
                return None;
            }
        }

        let is_urgent = op.id.owner == Owner::METADATA;
        let leaves_reserve = op.op.parts().first().is_some_and(|it| it.leaves_reserve);
        self.waiting_write_bytes += written(&op.op);
        let order = &mut self.table.entry(file).expect("it has a handle").order;
        order.wait_first(op);
        order.set_unsharing(true);
        let waiters = self.unsharing.waiters.entry(first.unwrap_or(file));
        waiters.or_default().push(file);
        match first {
            Some(_) => {}
            None if is_urgent => self.unsharing.queue.push_front((file, leaves_reserve)),
            None => self.unsharing.queue.push_back((file, leaves_reserve)),
        }
        self.start_copies(RUNNING_MAX + usize::from(is_urgent), completed);
        None
    }

    fn must_copy(&mut self, file: FileId, position: u64, is_truncation: bool) -> io::Result<bool> {
        let metadata = self.table.handle(file)?.metadata()?;
        if is_truncation && position == metadata.len() {
            return Ok(false);
        }

        let (counts, own_links) = (self.table.link_counts(), self.table.path(file).is_some());
        let other_links = metadata.nlink().saturating_sub(own_links.into());
        let must_copy = counts.must_copy(other_links, position < metadata.len());
        if !must_copy && let Some(entry) = self.table.entry(file) {
            entry.own_from = match counts.must_copy(other_links, true) {
                true => metadata.len(),
                false => 0,
            };
        }
        Ok(must_copy)
    }

    fn start_copies(&mut self, running_max: usize, completed: &mut Vec<Completion>) {
        while self.unsharing.running.len() < running_max
            && let Some(&(file, leaves_reserve)) = self.unsharing.queue.front()
        {
            // Recovery removes a segment's leftover by its suffix. Any other is replaced by the next attempt.
            let mut temporary = self.os_path(file).map_or_else(
                || self.table.dirs()[0].join("removed").into_os_string(),
                PathBuf::into_os_string,
            );
            temporary.push(".copy.cleaned");
            let temporary = PathBuf::from(temporary);
            if self.unsharing.running.iter().any(|it| it.1 == temporary) {
                return;
            }

            self.unsharing.queue.pop_front();
            match self.prepare_copy(file, &temporary, leaves_reserve) {
                Ok(replacement) => {
                    self.unsharing.running.push((file, temporary));
                    self.workers.submit([Job::Unshare(Box::new(replacement))]);
                }
                Err(error) => self.release(file, Err(copy_fault(&error)), completed),
            }
        }
    }

    fn os_path(&self, file: FileId) -> Option<PathBuf> {
        self.table.locate(self.table.path(file)?).ok()
    }

    fn prepare_copy(
        &mut self,
        file: FileId,
        temporary: &Path,
        leaves_reserve: bool,
    ) -> io::Result<Replacement> {
        let source = self.table.handle(file)?;
        let (dir, len) = (parent(temporary), source.metadata()?.len());
        // A producer's retries must not fill the disk again and again.
        let room = |space: Space| match leaves_reserve {
            true => space.above_reserve(),
            false => space.free,
        };
        if (self.reserve.look)(dir).is_some_and(|space| room(space) < len) {
            return Err(Errno::NOSPC.into());
        }
        self.reserve.force_recheck();

        Ok(Replacement {
            file,
            source,
            dir: self.table.open_with(|| File::open(dir))?,
            copy: self.table.open_with(|| private::create_file(temporary))?,
            temporary: temporary.file_name().map(PathBuf::from),
        })
    }

    /// Continues a replacement after a worker's step.
    pub(crate) fn on_unshared(
        &mut self,
        mut replacement: Box<Replacement>,
        mut result: Result<(), StorageFault>,
        completed: &mut Vec<Completion>,
    ) {
        if let Some(name) = replacement.temporary.take() {
            let mut is_renamed = false;
            if result.is_ok() {
                let renamed = self.install(&mut replacement, &name);
                is_renamed = matches!(renamed, Ok(true));
                result = renamed.map(drop).map_err(|error| copy_fault(&error));
            }
            if is_renamed {
                return self.workers.submit([Job::Unshare(replacement)]);
            }
            let _ = unlinkat(&**replacement.dir, &name, AtFlags::empty());
        }

        let Replacement {
            file, source, copy, ..
        } = *replacement;
        // Either may have no name left.
        self.workers.submit([source, copy].map(Job::CloseUnlinked));
        self.unsharing.running.retain(|it| it.0 != file);
        self.release(file, result, completed);
        self.start_copies(RUNNING_MAX, completed);
        self.write_pending(completed);
    }

    /// Makes the file's ids refer to the copy. Returns whether it also got the file's name, which may have been removed.
    fn install(&mut self, replacement: &mut Replacement, name: &Path) -> io::Result<bool> {
        let (file, path) = (replacement.file, self.os_path(replacement.file));
        if let Some(path) = &path {
            let dir = self.table.open_with(|| File::open(parent(path)))?;
            renameat(&**replacement.dir, name, CWD, path)?;
            replacement.dir = dir;
        }

        let waiters = self.unsharing.waiters.get(&file).into_iter().flatten();
        let ids = Vec::from_iter(self.table.ids_of_same_file(file).chain(waiters.copied()));
        self.table.redirect(&ids, &replacement.copy);
        Ok(path.is_some())
    }

    /// Runs the operations that waited for a copy. Without one, the changes among them fail.
    fn release(
        &mut self,
        first: FileId,
        result: Result<(), StorageFault>,
        completed: &mut Vec<Completion>,
    ) {
        for file in self.unsharing.waiters.remove(&first).unwrap_or_default() {
            let entry = self.table.entry(file).expect("its close waits too");
            entry.order.set_unsharing(false);
            if result.is_ok() {
                entry.own_from = 0;
            }

            while let Some(op) = self.table.entry(file).and_then(|it| it.order.take_free()) {
                self.waiting_write_bytes -= written(&op.op);
                match result {
                    Err(fault) if change_of(&op.op).is_some() => {
                        let (id, result) = (op.id, Err(fault));
                        completed.push(Completion { id, result });
                    }
                    _ => self.start(op, completed),
                }
            }
        }
    }
}

/// Returns the file that an operation changes, and the position from which it does.
const fn change_of(op: &FileOp) -> Option<(FileId, u64)> {
    match *op {
        FileOp::Write { file, at, .. } | FileOp::WriteMany { file, at, .. } => Some((file, at)),
        FileOp::Truncate { file, len } => Some((file, len)),
        _ => None,
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().expect("the file is in a log directory")
}

/// No failure of an fsync may pass for a full disk.
fn fatal(error: &io::Error) -> StorageFault {
    StorageFault {
        kind: FaultKind::Io,
        ..fault(error)
    }
}

/// A missing temporary file must not pass for a missing segment, whose truncation counts as done.
fn copy_fault(error: &io::Error) -> StorageFault {
    match fault(error) {
        fault if fault.kind == FaultKind::NotFound => fatal(error),
        fault => fault,
    }
}
