//! What happens beside the faults of a seed of several brokers, drawn from streams of its own: what operators do, and processes that get
//! little of their processor.

use crate::{
    network::{Cut, Ends, Jam},
    plan::{Aim, Fault, LinkFault, Order, Plan, PlannedFault, Trigger},
    random::{Stream, Streams},
    scenario::{CONTROL_PLANE, DATA_PLANE, Scenario},
};

/// Lets the topic added last have a leader that misses records rather than none, on some seeds.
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
            0 => last_copy_lost(at, &mut stream, plan),
            1 | 2 => reconfigure(at, (batch, partitions), &mut stream, plan),
            3 => starve(at, stream.index(nodes), &mut stream, plan),
            _ => transfers(at, &mut stream, plan),
        }
    }
}

/// The lead of a partition moves several times in a row: away from a broker that restarts in good order, and back as soon as the
/// preferred replica is in sync again. Often nobody writes meanwhile, so that there are epochs without a record.
fn transfers(at: u64, stream: &mut Stream, plan: &mut Plan) {
    let place = stream.index(4);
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
            node: 0,
            down_ms: stream.magnitude(1..=200),
        };
        let away = Fault::Aimed {
            at: Aim::Leader { place },
            fault: Box::new(stop),
        };
        push(at, away);
        let order = Order::ElectPreferred { place };
        push(at + step_ms / 3, Fault::Ordered { order });
    }
}

/// Followers fetch nothing for so long that the leader of a partition may be the last one in sync, and dies; an operator wants any leader
/// rather than none.
fn last_copy_lost(at: u64, stream: &mut Stream, plan: &mut Plan) {
    let place = stream.index(4);
    let mut push = |at, what| {
        let when = Trigger::At(at);
        plan.faults.push(PlannedFault { when, what });
    };
    let for_ms = stream.magnitude(1_000..=12_000);
    for nth in 0..2 {
        let cut = Cut {
            from: Ends::Node(0),
            to: Ends::Nodes,
            listener: Some(DATA_PLANE),
        };
        let silent = Fault::Aimed {
            at: Aim::Follower { place, nth },
            fault: Box::new(Fault::Cut { cut, for_ms }),
        };
        push(at + stream.magnitude(1..=2_000), silent);
    }
    let at = at + for_ms;
    let down_ms = stream.magnitude(500..=15_000);
    let crash = Fault::Aimed {
        at: Aim::Leader { place },
        fault: Box::new(Fault::Crash { node: 0, down_ms }),
    };
    push(at, crash);
    let order = Order::ElectUncleanly { place };
    push(at + stream.magnitude(1..=10_000), Fault::Ordered { order });
}

/// A process gets little of its processor, so that all it does comes late.
fn starve(at: u64, node: usize, stream: &mut Stream, plan: &mut Plan) {
    plan.faults.push(PlannedFault {
        when: Trigger::At(at),
        what: Fault::Starve {
            node,
            by_us: stream.magnitude(100..=20_000),
            for_ms: stream.magnitude(500..=15_000),
        },
    });
}

/// A setting changes that matters while the cluster runs, and often once more soon after.
fn reconfigure(at: u64, (batch, partitions): (u64, usize), stream: &mut Stream, plan: &mut Plan) {
    let place = stream.index(4);
    let name = *stream.pick(&[
        "min.insync.replicas",
        "min.insync.replicas",
        "flush.messages",
        "flush.messages",
        "unclean.leader.election.enable",
        "retention.bytes",
        "internal.segment.bytes",
    ]);
    // A batch that no segment holds is rejected for good, and `batch` does not bound those of coordinators.
    let place = match name {
        "internal.segment.bytes" => place % partitions,
        _ => place,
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
            place,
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

/// The controller stops for longer than every timeout, on some seeds, and others decide without it. Some of them it cannot hear when it
/// goes on, so that it may take itself for the controller for a moment more. Meanwhile the new one follows no leader, so that leaders
/// ask for other replicas to be in sync: maybe the old controller, which knows nothing of what was decided since.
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
    // No other timed fault happens from then on: it could put right what this one does.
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
    let cut = |from, to, listener| Cut {
        from,
        to,
        listener: Some(listener),
    };
    let first = stream.index(nodes - 1);
    for places in (first..first + nodes / 2).map(|nth| 1 + nth % (nodes - 1)) {
        let cut = cut(Ends::After(places), Ends::Node(0), CONTROL_PLANE);
        let for_ms = deaf_ms;
        push(at, Fault::Cut { cut, for_ms });
    }
    push(at, Fault::Pause { node: 0, for_ms });
    let cut = cut(Ends::Node(0), Ends::Nodes, DATA_PLANE);
    push(
        at + stream.within(11_000..=13_000),
        Fault::Cut { cut, for_ms },
    );
    let lag = stream.magnitude(500..=2_000).to_string();
    scenario.property("replica.lag.time.max.ms", &lag)
}

/// All nodes but one hear late of what the controller decides, each by a time of its own, on some seeds, while the lead of a partition goes
/// to and fro: nodes that believe in different epochs ask each other.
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
        let path = Cut {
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
        push(at, late(node, CONTROL_PLANE, stream.within(50..=800)));
    }
    // One of them has less than the others.
    let behind = stream.index(nodes);
    push(at, late(behind, DATA_PLANE, stream.magnitude(1..=100)));
    let place = stream.index(4);
    for _ in 0..rounds {
        let order = Order::ElectPreferred { place };
        push(at, Fault::Ordered { order });
        let stop = Fault::CleanStop {
            node: stream.index(nodes),
            down_ms: stream.magnitude(1..=200),
        };
        // The new leader, mostly, where anybody knows that it is.
        let stop = if stream.one_in(4) {
            stop
        } else {
            Fault::Aimed {
                at: Aim::Leader { place },
                fault: Box::new(stop),
            }
        };
        push(at + stream.within(50..=1_200), stop);
        at += round_ms;
    }
}

/// The disk of one node is replaced by an empty one, on some seeds, where the budget allows it.
pub(super) fn wipe(seed: u64, (nodes, lasting_ms): (usize, u64), plan: &mut Plan) {
    let mut stream = Streams::new(seed).stream("wipe-nemesis");
    if stream.one_in(8) {
        // What only that node had is out of reach from then on: much has been written by then.
        let when = Trigger::At(stream.within(lasting_ms / 2..=lasting_ms));
        let what = Fault::Wipe {
            node: stream.index(nodes),
            down_ms: stream.magnitude(1..=5_000),
        };
        plan.faults.push(PlannedFault { when, what });
    }
}

/// Leaves one node in trouble when all other faults end, on some seeds: dead, not heard, hearing nothing, or behind a slow link.
pub(super) fn leave_behind(seed: u64, nodes: usize, plan: &mut Plan) {
    let mut stream = Streams::new(seed).stream("standing-nemesis");
    if !stream.one_in(3) {
        return;
    }
    let node = stream.index(nodes);
    let cut = |from, to| Fault::Cut {
        cut: Cut {
            from,
            to,
            listener: None,
        },
        for_ms: FOREVER_MS,
    };
    let fault = match stream.below(4) {
        0 => cut(Ends::Node(node), Ends::All),
        1 => cut(Ends::All, Ends::Node(node)),
        2 => Fault::Link {
            node,
            fault: LinkFault::Slow {
                by_ms: stream.magnitude(1..=30),
                for_ms: FOREVER_MS,
            },
        },
        _ => Fault::Crash {
            node,
            down_ms: FOREVER_MS,
        },
    };
    let at = match stream.below(3) {
        0 => Some(Aim::Controller),
        1 => Some(Aim::Leader {
            place: stream.index(4),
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
