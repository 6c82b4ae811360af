//! The stages in which segments and partition directories are deleted, with a fault in each.

use super::{
    host::{Host, dir, fresh},
    read_setup::{Held, extend, layout, log_of, path, written},
};
use crate::{
    event::StartReason,
    ids::Offset,
    log::{Log, LogContext, LogEvent, sequenced_batch},
    storage::FaultKind,
    time::Instant,
};

type Fault = Option<(&'static str, FaultKind)>;

fn flushed() -> Host {
    let mut host = written(25);
    assert!(host.flush_all());
    host
}

/// Leaves the leader epoch checkpoint alone: its directory fsync would hide a missing one.
fn delete_below(log: &mut Log, cx: &mut LogContext<'_>, start: Offset) {
    log.writer(cx).segments.advance_start(start);
    log.delete_below_start(cx);
}

/// Returns the kinds of the operations that follow a call, without repetitions.
fn stages(
    host: &mut Host,
    fault: Fault,
    call: impl FnOnce(&mut Log, &mut LogContext<'_>),
) -> Vec<&'static str> {
    let mut held = Held::default();
    held.call(host, call);
    let mut kinds = held.run(host, fault);
    kinds.dedup();
    kinds
}

fn at_deadline(host: &mut Host, fault: Fault) -> Vec<&'static str> {
    host.now.instant = host.log.deadline().unwrap_or(host.now.instant);
    stages(host, fault, |log, cx| log.on_timeout(cx))
}

fn renamed_files(host: &Host) -> usize {
    let names = host.disk.names(&dir());
    names.iter().filter(|it| it.ends_with(".deleted")).count()
}

fn has_failed_the_log_dir(host: &Host) -> bool {
    let mut events = host.events.iter();
    events.any(|it| matches!(it, LogEvent::SyncFailed { .. }))
}

#[test]
fn segment_is_durably_renamed_and_removed_only_after_the_delay() {
    let mut host = flushed();
    host.events.clear();
    let within = stages(&mut host, None, |log, cx| delete_below(log, cx, 19));
    assert!(within.is_empty() && host.log.deadline().is_none());
    let renaming = stages(&mut host, None, |log, cx| delete_below(log, cx, 20));
    assert_eq!(renaming, ["rename", "sync"]);

    let delay_ms = host.log.config().file_delete_delay_ms;
    host.now.instant = Instant::ORIGIN.plus_millis(delay_ms - 1);
    assert!(stages(&mut host, None, |log, cx| log.on_timeout(cx)).is_empty());
    assert_eq!(at_deadline(&mut host, None), ["close", "remove"]);
    assert_eq!((renamed_files(&host), host.log.deadline()), (0, None));
    assert!(host.events.is_empty(), "{:?}", host.events);

    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 0));
    assert!(host.run() && host.log.is_appendable(), "nothing is pending");
}

#[test]
fn no_segment_is_renamed_before_its_successor_has_a_durable_name() {
    // The successor is created by the deletion, or by a roll that is not flushed.
    for (batches, start) in [(0, 50), (6, 60)] {
        let (mut host, mut held) = (flushed(), Held::default());
        extend(&mut host, batches, 100);
        held.call(&mut host, |log, cx| delete_below(log, cx, start));
        while held.step(&mut host, |_| None).is_some() {
            let is_durable = host.disk.durable_content(&path(start, "log")).is_some();
            assert!(is_durable || renamed_files(&host) == 0, "{start}");
        }
        assert!(host.disk.content(&path(0, "log")).is_none(), "{start}");
        assert_eq!(host.log.segments()[0].base, start);
    }
}

#[test]
fn overlapping_deletions_both_complete() {
    let mut host = flushed();
    for start in [20, 40] {
        host.with(|log, cx| delete_below(log, cx, start));
    }
    assert!(host.run());
    assert_eq!(renamed_files(&host), 6);
    at_deadline(&mut host, None);
    assert_eq!(renamed_files(&host), 0);
}

#[test]
fn deletion_goes_on_once_the_producer_snapshot_is_durable() {
    let mut host = log_of(layout(100), [sequenced_batch(1, 0, 0, 1)]);
    assert!(host.flush_all());
    host.with(|log, cx| log.delete_before(cx, 1, StartReason::DeleteRecords));
    assert!(host.run());
    assert!(host.disk.durable_content(&path(1, "snapshot")).is_some());
    assert_eq!(renamed_files(&host), 3);
    at_deadline(&mut host, None);
    assert_eq!(renamed_files(&host), 0);
}

#[test]
fn fault_in_a_segment_deletion_fails_the_log_dir_only_in_an_fsync() {
    for (fault, expected) in [
        (("rename", FaultKind::NotFound), (false, false)),
        (("rename", FaultKind::NoSpace), (true, false)),
        (("rename", FaultKind::Io), (true, false)),
        (("sync", FaultKind::NoSpace), (true, true)),
        (("remove", FaultKind::Io), (true, false)),
    ] {
        let mut host = flushed();
        stages(&mut host, Some(fault), |log, cx| delete_below(log, cx, 20));
        at_deadline(&mut host, Some(fault));
        let outcome = (host.log.is_offline(), has_failed_the_log_dir(&host));
        assert_eq!(outcome, expected, "{fault:?}");
    }
}

#[test]
fn full_truncation_removes_the_deleted_files_at_or_above_its_start_at_once() {
    for (start, remaining) in [(20, 0), (21, 6)] {
        let mut host = flushed();
        stages(&mut host, None, |log, cx| delete_below(log, cx, 40));
        for _ in 0..2 {
            host.with(|log, cx| log.truncate_fully_and_start_at(cx, start));
        }
        assert!(host.run() && host.log.is_appendable(), "{start}");
        assert_eq!(renamed_files(&host), remaining);
    }
}

/// Recovery would take a file that came back for the deletion of the new segments below it.
#[test]
fn flush_after_a_full_truncation_makes_the_removal_of_deleted_files_durable() {
    let mut host = flushed();
    stages(&mut host, None, |log, cx| delete_below(log, cx, 40));
    for (start, is_kept) in [(100, true), (0, false)] {
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, start));
        assert!(host.flush_all());
        let durable = host.disk.durable_content(&path(20, "log.deleted"));
        assert_eq!(durable.is_some(), is_kept);
    }
}

#[test]
fn directory_is_unlinked_unless_its_rename_or_fsync_fails() {
    // Whether the name is free, whether the log directory has failed, and whether all is removed.
    for (fault, expected) in [
        (("read", FaultKind::Io), (true, false, true)),
        (("rename", FaultKind::NoSpace), (true, false, true)),
        (("rename", FaultKind::Io), (false, true, false)),
        (("sync", FaultKind::NoSpace), (false, true, false)),
        (("remove", FaultKind::Io), (true, false, false)),
    ] {
        let mut host = written(1);
        stages(&mut host, Some(fault), |log, cx| log.delete(cx));
        assert_eq!(host.log.size_bytes(), 0);
        for _ in 0..2 {
            at_deadline(&mut host, Some(fault).filter(|it| it.0 == "remove"));
        }
        let has = |event| host.events.contains(event);
        let (is_unlinked, is_deleted) = (has(&LogEvent::Unlinked), has(&LogEvent::Deleted));
        let outcome = (is_unlinked, has_failed_the_log_dir(&host), is_deleted);
        assert_eq!(outcome, expected, "{fault:?}");
    }
}

#[test]
fn directory_that_is_set_aside_keeps_exactly_its_files() {
    let (mut host, stray) = (written(1), dir().parent().join("orders-0.1-stray"));
    host.disk.remove("orders-0/partition.metadata");
    let files = host.files();
    host.with(|log, cx| log.unlink_to(cx, stray.clone()));
    assert!(host.run());
    at_deadline(&mut host, None);
    assert!(host.events.contains(&LogEvent::Deleted));
    assert_eq!(
        (host.disk.files(&stray), host.disk.open_files()),
        (files, 0)
    );
}

#[test]
fn deletion_of_a_log_that_was_never_created_touches_no_file() {
    let mut host = Host::new(layout(100), fresh());
    let mut held = Held::default();
    held.call(&mut host, |log, cx| log.delete(cx));
    assert_eq!(held.run(&mut host, None), ["sync"]);
    assert!(at_deadline(&mut host, None).is_empty());
    assert_eq!(host.events, [LogEvent::Unlinked, LogEvent::Deleted]);
}

/// The rewrite of the leader epoch checkpoint may fsync the directory before these files are gone.
#[test]
fn expedited_removal_leaves_the_directory_to_be_fsynced() {
    let mut host = flushed();
    stages(&mut host, None, |log, cx| delete_below(log, cx, 40));
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, 100));
    assert!(host.flush_all() && host.log.durability().is_dir_synced());
    stages(&mut host, None, |log, cx| {
        let mut w = log.writer(cx);
        w.segments.discard_all(&mut w.env, w.durability, 0);
        w.segments
            .expedite_deletions(&mut w.env, w.durability, w.producers);
    });
    assert_eq!(renamed_files(&host), 0);
    assert!(!host.log.durability().is_dir_synced());
}
