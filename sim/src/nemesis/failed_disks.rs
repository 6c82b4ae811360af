//! Disks that hang for long or for good, or turn read-only, in a swarm.

use crate::{
    plan::{Aim, Audit, Fault, PlannedDiskFault, node_id},
    random::Streams,
    scenario::Scenario,
};

/// Adds one such disk to some swarm scenarios. It draws from a stream of its own, so the other seeds run unchanged.
#[must_use]
pub fn with_failed_disk(scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("failed-disk");
    let (end, syncs_only) = (scenario.safety_ms, !stream.one_in(3));
    // A quorum that an operator has shrunk may not survive without one of its voters.
    let may_lose_node = scenario.brokers > 1
        && scenario
            .plan
            .audits()
            .all(|(audit, _)| audit != Audit::Voters);
    // An operation that is under way outlasts the end of the faults, so these end by themselves before it.
    let for_ms = stream.within(9_000..=30_000).min(end / 2);
    let start = stream.within(1..=end - for_ms);
    let (at, fault) = match stream.below(12) {
        0 => (start, PlannedDiskFault::Stall { for_ms, syncs_only }),
        1 => (start, PlannedDiskFault::ReadOnly { for_ms }),
        // Late, since a partition may need that node for writes.
        2 if may_lose_node => (
            stream.within(end * 2 / 3..=end - 3_000),
            PlannedDiskFault::Hang { syncs_only },
        ),
        _ => return scenario,
    };
    let fault = Fault::Disk {
        node: node_id(stream.index(scenario.brokers)),
        fault,
    };
    let aim = match stream.below(3) {
        0 => Aim::Controller,
        1 => Aim::Leader {
            partition_ref: stream.index(4),
        },
        _ => return scenario.fault_at(at, fault),
    };
    scenario.fault_at(
        at,
        Fault::Aimed {
            at: aim,
            fault: Box::new(fault),
        },
    )
}
