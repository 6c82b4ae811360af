//! Sends the markers of prepared transactions until every partition has one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    by_topic,
    calls::{Calls, Item, PartitionErrors},
};
use crate::{
    controller::image::MetadataImage,
    coordinator::runtime::ShardId,
    ids::{NodeId, TopicPartition},
    protocol::{
        ErrorCode,
        messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
    time::Instant,
};

const BACKOFF_MS: u64 = 20;
const BACKOFF_MS_MAX: u64 = 500;

/// A transactional id and its shard.
pub(super) type Owner = (ShardId, Arc<str>);

#[derive(Debug)]
struct Delivery {
    owner: Owner,
    marker: WritableTxnMarker,
    remaining: BTreeSet<TopicPartition>,
    /// The brokers of this round that have yet to respond.
    in_flight: usize,
    backoff_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct MarkerSender {
    deliveries: BTreeMap<u64, Delivery>,
    /// The next round of each delivery that has none in flight.
    rounds: BTreeSet<(Instant, u64)>,
}

impl MarkerSender {
    pub(super) fn start(
        &mut self,
        ticket: u64,
        owner: Owner,
        mut marker: WritableTxnMarker,
        remaining: BTreeSet<TopicPartition>,
    ) {
        marker.coordinator_epoch = owner.0.epoch.0;
        self.deliveries.insert(
            ticket,
            Delivery {
                owner,
                marker,
                remaining,
                in_flight: 0,
                backoff_ms: BACKOFF_MS,
            },
        );
        self.rounds.insert((Instant::ORIGIN, ticket));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.rounds.first().map(|(at, _)| *at)
    }

    /// Starts the rounds that are due, up to the first transaction that has all its markers.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        calls: &mut Calls,
        is_active: impl Fn(ShardId) -> bool,
    ) -> Option<Owner> {
        while self.deadline()? <= now {
            let (_, ticket) = self.rounds.pop_first()?;
            let mut delivery = self
                .deliveries
                .remove(&ticket)
                .expect("a round has its delivery");
            // The next coordinator finds the prepared transaction in the log.
            if !is_active(delivery.owner.0) {
                continue;
            }

            debug_assert_eq!(delivery.in_flight, 0, "the previous round has ended");
            let mut by_leader: BTreeMap<NodeId, BTreeSet<TopicPartition>> = BTreeMap::new();
            // A deleted partition needs no marker. A call to "no leader" fails, and is retried like any other.
            delivery.remaining.retain(|name| {
                let partition = image
                    .topic(name.topic.as_str())
                    // A mirror cannot join a transaction, so it has replaced a deleted topic.
                    .filter(|_| image.mirror_phase(name.topic.as_str()).is_none())
                    .and_then(|topic| topic.partition(name.partition));
                partition.is_some_and(|partition| {
                    by_leader
                        .entry(partition.leader)
                        .or_default()
                        .insert(name.clone())
                })
            });
            if by_leader.is_empty() {
                return Some(delivery.owner);
            }

            delivery.in_flight = by_leader.len();
            for (leader, partitions) in by_leader {
                let topics = by_topic(&partitions).map(|(name, indexes)| {
                    WritableTxnMarkerTopic::default()
                        .with_name(name)
                        .with_partition_indexes(indexes)
                });
                calls.push(
                    leader,
                    ticket,
                    Item::Marker(delivery.marker.clone().with_topics(topics.collect())),
                );
            }
            self.deliveries.insert(ticket, delivery);
        }
        None
    }

    pub(super) fn on_result(&mut self, now: Instant, ticket: u64, errors: &PartitionErrors) {
        let delivery = self
            .deliveries
            .get_mut(&ticket)
            .expect("a delivery outlives its calls");
        for (partition, error) in errors {
            // A partition with a later producer epoch will never accept this marker.
            if matches!(error, ErrorCode::None | ErrorCode::InvalidProducerEpoch) {
                delivery.remaining.remove(partition);
            }
        }
        delivery.in_flight -= 1;
        if delivery.in_flight == 0 {
            let wait_ms = if delivery.remaining.is_empty() {
                0
            } else {
                delivery.backoff_ms
            };
            delivery.backoff_ms = (delivery.backoff_ms * 2).min(BACKOFF_MS_MAX);
            self.rounds.insert((now.plus_millis(wait_ms), ticket));
        }
    }
}
