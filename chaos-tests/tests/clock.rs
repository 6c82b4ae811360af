//! Scenarios with clocks that jump, drift, flip and freeze.

use seedlog_chaos_tests::seeds::{check, effective};
use seedlog_core::ids::NodeId;
use seedlog_sim::{
    history::Acks,
    plan::{Audit, ClockFault, Cutover, Fault, OperatorFault, node_id},
    scenario::{FlushPolicy, Producers, Scenario},
};

fn scenario(name: &str) -> Scenario {
    Scenario::new("clock", name)
        .topic("orders", 2, FlushPolicy::Durable)
        .config("message.timestamp.after.max.ms", "9223372036854775807")
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(10_000)
}

fn clock(fault: ClockFault) -> Fault {
    Fault::Clock {
        node: NodeId(1),
        fault,
    }
}

/// The wall clock jumps by a day in both directions under load, without affecting offsets, responses or records.
#[test]
fn jumping_wall_clock_harms_nothing() {
    let day = 86_400_000;
    let scenario = scenario("jumping_wall_clock_harms_nothing")
        .fault_at(2_000, clock(ClockFault::Jump { by_ms: day }))
        .fault_at(4_000, clock(ClockFault::Jump { by_ms: -2 * day }))
        .fault_at(
            6_000,
            clock(ClockFault::Strobe {
                by_ms: 5_000,
                period_ms: 10,
                for_ms: 2_000,
            }),
        );
    let reports = check(6, &scenario);
    assert_eq!(effective(&reports, "clock-jump"), 2 * reports.len() as u64);
}

#[test]
fn drifting_or_frozen_clock_only_delays() {
    let scenario = scenario("drifting_or_frozen_clock_only_delays")
        .fault_at(1_000, clock(ClockFault::Drift { ppm: 80_000 }))
        .fault_at(4_000, clock(ClockFault::Stall { for_ms: 2_000 }))
        .fault_at(7_000, clock(ClockFault::Drift { ppm: -80_000 }));
    let reports = check(6, &scenario);
    assert_eq!(effective(&reports, "clock-stall"), reports.len() as u64);
}

/// No broker can notice a stall, so a long one would make a green link's offsets older than it says. Found by seed 0xd20006c.
#[test]
fn only_short_stalls_meet_a_cluster_link() {
    let scenario = scenario("only_short_stalls_meet_a_cluster_link")
        .cluster_link(Cutover::Failover, 9_000)
        .fault_at(3_000, clock(ClockFault::Stall { for_ms: 250 }))
        .fault_at(4_000, clock(ClockFault::Stall { for_ms: 4_500 }));
    let reports = check(1, &scenario);
    assert_eq!(effective(&reports, "clock-stall"), reports.len() as u64);
}

/// The crashes interrupt the operator, which leaves two voters and a third broker. Found by seed 0x8e008a of the cluster swarm.
#[test]
fn producers_expire_while_one_of_two_voters_has_a_wrong_clock() {
    let audit = |audit| Fault::Audit {
        audit,
        partition_ref: 0,
    };
    let (node, off_ms) = (0, 54 * 86_400_000);
    let mut scenario = scenario("producers_expire_while_one_of_two_voters_has_a_wrong_clock")
        .brokers(3)
        .strict()
        .lasting_ms(50_000)
        .property("producer.id.expiration.ms", "1000")
        .property("producer.id.expiration.check.interval.ms", "1000")
        .fault_at(100, audit(Audit::ProducerExpiry))
        .fault_at(3_000, audit(Audit::Voters))
        .fault_at(
            48_000,
            Fault::Operator(OperatorFault::SetClock {
                node: node_id(node),
                off_ms,
            }),
        );
    for node in 0..3 {
        scenario = scenario.fault_at(
            3_012,
            Fault::Crash {
                node: node_id(node),
                down_ms: 40_000,
            },
        );
    }
    for report in check(6, &scenario) {
        assert_eq!(report.activity["audit-producer-expiry"], 2, "{report}");
        // Each failed attempt of the final audit takes 20 s.
        assert!(report.simulated.as_secs() < 100, "{report}");
    }
}
