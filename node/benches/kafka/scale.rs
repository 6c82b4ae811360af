//! First writes, recovery and shutdown of one broker with many partitions.

use std::{fs, path::Path, process::Command, sync::LazyLock, time::Instant};

use seedlog_test_support::{
    broker::{Process, Site},
    raw::Connection,
};

use crate::{cluster::Product, load::GENERATOR, round_count, rounds};

const TOPIC: &str = "scale";
/// One request can create 10,000 metadata records, and the topic is one of them.
const PARTITIONS: [i32; 2] = [1_000, 9_999];
const COLUMNS: [&str; 6] = [
    "First write, s",
    "Read after `kill -9`, s",
    "Longest turn, ms (0: under 50)",
    "Clean shutdown, s",
    "Read after that, s",
    "Peak RSS, MiB",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Full,
    /// Only the largest partition count, and no clean shutdown.
    Restart,
}

pub(crate) fn run(products: &[&Product], dir: &Path, scope: Scope) {
    // Installing the load generator must not count as part of the first write.
    LazyLock::force(&GENERATOR);
    let (counts, columns) = match scope {
        Scope::Full => (&PARTITIONS[..], &COLUMNS[..]),
        Scope::Restart => (&PARTITIONS[1..], &COLUMNS[..3]),
    };
    let names: Vec<&str> = products.iter().map(|product| product.name()).collect();
    let dir = dir.join("scale");
    for &partitions in counts {
        let title = format!("{partitions} partitions");
        rounds::compare(&title, round_count(), &names, columns, |side| {
            let sample = measure(products[side], &dir, partitions, scope);
            fs::remove_dir_all(&dir).unwrap();
            rustix::fs::sync();
            sample
        });
    }
}

fn measure(product: &Product, dir: &Path, partitions: i32, scope: Scope) -> Vec<f64> {
    let mut site = Site::standalone(dir, "");
    if let Product::Baseline(binary) = product {
        site.install(binary);
    }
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
    // The broker logs only turns of 50 ms and more.
    let turn = || largest(&site.log(), "took_us=").unwrap_or(0) as f64 / 1e3;
    if scope == Scope::Restart {
        broker.kill();
        return vec![write, recovery, turn()];
    }
    // Gives every log something to write at shutdown.
    let broker = load(broker, "write");
    let (status, shutdown) = timed(|| broker.stop());
    assert!(status.success() && dir.join("data/.kafka_cleanshutdown").exists());
    let (broker, reopening) = timed(|| load(site.start(), "read"));
    broker.kill();
    vec![
        write,
        recovery,
        turn(),
        shutdown,
        reopening,
        peak_kib as f64 / 1024.0,
    ]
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
