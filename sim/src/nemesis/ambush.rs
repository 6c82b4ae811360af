//! Draws ambushes: sequences of faults that start while a node is in the middle of a state change.
//!
//! Most bugs need a node to fail before others learn of its last step: a pending ISR change, a new high watermark, or an
//! unreplicated record. An ambush waits for such an event, isolates or kills the node, and then injects another fault into the
//! current leader.

use super::{cluster::survival, crash};
use crate::{
    network::{Ends, Jam, NetworkPath},
    plan::{Aim, Decisive, Fault, LinkFault, Plan, PlannedFault, Trigger, node_id},
    random::Stream,
    scenario::CONTROL_PLANE,
};

/// Events that begin a state change, each with its approximate count per node and run.
const MOMENTS: &[(Decisive, u64)] = &[
    (Decisive::BecameLeader, 12),
    (Decisive::BecameLeader, 12),
    (Decisive::BecameFollower, 12),
    (Decisive::BecameController, 2),
    (Decisive::IsrProposed, 10),
    (Decisive::PartitionChanged, 40),
    (Decisive::LogDiverged, 3),
    (Decisive::HighWatermark, 600),
    (Decisive::Responded, 1_000),
];

pub(super) fn add(node: usize, nodes: usize, stream: &mut Stream, plan: &mut Plan) {
    let (event, often) = *stream.pick(MOMENTS);
    let nth = stream.magnitude(1..=often);
    let mut push = |after_ms, what| {
        let when = Trigger::Event {
            node: node_id(node),
            event,
            nth,
            after_ms,
        };
        plan.faults.push(PlannedFault { when, what });
    };
    // Sometimes let in-flight messages arrive and take effect first.
    let first = if stream.one_in(2) {
        0
    } else {
        stream.magnitude(1..=400)
    };
    for what in silence_or_end(node, stream) {
        push(first, what);
    }
    if stream.permille(700) {
        let then = first + stream.magnitude(1..=6_000);
        push(then, strike(node, nodes, stream));
    }
}

/// Blocks or delays a node's traffic, or ends its process.
fn silence_or_end(node: usize, stream: &mut Stream) -> Vec<Fault> {
    let own = Ends::Node(node_id(node));
    let for_ms = stream.magnitude(200..=15_000);
    let between = |from, to, listener| NetworkPath { from, to, listener };
    match stream.below(8) {
        0..=2 => {
            let ways = [(own, Ends::Nodes), (Ends::Nodes, own)];
            let blocked = |(from, to)| Fault::NetworkPartition {
                blocked: between(from, to, None),
                for_ms,
            };
            ways.map(blocked).to_vec()
        }
        3 => vec![stall(node, stream)],
        4 | 5 => {
            let listener = stream.one_in(2).then_some(CONTROL_PLANE);
            let path = if stream.one_in(2) {
                between(Ends::Nodes, own, listener)
            } else {
                between(own, Ends::Nodes, listener)
            };
            vec![jam(path, stream)]
        }
        6 => vec![crash(node, stream)],
        _ => vec![Fault::power_loss(
            node,
            stream.magnitude(1..=2_000),
            survival(stream),
        )],
    }
}

/// Throttles and delays traffic without breaking connections.
pub(super) fn jam(path: NetworkPath, stream: &mut Stream) -> Fault {
    let for_ms = stream.magnitude(300..=20_000);
    let jam = Jam {
        by_ms: stream.magnitude(1..=800),
        bandwidth: stream.magnitude(2..=20_000),
    };
    Fault::Jam { path, jam, for_ms }
}

/// Delays the traffic on a node's open connections.
pub(super) fn stall(node: usize, stream: &mut Stream) -> Fault {
    let for_ms = stream.magnitude(100..=20_000);
    let fault = LinkFault::Stall { for_ms };
    Fault::Link {
        node: node_id(node),
        fault,
    }
}

/// Kills or stops a node, chosen by role or by index.
fn strike(node: usize, nodes: usize, stream: &mut Stream) -> Fault {
    let at = match stream.below(4) {
        0 => None,
        1 => Some(Aim::Controller),
        _ => Some(Aim::Leader {
            partition_ref: stream.index(4),
        }),
    };
    let whom = if stream.one_in(2) {
        node
    } else {
        stream.index(nodes)
    };
    let fault = match stream.below(5) {
        0 | 1 => crash(whom, stream),
        2 | 3 => Fault::power_loss(whom, stream.magnitude(1..=4_000), survival(stream)),
        _ => Fault::Pause {
            node: node_id(whom),
            for_ms: stream.magnitude(500..=15_000),
        },
    };
    match at {
        Some(at) => Fault::Aimed {
            at,
            fault: Box::new(fault),
        },
        None => fault,
    }
}
