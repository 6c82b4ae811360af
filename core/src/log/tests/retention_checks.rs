//! The limits of retention and of the log start offset, and when `write-times` is written.

use std::sync::Arc;

use super::{
    host::{Host, batch, batch_of, partition},
    producer_files::{config, submit, written},
    single_steps::{
        call, count_named, count_notices, fail, file_offsets, hold, names, opening, perform,
        read_lengths, restarted, trace,
    },
};
use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::{Event, StartReason},
    ids::Offset,
    log::{LogEvent, LookupTarget, OpenHint, Replicas, TailPolicy},
    storage::{FaultKind, FileOp},
    time::Timestamp,
};

const REASON: StartReason = StartReason::DeleteRecords;

/// Each record has a segment of its own. They are written at 1,000,000, and retained for 100 ms.
fn with_timestamps(timestamps: &[i64]) -> Host {
    let record = |it: &i64| batch_of(&[*it], 0, CompressionType::None);
    let mut host = written(100, &Vec::from_iter(timestamps.iter().map(record)));
    configure(&mut host, |config| config.retention_ms = Some(100));
    host
}

fn configure(host: &mut Host, change: impl FnOnce(&mut LogConfig)) {
    let mut config = LogConfig::clone(host.log.config());
    change(&mut config);
    host.log.set_config(Arc::new(config));
}

fn begin_check(host: &mut Host, now_ms: i64, high_watermark: Offset) {
    let now = Timestamp::from_millis(now_ms);
    host.events.clear();
    call(host, |log, cx| log.apply_retention(cx, now, high_watermark));
}

fn reported(host: &Host) -> Vec<Offset> {
    let start = |it: &LogEvent| match it {
        LogEvent::RetentionDue { start, .. } => Some(*start),
        _ => None,
    };
    host.events.iter().filter_map(start).collect()
}

/// Returns the log start offsets that a check reports.
fn check(host: &mut Host, now_ms: i64, high_watermark: Offset) -> Vec<Offset> {
    begin_check(host, now_ms, high_watermark);
    trace(host);
    reported(host)
}

#[test]
fn size_retention_keeps_the_limit_and_everything_from_the_high_watermark() {
    let mut host = with_timestamps(&[1000; 4]);
    let size = i64::from(host.log.segments()[0].size);
    for (limit, high_watermark, expected) in
        [(2 * size, 4, 2), (2 * size + 1, 4, 1), (0, 3, 3), (0, 4, 4)]
    {
        configure(&mut host, |config| config.retention_bytes = Some(limit));
        assert_eq!(
            check(&mut host, 1000, high_watermark),
            [expected],
            "{limit}"
        );
    }
}

#[test]
fn retention_needs_the_delete_policy_and_an_open_log() {
    let mut host = with_timestamps(&[1000; 2]);
    configure(&mut host, |config| config.cleanup_policy.delete = false);
    assert!(check(&mut host, 9000, 2).is_empty());
    configure(&mut host, |config| config.cleanup_policy.delete = true);
    call(&mut host, |log, cx| log.truncate_to(cx, 1));
    assert!(check(&mut host, 9000, 2).is_empty());
    assert_eq!(check(&mut host, 9000, 1), [1]);
}

#[test]
fn timestamp_zero_is_a_timestamp() {
    let mut host = with_timestamps(&[0]);
    assert_eq!(check(&mut host, 101, 1), [1]);
    assert!(!host.files().contains_key("write-times"));
}

#[test]
fn timestamp_is_reported_only_if_it_is_ahead_of_both_clocks() {
    for (timestamp, now_ms, expected) in [
        (1_000_000, 0, 0),
        (1_000_001, 1_000_001, 0),
        (1_000_001, 0, 1),
    ] {
        let mut host = with_timestamps(&[timestamp]);
        check(&mut host, now_ms, 1);
        let reports = count_notices(&host, |it| matches!(it, Event::FutureTimestamp { .. }));
        assert_eq!(reports, expected, "{timestamp} at {now_ms}");
    }
}

#[test]
fn expired_segments_are_reported_before_the_next_is_scanned() {
    let mut host = restarted(with_timestamps(&[1000, 1001, 1002, 9000]));
    host.lookup(LookupTarget::MaxTimestamp).unwrap();
    assert_eq!(check(&mut host, 2000, 4), [1, 2, 3]);
}

#[test]
fn check_that_is_reading_continues_with_the_latest_arguments() {
    let mut host = restarted(with_timestamps(&[1000, 9000]));
    begin_check(&mut host, 2000, 2);
    begin_check(&mut host, 1000, 2);
    assert_eq!(read_lengths(&trace(&mut host)), [12]);
    assert!(reported(&host).is_empty());
}

#[test]
fn check_deletes_the_segments_that_a_restart_found_below_the_log_start() {
    let (disk, hint) = with_timestamps(&[1000; 3]).stop();
    let hint = OpenHint {
        log_start: 2,
        ..hint
    };
    let mut host = Host::opened(disk, config(100), hint);
    check(&mut host, 0, 3);
    assert_eq!(file_offsets(&host, ".log"), [2]);
}

#[test]
fn log_start_only_moves_forward_within_the_readable_records_of_an_open_log() {
    let mut host = with_timestamps(&[1000; 3]);
    host.events.clear();
    let (start, reason) = (1, REASON);
    call(&mut host, |log, cx| log.delete_before(cx, start, reason));
    let notice = Event::LogStartMoved {
        partition: partition(),
        start,
        reason,
    };
    assert_eq!(
        host.events,
        [
            LogEvent::StartMoved { start, reason },
            LogEvent::Notice(notice)
        ]
    );
    trace(&mut host);
    assert_eq!(file_offsets(&host, ".log"), [1, 2]);

    submit(&mut host, &batch(0), 1);
    host.events.clear();
    for offset in [0, 1, 4] {
        call(&mut host, |log, cx| log.delete_before(cx, offset, reason));
    }
    assert_eq!(host.events, []);
    trace(&mut host);
    call(&mut host, |log, cx| log.truncate_to(cx, 3));
    call(&mut host, |log, cx| log.delete_before(cx, 2, reason));
    trace(&mut host);
    assert_eq!(host.log.start(), 1);
    call(&mut host, |log, cx| log.delete_before(cx, 3, reason));
    assert_eq!(host.log.start(), 3);
}

#[test]
fn log_start_that_needs_a_witness_moves_once_per_durable_value() {
    let mut host = with_timestamps(&[1000; 4]);
    host.log.integrity.replicas = Some(Replicas::One);
    for offset in 1..4 {
        call(&mut host, |log, cx| log.delete_before(cx, offset, REASON));
    }
    assert_eq!(host.log.start(), 0);
    trace(&mut host);
    let moves = host.events.iter().filter_map(|it| match it {
        LogEvent::StartMoved { start, .. } => Some(*start),
        _ => None,
    });
    let moves = Vec::from_iter(moves);
    assert!(
        moves.is_sorted_by(|a, b| 0 < *a && a < b) && moves.last() == Some(&3),
        "{moves:?}"
    );
}

#[test]
fn records_that_were_never_written_leave_memory_when_they_are_deleted() {
    let mut host = written(700, &[batch(0)]);
    host.log.tail_mut().set_policy(TailPolicy {
        journal_bytes_max: 1 << 20,
        bypasses_cache: false,
    });
    for seed in 1..3 {
        submit(&mut host, &batch(seed), 1);
        trace(&mut host);
    }
    assert!(host.log.written_end() < 6);
    call(&mut host, |log, cx| log.delete_before(cx, 6, REASON));
    assert_eq!(
        (host.log.written_end(), host.log.tail().usage().bytes),
        (6, 0)
    );
    trace(&mut host);
    assert_eq!(restarted(host).log.end(), 6);
}

fn append_without_timestamp(host: &mut Host) {
    submit(host, &batch_of(&[-1], 0, CompressionType::None), 1);
    trace(host);
}

/// Runs a checkpoint, and returns how often it replaced `write-times`.
fn save(host: &mut Host) -> usize {
    call(host, |log, cx| log.write_indexes(cx));
    count_named(&trace(host), "write-times")
}

#[test]
fn write_times_are_written_when_they_change_and_again_after_a_full_disk() {
    let mut host = with_timestamps(&[1000]);
    call(&mut host, |log, cx| log.delete_before(cx, 1, REASON));
    assert_eq!(save(&mut host), 0, "an empty segment has no entry");
    append_without_timestamp(&mut host);
    call(&mut host, |log, cx| log.write_indexes(cx));
    let open = hold(&mut host, |op| names(op, "write-times.tmp"));
    fail(&mut host, &open, FaultKind::NoSpace);
    assert_eq!([(); 2].map(|()| save(&mut host)), [1, 0]);
}

#[test]
fn write_times_that_change_during_a_write_are_written_after_it() {
    let mut host = with_timestamps(&[-1]);
    call(&mut host, |log, cx| log.write_indexes(cx));
    let open = hold(&mut host, |op| names(op, "write-times.tmp"));
    append_without_timestamp(&mut host);
    assert_eq!(save(&mut host), 0);
    perform(&mut host, open);
    assert_eq!(count_named(&trace(&mut host), "write-times"), 2);
    assert_eq!(restarted(host).log.last_write_ms(1), 1_000_000);
}

#[test]
fn checkpoint_does_not_replace_write_times_that_are_still_being_read() {
    let mut host = with_timestamps(&[]);
    host.now.wall = Timestamp::from_millis(5000);
    append_without_timestamp(&mut host);
    let (disk, hint) = host.stop();
    let mut host = opening(disk, config(100), hint);
    let open = hold(&mut host, |op: &FileOp| names(op, "write-times"));
    trace(&mut host);
    assert_eq!(save(&mut host), 0);
    perform(&mut host, open);
    trace(&mut host);
    assert_eq!((save(&mut host), host.log.last_write_ms(0)), (0, 5000));
}

#[test]
fn negative_time_entry_does_not_keep_an_expired_segment() {
    let mut host = restarted(with_timestamps(&[1000, 9000]));
    let index = format!("orders-0/{:020}.timeindex", 0);
    host.disk.tamper(&index, |it| it[0] |= 0x80);
    assert_eq!(check(&mut host, 2000, 2), [1]);
}
