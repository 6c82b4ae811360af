//! Installs non-Cargo test dependencies below `target/`, with the scripts in `.ci`.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

use crate::paths;

/// Runs an install script and returns its output directory.
pub fn install(script: &str, dir: &str) -> PathBuf {
    let script = paths::workspace().join(".ci").join(script);
    let output = Command::new(&script)
        .arg(paths::target().join(dir))
        .stderr(Stdio::inherit())
        .output();
    let output = output.unwrap_or_else(|e| panic!("{} does not start: {e}", script.display()));
    assert!(output.status.success(), "{} failed", script.display());
    PathBuf::from(String::from_utf8_lossy(&output.stdout).trim())
}
