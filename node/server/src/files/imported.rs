//! A log directory that was imported from Kafka. It lies inside Kafka's, and shares segments with it as hard links.

use std::path::{Path, PathBuf};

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
