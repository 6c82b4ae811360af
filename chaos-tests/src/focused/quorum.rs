//! Voter changes, replaced disks and metadata snapshots.

use seedlog_sim::{
    disk::Survival,
    history::Acks,
    network::{Cut, Ends},
    plan::{Aim, Audit, Fault, Glob, Moment, OpKind, Trigger},
    random::Stream,
    scenario::{CONTROL_PLANE, Producers, Rule, Scenario},
};

const LASTING_MS: u64 = 20_000;
const OPERATOR: Fault = Fault::Audit {
    audit: Audit::Voters,
    place: 0,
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
            node: stream.index(nodes),
            down_ms: stream.magnitude(1..=3_000),
        };
        scenario = scenario.fault_at(at + stream.below(2_000), maybe_at_leader(wipe, stream));
    }
    scenario
}

/// Adds a light load, and faults of which most strike at a write to the metadata log.
fn with_faults(scenario: Scenario, (nodes, min_isr): (usize, u8), stream: &mut Stream) -> Scenario {
    let mut scenario = scenario
        .topic("t0", 2, Rule::Durable)
        .replication(3, min_isr)
        .producers(Producers::new(1, Acks::All))
        .readers(1)
        .lasting_ms(LASTING_MS);
    if !stream.one_in(3) {
        scenario = scenario.short_metadata_log(stream.magnitude(200..=1_000));
    }
    for _ in 0..stream.within(3..=7) {
        let (node, millis) = (stream.index(nodes), stream.magnitude(100..=5_000));
        let cut = |from, to| Fault::Cut {
            cut: Cut {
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
            3 => cut(Ends::Node(node), Ends::Nodes),
            _ => cut(Ends::Nodes, Ends::Node(node)),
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
