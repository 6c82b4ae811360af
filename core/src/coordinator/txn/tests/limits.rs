//! The limits on a shard's memory, records and waiting requests.

use super::host::*;
use crate::{
    controller::decide::TRANSACTIONS_TOPIC, coordinator::shard::Shard, event::Event, ids::Uuid,
    protocol::ErrorCode as E,
};

/// Returns one of so many shards that eviction leaves it only three ids on a full broker.
fn small_shard() -> Host {
    let mut host = Host::new();
    create_topic(
        &mut host.broker.image,
        TRANSACTIONS_TOPIC,
        Uuid([1; 16]),
        512,
    );
    host
}

fn start_in_turn(host: &mut Host, ids: &[&str]) {
    for id in ids {
        host.advance(1);
        host.start(id);
    }
}

#[test]
fn only_a_new_id_evicts_and_only_down_to_the_limit() {
    let mut host = small_shard();
    start_in_turn(&mut host, &["a", "b", "c", "d"]);
    host.broker.other_shards_bytes = MAX_BYTES - host.shard.bytes();
    start_in_turn(&mut host, &["e", "e"]);
    assert_eq!(host.events, []);
    start_in_turn(&mut host, &["f"]);
    assert_eq!(host.expired(), ["a"]);
    host.broker.other_shards_bytes = MAX_BYTES;
    start_in_turn(&mut host, &["g"]);
    assert_eq!(host.expired(), ["b", "c"]);
}

#[test]
fn open_transaction_is_never_evicted() {
    let mut host = small_shard();
    host.begin("a");
    start_in_turn(&mut host, &["b", "c"]);
    host.broker.other_shards_bytes = MAX_BYTES;
    start_in_turn(&mut host, &["d", "e", "f"]);
    assert_eq!(host.expired(), ["b", "c"]);
}

#[test]
fn commit_is_not_evicted_while_its_producer_may_retry_it() {
    for (age_ms, evicted) in [(59_999, "b"), (60_000, "a")] {
        let mut host = small_shard();
        let producer = host.begin("a");
        host.call(end("a", producer, true)).unwrap();
        host.write_markers();
        start_in_turn(&mut host, &["b", "c", "d"]);
        host.advance(age_ms - host.broker.millis);
        host.broker.other_shards_bytes = MAX_BYTES;
        host.start("e");
        assert_eq!(host.expired(), [evicted]);
    }
}

#[test]
fn full_broker_rejects_new_ids_first_and_always_ends_transactions() {
    let (new_ids, existing) = (MAX_BYTES / 4 * 7, MAX_BYTES * 2);
    let (producer, full) = ((1, 0), Err(E::PolicyViolation));
    for (request, used, result) in [
        (init("b", NEW), new_ids, Ok(Some((2, 0)))),
        (init("b", NEW), new_ids + 1, full),
        (add("a", producer, &[1]), existing, Ok(None)),
        (add("a", producer, &[1]), existing + 1, full),
        (end("a", producer, true), existing + 1, Ok(Some((1, 1)))),
    ] {
        let mut host = Host::new();
        host.begin("a");
        host.broker.other_shards_bytes = used - host.shard.bytes();
        let records = host.log.len();
        assert_eq!(host.call(request), result, "{used}");
        assert_eq!(host.log.len() > records, result.is_ok());
        let has_warned = matches!(host.events[..], [Event::TransactionRejected { .. }]);
        assert_eq!(has_warned, result.is_err(), "{:?}", host.events);
    }
}

#[test]
fn raised_limit_applies_without_a_reload() {
    let mut host = Host::new();
    host.broker.other_shards_bytes = 2 * MAX_BYTES;
    assert_eq!(host.call(init("a", NEW)), Err(E::PolicyViolation));
    host.broker.config = config(EXPIRATION_MS, 4 * MAX_BYTES);
    host.step(|shard, context, effects| shard.on_metadata(context, None, effects));
    host.start("a");
}

#[test]
fn long_ids_and_partitions_count_towards_the_limit() {
    let bytes = |id: &str, indexes: &[i32]| {
        let mut host = Host::new();
        let producer = host.start(id);
        host.call(add(id, producer, indexes)).unwrap();
        host.shard.bytes()
    };
    assert!(bytes("a", &[0]) < bytes("a", &[0, 1]).min(bytes("long", &[0])));
}

#[test]
fn transaction_that_is_accepted_has_room_for_the_records_that_end_it() {
    let is_accepted = |max_record_bytes: usize| {
        let mut host = Host::new();
        let producer = host.start("a");
        host.broker.max_record_bytes = max_record_bytes;
        if let Err(error) = host.call(add("a", producer, &[0, 1, 2, 3])) {
            assert_eq!(error, E::PolicyViolation);
            return false;
        }
        host.call(end("a", producer, true)).unwrap();
        host.write_markers();
        true
    };
    assert!((40..120).step_by(2).find(|bytes| is_accepted(*bytes)) > Some(40));
}

#[test]
fn at_most_64_requests_wait_for_one_id() {
    let mut host = Host::new();
    for _ in 0..64 {
        let token = host.send(init("a", NEW));
        assert!(host.is_waiting(token));
    }
    let token = host.send(init("a", NEW));
    assert_eq!(host.take(token), Err(E::CoordinatorLoadInProgress));
}
