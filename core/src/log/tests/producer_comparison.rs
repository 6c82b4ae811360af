//! The simulator's comparison of the producer state with its files finds differences, and only real ones.

use bytes::Bytes;

use super::{
    disk::Disk,
    host::{Host, batch},
    producer_files::{idempotent, marker, submit, three_aborts, transactional, written},
    producer_transfer::mirror,
    single_steps::{call, hold, names, path_of, trace},
};
use crate::{
    event::StartReason, ids::Epoch, log::sequenced_batch, replay_check::Files, storage::FileOp,
};

fn with_files<T>(disk: &Disk, check: impl FnOnce(&mut Files<'_, '_>) -> T) -> T {
    let mut disk = disk.clone();
    let mut perform = |op: FileOp| {
        // Every file is opened under the same id.
        if matches!(op, FileOp::Open { .. }) {
            disk.kill();
        }
        disk.run(op)
    };
    check(&mut Files::new(&mut perform))
}

fn compare(host: &Host, disk: &Disk) -> Option<Result<(), String>> {
    with_files(disk, |files| host.log.compare_producers(files))
}

#[test]
fn files_of_another_history_differ_with_and_without_snapshots() {
    let ended = |epoch, is_commit| vec![transactional(1), marker(1, epoch, is_commit)];
    for (memory, files, expected) in [
        (
            vec![transactional(1)],
            vec![idempotent(1, 0)],
            "the set of open",
        ),
        (ended(0, false), ended(0, true), "the abort at offset 1"),
        (ended(0, true), ended(0, false), "the abort at offset 1"),
        (ended(1, true), ended(2, true), "producer 1"),
        (vec![idempotent(1, 0)], vec![idempotent(1, 1)], "producer 1"),
        (
            vec![idempotent(1, 0)],
            vec![sequenced_batch(1, 1, 0, 1)],
            "producer 1",
        ),
    ] {
        for segment_bytes in [100, 700] {
            let [host, other] = [&memory, &files].map(|it| written(segment_bytes, it));
            assert_eq!(compare(&host, &host.disk), Some(Ok(())));
            let difference = compare(&host, &other.disk).unwrap().unwrap_err();
            assert!(difference.starts_with(expected), "{difference}");
        }
    }
}

#[test]
fn expiry_compaction_deletion_and_a_cutover_make_no_difference() {
    let mut host = written(700, &[transactional(1), marker(1, 0, false)]);
    host.log.expire_producers(i64::MAX);
    let compacted = written(700, &[idempotent(-1, -1), marker(1, 0, false)]);
    assert_eq!(compare(&host, &compacted.disk), Some(Ok(())));

    for start in [0, 3, 6] {
        let mut host = three_aborts();
        call(&mut host, |log, cx| {
            log.delete_before(cx, start, StartReason::DeleteRecords)
        });
        trace(&mut host);
        assert_eq!(compare(&host, &host.disk), Some(Ok(())), "{start}");
    }

    let mut host = mirror();
    call(&mut host, |log, cx| log.end_source_producers(cx, Epoch(9)));
    submit(&mut host, &idempotent(2, 0), 9);
    trace(&mut host);
    assert_eq!(compare(&host, &host.disk), Some(Ok(())));
}

#[test]
fn log_is_not_compared_while_its_files_are_changing() {
    let changes: [fn(&mut Host); 6] = [
        |host| submit(host, &batch(0), 1),
        |host| call(host, |log, cx| log.write_indexes(cx)),
        |host| host.disk.put(&path_of(0, ".log.swap"), b""),
        |host| host.disk.tamper(&path_of(0, ".log"), Vec::clear),
        |host| call(host, |log, cx| log.truncate_to(cx, 1)),
        |host| {
            call(host, |log, cx| log.truncate_to(cx, 1));
            hold(host, |op| names(op, ".log"));
        },
    ];
    for (at, change) in changes.iter().enumerate() {
        let mut host = written(700, &[idempotent(1, 0), idempotent(1, 1)]);
        change(&mut host);
        assert_eq!(compare(&host, &host.disk), None, "{at}");
    }
    let mut host = three_aborts();
    host.disk
        .tamper(&path_of(3, ".txnindex"), |index| index[9] ^= 1);
    assert_eq!(compare(&host, &host.disk), None);
}

#[test]
fn stored_batches_begin_with_the_one_that_holds_the_offset() {
    let host = written(200, &[batch(0), batch(1), batch(2)]);
    for (from, expected) in [(1, &[0, 2, 4][..]), (2, &[2, 4]), (6, &[])] {
        let batches = with_files(&host.disk, |files| host.log.stored_batches(files, from));
        let bases = Vec::from_iter(batches.unwrap().iter().map(|it: &Bytes| it[7]));
        assert_eq!(bases, expected);
    }
}
