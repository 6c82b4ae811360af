//! Directory operations: list, create, rename and remove.

use std::{fs, io, path::Path};

use seedlog_core::{
    log::partition_metadata,
    storage::{DirEntry, EntryKind, FilePath, OpId, OpResult},
};

use super::{Files, lock::LOCK_FILE, workers::Job};

impl Files {
    pub(super) fn list(&mut self, dir: &FilePath) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        if self.just_created.take().as_ref() == Some(dir) {
            return Ok(entries);
        }
        let os_path = self.table.locate(dir)?;
        for entry in self.table.with_descriptor(|| fs::read_dir(&os_path))? {
            let entry = entry?;
            // The core neither creates nor can address a name that is not UTF-8.
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            if dir.relative().is_empty() && name == LOCK_FILE {
                continue;
            }
            // The entry's own call saves the path lookup, but does not follow a link.
            let metadata = match entry.metadata() {
                Ok(metadata) if metadata.is_symlink() => fs::metadata(entry.path()),
                result => result,
            };
            let metadata = match metadata {
                Ok(metadata) => metadata,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let kind = if metadata.is_dir() {
                EntryKind::Dir
            } else {
                let len = metadata.len();
                EntryKind::File { len }
            };
            entries.push(DirEntry { name, kind });
        }
        Ok(entries)
    }

    pub(super) fn create_dir(&mut self, dir: &FilePath) -> io::Result<()> {
        let os_path = self.table.locate(dir)?;
        // Even a mkdir that fails waits for the parent's lock, which the creator thread may hold.
        if !os_path.is_dir() {
            super::private::create_dir(&os_path)?;
            self.just_created = Some(dir.clone());
        }
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &FilePath, to: &FilePath) -> io::Result<()> {
        let (old, new) = (self.table.locate(from)?, self.table.locate(to)?);
        let replaced = self.table.detach(to)?;
        self.table.pin_below(from);
        // Freeing even one block can wait for the device, and a restart replaces a file in every partition.
        let held = self.table.hold(&new);
        let table = &self.table;
        self.tracked_paths
            .rename((from, to), |path| table.locate(path), || rename(&old, &new))?;
        if from != to {
            self.table.removed(&replaced);
            self.table.renamed(from, to);
        }
        if let Some(held) = held {
            self.workers.submit([Job::CloseUnlinked(held)]);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &FilePath) -> io::Result<()> {
        let os_path = self.table.locate(path)?;
        let detached = self.table.detach(path)?;
        let held = self.table.hold_large(&os_path);
        self.tracked_paths
            .remove(path, || fs::remove_file(os_path))?;
        self.table.removed(&detached);
        match held {
            // A power loss can undo the unlink but not the shrinking, so recovery must have no use for the file.
            Some(held) if path.name().ends_with(".deleted") => self.workers.reclaim(held),
            Some(held) => self.workers.submit([Job::CloseUnlinked(held)]),
            None => {}
        }
        Ok(())
    }

    /// Submits the removal to a worker. Returns `None` unless that fails.
    pub(super) fn remove_dir(&mut self, id: OpId, dir: &FilePath) -> Option<io::Result<OpResult>> {
        match self.prepare_removal(id, dir) {
            Ok(job) => {
                self.workers.submit([job]);
                None
            }
            Err(error) => Some(Err(error)),
        }
    }

    fn prepare_removal(&mut self, id: OpId, dir: &FilePath) -> io::Result<Job> {
        let path = self.table.locate(dir)?;
        let detached = self.table.detach(dir)?;
        // A directory that is being removed needs no fsync.
        self.tracked_paths.remove(dir, || Ok(()))?;
        self.table.removed(&detached);
        Ok(Job::RemoveDir { id, path })
    }
}

/// Moves a directory entry by entry where it cannot be renamed, as in a lower layer of overlayfs.
///
/// The core renames only a directory that it gives up. After a crash, each file is in one of the two, and the topic id is still in
/// the old one, so that the next start gives that up again.
fn rename(old: &Path, new: &Path) -> io::Result<()> {
    match fs::rename(old, new) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices && old.is_dir() => {}
        result => return result,
    }

    super::private::create_dir_all(new)?;
    let names = fs::read_dir(old)?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<io::Result<Vec<_>>>()?;
    for is_last in [false, true] {
        for name in &names {
            if is_last == (name == partition_metadata::FILE_NAME) {
                rename(&old.join(name), &new.join(name))?;
            }
        }
        fs::File::open(new)?.sync_all()?;
    }
    fs::remove_dir(old)
}
