//! Idempotent producers against whole brokers.

use std::collections::BTreeSet;

use super::{
    Call,
    cluster::Net,
    replica::{Pair, at},
    single::{CLIENT, Disk, Host, produce_request},
};
use crate::{
    ids::ConnectionId,
    log::sequenced_batch,
    protocol::{
        KafkaString,
        messages::{
            DescribeProducersRequestData, DescribeProducersResponseData, InitProducerIdRequestData,
            ProduceRequestData, describe_producers_request::TopicRequest,
            wire::produce_response::ProduceResponseData,
        },
    },
    time::Timestamp,
};

pub(super) fn request(epoch: i16, sequence: i32, count: i32) -> ProduceRequestData {
    let mut request = produce_request("orders", -1, &[""]);
    request.topic_data[0].partition_data[0].records =
        Some(sequenced_batch(7, epoch, sequence, count));
    request
}

/// Returns the base offset or the error code.
pub(super) fn outcome(response: ProduceResponseData) -> Result<i64, i16> {
    let partition = &response.responses[0].partition_responses[0];
    match partition.error_code {
        0 => Ok(partition.base_offset),
        code => Err(code),
    }
}

fn produce(host: &mut Host, sequence: i32, count: i32) -> Result<i64, i16> {
    outcome(host.round_trip(9, &request(0, sequence, count)))
}

fn host(properties: &[(&str, &str)]) -> Host {
    let mut host = Host::start(Disk::default(), 1, properties);
    host.create("orders");
    host
}

fn init() -> InitProducerIdRequestData {
    InitProducerIdRequestData::default().with_transactional_id(None)
}

fn describe(topic: &str, partition: i32) -> DescribeProducersRequestData {
    let topic = TopicRequest::default()
        .with_name(topic.to_owned().into())
        .with_partition_indexes(vec![partition]);
    DescribeProducersRequestData::default().with_topics(vec![topic])
}

/// Returns the id, epoch and last sequence of each producer, or the error code.
fn described(response: DescribeProducersResponseData) -> Result<Vec<(i64, i32, i32)>, i16> {
    let partition = &response.topics[0].partitions[0];
    let producers = partition.active_producers.iter();
    match partition.error_code {
        0 => Ok(producers
            .map(|state| (state.producer_id, state.producer_epoch, state.last_sequence))
            .collect()),
        code => Err(code),
    }
}

#[test]
fn sequences_wrap_to_zero() {
    let mut host = host(&[]);
    assert_eq!(produce(&mut host, i32::MAX - 1, 3), Ok(0));
    assert_eq!(produce(&mut host, i32::MAX - 1, 3), Ok(0));
    assert_eq!(produce(&mut host, 1, 1), Ok(3));
    assert_eq!(produce(&mut host, -5, 1), Err(87));
}

#[test]
fn gap_and_stale_epoch_are_rejected_without_changing_the_state() {
    let mut host = host(&[]);
    assert_eq!(produce(&mut host, 0, 2), Ok(0));
    assert_eq!(
        [3, 2, 3].map(|sequence| produce(&mut host, sequence, 1)),
        [Err(45), Ok(2), Ok(3)]
    );
    assert_eq!(outcome(host.round_trip(9, &request(1, 0, 2))), Ok(4));
    assert_eq!(produce(&mut host, 4, 1), Err(47));
    assert_eq!(
        described(host.round_trip(0, &describe("orders", 0))),
        Ok(vec![(7, 1, 1)])
    );
}

#[test]
fn duplicate_waits_for_its_original_and_not_for_later_batches() {
    let mut pair = Pair::new();
    let retry = ConnectionId(9);
    let peer = ([127, 0, 0, 1], 5009).into();
    pair.host.handle(Call::connected(retry, peer));
    pair.begin(CLIENT, 9, 700, &request(0, 0, 1));
    pair.begin(CLIENT, 9, 701, &request(0, 1, 1));
    pair.begin(retry, 9, 702, &request(0, 0, 1).with_acks(1));
    pair.begin(retry, 9, 703, &request(0, 0, 1));
    let responses = |pair: &mut Pair| {
        [700, 701, 702, 703].map(|id| pair.take::<ProduceRequestData>(9, id).map(outcome))
    };
    assert_eq!(responses(&mut pair), [None, None, Some(Ok(0)), None]);
    pair.fetch(at(0));
    pair.fetch(at(1));
    assert_eq!(responses(&mut pair), [Some(Ok(0)), None, None, Some(Ok(0))]);
}

#[test]
fn pipelined_batch_does_not_overtake_a_rejected_one() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    assert_eq!(produce(&mut host, 0, 1), Err(3));
    host.create("orders");
    assert_eq!(
        [1, 2, 0, 1, 2, 4].map(|sequence| produce(&mut host, sequence, 1)),
        [Err(3), Err(3), Ok(0), Ok(1), Ok(2), Err(45)]
    );
}

#[test]
fn rejected_batch_that_is_never_retried_stops_blocking() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    assert_eq!(produce(&mut host, 0, 1), Err(3));
    host.create("orders");
    host.wait(29_000);
    assert_eq!(produce(&mut host, 1, 1), Err(3));
    host.wait(1_000);
    assert_eq!(produce(&mut host, 1, 1), Ok(0));
}

#[test]
fn idle_producer_expires_and_then_continues() {
    let mut host = host(&[
        ("producer.id.expiration.ms", "5000"),
        ("producer.id.expiration.check.interval.ms", "1000"),
    ]);
    assert_eq!(produce(&mut host, 0, 2), Ok(0));
    for (wall_step_ms, producers) in [(-3_600_000, 1), (3_604_999, 1), (1, 0)] {
        host.now.wall = Timestamp::from_millis(host.now.wall.as_millis() + wall_step_ms);
        host.wait(1_000);
        assert_eq!(
            described(host.round_trip(0, &describe("orders", 0)))
                .unwrap()
                .len(),
            producers
        );
    }
    assert_eq!(produce(&mut host, 2, 2), Ok(2));
}

#[test]
fn unknown_codec_fails_only_its_own_partition() {
    let mut host = host(&[]);
    host.create("other");
    let mut batch = sequenced_batch(7, 0, 0, 1).to_vec();
    batch[22] = 5;
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    let mut both = request(0, 0, 1);
    both.topic_data[0].partition_data[0].records = Some(batch.into());
    both.topic_data
        .extend(produce_request("other", -1, &["a"]).topic_data);
    let response = host.round_trip(9, &both);
    assert_eq!(
        [0, 1].map(|at| response.responses[at].partition_responses[0].error_code),
        [76, 0]
    );
    assert_eq!(produce(&mut host, 0, 2), Ok(0));
}

#[test]
fn invalid_requests_are_rejected() {
    let mut host = host(&[]);
    let transactional =
        |id: &str| init().with_transactional_id(Some(KafkaString::from(id.to_owned())));
    for (request, code) in [
        (init().with_producer_id(3), 42),
        (transactional(""), 42),
        (transactional("tx"), 50),
    ] {
        let response = host.round_trip(4, &request);
        assert_eq!((response.error_code, response.producer_id), (code, -1));
    }
    for (topic, partition, code) in [("orders", 1, 3), ("missing", 0, 3), ("a b", 0, 17)] {
        assert_eq!(
            described(host.round_trip(0, &describe(topic, partition))),
            Err(code)
        );
    }
}

#[test]
fn ids_are_unique_across_blocks_brokers_and_restarts() {
    let mut net = Net::new(3);
    let mut ids = BTreeSet::new();
    for victim in [0, 1, 2, 0] {
        net.await_ready();
        for (node, version) in [0; 1_100].into_iter().chain([1, 2]).zip((0..=5).cycle()) {
            let response = net.round_trip(node, version, &init());
            assert_eq!((response.error_code, response.producer_epoch), (0, 0));
            assert!(ids.insert(response.producer_id));
        }
        net.kill(victim);
        net.nodes[victim].events.clear();
        net.start(victim);
    }
}

#[test]
fn request_for_an_id_is_retriable_without_a_quorum() {
    let mut net = Net::new(3);
    net.await_ready();
    net.kill(1);
    net.kill(2);
    assert_eq!(net.round_trip(0, 4, &init()).error_code, 14);
    net.start(1);
    assert!((0..5).any(|_| net.round_trip(0, 4, &init()).error_code == 0));
}

#[test]
fn every_new_leader_recognises_the_last_five_batches() {
    let mut net = Net::new(3);
    net.await_ready();
    net.create(0, "orders");
    net.run(1_000, |_| false);
    for round in 0..4 {
        let leader = net.leader(0, "orders").unwrap();
        let next = round * 5;
        for sequence in (next - 5).max(0)..next + 5 {
            assert_eq!(
                outcome(net.round_trip(leader, 9, &request(0, sequence, 1))),
                Ok(sequence.into())
            );
        }
        let follower = (leader + 1) % 3;
        assert_eq!(
            outcome(net.round_trip(follower, 9, &request(0, next + 4, 1))),
            Err(6)
        );
        net.kill(leader);
        net.run(15_000, |_| false);
        net.start(leader);
        net.run(15_000, |_| false);
        assert_ne!(net.leader(0, "orders"), Some(leader));
        for node in 0..3 {
            assert_eq!(
                described(net.round_trip(node, 0, &describe("orders", 0))),
                Ok(vec![(7, 0, next + 4)])
            );
        }
    }
}
