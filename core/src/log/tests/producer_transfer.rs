//! Producer state that comes from another log: a leader's export, or the source of a cluster link.

use bytes::Bytes;

use super::{
    disk::Keep,
    host::{Host, batch},
    producer_files::{idempotent, marker, submit, transactional, windows, written},
    single_steps::{call, crashed, fail, file_offsets, hold, restarted, trace, writes_batches},
};
use crate::{
    event::StartReason,
    ids::{Epoch, Offset},
    log::mirroring::MirrorHistory,
    storage::FaultKind,
};

/// Producer 1 writes at 0, 2 and 4, producer 2 at 1 and producer 3 at 3. Producer 4 has only a marker.
fn leader() -> Host {
    let batches = [(1, 0), (2, 0), (1, 1), (3, 0), (1, 2)].map(|(id, at)| idempotent(id, at));
    written(700, &[&batches[..], &[marker(4, 9, true)]].concat())
}

fn empty_at(start: Offset) -> Host {
    let mut host = written(700, &[]);
    host.with(|log, cx| log.truncate_fully_and_start_at(cx, start));
    host.flush_all();
    host
}

fn import(mut host: Host, exported: &Bytes) -> Host {
    host.with(|log, cx| log.import_producers(cx, exported));
    host.run();
    host
}

#[test]
fn replica_durably_takes_the_state_of_the_batches_below_its_start() {
    let leader = leader();
    for (start, expected) in [
        (2, vec![(1, vec![0]), (2, vec![1]), (4, vec![])]),
        (3, vec![(1, vec![2, 0]), (2, vec![1]), (4, vec![])]),
    ] {
        for (host, exported) in [
            (empty_at(start), leader.log.export_producers()),
            (empty_at(9), leader.log.export_producers_below(start, 3)),
        ] {
            let host = import(host, &exported);
            assert!(host.log.has_saved_producers());
            let host = crashed(&host, Keep::None);
            assert_eq!(windows(&host), expected);
            assert_eq!(host.log.producers().get(4).unwrap().coordinator_epoch, 9);
        }
    }
}

#[test]
fn limited_export_has_the_producers_that_wrote_last() {
    let exported = leader().log.export_producers_below(6, 2);
    let host = import(empty_at(6), &exported);
    assert_eq!(windows(&host), [(1, vec![4, 2, 0]), (4, vec![])]);
}

#[test]
fn transfer_without_producers_is_empty_and_creates_no_files() {
    let leader = written(700, &[batch(0), idempotent(1, 0)]);
    assert!(leader.log.export_producers_below(2, 9).is_empty());
    let host = import(empty_at(2), &leader.log.export_producers());
    assert!(file_offsets(&host, ".producers").is_empty());
}

#[test]
fn only_an_empty_log_after_remote_records_takes_producers() {
    let exported = leader().log.export_producers();
    let mut with_records = empty_at(9);
    with_records.append(&batch(0)).unwrap();
    let with_producers = import(empty_at(9), &exported);
    for host in [written(700, &[]), with_records, with_producers] {
        assert!(!host.log.needs_producers());
        let before = windows(&host);
        assert_eq!(windows(&import(host, &exported)), before);
    }
}

fn history() -> MirrorHistory {
    MirrorHistory {
        first_epoch: Epoch(8),
        cutover_epoch: Epoch(9),
        cutover_offset: None,
        start: 0,
        source_epochs: vec![(Epoch(2), 0), (Epoch(5), 1)],
    }
}

/// A mirror in epoch 8, in which producer 1 of the source has an open transaction.
pub(super) fn mirror() -> Host {
    let mut host = written(700, &[]);
    host.with(|log, cx| log.set_mirror_history(cx, history()));
    submit(&mut host, &transactional(1), 8);
    submit(&mut host, &idempotent(2, 0), 8);
    trace(&mut host);
    host.flush_all();
    host
}

fn end_source_producers(host: &mut Host, epoch: i32) {
    call(host, |log, cx| log.end_source_producers(cx, Epoch(epoch)));
}

#[test]
fn mirror_keeps_all_producers_of_the_source() {
    let mut host = mirror();
    submit(&mut host, &idempotent(3, 0), 8);
    assert_eq!(windows(&host), [(1, vec![0]), (2, vec![1]), (3, vec![2])]);
}

#[test]
fn cutover_aborts_and_forgets_the_sources_producers_but_no_local_one() {
    let mut host = mirror();
    end_source_producers(&mut host, 8);
    assert_eq!((host.log.end(), windows(&host).len()), (2, 2));
    end_source_producers(&mut host, 9);
    assert_eq!((host.log.end(), windows(&host).len()), (3, 0));
    assert_eq!(host.log.aborted_transactions(0, 3).count(), 1);
    submit(&mut host, &idempotent(3, 0), 9);
    submit(&mut host, &transactional(4), 9);
    end_source_producers(&mut host, 9);
    assert_eq!((host.log.end(), windows(&host).len()), (5, 2));
}

#[test]
fn cutover_whose_marker_is_not_written_is_repeated() {
    let mut host = mirror();
    // The log accepts no append during a truncation.
    call(&mut host, |log, cx| log.truncate_to(cx, 1));
    end_source_producers(&mut host, 9);
    assert!(host.log.producers().is_mirrored);
    trace(&mut host);
    host.flush_all();

    end_source_producers(&mut host, 9);
    let write = hold(&mut host, writes_batches);
    fail(&mut host, &write, FaultKind::NoSpace);
    trace(&mut host);
    assert!(host.log.has_open_transaction());
    end_source_producers(&mut host, 9);
    assert!(!host.log.has_open_transaction());
}

#[test]
fn replay_forgets_the_sources_producers_at_the_first_local_batch() {
    let mut host = mirror();
    end_source_producers(&mut host, 9);
    submit(&mut host, &idempotent(2, 0), 9);
    submit(&mut host, &idempotent(2, 1), 9);
    trace(&mut host);
    call(&mut host, |log, cx| log.truncate_to(cx, 4));
    trace(&mut host);
    assert_eq!(windows(&host), [(2, vec![3])]);
}

#[test]
fn producers_stay_the_sources_across_a_restart_and_a_transfer() {
    for (host, is_mirrored) in [(mirror(), true), (leader(), false)] {
        let replica = import(empty_at(9), &host.log.export_producers_below(9, 9));
        assert_eq!(replica.log.producers().is_mirrored, is_mirrored);
        assert_eq!(restarted(host).log.producers().is_mirrored, is_mirrored);
    }
}

#[test]
fn source_epoch_ends_where_the_next_begins_or_the_mirrored_records_end() {
    let host = mirror();
    for (epoch, expected) in [
        (-1, None),
        (1, Some((1, 0))),
        (2, Some((2, 1))),
        (4, Some((2, 1))),
        (7, Some((5, 2))),
        (8, None),
    ] {
        let expected = expected.map(|(epoch, end)| (Epoch(epoch), end));
        assert_eq!(host.log.source_epoch_end(Epoch(epoch)), expected, "{epoch}");
    }
}

#[test]
fn cutover_offset_ends_the_mirrored_records_only_once_they_are_deleted() {
    let mut host = mirror();
    submit(&mut host, &batch(0), 9);
    trace(&mut host);
    for (start, cutover_offset, expected) in [(0, 1, 2), (3, 2, 2), (3, 7, 3)] {
        host.with(|log, cx| log.delete_before(cx, start, StartReason::DeleteRecords));
        let history = MirrorHistory {
            cutover_offset: Some(cutover_offset),
            ..history()
        };
        assert_eq!(host.log.mirrored_end(&history), expected, "{start}");
    }
}
