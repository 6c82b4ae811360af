//! Reassignments and balancing in a swarm, of internal topics too.

use crate::{
    plan::{Audit, Fault},
    random::Streams,
    scenario::Scenario,
};

/// For the scenarios without the audits of `with_audits`, some of which expect their own topics to stay where they are.
pub(super) fn with_moves(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("moves");
    if stream.one_in(2) || scenario.plan.recreates() {
        return scenario;
    }
    if scenario.brokers == 3 && !stream.one_in(4) {
        (scenario.brokers, scenario.voters) = (4, Some(3));
    }
    let partition_table = scenario.partition_table().len();
    let count = if scenario.brokers > 1 {
        stream.within(4..=14)
    } else {
        1
    };
    let mut audits: Vec<(Audit, usize)> = (0..count)
        .map(|_| (Audit::Reassignment, stream.index(partition_table)))
        .collect();
    // Broker 1 is a voter, so no fault gets it unregistered.
    audits.extend(
        [(Audit::Decommission, 0), (Audit::Rebalance, 0)]
            .into_iter()
            .filter(|_| stream.one_in(2)),
    );
    for (audit, partition_ref) in audits {
        let at = stream.within(1..=scenario.safety_ms * 3 / 4);
        scenario = scenario.fault_at(
            at,
            Fault::Audit {
                audit,
                partition_ref,
            },
        );
    }
    super::compaction::with_compaction(scenario, seed)
}
