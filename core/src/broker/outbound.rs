//! Outgoing connections to other nodes: resolves addresses and routes each response to its caller.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{Broker, Effect, coordinator_calls::CoordinatorCalls, peer_logins::PeerLogins};
use crate::{
    client::Address,
    cluster::{ControllerRequestId, RaftApi, Source},
    deadline::earliest,
    event::Event,
    id_ranges::PEER_CONNECTIONS,
    ids::{ConnectionId, NodeId},
    mirror::Mirrors,
    peer::{
        CLIENT_ID_PREFIX, Call, CallError, CallId, CallResult, Lane, PeerConfig, PeerOutput, Peers,
    },
    protocol::Listener,
    raft,
    replica_manager::LeaderCall,
    storage::Frame,
    time::Instant,
};

/// The component that sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    /// The replica of the metadata log.
    Replica(raft::CallId, RaftApi),
    /// A request to the active controller.
    Controller(ControllerRequestId),
    /// A replica fetcher.
    Fetcher(LeaderCall),
}

/// The outgoing connections and their in-flight requests.
#[derive(Debug)]
pub(super) struct Outbound {
    peers: Peers,
    pub(super) coordinators: CoordinatorCalls,
    pub(super) logins: PeerLogins,
    /// The cluster links, which have their own connections.
    pub(super) mirrors: Mirrors,
    callers: BTreeMap<CallId, Caller>,
    next: u64,
}

impl Outbound {
    pub(super) fn new(node: NodeId, seed: u64, logins: PeerLogins) -> Self {
        Self {
            peers: Peers::new(
                PeerConfig::new(&format!("{CLIENT_ID_PREFIX}{node}")),
                seed,
                PEER_CONNECTIONS,
            ),
            coordinators: CoordinatorCalls::new(node, !seed),
            logins,
            mirrors: Mirrors::new(),
            callers: BTreeMap::new(),
            next: 0,
        }
    }

    pub(super) fn call(
        &mut self,
        now: Instant,
        (node, lane): (NodeId, Lane),
        caller: Caller,
        call: Call,
    ) {
        self.next += 1;
        let id = CallId(self.next);
        self.callers.insert(id, caller);
        self.peers.call(now, node, lane, id, call);
    }

    pub(super) fn set_address(
        &mut self,
        now: Instant,
        node: NodeId,
        lane: Lane,
        address: Option<Address>,
    ) {
        self.peers.set_address(now, node, lane, address);
    }

    pub(super) fn is_replication(&self, connection: ConnectionId) -> bool {
        matches!(self.peers.key(connection), Some((_, Lane::Replication)))
    }

    #[cfg(test)]
    pub(super) fn is_up(&self, node: NodeId, lane: Lane) -> bool {
        self.peers.is_up(node, lane)
    }

    /// Returns the caller, destination and outcome of the next completed request.
    fn poll_response(&mut self) -> Option<(Caller, NodeId, Result<Bytes, CallError>)> {
        loop {
            let CallResult { id, node, outcome } = self.peers.poll_result()?;
            if let Some(caller) = self.callers.remove(&id) {
                return Some((caller, node, outcome));
            }
        }
    }

    /// Returns whether [`Broker::settle_outbound`] may find work.
    pub(super) fn has_work(&self) -> bool {
        self.peers.has_work() || self.coordinators.peers.has_work() || self.logins.is_used()
    }

    fn poll_output(&mut self) -> Option<PeerOutput> {
        self.peers
            .poll_output()
            .or_else(|| self.coordinators.peers.poll_output())
    }

    fn drain_outputs(&mut self, now: Instant, outputs: &mut VecDeque<Effect>) {
        while let Some(output) = self.poll_output() {
            let Some(output) = self.logins.filter(now, output) else {
                continue;
            };
            outputs.push_back(match output {
                PeerOutput::Dial {
                    connection,
                    host,
                    port,
                    frame_bytes_max,
                } => Effect::Dial {
                    connection,
                    host,
                    port,
                    frame_bytes_max,
                },
                PeerOutput::Send { connection, frame } => Effect::Send {
                    connection,
                    frame: Frame::Whole(frame),
                },
                PeerOutput::Close { connection } => Effect::Close { connection },
            });
        }
    }

    /// Returns the node and the kind of listener that a connection leads to.
    pub(super) fn target(&self, connection: ConnectionId) -> Option<(NodeId, Listener)> {
        match self.peers.key(connection) {
            Some((node, Lane::Replication)) => Some((node, Listener::Broker)),
            Some((node, Lane::Quorum | Lane::Controller | Lane::Clients)) => {
                Some((node, Listener::Controller))
            }
            None => Some((self.coordinators.peers.key(connection)?.0, Listener::Broker)),
        }
    }

    pub(super) fn on_dialled(&mut self, now: Instant, connection: ConnectionId) {
        let kind = self.target(connection).map(|(_, kind)| kind);
        if !self.logins.authenticate(connection, kind) {
            self.on_ready(now, connection);
        }
    }

    pub(super) fn on_ready(&mut self, now: Instant, connection: ConnectionId) {
        self.peers.on_dialled(now, connection);
        self.coordinators.peers.on_dialled(now, connection);
    }

    pub(super) fn on_frame(&mut self, now: Instant, connection: ConnectionId, frame: &Bytes) {
        if self.logins.on_frame(now, connection, frame) {
            return;
        }
        self.peers.on_frame(now, connection, frame);
        self.coordinators.peers.on_frame(now, connection, frame);
    }

    pub(super) fn on_closed(&mut self, now: Instant, connection: ConnectionId) {
        self.logins.on_closed(connection);
        self.peers.on_closed(now, connection);
        self.coordinators.peers.on_closed(now, connection);
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.peers.on_timeout(now);
        self.coordinators.peers.on_timeout(now);
        self.mirrors.on_timeout(now);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest!(
            self.peers.deadline(),
            self.coordinators.peers.deadline(),
            self.mirrors.deadline()
        )
    }
}

impl Broker {
    /// Calls a controller at its current address.
    pub(super) fn call_controller(
        &mut self,
        (node, lane): (NodeId, Lane),
        caller: Caller,
        call: Call,
    ) {
        let now = self.now.instant;
        // A leader that has just removed itself from the voter set keeps its last address.
        if let Some(address) = self
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.controller_address(node))
        {
            self.outbound.set_address(now, node, lane, Some(address));
        }
        self.outbound.call(now, (node, lane), caller, call);
    }

    /// Updates the address from which followers fetch when a broker is the leader.
    pub(super) fn address_broker(&mut self, node: NodeId) {
        if node == self.config.node_id {
            return;
        }
        let address = self.broker_address(node);
        let broker = self
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.image().broker(node));
        if let Some(broker) = broker.filter(|broker| address.is_none() && broker.is_active()) {
            let names: Vec<&str> = broker.endpoints.iter().map(|it| it.name.as_str()).collect();
            let message = format!(
                "cannot replicate from broker {node}: it advertises {names:?}, but the inter-broker listener here is {:?}; set \
                 inter.broker.listener.name to a listener that every broker has",
                self.config.inter_broker_listener()
            );
            self.emit(Event::QuorumWarning { message });
        }
        self.outbound
            .set_address(self.now.instant, node, Lane::Replication, address);
    }

    pub(super) fn broker_address(&self, node: NodeId) -> Option<Address> {
        let listener = self.config.inter_broker_listener();
        let mut endpoints = self
            .cluster
            .as_ref()?
            .image()
            .broker(node)?
            .endpoints
            .iter();
        let endpoint = endpoints.find(|endpoint| endpoint.name == listener)?;
        Some(Address::new(&endpoint.host, endpoint.port))
    }

    pub(super) fn address_brokers(&mut self) {
        let nodes: Vec<NodeId> = self
            .cluster
            .iter()
            .flat_map(|cluster| cluster.image().brokers().keys().copied())
            .collect();
        for node in nodes {
            self.address_broker(node);
        }
    }

    /// Sends the replica manager's requests to leaders and to the controller.
    pub(super) fn settle_replication(&mut self) -> bool {
        if !self.serves_partitions() {
            return false;
        }
        let mut busy = false;
        while self.replicas.has_fetchers() {
            let (replicas, mut env) = self.replicas();
            let Some((leader, id, call)) = replicas.poll_leader_call(&mut env) else {
                break;
            };
            busy = true;
            let route = (leader, Lane::Replication);
            self.outbound
                .call(self.now.instant, route, Caller::Fetcher(id), call);
        }
        if let Some(conditions) = self.replicas.take_follower_conditions()
            && let Some(cluster) = &mut self.cluster
        {
            cluster.conditions.set(Source::Followers, conditions);
        }
        let (replicas, env) = self.replicas();
        if let Some((number, request)) = replicas.poll_alter_partition(&env)
            && let Some(cluster) = &mut self.cluster
        {
            busy = true;
            cluster.propose(self.now, number, request);
        }
        busy
    }

    /// Dispatches received responses and emits outgoing frames.
    pub(super) fn settle_outbound(&mut self) -> bool {
        let mut busy = false;
        while let Some((caller, node, outcome)) = self.outbound.poll_response() {
            busy = true;
            match caller {
                Caller::Replica(id, kind) => {
                    if let Some(cluster) = &mut self.cluster {
                        let call = (id, kind);
                        cluster.on_peer_response(self.now, &mut self.storage, node, call, outcome);
                    }
                }
                Caller::Fetcher(call) => {
                    let (replicas, mut env) = self.replicas();
                    replicas.on_leader_response(&mut env, node, call, outcome.ok());
                }
                Caller::Controller(id) => {
                    if let Some(cluster) = &mut self.cluster {
                        cluster.on_controller_response(self.now, node, id, outcome);
                    }
                }
            }
        }
        self.outbound
            .drain_outputs(self.now.instant, &mut self.outputs);
        busy | self.settle_logins()
    }
}
