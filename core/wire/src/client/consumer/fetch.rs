//! Sends the consumer's Fetch requests and handles their responses.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    ConsumeFault, Consumer, ConsumerEvent, FetchSummary, Fetched, InFlightRequest, OffsetReset,
    Position, StartAt,
    isolation::{AbortedFilter, IsolationLevel},
};
use crate::{
    client::network::{Loss, Peer},
    ids::{NodeId, Offset, TopicPartition, Uuid},
    protocol::{
        ApiKey, ErrorCode, KafkaString,
        messages::{
            FetchRequestData, FetchResponseData,
            wire::{
                fetch_request::{FetchPartition, FetchTopic},
                fetch_response::PartitionData,
            },
        },
        private::HighWatermarkBound,
    },
    time::Instant,
};

/// The last version that names topics; later ones carry ids.
const LAST_VERSION_BY_NAME: i16 = 12;

/// One partition of an in-flight Fetch request.
#[derive(Debug)]
pub(super) struct InFlightFetch {
    pub(super) partition: TopicPartition,
    pub(super) generation: u64,
    pub(super) leader: NodeId,
    topic_id: Uuid,
    offset: Offset,
}

impl Consumer {
    /// Fetches partitions with no buffered records from leaders with no fetch in flight.
    pub(super) fn fetch(&mut self, now: Instant) {
        // A fetch without the buffered partitions may be a long poll on idle ones, and would hold up the busy ones every time.
        let buffered = self.fetched.iter();
        let draining: BTreeSet<NodeId> = buffered
            .filter_map(|fetched| self.network.cluster.leader(&fetched.partition))
            .collect();
        let mut by_leader: BTreeMap<NodeId, Vec<(u64, InFlightFetch)>> = BTreeMap::new();
        for (partition, assigned) in &self.assigned {
            let Position::At(offset) = assigned.position else {
                continue;
            };
            if !assigned.is_idle(now) || self.is_gone(&partition.topic) {
                continue;
            }
            let Some(leader) = self.network.cluster.leader(partition) else {
                self.network.refresh.request();
                continue;
            };
            if self.fetching.contains(&leader) || draining.contains(&leader) {
                continue;
            }
            let requested = InFlightFetch {
                partition: partition.clone(),
                generation: assigned.generation,
                leader,
                topic_id: self.network.cluster.topic_id(&partition.topic),
                offset,
            };
            let row = by_leader.entry(leader).or_default();
            row.push((assigned.served, requested));
        }
        for (leader, mut requested) in by_leader {
            // A broker fills its response in request order.
            requested.sort_by_key(|(served, _)| *served);
            let requested = requested
                .into_iter()
                .map(|(_, requested)| requested)
                .collect();
            self.send_fetch(now, leader, requested);
        }
    }

    fn send_fetch(&mut self, now: Instant, leader: NodeId, requested: Vec<InFlightFetch>) {
        let peer = Peer::Broker(leader);
        if !self.network.ensure(now, peer) {
            return;
        }
        let has_ids = requested.iter().all(|one| one.topic_id != Uuid::ZERO);
        let cap = if has_ids {
            i16::MAX
        } else {
            LAST_VERSION_BY_NAME
        };
        let Some(version) = self.network.version(peer, ApiKey::Fetch, cap) else {
            self.network.close(now, peer, Loss::Malformed);
            return;
        };
        let request = self.request(&requested);
        for one in &requested {
            if let Some(assigned) = self.assigned.get_mut(&one.partition) {
                assigned.in_flight = true;
            }
        }
        self.fetching.insert(leader);
        let names: Vec<_> = requested.iter().map(|one| one.partition.clone()).collect();
        let tag = InFlightRequest::Fetch(requested);
        if self
            .network
            .send(now, peer, version, &request, tag)
            .is_err()
        {
            self.fetching.remove(&leader);
            for partition in names {
                let fault = ConsumeFault::Rejected(ErrorCode::InvalidTopicException);
                self.stop(&partition, None, fault);
            }
            return;
        }
        self.network
            .allow_hold(peer, self.config.fetch_max_wait_ms.into());
    }

    fn request(&self, requested: &[InFlightFetch]) -> FetchRequestData {
        let wire = |number: u32| i32::try_from(number).unwrap_or(i32::MAX);
        let mut topics: Vec<FetchTopic> = Vec::new();
        for one in requested {
            let name = one.partition.topic.as_str();
            // In order of the partitions, even if a topic then comes up twice.
            if topics.last().is_none_or(|last| last.topic.as_str() != name) {
                topics.push(FetchTopic {
                    topic: KafkaString::from(name.to_owned()),
                    topic_id: one.topic_id.into(),
                    ..Default::default()
                });
            }
            let known = self.network.cluster.partition(&one.partition);
            let partition = FetchPartition {
                partition: one.partition.partition,
                current_leader_epoch: known.map_or(-1, |known| known.leader_epoch.0),
                fetch_offset: one.offset,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                partition_max_bytes: wire(self.config.max_partition_fetch_bytes),
                ..Default::default()
            };
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(partition);
            }
        }
        FetchRequestData {
            replica_id: -1,
            max_wait_ms: wire(self.config.fetch_max_wait_ms),
            min_bytes: wire(self.config.fetch_min_bytes),
            max_bytes: wire(self.config.fetch_max_bytes),
            isolation_level: self.isolation.code(),
            session_id: 0,
            // A sessionless fetch (KIP-227).
            session_epoch: -1,
            topics,
            ..Default::default()
        }
    }

    pub(super) fn on_fetched(
        &mut self,
        requested: Vec<InFlightFetch>,
        version: i16,
        response: FetchResponseData,
    ) {
        let whole = ErrorCode::from_code(response.error_code);
        let whole = whole.unwrap_or(ErrorCode::UnknownServerError);
        let by_id = version > LAST_VERSION_BY_NAME;
        let mut results: BTreeMap<(Bytes, i32), PartitionData> = BTreeMap::new();
        for topic in response.responses {
            let key = if by_id {
                Bytes::copy_from_slice(&Uuid::from(topic.topic_id).0)
            } else {
                Bytes::copy_from_slice(topic.topic.as_bytes())
            };
            for partition in topic.partitions {
                results.insert((key.clone(), partition.partition_index), partition);
            }
        }
        for one in requested {
            let key = if by_id {
                Bytes::copy_from_slice(&one.topic_id.0)
            } else {
                Bytes::copy_from_slice(one.partition.topic.as_str().as_bytes())
            };
            let response = results.remove(&(key, one.partition.partition));
            if self
                .complete_request(&one.partition, one.generation)
                .is_none()
            {
                continue;
            }
            match response {
                _ if whole.is_error() => {
                    self.on_error(&one.partition, one.generation, Some(one.offset), whole);
                }
                Some(response) => self.on_partition(one, response),
                None => self.try_later(&one.partition, one.generation),
            }
        }
    }

    fn on_partition(&mut self, requested: InFlightFetch, response: PartitionData) {
        let bound = HighWatermarkBound::read(&response);
        let error =
            ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let records = response.records.unwrap_or_default();
        self.events.push_back(ConsumerEvent::Fetched(FetchSummary {
            partition: requested.partition.clone(),
            fetch_offset: requested.offset,
            error,
            high_watermark: response.high_watermark,
            log_start_offset: response.log_start_offset,
            last_stable_offset: response.last_stable_offset,
            bytes: records.len(),
        }));
        match error {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => {
                self.on_out_of_range(&requested);
                return;
            }
            _ => {
                let leader = &response.current_leader;
                if leader.leader_id >= 0 {
                    let (id, epoch) = (leader.leader_id, leader.leader_epoch);
                    self.network.hint_leader(&requested.partition, id, epoch);
                }
                self.on_error(
                    &requested.partition,
                    requested.generation,
                    Some(requested.offset),
                    error,
                );
                return;
            }
        }
        let (end, aborted) = match self.isolation {
            IsolationLevel::ReadUncommitted => (response.high_watermark, None),
            IsolationLevel::ReadCommitted => {
                (response.last_stable_offset, response.aborted_transactions)
            }
        };
        let end = bound.map_or(end, |bound| end.max(bound.0));
        let fetched = Fetched {
            end,
            aborted: AbortedFilter::new(aborted.unwrap_or_default()),
            partition: requested.partition,
            generation: requested.generation,
            had_bytes: !records.is_empty(),
            bytes: records,
            fetch_offset: requested.offset,
            high_watermark: response.high_watermark,
        };
        if let Some(assigned) = self.assigned.get_mut(&fetched.partition) {
            assigned.failures = 0;
            assigned.buffered = true;
            if !fetched.bytes.is_empty() {
                self.next_served += 1;
                assigned.served = self.next_served;
            }
            self.fetched.push_back(fetched);
        }
    }

    fn on_out_of_range(&mut self, requested: &InFlightFetch) {
        self.events.push_back(ConsumerEvent::OutOfRange {
            partition: requested.partition.clone(),
            offset: requested.offset,
        });
        let start = match self.config.offset_reset {
            OffsetReset::Earliest => StartAt::Beginning,
            OffsetReset::Latest => StartAt::End,
            OffsetReset::None => {
                let fault = ConsumeFault::OutOfRange;
                self.stop(&requested.partition, Some(requested.offset), fault);
                return;
            }
        };
        if let Some(assigned) = self.assigned.get_mut(&requested.partition) {
            assigned.position = Position::Unknown(start);
        }
    }
}
