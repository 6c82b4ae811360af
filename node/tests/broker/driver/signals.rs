//! The driver as a child process: signals, exit codes, the ready line and the directory lock.

use std::{
    io::{BufRead, BufReader, Read},
    net::SocketAddr,
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use seedlog_server::{
    config::NodeConfig,
    shard::{Exit, Stop},
};

use super::toy::{APPEND, APPEND_DURABLY, Client, ECHO, FAIL, Toy};

/// A child process that runs the toy state machine.
struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
    address: SocketAddr,
}

impl Process {
    fn spawn(dir: &Path, stuck: bool) -> Child {
        Command::new(std::env::current_exe().unwrap())
            .args([
                "--ignored",
                "--exact",
                "driver::signals::toy_process",
                "--nocapture",
            ])
            .env("TOY_DIR", dir)
            .env("TOY_STUCK", if stuck { "1" } else { "" })
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    fn start(dir: &Path, stuck: bool) -> Self {
        let mut child = Self::spawn(dir, stuck);
        let mut output = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        let address = loop {
            line.clear();
            assert_ne!(
                output.read_line(&mut line).unwrap(),
                0,
                "it ended too early"
            );
            if let Some(address) = line.trim().strip_prefix("ready bootstrap=") {
                break address.parse().unwrap();
            }
        };
        Self {
            child,
            output,
            address,
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Returns the exit code and the remaining output.
    fn end(mut self) -> (Option<i32>, String) {
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        (self.child.wait().unwrap().code(), rest)
    }
}

#[test]
#[ignore = "the process that the other tests start"]
fn toy_process() {
    let Some(dir) = std::env::var_os("TOY_DIR") else {
        return;
    };
    let stuck = std::env::var_os("TOY_STUCK").is_some_and(|value| !value.is_empty());
    let settings = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", dir.to_str().unwrap()),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = NodeConfig::from_settings(settings).unwrap();
    let ended = seedlog_server::run(
        &config,
        |_, _, _| Toy::start_stuck(stuck),
        Stop::Signals,
        None,
    );
    std::process::exit(match ended {
        Ok(Exit::Clean) => 0,
        Ok(Exit::Forced) => 130,
        Ok(Exit::Fatal(message)) => {
            eprintln!("{message}");
            1
        }
        Err(error) => {
            eprintln!("{error}");
            2
        }
    });
}

#[test]
fn each_signal_shuts_down_cleanly() {
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let dir = tempfile::tempdir().unwrap();
        let process = Process::start(dir.path(), false);
        let mut client = Client::connect(process.address);
        client.request(APPEND, b"kept");
        process.signal(signal);
        // As `timeout` does, to the process and to its group.
        process.signal(Signal::INT);
        let (code, rest) = process.end();
        assert_eq!(code, Some(0), "{signal:?}");
        assert!(!rest.contains("ready"), "the ready line is printed once");
        assert!(client.is_closed());
    }
}

#[test]
fn second_signal_ends_a_hung_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let process = Process::start(dir.path(), true);
    let mut client = Client::connect(process.address);
    assert_eq!(client.request(ECHO, b"there"), b"there");
    process.signal(Signal::TERM);
    std::thread::sleep(Duration::from_millis(400));
    assert_eq!(client.request(ECHO, b"still there"), b"still there");
    let begin = Instant::now();
    process.signal(Signal::TERM);
    assert_eq!(process.end().0, Some(130));
    assert!(begin.elapsed() < Duration::from_secs(2));
}

#[test]
fn fatal_error_ends_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let mut process = Process::start(dir.path(), false);
    Client::connect(process.address).send(FAIL, b"");
    let mut errors = process.child.stderr.take().unwrap();
    assert_eq!(process.end().0, Some(1));
    let mut printed = String::new();
    errors.read_to_string(&mut printed).unwrap();
    assert!(printed.contains("get another one"), "{printed}");
}

#[test]
fn two_processes_never_share_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let first = Process::start(dir.path(), false);
    let second = Process::spawn(dir.path(), false)
        .wait_with_output()
        .unwrap();
    assert_eq!(second.status.code(), Some(2));
    let printed = String::from_utf8_lossy(&second.stderr);
    assert!(printed.contains("in use by another process"), "{printed}");
    first.signal(Signal::KILL);
    first.end();
    // Any exit of the process releases the lock.
    let third = Process::start(dir.path(), false);
    third.signal(Signal::TERM);
    assert_eq!(third.end().0, Some(0));
}

#[test]
fn acknowledged_appends_survive_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let process = Process::start(dir.path(), false);
    let mut client = Client::connect(process.address);
    for _ in 0..20 {
        client.request(APPEND, &[1; 1000]);
        client.request(APPEND_DURABLY, &[2; 1000]);
    }
    process.signal(Signal::KILL);
    assert_eq!(process.end().0, None);
    let log = std::fs::read(dir.path().join("toy-0/log")).unwrap();
    assert_eq!(log.len(), 40_000);
}
