//! Rounds of writes and of lookups with the raw load.

use std::time::{Duration, Instant};

use seedlog_test_support::{
    data::{Rng, now_ms},
    load::{self, Amount},
    raw::Connection,
};

use crate::{
    cluster::Cluster,
    sample::{Meter, Sample},
    workloads::Workload,
};

/// To each leader.
pub(crate) const CONNECTIONS: usize = 4;

/// The batches of each partition in which times are looked up, one millisecond apart.
const TIMES: i64 = 160;
const RECORDS_PER_BATCH: i64 = 16;

/// Writes for `time`. The round ends when the data is on disk, or a broker would gain by leaving it in the page cache.
pub(crate) fn produce(
    cluster: &Cluster,
    workload: &Workload,
    topic: &str,
    batch_kib: usize,
    time: Duration,
) -> Sample {
    let topic = cluster.locate(topic, workload);
    let batch = load::batch(batch_kib << 10, now_ms());
    rustix::fs::sync();

    let meter = Meter::start(cluster);
    let bytes = topic.produce(CONNECTIONS, &batch, Amount::Time(time));
    rustix::fs::sync();
    Sample {
        bytes: bytes as f64,
        ..meter.stop()
    }
}

/// Looks up random times in a cached topic. Each request names every partition, as that of a consumer which seeks to a time.
pub(crate) fn look_up(
    cluster: &Cluster,
    workload: &Workload,
    topic: &str,
    time: Duration,
) -> Sample {
    let first_time = now_ms() - TIMES;
    cluster.locate(topic, workload);
    let mut writer = Connection::to(cluster.address);
    for number in 0..TIMES {
        let batch = load::batch((RECORDS_PER_BATCH as usize) << 10, first_time + number);
        let batches = Vec::from_iter((0..workload.partitions).map(|it| (it, batch.clone())));
        let produced = writer.produce(topic, -1, &batches).unwrap();
        assert!(produced.iter().all(|it| it.error == 0), "{produced:?}");
    }
    rustix::fs::sync();
    std::thread::sleep(load::BACKLOG_AGE);

    let client = |seed| (Connection::to(cluster.address), Rng(seed as u64));
    let mut clients = Vec::from_iter((0..CONNECTIONS).map(client));
    let (meter, begin) = (Meter::start(cluster), Instant::now());
    let lookups = load::in_parallel(&mut clients, |(connection, rng)| {
        let mut lookups = 0;
        while begin.elapsed() < time {
            let number = (rng.roll() % TIMES as u64) as i64;
            let times = (0..workload.partitions).map(|it| (it, first_time + number));
            let offsets = load::list_offsets(connection, topic, &Vec::from_iter(times)).unwrap();
            assert!(offsets.iter().all(|it| it.1 == number * RECORDS_PER_BATCH));
            lookups += offsets.len() as u64;
        }
        lookups
    });
    Sample {
        lookups: lookups as f64,
        ..meter.stop()
    }
}
