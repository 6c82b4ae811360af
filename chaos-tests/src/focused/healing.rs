//! Focused scenarios for replica repair and failure detection.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::{Corruption, Survival},
    history::Acks,
    plan::{Audit, Fault, Glob, LinkFault, node_id},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
};

/// Corrupts or removes one replica of `t0-0`, if the budget allows it.
pub(crate) fn corrupt_replica(
    scenario: Scenario,
    node: usize,
    at: u64,
    stream: &mut Stream,
) -> Scenario {
    let down_ms = stream.magnitude(2..=500);
    let fault = |corruption, file| Fault::CorruptOffline {
        node: node_id(node),
        corruption,
        file: Glob::new(file),
        down_ms,
        clean: false,
    };
    let corruption = *stream.pick(&[
        Corruption::RemoveDirectory,
        Corruption::Truncate,
        Corruption::Zero,
    ]);
    // Without its epoch checkpoint, recovery reads the whole log.
    scenario
        .fault_at(at, fault(Corruption::Zero, "t0-0/leader-epoch-checkpoint"))
        .fault_at(at + 1, fault(corruption, "t0-0/*.log"))
}

fn with_load(scenario: Scenario, flush_policy: FlushPolicy) -> Scenario {
    let producers = Producers {
        pause_ms: (20, 100),
        ..Producers::new(1, Acks::All)
    };
    scenario
        .topic("t0", 1, flush_policy)
        .producers(producers)
        .readers(1)
}

/// The repairing node, or another one, fails in the middle of a repair.
pub(super) fn repair(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let flush_policy = *stream.pick(&[
        FlushPolicy::Durable,
        FlushPolicy::Durable,
        FlushPolicy::Replicated,
    ]);
    let scenario = with_load(scenario, flush_policy)
        .replication(3, *stream.pick(&[2, 3]))
        .lasting_ms(10_000);
    let victim = stream.index(3);
    // Only a replica that stopped cleanly is still in the ELR when it finds the loss.
    let mut scenario = if stream.one_in(2) {
        let file = Glob::new("t0-0/*.log");
        scenario.fault_at(
            2_000,
            Fault::CorruptOffline {
                node: node_id(victim),
                corruption: Corruption::RemoveDirectory,
                file,
                down_ms: 300,
                clean: true,
            },
        )
    } else {
        corrupt_replica(scenario, victim, 3_000, stream)
    };
    for _ in 0..stream.below(4) {
        let node = if stream.one_in(3) {
            stream.index(3)
        } else {
            victim
        };
        let down_ms = stream.magnitude(1..=300);
        let fault = match stream.below(3) {
            0 => Fault::Crash {
                node: node_id(node),
                down_ms,
            },
            1 => Fault::PowerLoss {
                node: node_id(node),
                down_ms,
                survival: Survival::Mixed,
            },
            _ => Fault::Link {
                node: node_id(node),
                fault: LinkFault::Stall { for_ms: 6_000 },
            },
        };
        scenario = scenario.fault_at(3_000 + stream.magnitude(20..=1_000), fault);
    }
    scenario
}

fn with_compaction_audit(scenario: Scenario) -> Scenario {
    let audit = Audit::Compaction;
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .property("log.cleaner.backoff.ms", "400")
        .fault_at(
            1,
            Fault::Audit {
                audit,
                partition_ref: 0,
            },
        )
        .lasting_ms(30_000)
}

/// A disk is restored from a backup that predates tombstones which have since expired.
pub(super) fn stale_replica(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let node = node_id(stream.index(3));
    let restore = Fault::Restore {
        node,
        directory: None,
        down_ms: stream.magnitude(1..=1_000),
    };
    with_compaction_audit(scenario)
        .fault_at(stream.within(3_000..=8_000), Fault::Snapshot { node })
        .fault_at(stream.within(15_000..=24_000), restore)
}

/// One node loses segments of a compacted log, where a gap in the offsets proves nothing.
pub(super) fn missing_segments(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let node = node_id(stream.index(3));
    (1..=3).fold(with_compaction_audit(scenario), |scenario, round| {
        let fault = Fault::CorruptOffline {
            node,
            corruption: Corruption::Remove,
            file: Glob::new("audit-*-compacted-0/*.log"),
            down_ms: stream.magnitude(1..=500),
            clean: stream.one_in(2),
        };
        scenario.fault_at(7_000 * round + stream.within(0..=2_000), fault)
    })
}

/// All nodes crash at once, and one never returns.
pub(super) fn lost_node(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let (at, node) = (stream.within(1_000..=3_000), stream.index(3));
    let mut scenario = scenario
        .topic("t0", 2, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(Producers::new(1, Acks::All));
    for node in 0..3 {
        let down_ms = stream.magnitude(1..=1_000);
        scenario = scenario.fault_at(
            at,
            Fault::Crash {
                node: node_id(node),
                down_ms,
            },
        );
    }
    scenario
        .fault_at(
            at,
            Fault::NeverReturn {
                node: node_id(node),
            },
        )
        .lasting_ms(5_000)
}

/// The only replica of a partition is lost.
pub(super) fn only_replica(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let fault = Fault::CorruptOffline {
        node: NodeId(1),
        corruption: Corruption::RemoveDirectory,
        file: Glob::new("t0-0/*.log"),
        down_ms: stream.magnitude(1..=500),
        clean: stream.one_in(2),
    };
    with_load(scenario, FlushPolicy::Durable)
        .beyond_budget()
        .lasting_ms(5_000)
        .fault_at(3_000, fault)
}

/// Live nodes reset and refuse connections.
pub(super) fn false_alarms(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = with_load(scenario, FlushPolicy::Durable)
        .replication(3, 2)
        .lasting_ms(10_000);
    for round in 0..8 {
        let (node, at) = (
            node_id(stream.index(3)),
            1_000 * round + stream.within(500..=1_400),
        );
        if round > 0 {
            let fault = LinkFault::Refuse {
                for_ms: stream.magnitude(10..=2_000),
            };
            scenario = scenario.fault_at(at - 1, Fault::Link { node, fault });
        }
        scenario = scenario.fault_at(
            at,
            Fault::Link {
                node,
                fault: LinkFault::Reset,
            },
        );
    }
    scenario
}
