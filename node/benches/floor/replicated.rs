//! Measures the cost of replication: acks=all with replication factors 1 and 3.

use std::{path::Path, time::Instant};

use crate::{
    Plan,
    batch::Request,
    cluster::Cluster,
    measure::Sample,
    report::{median, sorted},
};

/// The flush policies, each with its `flush.messages`.
const FLUSH_POLICIES: [(&str, i64); 2] = [("replicated", i64::MAX), ("durable", 1)];

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    for (policy, flush_messages) in FLUSH_POLICIES {
        // A flush takes about as long as writing some hundred batches.
        let bytes = if flush_messages == 1 {
            plan.bytes / 8
        } else {
            plan.bytes
        };
        println!(
            "\nproduce with acks=all, rule {policy}, {IN_FLIGHT} batches of {} KiB in flight: {} rounds of {} MiB",
            plan.request_bytes >> 10,
            plan.rounds,
            bytes >> 20
        );
        let mut samples = [Vec::new(), Vec::new()];
        for round in 0..plan.rounds {
            for turn in 0..2 {
                let at = (turn + round) % 2;
                let sample = measure(
                    REPLICATION_FACTORS[at],
                    flush_messages,
                    bytes,
                    plan,
                    scratch,
                );
                eprintln!(
                    "round {} RF {}: {sample}",
                    round + 1,
                    REPLICATION_FACTORS[at]
                );
                samples[at].push(sample);
            }
        }
        print(&samples);
    }
}

fn measure(
    replicas: usize,
    flush_messages: i64,
    bytes: u64,
    plan: &Plan,
    scratch: &Path,
) -> Sample {
    let dir = scratch.join(format!("replicated-{}", std::process::id()));
    let settings = format!("log.flush.interval.messages={flush_messages}\n");
    let cluster = Cluster::start(replicas, &dir, &settings);
    cluster.create_topic(1, replicas);
    let leader = cluster.await_in_sync(0, replicas);
    let requests = [Request::new(plan.request_bytes, 0, -1)];
    let mut client = cluster.connect_to(leader);
    client.produce(&requests, bytes / 8, IN_FLIGHT, true);
    let before = cluster.usage();
    let begin = Instant::now();
    let count = client.produce(&requests, bytes, IN_FLIGHT, true);
    let elapsed = begin.elapsed();
    let after = cluster.usage();
    drop(cluster);
    std::fs::remove_dir_all(&dir).unwrap();
    Sample::between(
        &before,
        &after,
        elapsed,
        (count, count * requests[0].bytes.len() as u64),
    )
}

fn print(samples: &[Vec<Sample>; 2]) {
    println!(
        "{:<8} {:>10} {:>12} {:>9} {:>9} {:>14} {:>9}",
        "copies", "CPU-s/GB", "min-max", "to RF 1", "MB/s", "sleeps/request", "RSS MiB"
    );
    for (replicas, own) in REPLICATION_FACTORS.iter().zip(samples) {
        let costs = sorted(own.iter().map(Sample::cpu_per_gb));
        let pairs = || own.iter().zip(&samples[0]);
        let ratio = |pick: fn(&Sample) -> f64| {
            median(&sorted(pairs().map(|(own, one)| pick(own) / pick(one))))
        };
        println!(
            "{:<8} {:>10.3} {:>12} {:>9.2} {:>9.0} {:>14.3} {:>9.1}",
            format!("RF {replicas}"),
            median(&costs),
            format!("{:.2}-{:.2}", costs[0], costs[costs.len() - 1]),
            ratio(Sample::cpu_per_gb),
            median(&sorted(own.iter().map(Sample::rate))),
            median(&sorted(own.iter().map(Sample::sleeps_per_request))),
            median(&sorted(
                own.iter().map(|sample| sample.rss_kib as f64 / 1024.0)
            )),
        );
        if *replicas > 1 {
            println!(
                "throughput of RF {replicas} to RF 1: {:.2}",
                ratio(Sample::rate)
            );
        }
    }
}

const REPLICATION_FACTORS: [usize; 2] = [1, 3];

/// As in Kafka's clients.
const IN_FLIGHT: usize = 5;
