//! How much a fetch reads from the disk, and how that is estimated and counted.

use std::sync::Arc;

use super::{
    host::{Host, RANGE, dir, partition},
    read_results::transactional,
    read_setup::{
        cost, fetch, layout, listing, log_of, request, restart, restart_after, scaled,
        shrink_reads, sized, stored, written,
    },
};
use crate::{
    capacity::Capacity,
    config::LogConfig,
    event::StartReason,
    id_ranges::DEAD_LETTER_READS,
    ids::Offset,
    log::{FetchSlice, Log, ReadError, ReadForm, ReadId, ReadOutcome, ReadRequest},
    planted::PlantedSet,
    storage::Owner,
};

/// Returns the offset after a fetch, the number of its reads and their size.
fn fetch_cost(host: &mut Host, offset: Offset, form: ReadForm, max: u32) -> (Offset, u64, u64) {
    cost(host, |host| {
        fetch(host, offset, form, max).unwrap().next_offset
    })
}

#[test]
fn range_of_large_batches_costs_the_index_and_the_headers_at_its_ends() {
    let mut host = restart(scaled(35, 10_000));
    for (offset, max_bytes, next, reads_max, bytes_max) in [
        // A consumer that continues needs no search for its start, and a short one for its end.
        (0, 45_000, 8, 2, 32 + 61),
        (8, 20_000, 12, 2, 16 + 61),
        (11, 10_000, 12, 5, 32 + 16 + 3 * 61),
        (20, 900_000, 40, 3, 32 + 2 * 61),
        (43, 1, 44, 5, 32 + 16 + 3 * 61),
        // The active segment has its index in memory, and a known end.
        (60, 50_000, 70, 0, 0),
        (60, 20_000, 64, 1, 61),
        (67, 10_000, 68, 3, 3 * 61),
        (61, 30_000, 66, 3, 3 * 61),
    ] {
        let found = fetch_cost(&mut host, offset, RANGE, max_bytes);
        let is_within = found.0 == next && found.1 <= reads_max && found.2 <= bytes_max;
        assert!(is_within, "{offset} {max_bytes}: {found:?}");
    }
}

#[test]
fn headers_of_small_batches_are_read_together() {
    let mut host = stored();
    let found = fetch_cost(&mut host, 0, listing(20, false), 5_000);
    assert_eq!(found, (20, 2, 61 + 900));
}

#[test]
fn read_of_bytes_is_bounded_but_holds_a_whole_batch() {
    let mut host = scaled(10, 10_000);
    for (offset, max_bytes, expected) in [
        (0, 1, (2, 1, 64 << 10)),
        (0, 900_000, (20, 1, 100_000)),
        // The tail knows the position, although no index entry has it.
        (15, 1, (16, 1, 30_000)),
    ] {
        let found = fetch_cost(&mut host, offset, ReadForm::Bytes, max_bytes);
        assert_eq!(found, expected);
    }
    let mut host = restart_after(host, shrink_reads);
    let found = fetch_cost(&mut host, 0, ReadForm::Bytes, 900_000);
    assert_eq!(found, (2, 2, 2_048 + 10_000));
}

#[test]
fn log_remembers_where_a_bounded_number_of_consumers_stopped() {
    // Each consumer stops ten offsets later. There is room for two of them.
    for (starts, reads) in [(&[20, 40, 40][..], 1), (&[20, 40, 0][..], 2)] {
        let mut host = restart_after(written(35), |host| {
            host.planted = Capacity::ResumePoints.shrunk(PlantedSet::NONE, 2);
        });
        for start in starts {
            fetch(&mut host, *start, ReadForm::Bytes, 500).unwrap();
        }
        host.with(|log, cx| log.delete_before(cx, 20, StartReason::DeleteRecords));
        host.with(|log, cx| log.truncate_to(cx, 64));
        assert!(host.run());
        let found = fetch_cost(&mut host, 30, ReadForm::Bytes, 500);
        assert_eq!((found.0, found.1), (40, reads), "{starts:?}");
    }
}

#[test]
fn read_that_can_return_nothing_ends_at_once() {
    let mut host = stored();
    let empty = |offset| ReadOutcome::Ready(FetchSlice::empty(offset));
    let out_of_range = ReadOutcome::Failed(ReadError::OutOfRange { start: 0, end: 70 });
    for (offset, max_bytes, expected) in [
        (70, 100, empty(70)),
        (10, 0, empty(10)),
        (71, 100, out_of_range),
    ] {
        let request = ReadRequest {
            min_one_batch: false,
            ..request(&mut host, offset, RANGE, max_bytes)
        };
        assert_eq!(host.with(|log, cx| log.read(cx, request)), expected);
    }
}

#[test]
fn read_is_measured_if_it_is_among_the_newest_batches() {
    for (mut host, expected) in [(written(35), Some((300, 66))), (stored(), None)] {
        let [within, at_end] = [60, 70].map(|offset| request(&mut host, offset, RANGE, 300));
        assert_eq!(host.log.measure(&within), expected);
        assert_eq!(host.log.measure(&at_end), Some((0, 70)));
    }
}

#[test]
fn only_a_read_of_the_active_segment_keeps_writes_in_the_page_cache() {
    let mut host = stored();
    for (offset, expected) in [(59, false), (60, true)] {
        fetch(&mut host, offset, RANGE, 100).unwrap();
        assert_eq!(host.log.tail().has_file_reader(host.now.instant), expected);
    }
}

#[test]
fn only_the_fetches_of_clients_are_counted() {
    let (disk, hint) = written(11).stop();
    for (owner, id, is_counted) in [
        (Owner(7), DEAD_LETTER_READS - 1, true),
        (Owner(7), DEAD_LETTER_READS, false),
        (Owner::METADATA, 1, false),
    ] {
        for form in [RANGE, ReadForm::Bytes] {
            let mut host = Host::on(disk.clone(), layout(100), hint);
            host.log = Log::new(partition(), dir(), owner, Arc::new(layout(100)), hint);
            host.open();
            assert!(host.run());
            let request = ReadRequest {
                id: ReadId(id),
                ..request(&mut host, 0, form, 450)
            };
            let (_, _, bytes) = cost(&mut host, |host| host.plan(request).unwrap());
            let counted = host.queue.fetch_reads();
            let expected = if is_counted { (1, bytes) } else { (0, 0) };
            assert_eq!((counted.searches, counted.bytes), expected, "{request:?}");
        }
    }
}

#[test]
fn buffer_estimate_follows_the_largest_batch_that_was_read_whole() {
    let large = transactional(1_100_000);
    let config = LogConfig {
        max_message_bytes: 5 << 20,
        ..LogConfig::default()
    };
    for form in [ReadForm::Bytes, listing(9, true)] {
        let mut host = log_of(config.clone(), [large.clone(), sized(1, 100)]);
        let estimate = |host: &mut Host, form| {
            let request = request(host, 0, form, 1);
            host.log.read_buffer_bytes(&request)
        };
        for headers_only in [RANGE, listing(9, false)] {
            assert_eq!(estimate(&mut host, headers_only), 16 << 10);
        }
        assert_eq!(estimate(&mut host, form), 5 << 20);
        for (offset, form, expected) in [
            (1, ReadForm::Bytes, 1 << 20),
            (0, form, large.len()),
            (1, ReadForm::Bytes, large.len()),
        ] {
            fetch(&mut host, offset, form, 1).unwrap();
            assert_eq!(estimate(&mut host, form), expected, "{offset} {form:?}");
        }
    }
}
