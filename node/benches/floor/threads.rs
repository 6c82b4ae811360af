//! The throughput of pre-encoded zstd batches with `num.network.threads` of 1, 2 and unset.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};
use seedlog_test_support::{
    broker::Site,
    data::now_ms,
    raw::{self, Connection},
};

use crate::{
    Plan,
    measure::Usage,
    report::{median, sorted},
};

const ROUND: Duration = Duration::from_secs(10);
const PARTITIONS: i32 = 6;
const IN_FLIGHT: usize = 5;
const RECORDS: usize = 64;
const RECORD_BYTES: usize = 1000;
const SETTINGS: [&str; 3] = [
    "num.network.threads=1",
    "num.network.threads=2",
    "# default",
];

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    let dir = scratch.join(format!("threads-{}", std::process::id()));
    let batches: Vec<(i32, Vec<u8>)> = (0..PARTITIONS).map(|it| (it, batch(it).to_vec())).collect();
    let rounds: Vec<[(f64, f64); 3]> = (0..plan.rounds)
        .map(|_| SETTINGS.map(|setting| measure(&dir, setting, &batches)))
        .collect();
    println!(
        "\nzstd produce of pre-encoded batches: {} rounds of {ROUND:?}",
        plan.rounds
    );
    for (at, setting) in SETTINGS.iter().enumerate() {
        let rate = median(&sorted(rounds.iter().map(|round| round[at].0)));
        let cost = median(&sorted(rounds.iter().map(|round| round[at].1)));
        println!("{setting}: {rate:.0} MB/s, {cost:.2} CPU s/GB");
    }
    let ratios = sorted(rounds.iter().map(|[one, two, _]| two.0 / one.0));
    let (least, most) = (ratios[0], ratios[ratios.len() - 1]);
    println!("two to one: {:.2} ({least:.2}–{most:.2})", median(&ratios));
}

/// Text from a vocabulary of 500 words, like that of the kafka benchmark.
fn batch(seed: i32) -> Bytes {
    let timestamp = now_ms();
    let words = (0..).map(|index: i32| {
        let word = u64::from(crc32c::crc32c(&(index * PARTITIONS + seed).to_be_bytes()) % 500);
        format!("{:x} ", word * 0x9e_3779_b97f)
    });
    let text: Vec<u8> = words
        .flat_map(String::into_bytes)
        .take(RECORDS * RECORD_BYTES)
        .collect();
    let mut builder = BatchBuilder::new(Compression::Zstd { level: 3 });
    for value in text.chunks(RECORD_BYTES) {
        let (key, value, headers) = (None, Some(value), &[]);
        builder
            .append(&NewRecord {
                timestamp,
                key,
                value,
                headers,
            })
            .unwrap();
    }
    builder.build().unwrap()
}

/// Returns MB/s and CPU seconds per GB, of record values before compression.
fn measure(dir: &Path, setting: &str, batches: &[(i32, Vec<u8>)]) -> (f64, f64) {
    let settings = format!("{setting}\nlog.flush.interval.messages={}\n", i64::MAX);
    let broker = Site::standalone(dir, &settings).start();
    let mut client = Connection::to(broker.address());
    assert_eq!(client.create_topic("zstd", PARTITIONS, &[]).unwrap(), 0);
    client.await_topic("zstd");
    for _ in 1..IN_FLIGHT {
        client.send_produce("zstd", -1, batches).unwrap();
    }
    let (before, begin, mut requests) = (Usage::of(broker.pid()), Instant::now(), 0);
    while begin.elapsed() < ROUND {
        client.send_produce("zstd", -1, batches).unwrap();
        let response = raw::produced(&client.receive().unwrap().1);
        assert!(response.iter().all(|partition| partition.error == 0));
        requests += 1;
    }
    let (cpu, elapsed) = (Usage::of(broker.pid()).cpu - before.cpu, begin.elapsed());
    broker.kill();
    fs::remove_dir_all(dir).unwrap();
    rustix::fs::sync();
    let bytes = (requests * batches.len() * RECORDS * RECORD_BYTES) as f64;
    (
        bytes / 1e6 / elapsed.as_secs_f64(),
        cpu.as_secs_f64() * 1e9 / bytes,
    )
}
