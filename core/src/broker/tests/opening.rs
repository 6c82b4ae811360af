//! Requests while logs are still opening, and clients that send faster than they read.

use super::{
    Call,
    single::{CLIENT, Disk, Host, produce_request},
};
use crate::test_requests::fetch_topic;
use crate::{
    event::Event,
    ids::ConnectionId,
    protocol::{
        ClientRequest, decode_response, encode_request,
        messages::{FetchRequestData, ProduceRequestData, wire::fetch_request::FetchPartition},
    },
};

const OTHER: ConnectionId = ConnectionId(3);

/// A restarted broker whose topics "a" and "b" hold a record each, in logs that are not open yet.
fn restarted() -> Host {
    let mut host = Host::start(Disk::default(), 1, &[]);
    for topic in ["a", "b"] {
        host.create(topic);
        host.produce(topic, -1, &["old"]);
    }
    let mut host = Host::start(host.stop(), 2, &[]);
    host.handle(Call::connected(
        OTHER,
        std::net::SocketAddr::from(([127, 0, 0, 1], 5001)),
    ));
    host.hold_reads();
    host
}

fn send<R: ClientRequest>(host: &mut Host, connection: ConnectionId, version: i16, request: &R) {
    let frame = encode_request(version, 7, "test", request).unwrap();
    let bytes = frame.slice(4..);
    host.handle(Call::Frame { connection, bytes });
}

fn values(host: &mut Host, topic: &str) -> Vec<String> {
    let batches = host.fetch(topic, 0).unwrap_or_default();
    let text = String::from_utf8_lossy(&batches).into_owned();
    let mut found: Vec<(usize, String)> = ["old", "first", "second", "third"]
        .iter()
        .filter_map(|value| Some((text.find(value)?, (*value).to_owned())))
        .collect();
    found.sort();
    found.into_iter().map(|(_, value)| value).collect()
}

#[test]
fn produces_that_wait_for_their_logs_are_appended_in_the_order_in_which_they_were_sent() {
    let mut host = restarted();
    let mut both = produce_request("a", -1, &["first"]);
    let b = produce_request("b", -1, &["first"]);
    both.topic_data.extend(b.topic_data);
    send(&mut host, CLIENT, 9, &both);
    send(&mut host, CLIENT, 9, &produce_request("a", -1, &["second"]));
    send(&mut host, CLIENT, 9, &produce_request("a", -1, &["third"]));
    assert!(host.sent.is_empty(), "the logs are read");
    assert!(host.release_reads() > 0);
    assert_eq!(host.sent.len(), 3);
    host.sent.clear();
    assert_eq!(values(&mut host, "a"), ["old", "first", "second", "third"]);
}

#[test]
fn disconnect_while_logs_open_keeps_only_acks_0_produces() {
    for (acks, expected) in [(-1, vec!["old"]), (0, vec!["old", "first", "second"])] {
        let mut host = restarted();
        for value in ["first", "second"] {
            send(&mut host, OTHER, 9, &produce_request("a", acks, &[value]));
        }
        host.handle(Call::Closed { connection: OTHER });
        host.release_reads();
        assert_eq!(values(&mut host, "a"), expected, "acks={acks}");
        assert_eq!(host.pending_requests(), 0);
    }
}

fn long_poll(topic: &str, session: (i32, i32)) -> FetchRequestData {
    let partition = FetchPartition {
        fetch_offset: 1,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = fetch_topic(topic, vec![partition]);
    FetchRequestData {
        max_wait_ms: i32::MAX,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_id: session.0,
        session_epoch: session.1,
        topics: vec![topic],
        ..FetchRequestData::default()
    }
}

#[test]
fn long_poll_ends_when_more_stands_behind_it_than_its_connection_may_hold() {
    let mut host = restarted();
    host.release_reads();
    send(&mut host, OTHER, 11, &long_poll("a", (0, -1)));
    assert!(host.sent.is_empty(), "there is nothing to read");
    let large = "x".repeat(5 << 20);
    send(&mut host, OTHER, 9, &produce_request("a", -1, &[&large]));
    host.wait(0);
    assert_eq!(host.sent.len(), 2, "the poll and what stood behind it");
}

#[test]
fn session_that_named_a_topic_before_it_was_there_reads_it_once_it_is() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    let request = FetchRequestData {
        max_wait_ms: 0,
        ..long_poll("late", (0, 0))
    };
    let first = host.round_trip(12, &request);
    assert_eq!(first.responses[0].partitions[0].error_code, 3);
    host.create("late");
    let mut codes = Vec::new();
    for epoch in 1..4 {
        let next = FetchRequestData {
            topics: Vec::new(),
            max_wait_ms: 0,
            ..long_poll("late", (first.session_id, epoch))
        };
        let response = host.round_trip(12, &next);
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        codes.extend(partitions.map(|partition| partition.error_code));
    }
    // OFFSET_OUT_OF_RANGE shows that the empty log was opened.
    assert_eq!(codes.last(), Some(&1), "{codes:?}");
}

#[test]
fn produce_responses_arrive_in_order() {
    let mut host = restarted();
    for value in ["first", "second"] {
        send(&mut host, CLIENT, 9, &produce_request("a", -1, &[value]));
    }
    host.release_reads();
    let offsets: Vec<i64> = std::iter::from_fn(|| host.sent.pop_front())
        .map(|response| {
            let (_, response) =
                decode_response::<ProduceRequestData>(9, &response.slice(4..)).unwrap();
            response.responses[0].partition_responses[0].base_offset
        })
        .collect();
    assert_eq!(offsets, [1, 2]);
}

#[test]
fn log_that_was_closed_for_a_stop_takes_nothing_that_comes_late() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    let replicated = [("flush.messages", "1000")];
    for topic in ["a", "b"] {
        host.create_with(topic, &replicated);
        host.produce(topic, -1, &["old"]);
    }
    let mut host = Host::start(host.stop(), 2, &[]);
    host.fetch("a", 0);
    host.hold_reads();
    let mut both = produce_request("a", -1, &["first"]);
    both.topic_data
        .extend(produce_request("b", -1, &["first"]).topic_data);
    send(&mut host, CLIENT, 9, &both);
    host.handle(Call::Stop);
    host.wait(10_000);
    host.release_reads();
    let response = host.sent.pop_front().expect("a response");
    let (_, response) = decode_response::<ProduceRequestData>(9, &response.slice(4..)).unwrap();
    let taken = response.responses[0].partition_responses[0].error_code == 0;
    let mut host = Host::start(host.kill(), 3, &[]);
    let retained = values(&mut host, "a");
    assert_eq!(
        retained.contains(&"first".to_owned()),
        taken,
        "{retained:?}"
    );
}

#[test]
fn config_that_does_nothing_is_named_when_it_is_set() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    let configs = [("preallocate", "true"), ("retention.ms", "1000")];
    host.create_with("a", &configs);
    let named = |host: &Host| {
        let is_it = |event: &&Event| matches!(event, Event::ConfigWithoutEffect { .. });
        host.events.iter().filter(is_it).count()
    };
    assert_eq!(named(&host), 1);
    assert_eq!(named(&Host::start(host.stop(), 2, &[])), 0);
}

#[test]
fn externally_written_cluster_id_is_preserved_verbatim() {
    // The last base64 digit has unused bits set.
    let text = "version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\ndirectory.id=u8K8Zwj-6lyMeZW4dkhkFg\n";
    let mut disk = Disk::default();
    disk.put("meta.properties", text.as_bytes());
    let host = Host::start(disk, 1, &[]);
    assert!(host.events.contains(&Event::Ready), "{:?}", host.events);
}

#[test]
fn session_counts_min_bytes_over_partitions_that_were_not_due() {
    let mut host = restarted();
    host.release_reads();
    let mut request = long_poll("a", (0, 0));
    request.topics.extend(long_poll("b", (0, 0)).topics);
    request.max_wait_ms = 0;
    let session = host.round_trip_on(OTHER, 11, &request).unwrap().session_id;
    let mut request = long_poll("a", (session, 1));
    request.topics.clear();
    request.min_bytes = 1500;
    assert!(host.round_trip_on(OTHER, 11, &request).is_none());
    let value = "x".repeat(1000);
    for (topic, responses) in [("a", 0), ("b", 1)] {
        send(&mut host, CLIENT, 9, &produce_request(topic, 0, &[&value]));
        assert_eq!(host.sent.len(), responses);
    }
    assert!(host.sent[0].len() > 2000);
}

#[test]
fn leader_epoch_from_the_future_is_corruption() {
    const EPOCH_AT: usize = 12;
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create_with("a", &[("flush.messages", "1000")]);
    host.produce("a", -1, &["old"]);
    let mut disk = host.kill();
    disk.tamper("a-0/00000000000000000000.log", |bytes| bytes[EPOCH_AT] ^= 1);
    let mut host = Host::start(disk, 2, &[]);
    assert_eq!(host.produce("a", -1, &["first"]), (0, 0));
}
