//! Idempotent producers, consumer groups, transactions, share groups, schemas and cluster links on three brokers, while leaders,
//! coordinators and members fail.

use seedlog_chaos_tests::seeds::{activity, check, effective};
use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::{Corruption, Survival},
    group::{Group, MemberFault, Protocol},
    history::Acks,
    plan::{Aim, ClockFault, Cutover, Fault, Glob, OperatorFault, SourceFault, node_id},
    report::Report,
    scenario::{FlushPolicy, Producers, Scenario, SchemasTopic},
    transaction::{Processor, TransactionStep},
};

const CRASH: Fault = Fault::Crash {
    node: NodeId(1),
    down_ms: 3_000,
};
const BLACKOUT: Fault = Fault::PowerLossAll {
    down_ms: 200,
    survival: Survival::Nothing,
};

fn scenario(name: &str) -> Scenario {
    Scenario::new("applications", name)
        .brokers(3)
        .property("broker.session.timeout.ms", "2000")
        .property("broker.heartbeat.interval.ms", "300")
        .property("replica.socket.timeout.ms", "3000")
        .topic("orders", 4, FlushPolicy::Durable)
        .replication(3, 2)
        .config("internal.segment.bytes", "8192")
        .idempotent_producers(Producers {
            pause_ms: (1, 250),
            ..Producers::new(1, Acks::All)
        })
        .lasting_ms(25_000)
}

fn aimed(at: Aim, fault: Fault) -> Fault {
    Fault::Aimed {
        at,
        fault: Box::new(fault),
    }
}

const fn member(member: usize, fault: MemberFault) -> Fault {
    Fault::Member { member, fault }
}

/// Asserts that all checkers pass without a data loss exemption, and that the `activities` occurred.
fn run(scenario: &Scenario, activities: &[&str]) -> Vec<Report> {
    let reports = check(2, scenario);
    for name in activities {
        assert!(activity(&reports, name) > 0, "no {name}");
    }
    for report in &reports {
        let mut allowed = report.findings.allowed.keys();
        assert!(
            !allowed.any(|what| what.contains("group") || what.contains("loss")),
            "{report}"
        );
    }
    reports
}

/// A zombie commits after its session, the coordinator crashes in a rebalance, then its successor is paused past a session.
fn churn(name: &str, group: Group, assignment: &str) {
    let scenario = scenario(name).group(group);
    let coordinator = scenario.coordinator("g");
    let scenario = scenario
        .fault_at(4_000, member(0, MemberFault::Zombie { for_ms: 6_000 }))
        .fault_at(11_000, member(1, MemberFault::Leave { for_ms: 1_000 }))
        .fault_at(11_020, aimed(coordinator, CRASH))
        .fault_at(16_000, member(2, MemberFault::Stall { for_ms: 7_000 }))
        .fault_at(
            18_000,
            aimed(
                coordinator,
                Fault::Pause {
                    node: NodeId(1),
                    for_ms: 5_000,
                },
            ),
        )
        .fault_at(24_000, member(0, MemberFault::CrashWhileJoining));
    let reports = run(&scenario, &[assignment, "commit", "commit-fenced"]);
    for kind in [
        "member-zombie",
        "member-leave",
        "member-stall",
        "crash",
        "pause",
    ] {
        assert!(effective(&reports, kind) > 0, "no {kind}");
    }
}

#[test]
fn retries_across_failovers_are_stored_once_and_in_order() {
    let scenario = scenario("retries_across_failovers_are_stored_once_and_in_order")
        .shipped_producers(1)
        .fault_at(3_000, aimed(Aim::Leader { partition_ref: 0 }, CRASH))
        .fault_at(9_000, aimed(Aim::Controller, CRASH))
        .fault_at(
            15_000,
            aimed(
                Aim::Leader { partition_ref: 1 },
                Fault::Pause {
                    node: NodeId(1),
                    for_ms: 6_000,
                },
            ),
        );
    run(
        &scenario,
        &["idempotent-retry", "shipped-retry", "sequence-gap"],
    );
}

#[test]
fn producer_state_survives_power_loss_and_corrupt_snapshots() {
    let mut scenario = scenario("producer_state_survives_power_loss_and_corrupt_snapshots")
        .fault_at(10_000, BLACKOUT);
    for node in 0..3 {
        for corruption in [
            Corruption::FlipBit,
            Corruption::Truncate,
            Corruption::Zero,
            Corruption::Remove,
        ] {
            let file = Glob::new("*.snapshot");
            scenario = scenario.fault_at(
                10_010,
                Fault::CorruptOffline {
                    node: node_id(node),
                    corruption,
                    file,
                    down_ms: 200,
                    clean: false,
                },
            );
        }
    }
    let reports = run(&scenario, &["idempotent-retry"]);
    assert!(
        effective(&reports, "bit-flip") > 0,
        "no snapshot was corrupted"
    );
}

#[test]
fn eager_group_survives_churn() {
    let group = Group::new("g").members(3, Protocol::Eager);
    churn("eager_group_survives_churn", group, "eager-assignment");
}

#[test]
fn cooperative_group_survives_churn() {
    let group = Group::new("g").members(3, Protocol::Cooperative);
    churn(
        "cooperative_group_survives_churn",
        group,
        "cooperative-assignment",
    );
}

#[test]
fn static_group_survives_churn() {
    let group = Group::new("g").static_members(3, Protocol::Eager);
    churn("static_group_survives_churn", group, "static-assignment");
}

#[test]
fn consumer_protocol_group_survives_churn() {
    let group = Group::new("g")
        .members(1, Protocol::Consumer)
        .static_members(2, Protocol::Consumer);
    churn(
        "consumer_protocol_group_survives_churn",
        group,
        "consumer-assignment",
    );
}

/// The only KIP-848 member leaves and returns, so the group is downgraded and upgraded online.
#[test]
fn mixed_group_survives_churn() {
    let group = Group::new("g")
        .members(1, Protocol::Eager)
        .members(1, Protocol::Consumer)
        .members(1, Protocol::Shipped);
    churn("mixed_group_survives_churn", group, "shipped-assignment");
}

#[test]
fn committed_offsets_survive_power_loss_of_all() {
    let scenario = scenario("committed_offsets_survive_power_loss_of_all")
        .group(Group::new("g").members(2, Protocol::Consumer))
        .group(Group::new("h").members(1, Protocol::Manual))
        .fault_at(5_000, BLACKOUT)
        .fault_at(15_000, BLACKOUT);
    let reports = run(&scenario, &["commit", "manual-assignment", "offset-fetch"]);
    assert!(effective(&reports, "power-loss-all") > 0);
}

#[test]
fn offsets_of_an_idle_member_outlive_their_retention() {
    let scenario = scenario("offsets_of_an_idle_member_outlive_their_retention")
        .property("offsets.retention.minutes", "1")
        .property("offsets.retention.check.interval.ms", "500")
        .group(Group::new("g").members(1, Protocol::Eager))
        .fault_at(3_000, Fault::Lull { for_ms: 30_000 });
    let jump = aimed(
        scenario.coordinator("g"),
        Fault::Clock {
            node: NodeId(1),
            fault: ClockFault::Jump { by_ms: 120_000 },
        },
    );
    let reports = run(
        &scenario.fault_at(10_000, jump),
        &["commit", "offset-fetch"],
    );
    assert!(effective(&reports, "clock-jump") > 0);
}

fn loops(name: &str) -> Scenario {
    Scenario::new("applications", name)
        .brokers(3)
        .property("broker.session.timeout.ms", "2000")
        .property("broker.heartbeat.interval.ms", "300")
        .property("replica.socket.timeout.ms", "3000")
        .topic("orders", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .lasting_ms(30_000)
}

fn fail_over_at(name: &str, processor: Processor, steps: &[TransactionStep], commit: &str) {
    let mut scenario = loops(name).processors(1, processor);
    let crash = Box::new(aimed(scenario.transaction_coordinator(), CRASH));
    for (at, step) in (0..).step_by(10_000).zip(steps) {
        scenario = scenario
            .fault_at(at, Fault::AtStep(*step, 1_500, crash.clone()))
            .lasting_ms(at + 15_000);
    }
    let reports = run(&scenario, &[commit, "txn-abort", "txn-final-read"]);
    assert_eq!(
        effective(&reports, "crash"),
        (steps.len() * reports.len()) as u64
    );
}

#[test]
fn v1_transactions_survive_a_failover_at_each_step() {
    fail_over_at(
        "v1_transactions_survive_a_failover_at_each_step",
        Processor::V1,
        TransactionStep::ALL,
        "txn-v1-commit",
    );
}

#[test]
fn v2_transactions_survive_a_failover_at_each_step() {
    use TransactionStep::{CommitOffsets, End, Init, Markers, Produce};
    fail_over_at(
        "v2_transactions_survive_a_failover_at_each_step",
        Processor::V2,
        &[Init, Produce, CommitOffsets, End, Markers],
        "txn-v2-commit",
    );
}

#[test]
fn instances_of_a_transactional_id_fence_each_other() {
    let scenario = loops("instances_of_a_transactional_id_fence_each_other")
        .processors(2, Processor::V1)
        .processors(2, Processor::V2);
    run(
        &scenario,
        &[
            "txn-v1-commit",
            "txn-v2-commit",
            "txn-restart",
            "txn-late-write",
            "txn-late-end",
            "txn-late-marker",
            "txn-final-read",
        ],
    );
}

#[test]
fn transactions_survive_power_loss_of_all() {
    let scenario = loops("transactions_survive_power_loss_of_all")
        .processors(2, Processor::Shipped)
        .processors(1, Processor::V2)
        .fault_at(
            5_000,
            Fault::AtStep(TransactionStep::Markers, 0, Box::new(BLACKOUT)),
        )
        .fault_at(18_000, BLACKOUT);
    let reports = run(
        &scenario,
        &["shipped-txn-commit", "txn-v2-commit", "txn-final-read"],
    );
    assert!(effective(&reports, "power-loss-all") > 0);
}

#[test]
fn share_group_survives_failovers_of_its_leaders_and_coordinators() {
    let mut scenario = scenario("share_group_survives_failovers_of_its_leaders_and_coordinators")
        .processors(1, Processor::V2)
        .share_group(3, 25);
    let faults = [
        aimed(scenario.share_coordinator(), CRASH),
        aimed(Aim::Leader { partition_ref: 0 }, CRASH),
        BLACKOUT,
    ];
    for (at, fault) in (2_000..).step_by(8_000).zip(faults) {
        scenario = scenario.fault_at(at, Fault::AtAcknowledgement(1_500, Box::new(fault)));
    }
    let reports = run(
        &scenario,
        &["share-delivery", "share-redelivery", "share-no-lag"],
    );
    assert_eq!(effective(&reports, "crash"), 2 * reports.len() as u64);
}

#[test]
fn dead_letters_survive_failovers_and_power_loss() {
    let mut scenario = scenario("dead_letters_survive_failovers_and_power_loss")
        .share_group(3, 2)
        .dead_letters();
    let faults = [
        aimed(scenario.dead_letter_leader(), CRASH),
        aimed(Aim::Leader { partition_ref: 0 }, CRASH),
        BLACKOUT,
    ];
    for (at, fault) in (2_000..).step_by(8_000).zip(faults) {
        scenario = scenario.fault_at(at, Fault::AtAcknowledgement(1_500, Box::new(fault)));
    }
    let reports = run(&scenario, &["share-dead-letter", "share-no-lag"]);
    assert_eq!(effective(&reports, "crash"), 2 * reports.len() as u64);
}

#[test]
fn schemas_survive_compaction_a_failover_and_power_loss_of_all() {
    let scenario = scenario("schemas_survive_compaction_a_failover_and_power_loss_of_all")
        .schema_registry(4, SchemasTopic::Compacted)
        .fault_at(8_000, aimed(Aim::SchemaRegistry, CRASH))
        .fault_at(18_000, BLACKOUT);
    let reports = run(
        &scenario,
        &[
            "schema-registration",
            "schema-permanent-delete",
            "schema-final-read",
        ],
    );
    assert_eq!(effective(&reports, "crash"), reports.len() as u64);
    assert!(
        reports
            .iter()
            .all(|it| it.tally.events.contains_key("log-compacted"))
    );
}

/// Without other clients, and with a source whose faults stop no mirror.
fn link(name: &str, cutover: Cutover) -> Scenario {
    use SourceFault::{AddPartition, Compact, Elect, Gap, Trim};
    let scenario = Scenario::new("applications", name)
        .brokers(3)
        .topic("orders", 1, FlushPolicy::Durable)
        .replication(3, 2)
        .cluster_link(cutover, 12_000)
        .lasting_ms(28_000)
        .fault_at(5_000, aimed(Aim::Mirror, CRASH));
    let faults = (0..)
        .step_by(1_500)
        .zip([Compact, Gap(5 << 30), AddPartition, Elect(1), Trim(0)]);
    faults.fold(scenario, |it, (at, fault)| {
        it.fault_at(at, Fault::Source(fault))
    })
}

#[test]
fn promotion_keeps_every_record_and_offset() {
    let scenario = link("promotion_keeps_every_record_and_offset", Cutover::Promote)
        .fault_at(14_000, BLACKOUT);
    run(
        &scenario,
        &[
            "link-promoted",
            "mirrored-offset",
            "mirror-write-rejected",
            "write-after-cutover",
        ],
    );
}

/// Every broker loses its memory after the link has seen the consumer commit twice, and before the promotion.
#[test]
fn promotion_sees_every_group_although_the_brokers_restart() {
    use SourceFault::{StaleListing, StrayConsumer, UnmatchedGroup};
    let name = "promotion_sees_every_group_although_the_brokers_restart";
    let scenario = link(name, Cutover::Promote)
        .cluster_link(Cutover::Promote, 36_000)
        .lasting_ms(45_000)
        .fault_at(1_000, Fault::Source(StrayConsumer(15_000)))
        .fault_at(1_000, Fault::Source(UnmatchedGroup(true)))
        .fault_at(1_000, Fault::Source(StaleListing))
        .fault_at(35_000, BLACKOUT);
    run(
        &scenario,
        &[
            "link-promoted",
            "stray-consumer-named",
            "unmatched-group-named",
        ],
    );
}

#[test]
fn failover_needs_no_source_and_aborts_its_transactions() {
    let scenario = link(
        "failover_needs_no_source_and_aborts_its_transactions",
        Cutover::Failover,
    )
    .fault_at(11_000, Fault::Source(SourceFault::Unreachable(20_000)))
    .fault_at(18_000, BLACKOUT);
    run(
        &scenario,
        &["link-failed-over", "failover-abort", "late-write-reported"],
    );
}

#[test]
fn mirror_stops_when_its_source_loses_a_tail() {
    let scenario = link(
        "mirror_stops_when_its_source_loses_a_tail",
        Cutover::Promote,
    )
    .fault_at(3_500, Fault::Source(SourceFault::LoseTail(0)));
    run(&scenario, &["mirror-failed"]);
}

fn single_link(name: &str) -> Scenario {
    Scenario::new("applications", name)
        .topic("orders", 1, FlushPolicy::Durable)
        .cluster_link(Cutover::Failover, 100_000)
}

/// No leader that saw the empty partition survives.
#[test]
fn empty_mirror_reports_the_offsets_that_it_skips() {
    let scenario = single_link("empty_mirror_reports_the_offsets_that_it_skips")
        .lasting_ms(20_000)
        .fault_at(500, Fault::Source(SourceFault::AddPartition))
        .fault_at(3_000, Fault::Source(SourceFault::Unreachable(15_000)))
        .fault_at(4_000, CRASH)
        .fault_at(17_000, Fault::Source(SourceFault::Trim(3)));
    assert!(activity(&check(8, &scenario), "mirror-skipped") > 0);
}

/// The source's tombstones expire during its outage, on the seeds with a short `delete.retention.ms`.
#[test]
fn clock_that_was_ahead_hides_no_missed_tombstone() {
    let clock = |off_ms| {
        Fault::Operator(OperatorFault::SetClock {
            node: NodeId(1),
            off_ms,
        })
    };
    let scenario = single_link("clock_that_was_ahead_hides_no_missed_tombstone")
        .lasting_ms(45_000)
        .fault_at(3_000, clock(86_400_000))
        .fault_at(6_000, clock(0))
        .fault_at(10_000, Fault::Source(SourceFault::Unreachable(33_000)))
        .fault_at(26_000, Fault::Source(SourceFault::Compact))
        .fault_at(42_000, Fault::Source(SourceFault::Compact));
    assert!(activity(&check(8, &scenario), "mirror-failed") > 0);
}
