//! What an import needs from the file system. Paths are relative to Kafka's log directory, which is the empty path.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::ImportError;
use crate::storage::{DirEntry, EntryKind, FaultKind, LinkCounts, StorageFault};

/// No checkpoint, producer snapshot or properties file of Kafka is larger.
const SMALL_FILE_BYTES_MAX: u64 = 64 << 20;

/// A change of the log directory. None names an existing file of Kafka's, except as the source of [`Self::Link`].
#[derive(Clone, Copy, Debug)]
pub enum Change<'a> {
    /// Creates a directory.
    CreateDir(&'a str),
    /// At position 0, creates a file, and fails if the name exists. At any other, continues the file that was created last. So no
    /// write reaches a link to a file of Kafka's.
    Write(&'a str, u64, &'a [u8]),
    /// Makes a hard link to the first file. After an error, the link may exist.
    Link(&'a str, &'a str),
    /// Fsyncs a file.
    SyncFile(&'a str),
    /// Fsyncs a directory.
    SyncDir(&'a str),
    /// Renames the first directory.
    Rename(&'a str, &'a str),
    /// Removes a file or a whole directory, if it exists.
    Remove(&'a str),
}

/// The driver of an import. Each call completes before the next.
pub trait Disk {
    /// Lists a directory in any order.
    fn list(&mut self, dir: &str) -> Result<Vec<DirEntry>, StorageFault>;

    /// Reads bytes, and fewer only at the end of the file.
    fn read(&mut self, path: &str, at: u64, len: usize) -> Result<Bytes, StorageFault>;

    /// Returns whether a [`Change::Link`] to this file is worth trying, and takes no space.
    fn can_share(&mut self, path: &str) -> bool;

    /// Returns the link count that the file system reports, which may be wrong.
    fn link_count(&mut self, path: &str) -> Result<u64, StorageFault>;

    /// Performs a change.
    fn change(&mut self, change: Change<'_>) -> Result<(), StorageFault>;

    /// Learns that `done` of the `total` bytes of a step have been read.
    fn progress(&mut self, step: &str, done: u64, total: u64);
}

/// The entries of a directory, by name.
#[derive(Debug, Default)]
pub(super) struct Listing {
    dir: String,
    entries: BTreeMap<String, EntryKind>,
}

impl Listing {
    /// A missing directory is empty.
    pub(super) fn read(disk: &mut dyn Disk, dir: &str) -> Result<Self, ImportError> {
        let entries = match disk.list(dir) {
            Err(fault) if fault.kind == FaultKind::NotFound => Vec::new(),
            result => result.map_err(|fault| ImportError::fault(dir, fault))?,
        };
        let mut listing = Self {
            dir: dir.to_owned(),
            ..Self::default()
        };
        (listing.entries).extend(entries.into_iter().map(|it| (it.name, it.kind)));
        Ok(listing)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.entries.contains_key(name)
    }

    pub(super) fn has_directory(&self, name: &str) -> bool {
        self.entries.get(name) == Some(&EntryKind::Dir)
    }

    pub(super) fn path(&self, name: &str) -> String {
        match self.dir.as_str() {
            "" => name.to_owned(),
            dir => format!("{dir}/{name}"),
        }
    }

    /// Iterates over the names and lengths of the files.
    pub(super) fn files(&self) -> impl DoubleEndedIterator<Item = (&str, u64)> {
        self.entries.iter().filter_map(|(name, kind)| match kind {
            EntryKind::File { len } => Some((name.as_str(), *len)),
            EntryKind::Dir => None,
        })
    }

    pub(super) fn directories(&self) -> impl Iterator<Item = &str> {
        let directories = self.entries.iter().filter(|it| *it.1 == EntryKind::Dir);
        directories.map(|(name, _)| name.as_str())
    }

    /// Reads a small file. A missing one is empty.
    pub(super) fn content(&self, disk: &mut dyn Disk, name: &str) -> Result<Bytes, ImportError> {
        let path = self.path(name);
        match self.entries.get(name) {
            Some(&EntryKind::File { len }) if len <= SMALL_FILE_BYTES_MAX => {
                read_exactly(disk, &path, 0, len as usize)
            }
            Some(EntryKind::File { .. }) => Err(ImportError::new(format!(
                "{path} is larger than the limit of 64 MiB, so it is probably corrupt; restore it"
            ))),
            Some(EntryKind::Dir) | None => Ok(Bytes::new()),
        }
    }
}

pub(super) fn read_exactly(
    disk: &mut dyn Disk,
    path: &str,
    at: u64,
    len: usize,
) -> Result<Bytes, ImportError> {
    match disk.read(path, at, len) {
        Ok(bytes) if bytes.len() == len => Ok(bytes),
        Ok(_) => Err(ImportError::changed(path)),
        Err(fault) => Err(ImportError::fault(path, fault)),
    }
}

pub(super) fn perform(disk: &mut dyn Disk, change: Change<'_>) -> Result<(), ImportError> {
    let (Change::CreateDir(path)
    | Change::Write(path, ..)
    | Change::Link(_, path)
    | Change::SyncFile(path)
    | Change::SyncDir(path)
    | Change::Rename(_, path)
    | Change::Remove(path)) = change;
    disk.change(change)
        .map_err(|fault| ImportError::fault(path, fault))
}

/// A new directory tree, which is made durable as a whole.
#[derive(Debug)]
pub(super) struct Output {
    root: &'static str,
    files: Vec<String>,
    directories: Vec<String>,
}

impl Output {
    pub(super) fn create(disk: &mut dyn Disk, root: &'static str) -> Result<Self, ImportError> {
        perform(disk, Change::CreateDir(root))?;
        Ok(Self {
            root,
            files: Vec::new(),
            directories: vec![root.to_owned()],
        })
    }

    pub(super) fn create_dir(&mut self, disk: &mut dyn Disk, dir: &str) -> Result<(), ImportError> {
        let dir = format!("{}/{dir}", self.root);
        perform(disk, Change::CreateDir(&dir))?;
        self.directories.push(dir);
        Ok(())
    }

    pub(super) fn write(
        &mut self,
        disk: &mut dyn Disk,
        path: &str,
        at: u64,
        bytes: &[u8],
    ) -> Result<(), ImportError> {
        let path = format!("{}/{path}", self.root);
        perform(disk, Change::Write(&path, at, bytes))?;
        self.files.extend((at == 0).then_some(path));
        Ok(())
    }

    /// Shares Kafka's file of the same path, if the node will be able to tell that it is shared. Otherwise the caller copies it.
    pub(super) fn share(&mut self, disk: &mut dyn Disk, path: &str) -> Result<bool, ImportError> {
        let own = format!("{}/{path}", self.root);
        let before = disk.link_count(path).unwrap_or(0);
        let is_linked = disk.change(Change::Link(path, &own)).is_ok();
        let after = is_linked.then(|| [path, &own].map(|it| disk.link_count(it).unwrap_or(0)));
        if LinkCounts::observed(before, after) != LinkCounts::Exact {
            // NFS can make a link and still report an error.
            return perform(disk, Change::Remove(&own)).map(|()| false);
        }

        // Kafka may never have fsynced it.
        self.files.push(own);
        Ok(true)
    }

    /// Fsyncs everything. After all writes, one commit of the file system covers many small files.
    pub(super) fn sync(self, disk: &mut dyn Disk) -> Result<(), ImportError> {
        let files = self.files.iter().map(|it| Change::SyncFile(it));
        let directories = self.directories.iter().map(|it| Change::SyncDir(it));
        (files.chain(directories)).try_for_each(|change| perform(disk, change))
    }
}
