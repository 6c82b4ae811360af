//! One run of the load generator, `node/tests/clients/go/load`.

use std::{
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    sync::LazyLock,
};

use seedlog_test_support::tools;
use serde_json::Value;

use crate::{
    cluster::Cluster,
    workloads::{Flush, Workload},
};

pub(crate) static GENERATOR: LazyLock<PathBuf> =
    LazyLock::new(|| tools::install("client-tools", "clients").join("go-load"));

pub(crate) struct Sample {
    /// Of record values, before compression.
    pub(crate) bytes: f64,
    pub(crate) seconds: f64,
    pub(crate) rss_mib: f64,
    pub(crate) requests: f64,
    /// The share of the CPU time that the JVM spent compiling.
    pub(crate) compiler_share: f64,
    /// The MB/s of the disk alone in the same round, divided among the brokers that share it.
    pub(crate) disk_rate: Option<f64>,
    cpu_seconds: f64,
    /// Latencies in ascending order.
    millis: Vec<f64>,
}

impl Sample {
    /// CPU seconds per byte, or per timed operation.
    pub(crate) fn cpu_per_unit(&self) -> f64 {
        self.cpu_seconds / self.bytes.max(self.millis.len() as f64)
    }

    pub(crate) fn max_millis(&self) -> f64 {
        self.millis[self.millis.len() - 1]
    }

    pub(crate) fn quantile(&self, share: f64) -> f64 {
        self.millis[(self.millis.len() as f64 * share) as usize]
    }
}

pub(crate) fn measure(
    cluster: &Cluster,
    workload: &Workload,
    flush: Flush,
    seconds: usize,
) -> Sample {
    cluster.with_topic(workload.partitions, flush, |topic| {
        run(cluster, workload, topic, seconds, || ())
    })
}

/// Loads an existing topic, and calls `meanwhile` when the measurement begins.
pub(crate) fn run(
    cluster: &Cluster,
    workload: &Workload,
    topic: &str,
    seconds: usize,
    meanwhile: impl FnOnce(),
) -> Sample {
    let mut command = Command::new(&*GENERATOR);
    command.args(workload.flags).args(["-topic", topic]);
    command.args([
        format!("-partitions={}", workload.partitions),
        format!("-duration={seconds}s"),
    ]);
    if workload.uses_tls {
        command
            .arg(format!("-brokers={}", cluster.tls_address))
            .arg("-ca")
            .arg(&cluster.pem);
    } else {
        command.arg(format!("-brokers={}", cluster.address));
    }
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("ready"));
    let cpu_before = cluster.cpu_seconds();
    let compiler_before = cluster.compiler_seconds();
    meanwhile();
    let line = lines.next();
    let (cpu_seconds, rss_mib) = (cluster.cpu_seconds() - cpu_before, cluster.rss_mib());
    let compiler_share = (cluster.compiler_seconds() - compiler_before) / cpu_seconds;
    assert!(child.wait().unwrap().success());
    let result: Value = serde_json::from_str(&line.unwrap()).unwrap();
    Sample {
        bytes: result["bytes"].as_f64().unwrap(),
        seconds: result["seconds"].as_f64().unwrap(),
        millis: result["millis"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_f64)
            .collect(),
        requests: result["requests"].as_f64().unwrap(),
        compiler_share,
        rss_mib,
        disk_rate: None,
        cpu_seconds,
    }
}
