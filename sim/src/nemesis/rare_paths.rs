//! Reaches the error, retry and limit branches that a small, short run would otherwise miss.

use super::cluster::aimed;
use crate::{
    plan::{Aim, Fault},
    random::Streams,
    scenario::Scenario,
};

/// Adds small limits, batched storage completions, failing internal requests and faults in rare operations, each to half of
/// the seeds. It changes only the plan.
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
                node: stream.index(nodes),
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
    scenario
}
