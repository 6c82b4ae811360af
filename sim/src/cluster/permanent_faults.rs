//! Injects permanent faults, which outlast the heal: the cluster must continue without the affected node.

use super::{Cluster, inject::Effect};
use crate::{
    checker::NodeChange,
    network::Ends,
    plan::{Fault, LinkFault, node_index},
};

impl Cluster {
    /// Leaves a node dead, partitioned one way, or on a slow link. Only one of at least three, so that the others are a majority.
    pub(super) fn leave(&mut self, fault: &Fault) -> Effect {
        let aimed = match fault {
            Fault::Aimed { at, fault } => {
                let node = self.aim(*at);
                let moved =
                    node.map(|node| fault.as_ref().clone().moved_to((node, self.hosts.len())));
                moved.inspect(|fault| self.trace.push_fault(self.moment(), fault, true))
            }
            _ => Some(fault.clone()),
        };
        let Some((fault, node)) = aimed.and_then(|fault| {
            let node = concerned(&fault)?;
            Some((fault, node))
        }) else {
            return Effect::None;
        };
        let is_enough = self.hosts.len() >= 3 && self.checkers.model().has_quorum_without(node);
        if !is_enough || self.hosts.iter().any(|host| host.is_left_behind) {
            return Effect::None;
        }
        let effect = self.inject(&fault);
        match (&effect, &fault) {
            (Effect::None, _) => {}
            (_, Fault::Link { fault, .. }) => {
                if let LinkFault::Slow { by_ms, .. } = fault {
                    self.fetch_round_nanos += 2 * by_ms * 1_000_000;
                }
            }
            _ => {
                self.hosts[node].is_left_behind = true;
                self.node_changed(node, NodeChange::LeftBehind);
            }
        }
        effect
    }
}

/// Returns the node that a fault affects.
fn concerned(fault: &Fault) -> Option<usize> {
    match fault {
        Fault::NetworkPartition { blocked, .. } => match (blocked.from, blocked.to) {
            (Ends::Node(node), _) | (_, Ends::Node(node)) => Some(node_index(node)),
            _ => None,
        },
        _ => fault.node(),
    }
}

/// Returns the counter name of a permanent fault.
pub(super) fn kind(fault: &Fault) -> &'static str {
    match fault {
        Fault::Aimed { fault, .. } => kind(fault),
        Fault::NetworkPartition { .. } => "standing-cut",
        Fault::Link { .. } => "standing-slow",
        _ => "standing-crash",
    }
}
