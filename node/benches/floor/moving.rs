//! How much a throttled reassignment delays an acks=all producer whose partition shares its brokers and its fetch connection.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use seedlog_core::protocol::messages::{
    self as m,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
};
use seedlog_test_support::raw::Batch;

use crate::{
    Plan,
    client::topic,
    cluster::{Cluster, produce},
    report::{median, sorted},
};

/// The default of `seedlog.balance.throttled.rate`.
const MEBIBYTES_PER_SECOND: usize = 50;
const MEBIBYTES: usize = 200;

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    println!(
        "\nmove of {MEBIBYTES} MiB, throttled to {MEBIBYTES_PER_SECOND} MiB/s: {} rounds",
        plan.rounds
    );
    let dir = scratch.join(format!("move-{}", std::process::id()));
    let rounds: Vec<[f64; 3]> = (0..plan.rounds).map(|_| measure(&dir)).collect();
    std::fs::remove_dir_all(dir).unwrap();
    for (at, name) in [
        "MiB/s",
        "produce p99 without, ms",
        "p99 with to without (target 2)",
    ]
    .into_iter()
    .enumerate()
    {
        println!(
            "{name:<38} {:>7.2}",
            median(&sorted(rounds.iter().map(|round| round[at])))
        );
    }
}

/// Broker 1 leads partition 0, which is measured, and partition 1, which moves.
fn create_topic(cluster: &Cluster) {
    let assignments = [(0, vec![1, 3]), (1, vec![1, 2])].map(|(index, brokers)| {
        m::CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(brokers)
    });
    let configs = ["leader", "follower"].map(|side| {
        m::CreatableTopicConfig::default()
            .with_name(format!("{side}.replication.throttled.replicas").into())
            .with_value(Some("*".to_owned().into()))
    });
    let topic = m::CreatableTopic {
        name: topic(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.into(),
        configs: configs.into(),
        ..Default::default()
    };
    let request = m::CreateTopicsRequestData::default()
        .with_topics(vec![topic])
        .with_timeout_ms(60_000);
    assert_eq!(cluster.connect().call(5, &request).topics[0].error_code, 0);
    cluster.await_in_sync(0, 2);
}

fn measure(dir: &Path) -> [f64; 3] {
    let rate = MEBIBYTES_PER_SECOND << 20;
    let cluster = Cluster::start(
        3,
        dir,
        &format!(
            "log.retention.ms=-1\nleader.replication.throttled.rate={rate}\nfollower.replication.throttled.rate={rate}\n"
        ),
    );
    create_topic(&cluster);
    let (mut client, mut admin) = (cluster.connect_to(1), cluster.connect_to(1));
    let [small, large] =
        [240, 64 << 10].map(|size| Bytes::from(Batch::of(&[vec![7_u8; size]], 1).bytes));
    for _ in 0..MEBIBYTES * 16 {
        produce(&mut client, &[1], &large);
    }
    let mut p99 = |is_done: &mut dyn FnMut() -> bool| {
        let latencies = sorted(std::iter::from_fn(|| {
            thread::sleep(Duration::from_millis(1));
            let begin = Instant::now();
            assert_eq!(produce(&mut client, &[0], &small), [0]);
            Some(begin.elapsed().as_secs_f64()).filter(|_| !is_done())
        }));
        latencies[latencies.len() * 99 / 100]
    };
    let begin = Instant::now();
    let idle = p99(&mut || begin.elapsed() > Duration::from_secs(4));
    let partition = ReassignablePartition::default()
        .with_partition_index(1)
        .with_replicas(Some(vec![1, 3]));
    let topics = vec![
        ReassignableTopic::default()
            .with_name(topic())
            .with_partitions(vec![partition]),
    ];
    let response = admin.call(
        0,
        &m::AlterPartitionReassignmentsRequestData::default().with_topics(topics),
    );
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    let (begin, old) = (
        Instant::now(),
        dir.join(format!("broker-2/data/{}-1", topic())),
    );
    let moving = p99(&mut || {
        assert!(
            begin.elapsed() < Duration::from_secs(120),
            "the move did not complete"
        );
        !old.exists()
    });
    [
        MEBIBYTES as f64 / begin.elapsed().as_secs_f64(),
        idle * 1e3,
        moving / idle,
    ]
}
