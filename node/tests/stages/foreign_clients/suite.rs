//! The fixture of all checks: the broker, its proxy, the clients and the result counts.

use std::{
    net::SocketAddr,
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::application::Applications;
pub(crate) use seedlog_test_support::data::now_ms;

use crate::{
    broker::{Process, Site},
    client::Client,
    kcat::Kcat,
    program::Program,
    proxy::Proxy,
    raw::Connection,
};

pub(crate) struct Suite {
    pub(crate) clients: Vec<Box<dyn Client>>,
    pub(crate) applications: Applications,
    pub(crate) proxy: Proxy,
    site: Site,
    kafka: Option<PathBuf>,
    process: Option<Process>,
    passed: u32,
    failed: Vec<String>,
}

impl Suite {
    /// Starts the broker behind a proxy, Apache Kafka when a distribution is given, and all clients in front of it.
    pub(crate) fn start(work: &Path, tools: &Path, kafka: Option<PathBuf>) -> Self {
        let proxy = Proxy::listen().expect("a free port");
        let site = Site::new(&work.join("broker"), Some(proxy.address()), OFTEN);
        proxy.forward_to(site.address());
        let bootstrap = proxy.address().to_string();
        let mut clients: Vec<Box<dyn Client>> = vec![Box::new(Kcat::new(&bootstrap))];
        for program in Program::all(tools, &bootstrap, work) {
            clients.push(Box::new(program));
        }
        let mut suite = Self {
            clients,
            applications: Applications::new(tools, &[proxy.address()], &work.join("applications")),
            proxy,
            site,
            kafka,
            process: None,
            passed: 0,
            failed: Vec::new(),
        };
        suite.process = Some(suite.run_broker());
        suite
    }

    fn run_broker(&self) -> Process {
        match &self.kafka {
            None => self.site.start(),
            Some(distribution) => self.site.start_kafka(distribution),
        }
    }

    pub(crate) fn restart_after_kill(&mut self) {
        self.process.take().expect("the broker runs").kill();
        self.process = Some(self.run_broker());
    }

    /// Returns a connection that bypasses the proxy.
    pub(crate) fn raw(&self) -> Connection {
        Connection::open(self.address()).expect("the broker accepts connections")
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.site.address()
    }

    /// Creates a topic over a raw connection.
    pub(crate) fn topic(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let error = self
            .raw()
            .create_topic(topic, partitions, configs)
            .expect("the broker responds");
        assert_eq!(error, 0, "creating {topic}");
        self.await_leaders(topic, partitions);
    }

    /// Kafka may not lead a partition yet right after CreateTopics or a start; Seedlog must.
    pub(crate) fn await_leaders(&self, topic: &str, partitions: i32) {
        let led = |partition| {
            self.raw()
                .offset_at(topic, partition, -1)
                .is_ok_and(|(error, ..)| error == 0)
        };
        while self.is_kafka() && !(0..partitions).all(led) {
            thread::sleep(Duration::from_millis(20));
        }
    }

    pub(crate) fn is_kafka(&self) -> bool {
        self.kafka.is_some()
    }

    /// Runs a check, which returns a summary or a failure message.
    pub(crate) fn check(
        &mut self,
        name: &str,
        check: impl FnOnce(&mut Self) -> Result<String, String>,
    ) {
        let from = Instant::now();
        let result = panic::catch_unwind(AssertUnwindSafe(|| check(self)));
        let result = result.unwrap_or_else(|_| Err("see the panic above".to_owned()));
        self.report(name, result, from.elapsed());
    }

    /// Prints and counts the result of a check.
    pub(crate) fn report(
        &mut self,
        name: &str,
        message: Result<String, String>,
        elapsed: Duration,
    ) {
        let seconds = elapsed.as_secs_f32();
        match message {
            Ok(message) => {
                self.passed += 1;
                println!("ok    {name:<44} {message} ({seconds:.1}s)");
            }
            Err(message) => {
                println!("WRONG {name:<44} {message}");
                self.failed.push(name.to_owned());
            }
        }
        if !self.process.as_mut().is_some_and(Process::alive) {
            println!(
                "WRONG the broker ended during {name}; see {}",
                self.site.log().display()
            );
            self.failed.push(format!("{name}: the broker ended"));
            self.process = Some(self.run_broker());
        }
    }

    /// Prints the totals; returns whether all checks passed.
    pub(crate) fn finish(&self) -> bool {
        for name in &self.failed {
            println!("failed: {name}");
        }
        println!("{} passed, {} failed", self.passed, self.failed.len());
        self.failed.is_empty() && self.passed > 0
    }
}

/// Checks retention twice a second from startup.
const OFTEN: &str = "log.retention.check.interval.ms=500\nlog.initial.task.delay.ms=500\n";
