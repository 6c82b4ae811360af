//! File operations and their completions.

use std::fmt;

use bytes::Bytes;

use super::{FileId, FilePath, Generation, OpId, WriteData};

/// An operation together with the id under which it will complete.
#[derive(Clone, Debug)]
pub struct StorageOp {
    /// Identifies the completion and its recipient.
    pub id: OpId,
    /// The operation to perform.
    pub op: FileOp,
}

/// A file system operation. The driver never interprets file contents.
#[derive(Clone, Debug)]
pub enum FileOp {
    /// Lists a directory in any order; [`FaultKind::NotFound`] if it does not exist.
    List {
        /// The directory to list.
        dir: FilePath,
    },
    /// Creates a directory unless it exists. Its parent must exist.
    CreateDir {
        /// The directory to create.
        dir: FilePath,
    },
    /// Binds `file` to a path and returns the file's length.
    Open {
        /// The id by which later operations name the file.
        file: FileId,
        /// The path to open.
        path: FilePath,
        /// Whether to create it when missing; else [`FaultKind::NotFound`].
        create: bool,
    },
    /// Writes bytes at a position; a gap before it reads as zeros. All bytes are written or the operation fails.
    Write {
        /// The open file to write to.
        file: FileId,
        /// Position of the first byte.
        at: u64,
        /// The bytes to write.
        data: WriteData,
    },
    /// Writes the parts one after the other, as one [`Self::Write`] would.
    WriteMany {
        /// The open file to write to.
        file: FileId,
        /// Position of the first byte.
        at: u64,
        /// The bytes to write. Only the first part's [`WriteData::leaves_reserve`] counts.
        parts: Vec<WriteData>,
        /// A hint that nothing will read the bytes soon.
        bypasses_cache: bool,
    },
    /// Sets disk space aside for a later [`Self::WriteMany`] of these bytes, and fails where writing them would. It replaces the
    /// file's reservations from `at` on, so an empty one cancels them. It changes no file, and waits for no other operation.
    Reserve {
        /// The open file that will get the bytes.
        file: FileId,
        /// Position of the first byte.
        at: u64,
        /// The bytes.
        data: WriteData,
    },
    /// Reads bytes. A read is short only at the end of the file.
    Read {
        /// The open file to read from.
        file: FileId,
        /// Position of the first byte.
        at: u64,
        /// The maximum number of bytes.
        len: u32,
    },
    /// Truncates the file, or extends it with zeros.
    Truncate {
        /// The open file to resize.
        file: FileId,
        /// Its new length.
        len: u64,
    },
    /// Fsyncs file contents, file lengths and directory entries; fails as a whole if any part fails.
    Sync {
        /// The files whose contents must become durable.
        files: Vec<SyncTarget>,
        /// The directories whose entries must become durable.
        dirs: Vec<FilePath>,
    },
    /// Renames a file or directory, replacing a file at the destination. Open file ids stay valid.
    Rename {
        /// The present path.
        from: FilePath,
        /// The new path, in the same log directory.
        to: FilePath,
    },
    /// Removes a file; open ids of it can still be read until closed. [`FaultKind::NotFound`] when missing.
    Remove {
        /// The file to remove.
        path: FilePath,
    },
    /// Removes a directory recursively; succeeds if it is missing.
    RemoveDir {
        /// The directory to remove.
        dir: FilePath,
    },
    /// Closes an open file.
    Close {
        /// The id to release.
        file: FileId,
    },
}

impl FileOp {
    /// Makes the fsync of one directory.
    pub(crate) fn sync_dir(dir: FilePath) -> Self {
        Self::Sync {
            files: Vec::new(),
            dirs: vec![dir],
        }
    }

    /// Returns the one file whose content an operation reads or changes; `None` for a sync, a reservation or a directory operation.
    #[must_use]
    pub const fn file(&self) -> Option<FileId> {
        match self {
            Self::Open { file, .. }
            | Self::Write { file, .. }
            | Self::WriteMany { file, .. }
            | Self::Read { file, .. }
            | Self::Truncate { file, .. }
            | Self::Close { file } => Some(*file),
            Self::List { .. }
            | Self::CreateDir { .. }
            | Self::Reserve { .. }
            | Self::Sync { .. }
            | Self::Rename { .. }
            | Self::Remove { .. }
            | Self::RemoveDir { .. } => None,
        }
    }

    /// Returns the bytes that an operation writes.
    #[must_use]
    pub fn parts(&self) -> &[WriteData] {
        match self {
            Self::Write { data, .. } => std::slice::from_ref(data),
            Self::WriteMany { parts, .. } => parts,
            _ => &[],
        }
    }

    /// Turns a [`Self::WriteMany`] into a [`Self::Write`] by copying its parts, for a driver that has no better way.
    #[must_use]
    pub fn joined(self) -> Self {
        let Self::WriteMany {
            file, at, parts, ..
        } = self
        else {
            return self;
        };
        let slices = Vec::from_iter(parts.iter().flat_map(WriteData::slices));
        let data = WriteData::from_body(slices.concat().into());
        Self::Write { file, at, data }
    }
}

/// A file to fsync, and the generation to which the result applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncTarget {
    /// The id of the open file.
    pub file: FileId,
    /// Its generation when the sync was submitted.
    pub generation: Generation,
}

/// The driver's report that an operation has finished.
#[derive(Clone, Debug)]
pub struct Completion {
    /// The id assigned at submission.
    pub id: OpId,
    /// The result, or the storage error.
    pub result: Result<OpResult, StorageFault>,
}

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// Success without a value.
    Done,
    /// The entries of a listed directory.
    Listing(Vec<DirEntry>),
    /// Length of the opened file.
    Opened {
        /// Bytes in the file.
        len: u64,
    },
    /// The bytes that a read returned.
    Data(Bytes),
}

impl OpResult {
    /// Returns the bytes of a read; empty for any other operation.
    #[must_use]
    pub fn into_data(self) -> Bytes {
        match self {
            Self::Data(bytes) => bytes,
            Self::Done | Self::Listing(_) | Self::Opened { .. } => super::EMPTY,
        }
    }
}

/// An entry of a directory listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// Its name within the directory.
    pub name: String,
    /// Whether it is a file or a directory.
    pub kind: EntryKind,
}

/// The type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File {
        /// Its length in bytes.
        len: u64,
    },
    /// A subdirectory of the listed directory.
    Dir,
}

/// The I/O error of a failed operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StorageFault {
    /// The category of the error.
    pub kind: FaultKind,
    /// The operating system's error number, 0 when there is none.
    pub os_code: i32,
}

impl StorageFault {
    /// Makes a fault without an error number of the operating system.
    #[must_use]
    pub const fn new(kind: FaultKind) -> Self {
        Self { kind, os_code: 0 }
    }
}

/// The categories of I/O error that the core distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The file or directory does not exist.
    NotFound,
    /// No space left, or a quota reached.
    NoSpace,
    /// No permission, or a read-only file system.
    Denied,
    /// Anything else: the device failed.
    Io,
}

impl fmt::Display for StorageFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind {
            FaultKind::NotFound => "no such file or directory",
            FaultKind::NoSpace => "no space left",
            FaultKind::Denied => "permission denied or read-only file system",
            FaultKind::Io => "input/output error",
        })?;
        if self.os_code != 0 {
            write!(f, " (os error {})", self.os_code)?;
        }
        Ok(())
    }
}
