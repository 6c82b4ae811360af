//! Adds a second event where a fault has just struck: a late request, the same fault, or a fault of the node that others rely on.

use super::cluster::survival;
use crate::{
    network::{Ends, NetworkPath},
    partition_table::topic_partition,
    plan::{
        Aim, Fault, Order, PlannedDiskFault, PlannedFault, StoreFault, TieredRecovery, Trigger,
        node_id,
    },
    random::{Stream, Streams},
    scenario::{CONTROL_PLANE, DATA_PLANE, Scenario},
};
use seedlog_core::ids::NodeId;

/// Each entry lists alternatives, of which the first to occur counts.
const RECOVERIES: &[&str] = &[
    "ready",
    "log-opened",
    "tail-cut journal-replayed index-rebuilt",
    "file-truncated",
    "coordinator-loaded became-follower",
];
const ELECTIONS: &[&str] = &[
    "became-leader",
    "became-leader",
    "coordinator-loaded isr-proposed",
    "became-controller",
    "log-diverged file-truncated",
];
const UPLOADS: &[&str] = &["remote-storage-failed", "remote-storage-recovered"];
/// Requests whose sender and receiver rely on each other's word.
const REPORTS: &[&str] = &[
    "Vote",
    "Vote BeginQuorumEpoch",
    "FetchSnapshot",
    "AlterPartition",
    "AssignReplicasToDirs BrokerRegistration",
    "AllocateProducerIds",
    "WriteTxnMarkers",
    "WriteShareGroupState InitializeShareGroupState",
];

/// Adds late requests and second faults, each to half of the seeds, and high offsets and epochs to a few. Lossy clusters get
/// repeated unclean elections and a forced quorum. It changes only the plan.
#[must_use]
pub fn with_second_faults(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("second-faults");
    let for_ms = scenario.safety_ms;
    if stream.one_in(2) {
        scenario = scenario.fault_at(0, Fault::LateRequests { for_ms });
    }
    if stream.one_in(2) {
        scenario = repeat_faults(scenario, stream);
        scenario = scenario.fault_at(stream.below(for_ms), disk_fault_in_recovery(stream));
        for _ in 0..if scenario.brokers > 1 { 3 } else { 0 } {
            scenario = scenario.fault_at(stream.below(for_ms), after_report(stream));
        }
    }
    if stream.one_in(6) {
        scenario = scenario.fault_at(0, high_start(stream));
    }
    if scenario.brokers > 1 && !scenario.is_strict() {
        // A leader that continues a remote log after an unclean election cannot recognise retries.
        if stream.one_in(3) && (!scenario.is_tiered() || scenario.applications.is_empty()) {
            scenario = with_unclean_elections(scenario, "t0", stream);
        }
        let node = node_id(stream.index(scenario.brokers));
        // It needs a whole cluster, so it precedes the loss of a majority.
        let (when, what) = (Trigger::End, Fault::ForceQuorum { node });
        scenario.plan.faults.insert(0, PlannedFault { when, what });
    }
    with_tiered_recovery(scenario, stream)
}

/// Ends a tiered run with a restore, and half of them with one of the other steps too.
fn with_tiered_recovery(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    if !scenario.is_tiered() {
        return scenario;
    }
    let other = [TieredRecovery::Adopt, TieredRecovery::Disable]
        .get(stream.index(4))
        .copied();
    for what in other
        .into_iter()
        .chain([TieredRecovery::Restore])
        .map(Fault::Tiered)
    {
        scenario.plan.faults.insert(
            0,
            PlannedFault {
                when: Trigger::End,
                what,
            },
        );
    }
    let at = stream.below(scenario.safety_ms);
    scenario.fault_at(at, Fault::Tiered(TieredRecovery::Snapshot))
}

/// Moves the roles again and again, each time with a second fault or with late requests.
#[must_use]
pub fn with_handovers(mut scenario: Scenario, roles: &[Aim], stream: &mut Stream) -> Scenario {
    let (mut at, for_ms) = (stream.within(1_000..=3_000), scenario.safety_ms);
    while at < for_ms {
        let (role, first) = (*stream.pick(roles), deposition(stream));
        let second = match stream.below(7) {
            0 => Some(after(ELECTIONS, aimed(role, first.clone()), stream)),
            1 => Some(after(ELECTIONS, deposition(stream), stream)),
            2 => Some(after(RECOVERIES, short_outage(stream), stream)),
            3 => Some(after_report(stream)),
            4 => Some(aimed(
                *stream.pick(roles),
                Fault::FailRequests {
                    node: NodeId(1),
                    for_ms: 15_000,
                },
            )),
            5 => Some(disk_fault_in_recovery(stream)),
            _ => None,
        };
        for fault in second.into_iter().chain([aimed(role, first)]) {
            scenario = scenario.fault_at(at, fault);
        }
        at += stream.within(2_000..=8_000);
    }
    if scenario.is_tiered() {
        scenario = repeat_faults(scenario, stream);
    }
    if stream.one_in(6) {
        scenario = scenario.fault_at(0, high_start(stream));
    }
    if !stream.one_in(4) {
        scenario = scenario.fault_at(0, Fault::LateRequests { for_ms });
    }
    scenario
}

fn repeat_faults(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for planned in scenario.plan.faults.clone() {
        let again = planned.what.clone();
        let (steps, fault) = match planned.what {
            _ if !matches!(planned.when, Trigger::At(_) | Trigger::Event { .. }) => continue,
            Fault::Store(..) if stream.one_in(2) => (UPLOADS, short_outage(stream)),
            Fault::Store(..) => (UPLOADS, again),
            _ if !stream.one_in(3) => continue,
            Fault::Aimed { fault, .. } if fault.kind() != "clock-jump" => (ELECTIONS, again),
            Fault::Crash { .. }
            | Fault::PowerLoss { .. }
            | Fault::PowerLossAll { .. }
            | Fault::Disk {
                fault:
                    PlannedDiskFault::FailSync { .. }
                    | PlannedDiskFault::FailWrite { .. }
                    | PlannedDiskFault::FailRead { .. }
                    | PlannedDiskFault::Full { .. },
                ..
            } => (RECOVERIES, again),
            _ => continue,
        };
        scenario = scenario.fault(planned.when, after(steps, fault, stream));
    }
    scenario
}

fn after(steps: &[&str], fault: Fault, stream: &mut Stream) -> Fault {
    Fault::After(
        (*stream.pick(steps)).to_owned(),
        stream.magnitude(100..=1_000_000),
        fault.into(),
    )
}

fn after_report(stream: &mut Stream) -> Fault {
    let fault = if stream.one_in(2) {
        short_outage(stream)
    } else {
        deposition(stream)
    };
    let at_either_end = if stream.one_in(2) {
        Fault::After
    } else {
        Fault::AfterSending
    };
    at_either_end(
        (*stream.pick(REPORTS)).to_owned(),
        stream.magnitude(10..=50_000),
        fault.into(),
    )
}

fn disk_fault_in_recovery(stream: &mut Stream) -> Fault {
    let for_ms = stream.magnitude(100..=4_000);
    let (steps, fault) = if stream.one_in(2) {
        ("ready", PlannedDiskFault::NoInodes { for_ms })
    } else {
        (
            "log-diverged file-truncated",
            PlannedDiskFault::Stall {
                for_ms,
                syncs_only: false,
            },
        )
    };
    Fault::After(
        steps.to_owned(),
        0,
        Fault::Disk {
            node: NodeId(1),
            fault,
        }
        .into(),
    )
}

fn aimed(at: Aim, fault: Fault) -> Fault {
    Fault::Aimed {
        at,
        fault: fault.into(),
    }
}

fn short_outage(stream: &mut Stream) -> Fault {
    Fault::power_loss(0, stream.magnitude(1..=300), survival(stream))
}

/// Takes a node's roles. Half of these leave its process alive, with whatever it forgets to reset.
fn deposition(stream: &mut Stream) -> Fault {
    let (down_ms, for_ms) = (stream.magnitude(10..=4_000), stream.within(2_200..=6_000));
    match stream.below(8) {
        0 | 1 => Fault::crash(0, down_ms),
        2 => Fault::power_loss(0, down_ms, survival(stream)),
        3 => Fault::CleanStop {
            node: NodeId(1),
            down_ms,
        },
        4 => Fault::Pause {
            node: NodeId(1),
            for_ms,
        },
        draw => {
            let listener = (draw == 5).then_some(CONTROL_PLANE);
            let ways = [
                (Ends::Node(NodeId(1)), Ends::Nodes),
                (Ends::Nodes, Ends::Node(NodeId(1))),
            ];
            Fault::Together(
                ways.map(|(from, to)| Fault::NetworkPartition {
                    blocked: NetworkPath { from, to, listener },
                    for_ms,
                })
                .into(),
            )
        }
    }
}

/// Most runs cross 2³¹ or 2³².
fn high_start(stream: &mut Stream) -> Fault {
    let limit: i64 = *stream.pick(&[1 << 31, 1 << 32, 1 << 40]);
    Fault::StartHigh {
        offset: limit - stream.magnitude(10..=3_000).cast_signed(),
    }
}

/// Each round leaves a partition with a leader that lacks committed records. Between rounds its replicas may or may not catch up.
#[must_use]
pub fn with_unclean_elections(
    mut scenario: Scenario,
    topic: &str,
    stream: &mut Stream,
) -> Scenario {
    let partition_ref = scenario
        .partition_table()
        .partition_ref(&topic_partition(topic, 0))
        .expect("the topic is modelled")
        .0;
    let leader = Aim::Leader { partition_ref };
    let mut at = stream.within(1_000..=5_000);
    // Writes go on while the leader is alone.
    let (name, value) = ("min.insync.replicas".to_owned(), "1".to_owned());
    scenario = scenario.fault_at(
        0,
        Fault::Ordered {
            order: Order::Configure {
                partition_ref,
                name,
                value,
            },
        },
    );
    while at < scenario.safety_ms {
        let epochs_ms: Vec<u64> = (0..stream.within(1..=3))
            .map(|_| stream.within(2_500..=7_000))
            .collect();
        let blocked = NetworkPath {
            from: Ends::Nodes,
            to: Ends::Nodes,
            listener: Some(DATA_PLANE),
        };
        scenario = scenario.fault_at(
            at,
            Fault::NetworkPartition {
                blocked,
                for_ms: epochs_ms.iter().sum(),
            },
        );
        for (nth, after_ms) in [(0, 0), (1, 1_000)] {
            scenario = scenario.fault_at(
                at + after_ms,
                aimed(Aim::Follower { partition_ref, nth }, Fault::crash(0, 1)),
            );
        }
        // The first leader's records then exist nowhere else.
        if scenario.is_tiered() && !stream.one_in(4) {
            scenario = scenario.fault_at(at, Fault::Store(StoreFault::ReadOnly, epochs_ms[0]));
        }
        for epoch_ms in epochs_ms {
            at += epoch_ms;
            let order = Order::ElectUncleanly { partition_ref };
            scenario = scenario
                .fault_at(at, aimed(leader, Fault::crash(0, 1_500)))
                .fault_at(at + 500, Fault::Ordered { order });
        }
        at += stream.within(5_000..=12_000);
    }
    scenario
}
