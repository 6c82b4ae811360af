//! Compaction on real files, across kill -9.

use std::{
    fs,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord},
    protocol::{
        KafkaString,
        messages::{self as m, txn_offset_commit_request as commit},
    },
};
use seedlog_test_support::{
    application::wait_until,
    broker::Site,
    compaction::{offsets, site},
    features::eventually,
    paths,
    raw::Connection,
    security::Certificates,
};

/// The archive holds a log of all codecs that was compacted at level 2, and its replaced segment. It is never regenerated.
#[test]
fn archived_compacted_log_opens_under_the_delete_policy_even_in_mid_swap() {
    for is_mid_swap in [false, true] {
        let dir = paths::temp_dir();
        let site = Site::standalone(dir.path(), "log.retention.ms=-1\n");
        let archive = paths::workspace().join("node/tests/broker/formats/compacted.tar.gz");
        assert!(
            Command::new("tar")
                .arg("-xzf")
                .arg(archive)
                .current_dir(&dir)
                .status()
                .unwrap()
                .success()
        );
        if is_mid_swap {
            let file = |suffix| {
                site.partition("table", 0)
                    .join(format!("{:020}.log{suffix}", 0))
            };
            fs::rename(file(""), file(".swap")).unwrap();
            fs::rename(file(".21.deleted"), file("")).unwrap();
        }
        let broker = site.start();
        let mut client = Connection::to(broker.address());
        client.await_topic("table");
        assert_eq!(
            offsets(&mut client, "table"),
            [2, 3, 8, 9, 14, 15, 20, 21, 26, 27, 29]
        );
    }
}

/// The first release cannot read a compacted log, and a rollback is allowed until finalization.
#[test]
fn compaction_starts_only_when_the_upgrade_is_finalized() {
    let dir = paths::temp_dir();
    let site = Site::standalone(&dir.path().join("stopped"), "log.cleaner.backoff.ms=50\n");
    let archive = paths::workspace().join("node/tests/broker/formats/level-1.tar.gz");
    let decompressed = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .current_dir(&dir)
        .status();
    assert!(decompressed.unwrap().success());
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "1"),
    ];
    assert_eq!(client.create_topic("table", 1, &configs).unwrap(), 0);
    client.await_topic("table");
    let mut builder = BatchBuilder::new(Compression::None);
    let record = NewRecord {
        timestamp: 1_700_000_000_000,
        key: Some(b"a"),
        value: Some(b"1"),
        headers: &[],
    };
    builder.append(&record).unwrap();
    builder.append(&record).unwrap();
    client
        .produce("table", -1, &[(0, builder.build().unwrap().to_vec())])
        .unwrap();
    thread::sleep(Duration::from_secs(1));
    assert_eq!(offsets(&mut client, "table"), [0, 1]);

    let upgrade = Command::new(paths::binary())
        .args(["cluster", "upgrade", "-b", &broker.address().to_string()])
        .output();
    assert!(upgrade.unwrap().status.success());
    eventually("compaction", || {
        (offsets(&mut client, "table") == [1]).then_some(())
    });
}

fn name() -> KafkaString {
    "app".to_owned().into()
}

fn commit_in_transaction(
    client: &mut Connection,
    producer_id: i64,
    producer_epoch: i16,
    partition_index: i32,
    committed_offset: i64,
) {
    let add = m::AddOffsetsToTxnRequestData {
        transactional_id: name(),
        producer_id,
        producer_epoch,
        group_id: name(),
        ..Default::default()
    };
    eventually("AddOffsetsToTxn", || {
        (client.call(3, &add).unwrap().error_code == 0).then_some(())
    });
    let partitions = vec![commit::TxnOffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    }];
    let topics = vec![commit::TxnOffsetCommitRequestTopic {
        name: name(),
        partitions,
        ..Default::default()
    }];
    let request = m::TxnOffsetCommitRequestData {
        transactional_id: name(),
        group_id: name(),
        producer_id,
        producer_epoch,
        topics,
        ..Default::default()
    };
    eventually("TxnOffsetCommit", || {
        (client.call(3, &request).unwrap().topics[0].partitions[0].error_code == 0).then_some(())
    });
    let end = m::EndTxnRequestData {
        transactional_id: name(),
        producer_id,
        producer_epoch,
        committed: true,
        ..Default::default()
    };
    assert_eq!(client.call(3, &end).unwrap().error_code, 0);
}

#[test]
fn transactional_offset_committed_once_survives_compaction_of_the_internal_topics() {
    let site = site("compaction-offsets");
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    assert_eq!(client.create_topic("app", 2, &[]).unwrap(), 0);
    for key_type in [0, 1] {
        let find = m::FindCoordinatorRequestData {
            key: name(),
            key_type,
            ..Default::default()
        };
        eventually("FindCoordinator", || {
            (client.call(3, &find).unwrap().error_code == 0).then_some(())
        });
    }
    let init = m::InitProducerIdRequestData {
        transactional_id: Some(name()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let init = |client: &mut Connection| {
        eventually("InitProducerId", || {
            client
                .call(2, &init)
                .ok()
                .filter(|granted| granted.error_code == 0)
        })
    };
    let producer = init(&mut client);
    for offset in 1..=20 {
        commit_in_transaction(
            &mut client,
            producer.producer_id,
            producer.producer_epoch,
            i32::from(offset > 1),
            offset,
        );
    }
    eventually("compaction", || {
        // The first transaction and the producer's last five batches keep their markers.
        let batches = client.read_all("__consumer_offsets", 0, 0).unwrap().len();
        let records = ["__consumer_offsets", "__transaction_state"]
            .map(|topic| offsets(&mut client, topic).len());
        (batches <= 12 && records == [2, 1]).then_some(())
    });
    broker.kill();
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    let fetch = m::OffsetFetchRequestData {
        group_id: name(),
        topics: None,
        require_stable: true,
        ..Default::default()
    };
    let fetched = eventually("OffsetFetch", || {
        client
            .call(7, &fetch)
            .ok()
            .filter(|fetched| fetched.error_code == 0)
    });
    let committed: Vec<i64> = fetched.topics[0]
        .partitions
        .iter()
        .map(|partition| partition.committed_offset)
        .collect();
    assert_eq!(committed, [1, 20]);
    assert_eq!(init(&mut client).producer_id, producer.producer_id);
}

#[test]
fn compaction_keeps_to_its_io_rate() {
    let dir = tempfile::tempdir().unwrap();
    let site = Site::standalone(
        dir.path(),
        "log.cleaner.backoff.ms=10\nlog.cleaner.io.max.bytes.per.second=1000000\nlog.cleanup.policy=compact\nlog.segment.bytes=1048576\n",
    );
    let (broker, start) = (site.start(), Instant::now());
    let files = Certificates::generate();
    let lines = format!("key:{:01000}\n", 0).repeat(1_500);
    files
        .run(broker.address(), "", "produce t --key-separator :", &lines)
        .unwrap();
    let first = site.partition("t", 0).join(format!("{:020}.log", 0));
    wait_until("the pass", || {
        first.metadata().is_ok_and(|it| it.len() < 100_000)
    });
    // It reads the segment twice.
    assert!(start.elapsed().as_secs() >= 1);
}
