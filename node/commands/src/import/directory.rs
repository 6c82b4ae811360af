//! Performs an import's file operations, and keeps Kafka and other imports away meanwhile.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::fs::{FileExt as _, MetadataExt as _, chown, fchown},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bytes::Bytes;
use rustix::{
    fs::{Access, FlockOperation, access, fcntl_lock},
    io::Errno,
    process::geteuid,
};
use seedlog_core::{
    import::{Change, Disk, size},
    storage::{DirEntry, EntryKind, StorageFault},
};
use seedlog_server::files::{fault, file_system::FileSystem, private};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Kafka's log directory.
pub(super) struct Directory {
    root: PathBuf,
    /// The user and the group that root gives new files to, so that the node can use them.
    owner: Option<(u32, u32)>,
    print: fn(&str),
    reported_at: Instant,
    locks: Vec<File>,
    /// The file that was created last, with its path. Its name may be a link of another import's by now.
    created: Option<(String, File)>,
}

impl Directory {
    pub(super) fn new(root: &Path, print: fn(&str)) -> Self {
        // Kafka's user writes this file at each start. The directory itself often belongs to root.
        let paths = [root.join("__cluster_metadata-0/quorum-state"), root.into()];
        let owners = paths.iter().filter_map(|path| fs::metadata(path).ok());
        let metadata = (owners.min_by_key(|it| it.uid() == 0)).filter(|_| geteuid().is_root());
        Self {
            root: root.to_owned(),
            owner: metadata.map(|it| (it.uid(), it.gid())),
            print,
            reported_at: Instant::now(),
            locks: Vec::new(),
            created: None,
        }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// Needs no write access to Kafka's lock file, and creates none. Returns false if Kafka holds the lock. The error is a message
    /// for the operator.
    pub(super) fn lock(&mut self) -> Result<bool, String> {
        let directory = File::open(&self.root).map_err(|error| error.to_string())?;
        // Not every network file system can lock a directory.
        if matches!(directory.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err("another import is running; wait for it".to_owned());
        }
        self.locks.push(directory);

        let file = match File::open(self.root.join(".lock")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
            result => {
                result.map_err(|error| format!(".lock: {error}{}", self.access_remedy(".lock")))?
            }
        };
        match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
            Ok(()) => self.locks.push(file),
            Err(Errno::AGAIN | Errno::ACCESS) => return Ok(false),
            Err(errno) => return Err(format!(".lock: {errno}")),
        }
        Ok(true)
    }

    /// Names the owner of a path, or of its closest visible ancestor, if that is another user.
    pub(super) fn access_remedy(&self, path: &str) -> String {
        let path = self.root.join(path);
        let owner = path
            .ancestors()
            .find_map(|it| Some(it.metadata().ok()?.uid()));
        match owner.filter(|owner| *owner != geteuid().as_raw()) {
            Some(owner) => {
                format!("; run as user {owner}, who owns it (--user {owner} for a container)")
            }
            None => String::new(),
        }
    }

    /// Checks that this user may add and remove entries, unless the path is no directory. The error is a message for the operator.
    pub(super) fn check_writable(&self, dir: &str) -> Result<(), String> {
        let path = self.root.join(dir);
        match access(&path, Access::WRITE_OK | Access::EXEC_OK) {
            Err(errno) if path.is_dir() => Err(format!(
                "{} is not writable: {errno}{}",
                path.display(),
                self.access_remedy(dir)
            )),
            _ => Ok(()),
        }
    }

    /// Returns `None` if the file system does not tell.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        let found = rustix::fs::statvfs(&self.root).ok()?;
        (found.f_blocks > 0).then(|| found.f_bavail.saturating_mul(found.f_frsize))
    }

    fn give_away(&self, path: &Path) -> io::Result<()> {
        (self.owner).map_or(Ok(()), |(user, group)| chown(path, Some(user), Some(group)))
    }

    fn write(&mut self, name: &str, at: u64, bytes: &[u8]) -> io::Result<()> {
        if at == 0 {
            let path = self.root.join(name);
            let file = private::file_options(&path).create_new(true).open(&path)?;
            if let Some((user, group)) = self.owner {
                fchown(&file, Some(user), Some(group))?;
            }
            self.created = Some((name.to_owned(), file));
        }
        let created = self.created.as_ref().filter(|it| it.0 == name);
        let (_, file) = created.expect("files are written one after another");
        file.write_all_at(bytes, at)
    }

    fn perform(&mut self, change: Change<'_>) -> io::Result<()> {
        if !matches!(change, Change::Write(..)) {
            // NFS and FUSE cannot remove a directory with an open file.
            self.created = None;
        }
        let path = |relative: &str| self.root.join(relative);
        match change {
            Change::CreateDir(dir) => {
                private::create_dir(&path(dir))?;
                self.give_away(&path(dir))
            }
            Change::Write(file, at, bytes) => self.write(file, at, bytes),
            Change::Link(from, to) => fs::hard_link(path(from), path(to)),
            Change::SyncFile(name) | Change::SyncDir(name) => File::open(path(name))?.sync_all(),
            Change::Rename(from, to) => fs::rename(path(from), path(to)),
            Change::Remove(name) => match fs::symlink_metadata(path(name)) {
                Ok(found) if found.is_dir() => fs::remove_dir_all(path(name)),
                Ok(_) => fs::remove_file(path(name)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                Err(error) => Err(error),
            },
        }
    }
}

impl Disk for Directory {
    fn list(&mut self, dir: &str) -> Result<Vec<DirEntry>, StorageFault> {
        let describe = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            // A partition's directory may be a link to another disk. A dangling link must not pass for a missing directory.
            let metadata = fs::metadata(entry.path()).or_else(|_| entry.metadata())?;
            let kind = match metadata.is_dir() {
                true => EntryKind::Dir,
                false => EntryKind::File {
                    len: metadata.len(),
                },
            };
            let name = entry.file_name().to_string_lossy().into_owned();
            Ok(DirEntry { name, kind })
        };
        fs::read_dir(self.root.join(dir))
            .and_then(|entries| entries.map(describe).collect())
            .map_err(|error| fault(&error))
    }

    fn read(&mut self, path: &str, at: u64, len: usize) -> Result<Bytes, StorageFault> {
        let read = || {
            let mut file = File::open(self.root.join(path))?;
            let mut bytes = Vec::with_capacity(len);
            file.seek(SeekFrom::Start(at))?;
            file.take(len as u64).read_to_end(&mut bytes)?;
            Ok(bytes.into())
        };
        read().map_err(|error: io::Error| fault(&error))
    }

    /// Linux links only a user's own files, and the node must still be able to write them once Kafka's names are gone.
    fn can_share(&mut self, path: &str) -> bool {
        let user = self
            .owner
            .map_or_else(|| geteuid().as_raw(), |(user, _)| user);
        let root = File::open(&self.root).ok();
        let root = root.filter(|it| FileSystem::of(it) != FileSystem::Stacked);
        let device = root.and_then(|it| Some(it.metadata().ok()?.dev()));
        fs::symlink_metadata(self.root.join(path)).is_ok_and(|it| {
            it.is_file() && it.uid() == user && it.mode() & 0o200 != 0 && Some(it.dev()) == device
        })
    }

    fn link_count(&mut self, path: &str) -> Result<u64, StorageFault> {
        let metadata = fs::metadata(self.root.join(path));
        metadata.map(|it| it.nlink()).map_err(|error| fault(&error))
    }

    fn change(&mut self, change: Change<'_>) -> Result<(), StorageFault> {
        self.perform(change).map_err(|error| fault(&error))
    }

    fn progress(&mut self, step: &str, done: u64, total: u64) {
        if self.reported_at.elapsed() >= PROGRESS_INTERVAL {
            self.reported_at = Instant::now();
            (self.print)(&format!("{step} {} of {}", size(done), size(total)));
        }
    }
}
