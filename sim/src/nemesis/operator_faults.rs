//! Mistakes of the operator in the strict seeds of a swarm.

use crate::{
    group::OFFSETS_RETENTION,
    plan::{Endpoint, Fault, LostObjects, OperatorFault, Plan, node_id},
    random::{Stream, Streams},
    scenario::Scenario,
};

const DAY_MS: u64 = 86_400_000;

/// Whether [`with_operator_faults`] changed the scenario of this plan.
#[must_use]
pub fn has_operator_faults(plan: &Plan) -> bool {
    plan.faults
        .iter()
        .any(|it| matches!(it.what, Fault::Operator(_)))
}

/// Adds other defaults and a wrong clock to some strict scenarios, and a mistake with the store to most that are tiered. Call it
/// last.
///
/// Each draws from a stream of its own. A scenario that changes always gains a [`Fault::Operator`].
#[must_use]
pub fn with_operator_faults(mut scenario: Scenario, seed: u64) -> Scenario {
    if !scenario.is_strict() {
        return scenario;
    }
    let streams = Streams::new(seed);
    let stream = &mut streams.stream("other-defaults");
    if scenario.nodes() > 1 && scenario.has_latest_formats() && stream.one_in(4) {
        scenario = with_other_defaults(scenario, stream);
    }
    let stream = &mut streams.stream("wrong-clock");
    if stream.one_in(4) {
        scenario = with_wrong_clock(scenario, stream);
    }
    if !scenario.is_tiered() {
        return scenario;
    }
    // One of them at most: a store without the original's objects cannot fence a copy.
    match streams.stream("store-mistakes").below(4) {
        0 => with_wrong_store(scenario, &mut streams.stream("wrong-store")),
        1 => with_lost_objects(scenario, &mut streams.stream("lost-objects")),
        2 => with_copy(scenario, &mut streams.stream("cluster-copy")),
        _ => scenario,
    }
}

fn with_default(scenario: Scenario, name: &str, value: &str) -> Scenario {
    if scenario.properties.contains_key(name) {
        scenario
    } else {
        scenario.property(name, value)
    }
}

/// By default, these timers would not fire within the run.
fn with_frequent_expiry(scenario: Scenario) -> Scenario {
    [
        "log.retention.check.interval.ms",
        "offsets.retention.check.interval.ms",
        "producer.id.expiration.check.interval.ms",
        "transaction.remove.expired.transaction.cleanup.interval.ms",
    ]
    .iter()
    .fold(scenario, |scenario, name| {
        with_default(scenario, name, "1000")
    })
}

fn with_other_defaults(scenario: Scenario, stream: &mut Stream) -> Scenario {
    // The first node of a growing cluster would be alone with its defaults, which makes them the operator's.
    let first = usize::from(scenario.brokers == 1);
    let node = node_id(first + stream.index(scenario.nodes() - first));
    let limit = if stream.one_in(2) {
        ("log.retention.ms", stream.magnitude(2_000..=10_000))
    } else {
        ("log.retention.bytes", stream.magnitude(1..=16_384))
    };
    let properties = [
        limit,
        (OFFSETS_RETENTION, 1),
        ("producer.id.expiration.ms", 1_000),
        ("transactional.id.expiration.ms", 2_000),
    ];
    let properties = properties
        .map(|(name, value)| (name.to_owned(), value.to_string()))
        .into();
    let at = stream.within(0..=scenario.safety_ms / 2);
    with_frequent_expiry(scenario).fault_at(
        at,
        Fault::Operator(OperatorFault::Misconfigure { node, properties }),
    )
}

/// The error exceeds the default retention of a week, and stays below the year by which audits backdate their records.
pub(super) fn far_off_ms(stream: &mut Stream) -> i64 {
    let far_ms = stream.within(8 * DAY_MS..=300 * DAY_MS).cast_signed();
    if stream.one_in(3) { -far_ms } else { far_ms }
}

fn with_wrong_clock(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (node, at) = (
        stream.index(scenario.nodes()),
        stream.within(0..=scenario.safety_ms),
    );
    let off_ms = far_off_ms(stream);
    scenario = scenario.fault_at(
        at,
        Fault::Operator(OperatorFault::SetClock {
            node: node_id(node),
            off_ms,
        }),
    );
    if stream.one_in(2) {
        let correction = OperatorFault::SetClock {
            node: node_id(node),
            off_ms: 0,
        };
        scenario = scenario.fault_at(
            at + stream.within(1_000..=10_000),
            Fault::Operator(correction),
        );
    }
    with_default(with_frequent_expiry(scenario), OFFSETS_RETENTION, "10080")
}

fn with_wrong_store(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (at, for_ms) = (
        stream.within(0..=scenario.safety_ms / 2),
        stream.within(3_000..=40_000),
    );
    let node = node_id(stream.index(scenario.brokers));
    let store = match stream.below(3) {
        0 => Endpoint::WebServer,
        // The store of a sole broker is the cluster's by definition.
        1 if scenario.brokers > 1 => Endpoint::Other,
        _ => return scenario.fault_at(at, Fault::Operator(OperatorFault::MisrouteStore(for_ms))),
    };
    let switch_to = |store| Fault::Operator(OperatorFault::UseStore { node, store });
    scenario
        .fault_at(at, switch_to(store))
        .fault_at(at + for_ms, switch_to(Endpoint::Right))
}

/// Follows uploads, since the budget allows a loss only until a broker reads the segment.
fn with_lost_objects(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let objects = *stream.pick(&[
        LostObjects::Chunks,
        LostObjects::Index,
        LostObjects::Everything,
        LostObjects::Bit,
    ]);
    let loss = Fault::Operator(OperatorFault::LoseObjects(objects));
    // Only an audit of the store finds a loss that no deletion follows.
    let last = scenario.safety_ms - 1;
    scenario = scenario.fault_at(last, loss.clone());
    for _ in 0..16 {
        let at = stream.within(0..=scenario.safety_ms);
        let after_us = stream.magnitude(50_000..=500_000);
        scenario = scenario.fault_at(
            at,
            Fault::After("remote-upload".to_owned(), after_us, loss.clone().into()),
        );
    }
    scenario
}

fn with_copy(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let taken = stream.within(0..=scenario.safety_ms / 2);
    let at = taken + stream.within(5_000..=scenario.safety_ms / 2);
    let forced = stream.one_in(2).then(|| stream.index(scenario.voters()));
    // A restarted broker may wait for the session of its predecessor before it serves.
    let for_ms = 20_000;
    scenario
        .fault_at(taken, Fault::Operator(OperatorFault::BackUp))
        .fault_at(
            at,
            Fault::Operator(OperatorFault::StartCopy {
                forced: forced.map(node_id),
                for_ms,
            }),
        )
}
