//! Clients that share a quota take turns, and a change of the quota applies at once.

use super::{
    Call,
    single::{CLIENT, Disk, Host, produce_request},
};
use crate::{
    controller::image::QuotaKey,
    ids::ConnectionId,
    protocol::{
        ClientRequest, decode_response, encode_request,
        messages::{
            AlterClientQuotasRequestData, FetchRequestData,
            alter_client_quotas_request::{EntityData, EntryData, OpData},
            wire::fetch_request::FetchPartition,
        },
    },
    test_requests::{creatable_topic, create_topics_request, fetch_topic},
};

const STEP_MS: u64 = 100;

const fn connection(client: usize) -> ConnectionId {
    ConnectionId(100 + client as u64)
}

fn host(clients: usize, properties: &[(&str, &str)]) -> Host {
    let mut host = Host::start(Disk::default(), 1, properties);
    host.create("t");
    for client in 0..clients {
        let peer = ([127, 0, 0, 1], 5009).into();
        host.handle(Call::connected(connection(client), peer));
    }
    host
}

/// Sets or removes a quota of a client id, and leaves the responses of other clients in `host.sent`.
fn set(host: &mut Host, client_id: &str, key: &str, value: Option<f64>) {
    let entity = EntityData::default()
        .with_entity_type("client-id".to_owned().into())
        .with_entity_name((!client_id.is_empty()).then(|| client_id.to_owned().into()));
    let op = OpData::default()
        .with_key(key.to_owned().into())
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![op]);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    let response = host.round_trip_on(CLIENT, 1, &request).unwrap();
    assert_eq!(response.entries[0].error_code, 0);
}

/// The client's number is its correlation id.
fn send<R: ClientRequest>(host: &mut Host, client: usize, version: i16, request: &R) {
    let frame = encode_request(version, client as i32, "app", request).unwrap();
    host.handle(Call::request(connection(client), &frame));
}

fn receive<R: ClientRequest>(host: &mut Host, version: i16) -> Option<(usize, R::Response)> {
    let frame = host.sent.pop_front()?.slice(4..);
    let client = u32::from_be_bytes(*frame.first_chunk().unwrap());
    Some((
        client as usize,
        decode_response::<R>(version, &frame).unwrap().1,
    ))
}

/// Lets every client repeat a request as fast as it can, and checks that all get about the same. Returns the sum of what they got.
fn compete<R: ClientRequest>(
    host: &mut Host,
    (clients, seconds): (usize, u64),
    version: i16,
    mut request: impl FnMut() -> R,
    served: impl Fn(R::Response) -> usize,
) -> usize {
    let (mut totals, mut idle) = (vec![0; clients], Vec::from_iter(0..clients));
    for _ in 0..seconds * 1000 / STEP_MS {
        for client in idle.drain(..) {
            send(host, client, version, &request());
        }
        host.wait(STEP_MS);
        while let Some((client, response)) = receive::<R>(host, version) {
            totals[client] += served(response);
            idle.push(client);
        }
    }
    assert_eq!(host.closed, []);
    let sum = totals.iter().sum();
    let is_fair = |total: &usize| (sum / 2..=sum * 2).contains(&(total * clients));
    assert!(sum > 0 && totals.iter().all(is_fair), "{totals:?}");
    sum
}

fn fetch(max_wait_ms: i32) -> FetchRequestData {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    FetchRequestData::default()
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_topics(vec![fetch_topic("t", vec![partition])])
}

/// One round of all producers is worth 100 s.
#[test]
fn producers_that_share_a_quota_take_turns() {
    let mut host = host(100, &[]);
    set(&mut host, "app", QuotaKey::PRODUCE, Some(10_000.0));
    let request = produce_request("t", 1, &[&"x".repeat(10_000)]);
    let stored = compete(
        &mut host,
        (100, 400),
        9,
        || request.clone(),
        |response| usize::from(response.responses[0].partition_responses[0].error_code == 0),
    );
    assert!((400..=510).contains(&stored), "{stored}");
}

#[test]
fn consumers_that_share_a_quota_take_turns_and_wait_briefly() {
    let mut host = host(200, &[]);
    for _ in 0..100 {
        host.produce("t", 1, &[&"x".repeat(1_000)]);
    }
    set(&mut host, "app", QuotaKey::FETCH, Some(50_000.0));
    let bytes = compete(
        &mut host,
        (200, 400),
        11,
        || fetch(0),
        |response| {
            assert!(response.throttle_time_ms < 30_000);
            let records = &response.responses[0].partitions[0].records;
            records.as_ref().map_or(0, |it| it.len())
        },
    );
    assert!((390..=440).contains(&(bytes / 50_000)), "{bytes}");
}

#[test]
fn clients_that_share_a_request_quota_take_turns() {
    let mut host = host(50, &[]);
    set(&mut host, "app", QuotaKey::REQUESTS, Some(0.001));
    compete(&mut host, (50, 20), 11, || fetch(0), |_| 1);
}

#[test]
fn clients_that_share_a_mutation_quota_take_turns() {
    let mut host = host(10, &[("controller.quota.window.num", "1")]);
    set(&mut host, "app", QuotaKey::MUTATIONS, Some(1.0));
    let mut topics = (0..).map(|number| creatable_topic(&format!("t{number}"), 1, 1));
    let request = || create_topics_request(Vec::from_iter(topics.next()), 1000);
    let created = compete(&mut host, (10, 60), 7, request, |response| {
        usize::from(response.topics[0].error_code == 0)
    });
    assert!((55..=72).contains(&created), "{created}");
}

#[test]
fn only_a_change_of_its_own_quota_unmutes_a_connection() {
    let request = produce_request("t", 1, &[&"x".repeat(1_000)]);
    // The default is raised, removed, or overridden.
    for (client_id, rate) in [("", Some(1e6)), ("", None), ("app", Some(1e6))] {
        let mut host = host(1, &[]);
        set(&mut host, "", QuotaKey::PRODUCE, Some(1.0));
        send(&mut host, 0, 9, &request);
        send(&mut host, 0, 9, &request);
        assert_eq!(host.sent.drain(..).count(), 1);
        set(&mut host, "other", QuotaKey::PRODUCE, Some(1e6));
        set(&mut host, "app", QuotaKey::FETCH, Some(1e6));
        host.wait(1_000);
        assert!(host.sent.is_empty());
        set(&mut host, client_id, QuotaKey::PRODUCE, rate);
        assert_eq!(host.sent.len(), 1, "{client_id:?} {rate:?}");
    }
}

#[test]
fn parked_fetch_is_not_throttled_by_a_quota_that_was_removed() {
    let mut host = host(1, &[]);
    set(&mut host, "app", QuotaKey::FETCH, Some(1.0));
    send(&mut host, 0, 11, &fetch(60_000));
    set(&mut host, "app", QuotaKey::FETCH, None);
    let write = produce_request("t", 0, &[&"x".repeat(1_000)]);
    let frame = encode_request(9, 0, "test", &write).unwrap();
    host.handle(Call::request(CLIENT, &frame));
    host.wait(1_000);
    let (_, response) = receive::<FetchRequestData>(&mut host, 11).unwrap();
    assert!(
        response.responses[0].partitions[0]
            .records
            .as_ref()
            .unwrap()
            .len()
            > 1_000
    );
    assert_eq!(response.throttle_time_ms, 0);
}

/// The host, like an I/O thread, delivers frames after a pause.
#[test]
fn large_requests_that_reach_muted_connections_do_not_fill_the_budget() {
    let mut host = host(30, &[("seedlog.memory.budget.bytes", "8388608")]);
    set(&mut host, "app", QuotaKey::PRODUCE, Some(1_000.0));
    let request = produce_request("t", 1, &[&"x".repeat(100_000)]);
    for client in (0..30).flat_map(|client| [client; 3]) {
        send(&mut host, client, 9, &request);
    }
    assert_eq!((host.sent.len(), host.closed), (90, vec![]));
}
