//! The brokers of one product, started from the same settings.

use std::{
    cell::Cell,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site, free_ports},
    raw::Connection,
    tools,
};

use crate::workloads::Flush;

/// The options of Kafka's own start script.
const JVM: [&str; 6] = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:MaxInlineLevel=15",
];

pub(crate) enum Product {
    Seedlog,
    Kafka,
    /// An earlier `seedlog` binary.
    Baseline(PathBuf),
}

pub(crate) struct Cluster {
    pub(crate) address: SocketAddr,
    pub(crate) tls_address: SocketAddr,
    /// A self-signed certificate and its key.
    pub(crate) pem: PathBuf,
    processes: Vec<Process>,
    dir: PathBuf,
    topics: Cell<usize>,
}

impl Cluster {
    pub(crate) fn start(product: &Product, brokers: i16, root: &Path) -> Self {
        let dir = root.join(match product {
            Product::Seedlog => "seedlog",
            Product::Kafka => "kafka",
            Product::Baseline(_) => "baseline",
        });
        let pem = self_signed(&dir);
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
                 log.segment.delete.delay.ms=100\nlog.initial.task.delay.ms=100\n",
                voters.join(","),
                pem.display()
            );
            let mut site = Site::with(&dir.join(id.to_string()), *plain, &settings);
            match product {
                Product::Seedlog => site.launch(),
                Product::Baseline(binary) => {
                    site.install(binary);
                    site.launch()
                }
                Product::Kafka => site.launch_kafka_with(&tools::install("kafka-jars", "kafka-4.3.1"), &JVM),
            }
        });
        let processes: Vec<Process> = processes.collect();
        wait_until("all brokers", || {
            let seen = Connection::open(ports[0]).and_then(|mut connection| connection.brokers());
            seen.is_ok_and(|seen| seen == processes.len())
        });
        Self {
            address: ports[0],
            tls_address: ports[1],
            pem,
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
        let topic = format!("bench{}", self.topics.replace(self.topics.get() + 1));
        let mut admin = Connection::to(self.address);
        // Set on the brokers, to cover the transaction log too.
        let interval = if flush == Flush::Always { 1 } else { i64::MAX };
        admin.configure_brokers("log.flush.interval.messages", &interval.to_string());
        let replicas = self.processes.len().try_into().unwrap();
        assert_eq!(
            admin
                .create_replicated(&topic, (partitions, replicas), &[])
                .unwrap(),
            0
        );
        let result = work(&topic);
        assert_eq!(admin.delete_topic(&topic).unwrap(), 0);
        for id in 1..=replicas {
            wait_until("the removal of the topic", || {
                let mut entries = fs::read_dir(self.dir.join(format!("{id}/data"))).unwrap();
                !entries.any(|entry| {
                    entry
                        .unwrap()
                        .file_name()
                        .to_string_lossy()
                        .starts_with(&topic)
                })
            });
        }
        rustix::fs::sync();
        result
    }

    /// User and system time of all brokers.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        const TICKS_PER_SECOND: f64 = 100.0;
        (self.stat(14) + self.stat(15)) / TICKS_PER_SECOND
    }

    pub(crate) fn rss_mib(&self) -> f64 {
        self.sum("status", |text| {
            text.split_once("VmRSS:")?.1.split_whitespace().next()
        }) / 1024.0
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

fn self_signed(dir: &Path) -> PathBuf {
    let arguments = "req -x509 -newkey rsa:2048 -nodes -keyout - -subj /CN=bench -addext subjectAltName=IP:127.0.0.1";
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .output()
        .expect("openssl is installed");
    assert!(output.status.success(), "{output:?}");
    fs::create_dir_all(dir).unwrap();
    let pem = dir.join("broker.pem");
    fs::write(&pem, output.stdout).unwrap();
    pem
}
