//! Background I/O: produce latency during a deletion, and the speed of the cleaner.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};
use seedlog_test_support::{
    application::wait_until,
    data::now_ms,
    raw::{self, Connection, Output},
};

use crate::{
    cluster::{Cluster, Product},
    load, round_count, rounds,
    workloads::{BASE, Flush, Workload},
};

const EAGER_CLEANER: &str = "log.cleaner.backoff.ms=10\n";
const IN_FLIGHT: u64 = 16;
/// The size of a record in the log, to within one percent.
const RECORD_BYTES: u64 = 258;
const SMALL_BATCH_RECORDS: u64 = 64;
const LARGE_BATCH_RECORDS: u64 = 1000;
const WARM_UP_PASSES: usize = 2;

pub(crate) fn deletion(products: &[&Product], dir: &Path) {
    let columns = [
        "p99 alone, ms",
        "p99 beside, ms",
        "Rise, ms",
        "Max beside, ms",
        "Space freed after, s",
    ];
    compare("Deletion of 1 GB", &columns, products, dir, "", delete);
}

pub(crate) fn compaction(products: &[&Product], dir: &Path) {
    compare(
        "Compaction of 256 MiB",
        &["MiB/s"],
        products,
        dir,
        EAGER_CLEANER,
        compact,
    );
}

pub(crate) fn cleaner_lag(products: &[&Product], dir: &Path) {
    let columns = ["Written, MB/s", "Dirty at the end, MB"];
    compare(
        "Cleaner lag",
        &columns,
        products,
        dir,
        EAGER_CLEANER,
        overwrite,
    );
}

fn compare(
    title: &str,
    columns: &[&str],
    products: &[&Product],
    dir: &Path,
    settings: &str,
    measure: fn(&Cluster) -> Vec<f64>,
) {
    let names: Vec<&str> = products.iter().map(|product| product.name()).collect();
    let clusters: Vec<Cluster> = products
        .iter()
        .map(|product| Cluster::start(product, 1, dir, settings))
        .collect();
    for cluster in clusters.iter().filter(|cluster| cluster.is_kafka) {
        for _ in 0..WARM_UP_PASSES {
            measure(cluster);
        }
    }
    rounds::compare(title, round_count(), &names, columns, |side| {
        measure(&clusters[side])
    });
}

fn delete(cluster: &Cluster) -> Vec<f64> {
    const SECONDS: usize = 6;
    const LATENCY: Workload = Workload {
        partitions: 1,
        flags: &["-mode=latency"],
        ..BASE
    };
    let large = cluster.create_topic(1, Flush::Always, &[]);
    let requests = [request(&large, 0..LARGE_BATCH_RECORDS)];
    produce(cluster, &large, &requests, |sent| {
        sent * LARGE_BATCH_RECORDS * RECORD_BYTES >= 1_000_000_000
    });
    settle(Duration::from_secs(2));
    cluster.with_topic(1, Flush::Always, |topic| {
        let alone = load::run(cluster, &LATENCY, topic, SECONDS, || ());
        let mut freed_after = 0.0;
        let beside = load::run(cluster, &LATENCY, topic, SECONDS, || {
            thread::sleep(Duration::from_millis(500));
            let begin = Instant::now();
            cluster.delete_topic(&large);
            freed_after = begin.elapsed().as_secs_f64();
        });
        let (before, during) = (alone.quantile(0.99), beside.quantile(0.99));
        vec![
            before,
            during,
            during - before,
            beside.max_millis(),
            freed_after,
        ]
    })
}

fn compact(cluster: &Cluster) -> Vec<f64> {
    // A little more than 32 segments. The rest is in the active segment, which is not cleaned.
    const BATCHES: u64 = 16_384;
    let flush = if cluster.is_kafka {
        Flush::Never
    } else {
        Flush::Always
    };
    let topic = cluster.create_topic(1, flush, &[("segment.bytes", "8388608")]);
    let requests: Vec<Vec<u8>> = (0..BATCHES)
        .map(|batch| {
            let records = batch * SMALL_BATCH_RECORDS..(batch + 1) * SMALL_BATCH_RECORDS;
            // Each key is written twice, so every batch is rewritten.
            request(&topic, records.map(|record| record / 2))
        })
        .collect();
    produce(cluster, &topic, &requests, |sent| sent == BATCHES);
    settle(Duration::from_secs(1));
    let records = active_base_offset(cluster, &topic);
    let mut admin = Connection::to(cluster.address);
    let begin = Instant::now();
    admin.configure_topic(&topic, "cleanup.policy", "compact");
    while first_dirty_offset(cluster, &topic).unwrap_or(0) < records {
        assert!(
            begin.elapsed() < Duration::from_mins(2),
            "the log was not compacted"
        );
        thread::sleep(Duration::from_millis(5));
    }
    let seconds = begin.elapsed().as_secs_f64();
    cluster.delete_topic(&topic);
    rustix::fs::sync();
    vec![(records * RECORD_BYTES) as f64 / 1_048_576.0 / seconds]
}

fn overwrite(cluster: &Cluster) -> Vec<f64> {
    const KEYS: u64 = 100_000;
    let configs = [("cleanup.policy", "compact"), ("segment.bytes", "33554432")];
    let topic = cluster.create_topic(1, Flush::Always, &configs);
    let requests: Vec<Vec<u8>> = (0..KEYS)
        .step_by(LARGE_BATCH_RECORDS as usize)
        .map(|first| request(&topic, first..first + LARGE_BATCH_RECORDS))
        .collect();
    let begin = Instant::now();
    let batches = produce(cluster, &topic, &requests, |_| {
        begin.elapsed() > Duration::from_secs(10)
    });
    let (written, seconds) = (batches * LARGE_BATCH_RECORDS, begin.elapsed().as_secs_f64());
    let dirty = written - first_dirty_offset(cluster, &topic).unwrap_or(0);
    cluster.delete_topic(&topic);
    rustix::fs::sync();
    let megabytes = |records: u64| (records * RECORD_BYTES) as f64 / 1e6;
    vec![megabytes(written) / seconds, megabytes(dirty)]
}

fn settle(pause: Duration) {
    rustix::fs::sync();
    thread::sleep(pause);
}

/// Encodes a Produce v7 request with acks=all and one batch for partition 0.
fn request(topic: &str, keys: impl Iterator<Item = u64>) -> Vec<u8> {
    let timestamp = now_ms();
    let mut builder = BatchBuilder::new(Compression::None);
    for key in keys.map(u64::to_be_bytes) {
        let record = NewRecord {
            timestamp,
            key: Some(&key),
            value: Some(&[7; 240]),
            headers: &[],
        };
        builder.append(&record).unwrap();
    }
    let batch = builder.build().unwrap();
    let mut frame = Output::default();
    frame.i16(0).i16(7).i32(1).text("bench");
    frame.i16(-1).i16(-1).i32(30_000).i32(1).text(topic);
    frame.i32(1).i32(0).i32(batch.len().try_into().unwrap());
    frame.bytes.extend_from_slice(&batch);
    raw::framed(&frame.bytes)
}

/// Cycles through the requests until `is_done` accepts the number sent, and returns that number.
fn produce(
    cluster: &Cluster,
    topic: &str,
    requests: &[Vec<u8>],
    is_done: impl Fn(u64) -> bool,
) -> u64 {
    let mut client = Connection::to(cluster.address);
    client.await_topic(topic);
    // Kafka's metadata lists the leader before it has created the log.
    wait_until("the log", || client.offset_at(topic, 0, -1).unwrap().0 == 0);
    let (mut sent, mut completed) = (0_u64, 0_u64);
    loop {
        while sent - completed < IN_FLIGHT && !is_done(sent) {
            client
                .send_bytes(&requests[sent as usize % requests.len()])
                .unwrap();
            sent += 1;
        }
        if completed == sent {
            return sent;
        }
        assert_eq!(raw::produced(&client.receive().unwrap().1)[0].error, 0);
        completed += 1;
    }
}

fn active_base_offset(cluster: &Cluster, topic: &str) -> u64 {
    let entries = fs::read_dir(cluster.log_dir(1).join(format!("{topic}-0"))).unwrap();
    let offsets = entries.filter_map(|entry| {
        let name = entry.unwrap().file_name();
        name.to_str()?.strip_suffix(".log")?.parse::<u64>().ok()
    });
    offsets.max().unwrap()
}

/// Reads the cleaner's checkpoint; `None` until a pass has completed.
fn first_dirty_offset(cluster: &Cluster, topic: &str) -> Option<u64> {
    let dir = cluster.log_dir(1);
    if cluster.is_kafka {
        let text = fs::read_to_string(dir.join("cleaner-offset-checkpoint")).ok()?;
        let (_, rest) = text.split_once(&format!("\n{topic} 0 "))?;
        return rest.lines().next()?.parse().ok();
    }
    let file = fs::read(dir.join(format!("{topic}-0/cleaner-checkpoint"))).ok()?;
    u64::try_from(raw::Input::of(file.get(10..18)?).i64()).ok()
}
