//! The outcome of an append in each state of the log, and after each failure.

use bytes::Bytes;

use super::{
    disk::Keep,
    host::{FailPredicate, Host, TOPIC_ID, dir, fresh, partition},
    sized_batches::{
        FIRST_SEGMENT, IO_ERROR, LARGE, NO_SPACE, add, count_events, enable_compaction,
        flushed_log, is_batch_write, sized, stored, submit,
    },
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    config::LogConfig,
    event::{Event, OfflineReason, StartReason},
    ids::{Epoch, Offset, Uuid},
    log::{AppendBatch, AppendError, LogEvent, LogState, OpenHint, sequenced_batch},
    storage::{FaultKind, FileOp},
    time::Timestamp,
};

fn replicate(host: &mut Host, offset: Offset) -> Result<Offset, AppendError> {
    let mut batch = AppendBatch::split(&stored(&[100]).into()).unwrap();
    batch.head[..8].copy_from_slice(&offset.to_be_bytes());
    host.with(|log, cx| log.append_as_is(cx, batch))
        .map(|it| it.base_offset)
}

fn assert_rejects(host: &mut Host, error: AppendError) {
    let end = host.log.end();
    assert_eq!(host.append(&sized(100)), Err(error));
    assert_eq!(replicate(host, end), Err(error));
}

fn producers(host: &Host) -> Vec<i64> {
    host.log.producers().iter().map(|(id, _)| id).collect()
}

fn is_sync_failure(event: &LogEvent) -> bool {
    matches!(event, LogEvent::SyncFailed { .. })
}

#[test]
fn only_an_open_log_accepts_appends() {
    let mut host = Host::new(LogConfig::default(), fresh());
    assert_rejects(&mut host, AppendError::NotOpen);
    host.open();
    assert_rejects(&mut host, AppendError::NotOpen);
    host.run();
    host.with(|log, cx| log.fail(cx, IO_ERROR));
    assert_rejects(&mut host, AppendError::Offline);
}

#[test]
fn appends_wait_until_a_full_truncation_has_removed_segments_and_snapshots() {
    for suffix in [".log", ".snapshot"] {
        let mut host = flushed_log(LARGE);
        host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
        host.with(|log, cx| log.write_indexes(cx));
        host.flush_all();
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, 0));
        host.run_all_but(
            |it| matches!(&it.op, FileOp::Remove { path } if path.name().ends_with(suffix)),
        );
        assert_rejects(&mut host, AppendError::NotOpen);
        host.run();
        assert_eq!(replicate(&mut host, 0), Ok(0));
    }
}

#[test]
fn replicated_batch_never_overlaps_and_leaves_a_gap_only_in_a_compacted_log() {
    let mut host = flushed_log(LARGE);
    let unordered = |found| Err(AppendError::Unordered { expected: 1, found });
    assert_eq!(replicate(&mut host, 0), unordered(0));
    assert_eq!(replicate(&mut host, 2), unordered(2));
    enable_compaction(&mut host);
    assert_eq!(replicate(&mut host, 0), unordered(0));
    assert_eq!(replicate(&mut host, 2), Ok(2));
}

#[test]
fn batch_whose_size_differs_from_its_header_is_rejected() {
    let (mut host, bytes) = (flushed_log(LARGE), sized(100));
    assert_eq!(AppendBatch::split(&bytes.slice(..99)), None);
    assert_eq!(AppendBatch::split(&stored(&[100, 100]).into()), None);
    let batch = AppendBatch {
        body: Bytes::new(),
        ..AppendBatch::split(&bytes).unwrap()
    };
    assert_eq!(
        host.with(|log, cx| log.append(cx, batch, Epoch(1))),
        Err(AppendError::Malformed)
    );
}

#[test]
fn append_reports_only_a_timestamp_that_the_broker_has_set() {
    let mut host = flushed_log(LARGE);
    let mut builder = BatchBuilder::new(Compression::None).log_append_time(77);
    builder.append(&NewRecord::default()).unwrap();
    let times =
        [sized(100), builder.build().unwrap()].map(|it| host.append(&it).unwrap().log_append_time);
    assert_eq!(times, [None, Some(Timestamp::from_millis(77))]);
}

#[test]
fn batch_is_not_readable_before_its_write_although_a_later_one_is_written() {
    let mut host = flushed_log(200);
    submit(&mut host, 100);
    submit(&mut host, 100);
    host.run_all_but(|it| matches!(it.op, FileOp::Write { at: 100, .. }));
    assert_eq!(host.log.readable_end(), 1);
    host.run();
    assert_eq!(host.log.readable_end(), 3);
}

#[test]
fn failed_write_takes_the_epochs_and_producers_of_its_batches() {
    let mut host = flushed_log(LARGE);
    host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
    host.run();
    host.fail = Some((is_batch_write, FaultKind::NoSpace));
    submit(&mut host, 100);
    let batch = AppendBatch::split(&sequenced_batch(2, 0, 0, 1)).unwrap();
    host.with(|log, cx| log.append(cx, batch, Epoch(2)))
        .unwrap();
    assert_eq!(
        (host.log.latest_epoch(), producers(&host)),
        (Some(Epoch(2)), vec![1, 2])
    );
    host.run();
    assert_eq!(
        (host.log.latest_epoch(), producers(&host)),
        (Some(Epoch(1)), vec![1])
    );
}

#[test]
fn failed_write_leaves_the_log_open_only_on_a_full_disk_and_if_it_is_undone() {
    let cases: [(FailPredicate, _, _); 3] = [
        (is_batch_write, FaultKind::NoSpace, true),
        (is_batch_write, FaultKind::Io, false),
        (|op| op.file().is_some(), FaultKind::NoSpace, false),
    ];
    for (predicate, kind, is_open) in cases {
        let mut host = flushed_log(LARGE);
        host.fail = Some((predicate, kind));
        add(&mut host, &[100]);
        assert_eq!(host.log.is_open(), is_open, "{:?}", host.events);
    }
}

#[test]
fn full_disk_is_reported_again_after_a_batch_was_confirmed() {
    let mut host = flushed_log(LARGE);
    for is_full in [true, true, false, true] {
        host.fail = is_full.then_some((is_batch_write as FailPredicate, FaultKind::NoSpace));
        add(&mut host, &[100]);
    }
    assert_eq!(
        count_events(&host, |it| matches!(
            it,
            LogEvent::Notice(Event::DiskFull { .. })
        )),
        2
    );
}

#[test]
fn segment_that_cannot_be_created_fails_only_its_own_batches() {
    let mut host = flushed_log(200);
    let is_creation =
        |op: &FileOp| matches!(op, FileOp::Open { path, .. } if path.name().ends_with(".log"));
    host.fail = Some((is_creation, FaultKind::NoSpace));
    submit(&mut host, 100);
    submit(&mut host, 100);
    host.run_all_but(|it| matches!(it.op, FileOp::Write { at: 100, .. }));
    host.run();
    assert!(
        host.events.contains(&LogEvent::AppendFailed {
            from: 2,
            fault: NO_SPACE
        }),
        "{:?}",
        host.events
    );
    assert_eq!(host.read_all().unwrap(), stored(&[100, 100]));
}

#[test]
fn log_goes_offline_once_and_fails_the_appends_in_flight() {
    let reason = OfflineReason::Fault(IO_ERROR);
    let events = [
        LogEvent::AppendFailed {
            from: 1,
            fault: IO_ERROR,
        },
        LogEvent::Notice(Event::PartitionOffline {
            partition: partition(),
            file: dir(),
            at: None,
            reason,
        }),
        LogEvent::Offline {
            file: dir(),
            at: None,
            reason,
        },
    ];
    for (has_append, expected) in [(true, &events[..]), (false, &events[1..])] {
        let mut host = flushed_log(LARGE);
        if has_append {
            submit(&mut host, 100);
        }
        for _ in 0..2 {
            host.with(|log, cx| log.fail(cx, IO_ERROR));
            host.run();
        }
        assert_eq!(host.events, expected);
        assert_eq!(host.log.readable_end(), 1);
    }
}

#[test]
fn log_that_fails_or_is_deleted_abandons_its_side_files() {
    for is_deleted in [false, true] {
        let mut host = flushed_log(LARGE);
        host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
        host.step();
        host.with(|log, cx| {
            log.assign_epoch(cx, Epoch(2));
            match is_deleted {
                true => log.delete(cx),
                false => log.fail(cx, IO_ERROR),
            }
        });
        // Only a deletion fsyncs, and it names no file.
        host.fail = Some((
            |op| matches!(op, FileOp::Sync { files, .. } if !files.is_empty()),
            FaultKind::Io,
        ));
        host.run();
        assert_eq!(host.failed, 0, "{:?}", host.events);
    }
}

#[test]
fn side_file_survives_a_full_disk_and_its_failed_fsync_fails_the_directory() {
    let is_open: FailPredicate = |op| matches!(op, FileOp::Open { .. });
    let is_sync: FailPredicate = |op| matches!(op, FileOp::Sync { .. });
    for (predicate, kind, expected) in [
        (is_open, FaultKind::NoSpace, (LogState::Open, 0)),
        (is_open, FaultKind::Io, (LogState::Offline, 0)),
        (is_sync, FaultKind::NoSpace, (LogState::Offline, 1)),
    ] {
        let mut host = flushed_log(LARGE);
        host.fail = Some((predicate, kind));
        host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
        host.run();
        assert_eq!(
            (host.log.state(), count_events(&host, is_sync_failure)),
            expected
        );
    }
}

#[test]
fn log_opens_with_its_producers_and_forgets_them_when_they_expire() {
    let mut host = flushed_log(LARGE);
    host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
    let (disk, hint) = host.stop();
    let mut host = Host::on(disk, LogConfig::default(), hint);
    host.open();
    while !host.log.is_open() {
        host.step();
    }
    assert_eq!(producers(&host), [1]);
    host.log.expire_producers(i64::MAX);
    assert_eq!(producers(&host), [0; 0]);
}

#[test]
fn emptied_log_keeps_its_epoch_if_the_partition_has_reached_it() {
    let mut host = flushed_log(LARGE);
    host.with(|log, cx| log.delete_before(cx, 1, StartReason::DeleteRecords));
    host.run();
    let (disk, hint) = host.stop();
    for (epoch, kept) in [(0, None), (1, Some(Epoch(1)))] {
        let mut host = Host::on(disk.clone(), LogConfig::default(), hint);
        host.with(|log, cx| log.open_in_epoch(cx, Epoch(epoch)));
        host.run();
        assert_eq!(host.log.latest_epoch(), kept);
    }
}

#[test]
fn directory_of_another_topic_is_reported_and_takes_no_append() {
    let mut disk = flushed_log(LARGE).disk;
    disk.crash(Keep::All);
    let hint = OpenHint {
        fresh: Some(Uuid([8; 16])),
        ..fresh()
    };
    let mut host = Host::opened(disk, LogConfig::default(), hint);
    assert_eq!(
        host.events,
        [LogEvent::Foreign {
            owner: Some(TOPIC_ID),
            is_empty: false
        }]
    );
    assert_rejects(&mut host, AppendError::Offline);
}

#[test]
fn lost_topic_id_of_a_log_with_records_is_reported() {
    let (mut disk, hint) = flushed_log(LARGE).stop();
    let path = dir().join("partition.metadata");
    disk.overwrite(&path, None);
    let hint = OpenHint {
        fresh: Some(TOPIC_ID),
        ..hint
    };
    let host = Host::opened(disk, LogConfig::default(), hint);
    let is_report = |it: &LogEvent| matches!(it, LogEvent::Notice(Event::FileCorrupt { file, .. }) if *file == path);
    assert_eq!(count_events(&host, is_report), 1);
}

#[test]
fn deletion_goes_on_once_the_snapshot_of_its_producers_is_durable() {
    let mut host = flushed_log(LARGE);
    host.append(&sequenced_batch(1, 0, 0, 1)).unwrap();
    host.run();
    host.with(|log, cx| log.delete_before(cx, 2, StartReason::DeleteRecords));
    host.run_all_but(
        |it| matches!(&it.op, FileOp::Rename { to, .. } if to.name().ends_with(".snapshot")),
    );
    assert!(host.disk.content(FIRST_SEGMENT).is_some());
    host.run();
    assert!(host.disk.content(FIRST_SEGMENT).is_none());
}
