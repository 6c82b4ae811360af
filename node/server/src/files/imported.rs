//! A log directory that was imported from Kafka. It lies inside Kafka's, and shares segments with it as hard links.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use seedlog_core::import::DATA_DIR;

/// Returns the directory that holds Seedlog's files, for one that the operator names.
#[must_use]
pub fn data_dir(log_dir: &Path) -> PathBuf {
    let imported = log_dir.join(DATA_DIR);
    if imported.is_dir() {
        imported
    } else {
        log_dir.to_owned()
    }
}

/// Returns whether a file is also Kafka's, so that nothing may write to it.
pub(super) fn is_shared_with_kafka(path: &Path) -> bool {
    let kafkas = || {
        let partition = path.parent()?;
        let imported = partition.parent().filter(|it| it.ends_with(DATA_DIR))?;
        let kafka = imported.parent()?.join(partition.file_name()?);
        Some(kafka.join(path.file_name()?))
    };
    let inode = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let kafkas = kafkas().and_then(|it| inode(&it));
    kafkas.is_some() && kafkas == inode(path)
}
