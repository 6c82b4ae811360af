//! Retention, DeleteRecords and truncation.

use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::{Event, StartReason},
    ids::{Epoch, Offset},
    log::{AppendBatch, LogEvent, OpenHint},
    storage::{FaultKind, FileOp},
    time::Timestamp,
};

use super::{
    disk::{Draw, Keep},
    host::{Host, TOPIC_ID, batch, batch_of, fresh, small_config},
    layout::check_layout,
};

fn filled(config: LogConfig, batches: i64) -> Host {
    let mut host = Host::new(config, fresh());
    host.open();
    host.run();
    for at in 0..batches {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    host
}

fn retain(host: &mut Host, now: i64) {
    let high_watermark = host.log.end();
    retain_below(host, now, high_watermark);
}

/// Runs retention and applies the new log start offset, as the host would once that is durable.
fn retain_below(host: &mut Host, now: i64, high_watermark: Offset) {
    host.with(|log, cx| log.apply_retention(cx, Timestamp::from_millis(now), high_watermark));
    host.run();
    let due = |event: &LogEvent| match event {
        LogEvent::RetentionDue { start, reason } => Some((*start, *reason)),
        _ => None,
    };
    let due: Vec<_> = host.events.iter().filter_map(due).collect();
    for (start, reason) in due {
        host.with(|log, cx| log.delete_before(cx, start, reason));
        host.run();
    }
}

fn deleted_names(host: &Host) -> usize {
    host.files()
        .keys()
        .filter(|name| name.ends_with(".deleted"))
        .count()
}

#[test]
fn size_retention_keeps_at_least_the_configured_bytes() {
    let config = LogConfig {
        retention_bytes: Some(1500),
        ..small_config()
    };
    let mut host = filled(config, 40);
    retain(&mut host, 0);
    let size = host.log.size_bytes();
    assert!((1500..1500 + 700).contains(&size), "{size}");
    assert!(host.log.start() > 0);
    let is_reported = host.events.iter().any(|event| {
        matches!(
            event,
            LogEvent::StartMoved {
                reason: StartReason::RetentionSize,
                ..
            }
        )
    });
    assert!(is_reported);
}

#[test]
fn time_retention_deletes_even_the_active_segment_and_keeps_the_end() {
    let config = LogConfig {
        retention_ms: Some(100),
        ..small_config()
    };
    let mut host = filled(config.clone(), 40);
    retain(&mut host, 1050);
    assert_eq!(host.log.start(), 0, "nothing is older than 100 ms yet");
    retain(&mut host, 2000);
    assert_eq!((host.log.start(), host.log.end()), (80, 80));
    assert_eq!(host.log.probe().segments, [(80, 0)]);
    assert!(deleted_names(&host) > 0, "removal is delayed");
    host.now.instant = host.log.deadline().unwrap();
    host.with(|log, cx| log.on_timeout(cx));
    host.run();
    assert_eq!(deleted_names(&host), 0);
    let hint = OpenHint {
        log_start: 80,
        recovery_point: 80,
        ..fresh()
    };
    let mut disk = host.disk;
    disk.crash(Keep::None);
    let host = Host::opened(disk, config, hint);
    assert_eq!((host.log.start(), host.log.end()), (80, 80));
}

#[test]
fn retention_applies_to_segments_from_before_a_restart() {
    let config = LogConfig {
        retention_ms: Some(30),
        ..small_config()
    };
    let host = filled(config.clone(), 40);
    let (disk, hint) = host.stop();
    let mut host = Host::opened(disk, config, hint);
    retain(&mut host, 1045);
    let start = host.log.start();
    assert!(start > 0 && start < 40, "{start}");
}

#[test]
fn future_timestamp_is_reported_and_blocks_retention() {
    let config = LogConfig {
        retention_ms: Some(10),
        ..small_config()
    };
    let mut host = Host::new(config, fresh());
    host.open();
    host.run();
    host.append(&batch_of(&[9_000_000_000_000], 0, CompressionType::None))
        .unwrap();
    for at in 0..20 {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    retain(&mut host, 1_000_000);
    assert_eq!(host.log.start(), 0);
    let is_reported = host.events.iter().any(|event| {
        matches!(
            event,
            LogEvent::Notice(Event::FutureTimestamp {
                offset: 0,
                timestamp: 9_000_000_000_000,
                ..
            })
        )
    });
    assert!(is_reported);
}

#[test]
fn high_watermark_holds_retention_back() {
    let config = LogConfig {
        retention_ms: Some(0),
        ..small_config()
    };
    let mut host = filled(config, 40);
    retain_below(&mut host, 1 << 40, 30);
    assert!(host.log.start() <= 30);
    assert!(host.log.start() > 0);
}

#[test]
fn deleted_records_cannot_be_read_and_the_rest_can() {
    let mut host = filled(small_config(), 30);
    host.with(|log, cx| log.delete_before(cx, 25, StartReason::DeleteRecords));
    host.run();
    assert_eq!(host.log.start(), 25);
    let request = host.request(24);
    assert!(host.read(request).is_err());
    let request = host.request(25);
    assert_eq!(host.read(request).unwrap().base_offset, 24);
    assert_eq!(host.log.probe().epochs, [(Epoch(1), 25)]);
}

#[test]
fn delete_to_the_end_survives_a_power_loss() {
    for seed in 0..20 {
        let mut host = filled(small_config(), 30);
        host.order = Some(Draw(seed + 1));
        host.with(|log, cx| log.delete_before(cx, 60, StartReason::DeleteRecords));
        host.budget = seed;
        host.run();
        let hint = OpenHint {
            log_start: 60,
            recovery_point: 60,
            ..fresh()
        };
        let mut disk = host.disk;
        disk.crash(Keep::Some(seed * 3 + 1));
        let host = Host::opened(disk, small_config(), hint);
        assert!(host.log.is_open(), "{seed} {:?}", host.events);
        assert_eq!((host.log.start(), host.log.end()), (60, 60));
    }
}

fn expected(end: Offset) -> Vec<u8> {
    let mut all = Vec::new();
    for offset in (0..end).step_by(2) {
        let mut bytes = batch(offset / 2).to_vec();
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes[12..16].copy_from_slice(&1_i32.to_be_bytes());
        all.extend(bytes);
    }
    all
}

#[test]
fn truncation_rounds_down_to_a_batch_boundary_and_appends_continue() {
    for reopened in [false, true] {
        for offset in 1..60 {
            let mut host = filled(small_config(), 30);
            if reopened {
                let (disk, hint) = host.stop();
                host = Host::opened(disk, small_config(), hint);
            }
            host.with(|log, cx| log.truncate_to(cx, offset));
            host.run();
            let end = offset / 2 * 2;
            assert_eq!(
                host.log.end(),
                end,
                "truncated to {offset}: {:?}",
                host.events
            );
            assert!(host.events.contains(&LogEvent::Truncated { end }));
            while host.log.end() < 64 {
                let seed = host.log.end() / 2;
                host.append(&batch(seed)).unwrap();
            }
            host.flush_all();
            assert_eq!(host.read_all().unwrap(), expected(64), "{offset}");
            check_layout(&host, "truncated");
        }
    }
}

#[test]
fn crash_at_every_operation_of_a_truncation_keeps_earlier_records() {
    for budget in 0.. {
        let mut host = filled(small_config(), 20);
        host.order = Some(Draw(budget + 1));
        host.with(|log, cx| log.truncate_to(cx, 11));
        host.budget = budget;
        let is_complete = host.run();
        for keep in [Keep::All, Keep::None, Keep::Some(budget * 7 + 3)] {
            let hint = OpenHint {
                recovery_point: 10,
                ..fresh()
            };
            let mut disk = host.disk.clone();
            disk.crash(keep);
            let mut host = Host::opened(disk, small_config(), hint);
            assert!(host.log.is_open(), "{budget} {keep:?} {:?}", host.events);
            assert!(host.log.end() >= 10);
            let end = host.log.end();
            assert_eq!(host.read_all().unwrap(), expected(end), "{budget} {keep:?}");
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn recovery_point_waits_for_an_unrecorded_epoch_that_the_log_start_has_passed() {
    for needs_witness in [false, true] {
        let mut host = filled(small_config(), 3);
        host.log.integrity.replicas = needs_witness.then_some(crate::log::Replicas::One);
        let epoch_start = host.log.end();
        let is_rename = |op: &FileOp| matches!(op, FileOp::Rename { .. });
        host.fail = Some((is_rename, FaultKind::NoSpace));
        for at in 0..2 {
            let batch = AppendBatch::split(&batch(at)).unwrap();
            host.with(|log, cx| log.append(cx, batch, Epoch(2)))
                .unwrap();
        }
        host.flush_all();
        host.with(|log, cx| log.delete_before(cx, epoch_start + 2, StartReason::DeleteRecords));
        host.run();
        assert_eq!(
            host.log.start(),
            if needs_witness { 0 } else { epoch_start + 2 }
        );
        assert!(!host.log.epochs_recorded());
        assert!(host.log.recovery_point() <= epoch_start);
    }
}

#[test]
fn truncation_of_the_batch_that_holds_the_log_start_leaves_an_empty_log_there() {
    let mut host = filled(small_config(), 30);
    host.with(|log, cx| log.delete_before(cx, 3, StartReason::DeleteRecords));
    host.run();
    host.with(|log, cx| log.truncate_to(cx, 3));
    host.run();
    assert_eq!((host.log.start(), host.log.end()), (3, 3));
    assert_eq!(host.append(&batch(0)).unwrap().base_offset, 3);
}

#[test]
fn segment_below_the_log_start_may_come_back_without_its_tail() {
    let host = filled(small_config(), 40);
    let (start, end) = (host.log.probe().segments[1].0, host.log.end());
    let (mut disk, hint) = host.stop();
    let first = super::host::dir().join("00000000000000000000.log");
    disk.overwrite(&first, Some(Vec::new()));
    let hint = OpenHint {
        log_start: start,
        recovery_point: 0,
        clean: false,
        ..hint
    };
    let host = Host::opened(disk, small_config(), hint);
    assert_eq!((host.log.start(), host.log.end()), (start, end));
}

#[test]
fn full_truncation_restarts_the_log_at_the_offset() {
    let mut host = filled(small_config(), 20);
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 500));
    host.run();
    assert_eq!((host.log.start(), host.log.end()), (500, 500));
    assert_eq!(host.append(&batch(1)).unwrap().base_offset, 500);
    host.flush_all();
    assert_eq!(host.log.probe().segments.len(), 1);
    let hint = OpenHint {
        log_start: 500,
        recovery_point: host.log.recovery_point(),
        synced: host.log.flushed_end(),
        clean: false,
        fresh: Some(TOPIC_ID),
        shared_name: false,
    };
    let mut disk = host.disk;
    disk.crash(Keep::None);
    let host = Host::opened(disk, small_config(), hint);
    assert_eq!((host.log.start(), host.log.end()), (500, 502));
}

#[test]
fn crash_at_every_operation_of_a_full_truncation_is_recoverable() {
    for budget in 0.. {
        let mut host = filled(small_config(), 20);
        host.flush_all();
        host.order = Some(Draw(budget + 1));
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, 500));
        assert_eq!(
            (host.log.recovery_point(), host.log.flushed_checkpoint()),
            (0, 0)
        );
        host.budget = budget;
        let is_complete = host.run();
        for keep in [Keep::All, Keep::None, Keep::Some(budget * 7 + 3)] {
            let hint = OpenHint {
                recovery_point: host.log.recovery_point(),
                synced: host.log.flushed_checkpoint(),
                ..fresh()
            };
            let mut disk = host.disk.clone();
            disk.crash(keep);
            let mut host = Host::opened(disk, small_config(), hint);
            assert!(host.log.is_open(), "{budget} {keep:?} {:?}", host.events);
            assert!(host.append(&batch(1)).is_ok());
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn full_truncation_resets_the_checkpoints_until_it_is_flushed() {
    let mut host = filled(small_config(), 20);
    host.flush_all();
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 500));
    host.run();
    assert!(host.log.needs_flush());
    assert_eq!(
        (host.log.recovery_point(), host.log.flushed_checkpoint()),
        (0, 0)
    );
    host.flush_all();
    assert!(!host.log.is_emptying());
    assert_eq!(
        (host.log.recovery_point(), host.log.flushed_checkpoint()),
        (500, 500)
    );
}

#[test]
fn truncation_past_the_end_still_trims_empty_epochs() {
    let mut host = filled(small_config(), 5);
    host.with(|log, cx| log.assign_epoch(cx, Epoch(7)));
    host.run();
    assert_eq!(host.log.latest_epoch(), Some(Epoch(7)));
    host.with(|log, cx| log.truncate_to(cx, 10));
    host.run();
    assert_eq!(host.log.latest_epoch(), Some(Epoch(1)));
    assert_eq!(host.log.end(), 10);
}

#[test]
fn log_that_begins_below_deleted_segments_keeps_its_records_over_a_restart() {
    for seed in 0..30 {
        let mut host = filled(small_config(), 40);
        host.order = Some(Draw(seed + 1));
        host.with(|log, cx| log.delete_before(cx, 70, StartReason::RetentionSize));
        // Interrupt the deletion at any operation.
        host.budget = seed;
        host.run();
        host.budget = u64::MAX;
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, 20));
        host.flush_all();
        for at in 0..10 {
            assert_eq!(
                host.append(&batch(at)).unwrap().base_offset,
                20 + 2 * at,
                "seed {seed}"
            );
        }
        host.flush_all();
        let hint = OpenHint {
            log_start: 20,
            recovery_point: host.log.recovery_point(),
            synced: host.log.flushed_checkpoint(),
            ..fresh()
        };
        let mut disk = host.disk;
        disk.crash(Keep::Some(seed));
        let host = Host::opened(disk, small_config(), hint);
        assert_eq!((host.log.start(), host.log.end()), (20, 40), "seed {seed}");
    }
}

#[test]
fn deletion_at_any_operation_leaves_no_file_open() {
    for seed in 0..60 {
        let mut host = filled(small_config(), 40);
        host.order = Some(Draw(seed + 1));
        host.append(&batch(1)).unwrap();
        host.with(|log, cx| {
            log.delete_before(cx, 30, StartReason::RetentionSize);
            log.assign_epoch(cx, Epoch(2));
        });
        host.flush();
        host.budget = seed;
        host.run();
        host.budget = u64::MAX;
        host.with(|log, cx| log.delete(cx));
        host.run();
        while let Some(due) = host.log.deadline() {
            host.now.instant = due;
            host.with(|log, cx| log.on_timeout(cx));
            host.run();
        }
        assert!(host.events.contains(&LogEvent::Deleted), "seed {seed}");
        assert_eq!(host.disk.open_files(), 0, "seed {seed}");
    }
}

#[test]
fn sealed_segment_is_not_read_again_by_the_next_start() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    while host.log.probe().segments.len() < 2 {
        let at = host.log.end() / 2;
        host.append(&batch(at)).unwrap();
    }
    host.run();
    let (active, _) = host.log.probe().segments[1];
    // Flush as the host does under the flush policy `replicated`: once for the roll, and again on each `SealWritten`.
    host.flush();
    host.run();
    for _ in 0..4 {
        let events = std::mem::take(&mut host.events);
        if events.contains(&LogEvent::SealWritten) {
            host.flush();
            host.run();
        }
    }
    assert!(host.log.recovery_point() >= active);
}

#[test]
fn leader_epoch_is_checkpointed_with_its_first_batch() {
    let mut host = filled(small_config(), 3);
    let end = host.log.end();
    host.with(|log, cx| log.start_leader_epoch(cx, Epoch(2)));
    host.flush_all();
    assert_eq!(host.log.epoch_end(Epoch(2)), Some((Epoch(2), end)));
    assert!(!host.log.epochs_recorded());
    assert_eq!(host.log.flushed_checkpoint(), end);
    let batch = AppendBatch::split(&batch(0)).unwrap();
    host.with(|log, cx| log.append(cx, batch, Epoch(2)))
        .unwrap();
    host.run();
    assert!(host.log.epochs_recorded());
}

#[test]
fn truncation_of_the_active_segment_shortens_its_index_durably_without_a_rebuild() {
    let config = LogConfig {
        segment_bytes: 1 << 20,
        ..small_config()
    };
    let (disk, hint) = filled(config.clone(), 40).stop();
    let mut host = Host::opened(disk, config, hint);
    let path = format!("orders-0/{:020}.timeindex", 0);
    let (len, read_bytes) = (host.disk.content(&path).unwrap().len(), host.read_bytes);
    host.with(|log, cx| log.truncate_to(cx, 70));
    host.flush_all();
    assert!(
        host.read_bytes - read_bytes < 1_500,
        "{}",
        host.read_bytes - read_bytes
    );
    let (disk, _) = host.stop();
    assert!(disk.durable_content(&path).unwrap().len() < len);
}

/// Seed 0xc101211.
#[test]
fn flipped_bit_in_a_time_index_does_not_stop_retention() {
    let config = LogConfig {
        retention_ms: Some(10),
        ..small_config()
    };
    let (mut disk, hint) = filled(config.clone(), 20).stop();
    disk.tamper(&format!("orders-0/{:020}.timeindex", 0), |index| {
        postdate_last_entry(index)
    });
    let mut host = Host::opened(disk, config, hint);
    retain(&mut host, 1_000_000);
    assert_eq!(host.log.start(), host.log.end());
    let is_warning = |it: &LogEvent| matches!(it, LogEvent::Notice(Event::FutureTimestamp { .. }));
    assert!(!host.events.iter().any(is_warning));
}

#[test]
fn future_timestamp_of_an_unreadable_batch_still_blocks_retention() {
    let config = LogConfig {
        retention_ms: Some(10),
        ..small_config()
    };
    let mut host = filled(config.clone(), 0);
    host.append(&batch_of(&[9_000_000_000_000], 0, CompressionType::None))
        .unwrap();
    for at in 0..20 {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    let (mut disk, hint) = host.stop();
    disk.tamper(&format!("orders-0/{:020}.log", 0), |log| log[62] ^= 1);
    let mut host = Host::opened(disk, config, hint);
    retain(&mut host, 1_000_000);
    assert!(host.log.is_open() && host.log.start() == 0);
}

/// Sets a high bit of the last timestamp in a time index.
pub(super) fn postdate_last_entry(index: &mut [u8]) {
    let last = index.len() - 12;
    index[last + 1] |= 0x80;
}
