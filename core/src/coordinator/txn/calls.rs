//! Batches verifications and markers into requests to brokers.
//!
//! Each other broker has one request of each kind in flight. Requests to this broker need no connection, and never queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::{
    capacity::Capacity,
    coordinator::shard::{BrokerCall, BrokerCaller},
    ids::{NodeId, TopicName, TopicPartition},
    planted::PlantedSet,
    protocol::{
        ApiKey, ErrorCode, RequestBody, ResponseBody,
        messages::{
            AddPartitionsToTxnRequestData, InitProducerIdRequestData, WriteTxnMarkersRequestData,
            add_partitions_to_txn_request::AddPartitionsToTxnTransaction,
            write_txn_markers_request::WritableTxnMarker,
        },
    },
};

const TOPIC_BYTES_MAX: usize = 256;

/// The result for each partition. A partition is missing if there was no response.
pub(crate) type PartitionErrors = BTreeMap<TopicPartition, ErrorCode>;

#[derive(Debug)]
pub(super) enum Item {
    Verification(AddPartitionsToTxnTransaction),
    Marker(WritableTxnMarker),
    ProducerId,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Verification(PartitionErrors),
    Marker(PartitionErrors),
    ProducerId(Option<i64>),
}

/// Matches a result to its item, so it is unique within a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Verification(String),
    Marker(i64),
    ProducerId,
}

type Route = (NodeId, ApiKey);

#[derive(Debug, Default)]
pub(super) struct Calls {
    queues: BTreeMap<Route, VecDeque<(u64, Item)>>,
    busy: BTreeSet<Route>,
    in_flight: BTreeMap<u64, (Route, BTreeMap<Key, u64>)>,
    last_id: u64,
}

impl Calls {
    /// Queues an item. [`Calls::on_response`] returns its outcome under `ticket`.
    pub(super) fn push(&mut self, node: NodeId, ticket: u64, item: Item) {
        let api = match item {
            Item::Verification(_) => ApiKey::AddPartitionsToTxn,
            Item::Marker(_) => ApiKey::WriteTxnMarkers,
            Item::ProducerId => ApiKey::InitProducerId,
        };
        self.queues
            .entry((node, api))
            .or_default()
            .push_back((ticket, item));
    }

    pub(super) fn poll(&mut self, local: NodeId, planted: PlantedSet) -> Option<BrokerCall> {
        let (&route, queue) = self
            .queues
            .iter_mut()
            .find(|(route, _)| !self.busy.contains(route))?;
        let (node, api) = route;

        // A response names its items only by their keys, so a call has each key once.
        let (mut tickets, mut transactions, mut markers) =
            (BTreeMap::new(), Vec::new(), Vec::new());
        let mut room = if node == local {
            1
        } else {
            Capacity::TransactionCallBytes.size(planted)
        };
        while room > 0
            && let Some((key, bytes)) = queue.front().map(|(_, item)| item.key_and_bytes())
            && !tickets.contains_key(&key)
            && let Some((ticket, item)) = queue.pop_front()
        {
            room = room.saturating_sub(bytes + 32);
            tickets.insert(key, ticket);
            match item {
                Item::Verification(transaction) => transactions.push(transaction),
                Item::Marker(marker) => markers.push(marker),
                Item::ProducerId => {}
            }
        }

        debug_assert!(!tickets.is_empty(), "an empty queue is removed");

        if queue.is_empty() {
            self.queues.remove(&route);
        } else if room == 0 && node != local {
            Capacity::TransactionCallBytes.mark_full(planted);
        }
        if node != local {
            self.busy.insert(route);
        }

        let (version, request) = match api {
            ApiKey::AddPartitionsToTxn => (
                5,
                RequestBody::AddPartitionsToTxn(
                    AddPartitionsToTxnRequestData::default().with_transactions(transactions),
                ),
            ),
            ApiKey::WriteTxnMarkers => (
                2,
                RequestBody::WriteTxnMarkers(
                    WriteTxnMarkersRequestData::default().with_markers(markers),
                ),
            ),
            _ => (
                5,
                RequestBody::InitProducerId(
                    InitProducerIdRequestData::default().with_transactional_id(None),
                ),
            ),
        };

        self.last_id += 1;
        self.in_flight.insert(self.last_id, (route, tickets));
        Some(BrokerCall {
            id: (BrokerCaller::Transactions, self.last_id),
            node,
            version,
            request,
        })
    }

    pub(super) fn on_response(
        &mut self,
        id: u64,
        response: Option<&ResponseBody>,
    ) -> Vec<(u64, Outcome)> {
        let (route, tickets) = self.in_flight.remove(&id).expect("one response per call");
        self.busy.remove(&route);
        let mut results = response.map(partition_errors).unwrap_or_default();
        let outcomes = tickets.into_iter().map(|(key, ticket)| {
            let errors = results.remove(&key).unwrap_or_default();
            let outcome = match (key, response) {
                (Key::Verification(_), _) => Outcome::Verification(errors),
                (Key::Marker(_), _) => Outcome::Marker(errors),
                (Key::ProducerId, Some(ResponseBody::InitProducerId(body)))
                    if body.error_code == 0 =>
                {
                    Outcome::ProducerId(Some(body.producer_id))
                }
                (Key::ProducerId, _) => Outcome::ProducerId(None),
            };
            (ticket, outcome)
        });
        outcomes.collect()
    }
}

impl Item {
    fn key_and_bytes(&self) -> (Key, usize) {
        let bytes = |partitions: &[i32]| TOPIC_BYTES_MAX + size_of_val(partitions);
        match self {
            Self::Verification(transaction) => {
                let id = transaction.transactional_id.as_str();
                let topics = transaction
                    .topics
                    .iter()
                    .map(|topic| bytes(&topic.partitions));
                (
                    Key::Verification(id.to_owned()),
                    id.len() + topics.sum::<usize>(),
                )
            }
            Self::Marker(marker) => {
                let topics = marker
                    .topics
                    .iter()
                    .map(|topic| bytes(&topic.partition_indexes));
                (Key::Marker(marker.producer_id), topics.sum())
            }
            Self::ProducerId => (Key::ProducerId, 0),
        }
    }
}

fn partition_errors(response: &ResponseBody) -> BTreeMap<Key, PartitionErrors> {
    let entry = |topic: &str, partition: i32, code: i16| {
        let topic = TopicName::new(topic);
        (
            TopicPartition { topic, partition },
            ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError),
        )
    };
    let mut all: BTreeMap<Key, PartitionErrors> = BTreeMap::new();
    if let ResponseBody::AddPartitionsToTxn(response) = response {
        for result in &response.results_by_transaction {
            let errors = all
                .entry(Key::Verification(
                    result.transactional_id.as_str().to_owned(),
                ))
                .or_default();
            for topic in &result.topic_results {
                errors.extend(topic.results_by_partition.iter().map(|result| {
                    entry(
                        topic.name.as_str(),
                        result.partition_index,
                        result.partition_error_code,
                    )
                }));
            }
        }
    } else if let ResponseBody::WriteTxnMarkers(response) = response {
        for result in &response.markers {
            let errors = all.entry(Key::Marker(result.producer_id)).or_default();
            for topic in &result.topics {
                errors.extend(topic.partitions.iter().map(|result| {
                    entry(
                        topic.name.as_str(),
                        result.partition_index,
                        result.error_code,
                    )
                }));
            }
        }
    }
    all
}
