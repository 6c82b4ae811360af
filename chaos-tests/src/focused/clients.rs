//! Focused scenarios for idempotent producers, groups, transactions and compaction.

use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::{Corruption, Survival},
    group::{Group, MemberFault, Protocol},
    history::Acks,
    plan::{Audit, Cutover, Fault, Glob, PlannedDiskFault, SourceFault},
    random::Stream,
    scenario::{FlushPolicy, Producers, Scenario},
    transaction::{Processor, TransactionStep},
};

fn crash(stream: &mut Stream) -> Fault {
    Fault::Crash {
        node: NodeId(1),
        down_ms: stream.magnitude(1..=500),
    }
}

fn slow_producer() -> Producers {
    Producers {
        pause_ms: (100, 300),
        ..Producers::new(1, Acks::All)
    }
}

/// Appends fail for lack of space, and are retried.
pub(super) fn failed_writes(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for _ in 0..6 {
        let fault = PlannedDiskFault::FailWrite {
            file: Glob::new("t0-*.log"),
            times: 1,
            no_space: true,
            short: stream.one_in(2),
        };
        scenario = scenario.fault_at(
            stream.within(500..=6_000),
            Fault::Disk {
                node: NodeId(1),
                fault,
            },
        );
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "4000")
        .idempotent_producers(Producers::new(1, Acks::All))
        .shipped_producers(1)
        .readers(1)
        .fault_at(stream.within(500..=6_000), crash(stream))
        .lasting_ms(7_000)
}

/// The broker restarts while dead letters are pending, because their topic has no space.
pub(super) fn dead_letters(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut scenario = scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .producers(slow_producer())
        .share_group(2, *stream.pick(&[2, 3]))
        .dead_letters()
        .lasting_ms(20_000);
    for at in (3_000..20_000).step_by(4_000) {
        let fault = PlannedDiskFault::FailWrite {
            file: Glob::new("dlq*/*.log"),
            times: 3,
            no_space: true,
            short: false,
        };
        let node = NodeId(1);
        let crash = Fault::After(
            "disk-full".to_owned(),
            stream.magnitude(100..=500_000),
            crash(stream).into(),
        );
        scenario = scenario
            .fault_at(at, Fault::Disk { node, fault })
            .fault_at(at, crash);
    }
    scenario
}

/// A link is promoted after a group has moved early. No fault hides what the operator forgets or abandons.
pub(super) fn promotions(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let cutover_ms = stream.within(20_000..=27_000);
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .fault_at(
            stream.below(cutover_ms),
            Fault::Source(SourceFault::Compact),
        )
        .cluster_link(Cutover::Promote, cutover_ms)
        .lasting_ms(cutover_ms + 20_000)
}

/// KIP-848 members come and go while others revoke partitions.
pub(super) fn rebalances(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for at in (1_000..20_000).step_by(1_500) {
        let for_ms = stream.within(200..=4_000);
        let fault = *stream.pick(&[
            MemberFault::Leave { for_ms },
            MemberFault::Leave { for_ms },
            MemberFault::Zombie { for_ms },
        ]);
        scenario = scenario.fault_at(
            at,
            Fault::Member {
                member: stream.index(3),
                fault,
            },
        );
    }
    scenario
        .topic("t0", 4, FlushPolicy::Durable)
        .producers(slow_producer())
        .group(Group::new("app").members(3, Protocol::Consumer))
        .fault_at(stream.within(1..=20_000), crash(stream))
        .lasting_ms(20_000)
}

/// Instances of both protocol versions fence each other while the coordinator restarts.
pub(super) fn transactions(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for _ in 0..4 {
        let step = *stream.pick(TransactionStep::ALL);
        let fault = Fault::AtStep(
            step,
            stream.magnitude(100..=20_000),
            Box::new(crash(stream)),
        );
        scenario = scenario.fault_at(stream.within(1..=25_000), fault);
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .processors(1 + stream.index(2), Processor::V1)
        .processors(1 + stream.index(2), Processor::V2)
        .lasting_ms(30_000)
}

/// The cleaner runs on tombstones and aborted transactions, with one restart.
pub(super) fn compaction(scenario: Scenario, stream: &mut Stream) -> Scenario {
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .property("offsets.topic.num.partitions", "1")
        .property("transaction.state.log.num.partitions", "1")
        .property("log.cleaner.backoff.ms", "400")
        .property(
            "log.cleaner.io.buffer.load.factor",
            stream.pick::<&str>(&["0.9", "0.000001"]),
        )
        .fault_at(
            1,
            Fault::Audit {
                audit: Audit::CoordinatorCompaction,
                partition_ref: 0,
            },
        )
        .fault_at(stream.within(1..=20_000), crash(stream))
        .lasting_ms(20_000)
}

/// Audits run undisturbed, and then the broker reloads the state that they left.
pub(super) fn audits(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for audit in [
        Audit::Groups,
        Audit::Groups,
        Audit::Sequences,
        Audit::Records,
        Audit::Retention,
        Audit::Lookups,
        Audit::FetchSession,
        Audit::DeleteRecords,
    ] {
        scenario = scenario.fault_at(
            stream.within(1_000..=3_000),
            Fault::Audit {
                audit,
                partition_ref: 0,
            },
        );
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "2000")
        .property("log.retention.check.interval.ms", "500")
        .producers(slow_producer())
        .group(Group::new("app").members(1, Protocol::Manual))
        .fault_at(stream.within(3_500..=6_000), crash(stream))
}

/// Files are corrupted after a clean shutdown, so reads and lookups meet the corruption before recovery does.
pub(super) fn corrupt_files(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let mut files = vec![
        "t0-*.index",
        "t0-*.timeindex",
        "loop-*.txnindex",
        "t0-*.index",
        "t0-*.timeindex",
    ];
    files.extend(stream.one_in(2).then_some("t0-*.log"));
    for (at, file) in (3_000..).step_by(1_200).zip(files) {
        let corruption =
            *stream.pick(&[Corruption::FlipBit, Corruption::Truncate, Corruption::Zero]);
        scenario = scenario
            .fault_at(
                at,
                Fault::CorruptOffline {
                    node: NodeId(1),
                    corruption,
                    file: Glob::new(file),
                    down_ms: 10,
                    clean: true,
                },
            )
            .fault_at(
                at + 600,
                Fault::Audit {
                    audit: Audit::Lookups,
                    partition_ref: 0,
                },
            );
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "20000")
        .config(
            "index.interval.bytes",
            &stream.magnitude(1..=8_000).to_string(),
        )
        .producers(Producers::new(1, Acks::All))
        .processors(1, Processor::V2)
        .beyond_budget()
}

/// The offsets topic and a client's topic are created on first use, while a broker restarts.
pub(super) fn first_use(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for audit in [Audit::Groups, Audit::Groups, Audit::Defaults] {
        scenario = scenario.fault_at(
            stream.within(100..=120),
            Fault::Audit {
                audit,
                partition_ref: 0,
            },
        );
    }
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .property("offsets.topic.num.partitions", "2")
        .property("group.initial.rebalance.delay.ms", "100")
        .property("group.consumer.min.session.timeout.ms", "6000")
        .property("group.consumer.session.timeout.ms", "6000")
        .fault_at(stream.within(100..=140), crash(stream))
        .lasting_ms(5_000)
}

/// A coordinator loads acknowledged commits that lie above its checkpointed high watermark.
pub(super) fn coordinator_restart(scenario: Scenario, stream: &mut Stream) -> Scenario {
    let at = stream.within(2_000..=4_000);
    let protocol = *stream.pick(&[Protocol::Manual, Protocol::Eager, Protocol::Consumer]);
    scenario
        .topic("t0", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .producers(slow_producer())
        .group(Group::new("app").members(1, protocol))
        .property("replica.high.watermark.checkpoint.interval.ms", "60000")
        // No later commit hides a lost one.
        .fault_at(at, Fault::Lull { for_ms: 20_000 })
        .fault_at(
            at + stream.within(500..=3_000),
            Fault::PowerLossAll {
                down_ms: 100,
                survival: Survival::Mixed,
            },
        )
}
