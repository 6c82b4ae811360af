//! A cluster that begins as one node and is joined by two brokers, in a swarm.

use crate::{
    plan::{Fault, Trigger, node_id},
    random::Streams,
    scenario::Scenario,
};

/// Turns some scenarios of three nodes into such a cluster, with the same clients. Call it before groups are added, so that
/// their topics begin with one replica. It draws from a stream of its own, so the other seeds run unchanged.
#[must_use]
pub fn with_growth(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("growth");
    if scenario.brokers != 3 || scenario.plan.recreates() || !stream.one_in(8) {
        return scenario;
    }
    for topic in std::mem::take(&mut scenario.topics) {
        scenario.topics.push(topic);
        scenario = scenario.replication(1, 1);
    }
    let first = stream.within(1..=scenario.safety_ms / 2);
    let joins = [0, first, first + stream.magnitude(1..=15_000)];
    // A topic with one replica survives the loss of no node, and a machine cannot fail before it is there.
    scenario.plan.faults.retain(|fault| {
        let has_joined =
            |node: usize| node == 0 || matches!(fault.when, Trigger::At(at) if at > joins[node]);
        fault.when != Trigger::Heal
            && match fault.what {
                Fault::Wipe { .. } | Fault::CorruptOffline { .. } => false,
                Fault::PowerLossAll { .. } => has_joined(2),
                _ => fault.what.node().is_none_or(has_joined),
            }
    });
    (1..=2).fold(scenario.brokers(1), |scenario, node| {
        scenario.late_broker().fault_at(
            joins[node],
            Fault::Join {
                node: node_id(node),
            },
        )
    })
}
