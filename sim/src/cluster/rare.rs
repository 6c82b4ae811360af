//! Faults that wait for a request, event or job, and strike the node in the middle of it.

use super::{Cluster, ClusterEvent, inject::Effect};
use crate::plan::Fault;

#[derive(Debug, Default)]
pub(super) struct RareTriggers(Vec<Armed>);

#[derive(Debug)]
struct Armed {
    operation: Operation,
    after_us: u64,
    /// The fault's index in the plan.
    index: usize,
}

#[derive(Debug)]
pub(super) enum Operation {
    /// Any kind that has occurred at most so often.
    Rare(u64),
    Named(String),
}

pub(super) fn arm(
    cluster: &mut Cluster,
    operation: Operation,
    after_us: u64,
    fault: &Fault,
) -> Effect {
    let index = cluster.plan.push(fault.clone());
    cluster.rare.0.push(Armed {
        operation,
        after_us,
        index,
    });
    Effect::Now
}

impl Cluster {
    /// Counts an operation of a node.
    pub(super) fn count_on(&mut self, node: usize, name: &'static str) {
        let seen = self.tally.events.entry(name).or_default();
        *seen += 1;
        let is_awaited = |it: &Armed| match &it.operation {
            Operation::Rare(seen_max) => *seen <= *seen_max,
            Operation::Named(awaited) => awaited == name,
        };
        let Some(at) = self.rare.0.iter().position(is_awaited) else {
            return;
        };
        let Armed {
            after_us, index, ..
        } = self.rare.0.remove(at);
        let fault = &mut self.plan.faults[index].planned.what;
        *fault = fault.clone().moved_to((node, self.hosts.len()));
        self.engine.schedule_in(
            after_us.saturating_mul(1_000),
            ClusterEvent::Fault { index },
        );
    }
}
