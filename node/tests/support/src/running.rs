//! Runs a command in the background of a test.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Stdio},
    sync::mpsc::{Receiver, channel},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::shell::command;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Killed when dropped.
#[derive(Debug)]
pub struct Running(pub Child);

impl Running {
    pub fn start(address: &str, line: &str) -> Self {
        Self(
            command(address, line)
                .arg("--quiet")
                .stderr(Stdio::inherit())
                .spawn()
                .unwrap(),
        )
    }

    /// Starts to read standard output.
    pub fn lines(&mut self) -> Lines {
        let (sender, lines) = channel();
        let output = BufReader::new(self.0.stdout.take().unwrap());
        thread::spawn(move || {
            output
                .lines()
                .try_for_each(|line| sender.send(line.unwrap()))
        });
        Lines(lines)
    }

    pub fn stop(&mut self, signal: Signal) -> Option<i32> {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
        self.status()
    }

    pub fn status(&mut self) -> Option<i32> {
        wait_until("the command exits", || self.0.try_wait().unwrap().is_some());
        self.0.wait().unwrap().code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[derive(Debug)]
pub struct Lines(Receiver<String>);

impl Lines {
    pub fn take(&self, count: usize) -> String {
        (0..count)
            .map(|_| self.0.recv_timeout(TIMEOUT).unwrap() + "\n")
            .collect()
    }

    /// Returns the remaining lines of a command that has exited.
    pub fn rest(self) -> Vec<String> {
        self.0.into_iter().collect()
    }
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(Duration::from_millis(50));
    }
}
