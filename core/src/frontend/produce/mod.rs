//! Produce: validates and appends each partition's batch, and responds once `acks` is satisfied.

mod appending;
mod budget;
mod deadlines;
mod errors;
mod freeing;
mod retries;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Call, CheckedFrame, Frontend, Services, TopicRef, verification::Verified};
use crate::{
    batch::Validator,
    config::StaticConfig,
    deadline::earliest,
    ids::{ConnectionId, Offset},
    planted::Planted,
    protocol::{
        ErrorCode, LeaderIdAndEpoch, NodeEndpoint, ProducePartitionResponse, ProduceRequest,
        ProduceResponse, ProduceTopicResponse, SmallArray,
    },
    replication::{AckToken, Acknowledged, AppendFailure, SlotId},
    time::Instant,
};
use appending::Appending;
use budget::WorkBudget;
pub(super) use errors::ProduceError;
use retries::{BatchId, ExpectedRetries};

/// Applies to a request without a timeout, which Kafka does not fail either.
const NO_TIMEOUT_MS: u64 = 30_000;
/// From this version a response names the current leader (KIP-951).
const LEADER_SINCE: i16 = 10;
pub(super) const TOPIC_ID_SINCE: i16 = 13;
/// Only the response to one topic with at most this many partitions is reused.
const SPARE_ENTRIES_MAX: usize = 128;

/// A Produce request with partitions that are not acknowledged yet.
#[derive(Debug)]
struct Pending {
    call: Call,
    partial_response: PartialResponse,
    /// `None` while the request is suspended.
    deadline: Option<Instant>,
    is_freed: bool,
}

/// A response that is filled in as partitions complete.
#[derive(Debug, Default)]
struct PartialResponse {
    topics: Vec<ProduceTopicResponse>,
    /// By topic. A reused response starts with one that is empty.
    entries: Vec<Vec<PendingPartition>>,
    waiting: usize,
}

#[derive(Debug)]
struct PendingPartition {
    response: ProducePartitionResponse,
    /// The log and its end after the append, until the batch is acknowledged.
    waits_for: Option<(SlotId, Offset)>,
    batch: Option<BatchId>,
}

/// The produce purgatory.
#[derive(Debug, Default)]
pub(super) struct PendingProduces {
    pending: BTreeMap<u64, Pending>,
    deadlines: deadlines::Deadlines,
    next: u64,
    validator: Validator,
    retries: ExpectedRetries,
    budget: WorkBudget,
    /// Requests that wait for the budget; at most one per connection.
    suspended: VecDeque<Appending>,
    freeing: freeing::Freeing,
    /// The emptied lists of the last response, so that the next request allocates none.
    spare: Option<PartialResponse>,
}

impl PendingProduces {
    pub(super) fn new(fixed: &StaticConfig) -> Self {
        Self {
            freeing: freeing::Freeing::new(fixed),
            ..Self::default()
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let timeout = self.deadlines.first().map(|(deadline, _)| deadline);
        let timeout = earliest!(timeout, self.freeing.deadline());
        self.budget.deadline().or(timeout)
    }

    /// Returns whether a connection has a suspended request. It and the acks=0 requests behind it outlive the connection.
    pub(super) fn is_suspended(&self, connection: ConnectionId) -> bool {
        self.suspended
            .iter()
            .any(|request| request.call.token.connection == connection)
    }
}

/// Runs once every requested log has opened or failed to open.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: ProduceRequest,
    verified: Option<Verified>,
    checked: Option<Box<CheckedFrame>>,
) {
    frontend.produces.next += 1;
    let appending = Appending::new(frontend.produces.next, call, request, verified, checked);

    if services.planted.has(Planted::PRODUCE_REORDERED) && appending.id.is_multiple_of(64) {
        let pending = Pending {
            call,
            partial_response: PartialResponse::default(),
            deadline: None,
            is_freed: false,
        };
        frontend.produces.pending.insert(appending.id, pending);
        return frontend.produces.suspended.push_back(appending);
    }

    let partial_response = frontend.produces.spare.take().unwrap_or_default();
    advance(frontend, services, appending, partial_response);
}

/// Appends as much as the budget allows, then suspends the request, parks it or responds.
fn advance(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    mut appending: Appending,
    mut partial_response: PartialResponse,
) {
    let (id, call) = (appending.id, appending.call);
    let produces = &mut frontend.produces;
    let deadline = if !appending.run(
        produces,
        &mut frontend.usage.topics,
        services,
        &mut partial_response,
    ) {
        frontend.connections.hold(call.token, true);
        produces.suspended.push_back(appending);
        None
    } else if appending.request.acks == 0 {
        // There is no response to carry an error, so the connection is closed, as in Kafka.
        let amendments = frontend.connections.amendments(call.token);
        if appending.has_failed || amendments.is_some_and(|it| it.filter.is_some()) {
            let mut unsent = partial_response.take().into();
            frontend.amend(services, call, &mut unsent);
            frontend.count_errors(services, call, &unsent);
            let reason = "a Produce with acks=0 failed".to_owned();
            return frontend.close(services.outputs, call.token, reason);
        }
        return frontend.send(services.outputs, call.token, None);
    } else if partial_response.waiting == 0 {
        return partial_response.send(frontend, services, call);
    } else {
        let timeout = u64::try_from(appending.request.timeout_ms)
            .ok()
            .filter(|timeout| *timeout > 0)
            .unwrap_or(NO_TIMEOUT_MS);
        let deadline = services.now.instant.plus_millis(timeout);
        produces.deadlines.insert((deadline, id));
        Some(deadline)
    };
    produces.pending.insert(
        id,
        Pending {
            call,
            partial_response,
            deadline,
            is_freed: false,
        },
    );
    freeing::schedule(frontend, services.now.instant);
}

/// Renews the budget and spends it on the suspended requests, round-robin.
fn resume(frontend: &mut Frontend, services: &mut Services<'_>) {
    frontend.produces.budget = WorkBudget::default();
    while !frontend.produces.budget.is_spent()
        && let Some(appending) = frontend.produces.suspended.pop_front()
    {
        let pending = frontend.produces.pending.remove(&appending.id);
        let Pending {
            call,
            partial_response,
            ..
        } = pending.expect("a suspended request is pending");
        frontend.connections.hold(call.token, false);
        advance(frontend, services, appending, partial_response);
        frontend.make_runnable(call.token.connection);
    }
}

impl PartialResponse {
    fn entry(&mut self, token: AckToken) -> Option<&mut PendingPartition> {
        let topic = usize::try_from(token.topic).ok()?;
        let partition = usize::try_from(token.partition).ok()?;
        self.entries.get_mut(topic)?.get_mut(partition)
    }

    /// Adds the current leader and its endpoint for partitions with NOT_LEADER_OR_FOLLOWER (KIP-951).
    fn name_leaders(
        &mut self,
        frontend: &Frontend,
        services: &Services<'_>,
        call: Call,
    ) -> Vec<NodeEndpoint> {
        let mut leaders = BTreeSet::new();
        let by_id = call.version >= TOPIC_ID_SINCE;
        for (topic, entries) in self.topics.iter().zip(&mut self.entries) {
            let rejected = |entry: &&mut PendingPartition| {
                entry.response.error_code == ErrorCode::NotLeaderOrFollower
            };
            for entry in entries.iter_mut().filter(rejected) {
                let name = TopicRef::new(&topic.name, &topic.topic_id, by_id);
                if let Some((leader, epoch)) = services.leader(&name, entry.response.index) {
                    entry.response.current_leader = LeaderIdAndEpoch {
                        leader_id: leader.0,
                        leader_epoch: epoch.0,
                    };
                    leaders.insert(leader);
                }
            }
        }
        if leaders.is_empty() {
            return Vec::new();
        }
        let listener = frontend.listener_name(call.token.connection);
        services.endpoints(&listener, &leaders)
    }

    /// Leaves the lists empty, for reuse.
    #[inline]
    fn take(&mut self) -> ProduceResponse {
        for (topic, entries) in self.topics.iter_mut().zip(&mut self.entries) {
            topic.partitions = match entries.pop() {
                Some(only) if entries.is_empty() => SmallArray::one(only.response),
                last => SmallArray::Many(Vec::from_iter(
                    entries.drain(..).chain(last).map(|it| it.response),
                )),
            };
        }
        let topics = match self.topics.pop() {
            Some(only) if self.topics.is_empty() => SmallArray::one(only),
            last => SmallArray::Many(Vec::from_iter(self.topics.drain(..).chain(last))),
        };
        ProduceResponse {
            topics,
            ..ProduceResponse::default()
        }
    }

    fn send(mut self, frontend: &mut Frontend, services: &mut Services<'_>, call: Call) {
        let node_endpoints = if call.version >= LEADER_SINCE {
            self.name_leaders(frontend, services, call)
        } else {
            Vec::new()
        };
        let response = ProduceResponse {
            node_endpoints,
            ..self.take()
        };
        if matches!(&self.entries[..], [only] if only.capacity() <= SPARE_ENTRIES_MAX) {
            self.waiting = 0;
            frontend.produces.spare = Some(self);
        }
        frontend.respond(services, call, response);
    }
}

/// Records the success or failure of one partition's append.
pub(super) fn on_acknowledged(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    token: AckToken,
    result: Result<Acknowledged, AppendFailure>,
) {
    let Some(pending) = frontend.produces.pending.get_mut(&token.request) else {
        return;
    };
    let Some(entry) = pending
        .partial_response
        .entry(token)
        .filter(|entry| entry.waits_for.is_some())
    else {
        return;
    };
    entry.waits_for = None;
    match result {
        Ok(done) => {
            entry.response.base_offset = done.base_offset;
            entry.response.log_append_time_ms = done.log_append_time;
            entry.response.log_start_offset = done.log_start;
        }
        Err(failure) => {
            entry.response = ProduceError::from(failure).into_response(entry.response.index);
            if let Some(batch) = entry.batch {
                let retries = &mut frontend.produces.retries;
                retries.on_rejected(batch, entry.response.error_code, services.now.instant);
            }
        }
    }
    pending.partial_response.waiting -= 1;
    let (0, Some(deadline)) = (pending.partial_response.waiting, pending.deadline) else {
        return;
    };
    if let Some(done) = frontend.produces.pending.remove(&token.request) {
        frontend
            .produces
            .deadlines
            .remove((deadline, token.request));
        done.partial_response.send(frontend, services, done.call);
    }
}

/// Expires requests. Their unacknowledged batches may still commit.
pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    resume(frontend, services);
    freeing::on_timeout(frontend, services);
    while let Some((deadline, id)) = frontend.produces.deadlines.first() {
        if deadline > services.now.instant {
            break;
        }
        frontend.produces.deadlines.remove((deadline, id));
        let late = frontend.produces.pending.remove(&id);
        let mut late = late.expect("a request with a deadline is pending");
        for entry in late
            .partial_response
            .entries
            .iter_mut()
            .flatten()
            .filter(|entry| entry.waits_for.is_some())
        {
            entry.response =
                ProduceError::code(ErrorCode::RequestTimedOut).into_response(entry.response.index);
        }
        late.partial_response.send(frontend, services, late.call);
    }
}
