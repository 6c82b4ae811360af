//! The file behind an unsent range, with or without a descriptor.
//!
//! Slow readers can have ranges of more files than the process may open. While descriptors are short, a range therefore knows only
//! its file's path, and opens it for each send. The table pins a descriptor before that path stops leading to the file.

use std::{
    fs::File,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, Weak, atomic::AtomicUsize},
};

use super::{descriptors::OpenFile, workers::locked};

#[derive(Debug)]
pub(crate) enum Source {
    Pinned(Arc<OpenFile>),
    Unpinned(Arc<Unpinned>),
}

impl Source {
    /// Returns the file, which the caller must not keep while it waits for a peer.
    pub(crate) fn open(&self) -> io::Result<Arc<OpenFile>> {
        match self {
            Self::Pinned(file) => Ok(Arc::clone(file)),
            Self::Unpinned(unpinned) => unpinned.open(),
        }
    }
}

/// Shared by the unpinned ranges of one file.
#[derive(Debug)]
pub(crate) struct Unpinned {
    target: Mutex<Target>,
    /// The table's count of open files.
    count: Arc<AtomicUsize>,
}

#[derive(Debug)]
enum Target {
    /// With the table's descriptor, for as long as that stays open.
    Path(PathBuf, Weak<OpenFile>),
    Pinned(Arc<OpenFile>),
    Lost,
}

impl Unpinned {
    pub(super) fn new(path: PathBuf, cached: Weak<OpenFile>, count: Arc<AtomicUsize>) -> Self {
        let target = Mutex::new(Target::Path(path, cached));
        Self { target, count }
    }

    /// Stops using the path. Without a file, the ranges fail with `ConnectionAborted`.
    pub(super) fn pin(&self, file: Option<Arc<OpenFile>>) {
        *locked(&self.target) = file.map_or(Target::Lost, |file| {
            file.protect();
            Target::Pinned(file)
        });
    }

    fn open(&self) -> io::Result<Arc<OpenFile>> {
        // The lock keeps the path valid until it is open.
        match &*locked(&self.target) {
            Target::Path(path, cached) => match cached.upgrade() {
                Some(file) => Ok(file),
                None => Ok(OpenFile::new(File::open(path)?, &self.count)),
            },
            Target::Pinned(file) => Ok(Arc::clone(file)),
            Target::Lost => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}
