//! Lets the core read a log directory with all writes dropped.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

use seedlog_core::storage::{
    DirEntry, EntryKind, FaultKind, FileId, FileOp, OpResult, StorageFault,
};

pub(super) fn read_only(root: &Path) -> impl FnMut(FileOp) -> Result<OpResult, StorageFault> {
    let mut files = BTreeMap::new();
    move |op| {
        perform(root, &mut files, op).map_err(|error| StorageFault {
            kind: match error.kind() {
                io::ErrorKind::NotFound => FaultKind::NotFound,
                io::ErrorKind::PermissionDenied => FaultKind::Denied,
                _ => FaultKind::Io,
            },
            os_code: error.raw_os_error().unwrap_or(0),
        })
    }
}

/// Performs an operation that reads, and drops any other.
pub(super) fn perform(
    root: &Path,
    files: &mut BTreeMap<FileId, PathBuf>,
    op: FileOp,
) -> io::Result<OpResult> {
    Ok(match op {
        FileOp::List { dir } => {
            let mut entries = Vec::new();
            for entry in fs::read_dir(root.join(dir.relative()))? {
                let entry = entry?;
                let (name, metadata) = (
                    entry.file_name().to_string_lossy().into_owned(),
                    fs::metadata(entry.path())?,
                );
                let kind = if metadata.is_dir() {
                    EntryKind::Dir
                } else {
                    EntryKind::File {
                        len: metadata.len(),
                    }
                };
                entries.push(DirEntry { name, kind });
            }
            entries.sort_by(|one, other| one.name.cmp(&other.name));
            OpResult::Listing(entries)
        }
        FileOp::Open { file, path, .. } => {
            let path = root.join(path.relative());
            let len = fs::metadata(&path).map_or(0, |metadata| metadata.len());
            files.remove(&file);
            if path.try_exists()? {
                files.insert(file, path);
            }
            OpResult::Opened { len }
        }
        FileOp::Read { file, at, len } => {
            let mut data = Vec::new();
            if let Some(path) = files.get(&file) {
                let mut file = File::open(path)?;
                file.seek(SeekFrom::Start(at))?;
                file.take(len.into()).read_to_end(&mut data)?;
            }
            OpResult::Data(data.into())
        }
        _ => OpResult::Done,
    })
}
