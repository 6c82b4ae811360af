//! Creates files and directories that other users cannot read: they hold records and SCRAM keys.
//!
//! An operator shares a directory with its group by setting its set-group-id bit, which new subdirectories inherit.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

const SET_GROUP_ID: u32 = 0o2000;

fn directory_mode(path: &Path) -> u32 {
    let parent = path
        .ancestors()
        .skip(1)
        .find_map(|it| fs::metadata(it).ok());
    if parent.is_some_and(|parent| parent.mode() & SET_GROUP_ID != 0) {
        0o770
    } else {
        0o700
    }
}

pub fn create_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(directory_mode(path)).create(path)
}

/// Missing ancestors get the usual mode, since other programs may share them.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut builder = DirBuilder::new();
    builder
        .recursive(true)
        .mode(directory_mode(path))
        .create(path)
}

/// Creates a new file in place of any leftover, which it does not empty: that may have another name.
pub fn create_file(path: &Path) -> io::Result<File> {
    let create = || file_options(path).read(true).create_new(true).open(path);
    match create() {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            fs::remove_file(path).and_then(|()| create())
        }
        result => result,
    }
}

/// Returns options that open `path` for writing, and create it if it is missing.
pub fn file_options(path: &Path) -> OpenOptions {
    let mut options = File::options();
    let mode = directory_mode(path) & 0o666;
    options.write(true).create(true).truncate(false).mode(mode);
    options
}
