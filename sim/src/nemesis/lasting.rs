//! Faults that never heal, dedicated controllers and a user whom ACLs restrict, in the strict seeds of a swarm.

use super::{cluster::aimed, operator_faults::far_off_ms};
use crate::{
    plan::{Aim, Audit, Fault, LastingFault, Trigger, node_id},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// With one of these, Kafka too might serve nobody, or expire nothing.
const BEYOND_KAFKA: &[&str] = &[
    "never-returns",
    "disk-hung",
    "wrong-clock",
    "clock-jump",
    "clock-strobe",
];
/// A cluster recovers from these by writing to the store.
const NEED_PUTS: &[&str] = &["wrong-store", "lost-objects", "cluster-copy"];

/// Adds each of the three to some strict scenarios. Call it after the faults are drawn.
///
/// It draws from streams of its own and changes only the plan, so the other seeds run unchanged.
#[must_use]
pub fn with_lasting_faults(mut scenario: Scenario, seed: u64) -> Scenario {
    if !scenario.is_strict() {
        return scenario;
    }
    let streams = Streams::new(seed);
    let stream = &mut streams.stream("lasting-fault");
    let kind = draw_kind(&scenario, stream);
    if scenario.brokers > 1 {
        let stream = &mut streams.stream("dedicated-controllers");
        // A tiered run ends with recoveries that need combined nodes.
        let permille = match kind {
            Some(Kind::NoQuorum | Kind::WrongClocks) => 700,
            None if scenario.is_tiered() => 0,
            _ => 125,
        };
        if stream.permille(permille) {
            scenario = with_dedicated_controllers(scenario, stream);
        }
        let stream = &mut streams.stream("tenant");
        if stream.one_in(6) || kind == Some(Kind::NoQuorum) {
            for _ in 0..6 {
                let (audit, at) = (Audit::Tenant, stream.below(scenario.safety_ms));
                scenario = scenario.fault_at(
                    at,
                    Fault::Audit {
                        audit,
                        partition_ref: 0,
                    },
                );
            }
        }
    }
    match kind {
        Some(kind) => add(scenario, kind, stream),
        None => scenario,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Pauses,
    Throttles,
    WrongClocks,
    NoQuorum,
    FlakyStore,
    FullStore,
}

fn draw_kind(scenario: &Scenario, stream: &mut Stream) -> Option<Kind> {
    let (is_cluster, is_tiered) = (scenario.brokers > 1, scenario.is_tiered());
    match stream.below(16) {
        0 => Some(Kind::Pauses),
        1 => Some(Kind::Throttles),
        2 if is_cluster => Some(Kind::WrongClocks),
        // The controller commits each upload and each deletion of a tiered topic.
        3 if is_cluster && !is_tiered => Some(Kind::NoQuorum),
        4..=6 if is_tiered => Some(Kind::FlakyStore),
        7..=9 if is_tiered => Some(Kind::FullStore),
        _ => None,
    }
}

fn add(mut scenario: Scenario, kind: Kind, stream: &mut Stream) -> Scenario {
    scenario.plan.faults.retain(|fault| {
        let is_excluded = matches!(fault.when, Trigger::Heal | Trigger::End)
            || is_any(&fault.what, BEYOND_KAFKA)
            || kind == Kind::FullStore && is_any(&fault.what, NEED_PUTS)
            || kind == Kind::FlakyStore && matches!(fault.what, Fault::SmallLimits { .. });
        !is_excluded
    });
    // Nodes restart before and after it, and a store has objects by then.
    let midway = Trigger::At(stream.within(scenario.safety_ms / 4..=scenario.safety_ms * 2 / 3));
    let (when, fault) = match kind {
        Kind::Pauses => {
            let (for_ms, every_ms) = (stream.within(350..=500), stream.within(4_000..=9_000));
            (midway, LastingFault::Pauses { for_ms, every_ms })
        }
        Kind::FlakyStore => {
            // A short segment then has as many chunks as a long one in production.
            scenario = scenario.fault_at(0, Fault::SmallLimits { to: 1 });
            let percent = *stream.pick(&[3, 5]);
            (midway, LastingFault::FlakyStore { percent })
        }
        Kind::FullStore => (midway, LastingFault::FullStore),
        Kind::WrongClocks => {
            // With a voter fewer, the others might not be a majority.
            scenario = without_audits(scenario, &[Audit::Voters]);
            (midway, wrong_clocks(&scenario, stream))
        }
        Kind::Throttles => (Trigger::End, LastingFault::Throttles),
        Kind::NoQuorum => (Trigger::End, LastingFault::NoQuorum),
    };
    scenario.fault(when, Fault::Lasting(fault))
}

/// Picks the largest minority of all nodes, from the voters. Nothing would expire on a broker whose clock is behind.
fn wrong_clocks(scenario: &Scenario, stream: &mut Stream) -> LastingFault {
    let voters = scenario.voter_nodes();
    let count = (scenario.nodes().max(voters.end) - 1) / 2;
    let first = stream.index(voters.len());
    let off_ms = far_off_ms(stream);
    let may_be_behind = scenario.has_dedicated_controllers();
    LastingFault::WrongClocks {
        nodes: voters
            .cycle()
            .skip(first)
            .take(count.min(2))
            .map(node_id)
            .collect(),
        off_ms: if may_be_behind { off_ms } else { off_ms.abs() },
    }
}

/// The plan's other faults hit the brokers, or the node that has a role. These hit a controller, whatever its role.
fn with_dedicated_controllers(scenario: Scenario, stream: &mut Stream) -> Scenario {
    // These audits take the first nodes for the voters.
    let mut scenario = without_audits(scenario, &[Audit::Voters, Audit::Decommission])
        .fault_at(0, Fault::DedicatedControllers);
    let controllers = scenario.voter_nodes();
    for _ in 0..stream.within(2..=6) {
        let Fault::Aimed { fault, .. } = aimed(Aim::Controller, stream) else {
            unreachable!("the fault is aimed");
        };
        let node = controllers.start + stream.index(controllers.len());
        let at = stream.below(scenario.safety_ms);
        scenario = scenario.fault_at(at, fault.moved_to((node, controllers.end)));
    }
    scenario
}

pub(super) fn without_audits(mut scenario: Scenario, audits: &[Audit]) -> Scenario {
    scenario.plan.faults.retain(
        |fault| !matches!(&fault.what, Fault::Audit { audit, .. } if audits.contains(audit)),
    );
    scenario
}

/// Whether a fault, or the one that it waits to inject, is of one of these kinds.
fn is_any(fault: &Fault, kinds: &[&str]) -> bool {
    match fault {
        Fault::After(_, _, fault) => is_any(fault, kinds),
        _ => kinds.contains(&fault.kind()),
    }
}
