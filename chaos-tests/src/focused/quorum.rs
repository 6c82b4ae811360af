//! Voter changes, replaced disks and metadata snapshots.

use seedlog_sim::{
    disk::Survival,
    history::Acks,
    network::{Ends, NetworkPath},
    plan::{Aim, Audit, Fault, Glob, Moment, OpKind, Order, Trigger, node_id},
    random::Stream,
    scenario::{CONTROL_PLANE, FlushPolicy, Producers, Scenario},
};

const LASTING_MS: u64 = 20_000;
const OPERATOR: Fault = Fault::Audit {
    audit: Audit::Voters,
    partition_ref: 0,
};

/// Operators remove and add voters at the same time.
pub(super) fn voter_changes(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let nodes = 3 + stream.index(3);
    let mut scenario = with_faults(scenario.brokers(nodes), (nodes, 2), stream);
    for at in (500..LASTING_MS).step_by(4_000) {
        scenario = scenario
            .fault_at(at, OPERATOR)
            .fault_at(at + stream.below(3), OPERATOR);
    }
    scenario
}

/// An operator removes one of two idle voters, often the leader, and the two are partitioned before the change is committed.
pub(super) fn two_voters(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = (scenario.brokers(2))
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(2, 1)
        .producers(Producers::new(1, Acks::All))
        .short_metadata_log(stream.magnitude(200..=1_000))
        .lasting_ms(LASTING_MS);
    for at in (500..LASTING_MS).step_by(7_000) {
        let partition = Fault::NetworkPartition {
            blocked: NetworkPath {
                from: Ends::Node(node_id(0)),
                to: Ends::Nodes,
                listener: Some(CONTROL_PLANE),
            },
            for_ms: stream.within(1_000..=5_000),
        };
        let after_us = stream.magnitude(1..=2_000);
        scenario = scenario
            .fault_at(
                at,
                Fault::After("voters-changed".to_owned(), after_us, partition.into()),
            )
            .fault_at(at, OPERATOR);
    }
    scenario
}

/// One of three voters loses its disk; or two of five do; or one of five, while an operator is at work.
pub(super) fn disk_replacement(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (nodes, wipes) = *stream.pick(&[(3, 1), (3, 1), (3, 1), (5, 2), (5, 1)]);
    let mut scenario = with_faults(scenario.brokers(nodes), (nodes, wipes + 1), stream);
    let at = stream.within(2_000..=8_000);
    if (nodes, wipes) == (5, 1) {
        scenario = scenario.fault_at(at + stream.below(2_000), OPERATOR);
    } else if stream.one_in(2) {
        scenario = scenario.auto_joining_voters();
    }
    for _ in 0..wipes {
        let wipe = Fault::Wipe {
            node: node_id(stream.index(nodes)),
            down_ms: stream.magnitude(1..=3_000),
        };
        scenario = scenario.fault_at(at + stream.below(2_000), maybe_at_leader(wipe, stream));
    }
    scenario
}

/// Running brokers miss changes of their partitions and learn of them from a snapshot; some lose power while they install it.
pub(super) fn metadata_snapshots(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = with_faults(scenario.brokers(4), (4, 2), stream).short_metadata_log(150);
    let recreates = stream.one_in(2);
    for at in (500..LASTING_MS).step_by(4_000) {
        let (node, partition_ref) = (node_id(stream.index(4)), stream.index(2));
        let blocked = NetworkPath {
            from: Ends::Node(node),
            to: Ends::Nodes,
            listener: Some(CONTROL_PLANE),
        };
        let change = if recreates {
            Fault::Recreate {
                partition_ref,
                pause_ms: 50,
            }
        } else {
            Fault::Audit {
                audit: Audit::Reassignment,
                partition_ref,
            }
        };
        let order = Order::Configure {
            partition_ref,
            name: "min.insync.replicas".to_owned(),
            value: stream.within(1..=2).to_string(),
        };
        let install = Trigger::Storage {
            node,
            kind: *stream.pick(&[OpKind::Rename, OpKind::Remove, OpKind::Open]),
            file: Glob::new("__cluster_metadata-0/0*"),
            nth: stream.within(1..=40),
            moment: Moment::After,
        };
        scenario = scenario
            .fault_at(
                at,
                Fault::NetworkPartition {
                    blocked,
                    for_ms: stream.within(1_000..=3_500),
                },
            )
            .fault_at(at + 100, change)
            .fault_at(at + 600, Fault::Ordered { order })
            .fault(
                install,
                Fault::PowerLoss {
                    node,
                    down_ms: 200,
                    survival: Survival::Scattered,
                },
            );
    }
    scenario
}

/// Adds a light load, and faults of which most strike at a write to the metadata log.
fn with_faults(scenario: Scenario, (nodes, min_isr): (usize, u8), stream: &mut Stream) -> Scenario {
    let mut scenario = scenario
        .topic("t0", 2, FlushPolicy::Durable)
        .replication(3, min_isr)
        .producers(Producers::new(1, Acks::All))
        .readers(1)
        .lasting_ms(LASTING_MS);
    if !stream.one_in(3) {
        scenario = scenario.short_metadata_log(stream.magnitude(200..=1_000));
    }
    for _ in 0..stream.within(3..=7) {
        let (node, millis) = (node_id(stream.index(nodes)), stream.magnitude(100..=5_000));
        let blocked = |from, to| Fault::NetworkPartition {
            blocked: NetworkPath {
                from,
                to,
                listener: Some(CONTROL_PLANE),
            },
            for_ms: millis,
        };
        let fault = match stream.below(5) {
            0 => Fault::Crash {
                node,
                down_ms: millis,
            },
            1 => Fault::PowerLoss {
                node,
                down_ms: millis,
                survival: Survival::Nothing,
            },
            2 => Fault::Pause {
                node,
                for_ms: millis,
            },
            3 => blocked(Ends::Node(node), Ends::Nodes),
            _ => blocked(Ends::Nodes, Ends::Node(node)),
        };
        let when = if stream.one_in(3) {
            Trigger::At(stream.below(LASTING_MS))
        } else {
            Trigger::Storage {
                node,
                kind: OpKind::Write,
                file: Glob::new("__cluster_metadata-0/*.log"),
                nth: stream.magnitude(1..=30),
                moment: Moment::After,
            }
        };
        scenario = scenario.fault(when, maybe_at_leader(fault, stream));
    }
    scenario
}

fn maybe_at_leader(fault: Fault, stream: &mut Stream) -> Fault {
    if stream.one_in(3) {
        Fault::Aimed {
            at: Aim::Controller,
            fault: Box::new(fault),
        }
    } else {
        fault
    }
}
