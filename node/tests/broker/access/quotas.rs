//! Client quotas. Times are only bounded from below, so a slow machine cannot fail these tests.

use std::time::{Duration, Instant};

use seedlog_core::protocol::messages::alter_client_quotas_request::{
    EntityData, EntryData, OpData,
};
use seedlog_test_support::{paths::temp_dir, raw::Batch};

use super::*;

const PRODUCE: &str = "producer_byte_rate";
const REQUESTS: &str = "request_percentage";
const MUTATIONS: &str = "controller_mutation_rate";
const CONNECTIONS: &str = "connection_creation_rate";
const ALICE: (&str, Option<&str>) = ("user", Some("alice"));

fn start(dir: &Path) -> Node {
    Node::start(
        dir,
        "allow.everyone.if.no.acl.found=true\nquota.window.num=2",
    )
}

fn set(node: &Node, entity: &[(&str, Option<&str>)], key: &str, value: f64) -> i16 {
    set_all(&mut node.client("admin"), entity, &[(key, value)])
}

fn set_all(admin: &mut Connection, entity: &[(&str, Option<&str>)], quotas: &[(&str, f64)]) -> i16 {
    let entity = entity.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.map(text))
    });
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(
        quotas
            .iter()
            .map(|(key, value)| OpData::default().with_key(text(key)).with_value(*value))
            .collect(),
    );
    let response = admin.call(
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

#[test]
fn one_change_sets_all_four_quotas_of_a_user_and_survives_a_kill() {
    let dir = temp_dir();
    let mut node = start(dir.path());
    let quotas = [
        ("consumer_byte_rate", 2e6),
        (MUTATIONS, 0.1),
        (PRODUCE, 1e6),
        (REQUESTS, 55.5),
    ];
    assert_eq!(set_all(&mut node.client("admin"), &[ALICE], &quotas), 0);
    let ip = |name| ("ip", Some(name));
    for (entity, key, value) in [
        (&[ALICE][..], REQUESTS, 0.0),
        (&[ALICE], MUTATIONS, f64::NAN),
        (&[ALICE], CONNECTIONS, 1.0),
        (&[ALICE, ip("::1")], CONNECTIONS, 1.0),
        (&[ip("::1")], PRODUCE, 1.0),
        (&[ip("::1")], CONNECTIONS, 1.5),
        (&[ip("127.0.0.0/8")], CONNECTIONS, 1.0),
    ] {
        assert_eq!(set(&node, entity, key, value), 42, "{entity:?} {key}");
    }
    node.process.kill();
    node.process = node.site.start();
    let described = node
        .client("admin")
        .call(1, &m::DescribeClientQuotasRequestData::default());
    let entries = described.unwrap().entries.unwrap();
    let values = entries.iter().flat_map(|it| &it.values);
    assert_eq!(
        Vec::from_iter(values.map(|it| (it.key.as_str(), it.value))),
        quotas
    );
}

#[test]
fn quotas_other_than_byte_rates_need_feature_level_6() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "seedlog.initial.metadata.version=5");
    assert_eq!(
        [REQUESTS, PRODUCE].map(|key| set(&node, &[ALICE], key, 5.0)),
        [42, 0]
    );
}

#[test]
fn request_percentage_delays_each_kind_of_request_by_at_most_a_window() {
    let dir = temp_dir();
    let node = start(dir.path());
    set(&node, &[ALICE], REQUESTS, 1e-6);
    // The longer of two throttle times applies.
    set(&node, &[ALICE], "consumer_byte_rate", 1e9);
    for (user, millis) in [("alice", 1000), ("admin", 0)] {
        let produce = node.send::<m::ProduceRequestData>(user, 9, Style::Valid(0));
        let metadata = node.send::<m::MetadataRequestData>(user, 12, Style::Valid(0));
        let fetch = node.send::<m::FetchRequestData>(user, 12, Style::Valid(0));
        assert_eq!(
            [
                produce.throttle_time_ms,
                metadata.throttle_time_ms,
                fetch.throttle_time_ms
            ],
            [millis; 3]
        );
    }
    let (mut alice, began) = (node.client("alice"), Instant::now());
    for _ in 0..2 {
        alice.topics().unwrap();
    }
    assert!(began.elapsed() >= Duration::from_millis(990));
}

#[test]
fn request_percentage_spares_the_requests_of_brokers() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    set(&node, &[("user", None)], REQUESTS, 1e-6);
    for (user, id, replica, millis) in [
        ("admin", "broker-2", 2, 0),
        ("admin", "broker-2-txn", -1, 0),
        ("admin", "app", -1, 1000),
        ("alice", "broker-2-txn", 2, 1000),
    ] {
        let request = m::ListOffsetsRequestData::default().with_replica_id(replica);
        let frame = seedlog_core::protocol::encode_request(7, 1, id, &request).unwrap();
        let mut client = node.client(user);
        client.send_bytes(&frame).unwrap();
        let frame = client.read_frame().unwrap().into();
        let (_, response) = decode_response::<m::ListOffsetsRequestData>(7, &frame).unwrap();
        assert_eq!(response.throttle_time_ms, millis, "{user} {id}");
    }
    // The burst covers one small request, but not the registry's command.
    set(&node, &[("user", None)], REQUESTS, 3e-4);
    let command = seedlog_core::registry::Command::Subject("s".repeat(50_000));
    node.client("admin").call(0, &command.to_request()).unwrap();
    let next = node.send::<m::ListGroupsRequestData>("admin", 1, Style::Valid(0));
    assert_eq!(next.throttle_time_ms, 0);
}

#[test]
fn a_failed_automatic_creation_uses_no_mutation_quota() {
    let dir = temp_dir();
    let node = start(dir.path());
    set(&node, &[ALICE], MUTATIONS, 1e-4);
    for (name, code) in [("not a name", 17), ("first", 0), ("second", 3)] {
        let topic = m::MetadataRequestTopic::default().with_name(Some(text(name)));
        let request = m::MetadataRequestData::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        let response = node.client("alice").call(12, &request).unwrap();
        assert_eq!(
            (response.topics[0].error_code, response.throttle_time_ms),
            (code, 0),
            "{name}"
        );
    }
}

#[test]
fn controller_mutation_rate_admits_topics_while_there_is_credit() {
    let dir = temp_dir();
    let node = Node::start(
        dir.path(),
        "allow.everyone.if.no.acl.found=true\ncontroller.quota.window.num=3000",
    );
    // A burst of three partitions.
    set(&node, &[ALICE], MUTATIONS, 0.001);
    let create = |user, version, topics: &[(&str, i32, i16)]| {
        let topics = topics.iter().map(|&(name, partitions, replicas)| {
            m::CreatableTopic::default()
                .with_name(text(name))
                .with_num_partitions(partitions)
                .with_replication_factor(replicas)
        });
        let request = m::CreateTopicsRequestData::default()
            .with_topics(topics.collect())
            .with_timeout_ms(30_000);
        let mut response = node.client(user).call(version, &request).unwrap();
        response.topics.sort_by_key(|it| it.name.to_string());
        (
            Vec::from_iter(response.topics.iter().map(|it| it.error_code)),
            response.throttle_time_ms,
        )
    };
    assert_eq!(create("alice", 7, &[("invalid", 100, 9)]), (vec![38], 0));
    assert_eq!(
        create("alice", 7, &[("a", 2, 1), ("b", 2, 1), ("c", 1, 1)]),
        (vec![0, 0, 89], 300_000)
    );
    assert_eq!(create("alice", 7, &[("a", 2, 1)]), (vec![36], 0));
    assert_eq!(create("alice", 5, &[("old", 1, 1)]), (vec![0], 300_000));
    assert_eq!(create("admin", 7, &[("c", 1, 1)]), (vec![0], 0));
    for version in [5, 6] {
        let response = node.send::<m::DeleteTopicsRequestData>("alice", version, Style::Valid(0));
        assert_eq!(response.responses[0].error_code, 89);
    }
    let more = m::CreatePartitionsTopic::default()
        .with_name(text("a"))
        .with_count(3)
        .with_assignments(None);
    let request = m::CreatePartitionsRequestData::default()
        .with_topics(vec![more])
        .with_timeout_ms(30_000);
    assert_eq!(
        node.client("alice").call(3, &request).unwrap().results[0].error_code,
        89
    );
    let auto = m::MetadataRequestTopic::default().with_name(Some(text("auto")));
    let request = m::MetadataRequestData::default()
        .with_topics(Some(vec![auto]))
        .with_allow_auto_topic_creation(true);
    for (user, code) in [("alice", 3), ("admin", 0)] {
        assert_eq!(
            node.client(user).call(12, &request).unwrap().topics[0].error_code,
            code
        );
    }
}

#[test]
fn connection_creation_rate_closes_the_excess_but_not_on_the_controller_listener() {
    let dir = temp_dir();
    let node = start(dir.path());
    let mut admin = node.client("admin");
    let served = |listener| {
        let connections = [(); 30].map(|()| node.connect(listener));
        connections
            .into_iter()
            .filter_map(|mut it| it.call(0, &m::ApiVersionsRequestData::default()).ok())
            .count() as u64
    };
    assert_eq!(
        set_all(&mut admin, &[("ip", None)], &[(CONNECTIONS, 1.0)]),
        0
    );
    let began = Instant::now();
    let count = served(Listener::Broker);
    assert!(
        (1..=began.elapsed().as_secs() + 2).contains(&count),
        "{count}"
    );
    assert_eq!(served(Listener::Controller), 30);
    set_all(
        &mut admin,
        &[("ip", Some("::ffff:127.0.0.1"))],
        &[(CONNECTIONS, 100.0)],
    );
    assert_eq!(served(Listener::Broker), 30);
}

#[test]
fn default_quotas_spare_the_dead_letters_of_brokers() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    set_all(
        &mut node.client("admin"),
        &[("user", None)],
        &[(PRODUCE, 1.0), (REQUESTS, 1e-6)],
    );
    for user in ["admin", "alice"] {
        let request = m::ProduceRequestData::default().with_acks(-1);
        let frame = seedlog_core::protocol::encode_request(9, 1, "broker-2-txn", &request).unwrap();
        let mut client = node.client(user);
        client.send_bytes(&frame).unwrap();
        let frame = client.read_frame().unwrap().into();
        let (_, response) = decode_response::<m::ProduceRequestData>(9, &frame).unwrap();
        assert_eq!(response.throttle_time_ms > 1000, user == "alice");
        assert_eq!(response.throttle_time_ms == 0, user == "admin");
    }
}
