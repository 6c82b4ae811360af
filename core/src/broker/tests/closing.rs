//! The requests of a client that ends its stream or disconnects.

use super::{
    Call,
    single::{Disk, Host, produce_request},
};
use crate::{
    ids::ConnectionId,
    protocol::{
        ClientRequest, encode_request,
        messages::{FetchRequestData, wire::fetch_request::FetchPartition},
    },
    test_requests::fetch_topic,
};

const LEAVING: ConnectionId = ConnectionId(9);

fn host() -> Host {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("t");
    host.handle(Call::connected(LEAVING, ([127, 0, 0, 1], 5009).into()));
    host
}

fn send<R: ClientRequest>(host: &mut Host, version: i16, request: &R) {
    let frame = encode_request(version, 0, "test", request).unwrap();
    host.handle(Call::request(LEAVING, &frame));
}

/// Sends a Fetch that would wait for ever.
fn park(host: &mut Host) {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let request = FetchRequestData::default()
        .with_max_wait_ms(i32::MAX)
        .with_min_bytes(1 << 20)
        .with_max_bytes(1 << 20)
        .with_topics(vec![fetch_topic("t", vec![partition])]);
    send(host, 11, &request);
}

fn assert_forgotten(host: &Host) {
    assert_eq!(host.pending_requests(), 0);
    assert_eq!(host.broker.pending_produce_bytes(), 0);
    assert!(!host.broker.frontend.client_connections().contains(&LEAVING));
}

#[test]
fn end_of_stream_completes_all_requests_and_then_closes() {
    let mut host = host();
    for acks in [0, -1, 1, 0] {
        park(&mut host);
        send(&mut host, 9, &produce_request("t", acks, &["x"]));
    }
    assert!(host.sent.is_empty());
    host.end_stream(LEAVING);
    host.wait(0);
    assert_eq!(host.sent.drain(..).count(), 6);
    assert_eq!(host.closed, [LEAVING]);
    assert_eq!(host.end_offset("t"), 4);
    assert_forgotten(&host);
}

#[test]
fn end_of_an_idle_stream_closes_at_once() {
    let mut host = host();
    host.end_stream(LEAVING);
    assert_eq!(host.closed, [LEAVING]);
    assert_forgotten(&host);
}

#[test]
fn disconnect_keeps_the_acks_0_requests_behind_a_parked_fetch() {
    for has_ended in [false, true] {
        let mut host = host();
        for acks in [0, -1, 0] {
            park(&mut host);
            send(&mut host, 9, &produce_request("t", acks, &["x"]));
        }
        if has_ended {
            host.end_stream(LEAVING);
        }
        host.handle(Call::Closed {
            connection: LEAVING,
        });
        assert!(host.sent.is_empty() && host.closed.is_empty());
        assert_eq!(host.end_offset("t"), 2);
        assert_forgotten(&host);
    }
}

#[test]
fn pause_leaves_acks_0_requests_time_to_arrive_before_it_ends_a_long_poll() {
    let mut host = host();
    park(&mut host);
    for _ in 0..100 {
        send(&mut host, 9, &produce_request("t", 0, &["x"]));
    }
    host.wait(200);
    assert!(host.sent.is_empty());
    host.wait(100);
    assert_eq!(host.sent.drain(..).count(), 1);
    assert_eq!(host.end_offset("t"), 100);
}
