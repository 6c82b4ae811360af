//! How a compaction pass scales with the log, and how much it delays a producer of another topic.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};
use seedlog_test_support::{broker::Site, raw::Connection};

use crate::{
    Plan,
    report::{median, sorted},
};

const SMALL_MEBIBYTES: u64 = 16;
const RECORDS_PER_BATCH: u64 = 64;
const RECORDS_PER_MEBIBYTE: u64 = 4096;
/// The producer sends one record at a time, with this pause.
const PAUSE: Duration = Duration::from_micros(300);

struct Sample {
    seconds: f64,
    p99_idle: f64,
    p99_compacting: f64,
}

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    println!(
        "\ncompaction of {SMALL_MEBIBYTES} MiB and of ten times that: {} rounds",
        plan.rounds
    );
    let dir = scratch.join(format!("compaction-{}", std::process::id()));
    let rounds: Vec<[f64; 4]> = (0..plan.rounds)
        .map(|_| {
            let [small, large] = [1, 10].map(|times| measure(&dir, times * SMALL_MEBIBYTES));
            [
                (10 * SMALL_MEBIBYTES) as f64 / large.seconds,
                large.seconds / small.seconds,
                large.p99_idle * 1e3,
                large.p99_compacting / large.p99_idle,
            ]
        })
        .collect();
    let rows = [
        "MiB/s",
        "time for 10x the data (target 12)",
        "produce p99 without, ms",
        "p99 with to without (target 1.5)",
    ];
    for (at, name) in rows.into_iter().enumerate() {
        println!(
            "{name:<38} {:>7.2}",
            median(&sorted(rounds.iter().map(|round| round[at])))
        );
    }
}

fn measure(dir: &Path, mebibytes: u64) -> Sample {
    let site = Site::standalone(dir, "log.cleaner.backoff.ms=10\n");
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    let table = [
        ("segment.bytes", "8388608"),
        ("max.compaction.lag.ms", "1"),
        ("retention.ms", "-1"),
    ];
    for (topic, configs) in [
        ("table", &table[..]),
        ("stream", &[("cleanup.policy", "delete")]),
    ] {
        assert_eq!(client.create_topic(topic, 1, configs).unwrap(), 0);
        client.await_topic(topic);
    }
    let records = mebibytes * RECORDS_PER_MEBIBYTE;
    for batch in 0..records / RECORDS_PER_BATCH {
        let mut builder = BatchBuilder::new(Compression::None);
        for record in batch * RECORDS_PER_BATCH..(batch + 1) * RECORDS_PER_BATCH {
            // Each key is written twice, so every batch is rewritten.
            let key = (record / 2).to_be_bytes();
            builder
                .append(&NewRecord {
                    timestamp: 1,
                    key: Some(&key),
                    value: Some(&[7; 240]),
                    headers: &[],
                })
                .unwrap();
        }
        let batch = builder.build().unwrap().to_vec();
        assert_eq!(
            client.produce("table", 1, &[(0, batch)]).unwrap()[0].error,
            0
        );
    }
    let begin = Instant::now();
    let p99_idle = produce_p99(&mut client, || begin.elapsed() > Duration::from_secs(2));
    client.configure_brokers("log.cleanup.policy", "compact");
    let (begin, checkpoint) = (
        Instant::now(),
        site.partition("table", 0).join("cleaner-checkpoint"),
    );
    let p99_compacting = produce_p99(&mut client, || {
        assert!(
            begin.elapsed() < Duration::from_secs(300),
            "the log was not compacted"
        );
        fs::read(&checkpoint).is_ok_and(|file| file.get(10..18) == Some(&records.to_be_bytes()))
    });
    let seconds = begin.elapsed().as_secs_f64();
    broker.kill();
    fs::remove_dir_all(dir).unwrap();
    Sample {
        seconds,
        p99_idle,
        p99_compacting,
    }
}

fn produce_p99(client: &mut Connection, is_done: impl Fn() -> bool) -> f64 {
    let latencies = sorted(std::iter::from_fn(|| {
        thread::sleep(PAUSE);
        let begin = Instant::now();
        client.append("stream", &[7; 240]).unwrap();
        let latency = begin.elapsed().as_secs_f64();
        (!is_done()).then_some(latency)
    }));
    latencies[latencies.len() * 99 / 100]
}
