//! Focused scenarios that hold a short window open, or hit it many times: between a step and its fsync, commit or announcement.

use seedlog_sim::{
    disk::Corruption,
    group::{Group, Protocol},
    history::Acks,
    network::Ends,
    plan::{Aim, Audit, Fault, Glob, Order, PlannedDiskFault},
    random::Stream,
    scenario::{CONTROL_PLANE, DATA_PLANE, FlushPolicy, Producers, Scenario},
    transaction::{Processor, TransactionStep},
};

use super::replication::{aimed, blocked, power_loss, restart, slow};
use seedlog_core::ids::NodeId;

fn producer() -> Producers {
    Producers {
        records: (1, 3),
        pause_ms: (20, 100),
        ..Producers::new(1, Acks::All)
    }
}

/// Requests and jobs overlap on the files that partitions share, and the power fails as the first completes.
pub(super) fn overlaps(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for at in (1_000..15_000).step_by(1_000) {
        for partition_ref in 0..3 {
            scenario = scenario.fault_at(
                at + stream.below(5),
                Fault::Audit {
                    audit: Audit::DeleteRecords,
                    partition_ref,
                },
            );
        }
        let operation = *stream.pick(&["log-start-moved", "file-renamed"]);
        scenario = scenario.fault_at(
            at,
            Fault::After(
                operation.to_owned(),
                stream.magnitude(10..=5_000),
                power_loss(0, 10).into(),
            ),
        );
    }
    scenario
        .topic("t0", 3, FlushPolicy::Durable)
        .config("internal.segment.bytes", "2000")
        .producers(producer())
        .readers(1)
        .lasting_ms(15_000)
        .strict()
}

/// Partitions lose records that groups have consumed, and reuse their offsets.
pub(super) fn reused_offsets(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for _ in 0..2 {
        scenario = scenario.fault_at(stream.within(3_000..=9_000), power_loss(0, 10));
    }
    scenario
        .topic("t0", 2, FlushPolicy::Replicated)
        .producers(producer())
        .group(Group::new("app").members(1, Protocol::Eager))
        .share_group(2, 25)
        .lasting_ms(15_000)
        .strict()
}

/// A coordinator can send requests but cannot commit, and then dies. It must not have acted on what its successor lacks.
pub(super) fn uncommitted_state(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .processors(2, Processor::V1)
        .processors(2, Processor::V2);
    let coordinator = scenario.transaction_coordinator();
    for at in [2_000, 17_000, 32_000] {
        let step = if stream.one_in(4) {
            *stream.pick(TransactionStep::ALL)
        } else {
            TransactionStep::End
        };
        for nth in 1..=2 {
            let stall = aimed(
                coordinator,
                blocked(Ends::Node(NodeId(1)), Ends::After(nth), DATA_PLANE, 5_000),
            );
            if nth == 1 || stream.one_in(4) {
                scenario = scenario.fault_at(at, Fault::AtStep(step, 0, stall.into()));
            }
        }
        scenario = scenario.fault_at(at + 4_000, aimed(coordinator, power_loss(0, 4_000)));
    }
    scenario.lasting_ms(42_000).strict()
}

/// A follower misses a whole leader epoch, so it sees the same leader in a later one, over the same connection.
pub(super) fn missed_epoch(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let silence = |aim, for_ms| {
        aimed(
            aim,
            blocked(Ends::Node(NodeId(1)), Ends::Nodes, CONTROL_PLANE, for_ms),
        )
    };
    scenario
        .brokers(5)
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 1)
        .producers(producer())
        .fault_at(
            1_000,
            silence(
                Aim::Follower {
                    partition_ref: 0,
                    nth: stream.index(2),
                },
                20_000,
            ),
        )
        .fault_at(
            stream.within(1_000..=4_000),
            silence(Aim::Leader { partition_ref: 0 }, 6_000),
        )
        .fault_at(
            17_000,
            Fault::Ordered {
                order: Order::ElectPreferred { partition_ref: 0 },
            },
        )
        .lasting_ms(23_000)
        .strict()
}

/// Leaders change on a slow network, so rack-aware consumers meet high watermarks that are not current yet.
pub(super) fn rack_readers(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for at in (2_000..30_000).step_by(3_000) {
        scenario = scenario.fault_at(at, aimed(Aim::Leader { partition_ref: 0 }, restart(1)));
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 3)
        .producers(producer())
        .racks(&["a", "b", "c"])
        .property(
            "replica.selector.class",
            "org.apache.kafka.common.replica.RackAwareReplicaSelector",
        )
        .follower_readers(6)
        .fault_at(1, slow(DATA_PLANE, stream.within(10..=60), 30_000))
        .lasting_ms(30_000)
        .strict()
}

/// Indexes are lost, and lookups meet their rebuild on a disk that has no space for them.
pub(super) fn lost_indexes(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for at in (3_000..20_000).step_by(2_000) {
        let (corruption, file) = (
            *stream.pick(&[Corruption::Remove, Corruption::Remove, Corruption::Truncate]),
            Glob::new("t0-0/*index"),
        );
        scenario = scenario.fault_at(
            at,
            Fault::CorruptOffline {
                node: NodeId(1),
                corruption,
                file,
                down_ms: 10,
                clean: stream.one_in(2),
            },
        );
        if stream.one_in(2) {
            let fault = PlannedDiskFault::NoInodes { for_ms: 1_000 };
            scenario = scenario.fault_at(
                at,
                Fault::After(
                    "ready".to_owned(),
                    0,
                    Fault::Disk {
                        node: NodeId(1),
                        fault,
                    }
                    .into(),
                ),
            );
        }
        for audit in [
            Audit::Lookups,
            Audit::Lookups,
            Audit::Lookups,
            Audit::DeleteRecords,
        ] {
            scenario = scenario.fault_at(
                at + 600,
                Fault::Audit {
                    audit,
                    partition_ref: 0,
                },
            );
        }
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "4000")
        .config("index.interval.bytes", "200")
        .producers(producer())
        .lasting_ms(20_000)
        .strict()
}
