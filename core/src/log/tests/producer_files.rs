//! When the producer files are written and removed, and how a reload uses them.

use bytes::Bytes;

use super::{
    cleaner_records::keyed,
    disk::{Disk, Keep},
    host::{Host, batch, fresh},
    single_steps::{
        call, check_no_leak, count_named, count_notices, crashed, fail, file_offsets,
        has_failed_directory, hold, names, opening, path_of, perform, read_lengths, restarted,
        steps, trace, writes_batches,
    },
};
use crate::{
    batch::{BatchBuilder, Compression, Marker, NewRecord, ProducerState},
    capacity::Capacity,
    config::LogConfig,
    event::{Event, OfflineReason, StartReason},
    ids::{Epoch, Offset},
    log::{AppendBatch, LogEvent, OpenHint, sequenced_batch},
    storage::{FaultKind, FileOp},
    time::Timestamp,
};

pub(super) fn config(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes,
        index_interval_bytes: 100,
        ..LogConfig::default()
    }
}

pub(super) fn idempotent(producer_id: i64, sequence: i32) -> Bytes {
    sequenced_batch(producer_id, 0, sequence, 1)
}

/// It is as large as an idempotent batch.
pub(super) fn transactional(producer_id: i64) -> Bytes {
    let producer = ProducerState {
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
    };
    let builder = BatchBuilder::new(Compression::None).producer(producer);
    let mut builder = builder.transactional(true);
    builder
        .append(&NewRecord::new(1000, None, Some(b"value")))
        .unwrap();
    builder.build().unwrap()
}

pub(super) fn marker(producer_id: i64, coordinator_epoch: i32, is_commit: bool) -> Bytes {
    let marker = Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch,
        is_commit,
    };
    marker.to_batch(1000).to_bytes()
}

fn abort(producer_id: i64) -> Bytes {
    marker(producer_id, 0, false)
}

pub(super) fn submit(host: &mut Host, batch: &Bytes, epoch: i32) {
    let batch = AppendBatch::split(batch).unwrap();
    call(host, |log, cx| log.append(cx, batch, Epoch(epoch))).unwrap();
}

/// With `segment_bytes` at 100, each batch has a segment of its own.
pub(super) fn written(segment_bytes: u32, batches: &[Bytes]) -> Host {
    let mut host = Host::opened(Disk::new(), config(segment_bytes), fresh());
    for batch in batches {
        host.append(batch).unwrap();
        host.run();
    }
    host.flush_all();
    host
}

/// Producers 1 to 3 abort at 1, 3 and 5, and the log ends at 7. Each segment but the first starts with a snapshot.
pub(super) fn three_aborts() -> Host {
    let aborts = (1..4).flat_map(|id| [transactional(id), abort(id)]);
    written(100, &Vec::from_iter(aborts.chain([idempotent(4, 0)])))
}

fn aborts(host: &Host) -> Vec<Offset> {
    let aborted = host.log.aborted_transactions(0, Offset::MAX);
    aborted.map(|it| it.last_offset).collect()
}

/// Returns each producer with the offsets of its cached batches.
pub(super) fn windows(host: &Host) -> Vec<(i64, Vec<Offset>)> {
    let producers = host.log.producers().iter();
    producers
        .map(|(id, it)| (id, it.batches().iter().map(|it| it.last_offset).collect()))
        .collect()
}

fn snapshots(host: &Host) -> Vec<Offset> {
    file_offsets(host, ".snapshot")
}

fn durable_snapshots(host: &Host) -> Vec<Offset> {
    let is_durable = |at: &Offset| {
        host.disk
            .durable_content(&path_of(*at, ".snapshot"))
            .is_some()
    };
    (0..10).filter(is_durable).collect()
}

fn corrupt_snapshots(host: &Host) -> usize {
    count_notices(host, |it| {
        matches!(it, Event::ProducerSnapshotCorrupt { .. })
    })
}

fn checkpoint(host: &mut Host) {
    host.with(|log, cx| log.write_indexes(cx));
    host.flush_all();
}

fn removes_snapshot(op: &FileOp) -> bool {
    matches!(op, FileOp::Remove { path } if path.name().ends_with(".snapshot"))
}

/// Stops the log, and removes its snapshots from `offset` on.
fn without_snapshots(host: Host, offset: Offset) -> (Disk, OpenHint) {
    let (mut disk, hint) = host.stop();
    for at in offset..=hint.synced {
        disk.remove(&path_of(at, ".snapshot"));
    }
    (disk, hint)
}

#[test]
fn clean_restart_replays_nothing_and_rewrites_only_what_changes() {
    let host = written(100, &[batch(0), transactional(1), abort(1)]);
    assert_eq!(file_offsets(&host, ".producers"), [2]);
    assert_eq!(
        count_notices(&host, |it| matches!(it, Event::ProducersEvicted { .. })),
        0
    );
    let (mut disk, hint) = host.stop();
    disk.put(&path_of(99, ".txnindex"), b"stale");
    let mut host = opening(disk, config(100), hint);
    let ops = trace(&mut host);
    let opened = [
        ".producers",
        ".snapshot",
        ".txnindex",
        "02.log",
        "write-times",
    ];
    assert_eq!(
        opened.map(|it| count_named(&ops, it)),
        [0, 1, 1, 0, 0],
        "{ops:?}"
    );
    assert!(
        !ops.iter().any(|op| matches!(op, FileOp::Sync { .. })),
        "{ops:?}"
    );

    let mut ops = Vec::new();
    for batch in [transactional(1), abort(1), batch(1), batch(2)] {
        submit(&mut host, &batch, 1);
        ops.extend(trace(&mut host));
    }
    assert_eq!(count_named(&ops, ".txnindex"), 1);
    assert_eq!(file_offsets(&host, ".txnindex"), [3, 5]);
}

#[test]
fn batch_without_a_producer_id_or_without_a_sequence_leaves_no_state() {
    let host = written(700, &[idempotent(7, -1), idempotent(-1, 5)]);
    for host in [crashed(&host, Keep::None), restarted(host)] {
        assert_eq!(windows(&host), []);
        assert!(file_offsets(&host, ".producers").is_empty());
    }
}

#[test]
fn recovery_point_and_close_wait_for_the_producers_file() {
    let mut host = written(700, &[batch(0)]);
    host.fail = Some((|op| names(op, ".producers"), FaultKind::NoSpace));
    host.append(&idempotent(7, 0)).unwrap();
    host.flush_all();
    assert_eq!((host.failed, host.log.recovery_point()), (1, 2));
    assert_eq!(windows(&crashed(&host, Keep::None)), [(7, vec![2])]);

    host.with(|log, cx| log.close(cx));
    host.flush_all();
    assert!(!host.events.contains(&LogEvent::Closed));
    host.fail = None;
    checkpoint(&mut host);
    assert!(host.events.contains(&LogEvent::Closed));
    assert_eq!(host.log.recovery_point(), 3);
}

#[test]
fn close_waits_for_its_snapshot() {
    let mut host = written(700, &[idempotent(7, 0)]);
    call(&mut host, |log, cx| log.close(cx));
    let snapshot = hold(&mut host, |op| names(op, "snapshot.tmp"));
    trace(&mut host);
    host.flush_all();
    assert!(!host.events.contains(&LogEvent::Closed));
    perform(&mut host, snapshot);
    trace(&mut host);
    assert!(host.events.contains(&LogEvent::Closed));
}

#[test]
fn snapshot_restores_the_producers_if_the_producers_file_is_lost() {
    let (mut disk, hint) = written(700, &[idempotent(7, 0)]).stop();
    disk.remove(&path_of(0, ".producers"));
    assert_eq!(
        windows(&Host::opened(disk, config(700), hint)),
        [(7, vec![0])]
    );
}

#[test]
fn checkpoint_takes_the_first_snapshot_and_later_ones_after_a_mebibyte() {
    let mut host = written(1 << 30, &[]);
    let large = keyed(&[], &vec![0; 1 << 20]);
    for (batch, expected) in [
        (idempotent(7, 0), &[1][..]),
        (idempotent(7, 1), &[1]),
        (large, &[1, 3]),
        (idempotent(7, 2), &[1, 3]),
    ] {
        host.append(&batch).unwrap();
        host.run();
        checkpoint(&mut host);
        assert_eq!(snapshots(&host), expected);
    }
    assert_eq!(snapshots(&restarted(host)), [3, 4]);
}

#[test]
fn long_segment_gets_a_snapshot_every_128_mebibytes() {
    let mut host = written(1 << 30, &[idempotent(7, 0)]);
    let large = keyed(&[], &vec![0; 1 << 20]);
    for count in 1..=129 {
        submit(&mut host, &large, 1);
        assert_eq!(
            host.log.producer_state().needs_records_below(1),
            count == 129
        );
    }
}

#[test]
fn failed_write_undoes_its_marker_and_nothing_before_it() {
    for is_in_order in [false, true] {
        let mut host = written(700, &[transactional(1)]);
        submit(&mut host, &idempotent(2, 0), 1);
        let expected = host.log.producers().clone();
        submit(&mut host, &abort(1), 1);
        let [first, second] = [(); 2].map(|()| host.queue.pop().unwrap());
        if is_in_order {
            perform(&mut host, first);
            fail(&mut host, &second, FaultKind::NoSpace);
        } else {
            fail(&mut host, &second, FaultKind::NoSpace);
            perform(&mut host, first);
        }
        assert_eq!(*host.log.producers(), expected);
        assert!(aborts(&host).is_empty());
    }
}

#[test]
fn failed_write_does_not_restore_the_state_from_before_a_truncation() {
    let mut host = written(700, &[idempotent(1, 0), idempotent(1, 1)]);
    submit(&mut host, &idempotent(1, 2), 1);
    call(&mut host, |log, cx| log.truncate_to(cx, 1));
    trace(&mut host);
    submit(&mut host, &idempotent(2, 0), 1);
    let write = hold(&mut host, writes_batches);
    fail(&mut host, &write, FaultKind::NoSpace);
    assert_eq!(windows(&host), [(1, vec![0])]);
}

#[test]
fn state_of_one_producer_does_not_grow_with_its_appends() {
    let [few, many] = [10, 100].map(|count| {
        let batches = Vec::from_iter((0..count).map(|sequence| idempotent(1, sequence)));
        format!("{:?}", written(1 << 20, &batches).log.producer_state()).len()
    });
    assert!(many < few + 100, "{few} {many}");
}

#[test]
fn snapshot_that_includes_a_failed_write_is_replaced() {
    // The roll at 3 takes a snapshot.
    for (failed, expected) in [(2, [1, 2]), (3, [1, 3])] {
        let mut host = written(250, &[idempotent(1, 0)]);
        checkpoint(&mut host);
        for id in 2..5 {
            submit(&mut host, &idempotent(id, 0), 1);
        }
        let mut write = hold(&mut host, writes_batches);
        for _ in 1..failed {
            perform(&mut host, write);
            write = hold(&mut host, writes_batches);
        }
        fail(&mut host, &write, FaultKind::NoSpace);
        trace(&mut host);
        assert_eq!(snapshots(&host), expected);
        let expected = windows(&host);
        assert_eq!(windows(&crashed(&host, Keep::All)), expected);
    }
}

#[test]
fn index_and_snapshot_wait_for_the_write_of_their_marker() {
    let mut host = written(200, &[transactional(1)]);
    submit(&mut host, &abort(1), 1);
    let write = host.queue.pop().unwrap();
    call(&mut host, |log, cx| log.write_indexes(cx));
    assert_eq!(count_named(&trace(&mut host), "snapshot.tmp"), 0);
    perform(&mut host, write);
    trace(&mut host);
    assert_eq!(
        (file_offsets(&host, ".txnindex"), snapshots(&host)),
        (vec![0], vec![2])
    );
}

#[test]
fn snapshot_waits_while_its_index_finds_no_space() {
    let mut host = written(100, &[transactional(1), abort(1)]);
    host.fail = Some((|op| names(op, ".txnindex"), FaultKind::NoSpace));
    host.append(&batch(0)).unwrap();
    host.flush_all();
    assert_eq!(snapshots(&host), [1]);

    end_pause(&mut host);
    assert_eq!(snapshots(&host), [1, 2]);
    assert_eq!(file_offsets(&host, ".txnindex"), [1]);
}

fn end_pause(host: &mut Host) {
    host.now.instant = host.log.deadline().unwrap();
    call(host, |log, cx| log.on_timeout(cx));
    trace(host);
}

/// Returns a log whose deletion of the segments below 4 waits for a snapshot that has found the disk full.
fn deleting_on_a_full_disk() -> Host {
    let (disk, hint) = without_snapshots(three_aborts(), 2);
    let mut host = Host::opened(disk, config(100), hint);
    call(&mut host, |log, cx| {
        log.delete_before(cx, 4, StartReason::DeleteRecords)
    });
    let snapshot = hold(&mut host, |op| names(op, ".snapshot"));
    fail(&mut host, &snapshot, FaultKind::NoSpace);
    trace(&mut host);
    host
}

#[test]
fn deletion_on_a_full_disk_forgets_no_producer() {
    let mut host = deleting_on_a_full_disk();
    assert_eq!(windows(&crashed(&host, Keep::All)), windows(&host));

    end_pause(&mut host);
    assert_eq!(file_offsets(&host, ".log"), [4, 5, 6]);
    assert_eq!(windows(&crashed(&host, Keep::None)), windows(&host));
}

#[test]
fn deletion_makes_room_for_a_snapshot_that_found_none_for_a_minute() {
    let mut host = deleting_on_a_full_disk();
    for _ in 1..60 {
        assert_eq!(file_offsets(&host, ".log").len(), 7);
        host.now.instant = host.log.deadline().unwrap();
        call(&mut host, |log, cx| log.on_timeout(cx));
        let snapshot = hold(&mut host, |op| names(op, ".snapshot"));
        fail(&mut host, &snapshot, FaultKind::NoSpace);
        trace(&mut host);
    }
    assert_eq!(file_offsets(&host, ".log"), [4, 5, 6]);
    assert!(host.files().keys().all(|name| !name.ends_with(".tmp")));

    end_pause(&mut host);
    assert_eq!(windows(&crashed(&host, Keep::None)), windows(&host));
}

#[test]
fn truncation_on_a_full_disk_waits_for_the_producers_of_deleted_segments() {
    let mut host = deleting_on_a_full_disk();
    let expected = windows(&host);
    submit(&mut host, &batch(0), 1);
    let snapshot = hold(&mut host, |op| names(op, ".snapshot"));
    fail(&mut host, &snapshot, FaultKind::NoSpace);
    call(&mut host, |log, cx| log.truncate_to(cx, 7));
    trace(&mut host);

    end_pause(&mut host);
    assert!(host.log.is_appendable());
    assert_eq!(windows(&host), expected);
}

#[test]
fn deletion_removes_the_producer_files_of_its_segments_and_needs_no_new_ones() {
    for (start, indexes) in [(3, &[3, 5][..]), (6, &[])] {
        let mut host = three_aborts();
        call(&mut host, |log, cx| {
            log.delete_before(cx, start, StartReason::DeleteRecords)
        });
        trace(&mut host);
        for host in [crashed(&host, Keep::All), host] {
            assert_eq!(snapshots(&host), Vec::from_iter(start..7));
            assert_eq!(file_offsets(&host, ".txnindex"), indexes);
            assert_eq!(aborts(&host), indexes);
            assert_eq!(windows(&host).len(), 4);
        }
    }
}

#[test]
fn deleted_segments_and_their_snapshot_stay_until_a_later_one_is_durable() {
    let (disk, hint) = without_snapshots(three_aborts(), 2);
    let mut host = Host::opened(disk, config(100), hint);
    call(&mut host, |log, cx| {
        log.delete_before(cx, 4, StartReason::DeleteRecords)
    });
    let snapshot = hold(&mut host, |op| names(op, ".snapshot"));
    trace(&mut host);
    assert_eq!(
        (snapshots(&host), file_offsets(&host, ".log").len()),
        (vec![1], 7)
    );
    perform(&mut host, snapshot);
    trace(&mut host);
    assert_eq!(
        (snapshots(&host), file_offsets(&host, ".log")),
        (vec![7], vec![4, 5, 6])
    );
    assert_eq!(windows(&crashed(&host, Keep::None)), windows(&host));
}

#[test]
fn deletion_does_not_wait_for_a_snapshot_that_it_does_not_need() {
    let mut host = three_aborts();
    submit(&mut host, &idempotent(4, 1), 1);
    hold(&mut host, |op| names(op, "snapshot.tmp"));
    call(&mut host, |log, cx| {
        log.delete_before(cx, 6, StartReason::DeleteRecords)
    });
    trace(&mut host);
    assert_eq!(file_offsets(&host, ".log"), [6, 7]);
}

#[test]
fn snapshot_before_the_first_segment_is_removed_unused() {
    let (mut disk, mut hint) = without_snapshots(three_aborts(), 2);
    for suffix in [".log", ".index", ".timeindex"] {
        (0..4).for_each(|base| disk.remove(&path_of(base, suffix)));
    }
    hint.log_start = 4;
    let host = Host::opened(disk, config(100), hint);
    assert_eq!(windows(&host), [(3, vec![4]), (4, vec![6])]);
    assert!(snapshots(&host).is_empty());
}

#[test]
fn stale_snapshots_are_durably_removed_before_the_next_append() {
    for (is_full, expected, aborted) in [(false, &[1, 2, 3][..], &[1][..]), (true, &[], &[])] {
        let mut host = three_aborts();
        call(&mut host, |log, cx| match is_full {
            true => log.truncate_fully_and_start_at(cx, 3),
            false => log.truncate_to(cx, 3),
        });
        while !host.log.is_appendable() {
            assert_eq!(steps(&mut host, 1).len(), 1);
        }
        assert_eq!(durable_snapshots(&host), expected);
        assert_eq!(aborts(&host), aborted);
    }
}

#[test]
fn recovery_makes_the_removal_of_stale_snapshots_durable_after_a_process_crash() {
    let mut host = three_aborts();
    call(&mut host, |log, cx| log.truncate_to(cx, 3));
    for _ in 4..7 {
        let removal = hold(&mut host, removes_snapshot);
        perform(&mut host, removal);
    }
    assert_eq!(durable_snapshots(&crashed(&host, Keep::All)), [1, 2, 3]);
}

#[test]
fn snapshot_above_the_log_end_is_durably_removed_also_after_a_clean_shutdown() {
    let (mut disk, hint) = written(700, &[idempotent(1, 0)]).stop();
    disk.put(&path_of(9, ".snapshot"), b"stale");
    let host = Host::opened(disk, config(700), hint);
    assert_eq!(durable_snapshots(&host), [1]);
}

#[test]
fn snapshot_that_a_truncation_overtakes_is_removed_unread() {
    let mut host = three_aborts();
    submit(&mut host, &idempotent(5, 0), 1);
    let snapshot = hold(&mut host, |op| names(op, "snapshot.tmp"));
    trace(&mut host);
    call(&mut host, |log, cx| log.truncate_to(cx, 6));
    trace(&mut host);
    assert!(!host.log.is_appendable());
    perform(&mut host, snapshot);
    trace(&mut host);
    assert_eq!(durable_snapshots(&host), [1, 2, 3, 4, 5, 6]);
    assert_eq!((windows(&host).len(), corrupt_snapshots(&host)), (3, 0));
}

#[test]
fn abort_marker_is_not_removable_while_an_old_snapshot_could_return() {
    let mut host = three_aborts();
    call(&mut host, |log, cx| log.remove_aborted_below(cx, 1));
    assert!(trace(&mut host).is_empty());
    call(&mut host, |log, cx| log.remove_aborted_below(cx, 2));
    while !host.log.may_remove_abort_marker(1) {
        assert_eq!(steps(&mut host, 1).len(), 1);
    }
    assert!(durable_snapshots(&host).is_empty());
    trace(&mut host);
    assert_eq!(
        (snapshots(&host), file_offsets(&host, ".txnindex")),
        (vec![7], vec![3, 5])
    );
    assert_eq!(aborts(&crashed(&host, Keep::None)), [3, 5]);
}

#[test]
fn aborted_transactions_cannot_be_removed_during_a_reload() {
    let mut host = three_aborts();
    call(&mut host, |log, cx| log.truncate_to(cx, 6));
    let read = hold(&mut host, |op| names(op, ".snapshot"));
    assert!(!host.log.may_remove_abort_marker(1));
    call(&mut host, |log, cx| log.remove_aborted_below(cx, 4));
    perform(&mut host, read);
    trace(&mut host);
    assert_eq!((snapshots(&host).len(), aborts(&host)), (6, vec![1, 3, 5]));
}

#[test]
fn snapshot_that_cannot_be_durably_removed_takes_the_log_offline() {
    for (is_sync, kind, is_open) in [
        (false, FaultKind::NotFound, true),
        (false, FaultKind::Io, false),
        (true, FaultKind::Io, false),
    ] {
        let mut host = three_aborts();
        call(&mut host, |log, cx| log.remove_aborted_below(cx, 2));
        let op = hold(&mut host, |op| matches!(op, FileOp::Sync { .. }) == is_sync);
        fail(&mut host, &op, kind);
        assert_eq!(
            (host.log.is_open(), has_failed_directory(&host)),
            (is_open, is_sync)
        );
    }
}

#[test]
fn index_that_a_reload_finds_corrupt_is_rebuilt_and_rewritten() {
    let (mut host, path) = (three_aborts(), path_of(3, ".txnindex"));
    let intact = host.disk.content(&path).unwrap().to_vec();
    host.disk.tamper(&path, |index| index[9] ^= 1);
    call(&mut host, |log, cx| log.truncate_to(cx, 6));
    trace(&mut host);
    assert_eq!(
        (snapshots(&host), aborts(&host)),
        (vec![1, 2, 3], vec![1, 3, 5])
    );
    assert_eq!(host.stop().0.content(&path).unwrap(), intact);
}

#[test]
fn snapshot_under_another_offset_is_detected_once_the_feature_level_allows_it() {
    for writes_checksums in [false, true] {
        let mut host = written(700, &[idempotent(1, 0)]);
        host.log.integrity.writes_checksums = writes_checksums;
        checkpoint(&mut host);
        host.append(&idempotent(1, 1)).unwrap();
        host.flush_all();
        assert_eq!(corrupt_snapshots(&crashed(&host, Keep::All)), 0);
        let content = host
            .disk
            .content(&path_of(1, ".snapshot"))
            .unwrap()
            .to_vec();
        host.disk.put(&path_of(2, ".snapshot"), &content);
        let detected = corrupt_snapshots(&crashed(&host, Keep::All));
        assert_eq!(detected, usize::from(writes_checksums));
    }
}

fn offline_reason(host: &Host) -> Option<OfflineReason> {
    host.events.iter().find_map(|it| match it {
        LogEvent::Offline { reason, .. } => Some(*reason),
        _ => None,
    })
}

/// Two segments of three batches, without snapshots.
fn unsnapshotted() -> (Disk, OpenHint) {
    let batches = Vec::from_iter((0..6).map(|id| idempotent(id, 0)));
    without_snapshots(written(250, &batches), 0)
}

#[test]
fn replay_takes_the_log_offline_rather_than_skip_a_batch() {
    let (disk, hint) = unsnapshotted();
    let size = idempotent(0, 0).len();
    // A flipped bit in a record and in a base offset, a torn batch, and a missing one.
    for (flipped, len, reason) in [
        (Some(size + 68), 3 * size, OfflineReason::Corrupt),
        (Some(size + 7), 3 * size, OfflineReason::Corrupt),
        (None, 3 * size - 1, OfflineReason::Corrupt),
        (None, 2 * size, OfflineReason::Missing),
    ] {
        let mut disk = disk.clone();
        disk.tamper(&path_of(0, ".log"), |log| {
            log.truncate(len);
            if let Some(at) = flipped {
                log[at] ^= 2;
            }
        });
        let mut host = opening(disk, config(250), hint);
        trace(&mut host);
        assert_eq!(offline_reason(&host), Some(reason), "{flipped:?} {len}");
    }
}

#[test]
fn segment_that_shrinks_or_vanishes_before_its_replay_takes_the_log_offline() {
    let (disk, hint) = unsnapshotted();
    for vanishes in [false, true] {
        let (mut host, path) = (opening(disk.clone(), config(250), hint), path_of(0, ".log"));
        let open = hold(&mut host, |op| names(op, "00.log"));
        match vanishes {
            true => host.disk.remove(&path),
            false => host.disk.tamper(&path, |log| log.truncate(140)),
        }
        perform(&mut host, open);
        trace(&mut host);
        assert!(host.log.is_offline());
        assert_eq!(host.disk.content(&path).is_none(), vanishes);
    }
}

#[test]
fn replay_forgets_the_state_before_a_deleted_segment_that_came_back_empty() {
    let batches = [transactional(1), abort(1), idempotent(2, 0)];
    let (mut disk, mut hint) = without_snapshots(written(100, &batches), 0);
    disk.tamper(&path_of(1, ".log"), Vec::clear);
    hint.log_start = 2;
    let host = Host::opened(disk, config(100), hint);
    assert_eq!(windows(&host), [(2, vec![2])]);
    assert!(!host.log.has_open_transaction());
}

#[test]
fn replay_reads_in_chunks_that_grow_only_for_a_large_batch() {
    let large = sequenced_batch(99, 0, 0, 200);
    let mut batches = Vec::from_iter((0..60).map(|id| idempotent(id, 0)));
    batches.insert(20, large.clone());
    let host = written(1 << 20, &batches);
    let expected = windows(&host);
    let (disk, hint) = without_snapshots(host, 0);
    let mut host = opening(disk, config(1 << 20), hint);
    host.planted = Capacity::ProducerReplayBytes.shrunk(host.planted, 1);
    let reads = read_lengths(&trace(&mut host));
    assert_eq!(windows(&host), expected);
    // A chunk holds 14 of the small batches, of 73 bytes each.
    let large = u32::try_from(large.len()).unwrap();
    assert!(
        reads.ends_with(&[1024, 1024, large, 1024, 1024, 12 * 73]),
        "{reads:?}"
    );
    host.flush_all();
    check_no_leak(&mut host, "replayed");
}

#[test]
fn replay_starts_at_an_index_entry_and_from_the_beginning_if_that_is_wrong() {
    let mut host = written(
        1 << 20,
        &Vec::from_iter((0..10).map(|id| idempotent(id, 0))),
    );
    checkpoint(&mut host);
    for id in 10..20 {
        host.append(&idempotent(id, 0)).unwrap();
    }
    let (expected, size) = (windows(&host), host.log.segments()[0].size);
    let (disk, hint) = without_snapshots(host, 11);
    for is_wrong in [false, true] {
        let mut disk = disk.clone();
        disk.tamper(&path_of(0, ".index"), |index| {
            for entry in index
                .chunks_mut(8)
                .filter(|entry| is_wrong && entry[3] <= 10)
            {
                entry[7] ^= 1;
            }
        });
        let mut host = opening(disk, config(1 << 20), hint);
        let reads = read_lengths(&trace(&mut host));
        assert_eq!(windows(&host), expected);
        assert_eq!(reads.last() == Some(&size), is_wrong, "{reads:?}");
    }
}

#[test]
fn snapshot_keeps_a_marker_only_until_it_is_replicated() {
    let mut host = written(700, &[transactional(1), abort(1)]);
    let sizes = [0, 1, 2].map(|high_watermark| {
        host.log.settle_below(high_watermark);
        host.log.export_producers().len()
    });
    assert!(sizes[0] == sizes[1] && sizes[1] > sizes[2], "{sizes:?}");
}

#[test]
fn open_transaction_has_the_time_of_its_own_last_append() {
    let mut host = written(700, &[]);
    for (now_ms, id) in [(10, 1), (20, 2), (30, 1)] {
        host.now.wall = Timestamp::from_millis(now_ms);
        host.append(&transactional(id)).unwrap();
    }
    let times = [0, 1, 2].map(|start| host.log.last_transactional_write_ms(start));
    assert_eq!(times, [Some(30), Some(20), None]);
}
