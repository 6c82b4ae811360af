//! The broker's interface to a coordinator: routes each request to its shards and collects their responses.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use super::{
    VerificationGuard,
    fan_out::{Order, Route},
    group::{GroupShard, GroupSummary},
    runtime::{Config, Request, Runtime},
    shard::{CoordinatorKind, ReplyToken, Shard},
};
use crate::{
    config::{Layers, broker_keys},
    controller::{Capability, decide::OFFSETS_TOPIC, image::Change},
    ids::ConnectionId,
    protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody},
    replay_check::{Comparison, Files},
    replica_manager::{Completed, Env, Origin, ReplicaManager},
    replication::SlotId,
    request::{Call, RequestContext},
    time::Instant,
};

/// A client's request that waits for one or more shards.
#[derive(Debug)]
struct Pending {
    call: Call,
    tokens: Range<u64>,
    missing: usize,
    order: Option<Order>,
    response: Option<ResponseBody>,
}

/// The part of a request that one shard handles.
#[derive(Debug)]
struct Part {
    connection: ConnectionId,
    partition: i32,
    request: Arc<RequestBody>,
}

/// A request that the frontend hands to a coordinator.
#[derive(Debug)]
pub(crate) struct CoordinatorRequest {
    pub(crate) kind: CoordinatorKind,
    pub(crate) call: Call,
    pub(crate) context: RequestContext,
    pub(crate) body: RequestBody,
    /// Set for a verified TxnOffsetCommit.
    pub(crate) guard: Option<VerificationGuard>,
}

pub(crate) type GroupCoordinator = Coordinator<GroupShard>;

/// The coordinator of all keys whose partition of the internal topic this broker leads.
#[derive(Debug)]
pub(crate) struct Coordinator<S: Shard> {
    pub(super) runtime: Runtime<S>,
    /// A connection executes one coordinator request at a time.
    pending: BTreeMap<ConnectionId, Pending>,
    parts: BTreeMap<ReplyToken, Part>,
    next_token: u64,
    /// Responses that needed no shard.
    ready: VecDeque<(Call, ResponseBody)>,
}

impl GroupCoordinator {
    pub(crate) fn new(layers: &Layers<'_>) -> Self {
        let number = |setting| {
            let value = layers
                .get(setting)
                .and_then(|value| u32::try_from(value).ok());
            value.expect("the setting is a positive int with a default")
        };
        let config = Config {
            topic: OFFSETS_TOPIC,
            origin: Origin::GroupCoordinator,
            capability: Capability::Groups,
            commit_timeout_ms: u64::from(number(broker_keys::OFFSETS_COMMIT_TIMEOUT_MS)),
            load_buffer_bytes: number(broker_keys::OFFSETS_LOAD_BUFFER_SIZE),
            compression: super::group::compression(layers),
        };
        Self::with_config(config)
    }

    pub(crate) fn export_offsets(&self, index: i32) -> Option<Vec<bytes::Bytes>> {
        self.runtime
            .active_shard(index)
            .map(super::group::offsets::backup::export)
    }

    /// Returns the loaded groups that fit into `budget` bytes, and the number of the others.
    pub(crate) fn summaries(&self, mut budget: usize) -> (Vec<GroupSummary>, usize) {
        let mut summaries = Vec::new();
        let shards = self.runtime.active_shards();
        let omitted = shards
            .map(|shard| shard.summarize(&mut budget, &mut summaries))
            .sum();
        (summaries, omitted)
    }
}

impl<S: Shard> Coordinator<S> {
    pub(super) fn with_config(config: Config) -> Self {
        Self {
            runtime: Runtime::new(config),
            pending: BTreeMap::new(),
            parts: BTreeMap::new(),
            next_token: 0,
            ready: VecDeque::new(),
        }
    }

    /// Queues a request for [`Coordinator::run`].
    pub(crate) fn submit(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        request: CoordinatorRequest,
    ) {
        let CoordinatorRequest {
            call,
            context,
            body: mut request,
            guard,
            kind: _,
        } = request;
        let topic = env.cluster().image().topic(self.runtime.topic());
        let partitions = topic.map_or(1, |topic| topic.partition_count());
        let route = S::route(&mut request, call.version, partitions);
        let request = Arc::new(request);
        let (parts, order): (Vec<(i32, Arc<RequestBody>)>, _) = match route {
            Route::One(partition) => (vec![(partition, Arc::clone(&request))], None),
            Route::All => {
                let all = self.runtime.partitions(replicas, env).into_iter();
                (all.map(|at| (at, Arc::clone(&request))).collect(), None)
            }
            Route::Split(parts, order) => {
                let parts = parts.into_iter().map(|(at, part)| (at, Arc::new(part)));
                (parts.collect(), Some(order))
            }
            Route::Invalid(error) => return self.respond(call, &request, error),
        };
        if parts.is_empty() {
            return self.respond(call, &request, ErrorCode::None);
        }
        let connection = call.token.connection;
        let (first, missing) = (self.next_token, parts.len());
        for (partition, request) in parts {
            let token = ReplyToken(self.next_token);
            self.next_token += 1;
            let queued = Request {
                body: Arc::clone(&request),
                version: call.version,
                client_id: context.client_id.clone(),
                client: call.client,
                connection: call.token.connection,
                subject: context.subject.clone(),
                guard,
            };
            self.runtime.submit(replicas, env, partition, token, queued);
            self.parts.insert(
                token,
                Part {
                    connection,
                    partition,
                    request,
                },
            );
        }
        let pending = Pending {
            call,
            tokens: first..self.next_token,
            missing,
            order,
            response: None,
        };
        let earlier = self.pending.insert(connection, pending);
        assert!(earlier.is_none(), "one request per connection");
    }

    pub(super) fn respond(&mut self, call: Call, request: &RequestBody, error: ErrorCode) {
        self.ready
            .push_back((call, error_response::<S>(request, call.version, error)));
    }

    /// Takes a response whose state is committed.
    pub(crate) fn poll_response(&mut self) -> Option<(Call, ResponseBody)> {
        while let Some((token, result)) = self.runtime.poll_reply() {
            let part = self.parts.remove(&token).expect("one reply per part");
            let mut pending = self
                .pending
                .remove(&part.connection)
                .expect("a part belongs to a request");
            let mut response = result.unwrap_or_else(|error| {
                error_response::<S>(&part.request, pending.call.version, error)
            });
            if let Some(mut whole) = pending.response.take() {
                S::merge(&mut whole, response);
                response = whole;
            }
            pending.missing -= 1;
            if pending.missing == 0 {
                if let Some(order) = pending.order {
                    order.restore(&mut response);
                }
                return Some((pending.call, response));
            }
            pending.response = Some(response);
            self.pending.insert(part.connection, pending);
        }
        self.ready.pop_front()
    }

    /// Frees a closed connection's request. As in Kafka, the member stays until its session expires.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        let tokens = self
            .pending
            .remove(&connection)
            .map_or(0..0, |pending| pending.tokens);
        for token in tokens.map(ReplyToken) {
            if let Some(part) = self.parts.remove(&token) {
                self.runtime.cancel(part.partition, token);
            }
        }
    }

    /// Does all pending work; returns whether there was any.
    pub(crate) fn run(&mut self, replicas: &mut ReplicaManager, env: &mut Env<'_>) -> bool {
        self.runtime.run(replicas, env)
    }

    pub(crate) fn on_partition_change(&mut self, replicas: &ReplicaManager, slot: SlotId) {
        self.runtime.on_partition_change(replicas, slot);
    }

    pub(crate) fn compare_with_replay(
        &self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        files: &mut Files<'_, '_>,
    ) -> Vec<Comparison> {
        self.runtime.compare_with_replay(replicas, env, files)
    }

    pub(crate) fn on_completed(&mut self, completed: Completed) {
        self.runtime.on_completed(completed);
    }

    /// Estimates the memory of the loaded shards.
    pub(crate) fn state_bytes(&self) -> usize {
        self.runtime.active_shards().map(Shard::bytes).sum()
    }

    pub(crate) fn has_dirty_shards(&self) -> bool {
        self.runtime.has_dirty_shards()
    }

    pub(crate) fn on_metadata(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        change: Option<&Change>,
    ) {
        self.runtime.on_metadata(replicas, env, change);
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        self.runtime.on_timeout(now);
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.runtime.deadline()
    }

    /// Fails all waiting and later requests with NOT_COORDINATOR.
    pub(crate) fn stop(&mut self) {
        self.runtime.stop();
    }
}

/// Builds the response for a runtime error, with Kafka's substitutions.
fn error_response<S: Shard>(request: &RequestBody, version: i16, error: ErrorCode) -> ResponseBody {
    let error = match (request.api(), error) {
        // Java consumers before 3.9 do not retry this code.
        (ApiKey::OffsetFetch, ErrorCode::CoordinatorNotAvailable) => ErrorCode::NotCoordinator,
        // The shard has moved, and its new broker lists its groups.
        (ApiKey::ListGroups | ApiKey::ListTransactions, ErrorCode::NotCoordinator) => {
            ErrorCode::None
        }
        _ => error,
    };
    S::error_response(request, version, error)
}
