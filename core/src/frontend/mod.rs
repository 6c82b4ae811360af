//! Handles client requests: connections, ordering, memory budgets, and one handler module per API group.
//!
//! `pipeline` has the steps of a request, up to its handler, which may delay the response. The frontend only holds requests; it
//! makes no decisions about records or metadata.

use std::{collections::VecDeque, net::IpAddr, sync::Arc};

use bytes::Bytes;

use crate::{
    acl::Authorizer,
    boundary::{self},
    config::{MemoryBudget, StaticConfig},
    coordinator::{CoordinatorKind, CoordinatorRequest, VerificationGuard},
    deadline::earliest,
    effect::Effect,
    forwarding::{self, ENVELOPE, Principal},
    id_ranges,
    ids::ConnectionId,
    planted::PlantedSet,
    protocol::{Listener, RequestBody, ResponseBody, encode_response},
    raft::{Endpoint, PeerReply, PeerTicket},
    replica_manager::{Completed, PartitionChange},
    replication::SlotId,
    storage::Frame,
    time::Instant,
};

mod acls;
mod admin;
mod alter_configs;
mod alter_log_dirs;
mod audit;
mod authentication;
mod authorize;
mod budget;
mod checked_frame;
mod closing;
mod config_resources;
mod connection;
mod delete_records;
mod describe;
mod describe_producers;
mod disabled;
mod dispatch;
mod fetch;
mod find_coordinator;
mod leader_epoch;
mod links;
mod list_offsets;
mod local;
mod log_dirs;
mod loggers;
mod markers;
mod metadata;
mod opening;
mod outbox;
mod pipeline;
mod produce;
mod producer_ids;
mod quorum;
mod quotas;
mod reply;
mod response_queue;
mod services;
mod session_ids;
mod share;
mod stored_access;
mod topic_partitions;
mod usage;
mod verification;

pub(crate) use authentication::Authenticator;
pub(crate) use checked_frame::RequestFrame;
pub use checked_frame::{CheckedFrame, Prevalidation};
pub(crate) use connection::Connections;
pub(crate) use log_dirs::{VolumeSize, replica_size};
pub use quotas::ConnectionRates;
pub(crate) use services::{Services, TopicRef};
pub(crate) use session_ids::SessionIds;

use self::{
    connection::LARGE_BYTES,
    fetch::PartitionUpdate,
    opening::OpeningRequests,
    pipeline::{Decoded, Step},
    response_queue::ResponseQueue,
    services::unavailable,
};
pub(crate) use crate::request::RequestToken;
use crate::request::{Call, RequestContext};

/// All connections and their requests in progress.
#[derive(Debug)]
pub(crate) struct Frontend {
    connections: Connections,
    responses: ResponseQueue,
    /// Closed connections whose requests the coordinators may still hold.
    evicted: Vec<ConnectionId>,
    /// By [`Listener`]. Controller connections are served before the broker is ready for clients.
    runnable: [VecDeque<ConnectionId>; 2],
    listeners: Vec<boundary::Listener>,
    pub(crate) authenticator: Authenticator,
    /// The principal of connections that do not authenticate.
    anonymous: Arc<Principal>,
    opening: OpeningRequests,
    authorizer: Option<Authorizer>,
    pub(crate) quotas: quotas::Quotas,
    produces: produce::PendingProduces,
    producer_ids: producer_ids::ProducerIds,
    fetches: fetch::ParkedFetches,
    pub(crate) shares: share::ShareRequests,
    session_ids: SessionIds,
    /// The log directory's volume, if the driver reports it.
    pub(crate) volume: Option<VolumeSize>,
    log_dirs: log_dirs::PendingDescriptions,
    lookups: list_offsets::PendingLookups,
    deletes: delete_records::PendingDeletes,
    peers: quorum::PeerRequests,
    coordinators: find_coordinator::CoordinatorLookups,
    /// Requests that the broker has yet to route to a coordinator.
    coordinator_requests: VecDeque<CoordinatorRequest>,
    verifications: verification::Verifications,
    markers: markers::PendingMarkers,
    local: local::LocalCalls,
    pub(crate) usage: usage::Usage,
    audit: audit::Audit,
    pub(crate) loggers: loggers::Loggers,
}

impl Frontend {
    pub(crate) fn new(
        fixed: &StaticConfig,
        planted: PlantedSet,
        listeners: Vec<boundary::Listener>,
        authenticator: Authenticator,
        session_slots: usize,
        session_ids: SessionIds,
    ) -> Self {
        let memory = MemoryBudget::of(fixed);
        let connections = Connections::within(memory, planted);
        let response_bytes = connections.response_budget();
        Self {
            listeners,
            authenticator,
            anonymous: Arc::new(Principal::anonymous()),
            connections,
            responses: ResponseQueue::new(response_bytes, planted),
            evicted: Vec::new(),
            runnable: Default::default(),
            opening: OpeningRequests::default(),
            authorizer: Authorizer::of(fixed),
            quotas: quotas::Quotas::new(fixed),
            produces: produce::PendingProduces::new(fixed),
            producer_ids: producer_ids::ProducerIds::default(),
            shares: share::ShareRequests::new(fixed, response_bytes, planted),
            fetches: fetch::ParkedFetches::new(fixed, session_slots, planted),
            session_ids,
            volume: None,
            log_dirs: log_dirs::PendingDescriptions::default(),
            lookups: list_offsets::PendingLookups::default(),
            deletes: delete_records::PendingDeletes::default(),
            peers: quorum::PeerRequests::default(),
            coordinators: find_coordinator::CoordinatorLookups::default(),
            coordinator_requests: VecDeque::new(),
            verifications: verification::Verifications::default(),
            markers: markers::PendingMarkers::default(),
            local: local::LocalCalls::default(),
            usage: usage::Usage::default(),
            audit: audit::Audit::default(),
            loggers: loggers::Loggers::default(),
        }
    }

    pub(crate) fn on_connected(&mut self, connection: ConnectionId, listener: u16, peer: IpAddr) {
        self.connections.on_connected(connection, listener, peer);
        if self.kind(connection) == Listener::Controller {
            self.connections.set_controller(connection);
        }
    }

    pub(crate) fn on_frame(
        &mut self,
        connection: ConnectionId,
        frame: RequestFrame,
        now: Instant,
        outputs: &mut VecDeque<Effect>,
    ) {
        self.connections.enqueue(connection, frame, outputs);
        self.keep_memory_budget(outputs);
        if self.connections.is_paused(connection) {
            self.shorten_long_poll(connection, now);
        }
        self.make_runnable(connection);
    }

    /// The client is not to blame, so a share group counts no delivery of the records that it has not got.
    pub(crate) fn on_response_failed(&mut self, connection: ConnectionId) {
        self.shares.on_closed(connection, share::ClosedBy::Broker);
    }

    pub(crate) fn on_sent(
        &mut self,
        connection: ConnectionId,
        now: Instant,
        outputs: &mut VecDeque<Effect>,
    ) {
        self.shares.on_sent(connection, now);
        self.responses.on_sent(connection);
        if self.connections.on_sent(connection) {
            self.make_runnable(connection);
            self.close_if_finished(connection, outputs);
        }
    }

    fn make_runnable(&mut self, connection: ConnectionId) {
        self.runnable[self.kind(connection) as usize].push_back(connection);
    }

    /// Starts every request that may start now on connections of one kind.
    pub(crate) fn run(&mut self, services: &mut Services<'_>, kind: Listener) {
        if kind == Listener::Broker {
            self.serve_turns();
        }
        while let Some(connection) = self.runnable[kind as usize].pop_front() {
            while let Some((token, frame)) = self.connections.dequeue(connection) {
                if let Some(request) = self.decode(services, token, frame) {
                    self.serve(services, request, Step::ConfirmLogin);
                }
            }
        }
    }

    /// Continues the request that started an append, read or lookup.
    pub(crate) fn on_completed(&mut self, services: &mut Services<'_>, completed: Completed) {
        match completed {
            Completed::Append(token, result) if token.request >= id_ranges::MARKER_APPENDS => {
                markers::on_acknowledged(self, services, token, result);
            }
            Completed::Append(token, result) => {
                produce::on_acknowledged(self, services, token, result);
            }
            Completed::Read(id, result) if share::owns(id) => {
                self.shares.on_read(services, id, result)
            }
            Completed::Lookup(id, result) if share::owns(id) => {
                self.shares.on_found(services, id, result)
            }
            Completed::Read(id, result) => fetch::on_read(self, services, id, result),
            Completed::Lookup(id, result) => list_offsets::on_found(self, services, id, result),
        }
    }

    /// Continues the requests that wait on a partition.
    pub(crate) fn on_partition_change(
        &mut self,
        services: &mut Services<'_>,
        slot: SlotId,
        change: PartitionChange,
    ) {
        self.shares.on_partition_change(slot);
        match change {
            PartitionChange::Opened => self.on_opened(services, slot),
            PartitionChange::Grown => {
                fetch::on_partition_update(self, services, slot, PartitionUpdate::Grown)
            }
            PartitionChange::HighWatermark => {
                fetch::on_partition_update(self, services, slot, PartitionUpdate::Committed);
                delete_records::try_complete(self, services, slot);
            }
            PartitionChange::BecameLeader => fetch::on_elected(self, services, slot),
            PartitionChange::Role => {
                fetch::on_partition_update(self, services, slot, PartitionUpdate::Changed);
                delete_records::try_complete(self, services, slot);
            }
            PartitionChange::LogStart => {
                fetch::on_start_moved(self, services, slot);
                delete_records::try_complete(self, services, slot);
            }
            PartitionChange::LogStartFailed => {
                delete_records::on_start_failed(self, services, slot)
            }
        }
    }

    /// Continues the requests that wait for a metadata change.
    pub(crate) fn on_metadata(&mut self, services: &mut Services<'_>) {
        find_coordinator::resume(self, services);
    }

    fn coordinate(
        &mut self,
        kind: CoordinatorKind,
        call: Call,
        context: &RequestContext,
        body: RequestBody,
        guard: Option<VerificationGuard>,
    ) {
        self.coordinator_requests.push_back(CoordinatorRequest {
            kind,
            call,
            context: context.clone(),
            body,
            guard,
        });
    }

    pub(crate) fn on_timeout(&mut self, services: &mut Services<'_>) {
        self.end_throttles(services);
        produce::on_timeout(self, services);
        markers::on_timeout(self, services);
        authentication::on_timeout(self, services);
        list_offsets::on_timeout(self, services);
        fetch::on_timeout(self, services);
        self.shares.on_timeout(services.now.instant);
        delete_records::on_timeout(self, services);
        log_dirs::resume_next(self, services);
        find_coordinator::resume(self, services);
        self.audit.on_timeout(services);
        self.usage.on_timeout(services.now.instant);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        earliest!(
            self.connections.mute_deadline(),
            self.produces.deadline(),
            self.markers.deadline(),
            self.authenticator.deadline(),
            self.lookups.deadline(),
            self.fetches.deadline(),
            self.shares.deadline(),
            self.deletes.deadline(),
            self.log_dirs.deadline(),
            self.coordinators.deadline(),
        )
    }

    /// Completes every long poll for a shutdown.
    pub(crate) fn release(&mut self, services: &mut Services<'_>) {
        fetch::release_all(self, services);
        self.shares.release();
        self.release_logins(services);
        find_coordinator::release_all(self, services);
    }

    fn listener(&self, connection: ConnectionId) -> Option<&boundary::Listener> {
        let at = self.connections.listener(connection).map(usize::from)?;
        self.listeners.get(at)
    }

    fn listener_name(&self, connection: ConnectionId) -> String {
        self.listener(connection)
            .map(|listener| listener.name.clone())
            .unwrap_or_default()
    }

    pub(crate) fn kind(&self, connection: ConnectionId) -> Listener {
        self.listener(connection)
            .map_or(Listener::Broker, |listener| listener.kind)
    }

    /// Returns whether any connection of a kind may have a request to start.
    pub(crate) fn is_runnable(&self, kind: Listener) -> bool {
        !self.runnable[kind as usize].is_empty()
            || (kind == Listener::Broker && self.responses.has_next())
    }

    /// Sends a Raft response; `leader_at` gives the endpoint of the leader that it names.
    pub(crate) fn on_peer_reply(
        &mut self,
        outputs: &mut VecDeque<Effect>,
        ticket: PeerTicket,
        reply: &PeerReply,
        leader_at: &[Endpoint],
        time: Option<crate::protocol::private::MajorityTime>,
    ) {
        quorum::on_reply(self, outputs, ticket, (reply, leader_at), time);
    }

    pub(crate) fn executing(&self) -> usize {
        self.connections.executing()
    }

    pub(crate) fn pending_requests(&self) -> usize {
        self.connections.pending_requests()
    }

    pub(crate) fn respond(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        body: impl Into<ResponseBody>,
    ) {
        if call.token.connection.is_dialled() {
            return self.respond_locally(services, call, body.into());
        }
        let mut body = body.into();
        let has_request_quota = self.amend(services, call, &mut body);
        self.count_errors(services, call, &body);
        self.audit.finish(services, call.token, Some(&body));

        let written = match call.envelope {
            None => encode_response(call.version, call.correlation_id, body),
            Some(outer) => forwarding::seal_response(call.version, call.correlation_id, body)
                .and_then(|inner| encode_response(ENVELOPE, outer, inner.into())),
        };
        if has_request_quota {
            let bytes = written.as_ref().map_or(0, Bytes::len);
            quotas::requests::charge_response(self, services, call, bytes);
        }
        match written {
            Ok(bytes) if bytes.len() >= LARGE_BYTES => self.send_large(services, call.token, bytes),
            Ok(bytes) => self.send(services.outputs, call.token, Some(Frame::Whole(bytes))),
            Err(error) => self.close(services.outputs, call.token, error.to_string()),
        }
    }

    pub(crate) fn send(
        &mut self,
        outputs: &mut VecDeque<Effect>,
        token: RequestToken,
        frame: Option<Frame>,
    ) {
        self.count_response(token.connection, frame.as_ref().map_or(0, Frame::len));
        if self.connections.complete(token, frame, outputs) {
            self.make_runnable(token.connection);
        } else {
            self.close_if_finished(token.connection, outputs);
        }
        self.keep_memory_budget(outputs);
    }

    /// Lists the connections of all listeners but the controllers'.
    pub(crate) fn client_connections(&self) -> Vec<ConnectionId> {
        let all = self.connections.ids().into_iter();
        all.filter(|id| self.kind(*id) == Listener::Broker)
            .collect()
    }
}
