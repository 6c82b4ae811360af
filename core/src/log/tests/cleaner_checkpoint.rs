//! `cleaner-checkpoint` is durable before anything relies on it, and is written only when it changes.

use super::{
    cleaner_records::{segments_of, with_keys},
    compaction::{clean, clean_with, compacted, opened},
    disk::Keep,
    host::{Host, small_config},
    single_steps::{call, count_named, crashed, restarted, trace},
};
use crate::{config::LogConfig, ids::Offset};

fn raise(host: &mut Host, offset: Offset) -> bool {
    call(host, |log, cx| log.raise_removal_offset(cx, offset))
}

/// Performs the pending operations, and returns how often they replaced the checkpoint.
fn writes(host: &mut Host) -> usize {
    count_named(&trace(host), "cleaner-checkpoint")
}

#[test]
fn gaps_are_allowed_after_one_write() {
    let mut host = with_keys(small_config(), [0]);
    for _ in 0..2 {
        assert!(!call(&mut host, |log, cx| log.allow_gaps(cx)));
    }
    assert!(host.log.is_compacting());
    assert_eq!(writes(&mut host), 1);
    assert!(call(&mut host, |log, cx| log.allow_gaps(cx)));
    assert_eq!(writes(&mut host), 0);
    assert!(crashed(&host, Keep::None).log.may_have_gaps());
}

#[test]
fn removal_offset_that_rises_during_a_write_is_written_after_it() {
    let mut host = with_keys(compacted(), [0]);
    host.log.enable_removal_offset();
    assert!(!raise(&mut host, 40));
    assert_eq!(writes(&mut host), 1);
    assert!(raise(&mut host, 40));
    assert_eq!(writes(&mut host), 0);
    for offset in 41..44 {
        assert!(!raise(&mut host, offset));
    }
    assert_eq!(writes(&mut host), 2);
    assert_eq!(crashed(&host, Keep::None).log.removals().end, 43);
}

#[test]
fn older_format_needs_only_the_file_and_stores_no_removal_offset() {
    let mut host = opened(compacted());
    assert!(!raise(&mut host, 40));
    assert_eq!(writes(&mut host), 1);
    assert!(raise(&mut host, 50));
    assert_eq!(host.files()["cleaner-checkpoint"].len(), 10);
}

#[test]
fn unknown_earlier_removals_are_bounded_by_the_next_complete_pass() {
    let mut host = with_keys(compacted(), 0..3);
    call(&mut host, |log, cx| log.allow_gaps(cx));
    trace(&mut host);
    let mut host = restarted(host);
    host.log.enable_removal_offset();
    assert!(raise(&mut host, 1));
    clean(&mut host);
    assert_eq!(host.log.removals().end, 3);
    assert_eq!(restarted(host).log.removals().end, 3);
}

#[test]
fn removal_offset_is_not_confirmed_while_a_truncation_lowers_it() {
    let mut host = with_keys(compacted(), 0..6);
    host.log.enable_removal_offset();
    raise(&mut host, 5);
    trace(&mut host);
    call(&mut host, |log, cx| log.truncate_to(cx, 3));
    assert!(raise(&mut host, 3));
    assert!(!raise(&mut host, 5));
    trace(&mut host);
    assert_eq!(crashed(&host, Keep::None).log.removals().end, 5);
}

#[test]
fn truncation_rewrites_the_checkpoint_only_if_it_passes_one_of_its_offsets() {
    let mut host = with_keys(segments_of(100), 0..6);
    host.log.enable_removal_offset();
    clean_with(&mut host, &LogConfig::default(), 3);
    let (disk, hint) = host.stop();
    for (removal_offset, to, expected) in [
        (2, 3, (0, 3, 2)),
        (3, 3, (0, 3, 3)),
        (5, 4, (1, 0, 4)),
        (1, 2, (1, 0, 1)),
    ] {
        let mut host = Host::opened(disk.clone(), segments_of(100), hint);
        raise(&mut host, removal_offset);
        trace(&mut host);
        call(&mut host, |log, cx| log.truncate_to(cx, to));
        let writes = writes(&mut host);
        let log = crashed(&host, Keep::None).log;
        let actual = (writes, log.first_dirty_offset(), log.removals().end);
        assert_eq!(actual, expected, "{removal_offset} {to}");
    }
}

#[test]
fn empty_log_keeps_an_inherited_removal_offset_until_it_leads() {
    let mut host = opened(compacted());
    host.log.enable_removal_offset();
    raise(&mut host, 40);
    trace(&mut host);
    call(&mut host, |log, cx| log.truncate_fully_and_start_at(cx, 10));
    trace(&mut host);
    assert_eq!(host.log.removals().end, 40);
    host.log.limit_removal_offset();
    assert_eq!(host.log.removals().end, 10);
}

#[test]
fn truncation_of_a_log_without_gaps_is_exact_and_allows_none() {
    let mut host = with_keys(small_config(), 0..6);
    assert_eq!(host.log.end_after_truncation(3, false), 3);
    call(&mut host, |log, cx| log.truncate_to(cx, 3));
    assert_eq!(writes(&mut host), 0);
}

#[test]
fn checkpoint_beyond_the_log_end_is_ignored() {
    let mut cleaned = with_keys(compacted(), 0..3);
    clean(&mut cleaned);
    let (mut disk, hint) = with_keys(compacted(), 0..2).stop();
    disk.put(
        "orders-0/cleaner-checkpoint",
        &cleaned.files()["cleaner-checkpoint"],
    );
    let host = Host::opened(disk, compacted(), hint);
    assert_eq!(host.log.first_dirty_offset(), 0);
}
