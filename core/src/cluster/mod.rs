//! This node's quorum role, broker registration and controller requests.
//!
//! Raft orders and commits opaque records, and the controller produces and interprets them. This module passes records between the
//! two and keeps the broker registered. Every node runs all three. The quorum leader's controller is the active one: requests go
//! to the local controller while this node leads, and over the network otherwise.

pub(crate) mod agreement;
mod bootstrap;
mod boundary;
mod changes;
mod conditions;
mod configs;
mod controller_client;
mod controller_requests;
mod controller_wire;
mod envelopes;
mod failures;
mod features;
mod handovers;
mod health;
pub(crate) mod mirrors;
mod old_peers;
pub(crate) mod publishing;
mod quorum;
mod quorum_monitor;
mod quorum_wire;
mod registration;
pub(crate) mod remote_logs;
mod replay_check;
mod request;
mod requesters;
mod start_checks;
mod throttles;
mod tracked;
mod voter_probe;
mod voters;

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng, SeedableRng},
};

pub(crate) use self::{
    boundary::{ClusterConfig, ClusterEvent},
    conditions::Source,
    controller_requests::ControllerRequestId,
    quorum::RaftApi,
    request::ReplyTo,
    throttles::lists_throttled_replicas,
    tracked::Tracked,
};
use self::{
    conditions::Conditions,
    controller_requests::{PendingRequests, Purpose},
    features::FeatureUpdates,
    old_peers::OldPeers,
    quorum_monitor::QuorumMonitor,
    registration::Registration,
    requesters::{Requester, Requesters},
    voters::{Addresses, Joining, VoterChanges},
};
use crate::{
    config::{BrokerSettings, LogConfig, StaticConfig},
    controller::{
        AnyReply, AnyRequest, Controller, ControllerOutput, ControllerRequest,
        decide::{DecisionContext, describe_configs},
        image::{BrokerImage, MetadataImage},
        records::{EndpointV1, Record, RecordError},
        rejection,
    },
    deletion::Agreement,
    ids::{NodeId, Offset, Uuid},
    planted::PlantedSet,
    protocol::{
        ErrorCode,
        messages::{
            AlterPartitionRequestData, DescribeConfigsRequestData, DescribeConfigsResponseData,
        },
    },
    raft::{AppendError, LocalReplica, Raft, RaftContext, ReplicaKey},
    request::{Call, RequestContext},
    storage::{Completion, LogDirId, StorageQueue},
    time::{Instant, Now},
};

/// The timeout of a forwarded client request, as in Kafka.
const FORWARD_MS: u64 = 60_000;
/// The timeout of an auto-creation, which delays the whole Metadata response.
const CREATION_MS: u64 = 3_000;
/// The timeout of the broker's own requests.
const REQUEST_TIMEOUT_MS: u64 = 30_000;
/// The version of AlterPartition that is sent.
const ALTER_PARTITION: i16 = 3;

#[derive(Debug)]
pub(crate) struct Cluster {
    node_id: NodeId,
    planted: PlantedSet,
    fixed: StaticConfig,
    pub(crate) settings: BrokerSettings,
    /// The config of a topic without overrides.
    log_defaults: LogConfig,
    /// Counts the changes to the set of partitions, so that a group detects one in constant time.
    topics_version: u64,
    cluster_id: Option<String>,
    directory: Uuid,
    raft: Raft,
    quorum_timeout_ms: u64,
    controller: Controller,
    pub(crate) agreement: Agreement,
    pub(crate) conditions: Conditions,
    /// `None` on a controller-only node.
    registration: Option<Registration>,
    controller_requests: PendingRequests,
    features: FeatureUpdates,
    old_peers: OldPeers,
    requesters: Requesters,
    reports_changes: bool,
    events: VecDeque<ClusterEvent>,
    watch: QuorumMonitor,
    has_caught_up: bool,
    addresses: Addresses,
    voter_changes: VoterChanges,
    joining: Joining,
    /// Whether the driver measures the volume, so that the balancer must wait for the reports.
    pub(crate) reports_load: bool,
    load_report: Option<crate::protocol::private::LoadReport>,
}

impl Cluster {
    pub(crate) fn new(config: &ClusterConfig<'_>) -> Self {
        let node_id = config.broker.node_id;
        let fixed = config.fixed.clone();
        let mut rng = ChaCha12Rng::from_seed(config.seed);
        let mut bootstrap_id = [0; 16];
        rng.fill_bytes(&mut bootstrap_id);
        let controller =
            Controller::new(node_id, fixed.clone(), rng).with_planted(config.broker.planted);
        let settings = settings(controller.committed(), &fixed, node_id);
        let local = LocalReplica {
            key: ReplicaKey {
                id: node_id,
                directory: config.meta.directory_id,
            },
            log_dir: LogDirId(0),
            owner: config.owner,
        };
        let bootstrap_id = Uuid::from_random(bootstrap_id);
        let raft_config = bootstrap::raft_config(config, &settings, bootstrap_id);
        let quorum_timeout_ms = raft_config.request_timeout_ms;
        let mut raft = Raft::new(raft_config, local);
        raft.configure_peers(bootstrap::peer_settings(config));
        if !config.broker.is_alone() {
            raft.defer_bootstrap();
        }
        Self {
            node_id,
            planted: config.broker.planted,
            log_defaults: (controller.committed().layers(&fixed, node_id)).log_defaults(),
            topics_version: 0,
            fixed,
            settings,
            cluster_id: config.meta.cluster_id.clone(),
            directory: config.meta.directory_id,
            quorum_timeout_ms,
            raft,
            controller,
            agreement: Agreement::new(node_id, config.fixed, config.broker.planted),
            conditions: Conditions::new(node_id, config.fixed),
            registration: config.broker.is_broker().then(|| Registration::new(config)),
            controller_requests: PendingRequests::default(),
            features: FeatureUpdates::new(config, bootstrap_id),
            old_peers: OldPeers::default(),
            requesters: Requesters::default(),
            has_caught_up: false,
            reports_changes: false,
            events: VecDeque::new(),
            watch: QuorumMonitor::default(),
            addresses: Addresses::new(config.broker),
            voter_changes: VoterChanges::default(),
            joining: Joining::new(config.broker),
            reports_load: false,
            load_report: None,
        }
    }

    /// Starts to read the metadata log.
    pub(crate) fn start(&mut self, now: Now, storage: &mut StorageQueue) {
        let mut context = raft_context(self.planted, now, storage);
        self.raft.start(&mut context);
        if self.cluster_id.is_some() {
            self.begin_registration(now);
        }
    }

    pub(crate) fn on_completion(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        completion: Completion,
    ) {
        let mut context = raft_context(self.planted, now, storage);
        self.raft.on_completion(&mut context, completion);
    }

    /// Reports that the identity requested by [`ClusterEvent::Bootstrapping`] is durable.
    pub(crate) fn identity_written(&mut self, now: Now, storage: &mut StorageQueue) {
        let mut context = raft_context(self.planted, now, storage);
        self.raft.identity_written(&mut context);
    }

    pub(crate) fn on_timeout(&mut self, now: Now, storage: &mut StorageQueue) {
        let mut context = raft_context(self.planted, now, storage);
        self.raft.on_timeout(&mut context);
        self.watch_quorum(now.instant);
        self.report_old_peers(now.instant);
        self.review_agreement(now.instant);
        // Heartbeat first: a node that was paused must not fence itself when it resumes.
        self.maybe_heartbeat(now);
        self.controller.on_timeout(now.instant);
        while let Some((request, purpose)) = self.controller_requests.overdue(now.instant) {
            self.on_request_timeout(now, &request, purpose);
        }
    }

    /// Closes the metadata log for a clean shutdown; [`ClusterEvent::Closed`] follows.
    pub(crate) fn close(&mut self, now: Now, storage: &mut StorageQueue) {
        let mut context = raft_context(self.planted, now, storage);
        self.raft.close(&mut context);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let heartbeat = self.registration.as_ref().and_then(Registration::deadline);
        let deadlines = [
            self.raft.deadline(),
            heartbeat.filter(|_| !self.has_heartbeat_in_flight()),
            self.controller.deadline(),
            self.voter_changes.deadline(),
            self.controller_requests.deadline(self.knows_controller()),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Forwards a client's request to the active controller; [`ClusterEvent::Reply`] follows.
    pub(crate) fn submit(
        &mut self,
        now: Now,
        context: &RequestContext,
        request: impl Into<AnyRequest>,
        to: ReplyTo,
    ) {
        let request = request.into();
        let timeout = match to {
            ReplyTo::Metadata(_) => CREATION_MS,
            _ => FORWARD_MS,
        };
        let purpose = Purpose::Client(to, Arc::clone(&context.principal));
        self.controller_requests
            .add(now.instant, request, purpose, timeout);
    }

    /// Sends an AlterPartition to the active controller; [`ClusterEvent::IsrChange`] follows with the same number.
    pub(crate) fn propose(&mut self, now: Now, number: u64, request: AlterPartitionRequestData) {
        let request = ControllerRequest::AlterPartition(request, ALTER_PARTITION);
        let purpose = Purpose::IsrChange(number);
        self.controller_requests
            .add(now.instant, request, purpose, self.timeout_ms());
    }

    /// Returns how long a request of this broker waits for the controller.
    fn timeout_ms(&self) -> u64 {
        let seconds = self.planted.small_limit();
        seconds.map_or(REQUEST_TIMEOUT_MS, |seconds| u64::from(seconds) * 1_000)
    }

    /// Passes a request from the controller listener to the local controller, which returns NOT_CONTROLLER unless it is active.
    pub(crate) fn decide(&mut self, now: Now, request: impl Into<AnyRequest>, call: Call) {
        let message = rejection::wrong_controller(self.raft.leader_id());
        let request = request.into();
        let rejection = request.rejected(ErrorCode::NotController, Some(&message));
        let requester = Requester::Call(call, Box::new(rejection));
        let ticket = self.requesters.add(requester);
        self.decide_here(now, ticket, request);
    }

    /// Requests a controlled shutdown; [`ClusterEvent::MayStop`] follows.
    pub(crate) fn shut_down(&mut self, now: Now) {
        if let Some(registration) = &mut self.registration {
            registration.shut_down();
            self.maybe_heartbeat(now);
        }
    }

    /// Returns whether another broker is active and could take over leaderships.
    pub(crate) fn has_other_brokers(&self) -> bool {
        let mut brokers = self.image().brokers().values();
        brokers.any(|broker| broker.id != self.node_id && broker.is_active())
    }

    /// Passes records, requests and replies between Raft, the controller and the network; returns the next event for the broker.
    pub(crate) fn poll(&mut self, now: Now, storage: &mut StorageQueue) -> Option<ClusterEvent> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Some(event);
            }
            // A replay queues an event per partition.
            self.events.shrink_to(64);
            if let Some(event) = self.raft.poll_event() {
                if let Err(message) = self.on_raft_event(now, storage, event) {
                    return Some(ClusterEvent::Fatal(message));
                }
                continue;
            }
            if let Some(output) = self.controller.poll_output() {
                if let Err(message) = self.on_controller_output(now, storage, output) {
                    return Some(ClusterEvent::Fatal(message));
                }
                continue;
            }
            if let Some((ticket, body)) = self.controller.poll_response() {
                self.on_decided(now, ticket, AnyReply::Response(body));
                continue;
            }
            if self.advance_features(now, storage)
                || self.check_leaders_release(now.instant)
                || self.report_voters(now.instant)
                || self.advance_voter_changes(now, storage)
            {
                continue;
            }
            self.maintain_own_voter(now.instant);
            self.maybe_heartbeat(now);
            if self.send_to_controller(now) {
                continue;
            }
            if !self.has_caught_up && self.is_metadata_current() {
                if let Err(message) = self.on_caught_up() {
                    return Some(ClusterEvent::Fatal(message));
                }
                continue;
            }
            return self.poll_replica();
        }
    }

    fn on_controller_output(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        output: ControllerOutput,
    ) -> Result<(), String> {
        match output {
            ControllerOutput::Append { records, .. } => {
                let encoded = encode(&records)?;
                let mut context = raft_context(self.planted, now, storage);
                match self.raft.append(&mut context, encoded) {
                    Ok((base_offset, _)) => self.controller.on_appended(base_offset),
                    // Leadership was lost. The controller resigns next, and discards its uncommitted state.
                    Err(AppendError::NotLeader { .. }) => return Ok(()),
                    Err(error) => {
                        return Err(format!("cannot append to the metadata log: {error}"));
                    }
                }
                // The unfencing heartbeat shares the registration's fsync.
                let registration = self.registration.as_mut();
                if registration.is_some_and(|known| known.learn_epoch(&records))
                    && !self.has_heartbeat_in_flight()
                {
                    // The local controller wrote the registration, so it can be reported as replayed.
                    let epoch = self.broker_epoch().unwrap_or(-1);
                    let read = self.controller.committed_end().saturating_sub(1);
                    self.send_heartbeat(now, read.max(epoch));
                }
            }
            ControllerOutput::Reply(ticket, reply) => self.on_decided(now, ticket, reply.into()),
        }
        Ok(())
    }

    pub(crate) fn refresh_settings(&mut self) {
        self.settings = settings(self.controller.committed(), &self.fixed, self.node_id);
    }

    pub(crate) const fn node_id(&self) -> NodeId {
        self.node_id
    }

    pub(crate) const fn topics_version(&self) -> u64 {
        self.topics_version
    }

    pub(crate) fn is_metadata_current(&self) -> bool {
        self.controller.leading_epoch().is_some() || self.raft.is_caught_up()
    }

    /// Returns the committed metadata.
    pub(crate) const fn image(&self) -> &MetadataImage {
        self.controller.committed()
    }

    pub(crate) const fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn describe_configs(
        &self,
        request: &DescribeConfigsRequestData,
    ) -> DescribeConfigsResponseData {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        describe_configs(self.image(), &context, request)
    }

    /// Returns the controller id for clients: any live broker, since each forwards their requests (KIP-590).
    pub(crate) fn controller_id(&self) -> Option<NodeId> {
        let live = |id: &NodeId| {
            self.image()
                .broker(*id)
                .is_some_and(|broker| !broker.fenced)
        };
        let own = Some(self.node_id).filter(live);
        own.or_else(|| self.image().brokers().keys().copied().find(live))
    }

    /// Lists registered brokers with their address on a listener, fenced ones too.
    pub(crate) fn brokers_on(
        &self,
        listener: &str,
    ) -> impl Iterator<Item = (&BrokerImage, &EndpointV1)> {
        self.image().brokers().values().filter_map(move |broker| {
            let mut endpoints = broker.endpoints.iter();
            let endpoint = endpoints.find(|endpoint| endpoint.name == listener)?;
            Some((broker, endpoint))
        })
    }

    /// Lists unfenced brokers with their endpoint on a listener and their rack.
    pub(crate) fn live_brokers(
        &self,
        listener: &str,
    ) -> impl Iterator<Item = (NodeId, &EndpointV1, Option<&str>)> {
        self.brokers_on(listener)
            .filter(|(broker, _)| !broker.fenced)
            .map(|(broker, endpoint)| (broker.id, endpoint, broker.rack.as_deref()))
    }

    pub(crate) fn broker_epoch(&self) -> Option<i64> {
        self.registration.as_ref().and_then(Registration::epoch)
    }

    /// Returns whether the incarnation before this one stopped cleanly.
    pub(crate) fn was_clean(&self) -> bool {
        self.registration
            .as_ref()
            .is_some_and(Registration::was_clean)
    }

    pub(crate) const fn directory(&self) -> Uuid {
        self.directory
    }

    /// Returns the flushed offset of the metadata log, for its checkpoint.
    pub(crate) fn recovery_point(&self) -> Offset {
        self.raft.recovery_point()
    }
}

const fn raft_context(
    planted: PlantedSet,
    now: Now,
    storage: &mut StorageQueue,
) -> RaftContext<'_> {
    RaftContext {
        now,
        storage,
        planted,
    }
}

fn settings(image: &MetadataImage, fixed: &StaticConfig, node_id: NodeId) -> BrokerSettings {
    BrokerSettings::resolve(&image.layers(fixed, node_id))
}

fn encode(records: &[Record]) -> Result<Vec<Bytes>, String> {
    let encoded: Result<Vec<Bytes>, RecordError> = records
        .iter()
        .map(|record| record.encode().map(Bytes::from))
        .collect();
    encoded.map_err(|error| error.to_string())
}

fn decode(records: &[Bytes]) -> Result<Vec<Record>, String> {
    let decoded: Result<Vec<Record>, RecordError> =
        records.iter().map(|bytes| Record::decode(bytes)).collect();
    decoded.map_err(|error| error.to_string())
}
