//! Seedlog against Apache Kafka, with the same client and interleaved rounds.
//!
//! ```text
//! cargo bench -p seedlog --bench kafka [-- WORD...]
//! ```
//!
//! Each word selects the workloads whose name contains it. `SEEDLOG_BENCH_ROUNDS` (default 4) and `SEEDLOG_BENCH_SECONDS` (default 10)
//! set the effort. `SEEDLOG_BENCH_BASELINE` names an earlier `seedlog` binary to measure as well. It prints a Markdown table.
//!
//! The workloads whose names start with `raw` use a load that costs almost nothing, even unoptimised. This measures another binary:
//!
//! ```text
//! SEEDLOG_BIN=PATH cargo test --bench kafka -- 'raw backlog'
//! ```
//!
//! `deletion`, `compaction`, `cleaner lag`, `scale` and `log size` have their own tables. `restart` is the `kill -9` part of `scale`.
//! `counts` needs root, and runs only if it is named.

#![expect(clippy::unwrap_used, reason = "a benchmark stops at the first error")]

mod background;
mod backlog;
mod cluster;
mod counts;
mod disk;
mod load;
mod log_size;
mod raw;
mod report;
mod rounds;
mod sample;
mod scale;
mod workloads;

use std::{env, fs, path::Path, time::Duration};

use seedlog_test_support::paths;

use crate::{
    cluster::{Cluster, Product},
    report::Report,
    sample::Sample,
    scale::Scope,
    workloads::{DISK_SHARE, Flush, Load, Policy, WORKLOADS, Workload},
};

const WARM_UP_ROUNDS_MAX: usize = 12;
/// For each broker.
const WARM_UP_SECONDS: usize = 6;
const COMPILER_SHARE_MAX: f64 = 0.05;
/// The position of Kafka among the products; the others are Seedlog.
const KAFKA: usize = 1;

fn main() {
    let words: Vec<String> = env::args()
        .skip(1)
        .filter(|word| word != "--bench")
        .collect();
    let is_selected = |name: &str| words.is_empty() || words.iter().any(|word| name.contains(word));
    let dir = paths::target().join("kafka-bench");
    fs::create_dir_all(&dir).unwrap();
    let selected: Vec<&Workload> = WORKLOADS
        .iter()
        .filter(|workload| is_selected(workload.name))
        .collect();
    let baseline = env::var_os("SEEDLOG_BENCH_BASELINE").map(|path| Product::Baseline(path.into()));
    let products: Vec<Product> = [Product::Seedlog, Product::Kafka]
        .into_iter()
        .chain(baseline)
        .collect();
    let report = Report::start(products.len() > 2);
    let mut disk_rates = Vec::new();
    for workloads in selected.chunk_by(|a, b| a.brokers == b.brokers) {
        let start = |product| Cluster::start(product, workloads[0].brokers, &dir, "");
        let clusters: Vec<Cluster> = products.iter().map(start).collect();
        for workload in workloads {
            if let Load::Backlog { batch_kib } = workload.load {
                backlog::compare(&clusters, workload, batch_kib, &report);
            } else {
                disk_rates.extend(compare(&clusters, workload, &dir, &report));
            }
        }
    }
    if !disk_rates.is_empty() {
        let rates = rounds::summary(disk_rates.into_iter());
        println!("\nThe disk alone: {rates} MB/s");
    }
    run_scenarios(&products, &dir, is_selected);
    if words.iter().any(|word| word == "counts") {
        let seedlogs: Vec<&Product> = products
            .iter()
            .filter(|it| !matches!(it, Product::Kafka))
            .collect();
        counts::run(&seedlogs, &dir);
    }
}

fn run_scenarios(products: &[Product], dir: &Path, is_selected: impl Fn(&str) -> bool) {
    let all: Vec<&Product> = products.iter().collect();
    let mut seedlogs = all.clone();
    seedlogs.remove(KAFKA);
    if is_selected("deletion") {
        background::deletion(&seedlogs, dir);
    }
    if is_selected("compaction") {
        background::compaction(&all, dir);
    }
    if is_selected("cleaner lag") {
        background::cleaner_lag(&seedlogs, dir);
    }
    if is_selected("scale") {
        scale::run(&seedlogs, dir, Scope::Full);
    } else if is_selected("restart") {
        scale::run(&seedlogs, dir, Scope::Restart);
    }
    if is_selected("log size") {
        log_size::run(&Cluster::start(&Product::Seedlog, 1, dir, ""));
    }
}

fn round_count() -> usize {
    setting("SEEDLOG_BENCH_ROUNDS", 4)
}

fn setting(name: &str, default: usize) -> usize {
    env::var(name).map_or(default, |value| value.parse().expect(name))
}

fn seconds() -> usize {
    setting("SEEDLOG_BENCH_SECONDS", 10)
}

/// Loads Kafka until its JVM has nearly stopped compiling. CPU time alone is too noisy to show that.
fn warm_up(workload: &Workload, rounds_max: usize, mut measure: impl FnMut() -> Sample) {
    for round in 1..=rounds_max {
        let sample = measure();
        let (cost, share) = (sample.cpu_per_unit() * 1e9, sample.compiler_share);
        eprintln!(
            "{}, warm-up {round}: {cost:.2} CPU ns per unit, {share:.2} of it compiling",
            workload.name
        );
        if share < COMPILER_SHARE_MAX {
            return;
        }
    }
    eprintln!(
        "{}: Kafka is still compiling; see the JIT column",
        workload.name
    );
}

/// Returns the MB/s of the disk alone in each round, if the workload is compared with that.
fn compare(clusters: &[Cluster], workload: &Workload, dir: &Path, report: &Report) -> Vec<f64> {
    let subjects_of = |policy: &Policy| -> Vec<(usize, Flush)> {
        let flush = |side| policy.flush[usize::from(side == KAFKA)];
        (0..clusters.len())
            .map(|side| (side, flush(side)))
            .collect()
    };
    let mut subjects: Vec<(usize, Flush)> =
        workload.policies.iter().flat_map(subjects_of).collect();
    subjects.sort_unstable();
    subjects.dedup();
    for (_, flush) in subjects.iter().filter(|(side, _)| *side == KAFKA) {
        let workload = &Workload {
            flags: workload.warm_up_flags.unwrap_or(workload.flags),
            ..*workload
        };
        let seconds = WARM_UP_SECONDS * workload.brokers as usize;
        warm_up(workload, WARM_UP_ROUNDS_MAX, || {
            load::measure(&clusters[KAFKA], workload, *flush, seconds)
        });
    }

    let needs_disk = workload.metrics.iter().any(|it| it.unit == DISK_SHARE.unit);
    let (mut samples, mut disk_rates) = (Vec::new(), Vec::new());
    for round in 0..round_count() {
        let disk_rate =
            needs_disk.then(|| disk::throughput(dir, Duration::from_secs(seconds() as u64)));
        disk_rates.extend(disk_rate);
        // The host's speed drifts, and a virtual machine reuses just-freed memory faster than fresh memory. The two
        // Seedlog binaries therefore run back to back, and each is first in every other round.
        subjects
            .sort_by_key(|&(side, flush)| (flush, side != KAFKA, (side == 0) == (round % 2 == 0)));
        for &(side, flush) in &subjects {
            let mut sample = load::measure(&clusters[side], workload, flush, seconds());
            sample.disk_rate = disk_rate.map(|rate| rate / f64::from(workload.brokers));
            samples.push(((side, flush), sample));
        }
    }

    for policy in workload.policies {
        let rounds_of = |wanted| {
            let rounds = samples.iter().filter(|(subject, _)| *subject == wanted);
            rounds.map(|(_, sample)| sample).collect()
        };
        let sides: Vec<Vec<&Sample>> = subjects_of(policy).into_iter().map(rounds_of).collect();
        for metric in workload.metrics {
            report.add(workload.name, policy.name, metric, &sides);
        }
    }
    disk_rates
}
