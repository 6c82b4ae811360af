//! Seedlog against Apache Kafka, with the same client and interleaved rounds.
//!
//! ```text
//! cargo bench -p seedlog --bench kafka [-- WORD...]
//! ```
//!
//! Each word selects the workloads whose name contains it. `SEEDLOG_BENCH_ROUNDS` (default 3) and `SEEDLOG_BENCH_SECONDS` (default 2)
//! set the effort. It prints a Markdown table and writes `target/kafka-bench/chart.svg`.

#![expect(clippy::unwrap_used, reason = "a benchmark stops at the first error")]

mod cluster;
mod load;
mod log_size;
mod report;
mod scale;
mod workloads;

use std::{env, fs};

use seedlog_test_support::paths;

use crate::{
    cluster::{Cluster, Product},
    load::Sample,
    report::Report,
    workloads::{Flush, WORKLOADS, Workload},
};

const WARM_UP_ROUNDS_MAX: usize = 10;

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
    let mut report = Report::start();
    for workloads in selected.chunk_by(|a, b| a.brokers == b.brokers) {
        let clusters = [Product::Seedlog, Product::Kafka]
            .map(|product| Cluster::start(product, workloads[0].brokers, &dir));
        // A new JVM compiles for so long that two rounds can agree before it is warm.
        for _ in 0..WARM_UP_ROUNDS_MAX {
            load::measure(
                &clusters[1],
                workloads[0],
                Flush::Never,
                5 * workloads[0].brokers as usize,
            );
        }
        for workload in workloads {
            compare(&clusters, workload, &mut report);
        }
    }
    fs::write(dir.join("chart.svg"), report.chart()).unwrap();
    if is_selected("scale") {
        scale::run(&dir);
    }
    if is_selected("log size") {
        log_size::run(&Cluster::start(Product::Seedlog, 1, &dir));
    }
}

fn setting(name: &str, default: usize) -> usize {
    env::var(name).map_or(default, |value| value.parse().expect(name))
}

fn compare(clusters: &[Cluster; 2], workload: &Workload, report: &mut Report) {
    let seconds = setting("SEEDLOG_BENCH_SECONDS", 2);
    let measure =
        |(side, flush): (usize, Flush)| load::measure(&clusters[side], workload, flush, seconds);
    // The JVM is warm when a round no longer saves a tenth of the CPU time.
    let mut previous = f64::INFINITY;
    for _ in 0..WARM_UP_ROUNDS_MAX {
        let cost = measure((1, Flush::Never)).cpu_per_unit();
        if cost > previous * 0.9 {
            break;
        }
        previous = cost;
    }
    let mut subjects: Vec<(usize, Flush)> = workload
        .policies
        .iter()
        .flat_map(|policy| policy.flush.into_iter().enumerate())
        .collect();
    subjects.sort_unstable();
    subjects.dedup();
    let mut samples = Vec::new();
    for _ in 0..setting("SEEDLOG_BENCH_ROUNDS", 3) {
        samples.extend(subjects.iter().map(|subject| (*subject, measure(*subject))));
        subjects.reverse();
    }
    for policy in workload.policies {
        let sides = [0, 1].map(|side| {
            let rounds = samples
                .iter()
                .filter(|(subject, _)| *subject == (side, policy.flush[side]));
            rounds.map(|(_, sample)| sample).collect::<Vec<&Sample>>()
        });
        for metric in workload.metrics {
            report.add(workload.name, policy.name, metric, &sides);
        }
    }
}
