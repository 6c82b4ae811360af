//! An object store in a directory that all brokers share.

use std::{
    fs::{self, DirEntry, File},
    io::{self, ErrorKind, Write as _},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use seedlog_core::remote::{StoreError, StoreOp, StoreResult};

use super::{failed, fill, is_name};
use crate::files::private;

pub(super) const PAGE_KEYS: usize = 1000;

/// No key contains a tilde.
pub(super) const TEMP_PREFIX: &str = "~seedlog-";

/// An older temporary file was left by a crash.
const TEMP_AGE_MAX: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct Directory {
    /// Never created here: a missing directory is more likely a wrong path or a missing mount.
    pub(super) root: PathBuf,
}

impl Directory {
    pub(super) fn perform(&self, op: &StoreOp) -> StoreResult {
        let result = self.run(op);
        // Without the root, a missing file or an empty listing says nothing about the objects.
        if !self.root.is_dir() {
            return Err(failed(format!(
                "{} is not an accessible directory; create or mount it",
                self.root.display()
            )));
        }
        result
            .map_err(|error| failed(error.to_string()))?
            .ok_or(StoreError::Missing)
    }

    /// Returns `None` if the object to read is missing.
    fn run(&self, op: &StoreOp) -> io::Result<Option<Bytes>> {
        match op {
            StoreOp::Put { key, parts } => self.create(key, |path| {
                replace(path, |file| {
                    parts.iter().try_for_each(|part| file.write_all(part))
                })
            })?,
            StoreOp::Get { key, range } => return found(read(&self.root.join(key), range)),
            StoreOp::Delete { key } => {
                let path = self.root.join(key);
                found(fs::remove_file(&path).and_then(|()| path.parent().map_or(Ok(()), sync)))?;
            }
            StoreOp::List { prefix, after } => {
                let mut lines = Vec::new();
                self.list(prefix, after, &mut lines)?;
                return Ok(Some(Bytes::from(lines.concat())));
            }
            StoreOp::Copy { from, to } => {
                let from = self.root.join(from);
                let Some(mut source) = found(File::open(&from))? else {
                    return Ok(None);
                };
                // Objects never change in place, so two can share a file.
                self.create(to, |path| {
                    fs::hard_link(&from, path)
                        .or_else(|_| replace(path, |file| io::copy(&mut source, file).map(drop)))
                })?;
            }
        }
        Ok(Some(Bytes::new()))
    }

    fn create(&self, key: &str, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let parents = || {
            key.match_indices('/')
                .map(|(end, _)| self.root.join(&key[..end]))
        };
        for parent in parents() {
            if let Err(error) = private::create_dir(&parent)
                && error.kind() != ErrorKind::AlreadyExists
            {
                return Err(error);
            }
        }
        write(&self.root.join(key))?;
        // Another writer may have created a parent and not yet synced it.
        parents().try_for_each(|parent| sync(&parent))?;
        sync(&self.root)
    }

    fn list(&self, prefix: &str, after: &str, lines: &mut Vec<String>) -> io::Result<()> {
        let mut keys = Vec::new();
        for entry in found(fs::read_dir(self.root.join(prefix)))?
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            let name = entry.file_name().into_string().unwrap_or_default();
            if name.starts_with(TEMP_PREFIX) {
                // The next listing tries again.
                let _ = remove_if_stale(&entry);
            } else if is_name(&name)
                && let Some(kind) = found(entry.file_type())?
            {
                // With its slash, a directory sorts as its keys do.
                let slash = if kind.is_dir() { "/" } else { "" };
                let key = format!("{prefix}{name}{slash}");
                if key.as_str() > after || (kind.is_dir() && after.starts_with(&key)) {
                    keys.push(key);
                }
            }
        }
        keys.sort();
        for key in keys {
            if lines.len() == PAGE_KEYS {
                break;
            }
            if key.ends_with('/') {
                self.list(&key, after, lines)?;
            } else {
                lines.push(key + "\n");
            }
        }
        Ok(())
    }
}

fn replace(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let parent = path.parent().ok_or(ErrorKind::InvalidInput)?;
    let mut temp = tempfile::Builder::new()
        .prefix(TEMP_PREFIX)
        .make_in(parent, |path| {
            private::file_options(path).create_new(true).open(path)
        })?;
    write(temp.as_file_mut())?;
    temp.as_file().sync_all()?;
    temp.persist(path)?;
    Ok(())
}

fn read(path: &Path, range: &Range<u64>) -> io::Result<Bytes> {
    let file = File::open(path)?;
    let length = range
        .end
        .min(file.metadata()?.len())
        .saturating_sub(range.start);
    fill(length, |buffer| file.read_exact_at(buffer, range.start))
}

fn remove_if_stale(entry: &DirEntry) -> io::Result<()> {
    let age = entry.metadata()?.modified()?.elapsed();
    if age.is_ok_and(|age| age > TEMP_AGE_MAX) {
        fs::remove_file(entry.path())?;
    }
    Ok(())
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
