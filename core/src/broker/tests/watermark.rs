//! The high watermark checkpoint after a crash, and client reads under a stale high watermark.

use super::{
    cluster::Net,
    single::{Disk, Host},
};
use crate::protocol::{
    ErrorCode, KafkaString,
    messages::{
        DeleteRecordsPartition, DeleteRecordsRequestData, DeleteRecordsTopic, FetchRequestData,
        fetch_request::{FetchPartition, FetchTopic},
    },
};

const CHECKPOINT: &str = "replication-offset-checkpoint";
const LOG: &str = "orders-0/00000000000000000000.log";

/// Returns the checkpointed high watermark of the only partition.
fn saved(disk: &Disk) -> Option<i64> {
    let text = std::str::from_utf8(disk.content(CHECKPOINT)?).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("orders 0 "));
    line.map(|offset| offset.parse().unwrap())
}

/// Otherwise, after another crash, new records below the old log end would be treated as committed. A log truncated after an
/// unclean election waits in the same way. Cluster swarm seed 0x356.
#[test]
fn log_that_lost_its_tail_goes_on_when_its_old_high_watermark_is_gone_from_the_disk() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create_with("orders", &[("flush.messages", "1000")]);
    let mut ends = Vec::new();
    for at in 0..6 {
        assert_eq!(host.produce("orders", 1, &["a"]), (0, at));
        ends.push(host.disk().content(LOG).unwrap().len());
    }
    host.wait(6_000);
    assert_eq!(saved(host.disk()), Some(6));

    let mut disk = host.kill();
    disk.tamper(LOG, |bytes| bytes.truncate(ends[1]));
    let mut host = Host::start(disk, 2, &[]);
    assert_eq!(host.produce("orders", 1, &["b"]), (0, 2));
    assert_eq!(saved(host.disk()), Some(2), "what was left of the old log");
}

/// Returns the high watermark, the bound of a stale one and whether there are records, or the error code.
fn fetch(net: &mut Net, at: usize, offset: i64) -> Result<(i64, i64, bool), i16> {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(KafkaString::from_static("orders"))
        .with_partitions(vec![partition]);
    let request = FetchRequestData::default()
        .with_isolation_level(1)
        .with_topics(vec![topic]);
    let found = &net.round_trip(at, 12, &request).responses[0].partitions[0];
    let has_records = found.records.as_ref().is_some_and(|it| !it.is_empty());
    match found.error_code {
        0 => Ok((
            found.high_watermark,
            found.snapshot_id.end_offset,
            has_records,
        )),
        code => Err(code),
    }
}

#[test]
fn no_replica_reports_an_end_below_acknowledged_records() {
    let mut net = Net::new(3);
    // With two replicas left, the high watermark stays where the followers last saw it.
    net.properties
        .insert("min.insync.replicas".into(), "3".into());
    for at in 0..3 {
        net.kill(at);
        net.start(at);
    }
    net.await_ready();
    net.create(0, "orders");
    net.run(1_000, |_| false);
    net.produce(0, "orders", "one");
    net.run(2_000, |_| false);
    let first = net.leader(0, "orders").unwrap();
    assert_eq!(net.produce(0, "orders", "two"), 1);
    net.kill(first);

    let others = [(first + 1) % 3, (first + 2) % 3];
    for _before_and_after_the_election in 0..2 {
        for at in others {
            assert_eq!(fetch(&mut net, at, 0), Ok((1, 2, true)));
            assert_eq!(
                fetch(&mut net, at, 1),
                Err(ErrorCode::NotLeaderOrFollower.code())
            );
        }
        net.run(20_000, |_| false);
    }
    let leader = net.leader(others[0], "orders").unwrap();
    for offset in [-1, 2] {
        let topic = DeleteRecordsTopic::default()
            .with_name(KafkaString::from_static("orders"))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
        let request = DeleteRecordsRequestData::default().with_topics(vec![topic]);
        let code = net.round_trip(leader, 2, &request).topics[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
    }

    net.nodes[first].disk = Disk::default();
    net.start(first);
    for _ in 0..1_000 {
        let seen = fetch(&mut net, first, 0);
        assert!(
            matches!(seen, Ok((2, ..) | (_, 2.., true)) | Err(_)),
            "{seen:?}"
        );
        net.run(1, |_| false);
    }
    net.run(20_000, |_| false);
    assert_eq!(fetch(&mut net, leader, 2), Ok((2, -1, false)));
}
