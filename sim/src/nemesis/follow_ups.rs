//! Aims faults and admin requests at operations in progress.

use super::cluster::survival;
use crate::{
    plan::{Fault, LinkFault, Trigger},
    random::{Stream, Streams},
    scenario::Scenario,
};
use seedlog_core::ids::NodeId;

/// An fsync that is missing from one of these shows only if the power fails before the next flush.
const LOCAL: &str = "log-opened ready tail-cut journal-replayed segment-rolled log-compacted log-start-moved file-renamed \
    clean-shutdown replica-deletion metadata-snapshot DeleteRecords";
const REPLICATED: &str = "log-diverged replica-set-aside became-leader became-follower Vote FetchSnapshot AlterPartitionReassignments";
const REBALANCE: &str = "JoinGroup SyncGroup LeaveGroup";

/// Follows recoveries, moves and truncations with a power loss, in half of the scenarios. It changes only the plan.
#[must_use]
pub fn with_follow_ups(scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("follow-ups");
    if stream.one_in(2) {
        scenario
    } else {
        add(scenario, stream)
    }
}

/// Shortens a swarm scenario to a fifth, with its timed faults twice as close together and with more follow-ups.
#[must_use]
pub fn dense(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    (
        scenario.safety_ms,
        scenario.least_acknowledged,
        scenario.calm_ms,
    ) = (scenario.safety_ms / 5, 0, 3_000);
    for fault in &mut scenario.plan.faults {
        if let Trigger::At(at) = &mut fault.when {
            *at /= 2;
            // Later faults are dropped, but the audits expect every broker to have joined.
            if matches!(fault.what, Fault::Join { .. }) {
                *at = scenario.safety_ms.saturating_sub(1).min(*at);
            }
        }
    }
    add(scenario, stream)
}

fn add(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut faults = Vec::new();
    for _ in 0..stream.within(3..=8) {
        let operations = if scenario.brokers > 1 && stream.one_in(2) {
            REPLICATED
        } else {
            LOCAL
        };
        let (down_ms, survival) = (stream.magnitude(1..=300), survival(stream));
        faults.push((operations, Fault::power_loss(0, down_ms, survival)));
    }
    if scenario.brokers > 1 {
        // The leader is deposed before its requests arrive.
        let fault = LinkFault::Stall {
            for_ms: stream.within(2_000..=12_000),
        };
        faults.push((
            "isr-proposed EndTxn ShareAcknowledge",
            Fault::Link {
                node: NodeId(1),
                fault,
            },
        ));
    }
    for planned in scenario.plan.faults.iter().filter(|_| stream.one_in(3)) {
        match planned.what {
            Fault::Ordered { .. } => faults.push(("isr-proposed node-down", planned.what.clone())),
            Fault::Member { .. } => faults.push((REBALANCE, planned.what.clone())),
            _ => {}
        }
    }
    for (operations, fault) in faults {
        let operation = (*stream.pick(&operations.split(' ').collect::<Vec<_>>())).to_owned();
        let at = stream.within(0..=scenario.safety_ms);
        scenario = scenario.fault_at(
            at,
            Fault::After(operation, stream.magnitude(50..=300_000), fault.into()),
        );
    }
    scenario
}
