//! Failed storage operations.

use crate::{
    config::LogConfig,
    event::{Event, OfflineReason},
    ids::Offset,
    log::{AppendError, LogEvent, segment::parse_name},
    storage::{FaultKind, FileOp},
};

use super::{
    disk::{Draw, Keep},
    host::{Host, TOPIC_ID, batch, fresh, small_config},
};

fn is_write(op: &FileOp) -> bool {
    matches!(op, FileOp::Write { .. })
}

fn needs_space(op: &FileOp) -> bool {
    matches!(op, FileOp::Write { .. } | FileOp::Open { create: true, .. })
}

fn is_sync(op: &FileOp) -> bool {
    matches!(op, FileOp::Sync { .. })
}

/// Appends batches; the disk is temporarily full starting with batch `from`.
fn full_disk(seed: u64, from: i64, predicate: fn(&FileOp) -> bool) -> Host {
    let mut host = Host::new(small_config(), fresh());
    host.order = (seed > 0).then_some(Draw(seed));
    host.open();
    host.run();
    let mut failing = false;
    while host.log.end() < 60 {
        let seed = host.log.end() / 2;
        match host.append(&batch(seed)) {
            Ok(_) => {}
            Err(AppendError::NotOpen) => {
                host.run();
                continue;
            }
            Err(error) => panic!("{error}"),
        }
        if seed == from && !failing && host.fail.is_none() {
            failing = true;
            host.fail = Some((predicate, FaultKind::NoSpace));
            for more in 1..4 {
                let _ = host.append(&batch(seed + more));
            }
            host.run();
            host.fail = Some((|_| false, FaultKind::NoSpace));
        }
        if seed % 3 == 0 {
            host.run();
        }
    }
    host.run();
    host
}

/// A roll is undone while its files are being created. No file may remain, in any completion order.
#[test]
fn segment_that_was_never_written_leaves_no_file_behind() {
    for seed in 1..300 {
        let mut host = Host::new(small_config(), fresh());
        host.order = Some(Draw(seed));
        host.open();
        host.run();
        let mut at = 0;
        while host.log.end() < 20 {
            host.append(&batch(at)).unwrap();
            at += 1;
        }
        host.run();
        host.fail = Some((is_write, FaultKind::NoSpace));
        for more in 0..12 {
            let _ = host.append(&batch(at + more));
        }
        host.run();
        host.fail = None;
        assert_eq!(host.log.end(), 20);
        let beyond: Vec<_> = host
            .files()
            .into_keys()
            .filter(|name| parse_name(name).is_some_and(|(base, _)| base >= 20))
            .collect();
        assert!(beyond.is_empty(), "seed {seed}: {beyond:?}");
    }
}

/// Recovery must rewrite unflushed batches before it trusts them: after a failed fsync, the page cache may hold clean
/// pages that are not on disk. Found by single-broker swarm seed 0x18.
#[test]
fn recovery_that_cannot_rewrite_a_batch_takes_the_log_offline() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    host.append(&batch(0)).unwrap();
    host.run();
    let hint = crate::log::OpenHint {
        recovery_point: 0,
        ..fresh()
    };
    host.disk.crash(Keep::All);
    let mut host = Host::on(host.disk, small_config(), hint);
    host.fail = Some((is_write, FaultKind::NoSpace));
    host.open();
    host.run();
    assert!(!host.log.is_open(), "{:?}", host.events);
    let reason = host.events.iter().find_map(|event| match event {
        LogEvent::Offline { reason, .. } => Some(*reason),
        _ => None,
    });
    assert!(
        matches!(reason, Some(OfflineReason::Fault(fault)) if fault.kind == FaultKind::NoSpace),
        "{reason:?}"
    );
    host.disk.crash(Keep::All);
    let mut host = Host::opened(host.disk, small_config(), hint);
    assert_eq!(
        host.log.end(),
        2,
        "the batch is recovered once there is space"
    );
    assert!(host.read_all().is_ok());
}

#[test]
fn full_disk_is_reported_once_until_a_write_succeeds() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    let mut at = 0;
    let mut count_reports = |host: &mut Host, fail| {
        host.fail = fail;
        host.events.clear();
        for _ in 0..3 {
            let _ = host.append(&batch(at));
            host.run();
            at += 1;
        }
        let is_report =
            |event: &&LogEvent| matches!(event, LogEvent::Notice(Event::DiskFull { .. }));
        host.events.iter().filter(is_report).count()
    };
    let full = Some((is_write as fn(&FileOp) -> bool, FaultKind::NoSpace));
    assert_eq!(count_reports(&mut host, full), 1);
    assert_eq!(count_reports(&mut host, full), 0);
    assert_eq!(count_reports(&mut host, None), 0);
    assert_eq!(count_reports(&mut host, full), 1);
}

#[test]
fn full_disk_undoes_the_append_and_the_log_stays_usable() {
    for predicate in [is_write as fn(&FileOp) -> bool, needs_space] {
        for seed in 0..4 {
            for from in 0..20 {
                let mut host = full_disk(seed * 77, from, predicate);
                let failed = host.events.iter().filter_map(|event| match event {
                    LogEvent::AppendFailed { from, fault } => {
                        assert_eq!(fault.kind, FaultKind::NoSpace);
                        Some(*from)
                    }
                    _ => None,
                });
                let at = failed.min().expect("appends failed");
                assert!(
                    at <= from * 2,
                    "everything from the first failure on is undone"
                );
                let mut expected = Vec::new();
                for offset in (0..60).step_by(2) {
                    let mut bytes = batch(offset / 2).to_vec();
                    bytes[..8].copy_from_slice(&Offset::to_be_bytes(offset));
                    bytes[12..16].copy_from_slice(&1_i32.to_be_bytes());
                    expected.extend(bytes);
                }
                assert_eq!(host.read_all().unwrap(), expected, "{seed} {from}");
                assert!(host.flush_all());
                super::layout::check_layout(&host, "full disk");
                let hint = crate::log::OpenHint {
                    recovery_point: host.log.recovery_point(),
                    ..fresh()
                };
                let mut disk = host.disk;
                disk.crash(Keep::None);
                let mut host = Host::opened(disk, small_config(), hint);
                assert_eq!(host.read_all().unwrap(), expected, "{seed} {from}");
            }
        }
    }
}

#[test]
fn device_error_takes_the_log_offline_and_names_the_file() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    host.append(&batch(0)).unwrap();
    host.run();
    host.fail = Some((is_write, FaultKind::Io));
    host.append(&batch(1)).unwrap();
    host.run();
    assert!(host.log.is_offline());
    let is_reported = host.events.iter().any(|event| {
        matches!(event, LogEvent::Offline { file, at: Some(_), reason: OfflineReason::Fault(_) }
            if file.name() == "00000000000000000000.log")
    });
    assert!(is_reported, "{:?}", host.events);
    assert_eq!(host.append(&batch(2)), Err(AppendError::Offline));
}

#[test]
fn failed_fsync_is_reported() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    host.fail = Some((is_sync, FaultKind::Io));
    host.with(|log, cx| log.assign_epoch(cx, crate::ids::Epoch(3)));
    host.run();
    assert!(host.log.is_offline());
    assert!(
        host.events
            .iter()
            .any(|event| matches!(event, LogEvent::SyncFailed { .. }))
    );
}

#[test]
fn existing_log_opens_and_serves_reads_on_a_full_disk() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    for at in 0..12 {
        host.append(&batch(at)).unwrap();
    }
    host.run();
    let (disk, hint) = host.stop();
    let mut host = Host::on(disk, small_config(), hint);
    host.fail = Some((is_write, FaultKind::NoSpace));
    host.open();
    host.run();
    assert!(host.log.is_open(), "{:?}", host.events);
    assert!(host.read_all().is_ok());
}

#[test]
fn whole_log_is_renamed_then_removed_after_the_delay() {
    let mut host = Host::new(LogConfig::default(), fresh());
    host.open();
    host.run();
    host.append(&batch(0)).unwrap();
    host.run();
    host.with(|log, cx| log.delete(cx));
    host.run();
    let root = super::host::dir().parent();
    let hex: String = TOPIC_ID
        .0
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    assert_eq!(host.disk.names(&root), [format!("orders-0.{hex}-delete")]);
    assert!(!host.events.contains(&LogEvent::Deleted));
    host.now.instant = host.log.deadline().unwrap();
    host.with(|log, cx| log.on_timeout(cx));
    host.run();
    assert!(host.events.contains(&LogEvent::Deleted));
    assert!(host.disk.names(&root).is_empty());
}

#[test]
fn log_that_never_opened_keeps_its_recovery_point() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    host.append(&batch(0)).unwrap();
    host.run();
    let (mut disk, hint) = host.stop();
    assert!(hint.recovery_point > 0);
    let path = super::host::dir().join("00000000000000000000.log");
    disk.overwrite(&path, Some(vec![7; 40]));
    let hint = crate::log::OpenHint {
        clean: false,
        ..hint
    };
    let mut host = Host::on(disk, small_config(), hint);
    assert_eq!(host.log.recovery_point(), hint.recovery_point, "closed");
    host.open();
    host.run();
    assert!(host.log.is_offline());
    assert_eq!(host.log.recovery_point(), hint.recovery_point, "offline");
}

/// After a failed fsync, the kernel may have marked their pages clean.
#[test]
fn recovery_writes_unflushed_batches_again() {
    let mut host = Host::opened(super::disk::Disk::new(), small_config(), fresh());
    host.append(&batch(0)).unwrap();
    host.run();
    host.disk.crash(Keep::All);
    let mut host = Host::on(host.disk, small_config(), fresh());
    let is_batch = |op: &FileOp| matches!(op, FileOp::Write { data, .. } if data.body.ends_with(&batch(0)[21..]));
    host.fail = Some((is_batch, FaultKind::Io));
    host.open();
    host.run();
    assert_eq!(host.failed, 1);
}
