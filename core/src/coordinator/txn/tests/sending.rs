//! Batches of calls to brokers, and the retries of markers.

use std::collections::BTreeSet;

use super::host::{Partitions, T, image, partitions, replay};
use crate::{
    controller::{image::MetadataImage, records::MirrorTopicV1},
    coordinator::{
        BrokerCall, markers_response,
        runtime::ShardId,
        txn::{
            calls::{Calls, Item, Outcome},
            sender::MarkerSender,
        },
    },
    ids::{Epoch, NodeId, Uuid},
    planted::PlantedSet,
    protocol::{
        ErrorCode, RequestBody, ResponseBody,
        messages::{
            InitProducerIdResponseData, WriteTxnMarkersRequestData,
            write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
        },
        private::linking::Phase,
        text,
    },
    time::Instant,
};

const LOCAL: NodeId = NodeId(0);

fn poll(calls: &mut Calls) -> Vec<BrokerCall> {
    let polled = std::iter::from_fn(|| calls.poll(LOCAL, PlantedSet::NONE));
    polled.collect()
}

fn markers(call: &BrokerCall) -> &WriteTxnMarkersRequestData {
    match &call.request {
        RequestBody::WriteTxnMarkers(request) => request,
        other => panic!("{other:?}"),
    }
}

fn respond(calls: &mut Calls, call: &BrokerCall, error: ErrorCode) -> Vec<(u64, Outcome)> {
    let response = ResponseBody::from(markers_response(markers(call), error));
    calls.on_response(call.id.1, Some(&response))
}

/// Queues a marker for each producer, with its position as the ticket.
fn queued(node: NodeId, producers: &[i64], partitions: usize) -> Calls {
    let mut calls = Calls::default();
    for (ticket, producer_id) in (0..).zip(producers) {
        let topic = WritableTxnMarkerTopic::default()
            .with_name(text("t"))
            .with_partition_indexes(vec![0; partitions]);
        let marker = WritableTxnMarker::default().with_producer_id(*producer_id);
        calls.push(node, ticket, Item::Marker(marker.with_topics(vec![topic])));
    }
    calls
}

/// Fails all calls that can be sent now, and returns the tickets of each.
fn fail_round(calls: &mut Calls) -> Vec<Vec<u64>> {
    let sent = poll(calls);
    let outcomes = sent.iter().map(|call| calls.on_response(call.id.1, None));
    let tickets = outcomes.map(|it| it.into_iter().map(|(ticket, _)| ticket).collect());
    tickets.collect()
}

#[test]
fn other_broker_gets_one_call_at_a_time_with_each_producer_once() {
    let mut calls = queued(NodeId(2), &[7, 8, 7], 1);
    assert_eq!(fail_round(&mut calls), [[0, 1]]);
    assert_eq!(fail_round(&mut calls), [[2]]);
    assert!(poll(&mut calls).is_empty());
}

#[test]
fn own_broker_gets_every_item_at_once_in_its_own_call() {
    let mut calls = queued(LOCAL, &[7, 8, 7], 1);
    assert_eq!(fail_round(&mut calls), [[0], [1], [2]]);
}

#[test]
fn call_takes_no_further_marker_above_a_mebibyte() {
    let mut calls = queued(NodeId(2), &[5, 6, 7, 8], 100_000);
    assert_eq!(fail_round(&mut calls), [[0, 1, 2]]);
    assert_eq!(fail_round(&mut calls), [[3]]);
}

#[test]
fn failed_allocation_yields_no_producer_id() {
    for (error, expected) in [
        (ErrorCode::None, Some(7)),
        (ErrorCode::CoordinatorLoadInProgress, None),
    ] {
        let mut calls = Calls::default();
        calls.push(LOCAL, 1, Item::ProducerId);
        let id = poll(&mut calls)[0].id.1;
        let response = InitProducerIdResponseData::default()
            .with_error_code(error.code())
            .with_producer_id(7);
        let outcomes = calls.on_response(id, Some(&response.into()));
        assert!(
            matches!(outcomes[..], [(1, Outcome::ProducerId(id))] if id == expected),
            "{outcomes:?}"
        );
    }
}

/// The markers of one transaction, from a coordinator in epoch 3.
struct Delivery {
    sender: MarkerSender,
    calls: Calls,
    image: MetadataImage,
    now: Instant,
}

impl Delivery {
    fn start(partitions: Partitions) -> Self {
        let mut sender = MarkerSender::default();
        let owner = (ShardId::first_load(Epoch(3)), "a".into());
        sender.start(1, owner, WritableTxnMarker::default(), partitions);
        Self {
            sender,
            calls: Calls::default(),
            image: image(),
            now: Instant::ORIGIN,
        }
    }

    /// Returns whether the transaction is complete.
    fn poll(&mut self, is_active: bool) -> bool {
        let owner = (self.sender).poll(self.now, &self.image, &mut self.calls, |_| is_active);
        owner.is_some()
    }

    /// Runs a round in which broker 2 responds with `error`. Returns the partitions that were sent, and the pause that follows.
    fn round(&mut self, error: ErrorCode) -> (Vec<i32>, u128) {
        assert!(!self.poll(true));
        let mut sent = BTreeSet::new();
        for call in poll(&mut self.calls) {
            assert_eq!(self.sender.deadline(), None, "the round is not over");
            let marker = &markers(&call).markers[0];
            assert_eq!(marker.coordinator_epoch, 3);
            sent.extend(marker.topics[0].partition_indexes.iter().copied());
            let error = if call.node == NodeId(2) {
                error
            } else {
                ErrorCode::None
            };
            for (ticket, outcome) in respond(&mut self.calls, &call, error) {
                let Outcome::Marker(errors) = outcome else {
                    panic!("{outcome:?}");
                };
                self.sender.on_result(self.now, ticket, &errors);
            }
        }
        let before = std::mem::replace(&mut self.now, self.sender.deadline().unwrap());
        (Vec::from_iter(sent), self.now.since(before).as_millis())
    }
}

#[test]
fn missing_markers_are_retried_with_a_bounded_backoff_until_they_are_written() {
    let mut delivery = Delivery::start(partitions("t", &[0, 1, 2, 9]));
    let failure = ErrorCode::NotLeaderOrFollower;
    assert_eq!(delivery.round(failure), (vec![0, 1, 2], 20));
    for pause_ms in [40, 80, 160, 320, 500, 500] {
        assert_eq!(delivery.round(failure), (vec![1], pause_ms));
    }
    assert_eq!(delivery.round(ErrorCode::None), (vec![1], 0));
    assert!(delivery.poll(true));
    assert_eq!(delivery.sender.deadline(), None);
}

#[test]
fn deposed_coordinator_neither_sends_markers_nor_completes_the_transaction() {
    let mut delivery = Delivery::start(partitions("t", &[0]));
    assert!(!delivery.poll(false) && poll(&mut delivery.calls).is_empty());
    assert_eq!(delivery.sender.deadline(), None);
}

#[test]
fn mirror_that_has_replaced_a_topic_gets_no_marker() {
    let mut delivery = Delivery::start(partitions("t", &[0]));
    let mirror = MirrorTopicV1 {
        topic_id: T,
        link_id: Uuid([1; 16]),
        source_id: Uuid([2; 16]),
        phase: Phase::Mirroring,
        first_epochs: vec![Epoch(0); 4],
        cutover_epochs: Vec::new(),
    };
    replay(&mut delivery.image, mirror);
    assert!(delivery.poll(true) && poll(&mut delivery.calls).is_empty());
}
