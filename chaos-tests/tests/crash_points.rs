//! Kills and power losses before, during and after each storage operation.

use seedlog_chaos_tests::seeds::{check, effective, events, seeds};
use seedlog_core::{
    ids::NodeId,
    planted::{Planted, PlantedSet},
};
use seedlog_sim::{
    broker::real_brokers,
    disk::Survival,
    history::Acks,
    plan::{Audit, Decisive, Fault, Glob, Moment, OpKind, Trigger, node_id},
    scenario::{FlushPolicy, Producers, Scenario},
};

fn scenario(name: &str) -> Scenario {
    Scenario::new("crash_points", name)
        .topic("orders", 1, FlushPolicy::Durable)
        .config("internal.segment.bytes", "2048")
        .config("index.interval.bytes", "1")
        .producers(Producers::new(1, Acks::All))
        .readers(1)
        .lasting_ms(1_500)
}

fn at(nth: u64, moment: Moment) -> Trigger {
    Trigger::Storage {
        node: NodeId(1),
        kind: OpKind::Any,
        file: Glob::new("*orders-0*"),
        nth,
        moment,
    }
}

const MOMENTS: [Moment; 3] = [Moment::Before, Moment::Within(500), Moment::After];

/// An interrupted segment roll is completed or undone. The power fails before, during and after every storage operation in the
/// partition's directory over several rolls, and no acknowledged record is lost.
#[test]
fn power_loss_at_every_storage_operation_of_a_roll_is_survived() {
    let (down_ms, survival) = (1, Survival::Scattered);
    for (nth, moment) in (1..50).flat_map(|nth| MOMENTS.map(|moment| (nth, moment))) {
        let scenario = scenario("power_loss_at_every_storage_operation_of_a_roll_is_survived")
            .fault(
                at(nth, moment),
                Fault::PowerLoss {
                    node: NodeId(1),
                    down_ms,
                    survival,
                },
            );
        for seed in seeds(1) {
            let report = scenario.run(seed ^ nth, &real_brokers());
            report.assert_ok();
            assert_eq!(report.tally.faults["power-loss"].effective, 1, "{report}");
            assert!(report.tally.events["segment-rolled"] > 1, "{report}");
        }
    }
}

/// The same with a kill, which preserves the page cache.
#[test]
fn kill_at_every_storage_operation_of_a_roll_is_survived() {
    let kill = Fault::Crash {
        node: NodeId(1),
        down_ms: 1,
    };
    for (nth, moment) in (1..50).flat_map(|nth| MOMENTS.map(|moment| (nth, moment))) {
        let scenario = scenario("kill_at_every_storage_operation_of_a_roll_is_survived")
            .fault(at(nth, moment), kill.clone());
        for seed in seeds(1) {
            let report = scenario.run(seed ^ nth, &real_brokers());
            report.assert_ok();
            assert_eq!(report.tally.faults["crash"].effective, 1, "{report}");
        }
    }
}

/// An interrupted bootstrap leaves a usable log directory. The node crashes before, during and after every storage operation of
/// the bootstrap, crashes again during the next start, and then serves. Its identity, vote, first metadata records and
/// registration are written concurrently, so a power loss may leave any subset of them, each possibly torn.
#[test]
fn death_at_every_storage_operation_of_a_first_start_is_survived() {
    let kill = Fault::Crash {
        node: NodeId(1),
        down_ms: 1,
    };
    let losses = [Survival::Nothing, Survival::Scattered].map(|survival| Fault::PowerLoss {
        node: NodeId(1),
        down_ms: 1,
        survival,
    });
    let any = |nth, moment| Trigger::Storage {
        node: NodeId(1),
        kind: OpKind::Any,
        file: Glob::new("*"),
        nth,
        moment,
    };
    let mut deaths = 0;
    for death in losses.into_iter().chain([kill]) {
        for (nth, moment) in (1..45).flat_map(|nth| MOMENTS.map(|moment| (nth, moment))) {
            let name = "death_at_every_storage_operation_of_a_first_start_is_survived";
            for seed in seeds(1) {
                let again = nth + 1 + (seed + nth) % 29;
                let scenario = scenario(name)
                    .fault(any(nth, moment), death.clone())
                    .fault(any(again, Moment::After), death.clone());
                let report = scenario.run(seed ^ nth, &real_brokers());
                report.assert_ok();
                let kind = death.kind();
                assert!(report.tally.faults[kind].effective >= 1, "{report}");
                deaths += effective(&[report], kind);
            }
        }
    }
    // The first crash may have cancelled the operation that would trigger the second.
    assert!(deaths > 700, "{deaths}");
}

/// The flushed offset checkpoint never overstates what is durable. After a crash at any operation on its file, the log opens
/// intact and is not reported as corrupt.
#[test]
fn crash_at_every_flushed_offset_file_operation_is_survived() {
    let kill = Fault::Crash {
        node: NodeId(1),
        down_ms: 1,
    };
    let losses = [Survival::Nothing, Survival::Scattered].map(|survival| Fault::PowerLoss {
        node: NodeId(1),
        down_ms: 1,
        survival,
    });
    for death in losses.into_iter().chain([kill]) {
        for (nth, moment) in (1..24).flat_map(|nth| MOMENTS.map(|moment| (nth, moment))) {
            let when = Trigger::Storage {
                node: NodeId(1),
                kind: OpKind::Any,
                file: Glob::new("synced-marks"),
                nth,
                moment,
            };
            let name = "crash_at_every_flushed_offset_file_operation_is_survived";
            let scenario = scenario(name).fault(when, death.clone());
            for seed in seeds(1) {
                let report = scenario.run(seed ^ nth, &real_brokers());
                report.assert_ok();
                let kind = death.kind();
                assert_eq!(report.tally.faults[kind].effective, 1, "{report}");
                let offline = report.tally.events.get("partition-offline");
                assert_eq!(offline, None, "{report}");
            }
        }
    }
}

/// A clean shutdown may start between any two operations while a log opens, rolls or appends. It completes and loses nothing.
#[test]
fn clean_stop_at_every_storage_operation_is_orderly() {
    let stop = |down_ms| Fault::CleanStop {
        node: NodeId(1),
        down_ms,
    };
    let mut stops = 0;
    for nth in 1..80 {
        let scenario = scenario("clean_stop_at_every_storage_operation_is_orderly")
            .fault_at(100, stop(5))
            .fault(at(nth, Moment::Before), stop(1));
        for seed in seeds(1) {
            let report = scenario.run(seed ^ nth, &real_brokers());
            report.assert_ok();
            stops += effective(&[report], "clean-stop");
        }
    }
    // A node that is still recovering does not shut down cleanly.
    assert!(stops > 120, "{stops}");
}

/// A shutdown during recovery does not declare unclosed logs clean (B45): the next start trusts no checkpoint that is older than
/// the recovered data.
#[test]
fn shutdown_during_recovery_leaves_unclosed_logs_unclean() {
    let ready = Trigger::Event {
        node: NodeId(1),
        event: Decisive::Ready,
        nth: 1,
        after_ms: 0,
    };
    let crash = Fault::Crash {
        node: NodeId(1),
        down_ms: 5,
    };
    let stop = Fault::CleanStop {
        node: NodeId(1),
        down_ms: 5,
    };
    let name = "shutdown_during_recovery_leaves_unclosed_logs_unclean";
    let scenario = Scenario::new("crash_points", name)
        .topic("orders", 6, FlushPolicy::Durable)
        .producers(Producers::new(3, Acks::All))
        .readers(1)
        .lasting_ms(4_000)
        .fault_at(1_500, crash)
        .fault(ready, stop);
    let reports = check(6, &scenario);
    assert_eq!(effective(&reports, "clean-stop"), reports.len() as u64);
}

/// Recovery can be interrupted repeatedly, at any operation.
#[test]
fn power_loss_at_every_storage_operation_of_a_recovery_is_survived() {
    let loss = |down_ms| Fault::PowerLoss {
        node: NodeId(1),
        down_ms,
        survival: Survival::Mixed,
    };
    for nth in 1..40 {
        let storage = Trigger::Storage {
            node: NodeId(1),
            kind: OpKind::Any,
            file: Glob::any(),
            nth: 400 + nth,
            moment: MOMENTS[nth as usize % 3],
        };
        let scenario = scenario("power_loss_at_every_storage_operation_of_a_recovery_is_survived")
            .fault_at(700, loss(1))
            .fault(storage, loss(2));
        let report = scenario.run(nth, &real_brokers());
        report.assert_ok();
    }
}

/// Recovery truncates a write torn by a power loss, and keeps the records acknowledged before it.
#[test]
fn only_the_torn_tail_is_truncated() {
    let torn = |nth, permille| Trigger::Storage {
        node: NodeId(1),
        kind: OpKind::Write,
        file: Glob::new("*orders-0*.log"),
        nth,
        moment: Moment::Within(permille),
    };
    let kill = Fault::Crash {
        node: NodeId(1),
        down_ms: 5,
    };
    // With the journal, a replay repairs most torn writes, and recovery has nothing to truncate.
    let scenario = scenario("only_the_torn_tail_is_truncated")
        .property("seedlog.journal.bytes", "0")
        .fault(torn(5, 900), kill.clone())
        .fault(torn(9, 500), kill.clone())
        .fault(torn(14, 10), kill);
    let reports = check(10, &scenario);
    assert_eq!(effective(&reports, "crash"), 3 * reports.len() as u64);
    assert!(events(&reports, "tail-cut") >= 2 * reports.len() as u64);
}

/// The broker serves again after eight consecutive kills, some of them during recovery.
#[test]
fn restart_storm_ends_in_service() {
    let kill = Fault::Crash {
        node: NodeId(1),
        down_ms: 1,
    };
    let opened = |nth| Trigger::Event {
        node: NodeId(1),
        event: Decisive::LogOpened,
        nth,
        after_ms: 0,
    };
    let scenario = (0..5)
        .fold(scenario("restart_storm_ends_in_service"), |scenario, n| {
            scenario.fault_at(500 + 40 * n, kill.clone())
        })
        .fault(opened(1), kill.clone())
        .fault(opened(2), kill.clone())
        .fault(opened(3), kill);
    let reports = check(10, &scenario);
    assert!(effective(&reports, "crash") >= 6 * reports.len() as u64);
}

/// The clean shutdown marker is removed before the first write (B45). After a clean shutdown, new writes and a power loss, a
/// recovery that trusted the old marker would miss the torn tail.
#[test]
fn stale_clean_marker_is_not_trusted() {
    let scenario = scenario("stale_clean_marker_is_not_trusted")
        .lasting_ms(4_000)
        .fault_at(
            1_000,
            Fault::CleanStop {
                node: NodeId(1),
                down_ms: 10,
            },
        )
        .fault_at(
            2_500,
            Fault::PowerLoss {
                node: NodeId(1),
                down_ms: 10,
                survival: Survival::Scattered,
            },
        );
    let reports = check(10, &scenario);
    assert_eq!(effective(&reports, "clean-stop"), reports.len() as u64);
    assert_eq!(effective(&reports, "power-loss"), reports.len() as u64);
}

/// A writer of keys, tombstones, aborted transactions and offsets, which compares all replicas with its model.
fn compacting(name: &str, brokers: usize) -> Scenario {
    let audit = Fault::Audit {
        audit: Audit::CoordinatorCompaction,
        partition_ref: 0,
    };
    Scenario::new("crash_points", name)
        .brokers(brokers)
        .topic("idle", 1, FlushPolicy::Durable)
        .property("log.cleaner.backoff.ms", "500")
        .property("offsets.topic.num.partitions", "1")
        .property("transaction.state.log.num.partitions", "1")
        .lasting_ms(5_000)
        .fault_at(1, audit)
}

#[test]
fn power_loss_at_every_rename_of_a_compaction_swap_changes_no_key() {
    for nth in 1..=12 {
        let when = Trigger::Storage {
            node: NodeId(1),
            kind: OpKind::Rename,
            file: Glob::new("audit-*/0*"),
            nth,
            moment: Moment::After,
        };
        let fault = Fault::PowerLoss {
            node: NodeId(1),
            down_ms: 1,
            survival: Survival::Scattered,
        };
        let scenario = compacting(
            "power_loss_at_every_rename_of_a_compaction_swap_changes_no_key",
            1,
        );
        let reports = check(1, &scenario.fault(when, fault));
        assert!(effective(&reports, "power-loss") > 0 && events(&reports, "log-compacted") > 0);
    }
}

/// Each broker in turn is down for longer than tombstones and producers live.
#[test]
fn replicas_that_miss_compaction_passes_catch_up_with_the_same_keys() {
    let mut scenario = compacting(
        "replicas_that_miss_compaction_passes_catch_up_with_the_same_keys",
        3,
    )
    .property("broker.session.timeout.ms", "2000")
    .property("broker.heartbeat.interval.ms", "300")
    .property("producer.id.expiration.ms", "1000")
    .property("producer.id.expiration.check.interval.ms", "1000")
    .property_of(NodeId(2), "log.cleaner.io.buffer.load.factor", "0.000001")
    .lasting_ms(45_000);
    for (node, at_ms) in [(0, 3_000), (1, 17_000), (2, 31_000)] {
        scenario = scenario.fault_at(
            at_ms,
            Fault::PowerLoss {
                node: node_id(node),
                down_ms: 9_000,
                survival: Survival::Scattered,
            },
        );
    }
    assert!(events(&check(3, &scenario), "log-compacted") > 10);
}

#[test]
fn compaction_model_detects_the_planted_bugs() {
    for bug in [Planted::B50, Planted::B51] {
        let scenario = compacting("compaction_model_detects_the_planted_bugs", 1)
            .planted(PlantedSet::only(bug));
        let finding =
            (0..20).find_map(|seed| scenario.run(seed, &real_brokers()).findings.failed.pop());
        assert_eq!(
            finding.map(|finding| finding.checker),
            Some("audit-coordinator-compaction"),
            "{bug:?}"
        );
    }
}
