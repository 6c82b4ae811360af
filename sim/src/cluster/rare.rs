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
    /// A request of one of these APIs from this node has reached another.
    Sent(String),
}

impl Cluster {
    /// Counts an operation of a node.
    pub(super) fn count_on(&mut self, node: usize, name: &'static str) {
        let seen = self.tally.events.entry(name).or_default();
        *seen += 1;
        let seen = *seen;
        self.trigger_rare_fault(node, |operation| match operation {
            Operation::Rare(seen_max) => seen <= *seen_max,
            Operation::Named(names) => is_among(name, names),
            Operation::Sent(_) => false,
        });
        super::late_requests::see_operation(self, node, name);
    }

    pub(super) fn arm_rare_fault(
        &mut self,
        operation: Operation,
        after_us: u64,
        fault: &Fault,
    ) -> Effect {
        let index = self.plan.push(fault.clone());
        self.rare.0.push(Armed {
            operation,
            after_us,
            index,
        });
        Effect::Now
    }

    pub(super) fn see_sent(&mut self, sender: usize, api: &str) {
        self.trigger_rare_fault(
            sender,
            |it| matches!(it, Operation::Sent(apis) if is_among(api, apis)),
        );
    }

    fn trigger_rare_fault(&mut self, node: usize, is_awaited: impl Fn(&Operation) -> bool) {
        let Some(at) = self.rare.0.iter().position(|it| is_awaited(&it.operation)) else {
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

fn is_among(name: &str, names: &str) -> bool {
    names
        .as_bytes()
        .split(|byte| *byte == b' ')
        .any(|it| it == name.as_bytes())
}
