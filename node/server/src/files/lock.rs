//! Locks a log directory against other processes and nodes.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Mutex,
};

use rustix::{
    fs::{FlockOperation, fcntl_lock},
    io::Errno,
    process::{Flock, FlockType, fcntl_getlk},
};

use super::workers::locked;

/// The same name as Kafka's, so that the two exclude each other.
pub(crate) const LOCK_FILE: &str = ".lock";

/// An exclusive lock on a log directory, released on drop or process exit.
#[derive(Debug)]
pub struct DirLock {
    /// The lock file, if this start created it and has not succeeded yet. A rejected start leaves nothing behind.
    created: Option<PathBuf>,
    // Dropped in this order, so that the file is closed before another node opens it.
    _file: File,
    _claim: Claim,
}

impl Drop for DirLock {
    fn drop(&mut self) {
        if let Some(path) = &self.created {
            let _ = fs::remove_file(path);
        }
    }
}

/// Canonical paths of the log directories in use by this process.
static CLAIMED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Excludes the other nodes of this process, which an fcntl lock does not. An flock would, but on NFS the two conflict.
#[derive(Debug)]
struct Claim(PathBuf);

impl Claim {
    fn take(dir: &Path) -> io::Result<Option<Self>> {
        let dir = dir.canonicalize()?;
        let is_free = locked(&CLAIMED).insert(dir.clone());
        Ok(is_free.then(|| Self(dir)))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        locked(&CLAIMED).remove(&self.0);
    }
}

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogDirError {
    /// The directory cannot be created.
    #[error("cannot create the log directory {}: {cause}; choose a writable path with log.dirs (--data for seedlog dev){}", .dir.display(), with_owner(.dir, .cause))]
    Create {
        /// The log directory.
        dir: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// The lock file cannot be made.
    #[error("cannot lock the log directory {}: {cause}; this user needs write access to it{}", .dir.display(), with_owner(.dir, .cause))]
    Lock {
        /// The log directory.
        dir: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// Another process holds the lock.
    #[error(
        "the log directory {} is in use by another process; stop that process, or use another directory",
        .dir.display()
    )]
    InUse {
        /// The log directory.
        dir: PathBuf,
    },
}

fn with_owner(dir: &Path, cause: &io::Error) -> String {
    access_remedy(dir, cause).map_or_else(String::new, |remedy| format!("; {remedy}"))
}

/// Names the owner of `path`, or of its closest visible ancestor, if access was denied and that is another user.
pub(crate) fn access_remedy(path: &Path, cause: &io::Error) -> Option<String> {
    let mut ancestors = path.ancestors();
    let (path, owner) = ancestors.find_map(|it| Some((it, it.metadata().ok()?.uid())))?;
    let user = rustix::process::geteuid().as_raw();
    (cause.kind() == io::ErrorKind::PermissionDenied && owner != user).then(|| {
        let or = if owner == 0 {
            String::new()
        } else {
            format!(", or run as user {owner} (--user {owner} for a container)")
        };
        format!(
            "{} belongs to user {owner}: give user {user} access to it{or}",
            path.display()
        )
    })
}

impl DirLock {
    /// Creates the directory if needed and locks it. Appends the ancestors that got new entries to `unsynced`, because the core
    /// can fsync only within a log directory.
    pub fn take(dir: &Path, unsynced: &mut Vec<PathBuf>) -> Result<Self, LogDirError> {
        let missing = dir
            .ancestors()
            .take_while(|directory| !directory.as_os_str().is_empty() && !directory.exists());
        unsynced.extend(missing.map(|directory| match directory.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
            _ => PathBuf::from("."),
        }));
        super::private::create_dir_all(dir).map_err(|cause| LogDirError::Create {
            dir: dir.to_owned(),
            cause,
        })?;
        let failed = |cause| LogDirError::Lock {
            dir: dir.to_owned(),
            cause,
        };
        let in_use = || LogDirError::InUse {
            dir: dir.to_owned(),
        };
        // First, because closing any descriptor of the lock file releases this process's lock.
        let claim = Claim::take(dir).map_err(failed)?.ok_or_else(in_use)?;
        let path = dir.join(LOCK_FILE);
        let is_new = !path.exists();
        let file = super::private::file_options(&path)
            .open(&path)
            .map_err(failed)?;
        // The kind of lock that Kafka takes.
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            // Its last holder removed the file after this process had opened it.
            Ok(()) if !is_at(&file, &path) => Err(in_use()),
            Ok(()) => Ok(Self {
                created: is_new.then_some(path),
                _file: file,
                _claim: claim,
            }),
            Err(Errno::AGAIN | Errno::ACCESS) => Err(in_use()),
            Err(errno) => Err(failed(errno.into())),
        }
    }

    /// Returns whether another process holds the lock. It needs no write access, and keeps no broker from starting.
    ///
    /// This process must not hold the lock, or it would lose it.
    pub fn is_held_elsewhere(dir: &Path) -> bool {
        let exclusive = Flock::from(FlockType::WriteLock);
        File::open(dir.join(LOCK_FILE))
            .is_ok_and(|file| matches!(fcntl_getlk(&file, &exclusive), Ok(Some(_))))
    }

    /// Keeps the lock file when the lock is released.
    pub(crate) fn keep_file(&mut self) {
        self.created = None;
    }
}

/// Returns whether the file system of a locked log directory ignores case: the lock file is found under a name that is not listed.
///
/// The file is not opened, because closing it would release the lock. Inode numbers would not do, since FUSE makes them up.
pub(crate) fn ignores_case(dir: &Path) -> bool {
    let upper_case = LOCK_FILE.to_ascii_uppercase();
    let is_listed = || {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
        [LOCK_FILE, &upper_case].map(|name| names.iter().any(|listed| listed == name)) == [true; 2]
    };
    dir.join(&upper_case).exists() && !is_listed()
}

fn is_at(file: &File, path: &Path) -> bool {
    matches!((file.metadata(), fs::metadata(path)), (Ok(open), Ok(named)) if open.ino() == named.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_directory_serves_one_holder_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let nested = dir.path().join("data/a");
        let mut unsynced = Vec::new();
        let first = DirLock::take(&nested, &mut unsynced).unwrap();
        assert_eq!(unsynced, [dir.path().join("data"), dir.path().to_owned()]);
        unsynced.clear();
        let rejected = DirLock::take(&nested, &mut unsynced).unwrap_err();
        assert!(matches!(rejected, LogDirError::InUse { .. }), "{rejected}");
        drop(first);
        DirLock::take(&nested, &mut unsynced).unwrap();
        assert!(unsynced.is_empty(), "nothing was created");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn takes_no_flock_which_would_conflict_with_the_fcntl_lock_on_nfs() {
        let dir = tempfile::tempdir().unwrap();
        let _lock = DirLock::take(dir.path(), &mut Vec::new()).unwrap();
        let file = File::open(dir.path().join(LOCK_FILE)).unwrap();
        assert!(file.try_lock().is_ok());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_second_file_in_upper_case_does_not_pass_for_ignored_case() {
        let dir = tempfile::tempdir().unwrap();
        let _lock = DirLock::take(dir.path(), &mut Vec::new()).unwrap();
        assert!(!ignores_case(dir.path()));
        fs::write(dir.path().join(".LOCK"), b"").unwrap();
        assert!(!ignores_case(dir.path()));
    }

    #[test]
    fn a_file_in_the_way_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        fs::write(&path, b"").unwrap();
        let rejected = DirLock::take(&path, &mut Vec::new()).unwrap_err();
        assert!(rejected.to_string().contains("log.dirs"), "{rejected}");
    }
}
