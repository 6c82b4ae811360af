//! Runs `seedlog test` on a shell script.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

use std::process::{Command, Output};

use serde_json::Value;

use crate::paths::{binary, temp_dir};

pub fn test(options: &str, script: &str) -> Output {
    let (seedlog, directory) = (binary(), temp_dir());
    let mut command = Command::new(&seedlog);
    command
        .arg("test")
        .args(options.split(' '))
        .args(["--", "sh", "-c", script]);
    command
        .env("SEEDLOG", seedlog)
        .env("TMPDIR", directory.path())
        .output()
        .unwrap()
}

pub fn only_run(output: &Output) -> Value {
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["runs"][0].take()
}
