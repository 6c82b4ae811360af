//! What flushes, checkpoints and a clean shutdown make durable, and what waits for them.

use super::{
    disk::{Disk, Keep},
    host::{Host, batch_of, dir, fresh},
    sized_batches::{
        IO_ERROR, LARGE, add, count_events, flushed_log, is_batch_write, sized, submit,
    },
};
use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::StartReason,
    ids::{Epoch, Offset},
    log::{AppendBatch, FlushSet, LogEvent, PendingFlush, sequenced_batch},
    storage::{FaultKind, FileOp},
};

/// Starts a flush whose fsync the host does not perform.
fn start_flush(host: &mut Host) -> (PendingFlush, FlushSet) {
    let mut set = FlushSet::default();
    (host.log.flush_set(&mut host.queue, &mut set).unwrap(), set)
}

/// Appends and flushes a batch in epoch 2 while the epoch checkpoint finds no space.
fn flush_in_unrecorded_epoch(host: &mut Host) {
    let is_checkpoint = |op: &FileOp| matches!(op, FileOp::Open { path, .. } if path.name().starts_with("leader-epoch"));
    host.fail = Some((is_checkpoint, FaultKind::NoSpace));
    let batch = AppendBatch::split(&sized(100)).unwrap();
    host.with(|log, cx| log.append(cx, batch, Epoch(2)))
        .unwrap();
    host.flush_all();
    host.fail = None;
}

fn reopen(host: Host) -> Host {
    let config = LogConfig::clone(host.log.config());
    let (disk, hint) = host.stop();
    Host::opened(disk, config, hint)
}

/// Returns a log that has begun to close with work for each of its files.
fn closing_log() -> Host {
    let config = LogConfig {
        segment_bytes: 300,
        index_interval_bytes: 1,
        ..LogConfig::default()
    };
    let mut host = Host::opened(Disk::new(), config, fresh());
    host.append(&batch_of(&[-1], 0, CompressionType::None))
        .unwrap();
    submit(&mut host, 250);
    host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
    host.flush_all();
    host.append(&sequenced_batch(1, 0, 1, 1)).unwrap();
    host.with(|log, cx| {
        log.assign_epoch(cx, Epoch(2));
        log.allow_gaps(cx);
        log.close(cx);
    });
    host
}

fn closings(host: &Host) -> usize {
    count_events(host, |it| *it == LogEvent::Closed)
}

#[test]
fn close_is_reported_once_and_only_when_every_file_is_durable() {
    let mut complete = closing_log();
    let first = complete.unperformed().next().unwrap().id.seq;
    let before = complete.performed;
    complete.flush_all();
    let files = complete.files();
    for name in [
        "write-times",
        "00000000000000000004.snapshot",
        "00000000000000000002.index",
    ] {
        assert!(
            files.get(name).is_some_and(|it| !it.is_empty()),
            "{name} in {:?}",
            files.keys()
        );
    }

    // Each operation in turn is the slowest.
    for held in first..first + complete.performed - before {
        let mut host = closing_log();
        for _ in 0..5 {
            host.run_all_but(|it| it.id.seq == held);
            host.flush();
        }
        if closings(&host) > 0 {
            let mut disk = host.disk.clone();
            disk.crash(Keep::None);
            assert!(
                disk.files(&dir()) == files,
                "{:?}",
                host.unperformed().next()
            );
        }
        host.flush_all();
        assert_eq!(closings(&host), 1, "operation {}", held - first);
    }
}

#[test]
fn close_stores_the_largest_timestamp_and_an_unchanged_log_closes_at_once() {
    let mut host = flushed_log(LARGE);
    host.with(|log, cx| log.close(cx));
    host.flush_all();
    assert_eq!(host.files()["00000000000000000000.timeindex"].len(), 12);
    host.with(|log, cx| log.close(cx));
    assert_eq!(closings(&host), 2);
    assert!(host.log.needs_no_commit(), "the close is over");
}

#[test]
fn offline_log_writes_nothing_for_a_flush_a_checkpoint_or_a_close() {
    let mut host = flushed_log(300);
    add(&mut host, &[100; 5]);
    let (flush, _) = start_flush(&mut host);
    host.with(|log, cx| {
        log.fail(cx, IO_ERROR);
        log.flush_done(cx, flush);
        log.write_indexes(cx);
        log.close(cx);
    });
    assert_eq!((host.unperformed().count(), closings(&host)), (0, 0));
}

#[test]
fn checkpoint_makes_the_buffered_index_entries_durable() {
    let mut host = flushed_log(LARGE);
    add(&mut host, &[100, 100]);
    host.with(|log, cx| log.write_indexes(cx));
    host.flush_all();
    host.disk.crash(Keep::None);
    assert_eq!(host.files()["00000000000000000000.index"].len(), 16);
    assert_eq!(closings(&host), 0);
}

#[test]
fn recovery_point_waits_for_an_epoch_that_the_next_checkpoint_records() {
    // An epoch at the log start may have begun among the deleted batches.
    for (start, recovery_point) in [(0, 1), (1, 0)] {
        let mut host = flushed_log(LARGE);
        host.with(|log, cx| log.delete_before(cx, start, StartReason::DeleteRecords));
        host.run();
        flush_in_unrecorded_epoch(&mut host);
        assert_eq!(
            (host.log.flushed_end(), host.log.recovery_point()),
            (2, recovery_point)
        );
        host.with(|log, cx| log.write_indexes(cx));
        host.run();
        assert_eq!(host.log.recovery_point(), 2);
    }
}

#[test]
fn recovery_point_from_the_start_does_not_vouch_for_replaced_records() {
    for is_emptied in [false, true] {
        let mut host = flushed_log(LARGE);
        add(&mut host, &[100, 100]);
        let mut host = reopen(host);
        host.with(|log, cx| match is_emptied {
            true => log.truncate_fully_and_start_at(cx, 0),
            false => log.truncate_to(cx, 1),
        });
        host.flush_all();
        flush_in_unrecorded_epoch(&mut host);
        assert_eq!(host.log.recovery_point(), Offset::from(!is_emptied));
    }
}

#[test]
fn recovery_point_stays_in_a_sealed_segment_until_its_indexes_are_durable() {
    let mut host = flushed_log(300);
    add(&mut host, &[100, 100]);
    assert!(!host.log.has_unflushed_sealed_segment());
    add(&mut host, &[100]);
    host.flush();
    host.run();
    assert_eq!((host.log.flushed_end(), host.log.recovery_point()), (4, 2));
    assert!(host.log.has_unflushed_sealed_segment());
    host.flush_all();
    assert_eq!(host.log.recovery_point(), 4);
    assert!(!host.log.has_unflushed_sealed_segment());
}

#[test]
fn flush_does_not_vouch_for_the_index_entries_of_a_later_one() {
    let mut host = flushed_log(LARGE);
    add(&mut host, &[100]);
    let (earlier, _) = start_flush(&mut host);
    host.with(|log, cx| log.write_indexes(cx));
    host.run();
    start_flush(&mut host);
    host.with(|log, cx| log.flush_done(cx, earlier));
    assert!(host.log.flushed_end() == 2 && host.log.needs_flush());
}

#[test]
fn flush_leaves_out_the_segments_that_are_durable() {
    let mut host = flushed_log(300);
    add(&mut host, &[100; 6]);
    host.flush_all();
    add(&mut host, &[100]);
    let (_, set) = start_flush(&mut host);
    assert_eq!((set.files.len(), set.dirs.len()), (1, 0));
}

#[test]
fn failed_write_needs_a_flush_of_its_segment_although_no_record_is_new() {
    let mut host = flushed_log(300);
    add(&mut host, &[100; 6]);
    host.flush_all();
    host.fail = Some((is_batch_write, FaultKind::NoSpace));
    add(&mut host, &[100]);
    assert!(host.log.has_undone_write());
    let (flush, set) = start_flush(&mut host);
    assert_eq!((set.files.len(), set.dirs), (1, vec![dir()]));
    host.with(|log, cx| log.flush_done(cx, flush));
    assert!(!host.log.has_undone_write() && !host.log.needs_flush());
}

#[test]
fn files_of_removed_segments_are_closed_after_the_last_flush_in_flight() {
    for count in 0..3 {
        let mut host = flushed_log(LARGE);
        add(&mut host, &[100]);
        let mut flushes = Vec::new();
        flushes.resize_with(count, || start_flush(&mut host).0);
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, 0));
        host.run();
        for flush in flushes {
            assert_eq!(host.disk.open_files(), 3);
            host.with(|log, cx| log.flush_done(cx, flush));
            host.run();
        }
        assert_eq!((host.disk.open_files(), host.log.flushed_end()), (0, 0));
        host.flush_all();
        assert!(!host.log.is_emptying());
    }
}

#[test]
fn recovery_leaves_nothing_for_the_first_flush() {
    let mut host = flushed_log(LARGE);
    host.disk.crash(Keep::All);
    let mut host = Host::opened(host.disk, LogConfig::default(), fresh());
    assert!(host.log.is_named() && host.log.needs_no_commit());
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 0));
    host.run();
    assert_eq!(host.disk.open_files(), 0);
}

#[test]
fn close_waits_for_a_batch_that_changes_no_index() {
    let mut host = Host::opened(Disk::new(), LogConfig::default(), fresh());
    for earlier in 0..2 {
        add(&mut host, &[100]);
        host.with(|log, cx| log.close(cx));
        host.run();
        assert_eq!(closings(&host), earlier);
        host.flush_all();
    }
    assert_eq!(closings(&host), 2);
}

#[test]
fn no_flush_starts_during_a_truncation() {
    let mut host = flushed_log(LARGE);
    add(&mut host, &[100, 100]);
    host.with(|log, cx| log.truncate_to(cx, 2));
    let mut set = FlushSet::default();
    assert_eq!(host.log.flush_set(&mut host.queue, &mut set), None);
}

#[test]
fn flush_from_before_a_full_truncation_does_not_vouch_for_new_index_entries() {
    let mut host = flushed_log(LARGE);
    let write_entries = |host: &mut Host| {
        add(host, &[100, 100]);
        host.with(|log, cx| log.write_indexes(cx));
        host.run();
    };
    write_entries(&mut host);
    let (flush, _) = start_flush(&mut host);
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 0));
    host.run();
    write_entries(&mut host);
    host.with(|log, cx| log.flush_done(cx, flush));
    // The segment and its time index.
    assert_eq!(start_flush(&mut host).1.files.len(), 2);
}

#[test]
fn stored_timestamps_apply_whether_they_are_read_before_or_after_recovery() {
    let mut host = flushed_log(100);
    host.log.integrity.stores_max_timestamps = true;
    add(&mut host, &[100; 16]);
    host.flush_all();
    let (disk, hint) = host.stop();
    for is_late in [false, true] {
        let mut host = Host::on(disk.clone(), LogConfig::default(), hint);
        host.open();
        host.run_all_but(|it| {
            is_late && matches!(&it.op, FileOp::Open { path, .. } if path.name() == "write-times")
        });
        assert!(host.log.is_open());
        host.run();
        assert!(
            host.log.segments()[0].max_timestamp().is_some(),
            "{is_late}"
        );
    }
}
