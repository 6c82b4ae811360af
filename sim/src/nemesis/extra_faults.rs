//! Adds admin operations, CPU starvation, stale controllers and node losses to a cluster swarm, from separate random streams.

use crate::{
    network::{Ends, Jam, NetworkPath},
    plan::{Aim, Fault, LinkFault, Order, Plan, PlannedFault, Trigger, node_id},
    random::{Stream, Streams},
    scenario::{CONTROL_PLANE, DATA_PLANE, Scenario},
};
use seedlog_core::ids::NodeId;

/// Enables unclean leader election for the last topic, on some seeds.
pub(super) fn allow_unclean(scenario: Scenario, seed: u64) -> Scenario {
    let mut stream = Streams::new(seed).numbered("unclean-nemesis", 0);
    if stream.one_in(8) {
        return scenario.config("unclean.leader.election.enable", "true");
    }
    scenario
}

/// Adds to the plan of a seed; nothing on half of the seeds. Producers write batches of at most `batch` bytes to the first
/// `partitions` partitions.
pub(super) fn add(
    seed: u64,
    (nodes, lasting_ms): (usize, u64),
    (batch, partitions): (u64, usize),
    plan: &mut Plan,
) {
    let mut stream = Streams::new(seed).stream("operator-nemesis");
    if stream.one_in(2) {
        return;
    }
    for _ in 0..stream.within(1..=4) {
        let at = stream.within(1..=lasting_ms);
        match stream.below(7) {
            0 => last_replica_lost(at, &mut stream, plan),
            1 | 2 => reconfigure(at, (batch, partitions), &mut stream, plan),
            3 => starve(at, stream.index(nodes), &mut stream, plan),
            _ => transfers(at, &mut stream, plan),
        }
    }
}

/// Moves a partition's leadership repeatedly, by clean restarts and preferred elections. Producers often pause meanwhile, which
/// yields epochs without records.
fn transfers(at: u64, stream: &mut Stream, plan: &mut Plan) {
    let partition_ref = stream.index(4);
    let steps = stream.within(1..=3);
    let step_ms = stream.within(800..=4_000);
    let mut push = |at, what| {
        let when = Trigger::At(at);
        plan.faults.push(PlannedFault { when, what });
    };
    if stream.permille(600) {
        let for_ms = steps * step_ms;
        push(at, Fault::Lull { for_ms });
    }
    for step in 0..steps {
        let at = at + step * step_ms;
        let stop = Fault::CleanStop {
            node: NodeId(1),
            down_ms: stream.magnitude(1..=200),
        };
        let away = Fault::Aimed {
            at: Aim::Leader { partition_ref },
            fault: Box::new(stop),
        };
        push(at, away);
        let order = Order::ElectPreferred { partition_ref };
        push(at + step_ms / 3, Fault::Ordered { order });
    }
}

/// Blocks followers until the ISR may shrink to the leader, kills the leader, and requests an unclean election.
fn last_replica_lost(at: u64, stream: &mut Stream, plan: &mut Plan) {
    let partition_ref = stream.index(4);
    let mut push = |at, what| {
        let when = Trigger::At(at);
        plan.faults.push(PlannedFault { when, what });
    };
    let for_ms = stream.magnitude(1_000..=12_000);
    for nth in 0..2 {
        let blocked = NetworkPath {
            from: Ends::Node(NodeId(1)),
            to: Ends::Nodes,
            listener: Some(DATA_PLANE),
        };
        let silent = Fault::Aimed {
            at: Aim::Follower { partition_ref, nth },
            fault: Box::new(Fault::NetworkPartition { blocked, for_ms }),
        };
        push(at + stream.magnitude(1..=2_000), silent);
    }
    let at = at + for_ms;
    let down_ms = stream.magnitude(500..=15_000);
    let crash = Fault::Aimed {
        at: Aim::Leader { partition_ref },
        fault: Box::new(Fault::Crash {
            node: NodeId(1),
            down_ms,
        }),
    };
    push(at, crash);
    let order = Order::ElectUncleanly { partition_ref };
    push(at + stream.magnitude(1..=10_000), Fault::Ordered { order });
}

/// Starves a process of CPU.
fn starve(at: u64, node: usize, stream: &mut Stream, plan: &mut Plan) {
    plan.faults.push(PlannedFault {
        when: Trigger::At(at),
        what: Fault::Starve {
            node: node_id(node),
            by_us: stream.magnitude(100..=20_000),
            for_ms: stream.magnitude(500..=15_000),
        },
    });
}

/// Changes a dynamic topic config, and often changes it again soon after.
fn reconfigure(at: u64, (batch, partitions): (u64, usize), stream: &mut Stream, plan: &mut Plan) {
    let partition_ref = stream.index(4);
    let name = *stream.pick(&[
        "min.insync.replicas",
        "min.insync.replicas",
        "flush.messages",
        "flush.messages",
        "unclean.leader.election.enable",
        "retention.bytes",
        "internal.segment.bytes",
    ]);
    // A batch larger than a segment is always rejected, and `batch` does not bound the coordinators' batches.
    let partition_ref = match name {
        "internal.segment.bytes" => partition_ref % partitions,
        _ => partition_ref,
    };
    let mut at = at;
    for _ in 0..stream.within(1..=3) {
        let value = match name {
            "min.insync.replicas" => stream.within(1..=3).to_string(),
            "flush.messages" => stream.pick(&["1", "9223372036854775807"]).to_string(),
            "unclean.leader.election.enable" => stream.one_in(2).to_string(),
            "retention.bytes" if stream.one_in(2) => "-1".to_owned(),
            "retention.bytes" => stream.magnitude(4_096..=262_144).to_string(),
            _ => (batch + stream.magnitude(64..=65_536)).to_string(),
        };
        let order = Order::Configure {
            partition_ref,
            name: name.to_owned(),
            value,
        };
        plan.faults.push(PlannedFault {
            when: Trigger::At(at),
            what: Fault::Ordered { order },
        });
        at += stream.magnitude(10..=15_000);
    }
}

/// On some seeds, pauses the controller beyond every timeout. It resumes partitioned from some nodes, so it may briefly act as a
/// stale controller. Meanwhile its successor stops fetching, so leaders propose ISR changes, possibly to the stale controller.
pub(super) fn depose(
    scenario: Scenario,
    seed: u64,
    (nodes, lasting_ms): (usize, u64),
    plan: &mut Plan,
) -> Scenario {
    let mut stream = Streams::new(seed).stream("zombie-nemesis");
    if !stream.one_in(4) {
        return scenario;
    }
    // Long enough for the leaderships of its broker to move, and for more to change then.
    let for_ms = stream.within(16_000..=20_000);
    let deaf_ms = for_ms + stream.magnitude(100..=3_000);
    let at = lasting_ms.saturating_sub(deaf_ms + stream.within(0..=3_000));
    // Drop later timed faults, which could mask this one's effect.
    let is_before = |fault: &PlannedFault| !matches!(fault.when, Trigger::At(when) if when >= at);
    plan.faults.retain(is_before);
    let mut push = |at, fault| {
        let when = Trigger::At(at);
        let what = Fault::Aimed {
            at: Aim::Controller,
            fault: Box::new(fault),
        };
        plan.faults.push(PlannedFault { when, what });
    };
    let blocked = |from, to, listener| NetworkPath {
        from,
        to,
        listener: Some(listener),
    };
    let first = stream.index(nodes - 1);
    for partition_table in (first..first + nodes / 2).map(|nth| 1 + nth % (nodes - 1)) {
        let blocked = blocked(
            Ends::After(partition_table),
            Ends::Node(NodeId(1)),
            CONTROL_PLANE,
        );
        let for_ms = deaf_ms;
        push(at, Fault::NetworkPartition { blocked, for_ms });
    }
    push(
        at,
        Fault::Pause {
            node: NodeId(1),
            for_ms,
        },
    );
    let blocked = blocked(Ends::Node(NodeId(1)), Ends::Nodes, DATA_PLANE);
    push(
        at + stream.within(11_000..=13_000),
        Fault::NetworkPartition { blocked, for_ms },
    );
    let lag = stream.magnitude(500..=2_000).to_string();
    scenario.property("replica.lag.time.max.ms", &lag)
}

/// On some seeds, delays metadata to all nodes but one by different amounts while a partition's leadership moves back and forth.
/// Nodes in different leader epochs then exchange requests.
pub(super) fn lag(seed: u64, (nodes, lasting_ms): (usize, u64), plan: &mut Plan) {
    let mut stream = Streams::new(seed).stream("lag-nemesis");
    if !stream.one_in(2) {
        return;
    }
    let mut push = |at, what| {
        let when = Trigger::At(at);
        plan.faults.push(PlannedFault { when, what });
    };
    let (rounds, round_ms) = (stream.within(4..=10), stream.within(1_500..=3_000));
    let mut at = stream.within(1..=lasting_ms);
    let for_ms = rounds * round_ms;
    let late = |node, listener, by_ms| {
        let path = NetworkPath {
            from: Ends::Nodes,
            to: Ends::Node(node),
            listener: Some(listener),
        };
        let bandwidth = 20_000;
        let jam = Jam { by_ms, bandwidth };
        Fault::Jam { path, jam, for_ms }
    };
    let first = stream.index(nodes);
    for node in (0..nodes).filter(|node| *node != first) {
        push(
            at,
            late(node_id(node), CONTROL_PLANE, stream.within(50..=800)),
        );
    }
    // One replica lags behind the others.
    let behind = stream.index(nodes);
    push(
        at,
        late(node_id(behind), DATA_PLANE, stream.magnitude(1..=100)),
    );
    let partition_ref = stream.index(4);
    for _ in 0..rounds {
        let order = Order::ElectPreferred { partition_ref };
        push(at, Fault::Ordered { order });
        let stop = Fault::CleanStop {
            node: node_id(stream.index(nodes)),
            down_ms: stream.magnitude(1..=200),
        };
        // Usually targets the new leader, if it is known yet.
        let stop = if stream.one_in(4) {
            stop
        } else {
            Fault::Aimed {
                at: Aim::Leader { partition_ref },
                fault: Box::new(stop),
            }
        };
        push(at + stream.within(50..=1_200), stop);
        at += round_ms;
    }
}

/// Wipes one node's disk on some seeds, if the budget allows it.
pub(super) fn wipe(seed: u64, (nodes, lasting_ms): (usize, u64), plan: &mut Plan) {
    let mut stream = Streams::new(seed).stream("wipe-nemesis");
    if stream.one_in(8) {
        // Records that only this node had become unreachable, so the wipe comes after many writes.
        let when = Trigger::At(stream.within(lasting_ms / 2..=lasting_ms));
        let what = Fault::Wipe {
            node: node_id(stream.index(nodes)),
            down_ms: stream.magnitude(1..=5_000),
        };
        plan.faults.push(PlannedFault { when, what });
    }
}

/// On some seeds, leaves one node dead, partitioned one way or on a slow link after the heal.
pub(super) fn leave_behind(seed: u64, nodes: usize, plan: &mut Plan) {
    let mut stream = Streams::new(seed).stream("standing-nemesis");
    if !stream.one_in(3) {
        return;
    }
    let node = stream.index(nodes);
    let blocked = |from, to| Fault::NetworkPartition {
        blocked: NetworkPath::all_listeners(from, to),
        for_ms: FOREVER_MS,
    };
    let fault = match stream.below(4) {
        0 => blocked(Ends::Node(node_id(node)), Ends::All),
        1 => blocked(Ends::All, Ends::Node(node_id(node))),
        2 => Fault::Link {
            node: node_id(node),
            fault: LinkFault::Slow {
                by_ms: stream.magnitude(1..=30),
                for_ms: FOREVER_MS,
            },
        },
        _ => Fault::crash(node, FOREVER_MS),
    };
    let at = match stream.below(3) {
        0 => Some(Aim::Controller),
        1 => Some(Aim::Leader {
            partition_ref: stream.index(4),
        }),
        _ => None,
    };
    let what = match at {
        Some(at) => Fault::Aimed {
            at,
            fault: Box::new(fault),
        },
        None => fault,
    };
    let when = Trigger::Heal;
    plan.faults.push(PlannedFault { when, what });
}

/// Longer than any run.
const FOREVER_MS: u64 = 24 * 3_600_000;
