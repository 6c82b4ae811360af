//! The exact batches that a read returns, in each of its forms.

use bytes::Bytes;

use super::{
    compaction::{clean, compacted, half_cleaned},
    host::{Host, RANGE},
    read_setup::{
        CRC_AT, content, extend, fetch, flip, layout, listing, log_of, offline, partly_written,
        path, rebuilds, request, restart, restart_after, shrink_reads, sized, stored, written,
    },
};
use crate::{
    batch::{Batch, BatchBuilder, BatchHeader, Compression, Marker, NewRecord, ProducerState},
    config::LogConfig,
    event::{OfflineReason, StartReason},
    ids::{Epoch, Offset},
    log::{
        AppendBatch, FetchSlice, LookupTarget, RangeOptions, ReadError, ReadForm, ReadOutcome,
        ReadRequest, ScrubStep, read::Walk,
    },
    storage::{ExpectedBatches, Part},
};

const HIDING: ReadForm = ReadForm::Range(RangeOptions {
    settled: Offset::MAX,
    memory_bytes_max: 0,
    hides_empty_batches: true,
    listing: None,
});

fn extent(slice: &FetchSlice) -> (Offset, Offset, usize) {
    (slice.base_offset, slice.next_offset, slice.size)
}

fn expected_batches(slice: &FetchSlice) -> &ExpectedBatches {
    match &slice.parts[..] {
        [Part::File(range)] => range.batches.as_ref().unwrap(),
        parts => panic!("{parts:?}"),
    }
}

/// Returns an empty batch over two offsets.
fn filler() -> Bytes {
    let batch = sized(1, 100);
    let filler = Batch::filler(BatchHeader::read(&batch).unwrap(), 0..2);
    filler.unwrap().to_bytes()
}

pub(super) fn transactional(value_bytes: usize) -> Bytes {
    let producer = ProducerState {
        producer_id: 1,
        producer_epoch: 0,
        base_sequence: 0,
    };
    let builder = BatchBuilder::new(Compression::None).producer(producer);
    let (mut builder, value) = (builder.transactional(true), vec![1; value_bytes]);
    let record = NewRecord::new(1, None, Some(&value));
    builder.append(&record).unwrap();
    builder.build().unwrap()
}

/// Returns a follower's compacted log with batches at these base offsets, five in a segment.
fn with_gaps(bases: &[Offset]) -> Host {
    let config = LogConfig {
        segment_bytes: 500,
        index_interval_bytes: 1_000,
        ..compacted()
    };
    let mut host = log_of(config, []);
    for base in bases {
        let mut batch = AppendBatch::split(&sized(1, 100)).unwrap();
        batch.head[..8].copy_from_slice(&base.to_be_bytes());
        batch.head[12..16].copy_from_slice(&1_i32.to_be_bytes());
        host.with(|log, cx| log.append_as_is(cx, batch)).unwrap();
    }
    assert!(host.run());
    host
}

/// Compares reads of a log of 35 batches with the batches that their limits allow.
fn check_limits(mut host: Host, form: ReadForm) {
    for offset in [69, 64, 61, 60, 38, 31, 29, 20, 3, 0] {
        let (first, segment) = (offset / 2, offset / 20 * 20);
        let file = content(&host, segment, "log");
        for (max_bytes, min_one_batch, limit) in [
            (0, true, 70),
            (99, false, 70),
            (100, false, 70),
            (399, true, 70),
            (400, false, 70),
            (5_000, true, 70),
            (5_000, true, offset + 1),
            (5_000, true, offset + 6),
        ] {
            let request = ReadRequest {
                min_one_batch,
                limit,
                ..request(&mut host, offset, form, max_bytes)
            };
            let room = i64::from(max_bytes / 100).max(min_one_batch.into());
            let count = room.min(limit.min(segment + 20).min(70) / 2 - first);
            let (at, size) = (first as usize % 10 * 100, count as usize * 100);
            let expected = match count {
                0 => (offset, offset, 0),
                _ => (2 * first, 2 * (first + count), size),
            };
            let slice = host.read(request).unwrap();
            assert_eq!(extent(&slice), expected, "{request:?}");
            assert_eq!(host.bytes(&slice), file[at..at + size], "{request:?}");
            assert_eq!(slice.parts.is_empty(), count == 0, "{request:?}");
            assert!(slice.headers.is_empty());
        }
    }
    assert_eq!(rebuilds(&host), 0);
}

#[test]
fn read_of_bytes_returns_every_batch_within_its_limits() {
    check_limits(written(35), ReadForm::Bytes);
    check_limits(stored(), ReadForm::Bytes);
}

#[test]
fn range_covers_every_batch_within_its_limits() {
    check_limits(written(35), RANGE);
    check_limits(stored(), RANGE);
}

#[test]
fn range_is_the_same_with_the_smallest_reads() {
    check_limits(restart_after(written(35), shrink_reads), RANGE);
}

#[test]
fn listing_starts_with_the_first_batch_and_ends_before_its_bound() {
    let mut host = stored();
    for (until, bases) in [(0, &[2][..]), (6, &[2, 4][..]), (7, &[2, 4, 6][..])] {
        let slice = fetch(&mut host, 3, listing(until, false), 5_000).unwrap();
        assert_eq!(Vec::from_iter(slice.headers.iter().map(|it| it[7])), bases);
        assert_eq!(slice.size, 100 * bases.len());
    }
    let slice = fetch(&mut host, 3, listing(7, false), 5_000).unwrap();
    let second = host.disk.send(&[slice.select(100..200, 4..6)]).unwrap();
    assert_eq!(second, content(&host, 0, "log")[200..300]);
}

#[test]
fn empty_batches_are_hidden_unless_there_are_no_others() {
    let log = || {
        let batch = |kind| if kind == 'e' { filler() } else { sized(1, 100) };
        log_of(LogConfig::default(), "eereeree".chars().map(batch))
    };
    for mut host in [log(), restart(log())] {
        for (offset, form, max_bytes, expected) in [
            (0, RANGE, 5_000, (0, 16, 566)),
            (0, HIDING, 300, (4, 16, 200)),
            (4, HIDING, 200, (4, 12, 200)),
            (12, HIDING, 300, (14, 16, 61)),
        ] {
            let slice = fetch(&mut host, offset, form, max_bytes).unwrap();
            assert_eq!(extent(&slice), expected, "{offset} {form:?}");
            assert_eq!(host.bytes(&slice).len(), slice.size);
            assert!(!expected_batches(&slice).allows_gaps);
        }
        let found = host.lookup(LookupTarget::Timestamp(-1)).unwrap();
        assert_eq!(found.unwrap().offset, 4);
    }
}

#[test]
fn range_with_hidden_batches_is_not_sent_from_the_file() {
    let batches = [sized(1, 20_000), filler(), sized(1, 20_000)];
    for (max_bytes, is_zero_copy) in [(20_000, true), (50_000, false)] {
        let mut host = log_of(LogConfig::default(), batches.clone());
        let slice = fetch(&mut host, 0, HIDING, max_bytes).unwrap();
        assert_eq!(expected_batches(&slice).is_zero_copy, is_zero_copy);
    }
}

#[test]
fn newest_batches_are_located_at_once_unless_some_must_be_hidden() {
    for (first, form, is_ready) in [
        (filler(), RANGE, true),
        (filler(), HIDING, false),
        (sized(1, 100), HIDING, true),
    ] {
        let mut host = log_of(layout(100), [first, sized(1, 100)]);
        let request = request(&mut host, 0, form, 5_000);
        let outcome = host.with(|log, cx| log.read(cx, request));
        assert_eq!(matches!(outcome, ReadOutcome::Ready(_)), is_ready);
    }
}

/// The driver verifies the batches that it sends, so the log must verify the others.
#[test]
fn batch_that_a_reader_may_skip_for_its_header_is_verified() {
    let marker = Marker {
        producer_id: 1,
        producer_epoch: 0,
        coordinator_epoch: 0,
        is_commit: true,
    };
    let forms = [RANGE, HIDING, listing(9, false), listing(9, true)];
    for (kind, batch, first_verifying) in [
        ("empty", filler(), 1),
        ("control", marker.to_batch(1).to_bytes(), 2),
        ("transactional", transactional(10), 3),
        ("plain", sized(1, 100), 4),
    ] {
        for (at, form) in forms.into_iter().enumerate() {
            let mut host = log_of(layout(100), [batch.clone(), sized(1, 100)]);
            let intact = fetch(&mut host, 0, form, 5_000).unwrap();
            assert_eq!(intact.next_offset, host.log.end(), "{kind} {form:?}");

            flip(&mut host, 0, CRC_AT);
            let is_failed = fetch(&mut host, 0, form, 5_000).is_err();
            assert_eq!(is_failed, at >= first_verifying, "{kind} {form:?}");
            let expected = is_failed.then_some((Some(0), OfflineReason::Corrupt));
            assert_eq!(offline(&host), expected, "{kind} {form:?}");
        }
    }
}

#[test]
fn file_that_ends_inside_a_batch_to_verify_is_reported() {
    let mut host = log_of(layout(100), [transactional(50)]);
    host.disk.tamper(&path(0, "log"), |it| it.truncate(70));
    assert!(fetch(&mut host, 0, listing(9, true), 5_000).is_err());
    assert_eq!(offline(&host), Some((Some(0), OfflineReason::Missing)));
}

#[test]
fn range_names_the_epochs_that_start_inside_it() {
    let mut host = log_of(layout(100), []);
    for epoch in [1, 1, 2, 2, 3] {
        let batch = AppendBatch::split(&sized(1, 100)).unwrap();
        let appended = host.with(|log, cx| log.append(cx, batch, Epoch(epoch)));
        appended.unwrap();
    }
    assert!(host.run());
    for (offset, max_bytes, epoch, later) in
        [(0, 400, 1, &[(Epoch(2), 4)][..]), (4, 200, 2, &[][..])]
    {
        let slice = fetch(&mut host, offset, RANGE, max_bytes).unwrap();
        let batches = expected_batches(&slice);
        assert_eq!(batches.epoch, Some(Epoch(epoch)));
        assert_eq!(batches.later_epochs, later);
    }
}

#[test]
fn newest_batches_are_sent_from_the_file_once_they_are_settled() {
    let mut host = written(3);
    for (settled, is_zero_copy) in [(5, false), (6, true)] {
        let form = ReadForm::Range(RangeOptions {
            settled,
            ..RangeOptions::default()
        });
        let slice = fetch(&mut host, 0, form, 5_000).unwrap();
        assert_eq!(expected_batches(&slice).is_zero_copy, is_zero_copy);
    }
}

#[test]
fn range_can_be_sent_until_its_segment_is_truncated_or_deleted() {
    let mut host = stored();
    let slices = [0, 20, 60].map(|offset| fetch(&mut host, offset, RANGE, 5_000).unwrap());
    let still_has = |host: &Host| slices.each_ref().map(|it| host.log.still_has(&it.parts));
    assert_eq!(still_has(&host), [true; 3]);
    host.with(|log, cx| log.delete_before(cx, 20, StartReason::DeleteRecords));
    host.with(|log, cx| log.truncate_to(cx, 64));
    assert!(host.run());
    assert_eq!(still_has(&host), [false, true, false]);
}

#[test]
fn read_in_a_gap_returns_the_batch_after_it() {
    // No index entry can span this gap, so it lies between two segments.
    let far = 1 << 32;
    let mut host = with_gaps(&[0, 10, 20, far]);
    assert_eq!(host.log.probe().segments, [(0, 300), (far, 100)]);
    for form in [RANGE, ReadForm::Bytes] {
        for (offset, expected) in [(5, (10, 22, 200)), (25, (far, far + 2, 100))] {
            let slice = fetch(&mut host, offset, form, 5_000).unwrap();
            assert_eq!(extent(&slice), expected, "{form:?}");
            assert_eq!(host.bytes(&slice).len(), slice.size);
        }
    }
    let steps = [(); 3].map(|()| {
        assert!(host.run());
        host.with(|log, cx| log.scrub(cx, 5_000))
    });
    let expected = [ScrubStep::Read(300), ScrubStep::Read(100), ScrubStep::Done];
    assert_eq!(steps, expected);
}

#[test]
fn batch_after_a_gap_is_not_served_at_a_corrupt_offset() {
    // The first overlaps the next batch, and the second ends before its segment does.
    for (position, base, reason) in [
        (200_usize, 11_u8, OfflineReason::Corrupt),
        (400, 18, OfflineReason::Missing),
    ] {
        let mut host = restart(with_gaps(&[0, 2, 10, 12, 20, 22]));
        host.disk
            .tamper(&path(0, "log"), |it| it[position + 7] = base);
        let result = fetch(&mut host, base.into(), ReadForm::Bytes, 100);
        assert_eq!(result, Err(ReadError::Offline));
        assert_eq!(offline(&host), Some((Some(position as u64), reason)));
    }
}

#[test]
fn batch_before_a_corrupt_offset_is_served() {
    let mut host = stored();
    host.disk.tamper(&path(0, "log"), |it| it[107] = 0);
    let slice = fetch(&mut host, 0, ReadForm::Bytes, 5_000).unwrap();
    assert_eq!(extent(&slice), (0, 2, 100));
}

#[test]
fn reader_waits_for_a_write_only_if_it_may_reach_unwritten_batches() {
    for (offset, max_bytes, limit, expected, written_end) in [
        (0, 5_000, 40, (0, 20, 1_000), 36),
        (20, 5_000, 36, (20, 36, 800), 36),
        (20, 5_000, 40, (20, 40, 1_000), 40),
        (25, 599, 40, (24, 34, 500), 36),
        (26, 399, 40, (26, 32, 300), 36),
        (26, 400, 40, (26, 34, 400), 40),
        (37, 5_000, 40, (36, 40, 200), 40),
    ] {
        let mut host = partly_written();
        // Bytes come from the tail if it has them, and a range comes from it if it is written.
        let form = if offset < 36 { ReadForm::Bytes } else { RANGE };
        let request = ReadRequest {
            limit,
            ..request(&mut host, offset, form, max_bytes)
        };
        assert_eq!(extent(&host.read(request).unwrap()), expected);
        assert_eq!(host.log.written_end(), written_end, "{request:?}");
    }
}

#[test]
fn full_disk_leaves_unwritten_batches_readable_from_the_tail() {
    let mut host = partly_written();
    host.disk.full = Some("orders-0");
    for (offset, expected) in [(36, (36, 40, 200)), (20, (20, 36, 800))] {
        let slice = fetch(&mut host, offset, RANGE, 5_000).unwrap();
        assert_eq!(extent(&slice), expected);
    }
    assert!(host.log.is_open() && host.log.written_end() == 36);
}

#[test]
fn consumer_does_not_resume_at_its_position_in_truncated_records() {
    for is_full in [false, true] {
        let mut host = stored();
        assert_eq!(fetch(&mut host, 60, RANGE, 300).unwrap().next_offset, 66);
        host.with(|log, cx| match is_full {
            true => log.truncate_fully_and_start_at(cx, 60),
            false => log.truncate_to(cx, 62),
        });
        assert!(host.flush_all());
        extend(&mut host, 5, 120);
        let slice = fetch(&mut host, 66, ReadForm::Bytes, 1).unwrap();
        assert_eq!(extent(&slice), (66, 68, 120));
    }
}

#[test]
fn consumer_does_not_resume_at_its_position_in_a_replaced_segment() {
    let (mut host, mut offsets) = (half_cleaned(), vec![0]);
    while let Some(&offset) = offsets.last().filter(|it| **it < host.log.end()) {
        let slice = fetch(&mut host, offset, ReadForm::Bytes, 1).unwrap();
        offsets.push(slice.next_offset);
    }
    assert!(clean(&mut host));
    let read = |host: &mut Host| {
        let extent_at = |at: &Offset| extent(&fetch(host, *at, ReadForm::Bytes, 1).unwrap());
        Vec::from_iter(offsets.iter().rev().map(extent_at))
    };
    assert_eq!(read(&mut host), read(&mut restart(host)));
}

/// The cleaner pauses like this, and would otherwise copy the batch twice.
#[test]
fn walk_that_stops_after_a_batch_resumes_with_the_next() {
    let host = written(3);
    let (walker, file) = (host.log.walker(), content(&host, 0, "log"));
    let (mut cursor, mut bases) = (walker.exact(0, 0), Vec::new());
    for _ in 0..4 {
        let rest = &file[cursor.at as usize..];
        walker.walk(0, &mut cursor, rest, |batch, _, _| {
            bases.push(batch.base);
            Walk::StopAfter
        });
    }
    assert_eq!(bases, [0, 2, 4]);
}
