//! Injects the mistakes of the operator.

use std::collections::BTreeMap;

use super::{
    Cluster, Status, clock_budget,
    copy::{self, ClusterCopy},
    inject::{Effect, intact_after},
};
use crate::{
    plan::{Endpoint, OperatorFault, node_index},
    time::SimTime,
};

const RESTART_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Mistakes {
    /// The store that each node is configured with, and the one that its process uses.
    endpoints: BTreeMap<usize, (Endpoint, Endpoint)>,
    misrouted_until: SimTime,
    pub(super) copy: ClusterCopy,
}

impl Mistakes {
    pub(super) fn endpoint(&self, node: usize, now: SimTime) -> Endpoint {
        if now < self.misrouted_until {
            return Endpoint::WebServer;
        }
        self.endpoints.get(&node).map_or(Endpoint::Right, |it| it.1)
    }

    pub(super) fn see_start(&mut self, node: usize) {
        if let Some((configured, used)) = self.endpoints.get_mut(&node) {
            *used = *configured;
        }
    }
}

pub(super) fn inject(cluster: &mut Cluster, fault: &OperatorFault) -> Effect {
    let (now, mistakes) = (cluster.now(), &mut cluster.disasters.mistakes);
    match *fault {
        OperatorFault::Misconfigure {
            node,
            ref properties,
        } => {
            let config = &mut cluster.hosts[node_index(node)].seat.config;
            config.properties.extend(properties.iter().cloned());
            restart(cluster, node_index(node));
        }
        OperatorFault::SetClock { node, off_ms } => {
            if off_ms == cluster.hosts[node_index(node)].clock.wrong_ms()
                || !clock_budget::claim(cluster, node_index(node), off_ms)
            {
                return Effect::None;
            }
            cluster.hosts[node_index(node)].clock.set_wrong(off_ms);
        }
        OperatorFault::UseStore { node, store } => {
            mistakes.endpoints.entry(node_index(node)).or_default().0 = store;
            restart(cluster, node_index(node));
        }
        OperatorFault::MisrouteStore(for_ms) => mistakes.misrouted_until = now.plus_millis(for_ms),
        OperatorFault::LoseObjects(objects) => return cluster.inject_object_loss(objects),
        OperatorFault::BackUp => return copy::back_up(cluster),
        OperatorFault::StartCopy { forced, for_ms } => {
            return copy::start(cluster, forced.map(node_index), for_ms);
        }
    }
    Effect::Now
}

/// Gives every node the right store. Other defaults and a minority's wrong clocks stay, since the cluster must work with them.
pub(super) fn heal(cluster: &mut Cluster) {
    let mistakes = &mut cluster.disasters.mistakes;
    mistakes.misrouted_until = SimTime::START;
    let mut misdirected = Vec::new();
    for (node, (configured, used)) in &mut mistakes.endpoints {
        *configured = Endpoint::Right;
        misdirected.extend((*used != Endpoint::Right).then_some(*node));
    }
    misdirected.extend(clock_budget::restore_expiry(cluster));
    misdirected.sort_unstable();
    misdirected.dedup();
    for node in misdirected {
        restart(cluster, node);
    }
}

/// A node that is down or stopping reads its settings when it returns.
pub(super) fn restart(cluster: &mut Cluster, node: usize) {
    let back = intact_after(RESTART_MS);
    if cluster.hosts[node].status == Status::Starting {
        cluster.crash(node, back.down_nanos);
    } else {
        cluster.stop(node, back);
    }
}
