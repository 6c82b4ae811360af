//! Resolves a controller's id to an address.

use std::collections::BTreeMap;

use crate::{
    boundary::BrokerConfig,
    client::Address,
    cluster::Cluster,
    ids::{Epoch, NodeId},
    raft::{Endpoint, PeerSettings, Voter},
};

/// The placeholder id under which the leader dials a node that is about to become a voter.
pub(super) const NEW_VOTER: NodeId = NodeId(-2);
/// Placeholder ids of bootstrap servers count down from here.
const FIRST_BOOTSTRAP_SERVER: i32 = -3;

/// A leader's address from a message. A replica that is behind does not find it in its log.
#[derive(Debug)]
struct LeaderAddress {
    epoch: Epoch,
    is_from_leader: bool,
    leader: NodeId,
    address: Address,
}

/// The addresses that do not come from the voter set.
#[derive(Debug)]
pub(in crate::cluster) struct Addresses {
    pub(super) listener: String,
    /// `controller.quorum.voters` and the placeholders.
    fixed: BTreeMap<NodeId, Address>,
    leader: Option<LeaderAddress>,
}

impl Addresses {
    pub(in crate::cluster) fn new(config: &BrokerConfig) -> Self {
        let voters = config
            .voters
            .iter()
            .filter(|voter| voter.port != 0 && !config.is_alone());
        let voters = voters.map(|voter| (voter.node_id, Address::new(&voter.host, voter.port)));
        let servers = config
            .bootstrap_servers()
            .filter(|_| !config.is_alone())
            .filter_map(|server| server.parse().ok());
        let ids = (i32::MIN..=FIRST_BOOTSTRAP_SERVER).rev().map(NodeId);
        Self {
            listener: config.controller_listener().to_owned(),
            fixed: voters.chain(ids.zip(servers)).collect(),
            leader: None,
        }
    }

    pub(in crate::cluster) fn peer_settings(&self, config: &BrokerConfig) -> PeerSettings {
        let servers: Vec<NodeId> = self.bootstrap_servers().map(|(id, _)| *id).collect();
        PeerSettings {
            endpoints: Self::local_endpoints(config),
            // Kafka's sample files name one server, which is often left in place next to a voter list.
            witnesses: if servers.len() > 1 {
                servers.clone()
            } else {
                Vec::new()
            },
            bootstrap_servers: servers,
            ..PeerSettings::default()
        }
    }

    /// Returns this node's advertised controller listeners. Its entry in a voter list overrides the first.
    pub(in crate::cluster) fn local_endpoints(config: &BrokerConfig) -> Vec<Endpoint> {
        let listeners = config
            .listeners
            .iter()
            .filter(|listener| listener.is_controller());
        let mut endpoints: Vec<Endpoint> = listeners
            .map(|listener| Endpoint {
                name: listener.name.clone(),
                host: listener.advertised_host.clone(),
                port: listener.advertised_port,
            })
            .collect();
        let listed = config
            .voters
            .iter()
            .find(|voter| voter.node_id == config.node_id && voter.port != 0);
        // A single node never dials its own entry, so nothing keeps that port correct.
        if let Some((first, listed)) = endpoints.first_mut().zip(listed)
            && (!config.is_alone() || first.port == listed.port)
        {
            (first.host, first.port) = (listed.host.clone(), listed.port);
        }
        endpoints
    }

    pub(in crate::cluster) fn bootstrap_servers(
        &self,
    ) -> impl Iterator<Item = (&NodeId, &Address)> {
        self.fixed.range(..NEW_VOTER).rev()
    }

    /// Picks the endpoint of this node's controller listener name, or else the first.
    pub(in crate::cluster) fn select(&self, endpoints: &[Endpoint]) -> Option<Address> {
        let named = endpoints
            .iter()
            .find(|endpoint| endpoint.name == self.listener);
        named
            .or_else(|| endpoints.first())
            .map(|endpoint| Address::new(&endpoint.host, endpoint.port))
    }

    /// Returns the address at which this node dials a voter.
    pub(super) fn of(&self, voter: &Voter) -> Option<Address> {
        self.fixed
            .get(&voter.id)
            .cloned()
            .or_else(|| self.select(&voter.endpoints))
    }

    pub(super) fn set_new_voter(&mut self, voter: &Voter) {
        self.fixed
            .extend(self.of(voter).map(|address| (NEW_VOTER, address)));
    }

    /// Records a leader's address as reported by node `from`.
    pub(in crate::cluster) fn on_leader(
        &mut self,
        from: NodeId,
        epoch: Epoch,
        leader: NodeId,
        address: Address,
    ) {
        let is_from_leader = from == leader;
        if self
            .leader
            .as_ref()
            .is_none_or(|known| (known.epoch, known.is_from_leader) <= (epoch, is_from_leader))
        {
            self.leader = Some(LeaderAddress {
                epoch,
                is_from_leader,
                leader,
                address,
            });
        }
    }
}

impl Cluster {
    /// Returns where to dial a controller: from the configuration, else from the current leader's messages, else from the log.
    pub(crate) fn controller_address(&self, node: NodeId) -> Option<Address> {
        let known = self
            .addresses
            .fixed
            .get(&node)
            .or_else(|| self.reported_address(node));
        known
            .cloned()
            .or_else(|| self.addresses.of(self.raft.voters().get(node)?))
    }

    /// Returns the leader's endpoints for a response to a peer.
    pub(crate) fn leader_endpoints(&self, leader: NodeId) -> Vec<Endpoint> {
        if leader == self.node_id {
            return self.raft.local_endpoints().to_vec();
        }
        // The first endpoint of a name is the one that is sent.
        let reported = self.reported_address(leader).map(|address| Endpoint {
            name: self.addresses.listener.clone(),
            host: address.host.to_string(),
            port: address.port,
        });
        let recorded = self
            .raft
            .voters()
            .get(leader)
            .into_iter()
            .flat_map(|voter| voter.endpoints.clone());
        reported.into_iter().chain(recorded).collect()
    }

    fn reported_address(&self, node: NodeId) -> Option<&Address> {
        let known = self.addresses.leader.as_ref()?;
        (known.leader == node && known.epoch == self.raft.epoch()).then_some(&known.address)
    }
}
