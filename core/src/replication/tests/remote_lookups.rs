//! Tests lookups by timestamp across both tiers.

use super::{
    remote_log::{
        Get::{Block, Index},
        LOOKUP_TIMEOUT_MS, RemoteLog, one_batch, segment, timestamp, whole,
    },
    table::at,
};
use crate::{
    capacity::Capacity,
    ids::{Epoch, Offset},
    log::{
        LookupOutcome,
        LookupTarget::{self, MaxTimestamp, Timestamp},
        ReadError, ReadId,
    },
    planted::PlantedSet,
    replication::RemoteRead,
};

#[test]
fn lookup_finds_the_first_record_of_either_tier_and_downloads_only_its_block() {
    for offset in [0, 3, 7, 8, 15, 16, 17, 18] {
        for time in [timestamp(offset) - 9, timestamp(offset)] {
            let mut log = RemoteLog::new(16);
            assert_eq!(
                log.look_up(Timestamp(time)),
                Ok((offset < 18).then_some(offset))
            );
            let needed = [Index(offset / 8 * 8), Block(offset / 2 * 2)];
            assert_eq!(
                log.take_started(),
                needed[..if offset < 16 { 2 } else { 0 }],
                "{time}"
            );
            log.table.run_until(2_000);
            assert_eq!(log.take_found(), [], "it completes once");
        }
    }
}

#[test]
fn lookup_downloads_nothing_that_the_local_log_has() {
    let mut log = RemoteLog::with(16, 8, PlantedSet::NONE);
    assert_eq!(log.look_up(Timestamp(timestamp(9))), Ok(Some(9)));
    assert_eq!(log.look_up(MaxTimestamp), Ok(Some(9)));
    assert_eq!(log.take_started(), []);
}

#[test]
fn leader_without_a_local_segment_searches_the_remote_tier() {
    for (target, expected) in [
        (Timestamp(5), Some(0)),
        (Timestamp(timestamp(7)), Some(7)),
        (Timestamp(timestamp(8)), None),
        (MaxTimestamp, Some(7)),
    ] {
        let mut log = RemoteLog::without_local_segments(8);
        assert_eq!(log.look_up(target), Ok(expected), "{target:?}");
    }
}

#[test]
fn lookup_returns_no_record_below_the_log_start() {
    for (start, expected) in [
        (3, Ok(Some(3))),
        (8, Ok(Some(8))),
        (9, Err(ReadError::NotOpen)),
    ] {
        let mut log = RemoteLog::new(8);
        log.set_start(start);
        assert_eq!(log.look_up(Timestamp(5)), expected);
    }

    // All remote records are deleted, although the segment is still listed.
    let mut log = RemoteLog::with(8, 4, PlantedSet::NONE);
    log.set_start(4);
    assert_eq!(log.look_up(Timestamp(5)), Ok(Some(4)));
    assert_eq!(log.take_started(), []);
}

#[test]
fn lookup_passes_a_block_whose_match_is_deleted_and_never_returns_to_it() {
    let timestamps: [fn(Offset) -> i64; 2] = [
        |offset| if offset == 2 { 9 } else { 2 },
        |offset| if offset % 4 == 2 { 9 } else { 2 },
    ];
    for (timestamp, found, downloads) in [
        (timestamps[0], 8, [Index(8), Block(8)]),
        (timestamps[1], 6, [Block(6), Index(0)]),
    ] {
        let mut log = RemoteLog::new(16);
        log.upload(segment(0), timestamp);
        log.set_start(3);
        log.begin_lookup(Timestamp(5));
        log.complete_downloads();
        assert_eq!(log.take_started(), [Index(0), Block(2)]);
        log.complete_downloads();

        // This empties the caches.
        (log.table.partitions).configure_remote(at(40_000), None, LOOKUP_TIMEOUT_MS);
        log.complete_downloads();
        log.complete_downloads();
        assert_eq!(log.take_started(), downloads);
        assert_eq!(log.take_found(), [Ok(Some(found))]);
    }
}

#[test]
fn largest_timestamp_is_that_of_the_earliest_record_with_it() {
    let mut log = RemoteLog::new(8);
    assert_eq!(log.look_up(MaxTimestamp), Ok(Some(9)));
    assert_eq!(log.take_started(), []);

    let mut log = RemoteLog::with(0, 8, PlantedSet::NONE);
    let mut segment = segment(0);
    segment.max_timestamp = timestamp(9);
    log.upload(segment, |offset| if offset == 5 { timestamp(9) } else { 2 });
    log.commit(segment);
    assert_eq!(log.look_up(MaxTimestamp), Ok(Some(5)));
}

#[test]
fn ends_of_the_log_are_looked_up_at_once() {
    let mut log = RemoteLog::new(8);
    let slot = log.slot;
    let outcome =
        (log.table).step(|it, context| it.look_up(context, slot, ReadId(1), LookupTarget::Latest));
    assert!(
        matches!(outcome, Some(LookupOutcome::Ready(Some(it))) if it.offset == 10),
        "{outcome:?}"
    );
}

#[test]
fn lookup_passes_lost_records_only_if_all_of_them_may_be_skipped() {
    for (lost, skipped, expected) in [
        (Index(0), 0..7, Err(ReadError::Offline)),
        (Index(0), 0..8, Ok(Some(8))),
        (Index(0), 0..99, Ok(Some(8))),
        (Block(0), 0..1, Err(ReadError::Offline)),
        (Block(0), 0..2, Ok(Some(2))),
        (Block(0), 0..99, Ok(Some(2))),
    ] {
        let mut log = RemoteLog::new(16);
        log.lose(lost);
        log.allow_skipping(skipped.clone());
        assert_eq!(log.look_up(Timestamp(5)), expected, "{lost:?} {skipped:?}");
    }
}

#[test]
fn lookup_passes_more_lost_segments_than_the_cache_holds() {
    let mut log = RemoteLog::with(
        56,
        56,
        Capacity::RemoteIndexCache.shrunk(PlantedSet::NONE, 1),
    );
    for base in (0..48).step_by(8) {
        log.lose(Index(base));
    }
    log.allow_skipping(0..48);
    assert_eq!(log.look_up(Timestamp(5)), Ok(Some(48)));
}

#[test]
fn lookup_retries_a_failed_download_until_its_deadline() {
    for (recovers, expected) in [(true, Ok(Some(0))), (false, Err(ReadError::Offline))] {
        let mut log = RemoteLog::new(8);
        log.is_store_down = true;
        log.begin_lookup(Timestamp(5));
        log.complete_downloads();
        log.table.run_until(LOOKUP_TIMEOUT_MS - 1);
        assert_eq!(log.take_started(), [Index(0), Index(0)]);
        assert_eq!(log.take_found(), []);

        if recovers {
            log.is_store_down = false;
            log.complete_downloads();
            log.complete_downloads();
        }
        log.table.run_until(LOOKUP_TIMEOUT_MS);
        assert_eq!(log.take_found(), [expected]);
        log.table.run_until(1_500);
        assert_eq!(
            log.table.partitions.deadline().filter(|it| *it < at(1_700)),
            None
        );
    }
}

#[test]
fn lookup_fails_once_its_leader_has_stepped_down() {
    let mut log = RemoteLog::new(8);
    log.begin_lookup(Timestamp(5));
    log.table
        .reassign(log.slot, |it| (it.epoch, it.leader) = (Epoch(4), None));
    log.complete_downloads();
    assert_eq!(log.take_found(), [Err(ReadError::NotOpen)]);
    assert_eq!(
        log.look_up(Timestamp(5)),
        Ok(Some(8)),
        "a follower searches its own log"
    );
}

#[test]
fn lookup_goes_before_fetches_after_half_of_its_time() {
    for (ms, is_first) in [(499, false), (500, true)] {
        let mut log = RemoteLog::with(8, 8, Capacity::RemoteDownloads.shrunk(PlantedSet::NONE, 1));
        log.read(one_batch(0), RemoteRead::default()).unwrap();
        log.complete_downloads();
        // It is neither the oldest miss nor the newest.
        for offset in [0, 2] {
            log.read(whole(offset), RemoteRead::default()).unwrap();
        }
        log.begin_lookup(Timestamp(timestamp(4)));
        log.table.run_until(ms);
        for offset in [2, 6] {
            log.read(whole(offset), RemoteRead::default()).unwrap();
        }
        log.take_started();
        log.complete_downloads();
        assert_eq!(log.take_started() == [Block(4)], is_first, "at {ms}");
    }
}
