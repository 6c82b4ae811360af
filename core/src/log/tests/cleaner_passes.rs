//! The file operations of a cleaner pass: their order, their pace, and what a fault or an interruption leaves.

use std::{sync::Arc, time::Duration};

use super::{
    cleaner_records::{keyed, segments_of, stored, with_keys, write_tombstones},
    compaction::{
        DAY_MS, append, clean, clean_with, compacted, finish, live, offsets, opened, rows, write,
    },
    disk::{Disk, Keep},
    host::{Host, small_config},
    single_steps::{
        call, check_no_leak, count_named, count_notices, crashed, fail, file_offsets,
        has_failed_directory, hold, names, next_op, path_of, perform, read_lengths, steps, trace,
        writes_batches,
    },
};
use crate::{
    batch::{BatchBuilder, Compression, CompressionType, NewRecord},
    capacity::Capacity,
    config::LogConfig,
    event::{Event, OfflineReason, StartReason},
    ids::Epoch,
    log::{AppendBatch, LogEvent, LookupTarget, OpenHint, PassBudget, ReadId, Removals},
    storage::{FULL_DISK_PAUSE_MS, FaultKind, FileOp},
};

const LIVE: [(i64, u8, Option<u8>); 4] = [
    (2, 1, Some(1)),
    (3, 3, Some(1)),
    (5, 4, Some(1)),
    (6, 5, Some(1)),
];

/// A log whose pass merges the segments at 0 and 2, then removes a tombstone from the one at 4.
fn dirty() -> (Disk, OpenHint) {
    let mut host = with_keys(segments_of(200), [1, 2, 1, 3]);
    write_tombstones(&mut host, &[2], Some(1));
    write(&mut host, &[(4, Some(1))]);
    write(&mut host, &[(5, Some(1))]);
    host.stop()
}

fn compact(host: &mut Host, config: &LogConfig, io_bytes_per_second: u64) {
    let budget = PassBudget {
        bytes: 4096,
        load_ppm: 900_000,
        io_bytes_per_second,
        expiry_time: host.now.wall,
    };
    call(host, |log, cx| {
        log.compact(cx, config, log.end(), budget, || [3; 16])
    });
}

fn started((disk, hint): &(Disk, OpenHint)) -> Host {
    let mut host = Host::opened(disk.clone(), segments_of(300), *hint);
    host.log.set_fully_replicated(true);
    host.log.enable_removal_offset();
    compact(&mut host, &LogConfig::default(), u64::MAX);
    host
}

fn is_sync(op: &FileOp) -> bool {
    matches!(op, FileOp::Sync { .. })
}

fn syncs_finished_output(op: &FileOp) -> bool {
    matches!(op, FileOp::Sync { files, .. } if files.len() == 3)
}

fn failures(host: &Host) -> usize {
    count_notices(host, |it| matches!(it, Event::CompactionFailed { .. }))
}

/// Checks that the pass has ended, and has left neither a file nor a handle behind.
fn check_ended(host: &mut Host, context: &str) {
    assert!(!host.log.is_compacting(), "{context}");
    if !host.log.is_open() {
        call(host, |log, cx| log.delete(cx));
    }
    check_no_leak(host, context);
    for suffix in [".cleaned", ".swap", ".deleted"] {
        assert!(file_offsets(host, suffix).is_empty(), "{suffix} {context}");
    }
}

#[test]
fn complete_pass_is_durable_and_removes_the_old_files_after_the_delay() {
    let mut host = started(&dirty());
    let queued = host.queue.len();
    compact(&mut host, &LogConfig::default(), u64::MAX);
    assert_eq!(host.queue.len(), queued, "one pass runs at a time");
    let ops = trace(&mut host);
    assert_eq!(count_named(&ops, "cleaner-checkpoint"), 3);
    assert_eq!(stored(&host, |it| it.base_offset()), [2, 3, 5, 6]);
    assert_eq!(host.log.removals(), Removals { end: 5, swaps: 1 });
    assert_eq!(file_offsets(&host, ".deleted"), [0, 2, 4]);
    assert_eq!(rows(&mut crashed(&host, Keep::None)), LIVE);
    check_ended(&mut host, "complete");
}

#[test]
fn pass_that_removes_nothing_reproduces_the_segment_and_its_indexes() {
    let mut host = with_keys(compacted(), 0..10);
    let before = host.files();
    clean(&mut host);
    assert_eq!(host.log.first_dirty_offset(), 10);
    assert_eq!(host.log.largest_timestamp(), 1009);
    for suffix in [".log", ".index", ".timeindex"] {
        let after = host.disk.durable_content(&path_of(0, suffix)).unwrap();
        assert_eq!(after, before[&format!("{:020}{suffix}", 0)], "{suffix}");
    }
    let time_index = host.disk.durable_content(&path_of(9, ".timeindex"));
    assert_eq!(
        time_index.unwrap().len(),
        12,
        "it ends with the largest timestamp"
    );
    check_ended(&mut host, "complete");
}

fn fail_each_operation(kind: FaultKind) {
    let dirty = dirty();
    for count in 0.. {
        let mut host = started(&dirty);
        steps(&mut host, count);
        let Some(op) = next_op(&mut host) else {
            return assert!(count > 50, "{count}");
        };
        if matches!(
            op.op,
            FileOp::Close { .. } | FileOp::Open { create: false, .. }
        ) {
            continue;
        }
        let (context, is_swapping) = (format!("{count} {:?}", op.op), host.log.is_swapping());
        fail(&mut host, &op, kind);
        let is_retried = is_swapping && kind == FaultKind::NoSpace && !is_sync(&op.op);
        let retry = Some(host.now.instant.plus_millis(FULL_DISK_PAUSE_MS));
        let is_paused = is_retried && host.queue.is_empty();
        assert_eq!(host.log.deadline() == retry, is_paused, "{context}");
        trace(&mut host);

        let is_copy = matches!(op.op, FileOp::Read { .. })
            || writes_batches(&op.op)
            || names(&op.op, ".cleaned");
        assert_eq!(has_failed_directory(&host), is_sync(&op.op), "{context}");
        if is_retried {
            assert_eq!(host.log.first_dirty_offset(), 6, "{context}");
        } else if is_swapping || is_sync(&op.op) {
            assert!(host.log.is_offline(), "{context}");
        } else if is_copy {
            assert!(host.log.is_open() && failures(&host) == 1, "{context}");
            assert_eq!(host.log.first_dirty_offset(), 0, "{context}");
        }
        assert_eq!(
            live(&rows(&mut crashed(&host, Keep::None))),
            LIVE,
            "{context}"
        );
        check_ended(&mut host, &context);
    }
}

#[test]
fn io_error_at_any_operation_of_a_pass_loses_and_leaks_nothing() {
    fail_each_operation(FaultKind::Io);
}

#[test]
fn full_disk_cancels_a_copy_and_only_delays_a_swap() {
    fail_each_operation(FaultKind::NoSpace);
}

#[test]
fn pass_reports_only_its_first_error() {
    let mut host = started(&dirty());
    host.fail = Some((|op| names(op, ".cleaned"), FaultKind::Io));
    host.with(|_, _| {});
    finish(&mut host);
    assert_eq!((host.failed, failures(&host)), (3, 1));
}

#[test]
fn swap_tolerates_a_missing_index_file() {
    let mut host = started(&dirty());
    host.disk.remove(&path_of(2, ".index"));
    trace(&mut host);
    assert_eq!(rows(&mut host), LIVE);
}

#[test]
fn corruption_during_the_copy_takes_the_log_offline_and_closes_the_output() {
    let mut host = started(&dirty());
    let open = hold(&mut host, |op| names(op, ".cleaned"));
    host.disk.tamper(&path_of(2, ".log"), |log| log[69] ^= 1);
    perform(&mut host, open);
    assert_eq!(count_named(&trace(&mut host), ".swap"), 0);
    let is_reported = |it: &LogEvent| {
        matches!(
            it,
            LogEvent::Offline {
                reason: OfflineReason::Corrupt,
                at: Some(0),
                ..
            }
        )
    };
    assert!(host.events.iter().any(is_reported), "{:?}", host.events);
    check_ended(&mut host, "corrupt");
}

/// Passes `interrupt` a log after each number of operations of its pass.
fn interrupt_each_operation(interrupt: impl Fn(&mut Host, &str)) {
    let dirty = dirty();
    for count in 0..200 {
        let mut host = started(&dirty);
        steps(&mut host, count);
        if !host.log.is_compacting() {
            return assert!(count > 50, "{count}");
        }
        let context = format!("after {count} operations");
        interrupt(&mut host, &context);
        check_ended(&mut host, &context);
    }
    panic!("the pass does not end");
}

#[test]
fn pass_starts_no_more_work_once_the_policy_stops_compacting() {
    interrupt_each_operation(|host, context| {
        let queued = host.queue.len();
        host.log.set_config(Arc::new(small_config()));
        call(host, |log, cx| {
            log.delete_before(cx, 6, StartReason::DeleteRecords)
        });
        let ops = trace(host).split_off(queued);
        assert!(read_lengths(&ops).is_empty(), "{context}: {ops:?}");
        let is_work =
            |op: &FileOp| writes_batches(op) || names(op, ".cleaned") || names(op, ".swap");
        assert!(!ops.iter().any(is_work), "{context}: {ops:?}");
        assert_eq!(file_offsets(host, ".log"), [6], "{context}");
    });
}

#[test]
fn truncation_cancels_a_pass() {
    interrupt_each_operation(|host, context| {
        if host.log.is_swapping() {
            trace(host);
            return;
        }
        call(host, |log, cx| log.truncate_to(cx, 6));
        assert_eq!(count_named(&trace(host), ".swap"), 0, "{context}");
        host.flush_all();
        assert_eq!(live(&rows(host)), LIVE[..3], "{context}");
    });
}

#[test]
fn close_waits_for_the_end_of_a_pass() {
    interrupt_each_operation(|host, context| {
        call(host, |log, cx| log.close(cx));
        // A flush leaves only the cleaner to wait for, but must not overtake an operation on the same file.
        let held = Vec::from_iter(std::iter::from_fn(|| host.queue.pop()));
        if held.iter().all(|it| it.op.file().is_none()) {
            host.flush_all();
        }
        assert!(!host.events.contains(&LogEvent::Closed), "{context}");
        for op in held {
            perform(host, op);
        }
        trace(host);
        host.flush_all();
        assert!(host.events.contains(&LogEvent::Closed), "{context}");
    });
}

#[test]
fn deleting_the_log_during_a_pass_closes_every_file() {
    interrupt_each_operation(|host, _| call(host, |log, cx| log.delete(cx)));
}

#[test]
fn segments_below_the_log_start_are_deleted_once_the_pass_is_complete() {
    let mut host = started(&dirty());
    call(&mut host, |log, cx| {
        log.delete_before(cx, 4, StartReason::DeleteRecords)
    });
    assert_eq!(host.log.segments().len(), 4);

    // Retention does not report the segments that only wait for their deletion.
    let mut config = segments_of(300);
    (config.cleanup_policy.delete, config.retention_bytes) = (true, Some(0));
    config.retention_ms = None;
    host.log.set_config(Arc::new(config));
    host.events.clear();
    call(&mut host, |log, cx| log.apply_retention(cx, cx.now.wall, 4));
    assert_eq!(host.events, []);

    trace(&mut host);
    assert_eq!(file_offsets(&host, ".log"), [4, 6]);
}

#[test]
fn tombstone_is_removed_only_once_the_removal_offset_is_durable() {
    let mut host = started(&dirty());
    let first_swap = hold(&mut host, |op| names(op, ".swap"));
    perform(&mut host, first_swap);
    let checkpoint = hold(&mut host, |op| names(op, "cleaner-checkpoint.tmp"));
    assert_eq!(count_named(&trace(&mut host), ".swap"), 0);
    perform(&mut host, checkpoint);
    trace(&mut host);
    assert_eq!(offsets(&mut host), [2, 3, 5, 6]);
}

fn look_up_first_record(host: &mut Host) {
    call(host, |log, cx| {
        log.lookup_time(cx, ReadId(99), LookupTarget::Timestamp(1000))
    });
}

#[test]
fn swap_waits_for_a_file_that_is_being_opened_by_its_old_name() {
    let mut host = started(&dirty());
    let sync = hold(&mut host, syncs_finished_output);
    look_up_first_record(&mut host);
    let held = Vec::from_iter(std::iter::from_fn(|| host.queue.pop()));
    assert!(held.iter().any(|it| names(&it.op, "index")), "{held:?}");
    perform(&mut host, sync);
    assert_eq!(count_named(&trace(&mut host), ".swap"), 0);
    for op in held {
        perform(&mut host, op);
    }
    trace(&mut host);
    assert_eq!(rows(&mut host), LIVE);
}

#[test]
fn index_that_is_rebuilt_during_a_pass_cancels_the_swap() {
    let mut host = started(&dirty());
    let sync = hold(&mut host, syncs_finished_output);
    host.disk
        .tamper(&path_of(0, ".timeindex"), |index| index.fill(0xff));
    look_up_first_record(&mut host);
    trace(&mut host);
    assert_eq!(
        count_notices(&host, |it| matches!(it, Event::IndexRebuilt { .. })),
        1
    );
    perform(&mut host, sync);
    assert_eq!(count_named(&trace(&mut host), ".swap"), 0);
    check_ended(&mut host, "rebuilt");
}

#[test]
fn check_reads_largest_timestamps_only_for_a_minimum_lag() {
    let (disk, hint) = dirty();
    for (min_compaction_lag_ms, expected) in [(0, &[][..]), (DAY_MS, &[12; 3])] {
        let mut host = Host::opened(disk.clone(), compacted(), hint);
        let config = LogConfig {
            min_compaction_lag_ms,
            min_cleanable_dirty_ppm: 1_000_000,
            ..LogConfig::default()
        };
        let mut ops = Vec::new();
        for _ in 0..2 {
            compact(&mut host, &config, u64::MAX);
            ops.extend(trace(&mut host));
        }
        assert_eq!(read_lengths(&ops), expected);
    }
}

#[test]
fn empty_time_index_does_not_extend_the_minimum_lag() {
    let (mut disk, hint) = dirty();
    disk.tamper(&path_of(0, ".timeindex"), Vec::clear);
    let mut host = Host::opened(disk, compacted(), hint);
    let config = LogConfig {
        min_compaction_lag_ms: 1,
        ..LogConfig::default()
    };
    for _ in 0..2 {
        clean_with(&mut host, &config, 7);
    }
    assert!(host.log.first_dirty_offset() > 0);
}

#[test]
fn deleted_segment_that_returns_without_its_tail_stops_no_pass() {
    let (mut disk, hint) = dirty();
    disk.tamper(&path_of(0, ".log"), |file| file.truncate(file.len() / 2));
    let mut host = Host::opened(
        disk,
        compacted(),
        OpenHint {
            log_start: 2,
            ..hint
        },
    );
    clean(&mut host);
    assert!(host.log.is_open());
    assert!(host.log.first_dirty_offset() > 2);
}

#[test]
fn only_the_batches_end_the_minimum_lag() {
    let (mut disk, hint) = dirty();
    disk.tamper(&path_of(0, ".timeindex"), |index| {
        index.chunks_mut(12).for_each(|entry| entry[..8].fill(0));
    });
    let mut host = Host::opened(disk, compacted(), hint);
    let mut config = LogConfig {
        min_compaction_lag_ms: host.now.wall.as_millis(),
        ..LogConfig::default()
    };
    for _ in 0..3 {
        clean_with(&mut host, &config, 7);
    }
    assert_eq!(host.log.first_dirty_offset(), 0);

    config.min_compaction_lag_ms = 1;
    for _ in 0..3 {
        clean_with(&mut host, &config, 7);
    }
    assert!(host.log.first_dirty_offset() > 2);
}

#[test]
fn copy_continues_during_an_fsync_but_starts_no_second_one() {
    let (disk, hint) = with_keys(segments_of(100), 0..4).stop();
    for (chunk, expected) in [(0, 1), (1, 1), (2, 0)] {
        let mut host = Host::opened(disk.clone(), compacted(), hint);
        host.planted = Capacity::CleanerUnsyncedBytes.shrunk(host.planted, 1);
        call(&mut host, |log, cx| log.allow_gaps(cx));
        trace(&mut host);
        compact(&mut host, &LogConfig::default(), u64::MAX);
        let mut sync = hold(&mut host, is_sync);
        for _ in 0..chunk {
            perform(&mut host, sync);
            sync = hold(&mut host, is_sync);
        }
        let ops = trace(&mut host);
        let writes = ops.iter().filter(|op| writes_batches(op)).count();
        assert!(
            writes == expected && !ops.iter().any(is_sync),
            "{chunk}: {ops:?}"
        );
        perform(&mut host, sync);
        trace(&mut host);
        assert_eq!(host.log.first_dirty_offset(), 3);
    }
}

/// Seals the segment that `fill` has written, and starts a pass over it.
fn started_on(fill: impl FnOnce(&mut Host), io_bytes_per_second: u64) -> Host {
    let mut host = opened(segments_of(4 << 20));
    fill(&mut host);
    let config = LogConfig {
        max_compaction_lag_ms: 1,
        ..LogConfig::default()
    };
    compact(&mut host, &config, io_bytes_per_second);
    call(&mut host, |log, cx| log.allow_gaps(cx));
    trace(&mut host);
    host.flush_all();
    compact(&mut host, &config, io_bytes_per_second);
    host
}

fn write_values(host: &mut Host, count: u8, size: usize) {
    for key in 0..count {
        append(host, &keyed(&[key], &vec![0; size]));
    }
}

#[test]
fn pass_keeps_to_its_rate_in_small_chunks_and_fsyncs_as_it_goes() {
    let mut host = started_on(|host| write_values(host, 32, 40_000), 1_000_000);
    let began = host.now.instant;
    let ops = trace(&mut host);
    let reads = read_lengths(&ops);
    assert!(reads.iter().all(|len| *len <= 64 << 10), "{reads:?}");
    let bytes = u64::from(reads.iter().sum::<u32>()) + host.log.size_bytes();
    let elapsed = host.now.instant.since(began);
    let error = elapsed.abs_diff(Duration::from_micros(bytes));
    assert!(
        error < Duration::from_millis(5),
        "{elapsed:?} for {bytes} bytes"
    );
    let copy = ops.iter().take_while(|op| !syncs_finished_output(op));
    assert_eq!(copy.filter(|op| is_sync(op)).count(), 2);
}

#[test]
fn chunks_grow_with_the_appends_up_to_half_a_second_of_the_rate() {
    let mut host = started_on(|host| write_values(host, 8, 40_000), 400_000);
    let batch = AppendBatch::split(&keyed(&[0], &vec![0; 100_000])).unwrap();
    call(&mut host, |log, cx| log.append(cx, batch, Epoch(1))).unwrap();
    assert_eq!(read_lengths(&trace(&mut host))[..2], [64 << 10, 200_000]);
}

#[test]
fn segment_keeps_its_last_batch_also_after_batches_larger_than_a_chunk() {
    let fill = |host: &mut Host| {
        write_values(host, 2, 100_000);
        write_tombstones(host, &[9], Some(1));
    };
    let mut host = started_on(fill, u64::MAX);
    trace(&mut host);
    assert_eq!(stored(&host, |it| it.count()), [1, 1, 0]);
}

#[test]
fn work_of_one_turn_is_limited_however_small_the_batches_are_on_disk() {
    for (records, size) in [(1, 100_000), (1100, 0)] {
        let value = vec![0; size];
        let mut builder = BatchBuilder::new(Compression::of(CompressionType::Lz4));
        for _ in 0..records {
            let record = NewRecord::new(1000, Some(b"key"), Some(&value));
            builder.append(&record).unwrap();
        }
        let batch = builder.build().unwrap();
        let mut host = started_on(|host| (0..4).for_each(|_| append(host, &batch)), u64::MAX);
        // Two batches per turn, for the offset map and again for the copy.
        assert_eq!(read_lengths(&trace(&mut host)).len(), 4, "{records}");
    }
}
