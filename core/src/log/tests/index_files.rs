//! When index files are written, how failed writes are repeated, and when the copy in memory is freed.

use super::{
    host::{Host, batch_of},
    read_setup::{
        CRC_AT, Held, check_retention, content, extend, fetch, find, flip, layout, log_of, offline,
        path, rebuilds, restart, restart_after, scaled, shrink_reads, sized, stored, time_of,
        written,
    },
};
use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::OfflineReason,
    ids::Offset,
    log::{FlushSet, LogEvent, ReadForm},
    storage::{FaultKind, FileOp},
};

const FIRST_TIME_INDEX: &str = "orders-0/00000000000000000000.timeindex";

fn indexes(host: &Host, base: Offset) -> [Vec<u8>; 2] {
    ["index", "timeindex"].map(|extension| content(host, base, extension))
}

/// Returns how many entries the first segment's offset index and time index files have.
fn entry_counts(host: &Host) -> (usize, usize) {
    let [offsets, times] = indexes(host, 0);
    (offsets.len() / 8, times.len() / 12)
}

fn in_memory(host: &Host) -> Vec<Offset> {
    let segments = host.log.segments().iter();
    Vec::from_iter(segments.filter_map(|it| it.memory().map(|_| it.base)))
}

fn checkpoint(host: &mut Host) {
    host.with(|log, cx| log.write_indexes(cx));
    assert!(host.flush_all());
}

fn without_indexes(bases: &[Offset]) -> Host {
    restart_after(written(35), |host| {
        for base in bases {
            host.disk.remove(&path(*base, "index"));
            host.disk.remove(&path(*base, "timeindex"));
        }
    })
}

#[test]
fn index_entries_are_written_once_they_fill_a_chunk() {
    let config = LogConfig {
        index_interval_bytes: 1,
        ..LogConfig::default()
    };
    let mut host = log_of(config, vec![sized(1, 100); 512]);
    assert!(host.flush_all());
    assert_eq!(entry_counts(&host), (0, 0));
    extend(&mut host, 1, 100);
    assert!(host.flush_all());
    assert_eq!(entry_counts(&host), (512, 2));
}

#[test]
fn checkpoint_writes_only_the_entries_that_it_finds_in_the_active_segment() {
    let mut host = written(3);
    host.with(|log, cx| log.write_indexes(cx));
    extend(&mut host, 2, 100);
    assert!(host.flush_all());
    assert_eq!(entry_counts(&host), (1, 1));
    checkpoint(&mut host);
    assert_eq!(entry_counts(&host), (2, 2));

    for _ in 0..2 {
        host.append(&sized(1, 100)).unwrap();
    }
    assert!(host.flush_all());
    checkpoint(&mut host);
    assert_eq!(entry_counts(&host), (3, 2));
    assert!(!host.events.contains(&LogEvent::SealWritten));
}

#[test]
fn sealed_index_holds_the_recovery_point_back_until_it_is_durable() {
    let mut host = written(11);
    assert!(host.events.contains(&LogEvent::SealWritten));
    host.flush();
    assert!(host.run());
    assert_eq!(
        (host.log.flushed_end(), host.log.recovery_point()),
        (22, 19)
    );
    assert_eq!(in_memory(&host), [0, 20]);

    assert!(host.flush_all());
    assert_eq!(
        (host.log.recovery_point(), entry_counts(&host)),
        (22, (4, 5))
    );
    assert_eq!(in_memory(&host), [20]);
}

#[test]
fn empty_index_stays_in_memory_until_its_segment_is_flushed() {
    let batch = batch_of(&[-1], 0, CompressionType::None);
    let (mut host, mut set) = (log_of(layout(10), [batch.clone()]), FlushSet::default());
    let flush = host.log.flush_set(&mut host.queue, &mut set).unwrap();
    for _ in 0..2 {
        host.append(&batch).unwrap();
    }
    assert!(host.run());
    host.with(|log, cx| log.flush_done(cx, flush));
    assert_eq!(in_memory(&host), [1, 2]);
}

#[test]
fn unwritable_index_is_not_forgotten_behind_later_segments() {
    let mut host = written(1);
    host.disk.full = Some(FIRST_TIME_INDEX);
    extend(&mut host, 34, 100);
    assert!(host.flush_all());
    assert_eq!(host.log.recovery_point(), 19);

    let open_files = host.disk.open_files();
    host.disk.full = None;
    checkpoint(&mut host);
    assert_eq!(
        (host.log.recovery_point(), in_memory(&host)),
        (70, vec![60])
    );
    assert_eq!(indexes(&host, 0), indexes(&stored(), 0));
    assert!(open_files <= 12 && host.disk.open_files() <= 12);
}

#[test]
fn flush_repeats_the_failed_index_write_of_a_roll_or_a_shutdown() {
    for is_closing in [false, true] {
        let mut host = written(3);
        host.with(|log, cx| log.write_indexes(cx));
        extend(&mut host, 7, 100);
        host.disk.full = Some(FIRST_TIME_INDEX);
        if is_closing {
            host.with(|log, cx| log.close(cx));
        }
        extend(&mut host, usize::from(!is_closing), 100);
        host.disk.full = None;
        assert!(host.flush_all());
        assert_eq!(entry_counts(&host), (4, 5), "{is_closing}");
        assert_eq!(host.events.contains(&LogEvent::Closed), is_closing);
    }
}

#[test]
fn index_write_that_succeeds_after_a_failed_one_leaves_no_gap() {
    // Without newer timestamps, the writes go to the offset index.
    for timestamps in [[2_000, 3_000], [1, 1]] {
        let [intact, repaired] = [None, Some(("write", FaultKind::NoSpace))].map(|fault| {
            let (mut host, mut held) = (written(3), Held::default());
            checkpoint(&mut host);
            for timestamp in timestamps {
                for _ in 0..2 {
                    host.append(&sized(timestamp, 100)).unwrap();
                }
                assert!(host.run());
                held.call(&mut host, |log, cx| log.write_indexes(cx));
            }
            assert_eq!(held.run(&mut host, fault), ["write", "write"]);
            checkpoint(&mut host);
            indexes(&host, 0)
        });
        assert_eq!(repaired, intact, "{timestamps:?}");
    }
}

#[test]
fn device_error_in_an_index_file_takes_the_log_offline() {
    let mut host = written(1);
    host.disk.broken = Some(FIRST_TIME_INDEX);
    extend(&mut host, 10, 100);
    assert!(host.log.is_offline());
}

#[test]
fn index_file_that_could_not_be_created_is_emptied_later() {
    let mut host = log_of(layout(100), []);
    for extension in ["index", "timeindex"] {
        host.disk.put(&path(0, extension), &[7; 24]);
    }
    let is_index =
        |op: &FileOp| matches!(op, FileOp::Open { path, .. } if path.name().ends_with("index"));
    host.fail = Some((is_index, FaultKind::NoSpace));
    let batch = batch_of(&[-1], 0, CompressionType::None);
    host.append(&batch).unwrap();
    assert!(host.run());
    host.fail = None;

    checkpoint(&mut host);
    for extension in ["index", "timeindex"] {
        let durable = host.disk.durable_content(&path(0, extension));
        assert_eq!(durable, Some(&[][..]), "{extension}");
    }
}

#[test]
fn rebuilt_indexes_become_durable_and_leave_memory() {
    let (mut host, intact) = (without_indexes(&[0, 40]), stored());
    for offset in [10, 50] {
        assert_eq!(find(&mut host, time_of(offset)), Some(offset));
    }
    assert_eq!(host.log.segments().with_memory_index().count(), 3);
    assert!(host.flush_all());
    assert_eq!((rebuilds(&host), in_memory(&host)), (2, vec![60]));
    for extension in ["index", "timeindex"] {
        for path in [path(0, extension), path(40, extension)] {
            let durable = host.disk.durable_content(&path);
            assert_eq!(durable, intact.disk.content(&path), "{path}");
        }
    }
}

#[test]
fn rebuild_replaces_an_open_index_file_without_disturbing_a_flush() {
    let mut host = stored();
    let intact = indexes(&host, 0);
    assert_eq!(find(&mut host, time_of(10)), Some(10));
    extend(&mut host, 1, 100);
    let (open_files, mut set) = (host.disk.open_files(), FlushSet::default());
    let flush = host.log.flush_set(&mut host.queue, &mut set).unwrap();

    host.disk.tamper(&path(0, "index"), |it| *it = vec![7; 80]);
    fetch(&mut host, 10, ReadForm::Bytes, 100).unwrap();
    host.with(|log, cx| log.flush_done(cx, flush));
    assert_eq!(host.log.flushed_end(), 72);
    assert!(host.flush_all());
    assert_eq!(indexes(&host, 0), intact);
    assert_eq!(host.disk.open_files(), open_files);
}

#[test]
fn rebuilt_index_that_cannot_be_written_keeps_no_other_in_memory() {
    let mut host = without_indexes(&[0, 20]);
    host.disk.full = Some(FIRST_TIME_INDEX);
    for offset in [10, 30] {
        fetch(&mut host, offset, ReadForm::Bytes, 100).unwrap();
    }
    extend(&mut host, 6, 100);
    assert!(host.flush_all());
    assert_eq!(in_memory(&host), [0, 80]);
    host.disk.full = None;
    checkpoint(&mut host);
    assert_eq!((in_memory(&host), entry_counts(&host)), (vec![80], (4, 5)));
}

#[test]
fn rebuild_in_chunks_below_the_batch_size_gives_the_same_indexes() {
    let mut host = restart_after(scaled(11, 2_000), shrink_reads);
    let intact = indexes(&host, 0);
    host.disk.tamper(&path(0, "index"), Vec::clear);
    fetch(&mut host, 10, ReadForm::Bytes, 100).unwrap();
    assert!(host.flush_all());
    assert_eq!(indexes(&host, 0), intact);
    assert_eq!(host.log.segments()[0].first_timestamp, Some(time_of(1)));
}

#[test]
fn rebuild_reports_a_corrupt_batch_and_indexes_nothing() {
    let mut host = without_indexes(&[0]);
    flip(&mut host, 0, 700 + CRC_AT);
    assert!(fetch(&mut host, 2, ReadForm::Bytes, 100).is_err());
    assert_eq!(offline(&host), Some((Some(700), OfflineReason::Corrupt)));
    assert_eq!(rebuilds(&host), 0);
}

/// Returns a flushed log with a segment for each timestamp.
fn long_log(timestamps: impl Iterator<Item = i64>, stores_max_timestamps: bool) -> Host {
    let batches = timestamps.map(|it| batch_of(&[it], 0, CompressionType::None));
    let mut host = log_of(layout(10), batches);
    host.log.integrity.stores_max_timestamps = stores_max_timestamps;
    assert!(host.flush_all());
    host
}

#[test]
fn largest_timestamps_are_stored_for_the_sealed_segments_of_a_long_log() {
    for (timestamps, is_enabled, expected) in [
        (0..15, true, 0),
        (0..16, false, 0),
        (0..16, true, 15),
        (-1..15, true, 14),
    ] {
        let host = restart(long_log(timestamps.clone(), is_enabled));
        let segments = host.log.segments().iter();
        let restored = segments.filter(|it| it.memory().is_none() && it.max.is_some());
        assert_eq!(restored.count(), expected, "{timestamps:?} {is_enabled}");
        assert_eq!(host.log.max_timestamp_entries().count(), expected);
    }
}

#[test]
fn largest_timestamp_that_no_batch_has_confirmed_is_not_stored() {
    let mut host = restart(long_log(0..16, false));
    host.log.integrity.stores_max_timestamps = true;
    check_retention(&mut host);
    assert!(host.run() && host.log.segments()[0].max.is_some());
    assert_eq!(host.log.max_timestamp_entries().count(), 0);
}
