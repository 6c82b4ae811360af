//! Resolves the consumer's start and reset positions with ListOffsets.

use std::collections::BTreeMap;

use super::{Consumer, ConsumerEvent, InFlightRequest, Position, StartAt};
use crate::{
    client::{
        network::{Loss, Peer},
        offsets::{self, OffsetSpec},
    },
    ids::{NodeId, TopicPartition},
    protocol::{ApiKey, ErrorCode, messages::ListOffsetsResponseData},
    time::Instant,
};

/// One partition of an in-flight ListOffsets request.
#[derive(Debug)]
pub(super) struct InFlightLookup {
    pub(super) partition: TopicPartition,
    pub(super) generation: u64,
    start: StartAt,
}

impl Consumer {
    /// Sends ListOffsets for partitions with an unknown position.
    pub(super) fn look_up(&mut self, now: Instant) {
        let mut by_leader: BTreeMap<NodeId, Vec<InFlightLookup>> = BTreeMap::new();
        for (partition, assigned) in &self.assigned {
            let Position::Unknown(start) = assigned.position else {
                continue;
            };
            if !assigned.is_idle(now) || self.is_gone(&partition.topic) {
                continue;
            }
            match self.network.cluster.leader(partition) {
                Some(leader) => by_leader.entry(leader).or_default().push(InFlightLookup {
                    partition: partition.clone(),
                    generation: assigned.generation,
                    start,
                }),
                None => self.network.refresh.request(),
            }
        }
        for (leader, requested) in by_leader {
            self.send_list_offsets(now, Peer::Broker(leader), requested);
        }
    }

    fn send_list_offsets(&mut self, now: Instant, peer: Peer, requested: Vec<InFlightLookup>) {
        if !self.network.ensure(now, peer) {
            return;
        }
        let api = ApiKey::ListOffsets;
        let Some(version) = self.network.version(peer, api, i16::MAX) else {
            self.network.close(now, peer, Loss::Malformed);
            return;
        };
        let partitions = requested.iter().map(|one| {
            let known = self.network.cluster.partition(&one.partition);
            let spec = match one.start {
                StartAt::Beginning => OffsetSpec::Earliest,
                StartAt::Timestamp(at) => OffsetSpec::AtOrAfter(at),
                StartAt::End | StartAt::Offset(_) => OffsetSpec::Latest,
            };
            (&one.partition, known.map(|known| known.leader_epoch), spec)
        });
        let timeout = self.network.config.request_timeout_ms;
        let request =
            offsets::request(partitions, timeout).with_isolation_level(self.isolation.code());
        for one in &requested {
            if let Some(assigned) = self.assigned.get_mut(&one.partition) {
                assigned.in_flight = true;
            }
        }
        let names: Vec<_> = requested.iter().map(|one| one.partition.clone()).collect();
        let tag = InFlightRequest::Offsets(requested);
        if self
            .network
            .send(now, peer, version, &request, tag)
            .is_err()
        {
            for partition in names {
                let fault = super::ConsumeFault::Rejected(ErrorCode::InvalidTopicException);
                self.stop(&partition, None, fault);
            }
        }
    }

    pub(super) fn on_offsets(
        &mut self,
        requested: Vec<InFlightLookup>,
        response: ListOffsetsResponseData,
    ) {
        let mut results = offsets::results(response);
        for one in requested {
            let response = results.remove(&one.partition);
            if self
                .complete_request(&one.partition, one.generation)
                .is_none()
            {
                continue;
            }
            let Some(response) = response else {
                self.try_later(&one.partition, one.generation);
                continue;
            };
            if response.error.is_error() {
                self.on_error(&one.partition, one.generation, None, response.error);
                continue;
            }
            let Some(assigned) = self.complete_request(&one.partition, one.generation) else {
                continue;
            };
            assigned.failures = 0;
            // No record is at or after the timestamp, so start at the end.
            if response.offset < 0 && matches!(one.start, StartAt::Timestamp(_)) {
                assigned.position = Position::Unknown(StartAt::End);
                continue;
            }
            let offset = response.offset.max(0);
            assigned.position = Position::At(offset);
            self.events.push_back(ConsumerEvent::Positioned {
                partition: one.partition,
                start: one.start,
                offset,
            });
        }
    }
}
