//! Idempotent producers, consumer groups and their faults in a swarm.

use super::cluster::aimed;
use crate::{
    disk::Corruption,
    group::{Group, MemberFault, OFFSETS_RETENTION, Protocol, SWARM_GROUP},
    history::Acks,
    model::clocks::TOLERANCE,
    plan::{Aim, ClockFault, Fault, Glob, node_id},
    random::{Stream, Streams},
    scenario::{FlushPolicy, Producers, Scenario},
};
use seedlog_core::ids::NodeId;

/// Adds idempotent producers and consumer groups to two in three swarm scenarios that recreate no topic.
///
/// Everything is drawn from a stream of its own, so the other seeds run unchanged. A scenario that gains applications always gains
/// a [`Fault::Member`].
#[must_use]
pub fn with_applications(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("applications");
    if stream.one_in(3) || scenario.plan.recreates() {
        return scenario;
    }
    // Segments are sized for the batches of the producers so far.
    let sizes = scenario
        .producers
        .first()
        .cloned()
        .unwrap_or(Producers::new(1, Acks::All));
    scenario = scenario
        .idempotent_producers(Producers {
            count: 1,
            acks: Acks::All,
            pause_ms: (1, 500),
            in_flight: 5,
            retries: true,
            ..sizes
        })
        .shipped_producers(stream.index(2))
        .group(group(stream));
    if stream.one_in(3) {
        scenario = scenario.group(Group::new("manual").members(1, Protocol::Manual));
    }
    if stream.one_in(4) {
        scenario = scenario.offsets_flush_policy(FlushPolicy::Replicated);
    }
    let (lasting_ms, coordinator) = (scenario.safety_ms, scenario.coordinator(SWARM_GROUP));
    for _ in 0..stream.within(6..=16) {
        scenario = scenario.fault_at(stream.within(1..=lasting_ms), member_fault(stream));
    }
    // No later failover clears up what this one leaves behind.
    let fault = MemberFault::CrashWhileJoining;
    scenario = scenario.fault_at(
        lasting_ms.saturating_sub(1),
        Fault::Member { member: 0, fault },
    );
    if scenario.brokers > 1 {
        for _ in 0..stream.within(0..=3) {
            scenario = scenario.fault_at(stream.within(1..=lasting_ms), aimed(coordinator, stream));
        }
    }
    if stream.one_in(3) {
        scenario = with_expiry(scenario, coordinator, stream);
    }
    if stream.one_in(4) {
        for _ in 0..3 {
            let fault = corrupt_snapshot(scenario.brokers, stream);
            scenario = scenario.fault_at(stream.within(1..=lasting_ms), fault);
        }
    }
    if stream.one_in(4) {
        // Consumers and followers queue for one disk read at a time.
        scenario = scenario.property("seedlog.memory.budget.bytes", "1048576");
    }
    // Small reads make loading slow enough for requests to arrive during it.
    scenario.property(
        "offsets.load.buffer.size",
        &stream.magnitude(64..=16_384).to_string(),
    )
}

fn group(stream: &mut Stream) -> Group {
    use Protocol::{Consumer, Cooperative, Eager, Shipped};
    let protocols: &[Protocol] = stream.pick::<&[Protocol]>(&[
        &[Eager],
        &[Eager, Shipped],
        &[Shipped],
        &[Cooperative],
        &[Consumer],
        &[Consumer],
        &[Eager, Consumer, Shipped],
        &[Cooperative, Consumer],
    ]);
    let has_static = stream.one_in(2);
    let members = protocols.iter().cycle().take(2 + stream.index(3));
    members.fold(Group::new(SWARM_GROUP), |group, protocol| {
        if has_static && *protocol != Shipped && stream.one_in(2) {
            group.static_members(1, *protocol)
        } else {
            group.members(1, *protocol)
        }
    })
}

fn member_fault(stream: &mut Stream) -> Fault {
    // As often within the session timeout as beyond it.
    let for_ms = if stream.one_in(2) {
        stream.magnitude(10..=3_000)
    } else {
        stream.within(3_000..=9_000)
    };
    let fault = *stream.pick(&[
        MemberFault::Leave { for_ms },
        MemberFault::Leave { for_ms },
        MemberFault::Crash { for_ms },
        MemberFault::CrashWhileJoining,
        MemberFault::Stall { for_ms },
        MemberFault::Zombie { for_ms },
        MemberFault::Zombie { for_ms },
    ]);
    Fault::Member {
        member: stream.index(60),
        fault,
    }
}

/// The coordinator's clock jumps past the retention of offsets while there is nothing new to commit.
fn with_expiry(mut scenario: Scenario, coordinator: Aim, stream: &mut Stream) -> Scenario {
    for _ in 0..3 {
        let at = stream.within(1..=scenario.safety_ms);
        let jump = Fault::Clock {
            node: NodeId(1),
            fault: ClockFault::Jump { by_ms: 90_000 },
        };
        scenario = scenario
            .fault_at(at, Fault::Lull { for_ms: 4_000 })
            .fault_at(
                at + 2_000,
                Fault::Aimed {
                    at: coordinator,
                    fault: Box::new(jump),
                },
            );
    }
    scenario
        // Brokers would not act on a jump that they detect.
        .property(TOLERANCE, "300000")
        .property(OFFSETS_RETENTION, "1")
        .property("offsets.retention.check.interval.ms", "300")
}

/// Producer state must be rebuilt from the log.
fn corrupt_snapshot(nodes: usize, stream: &mut Stream) -> Fault {
    Fault::CorruptOffline {
        node: node_id(stream.index(nodes)),
        corruption: *stream.pick(&[
            Corruption::FlipBit,
            Corruption::Truncate,
            Corruption::Zero,
            Corruption::Remove,
        ]),
        file: Glob::new("*.snapshot"),
        down_ms: stream.magnitude(1..=500),
        clean: stream.one_in(2),
    }
}
