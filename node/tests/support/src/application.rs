//! Foreign clients on default settings, one process per command (see `clients/README.md`). Failures panic.

use std::{
    fs::{self, File},
    io::Write as _,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, ExitStatus, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::paths;

/// Every application. `-848` selects the consumer group protocol of KIP-848; `console` is Kafka's command-line tools.
pub const ALL: [&str; 12] = [
    "java",
    "java-848",
    "console",
    "confluent-kafka",
    "confluent-kafka-848",
    "kafka-python",
    "aiokafka",
    "franz-go",
    "sarama",
    "kafka-go",
    "kafkajs",
    "kcat",
];

const TIMEOUT: Duration = Duration::from_mins(2);

/// Starts applications against one cluster.
#[derive(Debug)]
pub struct Applications {
    tools: PathBuf,
    bootstrap: String,
    logs: PathBuf,
    started: AtomicUsize,
    config: Option<PathBuf>,
    java_options: Vec<String>,
}

impl Applications {
    /// `tools` is the directory of `.ci/client-tools`. The output of each process is kept in `logs`.
    pub fn new(tools: &Path, brokers: &[SocketAddr], logs: &Path) -> Self {
        let _absent = fs::remove_dir_all(logs);
        fs::create_dir_all(logs).expect("a directory under target/ can be created");
        let brokers: Vec<String> = brokers.iter().map(ToString::to_string).collect();
        Self {
            tools: tools.to_owned(),
            bootstrap: brokers.join(","),
            logs: logs.to_owned(),
            started: AtomicUsize::new(0),
            config: None,
            java_options: Vec::new(),
        }
    }

    /// Gives Java, confluent-kafka, franz-go and kcat a file of client properties.
    #[must_use]
    pub fn with_config(mut self, file: PathBuf) -> Self {
        self.config = Some(file);
        self
    }

    #[must_use]
    pub fn with_java_option(mut self, option: String) -> Self {
        self.java_options.push(option);
        self
    }

    /// Starts a command of an application.
    pub fn start(&self, name: &str, action: &str, arguments: &[&str]) -> Running {
        let command = match name {
            "console" => return self.console(action, arguments),
            "kcat" => self.kcat(action, arguments),
            "seedlog" => self.seedlog(action, arguments),
            _ => {
                let mut command = self.program(name);
                command.args([action, &self.bootstrap]).args(arguments);
                command
            }
        };
        self.spawn(&format!("{name}-{action}"), command)
    }

    /// Starts a class of `org.apache.kafka.tools` against the cluster. The arguments are split at spaces.
    pub fn tool(&self, class: &str, arguments: &str) -> Running {
        let server = ["--bootstrap-server", &self.bootstrap];
        self.offline_tool(
            class,
            &server
                .into_iter()
                .chain(arguments.split(' '))
                .collect::<Vec<_>>(),
        )
    }

    /// Starts a class of `org.apache.kafka.tools` with exactly these arguments.
    pub fn offline_tool(&self, class: &str, arguments: &[&str]) -> Running {
        let mut command = self.java(&[&format!("org.apache.kafka.tools.{class}")]);
        command.args(arguments);
        self.spawn(class, command)
    }

    fn console(&self, action: &str, arguments: &[&str]) -> Running {
        match (action, arguments) {
            ("topics", []) => self.tool("TopicCommand", "--list"),
            ("produce", [topic]) => self.tool("ConsoleProducer", &format!("--topic {topic}")),
            ("consume", [topic, group]) => {
                let format = "--formatter-property print.partition=true --formatter-property print.offset=true";
                self.tool(
                    "consumer.ConsoleConsumer",
                    &format!("--topic {topic} --group {group} --from-beginning {format}"),
                )
            }
            _ => panic!("the console tools have no command {action}"),
        }
    }

    fn kcat(&self, action: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new("kcat");
        command.args(["-b", &self.bootstrap]);
        match (action, arguments) {
            ("topics", []) => command.arg("-L"),
            ("produce", [topic]) => command.args(["-P", "-t", topic]),
            ("consume", [topic, group]) => command
                .args(["-X", "auto.offset.reset=earliest"])
                .args(["-u", "-f", "%p %o %s\n", "-G", group, topic]),
            _ => panic!("kcat has no command {action}"),
        };
        command
    }

    fn seedlog(&self, action: &str, arguments: &[&str]) -> Command {
        let ("consume", [topic, group]) = (action, arguments) else {
            panic!("seedlog runs only as a group member");
        };
        let mut command = Command::new(paths::binary());
        command
            .args(["consume", "-b", &self.bootstrap, "-t", topic, "-g", group])
            .args(["--from-beginning", "--print-partition", "--print-offset"]);
        command
    }

    fn program(&self, name: &str) -> Command {
        let sources = paths::workspace().join("node/tests/clients");
        let python = |file: &str| {
            (
                self.tools.join("python/bin/python"),
                sources.join("python").join(file),
            )
        };
        let (program, argument) = match name {
            "java" => return self.java(&["Application"]),
            "java-share" => return self.java(&["ShareWorker"]),
            "java-rejects" => return self.java(&["ShareRejects"]),
            "java-jobs" => return self.java(&["ShareJobs"]),
            "streams" => return self.java(&["WordCount"]),
            "java-848" => return self.java(&["-Dgroup.protocol=consumer", "Application"]),
            "confluent-kafka" | "confluent-kafka-848" => python("confluent_application.py"),
            "table" => python("table.py"),
            "kafka-python" => python("kafka_python_application.py"),
            "aiokafka" => python("aiokafka_application.py"),
            "kafkajs" => ("node".into(), sources.join("js/application.js")),
            "franz-go" | "sarama" | "kafka-go" => (self.tools.join("go-application"), name.into()),
            _ => panic!("unknown application {name}"),
        };
        let mut command = Command::new(program);
        command
            .arg(argument)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("NODE_PATH", self.tools.join("js/node_modules"));
        if name.ends_with("-848") {
            command.env("GROUP_PROTOCOL", "consumer");
        }
        command
    }

    fn java(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("java");
        command.args(["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        command
            .args(&self.java_options)
            .args(["-cp", &format!("{0}/java:{0}/jars/*", self.tools.display())])
            .args(arguments);
        command
    }

    /// The value of `bootstrap.servers`.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Starts any command, with its output in the log directory.
    pub fn spawn(&self, name: &str, mut command: Command) -> Running {
        if let Some(file) = &self.config {
            command.env("CLIENT_CONFIG", file).env("KCAT_CONFIG", file);
        }
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let [stdout, stderr] =
            ["out", "err"].map(|kind| self.logs.join(format!("{name}-{number}.{kind}")));
        let create = |path| File::create(path).expect("a file under target/ can be created");
        command
            .stdin(Stdio::piped())
            .stdout(create(&stdout))
            .stderr(create(&stderr));
        let child = command
            .spawn()
            .unwrap_or_else(|e| panic!("{command:?} does not start: {e}"));
        Running {
            child,
            stdout,
            stderr,
        }
    }
}

/// A record that a consumer received, or whose acknowledgement a producer received.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delivery {
    pub partition: i32,
    pub offset: i64,
    pub value: String,
}

impl Delivery {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self {
            partition: words
                .next()?
                .trim_start_matches("Partition:")
                .parse()
                .ok()?,
            offset: words.next()?.trim_start_matches("Offset:").parse().ok()?,
            value: words.next()?.to_owned(),
        })
    }
}

/// A client process, killed when dropped.
#[derive(Debug)]
pub struct Running {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Running {
    /// Takes standard input; dropping it ends the input.
    pub fn input(&mut self) -> ChildStdin {
        self.child
            .stdin
            .take()
            .expect("standard input is taken once")
    }

    /// Writes the whole input and waits for a successful exit.
    pub fn feed(mut self, lines: &[String]) {
        let written = writeln!(self.input(), "{}", lines.join("\n"));
        self.finish();
        written.expect("the client reads its input");
    }

    /// Standard output so far. Panics if the process has failed.
    pub fn output(&mut self) -> String {
        self.status();
        self.output_so_far()
    }

    /// Like [`Self::output`], for a process that may have been killed.
    pub fn output_so_far(&self) -> String {
        fs::read_to_string(&self.stdout).expect("the output is text")
    }

    /// Standard error so far.
    pub fn errors(&self) -> String {
        fs::read_to_string(&self.stderr).expect("the output is text")
    }

    /// The records printed so far.
    pub fn deliveries(&mut self) -> Vec<Delivery> {
        self.status();
        self.deliveries_so_far()
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Like [`Self::deliveries`], for a process that may have failed or printed bytes that are not text.
    pub fn deliveries_so_far(&self) -> Vec<Delivery> {
        String::from_utf8_lossy(&fs::read(&self.stdout).expect("the output exists"))
            .split_inclusive('\n')
            .filter_map(|line| Delivery::parse(line.strip_suffix('\n')?))
            .collect()
    }

    /// Waits for a successful exit and returns standard output.
    pub fn finish(&mut self) -> String {
        let what = format!("an exit; see {}", self.stderr.display());
        wait_until(&what, || self.status().is_some());
        self.output()
    }

    /// Waits for an unsuccessful exit.
    pub fn expect_failure(&mut self) {
        wait_until("a failure", || {
            let status = self.child.try_wait().expect("a child can be waited for");
            status
                .inspect(|status| assert!(!status.success(), "see {}", self.stdout.display()))
                .is_some()
        });
    }

    /// Sends SIGTERM, on which a consumer commits and leaves its group, and waits for the exit.
    pub fn stop(&mut self) {
        assert!(
            self.status().is_none(),
            "exited early; see {}",
            self.stderr.display()
        );
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("the client runs");
        self.finish();
    }

    /// Sends SIGKILL and waits for the exit. The output stays readable.
    pub fn kill(&mut self) {
        self.child.kill().expect("the client runs");
        self.child.wait().expect("a child can be waited for");
    }

    fn status(&mut self) -> Option<ExitStatus> {
        /// The console consumer's status after a clean shutdown.
        const JVM_AFTER_SIGTERM: i32 = 143;
        let status = self.child.try_wait().expect("a child can be waited for")?;
        assert!(
            matches!(status.code(), Some(0 | JVM_AFTER_SIGTERM)),
            "{status}; {}:\n{}",
            self.stderr.display(),
            self.errors()
        );
        Some(status)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _already_gone = self.child.kill();
        let _already_gone = self.child.wait();
    }
}

/// Polls a condition for up to two minutes.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(100));
    }
}
