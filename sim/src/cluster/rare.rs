//! Faults that wait for a rare request or event, whichever it is, and strike the node in the middle of it.

use super::{Cluster, Happening, inject::Effect};
use crate::plan::Fault;

#[derive(Debug, Default)]
pub(super) struct RareTriggers(Vec<Armed>);

#[derive(Debug)]
struct Armed {
    seen_max: u64,
    after_us: u64,
    /// The fault's index in the plan.
    index: usize,
}

impl Cluster {
    pub(super) fn await_rare(&mut self, seen_max: u64, after_us: u64, fault: &Fault) -> Effect {
        let index = self.plan.push(fault.clone());
        self.rare.0.push(Armed {
            seen_max,
            after_us,
            index,
        });
        Effect::Now
    }

    /// Counts an operation of a node.
    pub(super) fn count_on(&mut self, node: usize, name: &'static str) {
        let seen = self.tally.events.entry(name).or_default();
        *seen += 1;
        let Some(at) = self.rare.0.iter().position(|it| *seen <= it.seen_max) else {
            return;
        };
        let Armed {
            after_us, index, ..
        } = self.rare.0.remove(at);
        let fault = &mut self.plan.faults[index].planned.what;
        *fault = fault.clone().moved_to((node, self.hosts.len()));
        self.engine
            .schedule_in(after_us.saturating_mul(1_000), Happening::Fault { index });
    }
}
