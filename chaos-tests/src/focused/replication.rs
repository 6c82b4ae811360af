//! Focused scenarios for the ISR, truncation and elections.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::Survival,
    group::{Group, Protocol},
    history::Acks,
    network::{Ends, Jam, NetworkPath},
    plan::{Aim, ClockFault, Decisive, Fault, LinkFault, Order, StoreFault, Trigger, node_id},
    random::Stream,
    scenario::{CONTROL_PLANE, DATA_PLANE, FlushPolicy, Producers, Scenario},
};

const LEADER: Aim = Aim::Leader { partition_ref: 0 };
const LAG: &str = "replica.lag.time.max.ms";
const SESSION: &str = "broker.session.timeout.ms";

/// Writes single records, so that the batches of diverged logs line up, and does not wait for followers.
fn producer() -> Producers {
    Producers {
        records: (1, 1),
        pause_ms: (20, 100),
        ..Producers::new(1, Acks::Leader)
    }
}

const fn path(from: Ends, to: Ends, listener: u16) -> NetworkPath {
    NetworkPath {
        from,
        to,
        listener: Some(listener),
    }
}

pub(super) const fn blocked(from: Ends, to: Ends, listener: u16, for_ms: u64) -> Fault {
    Fault::NetworkPartition {
        blocked: path(from, to, listener),
        for_ms,
    }
}

pub(super) fn aimed(at: Aim, fault: Fault) -> Fault {
    Fault::Aimed {
        at,
        fault: Box::new(fault),
    }
}

const fn crash(down_ms: u64) -> Fault {
    Fault::Crash {
        node: NodeId(1),
        down_ms,
    }
}

pub(super) const fn restart(down_ms: u64) -> Fault {
    Fault::CleanStop {
        node: NodeId(1),
        down_ms,
    }
}

pub(super) const fn power_loss(node: usize, down_ms: u64) -> Fault {
    Fault::PowerLoss {
        node: node_id(node),
        down_ms,
        survival: Survival::Nothing,
    }
}

pub(super) const fn slow(listener: u16, by_ms: u64, for_ms: u64) -> Fault {
    Fault::Jam {
        path: path(Ends::Nodes, Ends::Nodes, listener),
        jam: Jam {
            by_ms,
            bandwidth: 20_000,
        },
        for_ms,
    }
}

/// A follower catches up and falls behind again faster than the controller commits ISR changes.
pub(super) fn isr_churn(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (follower, mut at) = (Ends::Node(node_id(stream.index(3))), 500);
    for for_ms in [3_000, 4_000, 8_000] {
        scenario = scenario.fault_at(at, blocked(follower, Ends::Nodes, DATA_PLANE, for_ms));
        at += for_ms + stream.within(30..=300);
    }
    scenario
        .topic("t0", 2, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(producer())
        .property(LAG, "500")
        .property(SESSION, "9000")
        .property("broker.heartbeat.interval.ms", "2000")
        .property("replica.socket.timeout.ms", "10000")
        .fault_at(1, slow(CONTROL_PLANE, stream.within(200..=400), at))
        .lasting_ms(at)
}

/// An AlterPartition request arrives after its retry and after later ISR changes.
pub(super) fn late_requests(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let node = stream.index(3);
    let when = Trigger::Event {
        node: node_id(node),
        event: Decisive::IsrProposed,
        nth: 1,
        after_ms: 0,
    };
    let fault = LinkFault::Stall {
        for_ms: stream.within(8_000..=10_000),
    };
    scenario
        .topic("t0", 3, FlushPolicy::Durable)
        .replication(3, 1)
        .producers(producer())
        .property(LAG, "500")
        .property(SESSION, "9000")
        .fault_at(
            500,
            blocked(
                Ends::Node(node_id((node + 1) % 3)),
                Ends::Node(node_id(node)),
                DATA_PLANE,
                12_000,
            ),
        )
        .fault_at(
            2_500,
            blocked(Ends::Nodes, Ends::Node(node_id(node)), DATA_PLANE, 10_000),
        )
        .fault(
            when,
            Fault::Link {
                node: node_id(node),
                fault,
            },
        )
        .lasting_ms(13_000)
}

/// Two replicas lead in turn without fetching from each other.
pub(super) fn divergence(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut at = 1_000;
    for _ in 0..stream.within(2..=5) {
        at += stream.within(1_000..=3_000);
        scenario = scenario.fault_at(at, aimed(LEADER, restart(50)));
    }
    // With few records, the logs are often equally long.
    let pause_ms = if stream.one_in(2) {
        (200, 600)
    } else {
        scenario = scenario.idempotent_producers(Producers {
            acks: Acks::All,
            ..producer()
        });
        (20, 100)
    };
    scenario
        .topic("t0", 3, FlushPolicy::Durable)
        .replication(2, 2)
        .config("internal.segment.bytes", "1500")
        .producers(Producers {
            pause_ms,
            ..producer()
        })
        .fault_at(
            1_000,
            blocked(Ends::Nodes, Ends::Nodes, DATA_PLANE, at + 1_000),
        )
        .lasting_ms(at + 3_000)
}

/// A deposed leader truncates records that are still in its journal, and loses power soon after. Small rings wrap meanwhile.
pub(super) fn journal(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for node in 0..3 {
        let when = Trigger::Event {
            node: node_id(node),
            event: Decisive::LogDiverged,
            nth: 1,
            after_ms: stream.within(300..=2_000),
        };
        scenario = scenario.fault(when, power_loss(node, 100));
    }
    let (node, for_ms) = (0, stream.within(3_000..=4_000));
    scenario
        .topic("t0", 3, FlushPolicy::Durable)
        .replication(3, 2)
        .config("internal.segment.bytes", "1000000")
        // Two batches together are fsynced in place, where a replay could overwrite them.
        .property("seedlog.journal.append.max.bytes", "150")
        .property(
            "seedlog.journal.bytes",
            stream.pick::<&str>(&["65536", "8388608"]),
        )
        .producers(producer())
        .producers(Producers {
            acks: Acks::All,
            ..producer()
        })
        .fault_at(1_000, blocked(Ends::Nodes, Ends::Nodes, DATA_PLANE, 3_000))
        .fault_at(
            2_000,
            aimed(
                LEADER,
                Fault::Pause {
                    node: node_id(node),
                    for_ms,
                },
            ),
        )
        .fault_at(
            stream.within(9_000..=11_000),
            power_loss(stream.index(3), 100),
        )
        .lasting_ms(12_000)
}

/// An eligible replica loses its unflushed records, and the leader may stop before it has them again.
pub(super) fn last_replica(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    if !stream.one_in(3) {
        let at = stream.within(6_000..=9_000);
        scenario = scenario.fault_at(at, aimed(LEADER, restart(2_000)));
    }
    let follower = Aim::Follower {
        partition_ref: 0,
        nth: 0,
    };
    scenario
        .topic("t0", 1, FlushPolicy::Replicated)
        .replication(2, 2)
        .producers(producer())
        .readers(1)
        .fault_at(
            1_000,
            blocked(
                Ends::Nodes,
                Ends::Nodes,
                DATA_PLANE,
                stream.within(4_000..=20_000),
            ),
        )
        .fault_at(1_200, aimed(follower, power_loss(0, 100)))
        .lasting_ms(12_000)
}

/// The leadership moves away from a broker and back while it gets no metadata.
pub(super) fn stale_metadata(scenario: Scenario, stream: &mut Stream) -> Scenario {
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(producer())
        .property(SESSION, "9000")
        .fault_at(1_000, aimed(LEADER, crash(300)))
        .fault_at(stream.within(2_000..=4_000), Fault::Lull { for_ms: 7_000 })
        .fault_at(
            3_000,
            aimed(
                LEADER,
                blocked(Ends::Nodes, Ends::Node(NodeId(1)), CONTROL_PLANE, 9_000),
            ),
        )
        .fault_at(
            3_500,
            Fault::Ordered {
                order: Order::ElectPreferred { partition_ref: 0 },
            },
        )
        .fault_at(stream.within(5_000..=8_000), aimed(LEADER, crash(300)))
        .lasting_ms(12_000)
}

/// A deposed controller whose clock stands still is reachable when newer leaders change their ISR.
pub(super) fn zombie_controller(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for fault in [
        blocked(
            Ends::After(1 + stream.index(2)),
            Ends::Node(NodeId(1)),
            CONTROL_PLANE,
            12_000,
        ),
        Fault::Clock {
            node: NodeId(1),
            fault: ClockFault::Stall { for_ms: 12_000 },
        },
        Fault::Pause {
            node: NodeId(1),
            for_ms: 7_000,
        },
    ] {
        scenario = scenario.fault_at(1_000, aimed(Aim::Controller, fault));
    }
    scenario
        .topic("t0", 6, FlushPolicy::Durable)
        .replication(3, 1)
        // Without writes, only the partitions that got a new leader shrink their ISR.
        .property(LAG, "4500")
        .fault_at(1_000, blocked(Ends::Nodes, Ends::Nodes, DATA_PLANE, 12_000))
        .lasting_ms(13_000)
}

/// A follower returns below its leader's log start, or with an empty disk.
pub(super) fn catch_up(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (node, down_ms) = (stream.index(3), stream.within(3_000..=6_000));
    let fault = if stream.one_in(2) {
        Fault::Wipe {
            node: node_id(node),
            down_ms,
        }
    } else {
        power_loss(node, down_ms)
    };
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .config("internal.segment.bytes", "1000")
        .config("retention.bytes", "2000")
        .property("log.retention.check.interval.ms", "300")
        .producers(producer())
        .readers(1)
        .fault_at(1_000, fault)
        .lasting_ms(12_000)
}

/// Leaders and coordinators crash with writes in flight on slow links.
pub(super) fn failovers(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    scenario = scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .idempotent_producers(Producers::new(1, Acks::All))
        .readers(1)
        .group(Group::new("app").members(1, Protocol::Manual));
    for at in (1_000..12_000).step_by(2_500) {
        let target = *stream.pick(&[LEADER, scenario.coordinator("app")]);
        let for_ms = stream.magnitude(10..=1_500);
        scenario = scenario
            .fault_at(
                at,
                aimed(
                    target,
                    blocked(
                        Ends::Node(NodeId(1)),
                        Ends::Nodes,
                        DATA_PLANE,
                        for_ms + 1_000,
                    ),
                ),
            )
            .fault_at(at + for_ms, aimed(target, crash(300)));
    }
    scenario
        .fault_at(1, slow(DATA_PLANE, stream.magnitude(5..=80), 13_000))
        .lasting_ms(13_000)
}

/// After a blackout, a leader starts from an old high watermark while a follower is far behind.
pub(super) fn stale_watermark(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let blackout = Fault::PowerLossAll {
        down_ms: 100,
        survival: Survival::Mixed,
    };
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(producer())
        .readers(2)
        .property("replica.high.watermark.checkpoint.interval.ms", "60000")
        .property("replica.fetch.max.bytes", "200")
        .fault_at(500, power_loss(stream.index(3), 6_500))
        .fault_at(7_000, blackout)
        .fault_at(7_000, slow(DATA_PLANE, stream.within(20..=300), 7_000))
        .lasting_ms(14_000)
}

/// Controllers fail in quick succession on a slow network, so votes split and metadata logs diverge.
pub(super) fn elections(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for at in (1_000..30_000).step_by(2_000) {
        let millis = stream.magnitude(300..=4_000);
        let at = at + stream.below(1_000);
        let fault = match stream.below(3) {
            0 => power_loss(0, millis),
            1 => blocked(
                Ends::Node(NodeId(1)),
                Ends::Nodes,
                CONTROL_PLANE,
                1_000 + millis,
            ),
            _ => {
                // One voter misses the controller's last commit.
                let order = Order::Configure {
                    partition_ref: 0,
                    name: "retention.ms".to_owned(),
                    value: (at + 3_600_000).to_string(),
                };
                scenario = scenario
                    .fault_at(at + 1, Fault::Ordered { order })
                    .fault_at(at + 700, aimed(Aim::Controller, power_loss(0, 2_000)));
                blocked(Ends::Node(NodeId(1)), Ends::After(1), CONTROL_PLANE, 3_000)
            }
        };
        scenario = scenario.fault_at(at, aimed(Aim::Controller, fault));
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .operators(2)
        .property("controller.quorum.election.timeout.ms", "500")
        .property("controller.quorum.fetch.timeout.ms", "1000")
        .fault_at(1, slow(CONTROL_PLANE, stream.magnitude(1..=150), 30_000))
        .lasting_ms(30_000)
}

/// A leader uploads records that no follower has, and an unclean election replaces it.
pub(super) fn tiered_elections(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = scenario
        .tiered()
        .property(LAG, "1000")
        .property("seedlog.remote.upload.max.wait.ms", "1000")
        .topic("t", 1, FlushPolicy::Durable)
        .replication(3, 1)
        .config("unclean.leader.election.enable", "true")
        .config("internal.segment.bytes", "2048")
        .producers(producer())
        .producers(Producers {
            acks: Acks::All,
            ..producer()
        })
        .readers(1)
        .lasting_ms(24_000);
    for at in [2_000, 9_000, 16_000] {
        let alone_ms = stream.within(2_500..=5_000);
        scenario = scenario
            .fault_at(
                at,
                blocked(
                    Ends::Nodes,
                    Ends::Nodes,
                    DATA_PLANE,
                    alone_ms + stream.within(0..=4_000),
                ),
            )
            .fault_at(
                at + alone_ms,
                aimed(LEADER, crash(stream.within(500..=3_000))),
            );
    }
    scenario
}

/// Uploads fail while size retention trims a tiered log.
pub(super) fn failed_uploads(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let fault = *stream.pick(&[
        StoreFault::Throttled,
        StoreFault::ReadOnly,
        StoreFault::Late,
    ]);
    let at = stream.within(3_000..=8_000);
    scenario
        .tiered()
        .property("log.retention.check.interval.ms", "500")
        .topic("t", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "2048")
        .config("retention.bytes", "16384")
        .producers(producer())
        .fault_at(at, Fault::Store(fault, stream.within(4_000..=10_000)))
        .lasting_ms(24_000)
}
