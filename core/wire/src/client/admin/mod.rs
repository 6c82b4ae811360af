//! The admin client: topics, configs, offsets, groups, feature levels and the cluster.
//!
//! A call is split into units (a topic, partition or resource), each routed to a broker. Units for the same broker share a
//! request. Each unit is retried on transient and routing errors until the call times out. A call that cannot be split
//! is retried as a [`whole`].
//!
//! A read that any broker can serve is hedged to another broker if the first is slow. A mutation is never hedged.

mod call;
mod describe;
mod groups;
mod raw;
mod requests;
mod responses;
mod whole;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use self::call::{
    AdminCall, AdminEvent, AdminResult, ApiError, BrokerFeatures, CallId, ConfigChange,
    ConfigEntry, ConfigResource, CreatedTopic, NewTopic,
};
pub use self::describe::{BrokerStatus, BrokersStatus, QuorumReplica, QuorumStatus};
pub use self::groups::{GroupDescription, GroupListing, MemberDescription, ShareOffset};
pub use self::raw::{RawRequest, RawResponse};
use super::{
    ClientConfig, ClientInput, ClientMachine, ClientOutput, Cluster, RequestError,
    hedge::Hedge,
    network::{Network, Peer},
};
use crate::{
    ids::{NodeId, TopicName, TopicPartition},
    protocol::{ApiKey, ErrorCode, health::HealthReport},
    time::{Instant, Now},
};

/// The part of a call that is routed and retried independently.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    Whole,
    Topic(TopicName),
    Partition(TopicPartition),
    Resource(ConfigResource),
    /// A call whose brokers are not known yet.
    Unrouted,
    /// One broker's response to such a call.
    Broker(NodeId),
}

/// The broker that can serve a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Route {
    Any,
    Controller,
    Broker(NodeId),
}

/// The context of an in-flight request.
#[derive(Debug)]
enum Tag {
    Units(InFlightRequest),
    FindCoordinator(CallId, Peer),
    Whole(CallId, NodeId),
}

#[derive(Debug)]
struct InFlightRequest {
    call: CallId,
    api: ApiKey,
    units: BTreeSet<Unit>,
}

/// A call in progress.
#[derive(Debug)]
struct PendingCall {
    call: AdminCall,
    left: BTreeSet<Unit>,
    in_flight: BTreeSet<Unit>,
    /// The brokers tried so far; cleared once all have been.
    tried: BTreeSet<Peer>,
    /// When to send a hedged request to another broker.
    hedge_at: Instant,
    /// Paces the search for a group's coordinator.
    lookup: Hedge,
    /// ConsumerGroupDescribe is unsupported or did not find the group.
    describes_classic: bool,
    result: AdminResult,
    started: Instant,
    deadline: Instant,
    not_before: Instant,
    failures: u32,
    repeats: u32,
    last_error: Option<ApiError>,
}

/// An admin client.
#[derive(Debug)]
pub struct Admin {
    network: Network<Tag>,
    timeout_ms: u64,
    calls: BTreeMap<CallId, PendingCall>,
    events: VecDeque<AdminEvent>,
    next_call: u64,
    needs_pump: bool,
    health: HealthReport,
    now: Instant,
}

impl Admin {
    /// Kafka's `default.api.timeout.ms`.
    pub const DEFAULT_API_TIMEOUT_MS: u64 = 60_000;

    /// Creates an admin client whose calls time out after `timeout_ms`.
    #[must_use]
    pub fn new(mut client: ClientConfig, timeout_ms: u64) -> Self {
        client.allow_auto_create_topics = false;
        Self {
            network: Network::new(client),
            timeout_ms,
            calls: BTreeMap::new(),
            events: VecDeque::new(),
            health: HealthReport::default(),
            next_call: 0,
            needs_pump: false,
            now: Instant::ORIGIN,
        }
    }

    /// Starts a call; an event reports its completion.
    pub fn call(&mut self, now: Now, call: AdminCall) -> CallId {
        self.now = self.now.max(now.instant);
        self.next_call += 1;
        let id = CallId(self.next_call);
        let left = units(&call);
        for unit in &left {
            if let Unit::Partition(partition) = unit {
                self.network.refresh.want(&partition.topic);
            }
        }
        if matches!(call, AdminCall::ListGroups | AdminCall::DescribeFeatures) {
            self.network.refresh.request();
        }

        let open = PendingCall {
            result: empty_result(&call),
            call,
            left,
            in_flight: BTreeSet::new(),
            tried: BTreeSet::new(),
            hedge_at: Instant::NEVER,
            lookup: Hedge::default(),
            describes_classic: false,
            started: self.now,
            deadline: self.now.plus_millis(self.timeout_ms),
            not_before: Instant::ORIGIN,
            failures: 0,
            repeats: 0,
            last_error: None,
        };
        self.calls.insert(id, open);
        self.needs_pump = true;
        id
    }

    /// Returns the cluster metadata cached by earlier calls.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.network.cluster
    }

    /// Returns the problems that the last response to [`AdminCall::DescribeQuorum`] reported.
    #[must_use]
    pub const fn health(&self) -> &HealthReport {
        &self.health
    }

    fn pump(&mut self) {
        let now = self.now;
        self.needs_pump = false;
        let ids: Vec<CallId> = self.calls.keys().copied().collect();
        for id in ids {
            self.advance(now, id);
        }
        self.network.pump(now);
    }

    fn advance(&mut self, now: Instant, id: CallId) {
        let Some(open) = self.calls.get(&id) else {
            return;
        };
        if open.left.is_empty() && open.in_flight.is_empty() {
            self.finish(id, None);
            return;
        }
        if now >= open.deadline {
            self.finish(id, Some(RequestError::TimedOut(open.last_error.clone())));
            return;
        }
        if now >= open.hedge_at {
            self.send_hedged(now, id);
        }
        if let Err(error) = self.send_remaining(now, id) {
            self.finish(id, Some(error));
        }
    }

    fn send_remaining(&mut self, now: Instant, id: CallId) -> Result<(), RequestError> {
        let is_due = |open: &&PendingCall| now >= open.not_before;
        let open = self.calls.get(&id).filter(is_due);
        if open.is_some_and(|open| open.left.contains(&Unit::Unrouted)) {
            self.choose_brokers(id)?;
        }
        let Some(open) = self.calls.get(&id).filter(is_due) else {
            return Ok(());
        };
        match open.left.first() {
            Some(Unit::Unrouted) => return Ok(()),
            // One broker at a time, so that a call that starts over has no request in flight.
            Some(&Unit::Broker(broker)) if open.in_flight.is_empty() => {
                return self.send_whole(id, broker);
            }
            Some(Unit::Broker(_)) => return Ok(()),
            _ => {}
        }

        let mut by_route: BTreeMap<Route, BTreeSet<Unit>> = BTreeMap::new();
        let mut leaderless = false;
        for unit in &open.left {
            match route(&open.call, unit, &self.network.cluster) {
                Some(route) => {
                    by_route.entry(route).or_default().insert(unit.clone());
                }
                None => leaderless = true,
            }
        }
        if leaderless {
            self.network.refresh.request();
        }
        for (route, units) in by_route {
            if let Some(peer) = self.peer(now, id, route) {
                self.send_units(now, id, peer, units);
            }
        }
        Ok(())
    }

    /// Sends overdue reads to another broker as well.
    fn send_hedged(&mut self, now: Instant, id: CallId) {
        let Some(open) = self.calls.get(&id) else {
            return;
        };
        let cluster = &self.network.cluster;
        let is_for_any = |unit: &&Unit| route(&open.call, unit, cluster) == Some(Route::Any);
        let units: BTreeSet<Unit> = open.in_flight.iter().filter(is_for_any).cloned().collect();
        if units.is_empty() {
            return;
        }
        let peer = self.network.any_peer(now, &open.tried);
        if let Some(peer) = peer.filter(|peer| !open.tried.contains(peer)) {
            self.send_units(now, id, peer, units);
        }
    }

    fn peer(&mut self, now: Instant, call: CallId, route: Route) -> Option<Peer> {
        match route {
            Route::Any => self.any_broker(now, call),
            Route::Controller => {
                let Some(controller) = self.network.cluster.controller else {
                    return self.any_broker(now, call);
                };
                let peer = Peer::Broker(controller);
                let is_ready = self.network.ensure(now, peer);
                if self.network.is_responsive(now, peer) {
                    return is_ready.then_some(peer);
                }
                // Any broker forwards a mutation to the current controller.
                self.network.refresh.request();
                self.any_broker(now, call)
            }
            Route::Broker(id) => {
                if !self.network.cluster.brokers.contains_key(&id) {
                    self.network.refresh.request();
                    return None;
                }
                let peer = Peer::Broker(id);
                self.network.ensure(now, peer).then_some(peer)
            }
        }
    }

    /// Picks a broker, preferring an untried one, so that retries do not stick to a non-leader that does not forward.
    fn any_broker(&mut self, now: Instant, call: CallId) -> Option<Peer> {
        let open = self.calls.get_mut(&call)?;
        let peer = self.network.any_peer(now, &open.tried)?;
        if open.tried.contains(&peer) {
            open.tried.clear();
        }
        Some(peer)
    }

    /// Requeues units for a retry after a backoff.
    fn retry(&mut self, id: CallId, units: impl IntoIterator<Item = Unit>) {
        let Some(open) = self.calls.get_mut(&id) else {
            return;
        };
        for unit in units {
            if open.in_flight.remove(&unit) {
                open.left.insert(unit);
            }
        }
        open.failures = open.failures.saturating_add(1);
        let backoff = self.network.retry_backoff();
        let wait = backoff.wait_ms(open.failures, &mut self.network.rng);
        open.not_before = self.now.plus_millis(wait);
        self.network.refresh.request();
    }

    fn on_lost(&mut self, tried: InFlightRequest) {
        if let Some(open) = self.calls.get_mut(&tried.call) {
            open.repeats = open.repeats.saturating_add(1);
            open.last_error = Some(ErrorCode::NetworkException.into());
        }
        self.retry(tried.call, tried.units);
    }

    fn finish(&mut self, id: CallId, error: Option<RequestError>) {
        let Some(open) = self.calls.remove(&id) else {
            return;
        };
        for unit in units(&open.call) {
            if let Unit::Partition(partition) = unit {
                let wanted = self.calls.values().any(|other| {
                    let units = other.left.iter().chain(&other.in_flight);
                    units.into_iter().any(
                        |unit| matches!(unit, Unit::Partition(p) if p.topic == partition.topic),
                    )
                });
                if !wanted {
                    self.network.refresh.forget(&partition.topic);
                }
            }
        }
        self.events.push_back(AdminEvent {
            id,
            result: error.map_or(Ok(open.result), Err),
            repeats: open
                .repeats
                .saturating_add((!open.in_flight.is_empty()).into()),
        });
    }

    fn take_replies(&mut self) {
        while let Some((tag, response)) = self.network.poll_response() {
            match (tag, response) {
                (Tag::Units(request), Some(it)) => {
                    self.on_response(it.peer, request, it.version, &it.frame)
                }
                (Tag::Units(request), None) => self.on_lost(request),
                (Tag::FindCoordinator(id, peer), it) => self.on_coordinator(id, peer, it.as_ref()),
                (Tag::Whole(id, broker), it) => self.on_whole_response(id, broker, it.as_ref()),
            }
        }
    }
}

impl ClientMachine for Admin {
    type Event = AdminEvent;

    fn handle(&mut self, now: Now, input: ClientInput) {
        self.now = self.now.max(now.instant);
        self.network.handle(self.now, input);
        self.take_replies();
        self.pump();
        self.take_replies();
    }

    fn poll_output(&mut self) -> Option<ClientOutput<AdminEvent>> {
        self.network
            .poll_output()
            .or_else(|| self.events.pop_front().map(ClientOutput::Event))
    }

    fn deadline(&self) -> Option<Instant> {
        if self.needs_pump {
            return Some(self.now);
        }
        let calls = self.calls.values();
        let lookups = calls
            .clone()
            .filter_map(|open| open.lookup.deadline(self.now));
        calls
            .flat_map(|open| [open.deadline, open.not_before, open.hedge_at])
            .chain(lookups)
            .filter(|at| *at > self.now)
            .chain(self.network.deadline(self.now))
            .min()
    }
}

fn units(call: &AdminCall) -> BTreeSet<Unit> {
    match call {
        AdminCall::CreateTopics { topics, .. } => topics
            .iter()
            .map(|topic| Unit::Topic(topic.name.clone()))
            .collect(),
        AdminCall::DeleteTopics { topics } => topics.iter().cloned().map(Unit::Topic).collect(),
        AdminCall::CreatePartitions { totals, .. } => {
            totals.keys().cloned().map(Unit::Topic).collect()
        }
        AdminCall::DescribeConfigs { resources } => {
            resources.iter().cloned().map(Unit::Resource).collect()
        }
        AdminCall::AlterConfigs { changes, .. } => {
            changes.keys().cloned().map(Unit::Resource).collect()
        }
        AdminCall::DeleteRecords { before } => {
            before.keys().cloned().map(Unit::Partition).collect()
        }
        AdminCall::ListOffsets { specs } => specs.keys().cloned().map(Unit::Partition).collect(),
        AdminCall::DescribeTopics { .. }
        | AdminCall::DescribeCluster
        | AdminCall::DescribeBrokers
        | AdminCall::DescribeQuorum => [Unit::Whole].into(),
        _ => [Unit::Unrouted].into(),
    }
}

fn empty_result(call: &AdminCall) -> AdminResult {
    match call {
        AdminCall::CreateTopics { .. } => AdminResult::Created(BTreeMap::new()),
        AdminCall::DeleteTopics { .. } => AdminResult::Deleted(BTreeMap::new()),
        AdminCall::DescribeTopics { .. } | AdminCall::DescribeCluster => {
            AdminResult::Cluster(Cluster::default())
        }
        AdminCall::DescribeBrokers => AdminResult::Brokers(None),
        AdminCall::DescribeQuorum => AdminResult::Quorum(None),
        AdminCall::CreatePartitions { .. } => AdminResult::Grown(BTreeMap::new()),
        AdminCall::DescribeConfigs { .. } => AdminResult::Configs(BTreeMap::new()),
        AdminCall::AlterConfigs { .. } => AdminResult::Altered(BTreeMap::new()),
        AdminCall::DeleteRecords { .. } => AdminResult::RecordsDeleted(BTreeMap::new()),
        AdminCall::ListOffsets { .. } => AdminResult::Offsets(BTreeMap::new()),
        AdminCall::ListGroups => AdminResult::Groups(BTreeMap::new()),
        AdminCall::DescribeFeatures => AdminResult::Features(BTreeMap::new()),
        // One response replaces this.
        _ => AdminResult::Done,
    }
}

/// Only reads are routed to an arbitrary broker.
fn route(call: &AdminCall, unit: &Unit, cluster: &Cluster) -> Option<Route> {
    match (call, unit) {
        (_, Unit::Partition(partition)) => cluster.leader(partition).map(Route::Broker),
        // Only the broker itself knows its own config.
        (_, Unit::Resource(ConfigResource::Broker(id))) => Some(Route::Broker(*id)),
        (AdminCall::AlterConfigs { .. }, _) | (_, Unit::Topic(_)) => Some(Route::Controller),
        (_, Unit::Resource(_) | Unit::Whole) => Some(Route::Any),
        (_, Unit::Unrouted | Unit::Broker(_)) => None,
    }
}
