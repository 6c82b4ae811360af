//! The client commands against `seedlog dev`, as a shell runs them.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

use std::{
    io,
    io::Write as _,
    os::unix::process::CommandExt as _,
    process::{Command, Output, Stdio},
    thread,
};

use tempfile::TempDir;

use crate::{
    broker::Process,
    paths::{binary, temp_dir},
};

/// `seedlog dev` on a free port and an empty directory.
#[derive(Debug)]
pub struct Broker {
    pub process: Process,
    pub address: String,
    pub data: TempDir,
}

impl Broker {
    pub fn start() -> Self {
        Self::with(&[])
    }

    pub fn with(arguments: &[&str]) -> Self {
        let data = temp_dir();
        let process = Process::dev(data.path(), arguments, Stdio::null());
        Self {
            address: process.address().to_string(),
            process,
            data,
        }
    }

    /// Runs a command that must succeed; returns what it printed.
    pub fn ok(&self, line: &str, input: &[u8]) -> String {
        let output = run(&self.address, line, input);
        assert!(output.status.success(), "{line}: {}", errors(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a command that must exit with `status`, and print `text` to standard error.
    #[track_caller]
    pub fn reports(&self, line: &str, status: i32, text: &str) {
        let output = run(&self.address, line, b"x\n");
        assert!(
            output.status.code() == Some(status) && errors(&output).contains(text),
            "{line}: {output:?}"
        );
    }

    /// Runs a command that must fail; returns its exit status and standard error.
    pub fn fails(&self, line: &str, input: &[u8]) -> (i32, String) {
        let output = run(&self.address, line, input);
        (output.status.code().unwrap(), errors(&output))
    }
}

pub fn command(address: &str, line: &str) -> Command {
    let mut command = Command::new(binary());
    command
        .args(line.split(' '))
        .args(["--bootstrap-server", address])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

pub fn run(address: &str, line: &str, input: &[u8]) -> Output {
    let mut process = command(address, line).spawn().unwrap();
    let mut stdin = process.stdin.take().unwrap();
    let input = input.to_vec();
    // A command may end without reading everything.
    let writer = thread::spawn(move || drop(stdin.write_all(&input)));
    let output = process.wait_with_output().unwrap();
    writer.join().unwrap();
    output
}

pub fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub fn numbers(to: usize) -> String {
    (1..=to).map(|number| format!("{number}\n")).collect()
}

/// Returns a column of the table in `output`.
pub fn column<'a>(output: &'a str, name: &str) -> Vec<&'a str> {
    let mut rows = output.lines().map(str::split_whitespace);
    let index = rows
        .find_map(|mut row| row.position(|cell| cell == name))
        .unwrap();
    rows.map(|mut row| row.nth(index).unwrap()).collect()
}

/// A broker with the numbers from 1 to `count` in the one partition of topic `t`.
pub fn filled(count: usize) -> Broker {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    broker.ok("produce -t t", numbers(count).as_bytes());
    broker
}
/// Runs the binary under the name of one of Kafka's tools. `@` stands for the bootstrap flag.
pub fn tool(address: &str, line: &str, input: &str) -> Output {
    let line = line.replace('@', &format!("--bootstrap-server PLAINTEXT://{address}"));
    let mut words = line.split(' ');
    let (reader, mut writer) = io::pipe().unwrap();
    writer.write_all(input.as_bytes()).unwrap();
    drop(writer);
    let mut command = Command::new(binary());
    command
        .arg0(words.next().unwrap())
        .args(words)
        .stdin(reader)
        .output()
        .unwrap()
}
