//! Focused scenarios in which one workload's leaders and coordinators keep changing, with second faults and late requests.

use seedlog_core::capacity::Capacity;
use seedlog_sim::{
    group::{Group, MemberFault, Protocol},
    history::Acks,
    nemesis::{add_link, with_changes_in_outages, with_handovers, with_unclean_elections},
    plan::{Aim, Audit, Fault, StoreFault, Trigger, node_id},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario, SchemasTopic},
    transaction::Processor,
};

const LASTING_MS: u64 = 50_000;
const LATE_REQUESTS: Fault = Fault::LateRequests { for_ms: LASTING_MS };
const LEADER: Aim = Aim::Leader { partition_ref: 0 };

fn cluster(scenario: Scenario, partitions: i32, stream: &mut Stream) -> Scenario {
    without_clients(scenario, partitions, stream).idempotent_producers(producer(Acks::All))
}

/// Leaderships soon return to their preferred replica, so one process leads in several epochs.
fn without_clients(mut scenario: Scenario, partitions: i32, stream: &mut Stream) -> Scenario {
    if stream.one_in(2) {
        scenario = scenario.fault_at(
            0,
            Fault::SmallLimits {
                to: *stream.pick(&[2, 5]),
            },
        );
    }
    let policy = *stream.pick(&[
        FlushPolicy::Durable,
        FlushPolicy::Durable,
        FlushPolicy::Replicated,
    ]);
    scenario
        .property("leader.imbalance.check.interval.seconds", "2")
        .property("replica.lag.time.max.ms", "1500")
        .property("controller.quorum.fetch.timeout.ms", "1000")
        .property("controller.quorum.election.timeout.ms", "500")
        .property("controller.socket.timeout.ms", "3000")
        .property("replica.high.watermark.checkpoint.interval.ms", "700")
        .property("log.flush.offset.checkpoint.interval.ms", "900")
        .property("offsets.load.buffer.size", "512")
        .topic("t0", partitions, policy)
        .replication(3, 2)
        .config("internal.segment.bytes", "2048")
        .lasting_ms(LASTING_MS)
        .strict()
}

fn producer(acks: Acks) -> Producers {
    Producers {
        records: (1, 3),
        pause_ms: (20, 200),
        ..Producers::new(1, acks)
    }
}

fn scatter(
    scenario: Scenario,
    count: usize,
    stream: &mut Stream,
    draw: impl Fn(&mut Stream) -> Fault,
) -> Scenario {
    (0..count).fold(scenario, |it, _| {
        it.fault_at(stream.below(LASTING_MS), draw(stream))
    })
}

const fn audit(audit: Audit) -> Fault {
    Fault::Audit {
        audit,
        partition_ref: 0,
    }
}

pub(super) fn replicas(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario, 2, stream)
        .producers(producer(Acks::Leader))
        .readers(1);
    let scenario = scatter(scenario, 3, stream, |_| audit(Audit::DeleteRecords));
    with_handovers(
        scenario,
        &[
            LEADER,
            LEADER,
            Aim::Follower {
                partition_ref: 0,
                nth: 0,
            },
        ],
        stream,
    )
}

pub(super) fn controllers(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario.brokers(*stream.pick(&[3, 3, 5])), 1, stream)
        .property("metadata.log.max.record.bytes.between.snapshots", "2000")
        .operators(1);
    let scenario = if stream.one_in(2) {
        scenario
            .property("seedlog.initial.metadata.version", "4")
            .property("seedlog.features.auto.upgrade.enable", "true")
    } else {
        scenario
    };
    let scenario = scatter(scenario, 10, stream, |_| audit(Audit::Topics));
    let scenario = with_handovers(scenario, &[Aim::Controller], stream);
    with_handovers(scenario, &[Aim::Controller], stream)
}

pub(super) fn transactions(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario, 1, stream)
        .processors(1 + stream.index(2), Processor::V1)
        .processors(1 + stream.index(2), Processor::V2)
        .processors(2, Processor::Shipped);
    let roles = [
        scenario.transaction_coordinator(),
        Aim::Leader {
            partition_ref: stream.index(8),
        },
    ];
    with_handovers(scenario, &roles, stream)
}

pub(super) fn groups(scenario: Scenario, stream: &mut Stream) -> Scenario {
    use Protocol::{Consumer, Cooperative, Eager};
    let classic = *stream.pick(&[Eager, Cooperative]);
    let groups = [
        ("classic", classic, classic),
        ("consumer", Consumer, Consumer),
        ("mixed", classic, Consumer),
    ];
    let mut scenario = cluster(scenario, 4, stream);
    for (name, first, second) in groups {
        scenario = scenario.group(
            Group::new(name)
                .static_members(1, first)
                .members(1, first)
                .members(1, second),
        );
    }
    let scenario = scatter(scenario, 50, stream, |stream| {
        let for_ms = stream.magnitude(100..=6_000);
        let faults = [
            MemberFault::Leave { for_ms },
            MemberFault::Crash { for_ms },
            MemberFault::Stall { for_ms },
            MemberFault::Zombie { for_ms },
        ];
        Fault::Member {
            member: stream.index(9),
            fault: *stream.pick(&faults),
        }
    });
    let roles = groups.map(|(name, ..)| scenario.coordinator(name));
    with_handovers(scenario, &roles, stream)
}

pub(super) fn share_groups(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario, 2, stream).share_group(3, 25);
    let roles = [
        scenario.share_coordinator(),
        LEADER,
        Aim::Leader { partition_ref: 1 },
    ];
    with_handovers(scenario, &roles, stream)
}

pub(super) fn dead_letters(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario, 2, stream)
        .share_group(3, *stream.pick(&[2, 3, 25]))
        .dead_letters();
    let letters = scenario.dead_letter_leader();
    let roles = [letters, letters, scenario.share_coordinator(), LEADER];
    let mut scenario = with_handovers(scenario, &roles, stream);

    // No swarm seed has dead letters, so only this profile can fill their capacities.
    for capacity in [Capacity::DeadLetterJobs, Capacity::DeadLetterBytes] {
        if stream.one_in(2) {
            let name = capacity.name().to_owned();
            scenario = scenario.fault_at(0, Fault::SmallCapacity { name, level: 1 });
        }
    }
    scenario
}

pub(super) fn tiering(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario.tiered(), 2, stream)
        .config("retention.bytes", stream.pick::<&str>(&["-1", "16384"]))
        .property("seedlog.remote.upload.max.wait.ms", "1000")
        .readers(1)
        .processors(1, Processor::V2);
    let faults = [
        StoreFault::Down,
        StoreFault::Throttled,
        StoreFault::Slow,
        StoreFault::Late,
    ];
    let scenario = scatter(scenario, 4, stream, |it| {
        Fault::Store(*it.pick(&faults), it.magnitude(200..=5_000))
    });
    let scenario = scatter(scenario, 4, stream, |it| {
        audit(*it.pick(&[Audit::DeleteRecords, Audit::Lookups]))
    });
    with_handovers(scenario, &[LEADER, LEADER, Aim::Controller], stream)
}

pub(super) fn schemas(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let topic = *stream.pick(&[SchemasTopic::Compacted, SchemasTopic::Uncompacted]);
    with_handovers(
        cluster(scenario, 1, stream).schema_registry(5, topic),
        &[Aim::SchemaRegistry],
        stream,
    )
}

pub(super) fn link(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    if stream.one_in(3) {
        scenario = scenario
            .tiered()
            .property("seedlog.remote.upload.max.wait.ms", "1000");
    }
    let scenario = add_link(without_clients(scenario, 1, stream), stream);
    with_handovers(
        with_changes_in_outages(scenario, stream),
        &[Aim::Mirror, Aim::Mirror, Aim::Controller],
        stream,
    )
}

/// What is kept outside a log must not outlive the records that it describes: remote segments and share state.
pub(super) fn unclean_records(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = without_clients(scenario.tiered(), 1, stream)
        .producers(producer(Acks::All))
        .config("unclean.leader.election.enable", "true")
        .property("seedlog.remote.upload.max.wait.ms", "1000")
        .producers(producer(Acks::Leader))
        .readers(1)
        .share_group(2, 25)
        .fault(
            Trigger::End,
            Fault::ForceQuorum {
                node: node_id(stream.index(3)),
            },
        );
    with_unclean_elections(scenario.fault_at(0, LATE_REQUESTS), "t0", stream)
}

pub(super) fn unclean_schemas(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let scenario = cluster(scenario, 1, stream).schema_registry(8, SchemasTopic::Uncompacted);
    with_unclean_elections(scenario.fault_at(0, LATE_REQUESTS), "_schemas", stream)
}
