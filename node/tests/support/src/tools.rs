//! What tests need and `cargo` cannot bring: the scripts in `.ci` install it below `target/`.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

use crate::paths;

/// Runs one of the scripts and hands back the folder that it filled.
pub fn install(script: &str, folder: &str) -> PathBuf {
    let script = paths::workspace().join(".ci").join(script);
    let output = Command::new(&script)
        .arg(paths::target().join(folder))
        .stderr(Stdio::inherit())
        .output();
    let output = output.unwrap_or_else(|e| panic!("{} does not start: {e}", script.display()));
    assert!(output.status.success(), "{} failed", script.display());
    PathBuf::from(String::from_utf8_lossy(&output.stdout).trim())
}
