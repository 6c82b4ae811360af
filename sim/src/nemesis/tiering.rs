//! Tiered storage and the faults of its store in a swarm.

use crate::{
    aim::Aim,
    plan::{Fault, StoreFault},
    random::Streams,
    scenario::Scenario,
};

const FAULTS: [StoreFault; 6] = [
    StoreFault::Down,
    StoreFault::ReadOnly,
    StoreFault::Throttled,
    StoreFault::Slow,
    StoreFault::Late,
    StoreFault::CorruptReads,
];

/// Tiers the topics of every fourth seed. Call it after the audits are drawn.
///
/// It draws from a stream of its own. A scenario that changes always gains a [`Fault::Store`].
#[must_use]
pub fn with_tiering(mut scenario: Scenario, seed: u64) -> Scenario {
    if seed % 4 != 2 {
        return scenario;
    }
    let stream = &mut Streams::new(seed).stream("tiering");
    scenario = scenario.tiered().property(
        "seedlog.remote.upload.max.wait.ms",
        stream.pick::<&str>(&["2000", "5000", "600000"]),
    );
    if stream.one_in(2) {
        scenario = scenario
            .property("log.local.retention.bytes", "-2")
            .property(
                "log.local.retention.ms",
                stream.pick::<&str>(&["1", "2000", "-2"]),
            );
    }
    for (topic, _) in scenario
        .topics
        .iter_mut()
        .filter(|(topic, _)| super::audits::is_plain(&topic.name))
    {
        for (name, one_in, range) in [
            ("internal.segment.bytes", 1, 4_096..=65_536),
            ("retention.bytes", 3, 16_384..=262_144),
        ] {
            if stream.one_in(one_in) && topic.configs.iter().all(|(known, _)| known != name) {
                topic
                    .configs
                    .push((name.to_owned(), stream.magnitude(range).to_string()));
            }
        }
    }
    let lasting_ms = scenario.safety_ms;
    for _ in 0..stream.within(1..=4) {
        let fault = Fault::Store(*stream.pick(&FAULTS), stream.within(500..=10_000));
        scenario = scenario.fault_at(stream.within(0..=lasting_ms), fault);
    }
    for step in ["remote-upload", "remote-deletion"] {
        if let Fault::Aimed { fault, .. } = super::cluster::aimed(Aim::Controller, stream)
            && (scenario.brokers > 1 || fault.kind() != "cut")
        {
            let fault = Fault::After(step.to_owned(), stream.magnitude(100..=60_000), fault);
            scenario = scenario.fault_at(stream.within(0..=lasting_ms), fault);
        }
    }
    scenario
}
