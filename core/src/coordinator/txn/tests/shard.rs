//! A shard's requests, markers and timers.

use super::host::*;
use crate::{
    controller::decide::OFFSETS_TOPIC,
    coordinator::{partition_for, shard::Shard, txn::records},
    event::Event,
    protocol::{ErrorCode as E, RequestBody, messages::AddOffsetsToTxnRequestData, text},
};

const DAY_MS: i64 = 86_400_000;

#[test]
fn next_transaction_waits_for_the_markers_and_has_only_its_own_partitions() {
    for (version, epoch, marker_version) in [(4, 0, 0), (5, 1, 2)] {
        for is_commit in [true, false] {
            let mut host = Host::new();
            let first = host.begin("a");
            host.call(add("a", first, &[1])).unwrap();
            let next = (first.0, epoch);
            assert_eq!(
                host.call((end("a", first, is_commit).0, version)),
                Ok(Some(next))
            );
            let token = host.send(add("a", next, &[2]));
            assert!(host.is_waiting(token) && host.allocations.is_empty());

            let marker = (next, is_commit, marker_version, partitions("t", &[0, 1]));
            assert_eq!(host.write_markers(), marker);
            assert_eq!(host.take(token), Ok(None));
            assert_eq!(host.deadline_ms(), Some(TIMEOUT_MS));
            host.call(end("a", next, true)).unwrap();
            assert_eq!(host.write_markers().3, partitions("t", &[2]));
            assert_eq!(host.deadline_ms(), Some(EXPIRATION_MS));
        }
    }
}

#[test]
fn blocked_request_fails_at_its_deadline_which_is_shorter_for_a_broker() {
    let next = (1, 1);
    for (request, wait_ms, error) in [
        (add("a", next, &[0]), 1_000, E::ConcurrentTransactions),
        (end("a", next, false), 1_000, E::ConcurrentTransactions),
        (verify("a", next, 0), 200, E::ConcurrentTransactions),
        (init("b", NEW), 1_000, E::CoordinatorLoadInProgress),
    ] {
        let mut host = Host::new();
        let producer = host.begin("a");
        host.call(end("a", producer, true)).unwrap();
        let token = host.send(request);
        assert_eq!(host.deadline_ms(), Some(wait_ms));
        host.advance(wait_ms - 1);
        assert!(host.is_waiting(token) && host.allocations.len() <= 1);
        host.advance(1);
        assert_eq!((host.take(token), host.deadline_ms()), (Err(error), None));
    }
}

#[test]
fn new_instance_gets_its_epoch_after_the_abort_of_the_open_transaction() {
    let mut host = Host::new();
    let old = host.begin("a");
    let token = host.send(init("a", NEW));
    assert!(host.is_waiting(token));
    assert_eq!(
        host.write_markers(),
        ((old.0, 1), false, 2, partitions("t", &[0]))
    );
    assert_eq!(host.take(token), Ok(Some((old.0, 2))));

    let records = host.log.len();
    for request in [init("a", old), add("a", old, &[0]), end("a", old, true)] {
        assert_eq!(host.call(request), Err(E::ProducerFenced));
    }
    assert_eq!((host.log.len(), host.events), (records, vec![]));
}

#[test]
fn zero_values_get_a_producer_id_other_than_zero_without_a_warning() {
    let mut host = Host::new();
    host.next_producer_id = 0;
    assert_eq!(host.call(init("a", (0, 0))), Ok(Some((1, 0))));
    assert_eq!(host.events, []);
}

#[test]
fn timeout_counts_from_the_first_partition_and_lets_the_producer_recover() {
    for lag_ms in [0, DAY_MS] {
        let mut host = Host::new();
        host.broker.lag_ms = lag_ms;
        let producer = host.begin("a");
        host.advance(TIMEOUT_MS - 1);
        host.call(add("a", producer, &[1])).unwrap();
        assert_eq!(host.deadline_ms(), Some(TIMEOUT_MS));
        host.advance(1);
        let timed_out = Event::TransactionTimedOut {
            transactional_id: "a".into(),
            timeout_ms: TIMEOUT_MS as i32,
        };
        assert_eq!(host.events, [timed_out]);
        let next = (producer.0, 1);
        assert_eq!(
            host.write_markers(),
            (next, false, 2, partitions("t", &[0, 1]))
        );
        assert_eq!(host.call(end("a", producer, true)), Err(E::InvalidTxnState));
        assert_eq!(host.call(init("a", producer)), Ok(Some(next)));
    }
}

#[test]
fn load_continues_the_timeout_and_never_extends_it_beyond_its_length() {
    for (lag_ms, left_ms) in [(0, TIMEOUT_MS - 4_000), (DAY_MS, TIMEOUT_MS)] {
        let mut host = Host::new();
        host.begin("a");
        host.advance(4_000);
        host.broker.lag_ms = lag_ms;
        host.shard = host.broker.load(&host.log);
        assert_eq!(host.deadline_ms(), Some(4_000 + left_ms));
    }
}

#[test]
fn idle_id_expires_on_time_and_only_its_last_holder_resumes_it() {
    let mut host = Host::new();
    let mut producer = host.start("a");
    for _ in 0..2 {
        host.advance(EXPIRATION_MS - 1);
        assert_eq!(host.events, []);
        host.advance(1);
        assert_eq!(host.expired(), ["a"]);
        assert_eq!((host.shard.bytes(), host.deadline_ms()), (0, None));

        // The holder is known, so nothing calls for a warning.
        assert_eq!(host.call(init("a", (99, 0))), Err(E::ProducerFenced));
        assert_eq!((host.shard.bytes(), host.events.len()), (0, 0));
        let next = (producer.0, producer.1 + 1);
        assert_eq!(host.call(init("a", producer)), Ok(Some(next)));
        producer = next;
    }
}

#[test]
fn only_a_changed_expiration_moves_the_timers_of_idle_ids() {
    let mut host = Host::new();
    host.start("a");
    host.advance(1_000);
    for (lag_ms, expiration_ms) in [(DAY_MS, EXPIRATION_MS), (0, 2 * EXPIRATION_MS)] {
        host.broker.lag_ms = lag_ms;
        host.broker.config = config(expiration_ms, MAX_BYTES);
        host.step(|shard, context, effects| shard.on_metadata(context, None, effects));
        assert_eq!(host.deadline_ms(), Some(expiration_ms));
    }
}

#[test]
fn verification_of_an_open_transaction_commits_a_record_and_changes_nothing() {
    let mut host = Host::new();
    let (open, idle) = (host.begin("a"), host.start("b"));
    let before = host.broker.load(&host.log);
    for (request, result, records) in [
        (verify("a", open, 0), Ok(None), 1),
        (add("a", open, &[0]), Ok(None), 0),
        (verify("a", (open.0, 9), 0), Err(E::ProducerFenced), 0),
        (verify("b", idle, 0), Err(E::TransactionAbortable), 0),
    ] {
        let written = host.log.len();
        assert_eq!(host.call(request), result);
        assert_eq!(host.log.len() - written, records, "{result:?}");
    }
    assert_eq!(difference(&host.shard, &before), None);
    host.start("b");
    assert!(difference(&host.shard, &before).is_some());
}

#[test]
fn invalid_request_leaves_no_record() {
    let mut host = Host::new();
    let producer = host.start("a");
    for (request, error) in [
        (init("", NEW), E::InvalidRequest),
        (add("a", producer, &[9, 0]), E::UnknownTopicOrPartition),
        (add("a", producer, &[0, 9]), E::OperationNotAttempted),
    ] {
        assert_eq!((host.call(request), host.log.len()), (Err(error), 1));
    }
}

#[test]
fn offsets_of_the_current_producer_add_the_groups_partition() {
    let add_offsets = |(producer_id, producer_epoch)| {
        let request = AddOffsetsToTxnRequestData {
            transactional_id: text("a"),
            producer_id,
            producer_epoch,
            group_id: text("g"),
            ..Default::default()
        };
        (RequestBody::AddOffsetsToTxn(request), 3)
    };
    let mut host = Host::new();
    let (fenced, producer) = (host.start("a"), host.start("a"));
    assert_eq!(host.call(add_offsets(fenced)), Err(E::ProducerFenced));
    assert_eq!(host.call(add_offsets(producer)), Ok(None));
    let stored = host.log.last().unwrap().value.as_ref().unwrap();
    assert!(!records::decode_value(stored).unwrap().is_v2);
    host.call(end("a", producer, true)).unwrap();
    let home = partitions(OFFSETS_TOPIC, &[partition_for("g", 50)]);
    assert_eq!(host.write_markers().3, home);
}
