//! Voter changes and a short metadata log in a swarm.

use crate::{
    plan::{Audit, Fault, Trigger, node_id},
    random::Streams,
    scenario::Scenario,
};

pub(super) fn with_quorum_changes(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("quorum");
    if scenario.brokers > 1 && stream.one_in(2) {
        scenario = scenario.short_metadata_log(stream.magnitude(300..=3_000));
    }
    // A quorum that an operator has shrunk may not survive the permanent loss of a node.
    let mut faults = scenario.plan.faults.iter();
    let loses_node = faults.any(|fault| {
        fault.when == Trigger::Heal
            || matches!(fault.what, Fault::Wipe { node, .. } if node < node_id(scenario.voters()))
    });
    if loses_node || stream.one_in(2) {
        return scenario;
    }
    for _ in 0..scenario.voters() {
        let at = stream.within(1..=scenario.safety_ms);
        scenario = scenario.fault_at(
            at,
            Fault::Audit {
                audit: Audit::Voters,
                partition_ref: 0,
            },
        );
    }
    scenario
}
