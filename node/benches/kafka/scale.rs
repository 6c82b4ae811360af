//! First writes, recovery and shutdown of one broker with many partitions.

use std::{fs, path::Path, process::Command, time::Instant};

use seedlog_test_support::{
    broker::{Process, Site},
    raw::Connection,
};

use crate::load::GENERATOR;

const TOPIC: &str = "scale";

pub(crate) fn run(dir: &Path) {
    println!(
        "\n| Partitions | First write | Read after `kill -9` | Clean shutdown | Read after that | Longest turn | Peak RSS |\n|{}",
        " ---: |".repeat(7)
    );
    // One request can create 10,000 metadata records, and the topic is one of them.
    for partitions in [1_000, 9_999] {
        let dir = dir.join("scale");
        measure(&dir, partitions);
        fs::remove_dir_all(dir).unwrap();
        rustix::fs::sync();
    }
}

fn measure(dir: &Path, partitions: i32) {
    let site = Site::standalone(dir, "");
    let mut peak_kib = 0;
    let mut load = |broker: Process, mode: &str| {
        let flags = format!(
            "-brokers={} -topic={TOPIC} -partitions={partitions} -mode={mode}",
            broker.address()
        );
        let output = Command::new(&*GENERATOR)
            .args(flags.split(' '))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let status = format!("/proc/{}/status", broker.pid());
        peak_kib = largest(status.as_ref(), "VmHWM:").unwrap().max(peak_kib);
        broker
    };
    let broker = site.start();
    let created = Connection::to(broker.address()).create_topic(TOPIC, partitions, &[]);
    assert_eq!(created.unwrap(), 0);
    let (broker, write) = timed(|| load(broker, "write"));
    broker.kill();
    let (broker, recovery) = timed(|| load(site.start(), "read"));
    // Gives every log something to write at shutdown.
    let broker = load(broker, "write");
    let (status, shutdown) = timed(|| broker.stop());
    assert!(status.success() && dir.join("data/.kafka_cleanshutdown").exists());
    let (broker, reopening) = timed(|| load(site.start(), "read"));
    broker.kill();
    // The broker logs only turns of 50 ms and more.
    let turn = largest(&site.log(), "took_us=").map_or_else(
        || "under 50".to_owned(),
        |micros| (micros / 1000).to_string(),
    );
    println!(
        "| {partitions} | {write:.1} s | {recovery:.1} s | {shutdown:.1} s | {reopening:.1} s | {turn} ms | {} MiB |",
        peak_kib / 1024
    );
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let start = Instant::now();
    (work(), start.elapsed().as_secs_f64())
}

/// Returns the largest number that follows `label` in a file.
fn largest(file: &Path, label: &str) -> Option<u64> {
    let text = fs::read_to_string(file).unwrap();
    let numbers = text
        .split(label)
        .skip(1)
        .filter_map(|rest| rest.split_whitespace().next());
    numbers.map(|number| number.parse().unwrap()).max()
}
