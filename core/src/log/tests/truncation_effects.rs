//! What a truncation reads and writes, and what becomes of the work in progress.

use super::{
    compaction::half_cleaned,
    single_steps::path_of,
    stored_log::{Stored, Traced, batch_at, batches_below, padded, ten_batches},
};
use crate::{
    config::LogConfig,
    ids::{Epoch, Offset},
    log::{
        FetchSlice, FlushSet, Log, LogContext, LogEvent, ReadError, ReadForm, ReadOutcome,
        ReadRequest, ScrubStep, TailPolicy,
    },
    storage::FaultKind::NoSpace,
};

type Removal = fn(&mut Log, &mut LogContext<'_>);

/// Both leave a log that ends at offset 44.
const TRUNCATIONS: [Removal; 2] = [
    |log, cx| log.truncate_to(cx, 44),
    |log, cx| log.truncate_fully_and_start_at(cx, 44),
];

fn truncate(log: &mut Traced, offset: Offset) {
    log.call(|log, cx| log.truncate_to(cx, offset));
    log.run();
}

/// Appends batches up to offset 60 whose positions differ from those of the stored ones.
fn refill(log: &mut Traced) {
    for base in (log.host.log.end()..60).step_by(2) {
        log.append(&padded(base, 2, 2000, 7));
    }
    log.run();
}

fn bytes_request(log: &mut Traced, offset: Offset) -> ReadRequest {
    ReadRequest {
        max_bytes: 400,
        form: ReadForm::Bytes,
        ..log.host.request(offset)
    }
}

fn read_results(log: &Traced) -> Vec<Result<FetchSlice, ReadError>> {
    let results = log.host.events.iter().filter_map(|event| match event {
        LogEvent::ReadDone { result, .. } => Some(result.clone()),
        _ => None,
    });
    results.collect()
}

fn read(log: &mut Traced, request: ReadRequest) -> FetchSlice {
    if let ReadOutcome::Ready(slice) = log.call(|log, cx| log.read(cx, request)) {
        return slice;
    }
    log.run();
    read_results(log).pop().unwrap().unwrap()
}

#[test]
fn truncation_durably_leaves_the_files_of_a_log_that_ended_there() {
    let stored = Stored::new().replicas(3);
    for (offset, expected) in [
        (0, "truncated to 0; [0]; 0.log 0+1000"),
        (20, "truncated to 20; [0]; 0.log 800+200"),
        (21, "truncated to 20; [0, 20]; 20.log 0+1000"),
        (49, "truncated to 48; [0, 20, 40]; 40.log 200+600"),
        (50, "truncated to 50; [0, 20, 40]; 40.log 400+400"),
    ] {
        let mut log = stored.in_service();
        truncate(&mut log, offset);
        let actual = format!("{}; {:?}; {}", log.outcome(), log.bases(), log.scans());
        assert!(log.has_durable_epochs() && !log.has_leaked_a_file());
        assert_eq!(actual + &log.differences(), expected);
    }
}

#[test]
fn truncation_of_unflushed_segments_reads_one_and_fsyncs_all() {
    let mut log = Stored::of(ten_batches(), [batch_at(0)]).in_service();
    batches_below(56).skip(1).for_each(|it| log.append(&it));
    log.run();
    log.forget();
    truncate(&mut log, 50);
    assert_eq!(log.scans(), "40.log 400+400");
    assert_eq!(
        log.changes(),
        "truncate 40.index 0, truncate 40.timeindex 0, truncate 40.log 500, \
         sync 0.log 20.log 40.log orders-0/ ./"
    );
}

#[test]
fn truncation_after_a_failed_write_reads_no_earlier_segment() {
    let mut log = Stored::new().failing("write 40.log", NoSpace).in_service();
    log.append(&batch_at(56));
    log.run();
    assert!(log.host.log.has_undone_write());
    truncate(&mut log, 50);
    assert_eq!(log.scans(), "40.log 400+400");
}

#[test]
fn truncation_at_the_log_end_removes_only_an_empty_epoch() {
    let mut log = Stored::new().in_service();
    truncate(&mut log, 56);
    assert_eq!(log.outcome() + &log.changes(), "truncated to 56");
    log.call(|log, cx| log.assign_epoch(cx, Epoch(3)));
    truncate(&mut log, 56);
    assert_eq!(log.epochs(), "1@0 2@30");
    assert!(log.has_durable_epochs());
}

#[test]
fn log_that_is_not_open_ignores_a_truncation() {
    let stored = Stored::new();
    for truncation in TRUNCATIONS {
        let mut log = stored.opening();
        log.call(truncation);
        log.run();
        assert_eq!(log.outcome() + &log.changes(), "0..56");
    }
}

#[test]
fn flush_from_before_a_truncation_does_not_cover_the_new_records() {
    let stored = Stored::new();
    for truncation in TRUNCATIONS {
        let mut log = stored.in_service();
        log.append(&batch_at(56));
        log.run();
        let flush = log.call(|log, cx| log.flush_set(cx.storage, &mut FlushSet::default()));
        log.call(truncation);
        log.run();
        assert_eq!(log.outcome(), "truncated to 44");
        refill(&mut log);
        log.call(|log, cx| log.flush_done(cx, flush.unwrap()));
        assert_eq!(log.host.log.flushed_end(), 44);
    }
}

#[test]
fn truncation_or_deletion_abandons_batches_that_are_not_written_yet() {
    let stored = Stored::of(ten_batches(), [batch_at(0)]);
    let removals: [(Removal, &str); 2] = [
        (|log, cx| log.truncate_to(cx, 6), "truncated to 6"),
        (|log, cx| log.delete(cx), ""),
    ];
    for (removal, outcome) in removals {
        let mut log = stored.in_service();
        log.host.log.tail_mut().set_policy(TailPolicy {
            journal_bytes_max: 1000,
            bypasses_cache: false,
        });
        // The first batch is written, the next two are only reserved, and the last is not even confirmed.
        for base in [2, 4, 6, 8] {
            log.run();
            log.append(&batch_at(base));
        }
        log.forget();
        log.call(removal);
        log.call(|log, cx| log.write_tail(cx.storage, cx.now.instant));
        log.run();
        assert_eq!(log.outcome(), outcome);
        let mut events = log.host.events.iter();
        assert!(!events.any(|it| matches!(it, LogEvent::Readable { .. })));
        if log.host.log.is_open() {
            let expected = Vec::from_iter(batches_below(6)).concat();
            assert_eq!(log.host.read_all().unwrap(), expected);
        }
    }
}

#[test]
fn read_in_flight_fails_at_once_when_its_log_is_truncated_or_deleted() {
    let stored = Stored::new();
    let deletion: Removal = |log, cx| log.delete(cx);
    for (removal, error) in [
        (TRUNCATIONS[0], ReadError::NotOpen),
        (TRUNCATIONS[1], ReadError::NotOpen),
        (deletion, ReadError::Offline),
    ] {
        let mut log = stored.in_service();
        let request = bytes_request(&mut log, 46);
        assert_eq!(
            log.call(|log, cx| log.read(cx, request)),
            ReadOutcome::Pending
        );
        log.call(removal);
        assert_eq!(read_results(&log), [Err(error)]);
    }
}

#[test]
fn consumer_continues_in_the_records_that_replaced_truncated_ones() {
    let mut log = Stored::of(ten_batches(), batches_below(42)).in_service();
    batches_below(56).skip(21).for_each(|it| log.append(&it));
    log.run();
    let request = bytes_request(&mut log, 40);
    assert_eq!(read(&mut log, request).next_offset, 48);
    truncate(&mut log, 44);
    refill(&mut log);
    for request in [bytes_request(&mut log, 48), log.host.request(48)] {
        let slice = read(&mut log, request);
        assert!(log.host.bytes(&slice).starts_with(&padded(48, 2, 2000, 7)));
    }
}

#[test]
fn file_range_is_invalid_once_its_segment_is_truncated() {
    let stored = Stored::new();
    for (offset, is_valid) in [(40, true), (36, false)] {
        let mut log = stored.in_service();
        let request = log.host.request(34);
        let slice = read(&mut log, request);
        truncate(&mut log, offset);
        for base in (offset..40).step_by(2) {
            log.append(&batch_at(base));
        }
        log.run();
        assert_eq!(log.host.log.still_has(&slice.parts), is_valid, "{offset}");
    }
}

#[test]
fn scrub_does_not_take_replaced_records_for_corruption() {
    let mut log = Stored::new().in_service();
    let step = |log: &mut Traced| {
        let step = log.call(|log, cx| log.scrub(cx, 500));
        log.run();
        step
    };
    for _ in 0..5 {
        assert_eq!(step(&mut log), ScrubStep::Read(500));
    }
    truncate(&mut log, 44);
    refill(&mut log);
    let last = (0..10)
        .map(|_| step(&mut log))
        .find(|it| !matches!(it, ScrubStep::Read(_)));
    assert_eq!(last, Some(ScrubStep::Done));
}

#[test]
fn truncation_below_the_first_dirty_offset_resets_the_cleaner_checkpoint() {
    let mut host = half_cleaned();
    let before = host.files().remove("cleaner-checkpoint").unwrap();
    host.with(|log, cx| log.truncate_to(cx, 30));
    host.run();
    assert_ne!(host.files()["cleaner-checkpoint"], before);
}

#[test]
fn full_truncation_of_a_log_without_files_does_not_limit_its_checkpoints() {
    let stored = Stored::of(ten_batches(), []).with(|it| it.hint.fresh = None);
    let mut log = stored.in_service();
    log.call(TRUNCATIONS[1]);
    assert!(!log.host.log.is_emptying());
}

#[test]
fn truncation_that_ends_early_forgets_the_positions_of_the_lost_batches() {
    let config = LogConfig {
        index_interval_bytes: 4096,
        ..ten_batches()
    };
    let mut log = Stored::of(config, batches_below(42))
        .compacted()
        .in_service();
    batches_below(52).skip(21).for_each(|it| log.append(&it));
    log.run();
    log.host
        .disk
        .tamper(&path_of(40, ".log"), |file| file[299] ^= 1);
    truncate(&mut log, 50);
    assert_eq!(log.host.log.end(), 44);

    for base in [46, 48, 50] {
        log.append(&batch_at(base));
    }
    log.run();
    let request = bytes_request(&mut log, 46);
    assert_eq!(read(&mut log, request).base_offset, 46);
}
