//! Requests that decompress a lot yield to other connections.

use super::{
    Call,
    single::{Disk, Host, produce_request},
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    ids::ConnectionId,
    protocol::{
        decode_response,
        messages::{
            ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic, ProduceRequestData,
        },
    },
};

const FIRST: ConnectionId = ConnectionId(8);
const SECOND: ConnectionId = ConnectionId(9);

fn host(topics: &[&str]) -> Host {
    let mut host = Host::start(Disk::default(), 1, &[]);
    for topic in topics {
        host.create(topic);
    }
    for connection in [FIRST, SECOND] {
        let peer = ([127, 0, 0, 1], 5009).into();
        host.handle(Call::connected(connection, peer));
    }
    host
}

/// Builds a request with two batches per topic, each of which spends a whole turn's budget.
fn heavy(topics: &[&str], acks: i16) -> ProduceRequestData {
    let mut builder = BatchBuilder::new(Compression::Snappy);
    builder
        .append(&NewRecord {
            value: Some(&vec![0; 2 << 20]),
            ..NewRecord::default()
        })
        .unwrap();
    let mut request = produce_request("", acks, &[""]);
    let mut topic = request.topic_data.remove(0);
    topic.partition_data[0].records = Some(builder.build().unwrap());
    topic.partition_data.extend_from_within(..);
    request.with_topic_data(
        topics
            .iter()
            .map(|name| topic.clone().with_name((*name).to_owned().into()))
            .collect(),
    )
}

/// Takes the base offsets of all Produce responses sent so far.
fn offsets(host: &mut Host) -> Vec<i64> {
    host.sent
        .drain(..)
        .flat_map(|frame| {
            decode_response::<ProduceRequestData>(9, &frame.slice(4..))
                .unwrap()
                .1
                .responses
        })
        .flat_map(|topic| topic.partition_responses)
        .map(|partition| partition.base_offset)
        .collect()
}

#[test]
fn compressed_requests_take_turns_and_plain_ones_do_not_wait() {
    let mut host = host(&["a", "b", "plain"]);
    assert!(
        host.round_trip_on(FIRST, 9, &heavy(&["a", "a"], -1))
            .is_none()
    );
    assert!(
        host.round_trip_on(SECOND, 9, &heavy(&["b", "b"], -1))
            .is_none()
    );
    for ends in [[1, 0], [2, 0], [2, 1], [3, 1], [3, 2]] {
        assert_eq!(["a", "b"].map(|topic| host.end_offset(topic)), ends);
        assert_eq!(host.produce("plain", -1, &["x"]).0, 0);
        host.handle(Call::Timeout);
    }
    host.wait(0);
    assert_eq!(offsets(&mut host), [0, 1, 2, 3, 0, 1, 2, 3]);
}

#[test]
fn recompression_waits_for_its_turn() {
    let mut host = host(&["a"]);
    host.create_with("gzip", &[("compression.type", "gzip")]);
    assert!(host.round_trip_on(FIRST, 9, &heavy(&["a"], 0)).is_none());
    assert!(
        host.round_trip_on(SECOND, 9, &produce_request("gzip", -1, &["x"]))
            .is_none()
    );
    host.wait(0);
    assert_eq!(offsets(&mut host), [0]);
}

#[test]
fn later_request_does_not_overtake_a_suspended_one() {
    let mut host = host(&["a", "b"]);
    assert!(
        host.round_trip_on(FIRST, 9, &heavy(&["a", "b"], -1))
            .is_none()
    );
    assert!(
        host.round_trip_on(FIRST, 9, &produce_request("b", -1, &["x"]))
            .is_none()
    );
    host.wait(0);
    assert_eq!(offsets(&mut host), [0, 1, 0, 1, 2]);
}

#[test]
fn suspended_requests_without_acks_survive_a_disconnect() {
    let mut host = host(&["a"]);
    for _ in 0..3 {
        assert!(host.round_trip_on(FIRST, 9, &heavy(&["a"], 0)).is_none());
    }
    host.handle(Call::Closed { connection: FIRST });
    assert_eq!(host.end_offset("a"), 1);
    host.wait(0);
    assert_eq!(host.end_offset("a"), 6);
}

#[test]
fn searches_by_timestamp_are_spread_over_turns() {
    let topics = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
    let mut host = host(&topics);
    let topics = topics.map(|name| {
        assert_eq!(host.produce(name, -1, &["x"]), (0, 0));
        ListOffsetsTopic::default()
            .with_name(name.to_owned().into())
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(0)])
    });
    let request = ListOffsetsRequestData::default()
        .with_replica_id(-1)
        .with_topics(topics.into());
    assert!(host.round_trip_on(FIRST, 5, &request).is_none());
    host.handle(Call::Timeout);
    assert!(host.sent.is_empty());
    host.wait(0);
    let (_, response) =
        decode_response::<ListOffsetsRequestData>(5, &host.sent[0].slice(4..)).unwrap();
    assert!(
        response
            .topics
            .iter()
            .map(|topic| topic.partitions[0].offset)
            .eq([0; 9])
    );
}

#[test]
fn one_large_batch_takes_many_turns_and_is_stored_whole() {
    use crate::batch::{CompressionType, Records};
    let mut host = host(&["plain"]);
    let value = vec![7; 1 << 20];
    for (from, to) in [(1, "zstd"), (2, "producer"), (3, "gzip"), (4, "lz4")] {
        host.create_with(to, &[("compression.type", to)]);
        let mut builder =
            BatchBuilder::new(Compression::of(CompressionType::from_id(from).unwrap()));
        for _ in 0..8 {
            builder
                .append(&NewRecord {
                    value: Some(&value),
                    ..NewRecord::default()
                })
                .unwrap();
        }
        let mut request = produce_request(to, -1, &[""]);
        request.topic_data[0].partition_data[0].records = Some(builder.build().unwrap());
        for connection in [FIRST, SECOND] {
            assert!(host.round_trip_on(connection, 9, &request).is_none());
        }
        assert!(
            host.round_trip_on(SECOND, 9, &produce_request(to, -1, &["x"]))
                .is_none()
        );
        for _ in 0..6 {
            host.handle(Call::Timeout);
            assert_eq!(host.produce("plain", -1, &["x"]).0, 0);
            assert_eq!(host.end_offset(to), 0);
        }
        host.wait(0);
        assert_eq!(offsets(&mut host), [0, 8, 16]);
        let stored = host.fetch(to, 8).unwrap();
        let records = Records::open(&stored, usize::MAX).unwrap();
        assert!(
            records
                .iter()
                .map(|record| record.unwrap().value)
                .eq([Some(&value[..]); 8])
        );
    }
}
