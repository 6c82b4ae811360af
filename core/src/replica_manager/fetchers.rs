//! Replication requests: Fetch and ListOffsets to leaders, AlterPartition to the controller.

use bytes::Bytes;

use super::{Env, ReplicaManager};
use crate::{
    cluster::Cluster,
    ids::{NodeId, Offset},
    peer::Call,
    protocol::{
        ApiKey, ErrorCode, decode_body, encode_body,
        messages::{
            AlterPartitionRequestData, AlterPartitionResponseData, FetchRequestData,
            ListOffsetsRequestData,
        },
        private::{Carrier, ProducerState},
    },
    replication::{
        FetcherRequest, LeaderOffset, LeaderOffsetRequest, Readiness, ReplicaFetchRequest,
        wire::{self, Follower},
    },
};

/// It may have a producer snapshot.
const LIST_OFFSETS_RESPONSE_BYTES_MAX: usize = 17 << 20;

/// A request to a leader, by its fetcher's request number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderCall {
    Fetch(u64),
    ListOffsets(u64),
}

impl ReplicaManager {
    pub(crate) fn poll_leader_call(
        &mut self,
        env: &mut Env<'_>,
    ) -> Option<(NodeId, LeaderCall, Call)> {
        let (now, planted) = (env.io.now.instant, env.io.planted);
        loop {
            let (leader, request) = self.fetchers.poll(now, |slot| {
                let partition = self.partitions.get(slot);
                partition.map_or(Readiness::Later, |partition| {
                    match partition.readiness(now, planted) {
                        Readiness::Fetch(_) if self.throttle.pauses(env, slot, partition) => {
                            Readiness::Later
                        }
                        readiness => readiness,
                    }
                })
            })?;
            let (id, call) = match request {
                FetcherRequest::Fetch(request) => (
                    LeaderCall::Fetch(request.number),
                    fetch(env.cluster(), &request),
                ),
                FetcherRequest::Offset(request) => (
                    LeaderCall::ListOffsets(request.number),
                    self.list_offsets(env.cluster(), &request),
                ),
            };
            match call {
                Some(call) => return Some((leader, id, call)),
                None => self.on_leader_response(env, leader, id, None),
            }
        }
    }

    fn list_offsets(&self, cluster: &Cluster, request: &LeaderOffsetRequest) -> Option<Call> {
        let topic = self.partitions.topic_name(request.partition.topic_id)?;
        let request = wire::offset_request(&follower(cluster)?, topic, request);
        Some(Call {
            api_key: ApiKey::ListOffsets.key(),
            version: wire::LIST_OFFSETS,
            body: encode_body(wire::LIST_OFFSETS, &request).ok()?,
            timeout_ms: socket_timeout_ms(cluster),
            response_bytes_max: LIST_OFFSETS_RESPONSE_BYTES_MAX,
        })
    }

    /// Handles a leader's response; `None` if the request failed.
    pub(crate) fn on_leader_response(
        &mut self,
        env: &mut Env<'_>,
        leader: NodeId,
        call: LeaderCall,
        body: Option<Bytes>,
    ) {
        let now = env.io.now.instant;
        let Some(fetcher) = self.fetchers.fetcher(leader) else {
            return;
        };
        match call {
            LeaderCall::Fetch(number) => {
                let response =
                    body.and_then(|body| decode_body::<FetchRequestData>(wire::FETCH, body).ok());
                let Some(response) = response else {
                    return fetcher.on_failed(now, number);
                };
                let removals = wire::removals(&response);
                for delivery in fetcher.on_fetched(now, number, wire::fetch_response(response)) {
                    if !self.admits(env, &delivery, &removals) {
                        continue;
                    }
                    self.partitions
                        .with(&mut env.io, delivery.slot, |partition, log, effects| {
                            partition.on_fetched(log, &delivery.sent, &delivery.response, effects);
                        });
                    if let Some(partition) = self.partitions.get(delivery.slot) {
                        self.throttle.on_fetched(env, partition, &delivery);
                    }
                }
            }
            LeaderCall::ListOffsets(number) => {
                if let Some((slot, query)) = fetcher.on_offset(number) {
                    self.partitions
                        .with(&mut env.io, slot, |partition, log, effects| {
                            let listed = listed_offset(body);
                            if let (Ok((start, producers)), LeaderOffset::Start) =
                                (&listed, query.which)
                            {
                                partition.on_leader_producers(
                                    log,
                                    query,
                                    (*start, producers),
                                    effects,
                                );
                            }
                            partition.on_leader_offset(log, query, listed.map(|it| it.0), effects);
                        });
                }
            }
        }
    }

    pub(crate) fn has_fetchers(&self) -> bool {
        !self.fetchers.is_empty()
    }

    /// Takes the next AlterPartition request, with its number.
    pub(crate) fn poll_alter_partition(
        &mut self,
        env: &Env<'_>,
    ) -> Option<(u64, AlterPartitionRequestData)> {
        let epoch = env.cluster().broker_epoch()?;
        let proposals =
            self.isr_proposals
                .poll(env.io.now.instant, self.node_id, epoch, env.io.planted)?;
        Some((
            proposals.number,
            wire::alter_request(self.node_id, epoch, &proposals),
        ))
    }

    /// Handles the controller's response; `None` if the result is unknown.
    pub(crate) fn on_alter_partition(
        &mut self,
        env: &mut Env<'_>,
        number: u64,
        response: Option<AlterPartitionResponseData>,
    ) {
        let now = env.io.now.instant;
        let Some(response) = response else {
            return self.isr_proposals.on_failed(now, number);
        };
        let altered = wire::alter_response(&response);
        let altered = altered.as_deref().map_err(|error| *error);
        for settled in self.isr_proposals.on_response(now, number, altered) {
            self.partitions
                .with(&mut env.io, settled.slot, |partition, log, effects| {
                    partition.on_isr_response(log, settled, effects);
                });
        }
    }
}

fn fetch(cluster: &Cluster, request: &ReplicaFetchRequest) -> Option<Call> {
    let follower = follower(cluster)?;
    Some(Call {
        api_key: ApiKey::Fetch.key(),
        version: wire::FETCH,
        body: encode_body(wire::FETCH, &wire::fetch_request(&follower, request)).ok()?,
        timeout_ms: request
            .max_wait_ms
            .saturating_add(socket_timeout_ms(cluster)),
        // The first batch is whole, whatever its size.
        response_bytes_max: usize::MAX,
    })
}

/// Returns the offset, and any producer state.
fn listed_offset(body: Option<Bytes>) -> Result<(Offset, Bytes), ErrorCode> {
    body.and_then(|body| decode_body::<ListOffsetsRequestData>(wire::LIST_OFFSETS, body).ok())
        .ok_or(ErrorCode::NetworkException)
        .and_then(|response| {
            let ProducerState(producers) = response.payload().unwrap_or_default();
            Ok((wire::offset_response(&response)?, producers))
        })
}

fn socket_timeout_ms(cluster: &Cluster) -> u64 {
    u64::try_from(cluster.settings.replica_socket_timeout_ms).unwrap_or(0)
}

fn follower(cluster: &Cluster) -> Option<Follower> {
    Some(Follower {
        node: cluster.node_id(),
        broker_epoch: cluster.broker_epoch()?,
        directory: cluster.directory(),
        partition_bytes_max: cluster.settings.replica_fetch_max_bytes,
        response_bytes_max: cluster.settings.replica_fetch_response_max_bytes,
        response_bytes_min: cluster.settings.replica_fetch_min_bytes,
    })
}
