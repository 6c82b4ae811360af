//! Finds out what a file system does with hard links.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use seedlog_core::storage::LinkCounts;

use super::private;

/// The kinds of file system that differ in their hard links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// This kernel keeps the link counts itself, so none is stale.
    Local,
    /// It lies over another one. FUSE may make link counts up, and overlayfs may copy a file in order to link it.
    Stacked,
    /// Any other, such as NFS.
    Other,
}

impl FileSystem {
    /// Returns the kind that holds a file or directory.
    #[must_use]
    pub fn of(file: &File) -> Self {
        let found = rustix::fs::fstatfs(file).ok();
        match found
            .filter(|_| cfg!(target_os = "linux"))
            .map(|it| it.f_type)
        {
            // ext4, XFS, btrfs, F2FS and tmpfs
            Some(0xef53 | 0x5846_5342 | 0x9123_683e | 0xf2f5_2010 | 0x0102_1994) => Self::Local,
            // FUSE and overlayfs
            Some(0x6573_5546 | 0x794c_7630) => Self::Stacked,
            _ => Self::Other,
        }
    }
}

/// Links a temporary file in a locked log directory, and looks at its count.
#[must_use]
pub fn probe_link_counts(dir: &Path) -> LinkCounts {
    let names @ [first, second] = &[".link-test", ".link-test.link"].map(|name| dir.join(name));
    let remove = || names.iter().for_each(|name| drop(fs::remove_file(name)));
    let count = |path| fs::metadata(path).map_or(0, |it| it.nlink());

    remove();
    let is_created = private::create_file(first).is_ok();
    let linked = is_created.then(|| fs::hard_link(first, second).map_err(|error| error.kind()));
    let is_linked = linked == Some(Ok(()));
    let counts = LinkCounts::observed(1, is_linked.then(|| [first, second].map(count)));
    remove();

    // A full disk must not keep the node from starting for lack of room for copies.
    let is_refused = matches!(linked, Some(Err(kind)) if kind != io::ErrorKind::StorageFull);
    let kind = File::open(dir).map_or(FileSystem::Other, |it| FileSystem::of(&it));
    match (counts, kind) {
        (LinkCounts::Untested, FileSystem::Local) => LinkCounts::Exact,
        // The file system below may have links all the same.
        (LinkCounts::Untested, FileSystem::Stacked) if is_refused => LinkCounts::Wrong,
        (counts, _) => counts,
    }
}
