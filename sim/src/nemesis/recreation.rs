//! Adds topic deletion and recreation to a cluster swarm, from a separate random stream.

use std::ops::Range;

use super::{crash, power_loss};
use crate::{
    network::{Ends, NetworkPath},
    plan::{Fault, Plan, PlannedFault, Trigger, node_id},
    random::{Stream, Streams},
};

/// Applies to one seed in four. Usually a broker is unreachable meanwhile.
pub(super) fn add(seed: u64, nodes: usize, lasting_ms: u64, plan: &mut Plan) {
    let mut stream = Streams::new(seed).stream("recreation-nemesis");
    if stream.one_in(4) {
        recreate(0..4, (nodes, lasting_ms), &mut stream, plan);
    }
}

pub(super) fn recreate(
    partition_refs: Range<usize>,
    (nodes, lasting_ms): (usize, u64),
    stream: &mut Stream,
    plan: &mut Plan,
) {
    for _ in 0..stream.within(1..=3) {
        let at = stream.within(1..=lasting_ms);
        let partition_ref = partition_refs.start + stream.index(partition_refs.len());
        let mut ordered_at = at;
        if stream.permille(700) {
            let away_ms = stream.within(3_000..=20_000);
            leave(stream.index(nodes), (at, away_ms), stream, plan);
            ordered_at += stream.magnitude(1..=2_000);
        }
        // A topic may be recreated more than once during the broker's absence.
        for _ in 0..stream.within(1..=2) {
            let pause_ms = stream.magnitude(1..=1_000);
            push(
                plan,
                ordered_at,
                Fault::Recreate {
                    partition_ref,
                    pause_ms,
                },
            );
            ordered_at += stream.magnitude(500..=5_000);
        }
    }
}

/// Takes a broker down, or partitions it from the others.
fn leave(node: usize, (at, away_ms): (u64, u64), stream: &mut Stream, plan: &mut Plan) {
    let mut fault = match stream.below(4) {
        0 => {
            let own = Ends::Node(node_id(node));
            for (from, to) in [(own, Ends::All), (Ends::All, own)] {
                let listener = None;
                let blocked = NetworkPath { from, to, listener };
                push(
                    plan,
                    at,
                    Fault::NetworkPartition {
                        blocked,
                        for_ms: away_ms,
                    },
                );
            }
            return;
        }
        1 => Fault::CleanStop {
            node: node_id(node),
            down_ms: 0,
        },
        2 => crash(node, stream),
        _ => power_loss(node, stream),
    };
    if let Fault::CleanStop { down_ms, .. }
    | Fault::Crash { down_ms, .. }
    | Fault::PowerLoss { down_ms, .. } = &mut fault
    {
        *down_ms = away_ms;
    }
    push(plan, at, fault);
}

fn push(plan: &mut Plan, at: u64, what: Fault) {
    let when = Trigger::At(at);
    plan.faults.push(PlannedFault { when, what });
}
