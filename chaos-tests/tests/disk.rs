//! Scenarios with disks that fill up, fail, stall or corrupt data.

use seedlog_chaos_tests::seeds::{allowed, check, effective, events};
use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::{Corruption, Survival},
    history::Acks,
    plan::{Fault, Glob, PlannedDiskFault},
    scenario::{FlushPolicy, Producers, Scenario},
};

fn scenario(name: &str) -> Scenario {
    Scenario::new("disk", name)
        .topic("orders", 2, FlushPolicy::Durable)
        .config("internal.segment.bytes", "4096")
        .config("index.interval.bytes", "256")
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(8_000)
}

fn disk(fault: PlannedDiskFault) -> Fault {
    Fault::Disk {
        node: NodeId(1),
        fault,
    }
}

fn power_loss() -> Fault {
    Fault::PowerLoss {
        node: NodeId(1),
        down_ms: 10,
        survival: Survival::Nothing,
    }
}

fn corruption(corruption: Corruption, file: &str, clean: bool) -> Fault {
    Fault::CorruptOffline {
        node: NodeId(1),
        corruption,
        file: Glob::new(file),
        down_ms: 10,
        clean,
    }
}

/// Writes fail on a full disk. Once space is freed the broker serves again, with all acknowledged records.
#[test]
fn full_disk_harms_nothing_acknowledged() {
    let scenario = scenario("full_disk_harms_nothing_acknowledged")
        .fault_at(
            2_000,
            disk(PlannedDiskFault::Full {
                room: 3_000,
                for_ms: 2_000,
            }),
        )
        .fault_at(6_000, power_loss());
    let reports = check(6, &scenario);
    assert!(effective(&reports, "disk-full") > 0);
}

/// A clean shutdown completes on a full disk, however often checkpoints are due. The next start recovers the data that could not
/// be checkpointed.
#[test]
fn stop_on_a_full_disk_ends() {
    let scenario = scenario("stop_on_a_full_disk_ends")
        .property("log.flush.offset.checkpoint.interval.ms", "5")
        .property("replica.high.watermark.checkpoint.interval.ms", "5")
        .lasting_ms(20_000)
        .fault_at(
            1_000,
            disk(PlannedDiskFault::Full {
                room: 0,
                for_ms: 15_000,
            }),
        )
        .fault_at(
            1_500,
            Fault::CleanStop {
                node: NodeId(1),
                down_ms: 10,
            },
        );
    let reports = check(6, &scenario);
    assert_eq!(effective(&reports, "clean-stop"), reports.len() as u64);
}

/// A failed fsync is fatal for its log directory (B43): the dirty pages are lost, so a later successful fsync proves nothing. No
/// write in flight is acknowledged, and the broker recovers from disk.
#[test]
fn failed_sync_is_never_believed() {
    let fail = PlannedDiskFault::FailSync {
        file: Glob::new("*.log"),
        times: 1,
    };
    let scenario = scenario("failed_sync_is_never_believed")
        .fault_at(2_000, disk(fail.clone()))
        .fault_at(3_000, power_loss())
        .fault_at(5_000, disk(fail));
    let reports = check(8, &scenario);
    assert!(effective(&reports, "failed-sync") >= reports.len() as u64);
    assert!(events(&reports, "log-dir-failed") >= reports.len() as u64);
}

/// A failed or partial write yields an error or an unknown outcome, never an acknowledgement.
#[test]
fn failed_write_is_not_acknowledged() {
    let fail = |short| PlannedDiskFault::FailWrite {
        file: Glob::new("*orders*.log"),
        times: 1,
        no_space: false,
        short,
    };
    let scenario = scenario("failed_write_is_not_acknowledged")
        .fault_at(2_000, disk(fail(false)))
        .fault_at(4_000, disk(fail(true)))
        .fault_at(6_000, power_loss());
    let reports = check(6, &scenario);
    assert!(effective(&reports, "write-error") >= reports.len() as u64);
}

/// Stalls of several seconds, of fsyncs or of all operations, only delay responses.
#[test]
fn slow_disk_only_delays() {
    let stall = |syncs_only| {
        disk(PlannedDiskFault::Stall {
            for_ms: 2_500,
            syncs_only,
        })
    };
    let scenario = scenario("slow_disk_only_delays")
        .fault_at(1_500, stall(true))
        .fault_at(5_000, stall(false));
    let reports = check(6, &scenario);
    assert!(effective(&reports, "disk-stall") >= reports.len() as u64);
    assert_eq!(allowed(&reports, "unsynced record lost by power loss"), 0);
}

/// Missing, short, zeroed or wrong indexes are rebuilt, after a crash and after a clean shutdown. Lookups stay correct and no
/// record is lost.
#[test]
fn corrupt_index_is_rebuilt() {
    let kinds = [
        Corruption::FlipBit,
        Corruption::Truncate,
        Corruption::Zero,
        Corruption::Remove,
    ];
    let scenario = (0..8u64).fold(scenario("corrupt_index_is_rebuilt"), |scenario, n| {
        let file = if n % 2 == 0 { "*.index" } else { "*.timeindex" };
        let fault = corruption(kinds[n as usize / 2], file, n % 3 == 0);
        scenario.fault_at(800 + 800 * n, fault)
    });
    let reports = check(8, &scenario);
    assert!(events(&reports, "index-rebuilt") > 0);
}

/// Corruption below the flushed offset is not a torn tail (B47). A bit flips in a segment and its index is lost, so recovery reads
/// the whole segment. The log is reported and taken offline, never silently truncated. The recovery point lags by at most 50 ms
/// here.
#[test]
fn corrupt_log_is_reported_and_not_truncated() {
    let scenario = Scenario::new("disk", "corrupt_log_is_reported_and_not_truncated")
        .property("log.flush.offset.checkpoint.interval.ms", "50")
        .topic("orders", 1, FlushPolicy::Durable)
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(6_000)
        .fault_at(3_000, corruption(Corruption::FlipBit, "orders*.log", false))
        .fault_at(
            4_000,
            corruption(Corruption::Remove, "orders*.index", false),
        )
        .beyond_budget();
    let reports = check(8, &scenario);
    assert!(events(&reports, "partition-offline") > 0);
}

/// The flushed offset is recorded after each group commit. After a kill, corruption of even the last fsynced bytes is reported,
/// although recovery points are checkpointed only once a minute.
#[test]
fn corruption_of_just_acknowledged_records_is_reported() {
    let kinds = [Corruption::FlipBit, Corruption::Truncate, Corruption::Zero];
    let mut offline = 0;
    for kind in kinds {
        let scenario = Scenario::new(
            "disk",
            "corruption_of_just_acknowledged_records_is_reported",
        )
        .topic("orders", 1, FlushPolicy::Durable)
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(3_000)
        .fault_at(2_000, corruption(kind, "orders*.log", false))
        .beyond_budget();
        let reports = check(4, &scenario);
        offline += events(&reports, "partition-offline");
    }
    assert!(offline >= 9, "{offline}");
}

/// After a power loss, the recorded flushed offset lags by 100 ms. Corruption of older data is reported. Data fsynced since then
/// may be truncated, but only if it is corrupt.
#[test]
fn corruption_below_the_flushed_offset_is_reported_after_power_loss() {
    let bad = |kind| Fault::CorruptOffline {
        node: NodeId(1),
        corruption: kind,
        file: Glob::new("orders*.log"),
        down_ms: 1,
        clean: false,
    };
    let mut offline = 0;
    for kind in [Corruption::FlipBit, Corruption::Truncate, Corruption::Zero] {
        let scenario = Scenario::new(
            "disk",
            "corruption_below_the_flushed_offset_is_reported_after_power_loss",
        )
        .topic("orders", 1, FlushPolicy::Durable)
        .producers(Producers::new(2, Acks::All))
        .readers(1)
        .lasting_ms(4_000)
        .fault_at(3_000, power_loss())
        .fault_at(3_005, bad(kind))
        .beyond_budget();
        let reports = check(4, &scenario);
        offline += events(&reports, "partition-offline");
    }
    assert!(offline >= 9, "{offline}");
}

/// A zeroed time index makes a fresh segment look decades old.
#[test]
fn corrupt_time_index_does_not_expire_a_segment() {
    let name = "corrupt_time_index_does_not_expire_a_segment";
    let mut scenario = scenario(name)
        .property("log.retention.check.interval.ms", "200")
        .lasting_ms(5_000);
    for at in [2_000, 2_500, 3_000, 3_500] {
        scenario = scenario.fault_at(
            at,
            corruption(
                Corruption::Zero,
                "orders-*/00000000000000000000.timeindex",
                true,
            ),
        );
    }
    assert_eq!(events(&check(3, &scenario), "log-start-moved"), 0);
    let reports = check(1, &scenario.config("retention.ms", "3500"));
    assert!(events(&reports, "retention-by-time") > 0);
}
