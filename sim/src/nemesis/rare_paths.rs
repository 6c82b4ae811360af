//! Reaches the error, retry and limit branches that a small, short run would otherwise miss.

use super::cluster::aimed;
use crate::{
    plan::{Aim, Fault, Glob, PlannedDiskFault, node_id},
    random::Streams,
    scenario::Scenario,
};

/// Files that are written rarely, so that a disk which is full for a while seldom meets them.
const RARE_FILES: [&str; 4] = [
    "log-start-offset-checkpoint*",
    "recovery-point-offset-checkpoint*",
    "replication-offset-checkpoint*",
    "*/leader-epoch-checkpoint*",
];

/// Adds small limits, batched storage completions, failing internal requests, faults in rare operations and no space for
/// rarely written files, each to half of the seeds. It changes only the plan.
#[must_use]
pub fn with_rare_paths(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("rare-paths");
    let (nodes, lasting_ms) = (scenario.nodes(), scenario.safety_ms);
    if stream.one_in(2) {
        let to = *stream.pick(&[1, 2, 3, 5]);
        scenario = scenario.fault_at(0, Fault::SmallLimits { to });
    }
    if stream.one_in(2) {
        let within_us = stream.magnitude(20..=2_000);
        scenario = scenario.fault_at(0, Fault::BatchCompletions { within_us });
    }
    if stream.one_in(2) && nodes > 1 {
        for _ in 0..stream.within(2..=5) {
            let fault = Fault::FailRequests {
                node: node_id(stream.index(nodes)),
                for_ms: stream.within(2_000..=20_000),
            };
            scenario = scenario.fault_at(stream.within(0..=lasting_ms), fault);
        }
    }
    if stream.one_in(2) {
        for _ in 0..stream.within(2..=6) {
            // Mostly the node that is doing it; else the controller, whose response it may await.
            let fault = match aimed(Aim::Controller, stream) {
                Fault::Aimed { fault, .. } if !stream.one_in(4) => fault,
                aimed => Box::new(aimed),
            };
            if nodes == 1 && fault.kind() == "cut" {
                continue;
            }
            let fault = Fault::AtRare {
                seen_max: stream.magnitude(1..=30),
                after_us: stream.magnitude(1..=20_000),
                fault,
            };
            scenario = scenario.fault_at(stream.within(0..=lasting_ms), fault);
        }
    }
    if stream.one_in(2) {
        let file = *stream.pick(&RARE_FILES);
        for node in (0..nodes).cycle().take(3 * nodes) {
            let fault = PlannedDiskFault::FailWrite {
                file: Glob::new(file),
                times: 1,
                no_space: true,
                short: stream.one_in(2),
            };
            let at = stream.within(0..=lasting_ms);
            scenario = scenario.fault_at(
                at,
                Fault::Disk {
                    node: node_id(node),
                    fault,
                },
            );
        }
    }
    scenario
}
