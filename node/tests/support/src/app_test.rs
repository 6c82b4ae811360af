//! Runs `seedlog test` on a shell script.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

use std::{
    path::Path,
    process::{Command, Output},
};

use serde_json::Value;

use crate::paths::{binary, temp_dir};

pub fn test(options: &str, script: &str) -> Output {
    let directory = temp_dir();
    let mut command = command(directory.path(), options.split(' '), script);
    command.output().unwrap()
}

/// Returns a `seedlog test` that runs in `directory`, and keeps its files there.
pub fn command<'a>(
    directory: &Path,
    options: impl IntoIterator<Item = &'a str>,
    script: &str,
) -> Command {
    let mut command = Command::new(binary());
    command
        .arg("test")
        .args(options)
        .args(["--", "sh", "-c", script])
        .env("SEEDLOG", binary())
        .env("TMPDIR", directory)
        .current_dir(directory);
    command
}

/// Returns the only run, which must have passed unless the tests beside it kept the machine too busy for that.
#[track_caller]
pub fn clean_run(output: &Output) -> Value {
    let run = only_run(output);
    let was_busy = run["reason"]
        .as_str()
        .is_some_and(|it| it.starts_with("the machine was too busy"));
    let status = if was_busy { 2 } else { 0 };
    assert_eq!(output.status.code(), Some(status), "{run}");
    run
}

pub fn only_run(output: &Output) -> Value {
    serde_json::from_slice::<Value>(&output.stdout).unwrap()["runs"][0].take()
}
