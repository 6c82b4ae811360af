//! Latency of appends, and of fetches at scattered offsets from the page cache, as one log grows from 1 GB to 20 GB.

use std::time::Instant;

use seedlog_test_support::{
    data::now_ms,
    raw::{self, Batch, Connection},
};

use crate::{cluster::Cluster, report::sorted, workloads::Flush};

const BATCH_BYTES: i32 = 64_000;
const IN_FLIGHT: i64 = 25;
/// Few enough that their 32 MiB each stay in the page cache.
const OFFSETS: i64 = 50;
const PASSES: i64 = 10;
const APPENDS: i64 = 1_000;

pub(crate) fn run(cluster: &Cluster) {
    println!(
        "\n| Log | Fetch p50 ms | Fetch p99 ms | Append p50 ms | Append p99 ms |\n| --- | ---: | ---: | ---: | ---: |"
    );
    cluster.with_topic(1, Flush::Always, |topic| {
        let mut connection = Connection::to(cluster.address);
        connection.await_topic(topic);
        let now = now_ms();
        let batch = [(0, Batch::of(&[vec![7; BATCH_BYTES as usize]], now).bytes)];
        let mut end = 0;
        for gigabytes in [1, 20] {
            while end * i64::from(BATCH_BYTES) < gigabytes * 1_000_000_000 {
                for _ in 0..IN_FLIGHT {
                    connection.send_produce(topic, -1, &batch).unwrap();
                }
                for _ in 0..IN_FLIGHT {
                    assert_eq!(raw::produced(&connection.receive().unwrap().1)[0].error, 0);
                }
                end += IN_FLIGHT;
            }
            let append = |_| {
                let started = Instant::now();
                connection.send_produce(topic, -1, &batch).unwrap();
                assert_eq!(raw::produced(&connection.receive().unwrap().1)[0].error, 0);
                started.elapsed().as_secs_f64() * 1e3
            };
            let appends = sorted((0..APPENDS).map(append));
            end += APPENDS;
            let mut fetch = |number: i64| {
                let offset = number % OFFSETS * 2_654_435_761 % end;
                let started = Instant::now();
                let fetched = connection.fetch(topic, 0, offset, 0).unwrap();
                assert_eq!(Batch::split(&fetched.records)[0].base_offset(), offset);
                started.elapsed().as_secs_f64() * 1e3
            };
            // The first pass fills the cache.
            let millis = sorted(
                (0..(PASSES + 1) * OFFSETS)
                    .map(&mut fetch)
                    .skip(OFFSETS as usize),
            );
            let cells = [millis, appends]
                .map(|it| [50, 99].map(|percent| format!("{:.2}", it[it.len() * percent / 100])));
            println!("| {gigabytes} GB | {} |", cells.concat().join(" | "));
        }
    });
}
