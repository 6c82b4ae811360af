//! A log that lacks a segment goes offline before it serves or compacts across the gap.

use super::{
    compaction::{clean, compacted, half_cleaned, rows},
    disk::{Disk, Keep},
    host::{Host, TOPIC_ID, batch, dir, fresh, small_config},
    stored_log::{Stored, check},
};
use crate::{
    config::LogConfig,
    event::{OfflineReason, StartReason},
    ids::Offset,
    log::{LogEvent, OpenHint},
    time::Timestamp,
};

/// Stops a log; returns its segments' base offsets too, and the hint that a broker would open it with.
fn stop(host: Host) -> (Disk, OpenHint, Vec<Offset>) {
    let bases = host
        .log
        .probe()
        .segments
        .iter()
        .map(|(base, _)| *base)
        .collect();
    let (disk, mut hint) = host.stop();
    (hint.fresh, hint.shared_name) = (Some(TOPIC_ID), true);
    (disk, hint, bases)
}

pub(super) fn without(disk: &Disk, base: Offset) -> Disk {
    let mut disk = disk.clone();
    for suffix in ["log", "index", "timeindex"] {
        disk.overwrite(&dir().join(&format!("{base:020}.{suffix}")), None);
    }
    disk
}

pub(super) fn is_missing(host: &Host) -> bool {
    host.events.iter().any(|event| {
        matches!(
            event,
            LogEvent::Offline {
                reason: OfflineReason::Missing,
                ..
            }
        )
    })
}

/// Cluster seed 0xb5069.
#[test]
fn older_copy_of_a_directory_goes_offline_after_a_clean_shutdown() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    let (mut disk, mut hint, _) = stop(host);
    let mut copies = Vec::new();
    for at in 0..13 {
        copies.push(disk.clone());
        let mut host = Host::opened(disk, small_config(), hint);
        host.append(&batch(at)).unwrap();
        host.run();
        (disk, hint, _) = stop(host);
    }
    assert!(Host::opened(disk, small_config(), hint).log.is_open());
    for (at, copy) in copies.into_iter().enumerate() {
        let host = Host::opened(copy, small_config(), hint);
        assert!(!host.log.is_open() && is_missing(&host), "{at}");
    }
}

#[test]
fn missing_segment_of_a_compacted_log_is_detected_by_reads_and_by_the_cleaner() {
    let (disk, clean_hint, bases) = stop(half_cleaned());
    assert!(bases.len() > 3, "{bases:?}");
    let crashed = OpenHint {
        clean: false,
        ..clean_hint
    };
    for hint in [
        clean_hint,
        crashed,
        OpenHint {
            recovery_point: 0,
            ..crashed
        },
    ] {
        assert!(!rows(&mut Host::opened(disk.clone(), compacted(), hint)).is_empty());
        for base in &bases {
            let mut reader = Host::opened(without(&disk, *base), compacted(), hint);
            assert!(
                !reader.log.is_open() || reader.read_all().is_err(),
                "{base} {hint:?}"
            );
            assert!(is_missing(&reader), "{base} {hint:?}");
            let mut cleaner = Host::opened(without(&disk, *base), compacted(), hint);
            clean(&mut cleaner);
            assert!(is_missing(&cleaner), "{base} {hint:?}");
        }
    }
}

#[test]
fn segment_that_was_read_before_does_not_lead_a_reader_past_the_gap() {
    let (disk, hint, bases) = stop(half_cleaned());
    let mut host = Host::opened(without(&disk, bases[1]), compacted(), hint);
    for _ in 0..2 {
        let request = host.request(0);
        assert!(!host.read(request).is_ok_and(|it| it.next_offset > bases[1]));
    }
    assert!(host.read_all().is_err() && is_missing(&host));
}

#[test]
fn retention_does_not_move_the_log_start_past_a_missing_segment() {
    let (disk, hint, bases) = stop(starting_at_five());
    let config = LogConfig {
        retention_ms: Some(0),
        ..small_config()
    };
    // Only the first segment has expired.
    let now = Timestamp::from_millis(1001 + (bases[1] - 5) / 2);
    for (disk, start) in [(without(&disk, bases[1]), None), (disk, Some(bases[1]))] {
        let mut host = Host::opened(disk, config.clone(), hint);
        let end = host.log.end();
        host.with(|log, cx| log.apply_retention(cx, now, end));
        host.run();
        let due = host.events.iter().find_map(|event| match event {
            LogEvent::RetentionDue { start, .. } => Some(*start),
            _ => None,
        });
        assert_eq!((due, is_missing(&host)), (start, start.is_none()));
    }
}

fn starting_at_five() -> Host {
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 5));
    host.flush_all();
    for at in 0..26 {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    host
}

#[test]
fn lost_first_segment_is_not_mistaken_for_a_deletion_at_any_log_start() {
    let (disk, hint, bases) = stop(starting_at_five());
    let disk = without(&disk, bases[0]);
    assert!(is_missing(&Host::opened(
        disk.clone(),
        small_config(),
        hint
    )));
    let unsynced = OpenHint {
        clean: false,
        recovery_point: 5,
        synced: 5,
        ..hint
    };
    let host = Host::opened(disk, small_config(), unsynced);
    assert!(host.log.is_open());
    assert_eq!((host.log.start(), host.log.end()), (5, 5));
    assert!(
        host.files()
            .contains_key(&format!("{:020}.log.stray", bases[1]))
    );
}

#[test]
fn deleted_segments_are_not_missing_even_without_the_log_start_checkpoint() {
    let mut host = starting_at_five();
    let start = host.log.probe().segments[2].0 + 1;
    host.with(|log, cx| log.delete_before(cx, start, StartReason::DeleteRecords));
    let (mut disk, hint, _) = stop(host);
    disk.crash(Keep::None);
    for log_start in [start, 0] {
        let host = Host::opened(disk.clone(), small_config(), OpenHint { log_start, ..hint });
        assert!(host.log.is_open());
        assert_eq!(host.log.end(), hint.synced);
    }
}

#[test]
fn lost_segment_with_the_log_start_is_noticed_behind_one_that_awaits_deletion() {
    let log = Stored::new().without("20.log");
    check(
        |it| it.outcome(),
        &[
            (log.start(20), "offline: missing 20.log"),
            (log.start(24), "offline: missing 20.log"),
            (log.start(24).replicas(3), "offline: missing 20.log"),
            (log.start(40), "40..56"),
        ],
    );
}

#[test]
fn leftover_indexes_below_the_start_of_an_emptied_log_show_no_loss() {
    let log = Stored::new().without("40.log").crashed(56, 56).start(56);
    check(|it| it.outcome(), &[(log, "56..56 recovered")]);
}
