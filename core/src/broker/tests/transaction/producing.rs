//! Isolation, fencing and administration on one broker.

use super::{
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    *,
};
use crate::time::Timestamp;

fn committed_offset_at(host: &mut Host, timestamp: i64) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(text("orders"))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequestData::default()
        .with_replica_id(-1)
        .with_isolation_level(1)
        .with_topics(vec![topic]);
    host.round_trip(7, &request).topics[0].partitions[0].offset
}

fn abort_marker(
    host: &mut Host,
    producer: Producer,
    coordinator_epoch: i32,
    transaction_version: i8,
) -> Result<(), ErrorCode> {
    let topic = WritableTxnMarkerTopic::default()
        .with_name(text("orders"))
        .with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        coordinator_epoch,
        transaction_version,
        topics: vec![topic],
        ..Default::default()
    };
    let response = host.round_trip(
        2,
        &WriteTxnMarkersRequestData::default().with_markers(vec![marker]),
    );
    result(response.markers[0].topics[0].partitions[0].error_code)
}

#[test]
fn read_committed_stops_at_the_oldest_open_transaction_across_restarts() {
    for end in [Host::kill, Host::stop] {
        let mut host = broker();
        let (a, b) = (host.init("a"), host.init("b"));
        host.add(a).unwrap();
        assert_eq!([host.write(V1, a, 0), host.write(V2, b, 0)], [Ok(0), Ok(1)]);
        assert_eq!(host.read(0), (vec![], 0, vec![]));
        assert_eq!(
            [-1, 5].map(|time| committed_offset_at(&mut host, time)),
            [0, -1]
        );
        host.end(V1, a, false).unwrap();
        let mut host = start(end(host));
        assert_eq!(host.read(0), (vec![0], 1, vec![0]));
        assert_eq!(host.read(2), (vec![], 1, vec![]));
        host.end(V2, b, true).unwrap();
        assert_eq!(host.read(0), (vec![0, 1, 2, 3], 4, vec![0]));
        assert_eq!(
            host.read(3),
            (vec![3], 4, vec![]),
            "a final marker is returned"
        );
    }
}

#[test]
fn write_outside_a_transaction_is_rejected() {
    let mut host = broker();
    let a = host.init("a");
    assert_eq!(host.write(V1, a, 0), Err(ErrorCode::InvalidTxnState));
    host.add(a).unwrap();
    host.end(V1, a, false).unwrap();
    assert_eq!(host.write(11, a, 0), Err(ErrorCode::TransactionAbortable));
    assert_eq!(
        host.write(V2, Producer { id: 99, ..a }, 0),
        Err(ErrorCode::InvalidProducerIdMapping)
    );
    assert_eq!(host.read(0), (vec![0], 1, vec![]));
}

#[test]
fn late_v2_requests_do_not_touch_the_next_transaction() {
    let mut host = broker();
    let first = host.init("a");
    assert_eq!(
        host.write(V2, first, 1),
        Err(ErrorCode::OutOfOrderSequenceNumber)
    );
    let second = host.end(V2, first, false).unwrap();
    assert_eq!(host.end(V2, first, false), Ok(second));
    assert_eq!(host.end(V2, first, true), Err(ErrorCode::InvalidTxnState));
    assert_eq!(abort_marker(&mut host, second, 0, 2), Ok(()));
    assert_eq!(host.write(V2, second, 0), Ok(2));
    assert_eq!(
        host.write(V2, first, 0),
        Err(ErrorCode::InvalidProducerEpoch)
    );
    assert_eq!(host.end(V2, first, false), Err(ErrorCode::ProducerFenced));
    assert_eq!(
        abort_marker(&mut host, second, 0, 2),
        Err(ErrorCode::InvalidProducerEpoch)
    );
    assert_eq!(host.read(0).1, 2);
}

#[test]
fn new_instance_aborts_and_fences_the_old_one() {
    let mut host = broker();
    let old = host.init("a");
    host.write(V2, old, 0).unwrap();
    assert_eq!(host.init("a"), Producer { epoch: 2, ..old });
    assert_eq!(host.read(0), (vec![0, 1], 2, vec![0]));
    assert_eq!(host.write(V1, old, 1), Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(
        [host.end(V1, old, true), host.recover(old)],
        [Err(ErrorCode::ProducerFenced); 2]
    );
}

#[test]
fn transaction_times_out_after_a_restart_and_the_idle_id_expires() {
    let mut host = broker();
    let a = host.init("a");
    host.write(V2, a, 0).unwrap();
    let mut host = start(host.stop());
    host.wait(TIMEOUT_MS - 1_000);
    assert_eq!(host.read(0).1, 0);
    host.wait(1_000);
    assert_eq!(host.read(0), (vec![0, 1], 2, vec![0]));
    assert_eq!(host.end(V1, a, true), Err(ErrorCode::ProducerFenced));
    assert_eq!(host.recover(a), Ok(Producer { epoch: 1, ..a }));
    host.wait(200_000);
    assert_eq!(
        start(host.kill()).state("a"),
        Err(ErrorCode::TransactionalIdNotFound)
    );
}

#[test]
fn marker_is_retried_after_a_failed_write_or_a_crash() {
    for crashes in [false, true] {
        let mut host = broker();
        let a = host.init("a");
        host.write(V2, a, 0).unwrap();
        host.fill_disk(Some("orders"));
        host.end(V2, a, true).unwrap();
        assert_eq!(
            (host.read(0).1, host.state("a").unwrap().as_str()),
            (0, "PrepareCommit")
        );
        host.fill_disk(None);
        if crashes {
            host = start(host.kill());
        }
        host.wait(1_000);
        assert_eq!(host.read(0), (vec![0, 1], 2, vec![]));
        assert_eq!(host.state("a").unwrap(), "CompleteCommit");
    }
}

#[test]
fn emptied_or_deleted_topic_holds_nothing_up() {
    let mut host = broker();
    let a = host.init("a");
    host.write(V2, a, 0).unwrap();
    let a = host.end(V2, a, false).unwrap();
    let topic = DeleteRecordsTopic::default()
        .with_name(text("orders"))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(2)]);
    let deleted = host.round_trip(
        2,
        &DeleteRecordsRequestData::default()
            .with_topics(vec![topic])
            .with_timeout_ms(1_000),
    );
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 2);
    let mut host = start(host.kill());
    assert_eq!(host.read(2), (vec![], 2, vec![]));
    assert_eq!(host.write(V2, a, 0), Ok(2));
    host.round_trip(
        5,
        &DeleteTopicsRequestData::default()
            .with_topic_names(vec![text("orders")])
            .with_timeout_ms(1_000),
    );
    let a = host.end(V2, a, true).unwrap();
    assert_eq!(host.add(a), Err(ErrorCode::UnknownTopicOrPartition));
}

#[test]
fn operator_can_abort_and_a_deposed_coordinator_cannot() {
    let mut host = broker();
    let a = host.init("a");
    host.write(V2, a, 0).unwrap();
    abort_marker(&mut host, a, 5, 0).unwrap();
    let mut host = start(host.stop());
    assert_eq!(
        abort_marker(&mut host, a, 4, 0),
        Err(ErrorCode::TransactionCoordinatorFenced)
    );
    assert_eq!(host.read(0), (vec![0, 1], 2, vec![0]));
}

#[test]
fn transaction_without_a_coordinator_is_reported_until_it_is_aborted_also_after_restarts() {
    let message = |host: &Host| {
        let messages = host.broker.conditions().into_iter().map(|it| it.message);
        Vec::from_iter(messages).join("\n")
    };
    let mut host = broker();
    let a = host.init("a");
    host.write(V2, a, 0).unwrap();
    host.wait(20_000);
    assert_eq!(message(&host), "");

    let unprotect = crate::test_requests::set_config_request(
        "__transaction_state",
        "seedlog.protected",
        "false",
    );
    host.poll(1, &unprotect);
    let delete = DeleteTopicsRequestData::default()
        .with_topic_names(vec![text("__transaction_state")])
        .with_timeout_ms(10_000);
    assert_eq!(host.poll(5, &delete).responses[0].error_code, 0);
    host.wait(3_000);
    assert!(message(&host).contains("offset 0 of orders-0 lost its coordinator's state"));
    let mut host = start(host.kill());
    host.wait(6_000);
    assert!(message(&host).contains("lost its coordinator's state"));

    // Once the topic is back, only its age shows a restarted broker that the transaction hangs.
    host.find(1, "a");
    let mut host = start(host.kill());
    host.now.wall = Timestamp::from_millis(host.now.wall.as_millis() + 1_300_000);
    host.wait(1_300_000);
    host.wait(6_000);
    assert!(message(&host).contains("outlasted transaction.max.timeout.ms"));
    abort_marker(&mut host, a, 5, 0).unwrap();
    host.wait(3_000);
    assert_eq!(message(&host), "");
}

#[test]
fn list_applies_its_filters() {
    let mut host = broker();
    let (a, b) = (host.init("a"), host.init("app:é/1"));
    host.add(a).unwrap();
    let all = ListTransactionsRequestData::default;
    let pattern = |pattern| all().with_transactional_id_pattern(Some(text(pattern)));
    for (request, producer) in [
        (all().with_state_filters(vec![text("Ongoing")]), a),
        (all().with_producer_id_filters(vec![b.id]), b),
        (pattern("a"), a),
        (pattern("app:.*"), b),
    ] {
        let listed = host.round_trip(2, &request).transaction_states;
        assert_eq!(
            listed.iter().map(|txn| txn.producer_id).collect::<Vec<_>>(),
            [producer.id]
        );
    }
    assert_eq!(
        result(host.round_trip(2, &pattern("(")).error_code),
        Err(ErrorCode::InvalidRegularExpression)
    );
}
