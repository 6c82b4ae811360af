//! Expands a directory on the command line to its files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Returns a file itself, or a directory's files with this extension in the order of their names.
pub(crate) fn files(path: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<PathBuf>>>()?;
    files.retain(|it| it.extension().is_some_and(|it| it == extension));
    files.sort();
    if files.is_empty() {
        return Err(io::Error::other(format!(
            "the directory has no .{extension} file"
        )));
    }
    Ok(files)
}
