//! Fetches for which a broker could read much more than it sends.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::messages::{
    AlterPartitionReassignmentsRequestData,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
};
use seedlog_test_support::{
    application::wait_until,
    data::now_ms,
    features::text,
    load::{self, Amount, Consumer, FetchLimits, Topic},
    raw::Connection,
};

use crate::{
    TOPIC,
    nodes::{Cluster, Setup},
    reads::{self, Reads},
};

pub(crate) const FIVE_MB_IN_TEN_SECONDS: FetchLimits = FetchLimits {
    min_bytes: 5_000_000,
    max_wait_ms: 10_000,
    ..FetchLimits::JAVA
};
pub(crate) const ONE_MB_IN_FIVE_SECONDS: FetchLimits = FetchLimits {
    min_bytes: 1_000_000,
    max_wait_ms: 5_000,
    ..FetchLimits::JAVA
};

const BACKLOG_BYTES: usize = 300_000_000;

/// Consumers wait for `fetch.min.bytes` while records trickle in. Every append could make the broker read all that is there.
pub(crate) fn min_bytes(dir: &Path, consumers: usize, limits: FetchLimits) -> String {
    const PARTITIONS: i32 = 24;
    const RECORDS: i32 = 2_400;
    const INTERVAL: Duration = Duration::from_micros(3_333);
    let mut cluster = Cluster::start(dir, Setup::plain(1, PARTITIONS), None);
    cluster.create(TOPIC, PARTITIONS, &[]);
    let (address, before) = (cluster.addresses()[0], Reads::of(&cluster));
    let batch = load::batch(1_150, now_ms());
    let total = batch.len() as u64 * u64::from(RECORDS.unsigned_abs());

    let consume = || {
        let starts = (0..PARTITIONS).map(|partition| (partition, 0));
        let mut consumer = Consumer::new(Connection::to(address), TOPIC, starts, limits);
        let (mut bytes, deadline) = (0, Instant::now() + Duration::from_mins(1));
        while bytes < total {
            assert!(Instant::now() < deadline, "only {bytes} of {total} arrived");
            bytes += consumer.fetch().expect("a Fetch response");
        }
    };
    thread::scope(|scope| {
        for _ in 0..consumers {
            scope.spawn(consume);
        }
        let (mut producer, mut due) = (Connection::to(address), Instant::now());
        for number in 0..RECORDS {
            let produced = producer.produce(TOPIC, -1, &[(number % PARTITIONS, batch.clone())]);
            assert_eq!(produced.expect("a Produce response")[0].error, 0);
            due += INTERVAL;
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
    });

    cluster.assert_running();
    reads::check(&[("read", Reads::of(&cluster).since(before))])
}

/// A response is full long before its last partition. The broker could read a batch of each of the others, to find that it does not fit.
pub(crate) fn full_responses(dir: &Path, batch_bytes: usize) -> String {
    const PARTITIONS: i32 = 1_000;
    let mut cluster = Cluster::start(dir, Setup::plain(1, PARTITIONS), None);
    let (topic, written) = write_backlog(&cluster, PARTITIONS, batch_bytes);

    let sizes = [
        ("50 MiB: read", 50),
        ("10 MiB: read", 10),
        ("1 MiB: read", 1),
    ];
    let measurements = sizes.map(|(name, mebibytes)| {
        let limits = FetchLimits {
            max_bytes: mebibytes << 20,
            ..FetchLimits::JAVA
        };
        let before = Reads::of(&cluster);
        let mut consumers = topic.consumers(1, &[0; PARTITIONS as usize], limits);
        assert_eq!(consumers[0].read_to_end(), written);
        (name, Reads::of(&cluster).since(before))
    });

    cluster.assert_running();
    reads::check(&measurements)
}

/// Consumers of a backlog that is not cached make the broker read ahead. There are more of them than may do that at once.
pub(crate) fn cold_backlog(dir: &Path) -> String {
    const PARTITIONS: i32 = 24;
    const CONSUMERS: usize = 12;
    let mut cluster = Cluster::start(dir, Setup::plain(1, PARTITIONS), None);
    let (topic, written) = write_backlog(&cluster, PARTITIONS, 15_000);
    cluster.evict(TOPIC, PARTITIONS);

    let before = Reads::of(&cluster);
    let mut consumers = topic.consumers(CONSUMERS, &[0; PARTITIONS as usize], FetchLimits::JAVA);
    let delivered = load::in_parallel(&mut consumers, Consumer::read_to_end);
    assert_eq!(delivered, written);

    cluster.assert_running();
    reads::check_cold(Reads::of(&cluster).since(before))
}

/// Each partition of a backlog gets a second replica, whose fetches are full too.
pub(crate) fn new_replica(dir: &Path, is_cold: bool) -> String {
    const PARTITIONS: i32 = 200;
    let mut cluster = Cluster::start(dir, Setup::plain(2, PARTITIONS), None);
    let (_, written) = write_backlog(&cluster, PARTITIONS, 300_000);
    if is_cold {
        cluster.evict(TOPIC, PARTITIONS);
    }
    let (mut admin, before) = (Connection::to(cluster.addresses()[0]), Reads::of(&cluster));
    let partitions = |admin: &mut Connection| {
        let metadata = admin.metadata(TOPIC, Duration::from_mins(1));
        metadata.expect("a Metadata response").partitions
    };

    let moves = partitions(&mut admin).into_iter().map(|(index, state)| {
        let (leader, other) = (state.replicas[0], 3 - state.replicas[0]);
        ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(Some(vec![leader, other]))
    });
    let topic = ReassignableTopic::default()
        .with_name(text(TOPIC))
        .with_partitions(moves.collect());
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    let response = admin.call(0, &request).expect("a response");
    let results = &response.responses[0].partitions;
    assert!(results.iter().all(|it| it.error_code == 0), "{response:?}");
    wait_until("the new replicas", || {
        (partitions(&mut admin).values()).all(|it| it.in_sync.len() == 2)
    });

    cluster.assert_running();
    let reads = Reads::of(&cluster).since(before);
    assert!(
        reads.delivered >= written as f64,
        "the metrics lack the followers"
    );
    match is_cold {
        true => reads::check_cold(reads),
        false => reads::check(&[("read", reads)]),
    }
}

/// Creates a topic with one replica, and fills it. Returns it with its size.
fn write_backlog(cluster: &Cluster, partitions: i32, batch_bytes: usize) -> (Topic<'static>, u64) {
    let address = cluster.addresses()[0];
    let error = Connection::to(address).create_topic(TOPIC, partitions, &[]);
    assert_eq!(error.expect("a response"), 0);

    let topic = Topic::locate(address, None, TOPIC, partitions);
    let batch = load::batch(batch_bytes, now_ms());
    let written = topic.produce(4, &batch, Amount::Bytes(BACKLOG_BYTES));
    (topic, written)
}
