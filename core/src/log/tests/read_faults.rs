//! Reads that meet corruption, a deletion, a truncation or each other.

use std::sync::Arc;

use super::{
    host::{Host, RANGE, fresh},
    read_setup::{
        CRC_AT, MAGIC_AT, check_retention, cost, fetch, flip, layout, offline, path, rebuilds,
        request, restart_after, scaled, shrink_reads, stored, time_of, written,
    },
};
use crate::{
    config::LogConfig,
    event::{Event, OfflineReason, StartReason},
    ids::Offset,
    log::{
        LogEvent, LookupOutcome, LookupTarget, ReadError, ReadForm, ReadId, ReadOutcome, Replicas,
        ScrubStep,
    },
};

const FORMS: [ReadForm; 2] = [RANGE, ReadForm::Bytes];

fn start_read(host: &mut Host, offset: Offset, form: ReadForm) {
    let request = request(host, offset, form, 200);
    let outcome = host.with(|log, cx| log.read(cx, request));
    assert_eq!(outcome, ReadOutcome::Pending);
}

fn start_lookup(host: &mut Host, offset: Offset) {
    let target = LookupTarget::Timestamp(time_of(offset));
    let outcome = host.with(|log, cx| log.lookup_time(cx, ReadId(999), target));
    assert_eq!(outcome, LookupOutcome::Pending);
}

/// Returns the first offset of each completed read or lookup, in the order of their ids.
fn results(host: &Host) -> Vec<Result<Offset, ReadError>> {
    let mut results = Vec::from_iter(host.events.iter().filter_map(|event| match event {
        LogEvent::ReadDone { id, result } => Some((*id, result.clone().map(|it| it.base_offset))),
        LogEvent::LookupDone { id, result } => Some((*id, result.map(|it| it.unwrap().offset))),
        _ => None,
    }));
    results.sort_by_key(|it| it.0);
    Vec::from_iter(results.into_iter().map(|it| it.1))
}

fn retention_start(host: &Host) -> Option<Offset> {
    host.events.iter().rev().find_map(|event| match event {
        LogEvent::RetentionDue { start, .. } => Some(*start),
        _ => None,
    })
}

fn reports_a_corrupt_file(host: &Host) -> bool {
    let mut events = host.events.iter();
    events.any(|it| matches!(it, LogEvent::Notice(Event::FileCorrupt { .. })))
}

/// Scrubs in chunks of a batch and a half, and returns the position and the reason of the finding.
fn finish_scrub(host: &mut Host) -> Option<(u64, OfflineReason)> {
    loop {
        assert!(host.run());
        match host.with(|log, cx| log.scrub(cx, 150)) {
            ScrubStep::Read(_) => {}
            ScrubStep::Found(finding) => return Some((finding.at, finding.reason)),
            ScrubStep::Done | ScrubStep::Wait => return None,
        }
    }
}

#[test]
fn wrong_offset_index_is_rebuilt_and_the_read_succeeds() {
    let inside_a_batch: fn(&mut Vec<u8>) = |it| it[15] += 1;
    let at_another_batch: fn(&mut Vec<u8>) = |it| it[15] += 100;
    let repeated_position: fn(&mut Vec<u8>) = |it| it.copy_within(20..24, 28);
    let past_the_end: fn(&mut Vec<u8>) = |it| it[28..].copy_from_slice(&1_000_u32.to_be_bytes());
    let (disk, hint) = written(11).stop();
    for (change, offset, expected_rebuilds) in [
        (inside_a_batch, 10, 1),
        (at_another_batch, 10, 1),
        (repeated_position, 6, 1),
        (past_the_end, 18, 0),
    ] {
        for form in FORMS {
            let mut host = Host::opened(disk.clone(), layout(100), hint);
            host.disk.tamper(&path(0, "index"), change);
            let slice = fetch(&mut host, offset, form, 100).unwrap();
            assert_eq!((slice.base_offset, slice.size), (offset, 100), "{form:?}");
            assert_eq!(rebuilds(&host), expected_rebuilds, "{offset} {form:?}");
        }
    }
}

#[test]
fn corrupt_batch_is_not_blamed_on_an_index_entry_that_matched() {
    let (mut disk, hint) = scaled(11, 3_000).stop();
    // A rebuild would stop at the first batch.
    for at in [CRC_AT, 3_000 + MAGIC_AT, 15_000 + MAGIC_AT] {
        disk.tamper(&path(0, "log"), |it| it[at] ^= 1);
    }
    for (offset, position) in [(2, 3_000), (10, 15_000)] {
        for form in FORMS {
            let mut host = Host::on(disk.clone(), layout(3_000), hint);
            shrink_reads(&mut host);
            host.open();
            assert!(host.run() && fetch(&mut host, offset, form, 1).is_err());
            let expected = Some((Some(position), OfflineReason::Corrupt));
            assert_eq!(offline(&host), expected, "{form:?}");
        }
    }
}

#[test]
fn segment_file_that_has_vanished_is_reported_without_a_position() {
    let mut host = stored();
    host.disk.remove(&path(0, "log"));
    assert_eq!(fetch(&mut host, 0, RANGE, 100), Err(ReadError::Offline));
    assert_eq!(offline(&host), Some((None, OfflineReason::Missing)));
}

#[test]
fn concurrent_reads_share_one_rebuild_of_each_index() {
    let mut host = restart_after(written(35), |host| {
        host.disk.remove(&path(0, "index"));
        host.disk.remove(&path(20, "index"));
    });
    // The read at the start of a segment needs no index, and is in flight when the rebuild ends.
    for offset in [10, 30, 0, 14, 40] {
        start_read(&mut host, offset, ReadForm::Bytes);
    }
    start_lookup(&mut host, 5);
    assert!(host.run());
    assert_eq!(results(&host), [10, 30, 0, 14, 40, 5].map(Ok));
    assert_eq!(rebuilds(&host), 2);
}

#[test]
fn read_of_a_segment_that_is_deleted_meanwhile_is_out_of_range() {
    let (disk, hint) = written(11).stop();
    for (form, has_index) in [(RANGE, true), (ReadForm::Bytes, true), (RANGE, false)] {
        for steps in 0.. {
            let mut disk = disk.clone();
            if !has_index {
                disk.remove(&path(0, "index"));
            }
            let mut host = Host::opened(disk, layout(100), hint);
            start_read(&mut host, 10, form);
            (0..steps).for_each(|_| host.step());
            if !results(&host).is_empty() {
                break;
            }
            host.with(|log, cx| log.delete_before(cx, 20, StartReason::DeleteRecords));
            assert!(host.run() && host.log.is_open());
            let expected = [Err(ReadError::OutOfRange { start: 20, end: 22 })];
            assert_eq!(results(&host), expected, "{form:?} {has_index} {steps}");
        }
    }
}

#[test]
fn truncation_fails_the_reads_and_lookups_in_flight() {
    let mut host = stored();
    start_read(&mut host, 10, RANGE);
    start_lookup(&mut host, 10);
    host.with(|log, cx| log.recheck(cx, 0..20));
    check_retention(&mut host);
    host.with(|log, cx| log.truncate_to(cx, 64));
    assert!(host.run());
    assert_eq!(results(&host), [Err(ReadError::NotOpen); 2]);

    check_retention(&mut host);
    assert!(host.run());
    assert_eq!(retention_start(&host), Some(64));
}

#[test]
fn log_that_is_not_open_starts_no_lookup_or_scrub() {
    let mut host = Host::new(layout(100), fresh());
    assert_eq!(host.lookup(LookupTarget::Latest), Err(ReadError::NotOpen));
    assert_eq!(host.with(|log, cx| log.scrub(cx, 100)), ScrubStep::Wait);
}

#[test]
fn metadata_log_fails_its_reads_at_a_corrupt_batch_but_stays_open() {
    let mut host = stored();
    host.log.integrity.survives_corrupt_reads = true;
    flip(&mut host, 0, CRC_AT);
    for offset in [0, 40] {
        start_read(&mut host, offset, ReadForm::Bytes);
    }
    assert!(host.run() && host.log.is_open() && reports_a_corrupt_file(&host));
    let expected = [ReadError::Unreadable, ReadError::Offline].map(Err);
    assert_eq!(results(&host), expected);
}

#[test]
fn recheck_runs_once_at_a_time_and_ends_at_its_last_offset() {
    let mut host = stored();
    flip(&mut host, 0, 200 + CRC_AT);
    let recheck_twice = |host: &mut Host| {
        for _ in 0..2 {
            host.with(|log, cx| log.recheck(cx, 0..5));
        }
    };
    let (_, reads, _) = cost(&mut host, recheck_twice);
    assert!(host.log.is_open() && reads <= 2, "{reads}");
}

#[test]
fn recheck_verifies_the_retained_part_of_a_range_beside_other_reads() {
    let mut host = stored();
    host.with(|log, cx| log.delete_before(cx, 10, StartReason::DeleteRecords));
    flip(&mut host, 0, 700 + CRC_AT);
    start_read(&mut host, 40, ReadForm::Bytes);
    host.with(|log, cx| log.recheck(cx, 0..20));
    assert!(host.run());
    assert_eq!(offline(&host), Some((Some(700), OfflineReason::Corrupt)));
    let (_, reads, _) = cost(&mut host, |it| it.with(|log, cx| log.recheck(cx, 20..40)));
    assert_eq!(reads, 0, "the log is offline");
}

#[test]
fn recheck_finds_a_wrong_leader_epoch_in_the_only_replica() {
    let mut host = stored();
    host.log.integrity.replicas = Some(Replicas::One);
    flip(&mut host, 0, MAGIC_AT - 1);
    host.with(|log, cx| log.recheck(cx, 0..20));
    assert!(host.run() && host.log.is_offline());
}

#[test]
fn replica_verifies_only_the_last_batch_of_each_segment_at_startup() {
    for (position, is_open) in [(300, true), (900, false)] {
        let host = restart_after(written(35), |host| {
            host.log.integrity.replicas = Some(Replicas::Multiple);
            flip(host, 20, position + CRC_AT);
        });
        assert_eq!(host.log.is_open(), is_open, "{position}");
        assert!(!reports_a_corrupt_file(&host));
    }
}

#[test]
fn only_a_single_replica_rebuilds_epochs_that_its_batches_contradict() {
    for (replicas, has_corrupt_batch, is_rebuilt) in [
        (Replicas::One, false, true),
        (Replicas::One, true, false),
        (Replicas::Multiple, false, false),
    ] {
        let host = restart_after(written(35), |host| {
            host.log.integrity.replicas = Some(replicas);
            // Every batch has epoch 1.
            let text = b"0\n2\n0 0\n1 2\n";
            host.disk.put("orders-0/leader-epoch-checkpoint", text);
            if has_corrupt_batch {
                flip(host, 0, MAGIC_AT);
            }
        });
        let outcome = (host.log.is_open(), reports_a_corrupt_file(&host));
        assert_eq!(outcome, (is_rebuilt, is_rebuilt), "{replicas:?}");
    }
}

#[test]
fn scrub_reaches_the_end_of_a_segment_also_after_a_truncation() {
    let mut host = stored();
    flip(&mut host, 20, 700 + CRC_AT);
    host.with(|log, cx| log.scrub(cx, 150));
    host.with(|log, cx| log.truncate_to(cx, 64));
    assert_eq!(finish_scrub(&mut host), Some((700, OfflineReason::Corrupt)));
}

#[test]
fn batches_before_a_missing_segment_are_served_and_the_gap_is_found() {
    let mut host = restart_after(written(35), |host| {
        for extension in ["log", "index", "timeindex"] {
            host.disk.remove(&path(20, extension));
        }
    });
    assert_eq!(
        finish_scrub(&mut host),
        Some((1_000, OfflineReason::Missing))
    );
    let slice = fetch(&mut host, 0, ReadForm::Bytes, 5_000).unwrap();
    assert_eq!(slice.next_offset, 20);
    assert!(fetch(&mut host, 20, ReadForm::Bytes, 5_000).is_err());
}

#[test]
fn retention_of_unexpired_segments_reads_one_index_entry() {
    let mut host = stored();
    host.log.set_config(Arc::new(LogConfig {
        retention_ms: Some(i64::MAX),
        ..layout(100)
    }));
    let found = cost(&mut host, |host| (0..3).for_each(|_| check_retention(host)));
    assert_eq!((found, retention_start(&host)), (((), 1, 12), None));
}

#[test]
fn retention_goes_on_after_a_rebuild_and_breaks_no_other_index() {
    let mut host = restart_after(written(35), |it| it.disk.remove(&path(0, "timeindex")));
    check_retention(&mut host);
    assert!(host.run());
    assert_eq!(retention_start(&host), Some(70));
    fetch(&mut host, 30, RANGE, 100).unwrap();
    assert_eq!(rebuilds(&host), 1);
}

#[test]
fn future_timestamp_in_an_index_is_dropped_only_if_all_batches_refute_it() {
    for (is_corrupt, expected) in [(false, Some(22)), (true, None)] {
        let mut host = restart_after(written(11), |host| {
            host.disk.tamper(&path(0, "timeindex"), |it| it[50] = 1);
            if is_corrupt {
                flip(host, 0, 700 + CRC_AT);
            }
        });
        check_retention(&mut host);
        assert!(host.run() && host.log.is_open());
        assert_eq!(retention_start(&host), expected);
    }
}

#[test]
fn retention_goes_on_when_the_segment_that_it_reads_is_deleted() {
    let mut host = stored();
    check_retention(&mut host);
    host.with(|log, cx| log.delete_before(cx, 20, StartReason::DeleteRecords));
    assert!(host.run());
    assert_eq!(retention_start(&host), Some(70));
}
