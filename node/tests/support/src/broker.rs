//! Configures, starts, stops and kills broker processes.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Mutex, mpsc},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::{paths, raw::Connection};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const QUICK_JVM: &[&str] = &["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

/// The settings that move every connection, and every write beside one, to an I/O thread.
pub const EAGER_HANDOFF: &str = "num.network.threads=3\nseedlog.network.handoff.min.bytes=0\n";

/// Returns whether every broker gets [`EAGER_HANDOFF`] unless its test has other values, as in the stage `io-threads`.
pub fn forces_io_threads() -> bool {
    std::env::var_os("SEEDLOG_TEST_IO_THREADS").is_some()
}

/// A broker's default flush policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushPolicy {
    Durable,
    Replicated,
}

impl FlushPolicy {
    /// The line of `server.properties` that selects it.
    pub fn setting(self) -> &'static str {
        match self {
            Self::Durable => "log.flush.interval.messages=1\n",
            Self::Replicated => "log.flush.interval.messages=9223372036854775807\n",
        }
    }
}

/// A broker's working directory, whose settings and data persist across restarts.
#[derive(Debug)]
pub struct Site {
    pub(crate) dir: PathBuf,
    address: SocketAddr,
    binary: PathBuf,
    pub(crate) environment: Vec<(&'static str, PathBuf)>,
    open_files: Option<u32>,
    cgroup: Option<PathBuf>,
}

impl Site {
    /// Empties the directory and writes a broker's settings. `advertised` may be a proxy's address.
    pub fn new(dir: &Path, advertised: Option<SocketAddr>, more: &str) -> Self {
        let [address, controller] = free_ports();
        let advertised = advertised.unwrap_or(address);
        let settings = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             controller.quorum.voters=1@{controller}\nlisteners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
             advertised.listeners=PLAINTEXT://{advertised}\n\
             offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\nshare.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n{more}"
        );
        Self::with(dir, address, &settings)
    }

    /// A single node with minimal settings that picks a free port at each start: see [`Process::address`].
    pub fn standalone(dir: &Path, more: &str) -> Self {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self::with(
            dir,
            address,
            &format!("listeners=PLAINTEXT://{address}\n{more}"),
        )
    }

    /// Empties the directory and writes `settings`, for a node that listens at `address`.
    pub fn with(dir: &Path, address: SocketAddr, settings: &str) -> Self {
        if dir.exists() {
            fs::remove_dir_all(dir).expect("the directory of an earlier run can be removed");
        }
        fs::create_dir_all(dir.join("data")).expect("a directory below target/ can be created");
        let data = dir.join("data");
        let is_forced = forces_io_threads() && !settings.contains("num.network.threads");
        let threads = if is_forced { EAGER_HANDOFF } else { "" };
        let settings = format!("{settings}\nlog.dirs={}\n{threads}", data.display());
        fs::write(dir.join("server.properties"), settings)
            .expect("a file below target/ can be written");
        Self {
            dir: dir.to_owned(),
            address,
            binary: paths::binary(),
            environment: Vec::new(),
            open_files: None,
            cgroup: None,
        }
    }

    /// Runs another binary from the next start on.
    pub fn install(&mut self, binary: &Path) {
        binary.clone_into(&mut self.binary);
    }

    /// Sets variables from the next start on.
    pub fn set_environment(&mut self, variables: &[(&'static str, PathBuf)]) {
        self.environment = variables.to_vec();
    }

    /// Makes the node choose its I/O threads as on a machine with this many cores, from the next start on.
    pub fn pretend_cores(&mut self, cores: usize) {
        let variable = ("SEEDLOG_TEST_CORES", cores.to_string().into());
        self.environment.push(variable);
    }

    /// Sets the soft and the hard limit of open files, from the next start on.
    pub fn limit_open_files(&mut self, limit: u32) {
        self.open_files = Some(limit);
    }

    /// Runs the node in the cgroup with this directory, from the next start on.
    pub fn join_cgroup(&mut self, dir: &Path) {
        self.cgroup = Some(dir.to_owned());
    }

    pub fn environment(&self) -> Vec<(&'static str, PathBuf)> {
        self.environment.clone()
    }

    /// The listener's address, which may differ from the advertised one.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Appends lines to `server.properties`, where the last value of a setting counts.
    pub fn configure(&self, lines: &str) {
        let file = self.settings_file();
        let settings = fs::read_to_string(&file).expect("the site has settings");
        fs::write(file, format!("{settings}{lines}\n"))
            .expect("a file below target/ can be written");
    }

    /// Removes every line of a setting from `server.properties`.
    pub fn unset(&self, name: &str) {
        let file = self.settings_file();
        let settings = fs::read_to_string(&file).expect("the site has settings");
        let lines = settings.split_inclusive('\n');
        let others = lines.filter(|line| line.split('=').next() != Some(name));
        fs::write(file, others.collect::<String>()).expect("a file below target/ can be written");
    }

    /// The log directory.
    pub fn log_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Starts Seedlog without a format step. It must exit without becoming ready. Returns its exit status and the log of this run.
    pub fn start_rejected(&self) -> (Option<i32>, String) {
        let before = fs::read_to_string(self.log()).unwrap_or_default().len();
        let mut process = self.launch_unformatted();
        assert!(!process.ready(START_TIMEOUT), "the start was accepted");
        crate::application::wait_until("the node to exit", || !process.alive());
        let status = process.child.wait().expect("a child can be waited for");
        let mut log = self.read_log();
        (status.code(), log.split_off(before))
    }

    /// The directory of a partition.
    pub fn partition(&self, topic: &str, partition: i32) -> PathBuf {
        self.dir.join("data").join(format!("{topic}-{partition}"))
    }

    /// Starts Seedlog and waits until it is ready.
    pub fn start(&self) -> Process {
        self.start_under(&[])
    }

    /// Starts Seedlog as the child of a wrapper command.
    pub fn start_under(&self, wrapper: &[&str]) -> Process {
        self.format();
        let mut process = self.launch_under(wrapper);
        assert!(
            process.ready(START_TIMEOUT),
            "no ready line within a minute; the broker's log:\n{}",
            fs::read_to_string(self.log()).unwrap_or_default()
        );
        if !wrapper.is_empty() {
            process.broker = only_child(process.broker);
        }
        process
    }

    /// Starts Seedlog without waiting, since a node may need its peers to become ready.
    pub fn launch(&self) -> Process {
        self.format();
        self.launch_unformatted()
    }

    /// Like [`Self::launch`], on the log directory as it is.
    pub fn launch_unformatted(&self) -> Process {
        self.launch_under(&[])
    }

    /// Formats a log directory that no node has used. A failure is left to the start, which reports invalid settings too. Releases
    /// up to 0.4.0 neither have the command nor need it.
    fn format(&self) {
        if self.log_dir().join("meta.properties").exists() {
            return;
        }
        // Injected faults are meant for the node.
        let variables = self.environment.iter().filter(|it| it.0 != "LD_PRELOAD");
        let mut command = Command::new(&self.binary);
        command
            .envs(variables.cloned())
            .args(["format", "--config"]);
        command
            .arg(self.settings_file())
            .output()
            .expect("seedlog starts");
    }

    fn launch_under(&self, wrapper: &[&str]) -> Process {
        let binary = &self.binary;
        let limit = (self.open_files).map(|limit| format!("ulimit -n {limit} && exec \"$@\""));
        let limit = limit.iter().flat_map(|script| ["sh", "-c", script, "sh"]);
        let join = "echo $$ >\"$0/cgroup.procs\" && exec \"$@\"";
        let cgroup = (self.cgroup.iter()).map(|dir| dir.to_str().expect("the path is UTF-8"));
        let shells = limit.chain(cgroup.flat_map(|dir| ["sh", "-c", join, dir]));
        let mut command = match &Vec::from_iter(shells.chain(wrapper.iter().copied()))[..] {
            [] => Command::new(binary),
            [first, rest @ ..] => {
                let mut command = Command::new(first);
                command.args(rest).arg(binary);
                command
            }
        };
        command
            .envs(self.environment.iter().cloned())
            .args(["start", "--config"])
            .arg(self.settings_file());
        Process::spawn(command.stdout(Stdio::piped()).stderr(self.log_file()))
    }

    /// Starts Apache Kafka instead, to validate the test programs and checks themselves.
    pub fn start_kafka(&self, distribution: &Path) -> Process {
        let process = self.launch_kafka(distribution);
        let deadline = Instant::now() + Duration::from_mins(2);
        while !Connection::open(self.address).is_ok_and(|mut connection| connection.has_broker()) {
            assert!(
                Instant::now() < deadline,
                "Kafka did not start; see {}",
                self.log().display()
            );
            thread::sleep(Duration::from_millis(200));
        }
        process
    }

    /// Formats the log directory and starts Apache Kafka, without waiting for it.
    pub fn launch_kafka(&self, distribution: &Path) -> Process {
        self.launch_kafka_with(distribution, QUICK_JVM)
    }

    /// Like [`Self::launch_kafka`], with other JVM options than those for a quick start.
    pub fn launch_kafka_with(&self, distribution: &Path, options: &[&str]) -> Process {
        self.format_kafka(distribution, &[]);
        Process::spawn(
            self.java(distribution, options)
                .arg("kafka.Kafka")
                .arg(self.settings_file()),
        )
    }

    /// Runs Kafka's storage tool with further arguments, unless the log directory is formatted.
    pub fn format_kafka(&self, distribution: &Path, arguments: &[&str]) {
        if self.log_dir().join("meta.properties").exists() {
            return;
        }
        let mut format = self.java(distribution, QUICK_JVM);
        format.args([
            "kafka.tools.StorageTool",
            "format",
            "-t",
            "MkU3OEVBNTcwNTJENDM2Qg",
            "-c",
        ]);
        let status = format.arg(self.settings_file()).args(arguments).status();
        assert!(
            status.expect("java starts").success(),
            "see {}",
            self.log().display()
        );
    }

    fn java(&self, distribution: &Path, options: &[&str]) -> Command {
        let mut command = Command::new("java");
        command
            .args(options)
            .arg("-cp")
            .arg(distribution.join("jars/*"));
        command.envs(self.environment()).stdin(Stdio::null());
        command.stdout(self.log_file()).stderr(self.log_file());
        command
    }

    /// The path of `server.properties`.
    pub fn settings_file(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    /// The file with the broker's log output of all runs.
    pub fn log(&self) -> PathBuf {
        self.dir.join("broker.log")
    }

    pub fn read_log(&self) -> String {
        fs::read_to_string(self.log()).expect("the node has a log")
    }

    fn log_file(&self) -> File {
        File::options()
            .create(true)
            .append(true)
            .open(self.log())
            .expect("a file below target/ can be opened")
    }
}

/// Returns the response to a GET request, with its head.
pub fn http(site: &Site, path: &str) -> String {
    let log = site.read_log();
    let mut lines = log.lines().rev();
    let line = lines.find_map(|line| line.split_once("HTTP listener started address="));
    let mut stream =
        TcpStream::connect(line.expect("the listener has started").1).expect("it accepts");
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("it responds");
    response
}

/// Returns addresses with unused ports.
pub fn free_ports<const N: usize>() -> [SocketAddr; N] {
    let held = [(); N].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port"));
    held.map(|listener| {
        let address = listener.local_addr().expect("it is bound");
        // TIME_WAIT keeps the kernel from giving the port to a parallel test, but a server can still bind it.
        let _client = TcpStream::connect(address).expect("it listens");
        drop(listener.accept());
        // A child that a parallel test has just forked would keep its copy of the socket listening. Only Linux accepts this call.
        let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Read);
        address
    })
}

/// A running broker, killed when dropped.
#[derive(Debug)]
pub struct Process {
    /// The broker, or the wrapper in front of it.
    child: Child,
    /// The broker's process id.
    broker: u32,
    /// Lines of standard output. The mutex keeps `Process` shareable between threads.
    output: Mutex<mpsc::Receiver<String>>,
    /// From the ready line.
    addresses: Vec<SocketAddr>,
}

impl Process {
    /// Starts `seedlog dev` on free ports with further `arguments`, and waits until it is ready.
    pub fn dev(data: &Path, arguments: &[&str], log: impl Into<Stdio>) -> Self {
        let mut command = Command::new(paths::binary());
        command.args(["dev", "--listen", "127.0.0.1:0", "--data"]);
        command.arg(data).args(arguments);
        let mut process = Self::spawn(command.stdout(Stdio::piped()).stderr(log));
        assert!(process.ready(START_TIMEOUT), "no ready line: {command:?}");
        process
    }

    /// Starts a command. [`Self::ready`] needs its standard output to be piped.
    pub fn spawn(command: &mut Command) -> Self {
        let child = command.stdin(Stdio::null()).spawn();
        let mut child = child.unwrap_or_else(|e| panic!("cannot run {command:?}: {e}"));
        let (sender, output) = mpsc::channel();
        if let Some(stdout) = child.stdout.take() {
            thread::spawn(move || {
                let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
                lines.try_for_each(|line| sender.send(line))
            });
        }
        Self {
            broker: child.id(),
            child,
            output: Mutex::new(output),
            addresses: Vec::new(),
        }
    }

    /// The broker's process id.
    pub fn pid(&self) -> u32 {
        self.broker
    }

    /// Returns a size from the process's status on Linux, such as `VmRSS` or its peak `VmHWM`.
    pub fn memory_mib(&self, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.broker));
        let status = status.expect("the broker runs");
        let value = status.lines().find_map(|line| line.strip_prefix(field));
        let kib = value.and_then(|it| it.split_whitespace().nth(1)?.parse::<u64>().ok());
        kib.expect("the status has the field") / 1024
    }

    /// The first address of the ready line.
    pub fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    /// All addresses of the ready line.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Whether it still runs.
    pub fn alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Kills the broker with SIGKILL.
    pub fn kill(mut self) {
        signal(self.broker, Signal::KILL).expect("the broker ran until now");
        self.child.wait().expect("a killed child can be waited for");
    }

    /// Pauses the broker with SIGSTOP. Its connections stay open, but it does not respond.
    pub fn pause(&self) {
        signal(self.broker, Signal::STOP).expect("the broker runs");
    }

    /// Resumes a paused broker.
    pub fn resume(&self) {
        signal(self.broker, Signal::CONT).expect("the broker is there");
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(mut self) -> ExitStatus {
        signal(self.broker, Signal::TERM).expect("the broker ran until now");
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            match self.child.try_wait().expect("a child can be waited for") {
                Some(status) => {
                    let stray = self
                        .output()
                        .iter()
                        .find(|line| !line.starts_with("ready "));
                    assert_eq!(stray, None, "standard output is for the ready line alone");
                    return status;
                }
                None => assert!(
                    Instant::now() < deadline,
                    "the broker did not end within a minute of SIGTERM"
                ),
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Waits for its ready line, once.
    pub fn ready(&mut self, timeout: Duration) -> bool {
        let Ok(line) = self.output().recv_timeout(timeout) else {
            return false;
        };
        assert!(line.starts_with("ready "), "not a ready line: {line:?}");
        let bootstrap = line.strip_prefix("ready bootstrap=").unwrap_or_default();
        self.addresses = bootstrap.split(',').flat_map(str::parse).collect();
        true
    }

    fn output(&mut self) -> &mpsc::Receiver<String> {
        self.output.get_mut().expect("the mutex is never locked")
    }
}

fn signal(process: u32, signal: Signal) -> rustix::io::Result<()> {
    let pid = i32::try_from(process).ok().and_then(Pid::from_raw);
    kill_process(pid.expect("a process id"), signal)
}

/// The process that a wrapper started.
fn only_child(wrapper: u32) -> u32 {
    let children = fs::read_to_string(format!("/proc/{wrapper}/task/{wrapper}/children"));
    let children = children.expect("the wrapper runs");
    children.trim().parse().expect("the wrapper has one child")
}

impl Drop for Process {
    fn drop(&mut self) {
        // Kill the broker first, or it would outlive its wrapper. The pid of a reaped child is no longer valid.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _already_gone = signal(self.broker, Signal::KILL);
            let _already_gone = self.child.kill();
            let _already_gone = self.child.wait();
        }
    }
}
