//! Locations of the binary under test, the sources and scratch space.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

/// The binary under test: `SEEDLOG_BIN`, or the one that Cargo built for this test.
pub fn binary() -> PathBuf {
    env::var_os("SEEDLOG_BIN").map_or_else(built_binary, PathBuf::from)
}

fn built_binary() -> PathBuf {
    if let Some(path) = env::var_os("CARGO_BIN_EXE_seedlog") {
        return path.into();
    }
    // Started without Cargo, from `target/PROFILE/build/PACKAGE/HASH/out`.
    let test = env::current_exe().expect("the test has a path");
    ancestor(&test, 5).join("seedlog")
}

/// Cargo's target directory.
pub fn target() -> PathBuf {
    ancestor(&built_binary(), 2)
}

/// The root of the repository.
pub fn workspace() -> PathBuf {
    ancestor(Path::new(env!("CARGO_MANIFEST_DIR")), 3)
}

/// A temporary directory under `target/`, because `/tmp` may be a tmpfs, where fsync does nothing.
pub fn temp_dir() -> TempDir {
    let parent = target().join("tmp");
    fs::create_dir_all(&parent).expect("target/ is writable");
    tempfile::tempdir_in(parent).expect("target/ is writable")
}

fn ancestor(path: &Path, levels: usize) -> PathBuf {
    let found = path.ancestors().nth(levels);
    found.expect("the path is deep enough").to_owned()
}
