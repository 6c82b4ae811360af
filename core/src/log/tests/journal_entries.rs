//! When the journal may stand in for a log's fsync, and what its commit makes durable.

use std::ops::Range;

use super::{
    host::Host,
    sized_batches::{
        IO_ERROR, LARGE, add, cached, enable_compaction, flushed_log, journaled_log, set_policy,
        write_tail,
    },
};
use crate::{
    event::StartReason,
    ids::Offset,
    log::PendingCommit,
    storage::{FaultKind, FileOp},
};

/// Returns the offsets, the segment, the position and the size of the log's entry.
fn entry(host: &Host) -> Option<(Range<Offset>, Offset, u32, usize)> {
    let entry = host.log.journal_entry()?;
    Some((entry.offsets(), entry.segment, entry.position, entry.size()))
}

/// Returns a log whose batches at offsets 1 and 2 are in a commit.
fn committing_log() -> (Host, PendingCommit) {
    let mut host = journaled_log(LARGE);
    add(&mut host, &[100, 100]);
    let commit = host.log.journal_entry().unwrap().pending();
    (host, commit)
}

#[test]
fn entry_has_the_unflushed_batches_up_to_the_size_limit() {
    let mut host = flushed_log(LARGE);
    set_policy(&mut host, 200, false);
    assert_eq!(entry(&host), None);
    add(&mut host, &[100, 100]);
    assert_eq!(entry(&host), Some((1..3, 0, 100, 200)));
    add(&mut host, &[100, 100]);
    assert_eq!(entry(&host), None);
    assert!(host.log.may_use_journal(), "half may be in a commit");
    add(&mut host, &[100]);
    assert!(!host.log.may_use_journal());
}

#[test]
fn committed_batches_are_flushed_and_leave_memory_once_they_are_written() {
    for is_written_first in [false, true] {
        let (mut host, commit) = committing_log();
        if is_written_first {
            write_tail(&mut host);
            host.run();
        }
        assert!(!host.log.needs_no_commit());
        host.with(|log, cx| log.on_journal_committed(cx, commit));
        assert!(host.log.flushed_end() == 3 && host.log.needs_no_commit());
        assert_eq!(cached(&host).is_empty(), is_written_first);
        write_tail(&mut host);
        host.run();
        assert_eq!(cached(&host), [0; 0]);
    }
}

#[test]
fn commit_does_not_count_as_an_fsync_of_the_segment() {
    let (mut host, commit) = committing_log();
    host.with(|log, cx| log.on_journal_committed(cx, commit));
    assert!(host.log.is_synced_below(1) && !host.log.is_synced_below(2));
    assert_eq!(host.log.recovery_point(), 1);
    host.flush_all();
    assert!(host.log.is_synced_below(99));
}

#[test]
fn commit_does_not_cover_the_batches_that_replace_truncated_ones() {
    let (mut host, commit) = committing_log();
    host.with(|log, cx| log.truncate_to(cx, 1));
    host.run();
    assert!(!host.log.needs_no_commit());
    add(&mut host, &[90, 90]);
    host.with(|log, cx| log.on_journal_committed(cx, commit));
    assert_eq!((host.log.flushed_end(), entry(&host)), (1, None));
    host.flush_all();
    add(&mut host, &[80]);
    assert_eq!(entry(&host), Some((3..4, 0, 280, 80)));
}

#[test]
fn flushed_offset_waits_for_an_fsync_after_a_rollback() {
    let (mut host, commit) = committing_log();
    host.fail = Some((
        |op| matches!(op, FileOp::Reserve { .. }),
        FaultKind::NoSpace,
    ));
    add(&mut host, &[100]);
    host.with(|log, cx| log.on_journal_committed(cx, commit));
    assert_eq!((host.log.flushed_end(), entry(&host)), (1, None));
}

#[test]
fn offline_log_takes_no_part_in_commits() {
    let (mut host, commit) = committing_log();
    host.with(|log, cx| log.fail(cx, IO_ERROR));
    host.with(|log, cx| log.on_journal_committed(cx, commit));
    assert_eq!((host.log.flushed_end(), entry(&host)), (1, None));

    let mut host = journaled_log(LARGE);
    host.with(|log, cx| log.fail(cx, IO_ERROR));
    assert!(!host.log.needs_no_commit());
}

#[test]
fn log_is_fsynced_in_place_until_the_indexes_of_a_sealed_segment_are_durable() {
    let mut host = journaled_log(300);
    add(&mut host, &[100; 3]);
    write_tail(&mut host);
    host.run();
    host.flush();
    host.run();
    add(&mut host, &[100]);
    assert_eq!((host.log.flushed_end(), entry(&host)), (4, None));
    host.flush_all();
    add(&mut host, &[100]);
    assert_eq!(entry(&host), Some((5..6, 3, 200, 100)));
}

#[test]
fn entry_may_begin_a_segment_whose_name_is_durable() {
    let mut host = journaled_log(LARGE);
    host.with(|log, cx| log.delete_before(cx, 1, StartReason::DeleteRecords));
    host.run();
    add(&mut host, &[100]);
    assert_eq!(entry(&host), Some((1..2, 1, 0, 100)));
}

#[test]
fn only_a_held_sealed_segment_delays_compaction() {
    let mut host = flushed_log(200);
    add(&mut host, &[100, 100]);
    host.log.on_journal_entry_taken(1);
    assert!(!host.log.journal_delays_compaction());
    enable_compaction(&mut host);
    assert!(host.log.journal_delays_compaction());
    for first_held in [Some(2), None] {
        host.log.tail_mut().set_first_held(first_held);
        assert!(!host.log.journal_delays_compaction());
    }
}
