//! Transactional offset commits.

use super::{
    offset_fetch_request::OffsetFetchRequestTopic,
    txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    *,
};

fn commit(
    host: &mut Host,
    version: i16,
    producer: Producer,
    topic: &str,
    offset: i64,
) -> Result<(), ErrorCode> {
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(text(topic))
        .with_partitions(vec![partition]);
    let request = TxnOffsetCommitRequestData {
        transactional_id: text(producer.name),
        group_id: text("g"),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        topics: vec![topic],
        ..Default::default()
    };
    result(host.round_trip(version, &request).topics[0].partitions[0].error_code)
}

fn fetch(host: &mut Host, topic: &str, require_stable: bool) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(text(topic))
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequestData::default()
        .with_group_id(text("g"))
        .with_require_stable(require_stable)
        .with_topics(Some(vec![topic]));
    let partition = &host.round_trip(7, &request).topics[0].partitions[0];
    result(partition.error_code).map(|()| partition.committed_offset)
}

#[test]
fn offset_of_a_crashed_producer_is_unstable_until_the_timeout() {
    let mut host = broker();
    let a = host.init("a");
    assert_eq!(
        commit(&mut host, 3, a, "orders", 4),
        Err(ErrorCode::InvalidTxnState)
    );
    commit(&mut host, 5, a, "orders", 5).unwrap();
    let a = host.end(V2, a, true).unwrap();
    commit(&mut host, 5, a, "orders", 6).unwrap();
    let mut host = start(host.kill());
    assert_eq!(
        fetch(&mut host, "orders", true),
        Err(ErrorCode::UnstableOffsetCommit)
    );
    assert_eq!(fetch(&mut host, "orders", false), Ok(5));
    host.wait(TIMEOUT_MS);
    assert_eq!(
        commit(&mut host, 5, a, "orders", 7),
        Err(ErrorCode::InvalidProducerEpoch)
    );
    assert_eq!(fetch(&mut host, "orders", true), Ok(5));
}

#[test]
fn later_record_wins_whichever_marker_is_last() {
    let mut host = broker();
    let (a, b) = (host.init("a"), host.init("b"));
    commit(&mut host, 5, a, "orders", 1).unwrap();
    commit(&mut host, 5, b, "orders", 2).unwrap();
    host.end(V2, b, true).unwrap();
    host.end(V2, a, true).unwrap();
    assert_eq!(fetch(&mut host, "orders", true), Ok(2));
    assert_eq!(fetch(&mut start(host.kill()), "orders", true), Ok(2));
}

#[test]
fn deleting_the_group_drops_its_pending_offsets() {
    let mut host = broker();
    let a = host.init("a");
    commit(&mut host, 5, a, "orders", 1).unwrap();
    host.round_trip(
        2,
        &DeleteGroupsRequestData::default().with_groups_names(vec![text("g")]),
    );
    host.end(V2, a, true).unwrap();
    assert_eq!(fetch(&mut host, "orders", true), Ok(-1));
    assert_eq!(fetch(&mut start(host.kill()), "orders", true), Ok(-1));
}

#[test]
fn offset_committed_once_survives_compaction_and_a_restart() {
    let small = [
        ("offsets.topic.segment.bytes", "1048576"),
        ("log.roll.ms", "1000"),
        ("log.cleaner.backoff.ms", "1000"),
        ("log.cleaner.delete.retention.ms", "1000"),
        ("log.cleaner.min.cleanable.ratio", "0.01"),
    ];
    let mut host = Host::start(Disk::default(), 1, &[&PROPERTIES[..], &small].concat());
    for (key_type, name) in [(0, "once"), (1, "orders")] {
        host.create(name);
        host.find(key_type, name);
    }
    let mut a = host.init("a");
    for offset in 0..60 {
        let is_commit = offset % 2 == 0;
        let topic = if offset == 0 || !is_commit {
            "once"
        } else {
            "orders"
        };
        commit(&mut host, 5, a, topic, offset).unwrap();
        a = host.end(V2, a, is_commit).unwrap();
        host.now.wall = crate::time::Timestamp::from_millis(host.now.wall.as_millis() + 2_000);
        // The cleaner takes one step per timer.
        (0..200).for_each(|_| host.wait(10));
    }
    let logs = host
        .disk
        .paths()
        .into_iter()
        .filter(|name| name.contains("__consumer_offsets") && name.ends_with(".log"))
        .map(|name| host.disk.content(&name).unwrap());
    let batches: usize = logs.map(|log| BatchIter::new(log, 0).count()).sum();
    assert!(
        (4..60).contains(&batches),
        "{batches} of 120 batches are left"
    );
    let mut host = start(host.kill());
    assert_eq!(
        ["once", "orders"].map(|topic| fetch(&mut host, topic, true)),
        [Ok(0), Ok(58)]
    );
    assert_eq!(host.state("a").unwrap(), "CompleteAbort");
}

#[test]
fn marker_resolves_pending_offsets_during_a_rebalance() {
    for (is_commit, expected) in [(true, 5), (false, -1)] {
        let mut host = broker();
        let a = host.init("a");
        commit(&mut host, 5, a, "orders", 5).unwrap();
        // The member never sends SyncGroup, so the rebalance does not end.
        let protocol =
            join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
        let join = JoinGroupRequestData {
            group_id: text("g"),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 45_000,
            protocol_type: text("consumer"),
            protocols: vec![protocol],
            ..Default::default()
        };
        assert_eq!(host.round_trip(3, &join).error_code, 0);
        assert_eq!(
            fetch(&mut host, "orders", true),
            Err(ErrorCode::UnstableOffsetCommit)
        );
        host.end(V2, a, is_commit).unwrap();
        assert_eq!(fetch(&mut host, "orders", true), Ok(expected));
        let described = host.round_trip(
            5,
            &DescribeGroupsRequestData::default().with_groups(vec![text("g")]),
        );
        assert_eq!(
            described.groups[0].group_state.as_str(),
            "CompletingRebalance"
        );
    }
}
