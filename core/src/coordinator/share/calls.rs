//! Sends operations on share partitions to their brokers, in batches, and retries them.
//!
//! Each other broker has one request in flight. Requests to this broker need no connection, and never queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::wire::{self, Outcome};
use crate::{
    capacity::Capacity,
    controller::{
        decide::SHARE_STATE_TOPIC,
        image::{MetadataImage, NO_LEADER},
    },
    coordinator::{BrokerCall, BrokerCaller, partition_for},
    ids::{NodeId, TopicIdPartition},
    planted::PlantedSet,
    protocol::{
        ApiKey, ErrorCode, KafkaString, RequestBody, ResponseBody,
        messages::{ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic},
    },
    share::{Progress, ShareKey, StateOp, StateResult},
    time::Instant,
};

/// An operation is not retried after this long. It is well below the request timeout of clients.
const RETRY_MS: u64 = 10_000;
const BACKOFF_MS: u64 = 20;
const BACKOFF_MS_MAX: u64 = 500;
/// In ListOffsets, a consumer's replica id and the latest offset.
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;

#[derive(Debug)]
struct Item<T> {
    ticket: T,
    key: ShareKey,
    op: StateOp,
    deadline: Instant,
    backoff_ms: u64,
}

/// `T` identifies an operation to its sender.
#[derive(Debug)]
pub(super) struct StateCalls<T> {
    /// By the time of their next attempt, and a unique number.
    due: BTreeMap<(Instant, u64), Item<T>>,
    queues: BTreeMap<NodeId, VecDeque<Item<T>>>,
    busy: BTreeSet<NodeId>,
    in_flight: BTreeMap<u64, (NodeId, BTreeMap<TopicIdPartition, Item<T>>)>,
    outcomes: VecDeque<(T, TopicIdPartition, Outcome)>,
    last_number: u64,
}

impl<T> StateCalls<T> {
    pub(super) const fn new() -> Self {
        Self {
            due: BTreeMap::new(),
            queues: BTreeMap::new(),
            busy: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            outcomes: VecDeque::new(),
            last_number: 0,
        }
    }

    /// Starts an operation. [`Self::poll_outcome`] returns exactly one outcome for it.
    pub(super) fn push(&mut self, now: Instant, ticket: T, key: ShareKey, op: StateOp) {
        let deadline = now.plus_millis(RETRY_MS);
        self.schedule(
            now,
            Item {
                ticket,
                key,
                op,
                deadline,
                backoff_ms: BACKOFF_MS,
            },
        );
    }

    fn schedule(&mut self, at: Instant, item: Item<T>) {
        self.last_number += 1;
        self.due.insert((at, self.last_number), item);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due.first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn poll_outcome(&mut self) -> Option<(T, TopicIdPartition, Outcome)> {
        self.outcomes.pop_front()
    }

    /// Queues the operations that are due for their brokers. One that is late or no longer wanted fails instead, so that a broker
    /// that wakes from a pause does not send it.
    pub(super) fn route(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        is_wanted: impl Fn(&T) -> bool,
    ) {
        let is_current = |item: &Item<T>| now <= item.deadline && is_wanted(&item.ticket);
        let mut stale = VecDeque::new();
        self.queues.retain(|node, queue| {
            if !self.busy.contains(node) && !queue.iter().all(is_current) {
                let (current, mut rest) = std::mem::take(queue).into_iter().partition(is_current);
                *queue = current;
                stale.append(&mut rest);
            }
            !queue.is_empty()
        });
        stale.into_iter().for_each(|item| self.schedule(now, item));
        while let Some(entry) = self.due.first_entry().filter(|entry| entry.key().0 <= now) {
            let mut item = entry.remove();
            let TopicIdPartition {
                topic_id: topic,
                partition: index,
            } = item.key.partition;
            let state_topic = image.topic(SHARE_STATE_TOPIC);
            let home = match item.op {
                StateOp::ListEnd => image
                    .topic_by_id(topic)
                    .and_then(|topic| topic.partition(index)),
                _ => state_topic.and_then(|topic| {
                    topic.partition(partition_for(
                        &item.key.coordinator_key(),
                        topic.partition_count(),
                    ))
                }),
            };
            if !is_current(&item) {
                item.deadline = now;
                self.finish(now, item, Err(ErrorCode::NotCoordinator));
            } else if state_topic.is_none() && matches!(item.op, StateOp::Delete(_)) {
                self.finish(now, item, Ok(StateResult::default()));
            } else if let Some(home) = home.filter(|home| home.leader != NO_LEADER) {
                self.queues.entry(home.leader).or_default().push_back(item);
            } else {
                self.finish(now, item, Err(ErrorCode::CoordinatorNotAvailable));
            }
        }
    }

    /// Takes a broker's oldest operation, and the later ones with the same API and group.
    pub(super) fn poll_call(
        &mut self,
        local: NodeId,
        image: &MetadataImage,
        planted: PlantedSet,
    ) -> Option<BrokerCall> {
        let (&node, queue) = self
            .queues
            .iter_mut()
            .find(|(node, _)| !self.busy.contains(node))?;
        let (api, group) = (wire::api_of(&queue[0].op), queue[0].key.group.clone());
        let (mut items, mut batches) = (BTreeMap::new(), 0);
        let mut at = 0;
        while let Some(item) = queue.get(at).filter(|_| {
            !Capacity::ShareCallPartitions.is_full(planted, at.max(items.len()))
                && !Capacity::ShareCallBatches.is_full(planted, batches)
        }) {
            if wire::api_of(&item.op) != api
                || item.key.group != group
                || items.contains_key(&item.key.partition)
            {
                at += 1;
            } else if let Some(item) = queue.remove(at) {
                if let StateOp::Write { progress, .. } = &item.op {
                    batches += progress.batches().len();
                }
                items.insert(item.key.partition, item);
            }
        }
        if queue.is_empty() {
            self.queues.remove(&node);
        }
        if node != local {
            self.busy.insert(node);
        }
        let ops: Vec<_> = items
            .iter()
            .map(|(partition, item)| (*partition, &item.op))
            .collect();
        let request = match api {
            ApiKey::ListOffsets => list_offsets(image, &ops),
            _ => wire::request(&group, &ops),
        };
        self.last_number += 1;
        self.in_flight.insert(self.last_number, (node, items));
        let version = match api {
            ApiKey::ListOffsets => 7,
            ApiKey::WriteShareGroupState | ApiKey::ReadShareGroupStateSummary => 1,
            _ => 0,
        };
        Some(BrokerCall {
            id: (BrokerCaller::ShareState, self.last_number),
            node,
            version,
            request,
        })
    }

    pub(super) fn on_response(
        &mut self,
        now: Instant,
        image: &MetadataImage,
        id: u64,
        response: Option<ResponseBody>,
    ) {
        let (node, items) = self.in_flight.remove(&id).expect("one response per call");
        self.busy.remove(&node);
        let mut outcomes: BTreeMap<TopicIdPartition, Outcome> = match &response {
            Some(ResponseBody::ListOffsets(response)) => listed_ends(image, response).collect(),
            Some(response) => wire::outcomes(response).into_iter().collect(),
            None => BTreeMap::new(),
        };
        // After a lost connection, the operations in the queue may belong to another broker by now.
        let queued = response
            .is_none()
            .then(|| self.queues.remove(&node))
            .flatten();
        for item in items.into_values() {
            let outcome = outcomes.remove(&item.key.partition);
            self.finish(
                now,
                item,
                outcome.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)),
            );
        }
        for item in queued.into_iter().flatten() {
            self.finish(now, item, Err(ErrorCode::CoordinatorNotAvailable));
        }
    }

    fn finish(&mut self, now: Instant, mut item: Item<T>, outcome: Outcome) {
        let is_transient = matches!(
            outcome,
            Err(ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::OffsetNotAvailable)
        );
        if is_transient && now < item.deadline {
            let at = now.plus_millis(item.backoff_ms);
            item.backoff_ms = (item.backoff_ms * 2).min(BACKOFF_MS_MAX);
            return self.schedule(at, item);
        }
        let outcome = if is_transient {
            Err(ErrorCode::CoordinatorNotAvailable)
        } else {
            outcome
        };
        self.outcomes
            .push_back((item.ticket, item.key.partition, outcome));
    }
}

fn list_offsets(image: &MetadataImage, ops: &[(TopicIdPartition, &StateOp)]) -> RequestBody {
    let topics = ops
        .chunk_by(|a, b| a.0.topic_id == b.0.topic_id)
        .filter_map(|run| {
            let name = KafkaString::from(
                image
                    .topic_by_id(run[0].0.topic_id)?
                    .name()
                    .as_str()
                    .to_owned(),
            );
            let partitions = run.iter().map(
                |(
                    TopicIdPartition {
                        partition: index, ..
                    },
                    _,
                )| {
                    ListOffsetsPartition::default()
                        .with_partition_index(*index)
                        .with_timestamp(LATEST)
                },
            );
            Some(
                ListOffsetsTopic::default()
                    .with_name(name)
                    .with_partitions(partitions.collect()),
            )
        });
    RequestBody::ListOffsets(
        ListOffsetsRequestData::default()
            .with_replica_id(CONSUMER)
            .with_topics(topics.collect()),
    )
}

fn listed_ends(
    image: &MetadataImage,
    response: &crate::protocol::messages::ListOffsetsResponseData,
) -> impl Iterator<Item = (TopicIdPartition, Outcome)> {
    let topics = response
        .topics
        .iter()
        .filter_map(|topic| Some((image.topic(topic.name.as_str())?.id(), topic)));
    topics.flat_map(|(id, topic)| {
        topic.partitions.iter().map(move |it| {
            let result = StateResult {
                progress: Progress::at(it.offset),
                ..StateResult::default()
            };
            (
                TopicIdPartition::new(id, it.partition_index),
                wire::checked(it.error_code).map(|()| result),
            )
        })
    })
}
