//! Fetch sessions and OffsetForLeaderEpoch, through a whole broker.

use crate::test_requests::fetch_topic;
use bytes::Bytes;

use super::{
    Call,
    single::{CLIENT, Disk, Host, produce_request},
};
use crate::{
    ids::ConnectionId,
    protocol::{
        ErrorCode, KafkaString, decode_response, encode_request,
        messages::{
            FetchRequestData, FetchResponseData, OffsetForLeaderEpochRequestData,
            OffsetForLeaderPartition, OffsetForLeaderTopic,
            wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
        },
    },
};

const VERSION: i16 = 12;
const PRODUCER: ConnectionId = ConnectionId(3);

fn wanting(offsets: &[i64]) -> Vec<FetchTopic> {
    wanting_of("orders", offsets)
}

fn wanting_of(topic: &str, offsets: &[i64]) -> Vec<FetchTopic> {
    let partition = |offset: &i64| FetchPartition {
        fetch_offset: *offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = fetch_topic(topic, offsets.iter().map(partition).collect());
    if offsets.is_empty() {
        Vec::new()
    } else {
        vec![topic]
    }
}

fn request((session_id, session_epoch): (i32, i32), topics: Vec<FetchTopic>) -> FetchRequestData {
    FetchRequestData {
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_id,
        session_epoch,
        topics,
        ..FetchRequestData::default()
    }
}

/// Returns the top-level error code, and each partition's high watermark and amount of records.
fn reported(response: &FetchResponseData) -> (i16, Vec<(i64, usize)>) {
    let partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    let of = |records: &Option<Bytes>| records.as_ref().map_or(0, Bytes::len);
    let reported = partitions.map(|partition| (partition.high_watermark, of(&partition.records)));
    (response.error_code, reported.collect())
}

fn host() -> Host {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    host
}

#[test]
fn incremental_fetch_returns_only_changes() {
    let mut host = host();
    let first = host.round_trip(VERSION, &request((0, 0), wanting(&[0])));
    let id = first.session_id;
    assert_ne!(id, 0);
    assert_eq!(reported(&first), (0, vec![(0, 0)]));
    let rest = host.round_trip(VERSION, &request((id, 1), Vec::new()));
    assert_eq!(rest.session_id, id);
    assert_eq!(reported(&rest), (0, vec![]), "nothing has changed");
    host.produce("orders", -1, &["a"]);
    let more = host.round_trip(VERSION, &request((id, 2), Vec::new()));
    let (code, partitions) = reported(&more);
    assert_eq!((code, partitions[0].0), (0, 1));
    assert!(partitions[0].1 > 0);
    let moved = host.round_trip(VERSION, &request((id, 3), wanting(&[1])));
    assert_eq!(
        reported(&moved),
        (0, vec![]),
        "no records and no changed offsets"
    );
}

#[test]
fn last_entry_of_a_duplicate_partition_wins() {
    let mut host = host();
    host.produce("orders", -1, &["a", "b"]);
    let response = host.round_trip(VERSION, &request((0, -1), wanting(&[0, 7])));
    let partitions = &response.responses[0].partitions;
    assert_eq!(partitions.len(), 1);
    assert_eq!(partitions[0].error_code, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn unknown_session_or_wrong_epoch_is_rejected() {
    let mut host = host();
    let code = |host: &mut Host, session| {
        host.round_trip(VERSION, &request(session, Vec::new()))
            .error_code
    };
    let not_found = ErrorCode::FetchSessionIdNotFound.code();
    assert_eq!(code(&mut host, (77, 1)), not_found);
    let id = host
        .round_trip(VERSION, &request((0, 0), wanting(&[0])))
        .session_id;
    let invalid = ErrorCode::InvalidFetchSessionEpoch.code();
    assert_eq!(code(&mut host, (id, 2)), invalid);
    assert_eq!(code(&mut host, (id, 1)), 0);
    assert_eq!(code(&mut host, (id, -1)), 0, "it ends");
    assert_eq!(code(&mut host, (id, 2)), not_found);
}

#[test]
fn partition_that_is_forgotten_is_not_read_any_more() {
    let mut host = host();
    let id = host
        .round_trip(VERSION, &request((0, 0), wanting(&[0])))
        .session_id;
    let forget = FetchRequestData {
        forgotten_topics_data: vec![ForgottenTopic {
            topic: KafkaString::from("orders".to_owned()),
            partitions: vec![0],
            ..ForgottenTopic::default()
        }],
        ..request((id, 1), Vec::new())
    };
    let response = host.round_trip(VERSION, &forget);
    assert_eq!((response.session_id, reported(&response)), (0, (0, vec![])));
}

/// Regression test for a bug found by cluster swarm seeds 0xb8 and 0x1f8.
#[test]
fn records_that_did_not_fit_come_with_the_next_response() {
    let mut host = host();
    host.create("bills");
    for topic in ["orders", "bills"] {
        host.produce(topic, -1, &["a"]);
    }
    let small = |session, topics| FetchRequestData {
        max_bytes: 1,
        ..request(session, topics)
    };
    let both = [wanting(&[0]), wanting_of("bills", &[0])].concat();
    let first = host.round_trip(VERSION, &small((0, 0), both));
    let sizes: Vec<_> = reported(&first)
        .1
        .iter()
        .map(|(_, size)| *size > 0)
        .collect();
    assert_eq!(sizes, [true, false]);
    let second = host.round_trip(VERSION, &small((first.session_id, 1), wanting(&[1])));
    let read = second.responses.iter().map(|topic| topic.topic.as_str());
    assert_eq!(read.collect::<Vec<_>>(), ["bills"]);
    assert!(reported(&second).1[0].1 > 0);
}

#[test]
fn change_during_a_disk_read_comes_with_the_next_response() {
    let mut host = host();
    // The log must be longer than the tail that is cached when it opens.
    host.create_with("bills", &[("internal.segment.bytes", "4096")]);
    let long = "a".repeat(3_000);
    for _ in 0..4 {
        host.produce("bills", -1, &[&long]);
    }
    let mut host = Host::start(host.stop(), 2, &[]);
    let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5001));
    host.handle(Call::connected(PRODUCER, peer));
    // Both logs are open after this, and the first record of one is only on disk.
    host.produce("bills", -1, &["b"]);
    host.produce("orders", -1, &["a"]);
    host.hold_reads();
    let both = [wanting(&[1]), wanting_of("bills", &[0])].concat();
    let frame = encode_request(VERSION, 900, "test", &request((0, 0), both)).unwrap();
    host.handle(Call::request(CLIENT, &frame));
    assert!(host.sent.is_empty(), "it waits for the disk");
    let produce = produce_request("orders", -1, &["b"]);
    host.round_trip_on(PRODUCER, 9, &produce)
        .expect("a response");
    assert!(host.release_reads() > 0);
    let response = host.sent.pop_front().expect("a response");
    let (_, first) = decode_response::<FetchRequestData>(VERSION, &response.slice(4..)).unwrap();
    assert_eq!(
        reported(&first).1[0].1,
        0,
        "nothing was there when it was read"
    );
    let moved = wanting_of("bills", &[5]);
    let second = host.round_trip(VERSION, &request((first.session_id, 1), moved));
    assert!(reported(&second).1.iter().any(|(_, size)| *size > 0));
}

#[test]
fn session_long_poll_completes_when_a_partition_has_records() {
    let mut host = host();
    let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5001));
    host.handle(Call::connected(PRODUCER, peer));
    let id = host
        .round_trip(VERSION, &request((0, 0), wanting(&[0])))
        .session_id;
    let waiting = FetchRequestData {
        max_wait_ms: 500,
        ..request((id, 1), Vec::new())
    };
    let frame = encode_request(VERSION, 900, "test", &waiting).unwrap();
    host.handle(Call::request(CLIENT, &frame));
    assert!(host.sent.is_empty(), "it waits");
    let produce = encode_request(9, 901, "test", &produce_request("orders", 0, &["a"])).unwrap();
    host.handle(Call::request(PRODUCER, &produce));
    let response = host.sent.pop_front().expect("a response");
    let (_, response) = decode_response::<FetchRequestData>(VERSION, &response.slice(4..)).unwrap();
    assert_eq!(reported(&response).1[0].0, 1);
    let frame = FetchRequestData {
        max_wait_ms: 500,
        ..request((id, 2), wanting(&[1]))
    };
    let frame = encode_request(VERSION, 902, "test", &frame).unwrap();
    host.handle(Call::request(CLIENT, &frame));
    assert!(host.sent.is_empty(), "there is nothing more");
    host.wait(500);
    let response = host.sent.pop_front().expect("the wait is over");
    let (_, response) = decode_response::<FetchRequestData>(VERSION, &response.slice(4..)).unwrap();
    assert_eq!(reported(&response), (0, vec![]));
}

#[test]
fn fetch_from_a_non_replica_is_rejected() {
    let mut host = host();
    let code = |host: &mut Host, epoch| {
        let mut topics = wanting(&[0]);
        topics[0].partitions[0].current_leader_epoch = epoch;
        let request = FetchRequestData {
            replica_id: 9,
            ..request((0, -1), topics)
        };
        host.round_trip(VERSION, &request).responses[0].partitions[0].error_code
    };
    assert_eq!(code(&mut host, -1), ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(code(&mut host, 0), ErrorCode::UnknownLeaderEpoch.code());
}

#[test]
fn offset_for_leader_epoch_checks_the_current_epoch() {
    let mut host = host();
    host.produce("orders", -1, &["a", "b"]);
    let round_trip = |host: &mut Host, topic: &str, (known, requested)| {
        let partition = OffsetForLeaderPartition {
            current_leader_epoch: known,
            leader_epoch: requested,
            ..OffsetForLeaderPartition::default()
        };
        let topic = OffsetForLeaderTopic {
            topic: KafkaString::from(topic.to_owned()),
            partitions: vec![partition],
            ..OffsetForLeaderTopic::default()
        };
        let request = OffsetForLeaderEpochRequestData {
            replica_id: -1,
            topics: vec![topic],
            ..OffsetForLeaderEpochRequestData::default()
        };
        let end = &host.round_trip(4, &request).topics[0].partitions[0];
        (end.error_code, end.leader_epoch, end.end_offset)
    };
    assert_eq!(round_trip(&mut host, "orders", (0, 0)), (0, 0, 2));
    assert_eq!(round_trip(&mut host, "orders", (-1, 0)), (0, 0, 2));
    // An epoch below -1 is treated as stale.
    let fenced = ErrorCode::FencedLeaderEpoch.code();
    assert_eq!(round_trip(&mut host, "orders", (-2, 0)), (fenced, -1, -1));
    let unknown = ErrorCode::UnknownLeaderEpoch.code();
    assert_eq!(round_trip(&mut host, "orders", (1, 0)), (unknown, -1, -1));
    let missing = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(round_trip(&mut host, "other", (0, 0)), (missing, -1, -1));
}
