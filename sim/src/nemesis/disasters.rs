//! Restores, lying fsyncs, nodes that never return and lost majorities in a swarm.

use super::{cluster::survival, compaction::is_compacted};
use crate::{
    plan::{Audit, Fault, Glob, PlannedDiskFault, Trigger, node_id},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// Adds these faults to some swarm scenarios. Call it last, when the nodes are known.
///
/// It draws from a stream of its own and changes only the plan, so the other seeds run unchanged.
#[must_use]
pub fn with_disasters(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("disasters");
    let node = stream.index(scenario.brokers);
    if scenario.brokers == 1 {
        // A restore of the only voter would roll back the metadata, and with it every guarantee.
        return match stream.below(16) {
            0 => with_restore(scenario, node, Some("t*"), stream),
            1 => with_lying_fsync(scenario, node, stream),
            _ => scenario,
        };
    }
    // A quorum that an operator has shrunk may not survive without one of its voters.
    let keeps_voters = scenario
        .plan
        .audits()
        .all(|(audit, _)| audit != Audit::Voters);
    scenario = match stream.below(8) {
        0 | 1 if keeps_voters => with_restore(scenario, node, None, stream),
        2 => with_restore(scenario, node, Some("*"), stream),
        3 => with_lying_fsync(scenario, node, stream),
        4..=6 if is_compacted(&scenario) => with_early_restore(scenario, node, stream),
        _ => scenario,
    };
    if keeps_voters && stream.one_in(6) {
        // Late, since a partition may need that node for writes.
        let at = stream.within(scenario.safety_ms * 2 / 3..=scenario.safety_ms);
        scenario = with_outage(scenario, at, stream);
        for _ in 0..stream.within(1..=2) {
            let node = stream.index(scenario.brokers);
            scenario = scenario.fault_at(
                at,
                Fault::NeverReturn {
                    node: node_id(node),
                },
            );
        }
    }
    if keeps_voters && stream.one_in(8) {
        let first = stream.index(scenario.brokers);
        scenario = scenario.fault(
            Trigger::End,
            Fault::LoseMajority {
                first: node_id(first),
            },
        );
    }
    scenario
}

/// All nodes fail at the same moment, so that none sees another fail.
fn with_outage(scenario: Scenario, at: u64, stream: &mut Stream) -> Scenario {
    if stream.one_in(3) {
        let (down_ms, survival) = (stream.magnitude(1..=3_000), survival(stream));
        return scenario.fault_at(at, Fault::PowerLossAll { down_ms, survival });
    }
    (0..scenario.brokers).fold(scenario, |scenario, node| {
        let down_ms = stream.magnitude(1..=3_000);
        scenario.fault_at(
            at,
            Fault::Crash {
                node: node_id(node),
                down_ms,
            },
        )
    })
}

/// Half of the snapshots are about as old as the run, and so older than its retention times and `delete.retention.ms`.
fn with_restore(
    mut scenario: Scenario,
    node: usize,
    directory: Option<&str>,
    stream: &mut Stream,
) -> Scenario {
    let at = stream.within(scenario.safety_ms / 3..=scenario.safety_ms);
    let taken = if stream.one_in(2) {
        stream.within(1..=at / 3)
    } else {
        at.saturating_sub(stream.magnitude(100..=20_000))
    };
    if stream.one_in(2) {
        scenario = with_outage(scenario, at, stream);
    }
    let (directory, down_ms) = (directory.map(Glob::new), stream.magnitude(1..=3_000));
    scenario
        .fault_at(
            taken,
            Fault::Snapshot {
                node: node_id(node),
            },
        )
        .fault_at(
            at,
            Fault::Restore {
                node: node_id(node),
                directory,
                down_ms,
            },
        )
}

/// The compacted topic is deleted when its audit ends, which is before most other restores.
fn with_early_restore(scenario: Scenario, node: usize, stream: &mut Stream) -> Scenario {
    let taken = stream.within(3_000..=12_000);
    let at = taken + stream.within(2_000..=20_000);
    let restore = Fault::Restore {
        node: node_id(node),
        directory: Some(Glob::new("audit-*-compacted-0")),
        down_ms: stream.magnitude(1..=3_000),
    };
    scenario
        .fault_at(
            taken,
            Fault::Snapshot {
                node: node_id(node),
            },
        )
        .fault_at(at, restore)
}

/// A lie shows only in a power loss, of this node or of all.
fn with_lying_fsync(scenario: Scenario, node: usize, stream: &mut Stream) -> Scenario {
    let at = stream.within(scenario.safety_ms / 3..=scenario.safety_ms);
    let for_ms = stream.magnitude(100..=15_000);
    let (down_ms, survival) = (stream.magnitude(1..=3_000), survival(stream));
    let power_loss = if stream.one_in(2) {
        Fault::PowerLossAll { down_ms, survival }
    } else {
        Fault::power_loss(node, down_ms, survival)
    };
    let fault = PlannedDiskFault::LieAboutLogs { for_ms };
    scenario
        .fault_at(
            at.saturating_sub(for_ms),
            Fault::Disk {
                node: node_id(node),
                fault,
            },
        )
        .fault_at(at, power_loss)
}
