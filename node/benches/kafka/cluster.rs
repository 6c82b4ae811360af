//! The brokers of one product, started from the same settings.

use std::{
    cell::Cell,
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site, free_ports},
    load::Topic,
    raw::Connection,
    security::Certificates,
    tools,
};

use crate::workloads::{Flush, Workload};

/// The options of Kafka's own start script, and one that keeps the compilers' CPU time visible.
const JVM: [&str; 7] = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:MaxInlineLevel=15",
    "-XX:-UseDynamicNumberOfCompilerThreads",
];

pub(crate) const TICKS_PER_SECOND: f64 = 100.0;

pub(crate) enum Product {
    Seedlog,
    Kafka,
    /// An earlier `seedlog` binary.
    Baseline(PathBuf),
}

impl Product {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Seedlog => "Seedlog",
            Self::Kafka => "Kafka",
            Self::Baseline(_) => "Baseline",
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) name: &'static str,
    pub(crate) is_kafka: bool,
    pub(crate) address: SocketAddr,
    pub(crate) tls_address: SocketAddr,
    pub(crate) certificates: Certificates,
    processes: Vec<Process>,
    dir: PathBuf,
    topics: Cell<usize>,
}

impl Cluster {
    pub(crate) fn start(product: &Product, brokers: i16, root: &Path, more: &str) -> Self {
        Self::start_with(product, brokers, root, more, &[])
    }

    pub(crate) fn start_with(
        product: &Product,
        brokers: i16,
        root: &Path,
        more: &str,
        environment: &[(&'static str, PathBuf)],
    ) -> Self {
        let dir = root.join(product.name().to_lowercase());
        let certificates = Certificates::generate();
        let ports: [SocketAddr; 9] = free_ports();
        let nodes = || (1..=brokers).zip(ports.as_chunks::<3>().0);
        let voters: Vec<String> = nodes()
            .map(|(id, ports)| format!("{id}@{}", ports[2]))
            .collect();
        let processes = nodes().map(|(id, [plain, tls, controller])| {
            let settings = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters={}\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\n\
                 listeners=PLAINTEXT://{plain},SSL://{tls},CONTROLLER://{controller}\nssl.keystore.type=PEM\nssl.keystore.location={}\n\
                 transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\ntransaction.state.log.num.partitions=1\n\
                 offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\nshare.coordinator.state.topic.num.partitions=1\n\
                 share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n\
                 log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=100\n{more}",
                voters.join(","),
                certificates.pem("node")
            );
            let mut site = Site::with(&dir.join(id.to_string()), *plain, &settings);
            site.set_environment(environment);
            match product {
                Product::Seedlog => site.launch(),
                Product::Baseline(binary) => {
                    site.install(binary);
                    site.launch()
                }
                Product::Kafka => site.launch_kafka_with(&tools::install("kafka-jars", "kafka-4.4.0"), &JVM),
            }
        });
        let processes: Vec<Process> = processes.collect();
        wait_until("all brokers", || {
            let seen = Connection::open(ports[0]).and_then(|mut connection| connection.brokers());
            seen.is_ok_and(|seen| seen == processes.len())
        });
        Self {
            name: product.name(),
            is_kafka: matches!(product, Product::Kafka),
            address: ports[0],
            tls_address: ports[1],
            certificates,
            processes,
            dir,
            topics: Cell::new(0),
        }
    }

    /// Runs `work` on a new topic, which is then deleted so that its writeback does not slow the next measurement.
    pub(crate) fn with_topic<T>(
        &self,
        partitions: i32,
        flush: Flush,
        work: impl FnOnce(&str) -> T,
    ) -> T {
        let topic = self.create_topic(partitions, flush, &[]);
        let result = work(&topic);
        self.delete_topic(&topic);
        rustix::fs::sync();
        result
    }

    pub(crate) fn create_topic(
        &self,
        partitions: i32,
        flush: Flush,
        configs: &[(&str, &str)],
    ) -> String {
        let topic = format!("bench{}", self.topics.replace(self.topics.get() + 1));
        let mut admin = Connection::to(self.address);
        // Set on the brokers, to cover the transaction log too.
        let interval = if flush == Flush::Always { 1 } else { i64::MAX };
        admin.configure_brokers("log.flush.interval.messages", &interval.to_string());
        let replicas = self.processes.len().try_into().unwrap();
        assert_eq!(
            admin
                .create_replicated(&topic, (partitions, replicas), configs)
                .unwrap(),
            0
        );
        topic
    }

    /// Deletes a topic and waits until its space is free.
    pub(crate) fn delete_topic(&self, topic: &str) {
        assert_eq!(Connection::to(self.address).delete_topic(topic).unwrap(), 0);
        let prefix = format!("{topic}-");
        for (id, process) in (1..).zip(&self.processes) {
            wait_until("the removal of the topic", || {
                let entries = fs::read_dir(self.log_dir(id)).unwrap();
                let mut names = entries.map(|entry| entry.unwrap().file_name());
                !names.any(|name| name.to_string_lossy().starts_with(&prefix))
            });
            wait_until("the release of deleted files", || {
                self.is_kafka || !holds_large_deleted_file(process.pid())
            });
        }
    }

    /// Prepares the raw load for one of this cluster's topics.
    pub(crate) fn locate<'a>(&'a self, topic: &'a str, workload: &Workload) -> Topic<'a> {
        let (address, certificates) = if workload.uses_tls {
            (self.tls_address, Some(&self.certificates))
        } else {
            (self.address, None)
        };
        Topic::locate(address, certificates, topic, workload.partitions)
    }

    pub(crate) fn log_dir(&self, id: i16) -> PathBuf {
        self.dir.join(format!("{id}/data"))
    }

    /// User and system time of all brokers.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        (self.stat(14) + self.stat(15)) / TICKS_PER_SECOND
    }

    /// The part of that time that the JVM's compilers took.
    pub(crate) fn compiler_seconds(&self) -> f64 {
        let ticks = self.sum_threads("stat", |text| {
            let times = text
                .split_once(" CompilerThre) ")?
                .1
                .split(' ')
                .skip(11)
                .take(2);
            times.map(|it| it.parse::<f64>().ok()).sum()
        });
        ticks / TICKS_PER_SECOND
    }

    /// The CPU time of each living thread, to the nanosecond.
    pub(crate) fn thread_seconds(&self) -> BTreeMap<PathBuf, f64> {
        let times = self.threads().filter_map(|thread| {
            let text = fs::read_to_string(thread.join("schedstat")).ok()?;
            let nanos: f64 = text.split(' ').next()?.parse().ok()?;
            Some((thread, nanos / 1e9))
        });
        times.collect()
    }

    /// How often a thread has slept, for the disk too.
    pub(crate) fn wake_ups(&self) -> f64 {
        self.sum_threads("status", |text| {
            value_of(text, "\nvoluntary_ctxt_switches:")?.parse().ok()
        })
    }

    pub(crate) fn read_bytes(&self) -> f64 {
        self.sum("io", |text| value_of(text, "\nread_bytes:"))
    }

    pub(crate) fn write_bytes(&self) -> f64 {
        self.sum("io", |text| value_of(text, "\nwrite_bytes:"))
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Process::pid).collect()
    }

    fn sum_threads(&self, file: &str, find: impl Fn(&str) -> Option<f64>) -> f64 {
        self.threads()
            .filter_map(|thread| find(&fs::read_to_string(thread.join(file)).ok()?))
            .sum()
    }

    fn threads(&self) -> impl Iterator<Item = PathBuf> {
        let pids = self.pids().into_iter();
        let threads = pids.flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).unwrap());
        threads.filter_map(|entry| Some(entry.ok()?.path()))
    }

    pub(crate) fn rss_mib(&self) -> f64 {
        self.sum("status", |text| value_of(text, "VmRSS:")) / 1024.0
    }

    /// Sums a field of `/proc/PID/stat`, numbered as in proc(5).
    fn stat(&self, field: usize) -> f64 {
        self.sum("stat", |text| text.split(' ').nth(field - 1))
    }

    fn sum(&self, file: &str, find: impl Fn(&str) -> Option<&str>) -> f64 {
        let texts = self
            .processes
            .iter()
            .map(|process| fs::read_to_string(format!("/proc/{}/{file}", process.pid())).unwrap());
        texts
            .map(|text| find(&text).unwrap().parse::<f64>().unwrap())
            .sum()
    }
}

fn value_of<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split_once(name)?.1.split_whitespace().next()
}

/// Seedlog keeps a large file open after unlinking it, and shrinks it in steps.
fn holds_large_deleted_file(pid: u32) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).unwrap();
    descriptors
        .filter_map(|entry| fs::metadata(entry.ok()?.path()).ok())
        .any(|file| file.nlink() == 0 && file.len() > 1 << 20)
}
