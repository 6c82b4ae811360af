//! Draws multi-broker swarm scenarios, with network faults and faults that target roles.

use super::{ambush, crash, fault, power_loss, skew_nodes, trigger};
use crate::{
    disk::Survival,
    kind::Kind,
    network::{Ends, NetworkPath},
    plan::{Aim, Decisive, Fault, Plan, PlannedFault, Trigger, node_id},
    random::{Stream, Streams},
    scenario::{CONTROL_PLANE, FlushPolicy, Scenario},
};
use seedlog_core::ids::NodeId;

/// A kind of fault that a seed of the cluster swarm may have or leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClusterKind {
    /// A single-node fault.
    Node(Kind),
    /// A node is partitioned from all nodes and clients.
    Isolated,
    /// A node is partitioned from the other nodes, but not from clients.
    Alone,
    /// Two nodes are partitioned from each other.
    Pair,
    /// A node is partitioned in one direction.
    OneWay,
    /// Only a node's control plane is partitioned.
    Control,
    Flapping,
    /// A node pauses beyond every timeout, then resumes.
    Zombie,
    /// A rolling restart with clean shutdowns.
    Rolling,
    /// All machines lose power at once.
    AllPower,
    /// A fault hits the active controller.
    AtController,
    /// A fault hits a partition leader.
    AtLeader,
    /// A sequence of faults starts during a state change.
    Ambush,
    /// Traffic to or from a node is throttled and delayed.
    Jam,
    /// Traffic on a node's open connections is delayed.
    Stall,
}

const KINDS: &[ClusterKind] = &[
    ClusterKind::Node(Kind::Crash),
    ClusterKind::Node(Kind::PowerLoss),
    ClusterKind::Node(Kind::CrashThenPowerLoss),
    ClusterKind::Node(Kind::Pause),
    ClusterKind::Node(Kind::CleanStop),
    ClusterKind::Node(Kind::RestartStorm),
    ClusterKind::Node(Kind::SyncError),
    ClusterKind::Node(Kind::WriteError),
    ClusterKind::Node(Kind::ReadError),
    ClusterKind::Node(Kind::DiskStall),
    ClusterKind::Node(Kind::DiskFull),
    ClusterKind::Node(Kind::IndexCorruption),
    ClusterKind::Node(Kind::Clock),
    ClusterKind::Node(Kind::Link),
    ClusterKind::Isolated,
    ClusterKind::Alone,
    ClusterKind::Pair,
    ClusterKind::OneWay,
    ClusterKind::Control,
    ClusterKind::Flapping,
    ClusterKind::Zombie,
    ClusterKind::Rolling,
    ClusterKind::AllPower,
    ClusterKind::AtController,
    ClusterKind::AtLeader,
    ClusterKind::Jam,
    ClusterKind::Stall,
];

/// Draws a whole swarm scenario of three to five brokers.
#[must_use]
pub fn cluster_swarm(file: &str, name: &str, seed: u64) -> Scenario {
    let mut stream = Streams::new(seed).stream("cluster-nemesis");
    let stream = &mut stream;
    let brokers = if stream.one_in(4) { 5 } else { 3 };
    let lasting_ms = stream.within(60_000..=66_000);
    let clients = super::clients(stream);
    let mut surroundings = super::surroundings(stream);
    skew_nodes(&mut surroundings, brokers, stream);
    let mut scenario = Scenario::new(file, name)
        .brokers(brokers)
        .lasting_ms(lasting_ms)
        .at_least_acknowledged(600, 240_000)
        .surroundings(surroundings);
    let batch = super::largest_batch(&clients);
    let rules = stream.below(3);
    for topic in 0..stream.within(1..=2) {
        let policy = match rules {
            0 => FlushPolicy::Durable,
            1 => FlushPolicy::Replicated,
            _ if topic % 2 == 0 => FlushPolicy::Durable,
            _ => FlushPolicy::Replicated,
        };
        scenario = super::with_topic(scenario, &format!("t{topic}"), policy, batch, stream);
        let (factor, min_isr) =
            *stream.pick(&[(3, 2), (3, 2), (3, 2), (3, 1), (2, 1), (2, 2), (3, 3)]);
        scenario = scenario.replication(factor, min_isr);
        scenario = super::extra_faults::allow_unclean(scenario, seed);
    }
    for producers in clients {
        scenario = scenario.producers(producers);
    }
    scenario = scenario.readers(usize::try_from(stream.within(1..=2)).unwrap_or(1));
    if stream.one_in(2) {
        scenario = scenario
            .racks(&["a", "b", "c"])
            .property(
                "replica.selector.class",
                "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            )
            .follower_readers(1);
    }
    if stream.one_in(2) {
        scenario = scenario.operators(1);
    }
    // A silent connection must time out well before the final checks.
    scenario = scenario.property("replica.socket.timeout.ms", "3000");
    scenario = scenario.property("controller.socket.timeout.ms", "5000");
    scenario = with_timeouts(scenario, stream);
    let mut plan = draw(brokers, lasting_ms, stream);
    let writes = (batch, scenario.targets().len());
    super::extra_faults::add(seed, (brokers, lasting_ms), writes, &mut plan);
    super::extra_faults::wipe(seed, (brokers, lasting_ms), &mut plan);
    super::recreation::add(seed, brokers, lasting_ms, &mut plan);
    super::extra_faults::lag(seed, (brokers, lasting_ms), &mut plan);
    scenario = super::extra_faults::depose(scenario, seed, (brokers, lasting_ms), &mut plan);
    super::extra_faults::leave_behind(seed, brokers, &mut plan);
    scenario.plan(plan)
}

const SESSION: &str = "broker.session.timeout.ms";
const HEARTBEAT: &str = "broker.heartbeat.interval.ms";

/// Reduces failure detection timeouts, the leader rebalance interval and fetch sizes, on most seeds.
fn with_timeouts(scenario: Scenario, stream: &mut Stream) -> Scenario {
    if stream.one_in(5) {
        return scenario;
    }
    let session = stream.magnitude(1_500..=9_000);
    let heartbeat = (session / 5).max(100);
    // No shorter than `replica.fetch.wait.max.ms`.
    let lag = stream.magnitude(500..=30_000);
    let election = stream.magnitude(500..=2_000);
    let fetch = stream.magnitude(1_000..=3_000);
    // Small fetches leave followers at many intermediate offsets.
    let fetch_bytes = stream.magnitude(2_000..=200_000);
    let balance = stream.within(1..=5);
    let mut chosen = Vec::new();
    for (name, millis) in [
        (SESSION, session),
        (HEARTBEAT, heartbeat),
        ("replica.lag.time.max.ms", lag),
        ("controller.quorum.election.timeout.ms", election),
        ("controller.quorum.fetch.timeout.ms", fetch),
        ("replica.fetch.max.bytes", fetch_bytes),
        ("leader.imbalance.check.interval.seconds", balance),
    ] {
        if stream.permille(700) {
            chosen.push((name, millis));
        }
    }
    // A session shorter than the default heartbeat interval would expire even without faults.
    let has = |wanted| chosen.iter().any(|(name, _)| *name == wanted);
    if has(SESSION) && !has(HEARTBEAT) {
        chosen.push((HEARTBEAT, heartbeat));
    }
    chosen
        .into_iter()
        .fold(scenario, |scenario, (name, millis)| {
            scenario.property(name, &millis.to_string())
        })
}

fn draw(nodes: usize, lasting_ms: u64, stream: &mut Stream) -> Plan {
    let kinds = KINDS.iter().copied().filter(|_| stream.permille(300));
    let mut kinds: Vec<ClusterKind> = kinds.collect();
    if kinds.len() < 3 {
        kinds.extend([
            ClusterKind::Isolated,
            ClusterKind::AtLeader,
            ClusterKind::Node(Kind::Crash),
        ]);
    }
    // On most seeds many faults wait for a state change, to find bugs that need two faults in one round.
    let ambushes = if stream.one_in(4) { 0 } else { 500 };
    let mut plan = Plan::default();
    let count = usize::try_from(stream.within(14..=32)).unwrap_or(14);
    // The cluster recovers in the quiet time between waves of faults.
    let part = lasting_ms / u64::try_from(count).unwrap_or(1).max(1);
    let mut at = 0;
    while plan.faults.len() < count && at < lasting_ms {
        at += stream.within(1..=2 * part);
        let kind = if stream.permille(ambushes) {
            ClusterKind::Ambush
        } else {
            *stream.pick(&kinds)
        };
        add(kind, nodes, at, stream, &mut plan);
    }
    for _ in 0..SURE_FAULTS {
        let at = stream.within(1..=lasting_ms);
        let kind = *stream.pick(&[
            ClusterKind::Node(Kind::Crash),
            ClusterKind::Node(Kind::Pause),
            ClusterKind::Pair,
            ClusterKind::AtLeader,
            ClusterKind::Node(Kind::Link),
        ]);
        add(kind, nodes, at, stream, &mut plan);
    }
    plan
}

fn add(kind: ClusterKind, nodes: usize, at: u64, stream: &mut Stream, plan: &mut Plan) {
    let node = stream.index(nodes);
    let mut push = |when, what| plan.faults.push(PlannedFault { when, what });
    match kind {
        ClusterKind::Node(Kind::CrashThenPowerLoss) => {
            push(Trigger::At(at), crash(node, stream));
            let later = at + stream.magnitude(1..=3_000);
            push(Trigger::At(later), power_loss(node, stream));
        }
        ClusterKind::Node(Kind::RestartStorm) => {
            let mut at = at;
            for _ in 0..stream.within(2..=5) {
                let down_ms = stream.magnitude(1..=50);
                push(Trigger::At(at), Fault::crash(node, down_ms));
                at += stream.magnitude(50..=3_000);
            }
        }
        ClusterKind::Node(kind) => {
            let what = fault(kind, node, stream);
            push(trigger(kind, node, at, stream), what);
        }
        ClusterKind::Isolated
        | ClusterKind::Alone
        | ClusterKind::Pair
        | ClusterKind::OneWay
        | ClusterKind::Control => {
            let for_ms = stream.magnitude(100..=15_000);
            for blocked in blocked_paths(kind, node, nodes, stream) {
                push(Trigger::At(at), Fault::NetworkPartition { blocked, for_ms });
            }
        }
        ClusterKind::Flapping => flap(node, nodes, at, stream, plan),
        ClusterKind::Zombie => {
            let node = node_id(node);
            let for_ms = stream.within(5_000..=25_000);
            push(Trigger::At(at), Fault::Pause { node, for_ms });
        }
        ClusterKind::Rolling => {
            let mut at = at;
            for step in 0..nodes {
                let node = node_id((node + step) % nodes);
                let down_ms = stream.magnitude(1..=1_000);
                push(Trigger::At(at), Fault::CleanStop { node, down_ms });
                at += stream.within(1_500..=5_000);
            }
        }
        ClusterKind::AllPower => {
            let what = Fault::PowerLossAll {
                down_ms: stream.magnitude(1..=3_000),
                survival: survival(stream),
            };
            push(Trigger::At(at), what);
        }
        ClusterKind::AtController => push(Trigger::At(at), aimed(Aim::Controller, stream)),
        ClusterKind::AtLeader => {
            let partition_ref = stream.index(4);
            let when = at_leaders(node, at, stream);
            push(when, aimed(Aim::Leader { partition_ref }, stream));
        }
        ClusterKind::Ambush => ambush::add(node, nodes, stream, plan),
        ClusterKind::Jam => {
            for path in blocked_paths(ClusterKind::OneWay, node, nodes, stream) {
                push(Trigger::At(at), ambush::jam(path, stream));
            }
        }
        ClusterKind::Stall => push(Trigger::At(at), ambush::stall(node, stream)),
    }
}

fn flap(node: usize, nodes: usize, at: u64, stream: &mut Stream, plan: &mut Plan) {
    let blocked_paths = blocked_paths(ClusterKind::Pair, node, nodes, stream);
    let mut at = at;
    for _ in 0..stream.within(3..=8) {
        let for_ms = stream.magnitude(20..=1_500);
        for blocked in &blocked_paths {
            plan.faults.push(PlannedFault {
                when: Trigger::At(at),
                what: Fault::NetworkPartition {
                    blocked: *blocked,
                    for_ms,
                },
            });
        }
        at += for_ms + stream.magnitude(20..=1_500);
    }
}

/// Draws the trigger of a leader's fault: a time or a state change.
fn at_leaders(node: usize, at: u64, stream: &mut Stream) -> Trigger {
    if !stream.one_in(3) {
        return Trigger::At(at);
    }
    Trigger::Event {
        node: node_id(node),
        event: *stream.pick(&[Decisive::HighWatermark, Decisive::BecameLeader]),
        nth: stream.magnitude(1..=200),
        after_ms: 0,
    }
}

/// Draws a fault for the node that has a role when it fires.
pub(super) fn aimed(at: Aim, stream: &mut Stream) -> Fault {
    let fault = match stream.below(6) {
        0 | 1 => crash(0, stream),
        2 => power_loss(0, stream),
        3 => Fault::Pause {
            node: NodeId(1),
            for_ms: stream.magnitude(500..=15_000),
        },
        4 => Fault::CleanStop {
            node: NodeId(1),
            down_ms: stream.magnitude(1..=2_000),
        },
        _ => Fault::NetworkPartition {
            blocked: NetworkPath::all_listeners(Ends::Node(NodeId(1)), Ends::Nodes),
            for_ms: stream.magnitude(500..=15_000),
        },
    };
    Fault::Aimed {
        at,
        fault: Box::new(fault),
    }
}

fn blocked_paths(
    kind: ClusterKind,
    node: usize,
    nodes: usize,
    stream: &mut Stream,
) -> Vec<NetworkPath> {
    let own = Ends::Node(node_id(node));
    let other = Ends::Node(node_id((node + 1 + stream.index(nodes - 1)) % nodes));
    let blocked = NetworkPath::all_listeners;
    match kind {
        ClusterKind::Isolated => vec![blocked(own, Ends::All), blocked(Ends::All, own)],
        ClusterKind::Alone => vec![blocked(own, Ends::Nodes), blocked(Ends::Nodes, own)],
        ClusterKind::OneWay => {
            let with = *stream.pick(&[other, Ends::Nodes, Ends::All]);
            if stream.one_in(2) {
                vec![blocked(own, with)]
            } else {
                vec![blocked(with, own)]
            }
        }
        ClusterKind::Control => {
            let control = |from, to| NetworkPath {
                listener: Some(CONTROL_PLANE),
                ..blocked(from, to)
            };
            vec![control(own, Ends::Nodes), control(Ends::Nodes, own)]
        }
        _ => vec![blocked(own, other), blocked(other, own)],
    }
}

pub(super) fn survival(stream: &mut Stream) -> Survival {
    *stream.pick(&[
        Survival::Mixed,
        Survival::Nothing,
        Survival::Scattered,
        Survival::Prefix,
        Survival::Everything,
    ])
}

/// The number of extra faults per plan that take effect without waiting for an operation.
const SURE_FAULTS: u64 = 12;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::budget::Budget;

    #[test]
    fn plan_is_drawn_from_the_seed_alone() {
        let plan = |seed| cluster_swarm("swarm", "swarm", seed).planned().clone();
        assert_eq!(plan(1), plan(1));
        assert_ne!(plan(1), plan(2));
        assert!(plan(1).faults.len() >= 10);
    }

    #[test]
    fn every_kind_is_drawn_and_left_out_over_some_seeds() {
        let kinds_of = |seed| -> BTreeSet<&'static str> {
            let scenario = cluster_swarm("swarm", "swarm", seed);
            let faults = &scenario.planned().faults;
            faults.iter().map(|fault| fault.what.kind()).collect()
        };
        let all: Vec<_> = (0..200).map(kinds_of).collect();
        for kind in [
            "power-loss-all",
            "control-cut",
            "clean-stop",
            "slow-cpu",
            "preferred-election",
            "unclean-election",
            "config-change",
            "recreation",
            "lull",
        ] {
            let with = all.iter().filter(|kinds| kinds.contains(kind)).count();
            assert!(with > 0 && with < 200, "{kind} in {with} of 200");
        }
    }

    #[test]
    fn nothing_drawn_within_the_budget_is_rejected_by_it() {
        for seed in 0..200 {
            for fault in &cluster_swarm("swarm", "swarm", seed).planned().faults {
                let may_be_rejected = matches!(fault.what, Fault::Wipe { .. });
                let is_allowed = Budget::single(true).allows(&fault.what, 0);
                assert!(is_allowed || may_be_rejected, "{fault:?}");
            }
        }
    }

    /// Cluster seed 0xbb15c.
    #[test]
    fn segment_size_changes_only_where_the_largest_batch_is_known() {
        let mut changes = 0;
        for seed in (0..200).chain([0xbb15c]) {
            let scenario = cluster_swarm("swarm", "swarm", seed);
            for fault in &scenario.planned().faults {
                if let Fault::Ordered { order } = &fault.what
                    && let crate::plan::Order::Configure {
                        partition_ref,
                        name,
                        ..
                    } = order
                    && name == "internal.segment.bytes"
                {
                    assert!(*partition_ref < scenario.targets().len(), "{seed:#x}");
                    changes += 1;
                }
            }
        }
        assert!(changes > 0);
    }

    #[test]
    fn session_outlasts_several_heartbeats_wherever_it_is_short() {
        let mut short = 0;
        for seed in 0..200 {
            let scenario = cluster_swarm("swarm", "swarm", seed);
            let millis = |name| {
                let value = scenario.properties.get(name)?;
                value.parse::<u64>().ok()
            };
            let Some(session) = millis(SESSION) else {
                continue;
            };
            short += 1;
            let heartbeat = millis(HEARTBEAT).expect("the usual one may be longer");
            assert!(session >= 3 * heartbeat, "{session} and {heartbeat}");
        }
        assert!(short > 50, "{short} of 200");
    }
}
