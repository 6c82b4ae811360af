//! Missing and corrupt segments in a swarm, and the scrub that finds them.

use super::compaction::is_compacted;
use crate::{
    disk::Damage,
    plan::{Fault, Glob},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// The segments of the topics that the compaction audit writes.
const COMPACTED_SEGMENTS: &str = "audit-*-compacted-0/*.log";

/// Harms one segment in some cluster scenarios; if the node is running, its scrub is made faster. Call it after the audits are drawn.
///
/// It draws from a stream of its own, so the other seeds run unchanged.
#[must_use]
pub fn with_bad_segments(scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("segments");
    let file = if scenario.brokers == 1 {
        return scenario;
    } else if is_compacted(&scenario) && stream.one_in(2) {
        Glob::new(COMPACTED_SEGMENTS)
    } else if stream.one_in(6) {
        Glob::new("t0-*/*.log")
    } else {
        return scenario;
    };
    let (node, at) = (
        stream.index(scenario.brokers),
        stream.within(5_000..=35_000),
    );
    if stream.one_in(3) {
        let damage = *stream.pick(&[Damage::FlipBit, Damage::Cut, Damage::Zero, Damage::Remove]);
        return with_scrub(scenario, stream).fault_at(at, Fault::Corrupt { node, damage, file });
    }
    let fault = Fault::Damage {
        node,
        damage: *stream.pick(&[
            Damage::FlipBit,
            Damage::Cut,
            Damage::Remove,
            Damage::Remove,
            Damage::Remove,
        ]),
        file,
        down_ms: stream.magnitude(1..=2_000),
        clean: stream.one_in(2),
    };
    scenario.fault_at(at, fault)
}

fn with_scrub(scenario: Scenario, stream: &mut Stream) -> Scenario {
    scenario
        .property(
            "seedlog.scrub.interval.ms",
            &stream.within(3_000..=15_000).to_string(),
        )
        .property(
            "seedlog.scrub.bytes.per.second",
            &stream.magnitude(200_000..=8_000_000).to_string(),
        )
}
