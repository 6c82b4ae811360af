//! Focused scenarios for reassignment and balancing.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::Survival,
    history::Acks,
    plan::{Aim, Audit, Fault, Glob, Moment, OpKind, Order, Trigger, node_id},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

fn loaded(scenario: Scenario, partitions: i32, stream: &mut Stream) -> Scenario {
    let producers = Producers {
        pause_ms: (50, 200),
        ..Producers::new(1, Acks::All)
    };
    let flush_policy = *stream.pick(&[
        FlushPolicy::Durable,
        FlushPolicy::Durable,
        FlushPolicy::Replicated,
    ]);
    scenario
        .topic("t0", partitions, flush_policy)
        .replication(3, 2)
        .idempotent_producers(producers)
        .producers(Producers {
            records: (1, 2),
            pause_ms: (50, 200),
            ..Producers::new(1, Acks::Leader)
        })
        .lasting_ms(24_000)
}

fn restart(node: usize, stream: &mut Stream) -> Fault {
    let down_ms = stream.magnitude(10..=3_000);
    match stream.below(3) {
        0 => Fault::Crash {
            node: node_id(node),
            down_ms,
        },
        1 => Fault::CleanStop {
            node: node_id(node),
            down_ms,
        },
        _ => Fault::PowerLoss {
            node: node_id(node),
            down_ms,
            survival: Survival::Scattered,
        },
    }
}

/// One throttled partition moves away and back, while brokers restart, also in the middle of deleting it.
pub(super) fn reassignments(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let side = *stream.pick(&["leader", "follower"]);
    let mut scenario = loaded(scenario.brokers(4), 1, stream)
        .config(&format!("{side}.replication.throttled.replicas"), "*")
        .property(&format!("{side}.replication.throttled.rate"), "60000")
        .property("replica.fetch.max.bytes", "8000");
    for round in 1..=14 {
        scenario = scenario.fault_at(
            round * 1_500,
            Fault::Audit {
                audit: Audit::Reassignment,
                partition_ref: 0,
            },
        );
    }
    for node in 0..4 {
        let (kind, file) = *stream.pick(&[(OpKind::Rename, "t0-0"), (OpKind::Open, "t0-0/*.log")]);
        let when = Trigger::Storage {
            node: node_id(node),
            kind,
            file: Glob::new(file),
            nth: stream.within(1..=3),
            moment: Moment::After,
        };
        scenario = scenario
            .fault(when, restart(node, stream))
            .fault_at(stream.within(8_000..=23_000), restart(node, stream));
    }
    scenario
}

/// Two brokers join while controllers fail. One is decommissioned, stops for long enough to be unregistered, and joins again.
pub(super) fn balancing(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = loaded(scenario, 7, stream)
        .property("seedlog.balance.throttled.rate", "50000")
        .property("seedlog.balance.max.moves.per.broker", "2")
        .fault_at(
            9_000,
            Fault::Audit {
                audit: Audit::Decommission,
                partition_ref: 4,
            },
        )
        .fault_at(
            stream.within(8_000..=13_000),
            Fault::Crash {
                node: NodeId(5),
                down_ms: 14_000,
            },
        );
    for node in [3, 4] {
        let at = stream.within(2_000..=5_000);
        let fault = Box::new(restart(0, stream));
        scenario = scenario
            .late_broker()
            .fault_at(
                at,
                Fault::Join {
                    node: node_id(node),
                },
            )
            .fault_at(
                at + stream.magnitude(50..=8_000),
                Fault::Aimed {
                    at: Aim::Controller,
                    fault,
                },
            );
    }
    scenario
}

/// Skewed partitions lie on disks of which one is too small for its share, while brokers and controllers fail.
pub(super) fn unequal_disks(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (brokers, factor) = *stream.pick(&[(3, 2), (4, 2), (4, 3), (5, 3)]);
    let fair = 100 * u64::from(factor) / brokers as u64;
    let mut volumes = Vec::from_iter((0..brokers).map(|_| fair * stream.within(130..=300) / 100));
    volumes[stream.index(brokers)] = fair * stream.within(70..=120) / 100;

    let producers = Producers {
        pause_ms: (20, 100),
        ..Producers::new(3, Acks::All)
    };
    let mut scenario = scenario
        .brokers(brokers)
        .skewed_on_volumes(&volumes)
        .topic("t0", 12, FlushPolicy::Durable)
        .replication(factor, factor - 1)
        .producers(producers)
        .readers(1)
        .property("seedlog.balance.throttled.rate", "200000")
        .property(
            "log.segment.delete.delay.ms",
            stream.pick(&["1000", "10000"]),
        )
        .lasting_ms(45_000);
    if brokers == 5 {
        scenario = scenario.racks(&["a", "b", "c"]);
    }

    let (audit, partition_ref) = (Audit::Rebalance, 0);
    scenario = scenario.fault_at(
        stream.within(15_000..=40_000),
        Fault::Audit {
            audit,
            partition_ref,
        },
    );
    for _ in 0..4 {
        let fault = restart(stream.index(brokers), stream);
        let fault = match stream.one_in(3) {
            true => Fault::Aimed {
                at: Aim::Controller,
                fault: Box::new(fault),
            },
            false => fault,
        };
        scenario = scenario.fault_at(stream.within(8_000..=44_000), fault);
    }
    scenario
}

/// A busy `acks=1` producer meets every planned leader change. Nothing fails, so no acknowledged record may be lost.
pub(super) fn planned_changes(scenario: Scenario, stream: &mut Stream) -> Scenario {
    const ROUND_MS: u64 = 4_000;
    let producers = Producers {
        records: (1, 3),
        pause_ms: (1, 8),
        ..Producers::new(1, Acks::Leader)
    };
    let flush_policy = *stream.pick(&[FlushPolicy::Durable, FlushPolicy::Replicated]);
    let (factor, min_isr) = *stream.pick(&[(3, 2), (3, 2), (3, 1), (2, 1), (2, 2)]);
    let interval = *stream.pick(&["2", "300"]);
    let mut scenario = scenario
        .topic("t0", 4, flush_policy)
        .replication(factor, min_isr)
        .producers(producers)
        .property("leader.imbalance.check.interval.seconds", interval)
        .late_broker()
        .fault_at(stream.within(500..=3_000), Fault::Join { node: NodeId(4) })
        .lasting_ms(6 * ROUND_MS);

    for round in 1..=5 {
        let (node, down_ms) = (node_id(stream.index(4)), stream.magnitude(10..=500));
        let at = round * ROUND_MS + stream.within(0..=1_000);
        scenario = scenario.fault_at(at, Fault::CleanStop { node, down_ms });
        for _ in 0..3 {
            let partition_ref = stream.index(4);
            let audit = |audit, partition_ref| Fault::Audit {
                audit,
                partition_ref,
            };
            let change = match stream.below(8) {
                0 => audit(Audit::Rebalance, 0),
                1 => audit(Audit::Decommission, 0),
                2..=4 => audit(Audit::Reassignment, partition_ref),
                _ => Fault::Ordered {
                    order: Order::ElectPreferred { partition_ref },
                },
            };
            scenario = scenario.fault_at(round * ROUND_MS + stream.below(ROUND_MS), change);
        }
    }
    scenario
}

/// A rolling restart under `acks=1` producers that never rest. An old leader may hear of its successor only microseconds late.
pub(super) fn planned_stops(scenario: Scenario, stream: &mut Stream) -> Scenario {
    const ROUND_MS: u64 = 1_200;
    let producers = Producers {
        records: (1, 1),
        pause_ms: (0, 1),
        ..Producers::new(2, Acks::Leader)
    };
    let mut scenario = scenario
        .topic("t0", 3, FlushPolicy::Replicated)
        .replication(3, 2)
        .producers(producers)
        .lasting_ms(4 * ROUND_MS);

    let first = stream.index(3);
    for round in 1..=3 {
        let (node, down_ms) = ((first + round) % 3, 10);
        let at = round as u64 * ROUND_MS + stream.below(100);
        scenario = scenario.fault_at(
            at,
            Fault::CleanStop {
                node: node_id(node),
                down_ms,
            },
        );
    }
    scenario
}
