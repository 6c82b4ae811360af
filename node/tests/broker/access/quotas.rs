//! Produce and fetch quotas. Times are only bounded from below, so a slow machine cannot fail these tests.

use std::time::{Duration, Instant};

use seedlog_core::protocol::messages::alter_client_quotas_request::{
    EntityData, EntryData, OpData,
};
use seedlog_test_support::{paths::temp_dir, raw::Batch};

use super::*;

const PRODUCE: &str = "producer_byte_rate";
const ALICE: (&str, Option<&str>) = ("user", Some("alice"));

fn start(dir: &Path) -> Node {
    Node::start(
        dir,
        "allow.everyone.if.no.acl.found=true\nquota.window.num=2",
    )
}

fn set(node: &Node, entity: &[(&str, Option<&str>)], key: &str, value: f64) -> i16 {
    let entity = entity.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.map(text))
    });
    let entry = EntryData::default()
        .with_entity(entity.collect())
        .with_ops(vec![
            OpData::default().with_key(text(key)).with_value(value),
        ]);
    let response = node.client("admin").call(
        1,
        &m::AlterClientQuotasRequestData::default().with_entries(vec![entry]),
    );
    response.unwrap().entries[0].error_code
}

#[test]
fn the_most_specific_quota_applies() {
    let dir = temp_dir();
    let node = start(dir.path());
    let (any_user, any_client, client) = (
        ("user", None),
        ("client-id", None),
        ("client-id", Some("raw")),
    );
    let entities: [&[_]; 8] = [
        &[any_client],
        &[client],
        &[any_user],
        &[any_user, any_client],
        &[any_user, client],
        &[ALICE],
        &[ALICE, any_client],
        &[ALICE, client],
    ];
    let bytes = Generator::run(
        m::ProduceRequestData::API,
        9,
        Style::Valid(0),
        node.topic_ids,
    )
    .frame
    .len() as i32
        - 4;
    for (rate, entity) in (1..).zip(entities) {
        assert_eq!(set(&node, entity, PRODUCE, f64::from(rate)), 0);
        let response = node.send::<m::ProduceRequestData>("alice", 9, Style::Valid(0));
        assert_eq!(
            response.throttle_time_ms,
            bytes * 1000 / rate - 1000,
            "{entity:?}"
        );
    }
    for (is_strict, count) in [(false, 6), (true, 2)] {
        let users = m::describe_client_quotas_request::ComponentData::default()
            .with_entity_type(text("user"))
            .with_match_type(2);
        let request = m::DescribeClientQuotasRequestData::default()
            .with_components(vec![users])
            .with_strict(is_strict);
        assert_eq!(
            node.client("admin")
                .call(1, &request)
                .unwrap()
                .entries
                .unwrap()
                .len(),
            count
        );
    }
    for value in [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY] {
        assert_eq!(set(&node, &[ALICE], PRODUCE, value), 42);
    }
    assert_eq!(set(&node, &[ALICE], "request_percentage", 50.0), 42);
}

#[test]
fn a_producer_without_acks_is_throttled_and_loses_nothing_when_it_disconnects() {
    let dir = temp_dir();
    let node = start(dir.path());
    set(&node, &[ALICE], PRODUCE, 10_000.0);
    let (mut alice, began) = (node.client("alice"), Instant::now());
    for _ in 0..21 {
        alice
            .send_produce(TOPIC.1, 0, &[(0, Batch::of(&[vec![1; 1000]], 1).bytes)])
            .unwrap();
    }
    drop(alice);
    let mut admin = node.client("admin");
    eventually("all records", || {
        (admin.offset_at(TOPIC.1, 0, -1).unwrap().2 == 21).then_some(())
    });
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[test]
fn reconnecting_does_not_evade_a_fetch_quota() {
    let dir = temp_dir();
    let node = start(dir.path());
    for _ in 0..3 {
        node.client("admin").append(TOPIC.1, &[1; 2000]).unwrap();
    }
    set(&node, &[ALICE], "consumer_byte_rate", 10.0);
    for (user, batches) in [("alice", 1), ("alice", 0), ("admin", 3)] {
        let response = node.send::<m::FetchRequestData>(user, 12, Style::Valid(0));
        assert_eq!(
            response.responses[0].partitions[0]
                .records
                .as_ref()
                .unwrap()
                .len()
                / 2000,
            batches
        );
        assert_eq!(response.throttle_time_ms > 100_000, user == "alice");
    }
}
