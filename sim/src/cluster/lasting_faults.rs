//! Injects the faults that no healing ends. [`service`](super::service) checks what users get meanwhile.

use super::{ClientId, Cluster, ClusterEvent, clock_budget, inject::Effect, operator_faults};
use crate::{
    network::{Ends, NetworkPath},
    plan::{Audit, Fault, LastingFault, node_id, node_index},
    scenario::CONTROL_PLANE,
};

/// Longer than any run.
const FOREVER_MS: u64 = 24 * 3_600_000;

#[derive(Debug, Default)]
pub(super) struct LastingFaults {
    /// Those that have begun.
    pub(super) active: Vec<LastingFault>,
    /// The audits that they have started.
    pub(super) auditors: Vec<ClientId>,
}

/// The next of the pauses that all nodes take in turn.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    node: usize,
    for_ms: u64,
    next_in_ms: u64,
}

pub(super) fn inject(cluster: &mut Cluster, fault: &LastingFault) -> Effect {
    let nodes = cluster.hosts.len();
    match *fault {
        LastingFault::Pauses { for_ms, every_ms } => {
            let turn = Turn {
                node: 0,
                for_ms,
                next_in_ms: (every_ms / nodes as u64).max(1),
            };
            pause(cluster, turn);
        }
        LastingFault::FlakyStore { percent } => cluster.stores.right.error_percent = percent,
        LastingFault::FullStore => cluster.stores.right.is_full = true,
        LastingFault::WrongClocks {
            nodes: ref wrong,
            off_ms,
        } => {
            let is_minority =
                2 * wrong.len() < nodes && wrong.iter().all(|node| *node < node_id(nodes));
            let first = wrong.first().filter(|_| is_minority);
            if !first.is_some_and(|node| clock_budget::claim(cluster, node_index(*node), off_ms)) {
                return Effect::None;
            }
            for &node in wrong {
                cluster.hosts[node_index(node)].clock.set_wrong(off_ms);
                operator_faults::restart(cluster, node_index(node));
            }
        }
        LastingFault::Throttles => {
            let auditor = cluster.audit(Audit::Throttles, 0, true);
            cluster.disasters.lasting.auditors.extend(auditor);
        }
        LastingFault::NoQuorum if nodes == 1 => return Effect::None,
        LastingFault::NoQuorum => end_quorum(cluster),
    }
    cluster.disasters.lasting.active.push(fault.clone());
    Effect::Now
}

/// The model does not learn of these pauses: they are within the slack of every progress bound, which therefore still applies.
pub(super) fn pause(cluster: &mut Cluster, turn: Turn) {
    cluster.pause(turn.node, super::inject::millis(turn.for_ms));
    let node = (turn.node + 1) % cluster.hosts.len();
    let at = cluster.now().plus_millis(turn.next_in_ms);
    cluster
        .engine
        .schedule(at, ClusterEvent::Pause(Turn { node, ..turn }));
}

fn end_quorum(cluster: &mut Cluster) {
    let mut controllers: Vec<usize> = (super::brokers(cluster)..cluster.hosts.len()).collect();
    if controllers.is_empty() {
        let blocked = NetworkPath {
            from: Ends::Nodes,
            to: Ends::Nodes,
            listener: Some(CONTROL_PLANE),
        };
        let for_ms = FOREVER_MS;
        cluster.inject(&Fault::NetworkPartition { blocked, for_ms });
        return;
    }
    // The survivor may be the leader.
    controllers.remove(cluster.chance.index(controllers.len()));
    for node in controllers {
        cluster.inject(&Fault::crash(node, FOREVER_MS));
    }
}
