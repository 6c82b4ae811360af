//! Parallel loading into HDFS.

use std::io::Write as _;

use seedlog_test_support::application::wait_until;

use crate::{applications, cluster, java, records, scratch};

const RECORDS: u32 = 1_000_000;

/// The JDK packages that `spark-submit` opens.
const OPENED: [&str; 7] = [
    "java.lang",
    "java.lang.invoke",
    "java.net",
    "java.nio",
    "java.util",
    "sun.nio.ch",
    "sun.util.calendar",
];

#[test]
fn batch_and_streaming_loads_are_exact_while_a_broker_is_killed() {
    let dir = scratch("spark");
    let mut trio = cluster(&dir);
    trio.create("orders", 12, &[]);
    let clients = applications(&trio.addresses(), &dir);
    let records = records(0..RECORDS);
    // The records are keyed, so they reach every partition. A chunk fits the producer's queue.
    for chunk in records.chunks(100_000) {
        clients
            .start("confluent-kafka", "produce", &["orders"])
            .feed(chunk);
    }
    let checksum: u64 = records.iter().map(|record| crc32(record)).sum();

    let mut command = java("spark", &dir);
    command.args(OPENED.map(|package| format!("--add-opens=java.base/{package}=ALL-UNNAMED")));
    command.env("SPARK_LOCAL_IP", "127.0.0.1").args([
        "LoadIntoMiniCluster",
        clients.bootstrap(),
        "orders",
    ]);
    let mut spark = clients.spawn("spark", command);
    let mut modes = spark.input();
    wait_until("Spark and HDFS", || spark.output().contains("ready"));
    for (mode, victim) in [("batch", 1), ("stream", 2)] {
        writeln!(modes, "{mode}").unwrap();
        wait_until("the first task", || {
            spark.output().contains(&format!("progress {mode}"))
        });
        trio.kill(&[victim]);
        assert!(
            !spark.output().contains(&format!("loaded {mode}")),
            "the kill came too late"
        );
        wait_until("the result", || {
            spark.output().contains(&format!("result {mode}"))
        });
        let (output, expected) = (
            spark.output(),
            format!("result {mode} {RECORDS} {checksum}"),
        );
        assert!(
            output.lines().any(|line| line == expected),
            "{expected} is not in {output}"
        );
        trio.start(&[victim]);
        trio.await_in_sync();
    }
    drop(modes);
    spark.finish();
}

fn crc32(text: &str) -> u64 {
    let mut crc = flate2::Crc::new();
    crc.update(text.as_bytes());
    crc.sum().into()
}
