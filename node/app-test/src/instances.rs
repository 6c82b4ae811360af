//! The application's processes.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use seedlog_commands::{
    bootstrap::{CONFIG_VARIABLE, SERVER_VARIABLE},
    schema::{TEST_DIR_VARIABLE, URL_VARIABLE},
};
use tempfile::NamedTempFile;

use super::TestArgs;
use crate::brokers;

const RESTART_DELAY: Duration = Duration::from_millis(200);
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);
const TAIL_LINES: usize = 6;
const TAIL_BYTES: u64 = 1024;

/// The leader of a process group. Dropping it kills the group.
#[derive(Debug)]
pub(crate) struct Process(Child);

impl Process {
    /// Appends its output to a file.
    pub(crate) fn spawn(command: &mut Command, log: &Path) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        Self::spawn_as_is(
            command
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log),
        )
    }

    pub(crate) fn spawn_as_is(command: &mut Command) -> io::Result<Self> {
        command.process_group(0).spawn().map(Self)
    }

    fn has_group_exited(&mut self) -> bool {
        self.exit_status().is_some() && test_kill_process_group(Pid::from_child(&self.0)).is_err()
    }

    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    fn signal(&self, signal: Signal) {
        let _has_exited = kill_process_group(Pid::from_child(&self.0), signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // The leader may have left its group.
        let _has_exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[derive(Debug)]
pub(crate) struct Instance {
    command: Command,
    log: PathBuf,
    process: Option<Process>,
    /// `None` once it must not restart.
    next_start: Option<Instant>,
    /// The value of --signal.
    signal_command: Option<Command>,
    exits: Option<Exits>,
}

/// The exits of an instance that was neither killed nor stopped.
#[derive(Clone, Debug)]
pub(crate) struct Exits {
    pub(crate) count: u32,
    /// The status of the last exit.
    pub(crate) status: ExitStatus,
    pub(crate) output: Vec<String>,
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Instance {
    pub(crate) fn new(
        number: u16,
        args: &TestArgs,
        bootstrap: &str,
        directory: &Directory,
    ) -> Self {
        let mut arguments = args.command.iter().map(|argument| match argument.to_str() {
            Some(text) => {
                let variables = directory.proxy_variables(number);
                let text = text.replace("{bootstrap}", bootstrap);
                variables
                    .fold(text, |text, (name, value)| {
                        text.replace(&format!("{{{name}}}"), value)
                    })
                    .into()
            }
            None => argument.clone(),
        });
        let mut command = Command::new(
            arguments
                .next()
                .expect("the command is a required argument"),
        );
        directory.set_environment(command.args(arguments), number, bootstrap);
        let log = directory.join(&format!("instance-{number}.log"));
        Self {
            command,
            log,
            process: None,
            next_start: Some(Instant::now()),
            signal_command: args
                .signal
                .as_ref()
                .map(|script| directory.shell(script, number, bootstrap)),
            exits: None,
        }
    }

    /// Starts the process if that is due. Returns its status if it has just exited and will restart.
    pub(crate) fn supervise(&mut self) -> Result<Option<ExitStatus>, String> {
        if self.next_start.is_none() {
            // A wrapping shell exits at SIGTERM, while the application still shuts down.
            if self.process.as_mut().is_some_and(Process::has_group_exited) {
                self.kill();
            }
        } else if let Some(status) = self.process.as_mut().and_then(Process::exit_status) {
            let (count, output) = (
                self.exits().map_or(1, |it| it.count + 1),
                self.last_output(),
            );
            self.exits = Some(Exits {
                count,
                status,
                output,
            });
            self.kill();
            return Ok(Some(status));
        }
        if self.process.is_none() && self.next_start.is_some_and(|at| at <= Instant::now()) {
            let process = Process::spawn(&mut self.command, &self.log);
            self.process = Some(process.map_err(|error| {
                format!(
                    "cannot start {}: {error}",
                    self.command.get_program().display()
                )
            })?);
        }
        Ok(None)
    }

    /// The process restarts after a short delay.
    pub(crate) fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.process = None;
        self.next_start = self.next_start.map(|_| Instant::now() + RESTART_DELAY);
    }

    pub(crate) fn signal(&mut self, signal: Signal) {
        let Some(process) = &self.process else { return };
        let Some(command) = &mut self.signal_command else {
            return process.signal(signal);
        };
        let name = match signal {
            Signal::KILL => "KILL",
            Signal::TERM => "TERM",
            Signal::STOP => "STOP",
            Signal::CONT => "CONT",
            _ => unreachable!("no fault sends {signal:?}"),
        };
        // It may fail for a process that has just exited. A process that survives shows in its open connections.
        if let Ok(mut sender) = Process::spawn(
            command.env("SEEDLOG_SIGNAL", name),
            &self.log.with_file_name("signal.log"),
        ) {
            let start = Instant::now();
            while sender.exit_status().is_none() && start.elapsed() < SIGNAL_TIMEOUT {
                thread::sleep(Duration::from_millis(2));
            }
        }
    }

    /// Undoes [`Self::terminate`].
    pub(crate) fn start(&mut self) {
        self.next_start = Some(Instant::now() + RESTART_DELAY);
    }

    /// Sends SIGTERM, after which the process does not restart.
    pub(crate) fn terminate(&mut self) {
        self.next_start = None;
        self.signal(Signal::TERM);
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) const fn exits(&self) -> Option<&Exits> {
        self.exits.as_ref()
    }

    pub(crate) fn last_output(&self) -> Vec<String> {
        tail(&self.log)
    }
}

/// Returns the last lines of a file.
pub(crate) fn tail(path: &Path) -> Vec<String> {
    let read = || -> io::Result<Vec<u8>> {
        let (mut file, mut bytes) = (File::open(path)?, Vec::new());
        file.seek(SeekFrom::Start(
            file.metadata()?.len().saturating_sub(TAIL_BYTES),
        ))?;
        file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let text = String::from_utf8_lossy(&read().unwrap_or_default()).replace('\t', "    ");
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].to_vec()
}

/// Holds the instances' output, their scratch directory and the brokers' recordings. It is deleted unless it is kept.
#[derive(Debug)]
pub(crate) struct Directory {
    root: tempfile::TempDir,
    /// The login of --sasl. It is never kept, because kept directories end up among CI artifacts.
    command_config: Option<NamedTempFile>,
    /// By instance, if there is a schema registry.
    pub(crate) registry_urls: Vec<String>,
    /// The instance, the name and the address of each --proxy.
    pub(crate) proxies: Vec<(u16, String, String)>,
}

impl Directory {
    const SCRATCH: &str = "scratch";

    pub(crate) fn create(args: &TestArgs) -> io::Result<Self> {
        let root = tempfile::TempDir::with_prefix("seedlog-test-")?;
        let command_config = args.login().map(|login| {
            let file = NamedTempFile::with_suffix_in(".properties", &root)?;
            fs::write(&file, brokers::command_config(login)).map(|()| file)
        });
        let directory = Self {
            command_config: command_config.transpose()?,
            root,
            registry_urls: Vec::new(),
            proxies: Vec::new(),
        };
        fs::create_dir(directory.join(Self::SCRATCH))?;
        Ok(directory)
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn shell(&self, script: &str, instance: u16, bootstrap: &str) -> Command {
        let mut command = Command::new("sh");
        self.set_environment(command.args(["-c", script]), instance, bootstrap);
        command
    }

    fn proxy_variables(&self, instance: u16) -> impl Iterator<Item = (String, &str)> {
        let own = self.proxies.iter().filter(move |it| it.0 == instance);
        own.flat_map(|(_, name, address)| {
            let (host, port) = address.rsplit_once(':').expect("the address was parsed");
            [
                ("", &**address),
                ("_HOST", host.trim_matches(['[', ']'])),
                ("_PORT", port),
            ]
            .map(|(suffix, value)| (format!("{name}{suffix}"), value))
        })
    }

    /// The caller's shell may name a real cluster, its login and its registry. No command of the run inherits those.
    fn set_environment(&self, command: &mut Command, instance: u16, bootstrap: &str) {
        command
            .env_remove(CONFIG_VARIABLE)
            .env_remove(URL_VARIABLE)
            .env(SERVER_VARIABLE, bootstrap)
            .envs(
                self.command_config
                    .iter()
                    .map(|it| (CONFIG_VARIABLE, it.path())),
            )
            .env("SEEDLOG_INSTANCE", instance.to_string())
            .env("KAFKA_BOOTSTRAP_SERVERS", bootstrap)
            .envs(
                self.registry_urls
                    .get(usize::from(instance))
                    .map(|it| (URL_VARIABLE, it)),
            )
            .envs(self.proxy_variables(instance))
            .env(TEST_DIR_VARIABLE, self.join(Self::SCRATCH));
    }

    pub(crate) fn keep(self) -> PathBuf {
        self.root.keep()
    }
}
