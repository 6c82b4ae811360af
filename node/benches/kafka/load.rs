//! One round of a workload, by default with the franz-go load generator, `node/tests/clients/go/load`.

use std::{
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    sync::LazyLock,
    time::{Duration, Instant},
};

use seedlog_test_support::tools;
use serde_json::Value;

use crate::{
    cluster::Cluster,
    raw,
    sample::{Meter, Sample},
    workloads::{Flush, Load, Workload},
};

pub(crate) static GENERATOR: LazyLock<PathBuf> =
    LazyLock::new(|| tools::install("client-tools", "clients").join("go-load"));

pub(crate) fn measure(
    cluster: &Cluster,
    workload: &Workload,
    flush: Flush,
    seconds: usize,
) -> Sample {
    cluster.with_topic(workload.partitions, flush, |topic| {
        let time = Duration::from_secs(seconds as u64);
        match workload.load {
            Load::FranzGo => run(cluster, workload, topic, seconds, || ()),
            Load::Produce { batch_kib } => raw::produce(cluster, workload, topic, batch_kib, time),
            Load::Lookups => raw::look_up(cluster, workload, topic, time),
            Load::Backlog { .. } => unreachable!("a backlog has rounds of its own"),
        }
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
            .arg(cluster.certificates.pem("ca"));
    } else {
        command.arg(format!("-brokers={}", cluster.address));
    }
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("ready"));
    let meter = Meter::start(cluster);
    meanwhile();
    let line = lines.next();

    // As with the raw load, a broker must not gain by leaving its data in the page cache.
    let begin = Instant::now();
    if workload.saturates_writes() {
        rustix::fs::sync();
    }
    let sync_seconds = begin.elapsed().as_secs_f64();

    let sample = meter.stop();
    assert!(child.wait().unwrap().success());
    let result: Value = serde_json::from_str(&line.unwrap()).unwrap();
    Sample {
        bytes: result["bytes"].as_f64().unwrap(),
        seconds: result["seconds"].as_f64().unwrap() + sync_seconds,
        millis: result["millis"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_f64)
            .collect(),
        requests: result["requests"].as_f64().unwrap(),
        ..sample
    }
}
