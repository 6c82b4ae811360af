//! When a segment rolls, and what a roll or a failed append leaves in its files.

use super::{
    compaction::wait,
    host::{Host, batch_of},
    read_setup::{Held, content, extend, layout, log_of, path, sized, stored, written},
};
use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::{Event, StartReason},
    ids::{Epoch, Offset},
    log::{
        AppendBatch, FlushSet, LogEvent, TailPolicy, is_log_file,
        segment::{Segment, parse_name},
    },
    storage::{DirEntry, EntryKind, FaultKind},
    time::Timestamp,
};

fn bases(host: &Host) -> Vec<Offset> {
    Vec::from_iter(host.log.segments().iter().map(|it| it.base))
}

fn hold_append(host: &mut Host) -> Held {
    let (mut held, batch) = (Held::default(), AppendBatch::split(&sized(1, 100)).unwrap());
    let appended = held.call(host, |log, cx| log.append(cx, batch, Epoch(1)));
    appended.unwrap();
    held
}

#[test]
fn segment_ages_from_its_first_timestamp_or_else_from_its_creation() {
    for (timestamps, elapsed_ms, rolls) in [
        ([1_000, 1_050, 1_100], 500, false),
        ([1_000, 1_050, 1_101], 0, true),
        ([0, 50, 101], 0, true),
        ([-1, 50, 5_000], 100, false),
        ([-1, 50, 50], 101, true),
    ] {
        let config = LogConfig {
            segment_ms: 100,
            ..LogConfig::default()
        };
        let [first, second, third] = timestamps.map(|it| batch_of(&[it], 0, CompressionType::None));
        let mut host = log_of(config, [first, second]);
        wait(&mut host, elapsed_ms);
        host.append(&third).unwrap();
        assert_eq!(bases(&host) == [0, 2], rolls, "{timestamps:?} {elapsed_ms}");
        let active = host.log.segments().len() - 1;
        assert_eq!(host.log.last_write_ms(active), host.now.wall.as_millis());
    }
}

#[test]
fn segment_rolls_before_either_index_exceeds_its_size() {
    // There is room for six offset entries, and for three time entries besides the last.
    for (step_ms, expected) in [(10, &[0, 8, 16][..]), (0, &[0, 14][..])] {
        let config = LogConfig {
            segment_index_bytes: 48,
            index_interval_bytes: 1,
            ..LogConfig::default()
        };
        let host = log_of(config, (0..10).map(|at| sized(at * step_ms, 100)));
        assert_eq!(bases(&host), expected);
    }
}

#[test]
fn empty_segment_takes_a_batch_above_the_segment_size() {
    let mut host = written(1);
    host.with(|log, cx| log.delete_before(cx, 2, StartReason::DeleteRecords));
    extend(&mut host, 1, 2_000);
    assert_eq!(host.log.probe().segments, [(2, 2_000)]);
}

#[test]
fn each_roll_is_reported_but_the_first_segment_is_not() {
    let host = written(21);
    let rolls = host.events.iter().filter_map(|event| match event {
        LogEvent::Notice(Event::SegmentRolled { base, .. }) => Some(*base),
        _ => None,
    });
    assert_eq!(Vec::from_iter(rolls), [20, 40]);
}

#[test]
fn new_segment_durably_replaces_a_stale_file_of_its_name() {
    let mut host = written(10);
    assert!(host.flush_all());
    host.disk.put(&path(20, "log"), &[7; 500]);
    extend(&mut host, 1, 100);
    assert!(host.flush_all());
    assert_eq!(content(&host, 20, "log").len(), 100);
    assert!(host.disk.durable_content(&path(20, "index")).is_some());
}

#[test]
fn opening_a_segment_to_read_it_needs_no_directory_fsync() {
    let mut host = stored();
    host.read_all().unwrap();
    assert!(host.log.durability().is_dir_synced());
}

#[test]
fn failed_write_is_truncated_and_failed_reservation_is_released() {
    for (journal_bytes_max, expected) in [(0, ["write", "truncate"]), (999, ["reserve"; 2])] {
        let mut host = written(3);
        host.log.tail_mut().set_policy(TailPolicy {
            journal_bytes_max,
            bypasses_cache: false,
        });
        let fault = Some((expected[0], FaultKind::NoSpace));
        assert_eq!(hold_append(&mut host).run(&mut host, fault), expected);
        assert!(host.log.is_open() && host.log.end() == 6);
    }
}

#[test]
fn flush_that_starts_before_a_failed_write_is_truncated_does_not_count() {
    for is_truncated_first in [false, true] {
        let mut host = written(3);
        let (mut held, mut set) = (hold_append(&mut host), FlushSet::default());
        held.step(&mut host, |_| Some(FaultKind::NoSpace));
        let flush = host.log.flush_set(&mut host.queue, &mut set).unwrap();
        if is_truncated_first {
            held.run(&mut host, None);
        }
        host.with(|log, cx| log.flush_done(cx, flush));
        assert_eq!(host.log.flushed_end(), 0, "{is_truncated_first}");
        held.run(&mut host, None);
        assert!(host.flush_all() && host.log.flushed_end() == 6);
    }
}

#[test]
fn failed_write_that_cannot_be_truncated_takes_the_log_offline() {
    let mut host = written(3);
    let mut held = hold_append(&mut host);
    held.step(&mut host, |_| Some(FaultKind::NoSpace));
    held.run(&mut host, Some(("truncate", FaultKind::Io)));
    assert!(host.log.is_offline());
}

#[test]
fn segment_keeps_its_index_in_memory_until_its_batches_are_written() {
    let mut segment = Segment::new(0, Timestamp::from_millis(0));
    segment.size = 100;
    assert!(!segment.release_index() && segment.memory().is_some());
    segment.written = 100;
    assert!(segment.release_index() && segment.memory().is_none());
    assert!(!segment.release_index());
}

#[test]
fn only_segment_files_and_two_checkpoints_count_as_files_of_a_log() {
    for (name, expected) in [
        ("00000000000000000007.log", true),
        ("00000000000000000007.timeindex", true),
        ("partition.metadata", true),
        ("leader-epoch-checkpoint", true),
        ("00000000000000000007.log.deleted", false),
        ("notes.log", false),
    ] {
        let entry = |kind| DirEntry {
            name: name.to_owned(),
            kind,
        };
        let file = entry(EntryKind::File { len: 0 });
        assert_eq!(is_log_file(&file), expected, "{name}");
        assert!(!is_log_file(&entry(EntryKind::Dir)), "{name}");
    }
    assert_eq!(parse_name("+0000000000000000007.log"), None);
}

#[test]
fn full_truncation_closes_the_files_of_all_segments() {
    let mut host = log_of(layout(100), vec![sized(1, 100); 11]);
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 100));
    assert!(host.flush_all());
    assert_eq!(host.disk.open_files(), 0);
}
