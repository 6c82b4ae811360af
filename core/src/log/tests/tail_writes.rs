//! The way of a batch from the tail to its segment: reservations, deferred writes and their failures.

use bytes::Bytes;

use self::Request::{Deferred, Direct, Reservation};
use super::{
    host::Host,
    sized_batches::{
        FIRST_SEGMENT, IO_ERROR, LARGE, NO_SPACE, add, cached, count_events, flushed_log,
        is_batch_write, journaled_log, set_policy, sized, stored, submit, write_tail,
    },
};
use crate::{
    event::{Event, StartReason},
    ids::Offset,
    log::{HEADER_BYTES, LogEvent, ReadRequest, unpin_request},
    storage::{FULL_DISK_PAUSE_MS, FaultKind, FileOp, WriteData},
};

/// An operation on a segment, with its position.
#[derive(Debug, PartialEq, Eq)]
enum Request {
    Direct(u64),
    Reservation(u64),
    /// Also has the size.
    Deferred(u64, usize),
}

fn requests(host: &Host) -> Vec<Request> {
    let requests = host.unperformed().filter_map(|it| match &it.op {
        FileOp::Write { at, .. } if is_batch_write(&it.op) => Some(Direct(*at)),
        FileOp::Reserve { at, .. } => Some(Reservation(*at)),
        FileOp::WriteMany { at, parts, .. } => {
            Some(Deferred(*at, parts.iter().map(WriteData::len).sum()))
        }
        _ => None,
    });
    requests.collect()
}

/// Returns the written, flushed and readable end.
fn ends(host: &Host) -> [Offset; 3] {
    let log = &host.log;
    [log.written_end(), log.flushed_end(), log.readable_end()]
}

/// Appends a batch whose reservation overtakes the write in flight.
fn add_during_write(host: &mut Host) {
    submit(host, 100);
    host.run_all_but(|it| is_batch_write(&it.op));
}

fn wait(host: &mut Host, millis: u64) {
    host.now.instant = host.now.instant.plus_millis(millis);
}

/// Returns a log with two segments of three batches. Only the first batch of each is written.
fn two_segments() -> Host {
    let mut host = journaled_log(300);
    add(&mut host, &[100; 5]);
    assert_eq!(ends(&host), [1, 1, 6]);
    host
}

/// Returns a log whose write of the batch at offset 1 has failed.
fn after_failed_write(kind: FaultKind, first_held: Option<Offset>) -> Host {
    let mut host = journaled_log(LARGE);
    add(&mut host, &[100]);
    host.log.tail_mut().set_first_held(first_held);
    host.fail = Some((is_batch_write, kind));
    host.flush();
    host.run();
    host.fail = None;
    host
}

#[test]
fn batch_is_only_reserved_once_a_write_to_its_segment_has_succeeded() {
    let mut host = journaled_log(300);
    add(&mut host, &[100, 100]);
    submit(&mut host, 100);
    submit(&mut host, 100);
    assert_eq!(requests(&host), [Direct(0), Direct(100)]);
    host.run();
    assert_eq!(ends(&host), [1, 1, 5]);
    submit(&mut host, 100);
    assert_eq!(requests(&host), [Reservation(200)]);
}

#[test]
fn log_without_journal_or_followers_writes_at_once_and_keeps_nothing() {
    let mut host = flushed_log(LARGE);
    submit(&mut host, 100);
    assert_eq!(requests(&host), [Direct(100)]);
    assert_eq!(cached(&host), [0; 0]);
}

#[test]
fn reserved_batches_share_one_write_and_later_ones_wait_for_it() {
    let mut host = journaled_log(LARGE);
    add(&mut host, &[100, 100]);
    assert_eq!(ends(&host), [1, 1, 3]);
    assert_eq!(host.log.segments()[0].written, 100);
    write_tail(&mut host);
    add_during_write(&mut host);
    write_tail(&mut host);
    assert_eq!(requests(&host), [Deferred(100, 200)]);
    host.run();
    assert_eq!(ends(&host), [4, 1, 4]);
    assert_eq!(host.log.segments()[0].written, 400);
    assert_eq!(cached(&host), [1, 2, 3], "the journal needs them");
    host.flush_all();
    assert_eq!(cached(&host), [0; 0]);
    assert_eq!(
        host.disk.durable_content(FIRST_SEGMENT).unwrap(),
        stored(&[100; 4])
    );
}

#[test]
fn log_that_leaves_the_journal_writes_its_batches_without_a_hole() {
    for (has_followers, kept) in [(false, &[][..]), (true, &[1, 2])] {
        let mut host = journaled_log(LARGE);
        host.log.keep_unsettled(has_followers);
        add(&mut host, &[100]);
        set_policy(&mut host, 0, false);
        submit(&mut host, 100);
        assert_eq!(requests(&host), [Reservation(200)]);
        host.run();
        assert_eq!(ends(&host), [3, 1, 3]);
        assert_eq!(cached(&host), kept);
        submit(&mut host, 100);
        assert_eq!(requests(&host), [Direct(300)]);
    }
}

#[test]
fn written_end_passes_a_new_segment_once_the_one_before_is_complete() {
    let mut host = journaled_log(200);
    add(&mut host, &[100]);
    set_policy(&mut host, 0, false);
    add(&mut host, &[100]);
    assert_eq!(ends(&host), [3, 1, 3]);

    let mut host = two_segments();
    write_tail(&mut host);
    host.step();
    assert_eq!(ends(&host), [4, 1, 6]);
    assert_eq!(requests(&host), [Deferred(100, 200)]);
    host.run();
    assert_eq!(host.read_all().unwrap(), stored(&[100; 6]));
}

#[test]
fn fsync_waits_for_the_batches_before_it_and_not_for_later_ones() {
    let mut host = journaled_log(LARGE);
    let state = |host: &Host| (host.log.is_writing_for_flush(), host.log.is_flush_due());
    add(&mut host, &[100]);
    host.flush();
    add_during_write(&mut host);
    assert_eq!(state(&host), (true, false));
    host.run();
    assert_eq!(state(&host), (false, true));
    host.flush();
    host.run();
    assert_eq!(state(&host), (false, false));
    assert_eq!(ends(&host), [2, 2, 3]);
}

#[test]
fn read_of_a_file_range_waits_until_the_batch_is_written() {
    let mut host = journaled_log(LARGE);
    add(&mut host, &[100]);
    assert_eq!(host.read_all().unwrap(), stored(&[100; 2]));
}

#[test]
fn batch_is_not_readable_before_the_one_in_front_of_it() {
    let mut host = journaled_log(LARGE);
    submit(&mut host, 100);
    submit(&mut host, 100);
    host.run_all_but(|it| matches!(it.op, FileOp::Reserve { at: 100, .. }));
    assert_eq!((host.log.readable_end(), host.events.len()), (1, 0));
    host.run();
    assert_eq!(host.events, [LogEvent::Readable { end: 3 }]);
}

#[test]
fn failed_reservation_takes_only_its_own_batch_and_later_ones() {
    let mut host = journaled_log(LARGE);
    add(&mut host, &[100]);
    host.fail = Some((
        |op| matches!(op, FileOp::Reserve { at: 200, .. }),
        FaultKind::NoSpace,
    ));
    submit(&mut host, 100);
    submit(&mut host, 100);
    host.run();
    host.fail = None;
    assert_eq!((host.log.end(), cached(&host)), (2, vec![1]));
    add(&mut host, &[90]);
    let request = host.request(1);
    assert_eq!(host.log.measure(&request), Some((190, 3)));
    host.flush_all();
    assert_eq!(host.read_all().unwrap(), stored(&[100, 100, 90]));
}

#[test]
fn full_disk_keeps_confirmed_batches_and_rejects_appends_until_they_are_written() {
    let mut host = after_failed_write(FaultKind::NoSpace, None);
    let is_report = |it: &LogEvent| matches!(it, LogEvent::Notice(Event::DiskFull { .. }));
    assert_eq!(count_events(&host, is_report), 1);
    assert!(!host.log.is_writing_for_flush(), "other logs do not wait");
    add(&mut host, &[100]);
    wait(&mut host, FULL_DISK_PAUSE_MS - 1);
    write_tail(&mut host);
    assert_eq!(requests(&host), []);

    wait(&mut host, 1);
    write_tail(&mut host);
    assert_eq!(requests(&host), [Deferred(100, 100)]);
    add_during_write(&mut host);
    let rejection = LogEvent::AppendFailed {
        from: 2,
        fault: NO_SPACE,
    };
    assert_eq!(count_events(&host, |it| *it == rejection), 2);
    host.run();

    submit(&mut host, 90);
    assert_eq!(requests(&host), [Direct(200)]);
    host.run();
    add(&mut host, &[80]);
    assert_eq!(host.read_all().unwrap(), stored(&[100, 100, 90, 80]));
}

#[test]
fn device_error_gives_up_the_batches_that_the_journal_does_not_hold() {
    let host = after_failed_write(FaultKind::Io, None);
    assert!(host.log.is_offline());
    assert_eq!((ends(&host), cached(&host)), ([1, 1, 1], vec![]));
}

#[test]
fn offline_log_writes_and_fsyncs_the_batches_that_the_journal_holds() {
    let mut host = after_failed_write(FaultKind::Io, Some(1));
    assert!(host.log.is_offline());
    write_tail(&mut host);
    assert_eq!(requests(&host), [], "it pauses");
    wait(&mut host, FULL_DISK_PAUSE_MS);
    write_tail(&mut host);
    host.run();
    assert!(!host.log.is_synced_below(2));
    host.flush();
    host.run();
    assert!(host.log.is_synced_below(2));
    assert_eq!(
        host.disk.durable_content(FIRST_SEGMENT).unwrap(),
        stored(&[100; 2])
    );
    host.flush();
    assert_eq!(host.unperformed().count(), 0);
}

#[test]
fn offline_log_that_the_journal_does_not_hold_is_not_fsynced() {
    let mut host = flushed_log(LARGE);
    add(&mut host, &[100]);
    host.with(|log, cx| log.fail(cx, IO_ERROR));
    host.flush();
    assert_eq!(host.unperformed().count(), 0);
}

#[test]
fn truncation_keeps_the_unwritten_batches_below_it() {
    for (end, is_writing) in [(2, false), (2, true), (5, false), (5, true)] {
        let mut host = two_segments();
        if is_writing {
            write_tail(&mut host);
        }
        host.with(|log, cx| log.truncate_to(cx, end));
        host.run();
        assert_eq!(
            (ends(&host), cached(&host)),
            ([end; 3], vec![]),
            "{:?}",
            host.events
        );
        submit(&mut host, 90);
        assert_eq!(requests(&host), [Direct(200)]);
        host.run();
        let request = host.request(end - 1);
        assert_eq!(host.log.measure(&request), Some((190, end + 1)));
        let sizes = [vec![100; end as usize], vec![90]].concat();
        assert_eq!(host.read_all().unwrap(), stored(&sizes));
    }
}

#[test]
fn deletion_of_an_unwritten_segment_lets_the_next_be_written_once() {
    // The write in flight is to the first segment or to the second, or it has found the disk full.
    for (steps, is_full, writes) in [(0, false, 2), (1, false, 1), (1, true, 1)] {
        let mut host = two_segments();
        if is_full {
            host.fail = Some((is_batch_write, FaultKind::NoSpace));
        }
        write_tail(&mut host);
        (0..steps).for_each(|_| host.step());
        host.fail = None;
        host.with(|log, cx| log.delete_before(cx, 3, StartReason::DeleteRecords));
        assert_eq!(requests(&host).len(), writes, "{steps}, {is_full}");
        host.run();
        assert_eq!((host.log.written_end(), cached(&host)), (6, vec![3, 4, 5]));
        assert_eq!(host.read_all().unwrap(), stored(&[100; 6])[300..]);
    }
}

#[test]
fn only_a_large_cached_write_that_the_journal_cannot_take_starts_ahead() {
    for (journal_bytes_max, bypasses_cache, size, writes) in [
        (100, false, 64 << 10, 1),
        (100, false, (64 << 10) - 1, 0),
        (100, true, 64 << 10, 0),
        (1 << 20, false, 64 << 10, 0),
    ] {
        let mut host = flushed_log(LARGE);
        set_policy(&mut host, journal_bytes_max, bypasses_cache);
        add(&mut host, &[size - 200, 200]);
        host.with(|log, cx| log.write_ahead(cx.storage, cx.now.instant));
        assert_eq!(
            requests(&host).len(),
            writes,
            "{journal_bytes_max}, {bypasses_cache}, {size}"
        );
    }
}

#[test]
fn only_a_large_write_without_a_reader_bypasses_the_cache() {
    for (is_allowed, size, has_reader, expected) in [
        (true, 64 << 10, false, true),
        (true, 64 << 10, true, false),
        (true, (64 << 10) - 1, false, false),
        (false, 64 << 10, false, false),
    ] {
        let mut host = flushed_log(LARGE);
        set_policy(&mut host, 1 << 20, is_allowed);
        add(&mut host, &[size]);
        if has_reader {
            let request = host.request(0);
            host.read(ReadRequest {
                limit: 1,
                ..request
            })
            .unwrap();
        }
        let has_reader_at = |ms| {
            host.log
                .tail()
                .has_file_reader(host.now.instant.plus_millis(ms))
        };
        assert_eq!([4_999, 5_000].map(has_reader_at), [has_reader, false]);

        write_tail(&mut host);
        let op = &host.unperformed().next().unwrap().op;
        assert!(
            matches!(op, FileOp::WriteMany { bypasses_cache, .. } if *bypasses_cache == expected),
            "{op:?}"
        );
        assert!(!op.parts()[0].leaves_reserve, "it may be acknowledged");
    }
}

#[test]
fn release_frees_the_written_batches_and_writes_the_others() {
    let mut host = journaled_log(LARGE);
    add(&mut host, &[100]);
    write_tail(&mut host);
    add(&mut host, &[100]);
    host.with(|log, cx| log.release_tail(cx.storage, cx.now.instant));
    assert_eq!(cached(&host), [2]);
    assert_eq!(requests(&host), [Deferred(200, 100)]);
    assert!(host.log.journal_entry().is_none(), "it would lack offset 1");
}

#[test]
fn followers_keep_the_batches_from_the_high_watermark_on() {
    let mut host = flushed_log(LARGE);
    host.log.keep_unsettled(true);
    add(&mut host, &[100; 3]);
    assert_eq!(cached(&host), [1, 2, 3]);
    host.log.settle_below(3);
    assert_eq!(cached(&host), [3]);
    host.log.keep_unsettled(false);
    assert_eq!(cached(&host), [0; 0]);

    // A high watermark may be ahead of the write.
    host.log.keep_unsettled(true);
    submit(&mut host, 100);
    host.log.settle_below(5);
    assert_eq!(cached(&host), [4]);
    host.run();
    assert_eq!(cached(&host), [0; 0]);
}

#[test]
fn only_a_log_that_stayed_idle_and_is_written_forgets_its_positions() {
    let mut host = journaled_log(LARGE);
    let keeps_positions = |host: &mut Host| {
        host.log.shrink_if_idle();
        let request = host.request(host.log.end() - 1);
        host.log.measure(&request).is_some()
    };
    assert!(keeps_positions(&mut host));
    assert!(!keeps_positions(&mut host));
    add(&mut host, &[100]);
    assert!(keeps_positions(&mut host));
    assert!(keeps_positions(&mut host), "the batch is not written");
}

#[test]
fn batch_is_copied_once_and_at_the_latest_when_the_journal_takes_it() {
    for (body_bytes, is_copied_at_once) in [(4095, true), (4096, false)] {
        let (mut host, request) = (journaled_log(LARGE), sized(HEADER_BYTES + body_bytes));
        let body = |host: &Host| {
            host.log
                .tail()
                .batches_from(1)
                .next()
                .unwrap()
                .data
                .body
                .clone()
        };
        let is_copy = |body: &Bytes| body.as_ptr() != request[HEADER_BYTES..].as_ptr();
        host.append(&request).unwrap();
        host.run();
        let before = body(&host);
        host.log.on_journal_entry_taken(1);
        let after = body(&host);
        assert_eq!(
            (is_copy(&before), is_copy(&after)),
            (is_copied_at_once, true)
        );
        assert_eq!(before.as_ptr() == after.as_ptr(), is_copied_at_once);
    }
}

#[test]
fn only_a_body_of_medium_size_is_copied_out_of_its_request() {
    for (len, is_copied) in [(4095, false), (4096, true), (64 << 10, false)] {
        let request = Bytes::from(vec![7; len]);
        let mut body = request.clone();
        unpin_request(&mut body);
        assert_eq!(body.as_ptr() != request.as_ptr(), is_copied, "{len}");
    }
}

#[test]
fn deleted_log_has_nothing_left_to_write() {
    let mut host = two_segments();
    host.with(|log, cx| log.delete(cx));
    write_tail(&mut host);
    assert_eq!((requests(&host), cached(&host)), (vec![], vec![]));
}
