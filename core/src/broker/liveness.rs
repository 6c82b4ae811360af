//! Fast failover: chooses the nodes that the failure detector watches, and acts on their failure.
//!
//! Every node watches the quorum leader. Every voter also watches the unfenced brokers, so that a new active controller already
//! knows which of them died with its predecessor. A broker that hands over its leaderships watches all voters, to notice when no
//! controller can be elected any more.

use std::collections::BTreeMap;

use super::{Broker, BrokerConfig, Effect};
use crate::{
    client::Address,
    cluster::Cluster,
    controller::Evidence,
    event::Event,
    ids::{NodeId, Offset},
    peer::{DetectorOutput, FailureDetector, Target},
    planted::Planted,
    raft::EarlyElection,
    time::{Instant, Now},
};

/// A new controller ignores older verdicts: had they been right, its predecessor would have fenced the broker.
const VERDICT_AGE_MS_MAX: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Liveness {
    pub(super) detector: FailureDetector,
    suspicion: Option<EarlyElection>,
    /// The committed metadata offset and the quorum leader that the targets were derived from.
    basis: (Offset, Option<NodeId>),
    was_active_controller: bool,
    watches_voters: bool,
}

impl Liveness {
    pub(super) fn watch_voters(&mut self, now: Instant, config: &BrokerConfig, cluster: &Cluster) {
        self.watches_voters = true;
        let targets = self.targets(config, cluster);
        self.detector.watch_afresh(now, targets);
    }

    /// Returns whether too many voters refuse connections for the rest to commit anything. [`Self::watch_voters`] must precede.
    pub(super) fn is_quorum_down(&self, cluster: &Cluster) -> bool {
        let voters = cluster.raft().voters();
        let running = voters
            .iter()
            .filter(|voter| !self.detector.is_down(voter.id));
        running.count() < voters.majority()
    }

    fn targets(&self, config: &BrokerConfig, cluster: &Cluster) -> BTreeMap<NodeId, Target> {
        let voters = cluster.raft().voters().iter().map(|voter| voter.id);
        targets(config, cluster, voters.filter(|_| self.watches_voters))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let suspicion = self.suspicion.as_ref().map(EarlyElection::deadline);
        crate::deadline::earliest!(suspicion, self.detector.deadline())
    }
}

impl Broker {
    pub(super) fn settle_liveness(&mut self) -> bool {
        let Some(cluster) = self.cluster.as_deref_mut() else {
            return false;
        };
        let (liveness, now) = (&mut self.liveness, self.now);
        let basis = (cluster.raft().high_watermark(), cluster.raft().leader_id());
        if std::mem::replace(&mut liveness.basis, basis) != basis {
            let targets = liveness.targets(&self.config, cluster);
            liveness.detector.watch(now.instant, targets);
        } else if liveness
            .detector
            .deadline()
            .is_some_and(|due| due <= now.instant)
        {
            liveness.detector.advance(now.instant);
        }
        let mut busy = false;
        let is_active = cluster.is_active_controller();
        if !std::mem::replace(&mut liveness.was_active_controller, is_active) && is_active {
            for (node, epoch, since) in liveness.detector.dead() {
                if let Some(epoch) =
                    epoch.filter(|_| now.instant < since.plus_millis(VERDICT_AGE_MS_MAX))
                {
                    cluster.on_broker_failure(now, node, epoch, Evidence::Dead);
                    busy = true;
                }
            }
            for (node, epoch) in liveness.detector.absent() {
                busy |= on_absent(cluster, now, node, epoch);
            }
        }
        if let Some(suspicion) = liveness
            .suspicion
            .take_if(|it| it.deadline() <= now.instant)
        {
            liveness.suspicion = cluster.act_on(now, &mut self.storage, suspicion);
            busy = true;
        }
        while let Some(output) = self.liveness.detector.poll_output() {
            busy = true;
            match output {
                DetectorOutput::Dial(connection, address) => self.outputs.push_back(Effect::Dial {
                    connection,
                    host: address.host.to_string(),
                    port: address.port,
                    frame_bytes_max: 0,
                }),
                DetectorOutput::Close(connection) => {
                    self.outputs.push_back(Effect::Close { connection })
                }
                DetectorOutput::Reset(node, epoch)
                    if self.config.planted.has(Planted::RESET_ALONE_FENCES) =>
                {
                    self.on_evidence(node, epoch, Evidence::Dead)
                }
                DetectorOutput::Reset(node, epoch) => {
                    self.on_evidence(node, epoch, Evidence::Reset)
                }
                DetectorOutput::Dead(node, epoch) => self.on_evidence(node, epoch, Evidence::Dead),
                DetectorOutput::Absent(node, epoch) => {
                    if let Some(cluster) = self.cluster.as_deref_mut() {
                        on_absent(cluster, now, node, epoch);
                    }
                }
            }
        }
        busy
    }

    fn on_evidence(&mut self, node: NodeId, broker_epoch: Option<i64>, evidence: Evidence) {
        let cluster = self
            .cluster
            .as_deref_mut()
            .expect("targets come from the cluster");
        if let Some(epoch) = broker_epoch {
            cluster.on_broker_failure(self.now, node, epoch, evidence);
        }
        if evidence == Evidence::Dead {
            self.liveness.suspicion = cluster
                .raft()
                .suspect(self.now.instant, node)
                .or(self.liveness.suspicion);
            if self.liveness.watches_voters {
                // The others may be stopping too.
                (self.liveness).watch_voters(self.now.instant, &self.config, cluster);
            }
            self.emit(Event::NodeDown { node });
        }
    }
}

/// Spares the first controller after an outage the session timeout of a voter that stays down. A firewall may hide a mere
/// broker from the controller, but not a voter. Returns whether the node is one.
fn on_absent(cluster: &mut Cluster, now: Now, node: NodeId, broker_epoch: Option<i64>) -> bool {
    let epoch = broker_epoch.filter(|_| cluster.raft().voters().get(node).is_some());
    if let Some(epoch) = epoch {
        cluster.on_broker_failure(now, node, epoch, Evidence::Absent);
    }
    epoch.is_some()
}

fn targets(
    config: &BrokerConfig,
    cluster: &Cluster,
    others: impl Iterator<Item = NodeId>,
) -> BTreeMap<NodeId, Target> {
    let is_voter = cluster.raft().voters().get(config.node_id).is_some();
    let brokers = cluster
        .image()
        .brokers()
        .values()
        .filter(|broker| is_voter && !broker.fenced);
    let nodes = brokers
        .map(|broker| broker.id)
        .chain(cluster.raft().leader_id())
        .chain(others);
    nodes
        .filter(|node| *node != config.node_id)
        .filter_map(|node| {
            let address = address(config, cluster, node)?;
            let broker_epoch = cluster.image().broker(node).map(|broker| broker.epoch);
            Some((
                node,
                Target {
                    address,
                    broker_epoch,
                },
            ))
        })
        .collect()
}

/// Prefers the controller listener, which client connection limits do not apply to.
fn address(config: &BrokerConfig, cluster: &Cluster, node: NodeId) -> Option<Address> {
    if cluster.raft().voters().get(node).is_some() {
        return cluster.controller_address(node);
    }
    let endpoints = &cluster.image().broker(node)?.endpoints;
    let named = endpoints
        .iter()
        .find(|endpoint| endpoint.name == config.inter_broker_listener());
    let endpoint = named.or_else(|| endpoints.first())?;
    Some(Address::new(&endpoint.host, endpoint.port))
}
