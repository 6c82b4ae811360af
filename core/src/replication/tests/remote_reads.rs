//! Tests what a read of the remote tier returns, and what it downloads.

use super::{
    remote_log::{
        Get::{self, Block, Index, RepairIndex},
        LOOKUP_TIMEOUT_MS, RemoteLog, aborted, one_batch, segment, timestamp, whole,
    },
    table::{at, batch, leading, new_partition},
};
use crate::{
    capacity::Capacity,
    controller::image::FORCED_EPOCH_SKIP,
    ids::{ConnectionId, Epoch, NodeId, Offset},
    log::{LookupTarget, ReadError, ReadRequest},
    planted::PlantedSet,
    remote::{
        Store,
        cache::{FetchId, Miss},
    },
    replication::{Outcome, RateLimit, RemoteRead},
};

const fn fetch_id(request: u64) -> FetchId {
    FetchId {
        connection: ConnectionId(1),
        request,
    }
}

fn round(request: u64) -> RemoteRead {
    RemoteRead {
        fetch: Some(fetch_id(request)),
        ..RemoteRead::default()
    }
}

/// The first index and the first block are cached, and nothing else.
fn warm(planted: PlantedSet) -> RemoteLog {
    let mut log = RemoteLog::with(64, 64, planted);
    assert_eq!(log.read_through(one_batch(0)), Ok(0..1));
    assert_eq!(log.take_started(), [Index(0), Block(0)]);
    log
}

/// Both caches have room for one download, and run one.
fn busy() -> RemoteLog {
    let mut log = warm(Capacity::RemoteDownloads.shrunk(PlantedSet::NONE, 1));
    for offset in [6, 56] {
        assert_eq!(
            log.read(whole(offset), RemoteRead::default()),
            Ok(offset..offset)
        );
    }
    assert_eq!(log.take_started(), [Block(6), Index(56)]);
    log
}

#[test]
fn sequential_reader_waits_only_at_first_and_each_object_is_downloaded_once() {
    let mut log = RemoteLog::new(40);
    for missed in [Index(0), Block(0)] {
        assert_eq!(log.read(whole(0), round(1)), Ok(0..0));
        assert_eq!(log.take_started(), [missed]);
        log.table.take_outcomes();
        log.complete_downloads();
        let woken = log.table.take_outcomes();
        assert!(
            matches!(woken[..], [Outcome::Moved(slot)] if slot == log.slot),
            "{woken:?}"
        );
    }
    // The window grows by one block with each read, to eight.
    let ahead: [&[Get]; 12] = [
        &[Block(2), Block(4), Index(8), Index(16)],
        &[Block(6), Block(8)],
        &[Block(10), Block(12)],
        &[Block(14), Block(16)],
        &[Block(18), Block(20), Index(24)],
        &[Block(22), Block(24)],
        &[Block(26), Block(28)],
        &[Block(30)],
        &[Index(32)],
        &[Block(32), Block(34)],
        &[Block(36)],
        &[Block(38)],
    ];
    for (block, offset) in (0..40).step_by(2).enumerate() {
        assert_eq!(log.read(whole(offset), round(1)), Ok(offset..offset + 2));
        let expected = ahead.get(block).copied().unwrap_or_default();
        assert_eq!(log.take_started(), expected, "after {offset}");
        log.complete_downloads();
    }
    assert_eq!(log.read(whole(40), round(1)), Ok(40..42));
    assert_eq!(
        log.table.partitions.deadline().filter(|it| *it < at(1_000)),
        None
    );
}

#[test]
fn nothing_is_read_ahead_that_the_local_log_has() {
    for local_start in [4, 8] {
        let (mut log, last) = (
            RemoteLog::with(16, local_start, PlantedSet::NONE),
            local_start - 2,
        );
        assert_eq!(log.read_through(whole(last)), Ok(last..local_start));
        assert_eq!(log.take_started(), [Index(0), Block(last)]);
    }
}

#[test]
fn read_ends_at_its_limit_and_only_a_finished_block_starts_the_next() {
    let no_room = ReadRequest {
        min_one_batch: false,
        ..one_batch(0)
    };
    let limited = ReadRequest {
        limit: 1,
        ..whole(0)
    };
    for (request, offsets, reads_ahead) in [
        (no_room, 0..0, false),
        (one_batch(0), 0..1, false),
        (one_batch(1), 1..2, true),
        (limited, 0..1, true),
    ] {
        let mut log = warm(PlantedSet::NONE);
        assert_eq!(log.read(request, round(1)), Ok(offsets));
        assert_eq!(
            log.take_started().contains(&Block(2)),
            reads_ahead,
            "{request:?}"
        );
    }
}

#[test]
fn round_that_cannot_wait_downloads_at_most_what_it_has_missed() {
    for (missing_blocks, is_full, downloads) in [
        (1, false, true),
        (3, false, true),
        (4, false, false),
        (0, true, false),
    ] {
        let mut log = warm(PlantedSet::NONE);
        let read = RemoteRead {
            missing_blocks,
            is_full,
            ..round(1)
        };
        for (offset, missed) in [(2, Block(2)), (8, Index(8))] {
            assert_eq!(log.read(whole(offset), read), Ok(offset..offset));
            assert_eq!(
                log.take_started(),
                Vec::from_iter(downloads.then_some(missed)),
                "{read:?}"
            );
        }
        assert_eq!(
            log.read(one_batch(0), read),
            Ok(0..1),
            "a cached block needs no download"
        );
    }
}

#[test]
fn miss_queues_only_for_a_reader_that_will_be_there_to_take_it() {
    let nothing = ReadRequest {
        limit: 0,
        ..one_batch(0)
    };
    // The reader was prompt if its earlier read was in another request, and got records.
    for (earlier, request, missing_blocks, has_records, queues) in [
        (None, 1, 0, false, true),
        (None, 1, 1, false, false),
        (None, 1, 0, true, true),
        (Some(one_batch(0)), 1, 0, true, false),
        (Some(one_batch(0)), 1, 0, false, true),
        (Some(one_batch(0)), 2, 3, true, true),
        (Some(one_batch(0)), 2, 4, true, false),
        (Some(nothing), 2, 1, false, false),
    ] {
        let mut log = busy();
        if let Some(earlier) = earlier {
            log.read(earlier, round(1)).unwrap();
        }
        let read = RemoteRead {
            missing_blocks,
            has_records,
            ..round(request)
        };
        assert_eq!(log.read(whole(4), read), Ok(4..4));
        log.complete_downloads();
        assert_eq!(
            log.take_started(),
            Vec::from_iter(queues.then_some(Block(4))),
            "{earlier:?} {read:?}"
        );
    }
}

#[test]
fn reader_that_has_long_got_nothing_queues_beside_its_other_misses() {
    let mut log = busy();
    let read = RemoteRead {
        missing_blocks: 1,
        ..round(1)
    };
    for ms in [0, 30_001] {
        log.table.ms = ms;
        assert_eq!(log.read(whole(4), read), Ok(4..4));
    }
    log.complete_downloads();
    assert_eq!(log.take_started(), [Block(4)]);
}

#[test]
fn reader_that_has_long_been_away_is_forgotten() {
    let mut log = busy();
    let read = RemoteRead {
        missing_blocks: 1,
        ..round(1)
    };
    for ms in [0, 30_001] {
        log.table.ms = ms;
        (log.table.partitions).configure_remote(at(ms), None, LOOKUP_TIMEOUT_MS);
        assert_eq!(log.read(whole(4), read), Ok(4..4));
    }
    log.complete_downloads();
    assert_eq!(log.take_started(), []);
}

#[test]
fn queued_download_lasts_as_long_as_its_fetch_waits() {
    for (offset, missed) in [(4, Block(4)), (8, Index(8))] {
        for waits in [false, true] {
            let mut log = busy();
            assert_eq!(log.read(whole(offset), round(1)), Ok(offset..offset));
            assert_eq!(log.table.partitions.deadline(), Some(at(100)), "{missed:?}");
            if waits {
                log.table.partitions.await_downloads(fetch_id(1), at(500));
            }
            log.table.run_until(400);
            log.complete_downloads();
            assert_eq!(log.take_started(), Vec::from_iter(waits.then_some(missed)));
        }
    }
}

fn limited_to_one_byte_per_millisecond() -> RemoteLog {
    let mut log = warm(PlantedSet::NONE);
    let rate = RateLimit {
        bytes_per_second: 1_000,
        is_balancer: false,
    };
    (log.table.partitions).configure_remote(at(0), Some(rate), LOOKUP_TIMEOUT_MS);
    for offset in [4, 6] {
        log.read(whole(offset), round(1)).unwrap();
    }
    log.table.partitions.await_downloads(fetch_id(1), at(500));
    assert_eq!(log.take_started(), [Block(4)]);
    log
}

#[test]
fn rate_limit_delays_misses_and_read_ahead_alike() {
    let mut log = limited_to_one_byte_per_millisecond();
    for (ms, started) in [(199, None), (200, Some(Block(6)))] {
        log.table.run_until(ms);
        assert_eq!(log.take_started(), Vec::from_iter(started), "at {ms}");
    }
    log.complete_downloads();
    assert_eq!(log.read(whole(6), round(1)), Ok(6..8));
    assert_eq!(log.take_started(), [Index(8), Index(16)]);
    log.complete_downloads();

    for (ms, started) in [
        (339, None),
        (340, Some(Block(8))),
        (509, None),
        (510, Some(Block(10))),
    ] {
        log.table.ms = ms;
        assert_eq!(log.read(whole(6), round(1)), Ok(6..8));
        let mut blocks = log.take_started();
        blocks.retain(|it| matches!(it, Block(_)));
        assert_eq!(blocks, Vec::from_iter(started), "at {ms}");
    }
}

#[test]
fn read_ahead_leaves_the_credit_to_a_miss_that_waits_for_it() {
    let mut log = limited_to_one_byte_per_millisecond();
    log.table.ms = 100;
    assert_eq!(log.read(one_batch(0), round(1)), Ok(0..1));
    log.table.ms = 180;
    assert_eq!(log.read(whole(0), round(2)), Ok(0..2));
    assert_eq!(log.take_started(), [Index(8), Index(16), Block(6)]);
}

/// Each way to use a segment's index and its last block, and be done with them.
const VISITS: [fn(&mut RemoteLog, Offset); 4] = [
    |log, base| assert_eq!(log.read_through(whole(base + 6)), Ok(base + 6..base + 8)),
    |log, base| {
        // The manifest overstates its timestamps, so the lookup passes through.
        let mut segment = segment(base);
        segment.max_timestamp = 5_000 + base;
        log.upload(segment, timestamp);
        log.commit(segment);
        assert_eq!(log.look_up(LookupTarget::Timestamp(5_000 + base)), Ok(None));
    },
    |log, base| {
        let producers = |log: &mut RemoteLog| {
            log.table
                .partitions
                .remote_producers(at(log.table.ms), log.slot)
        };
        assert_eq!(producers(log), Err(Miss::Later));
        log.complete_downloads();
        assert_eq!(
            producers(log),
            Ok(format!("producers at {}", base + 8).into())
        );
    },
    |log, base| {
        log.lose(Index(base));
        log.allow_skipping(base..base + 8);
        assert_eq!(log.read_through(whole(base)), Ok(base..base + 8));
    },
];

#[test]
fn index_that_is_done_with_is_evicted_before_one_in_use() {
    for (kind, visit) in VISITS.into_iter().enumerate() {
        let mut log = RemoteLog::with(
            8,
            64,
            Capacity::RemoteIndexCache.shrunk(PlantedSet::NONE, 1),
        );
        assert_eq!(log.read_through(one_batch(0)), Ok(0..1));
        log.table.ms = 200;
        for base in (8..64).step_by(8) {
            log.upload(segment(base), timestamp);
            log.commit(segment(base));
            visit(&mut log, base);
        }
        assert_eq!(log.read(one_batch(0), round(1)), Ok(0..1), "visit {kind}");
    }
}

#[test]
fn block_that_is_done_with_is_evicted_before_one_in_use() {
    for by_lookup in [false, true] {
        let mut log = warm(Capacity::RemoteBlockCache.shrunk(PlantedSet::NONE, 1));
        log.table.ms = 200;
        for offset in (2..40).step_by(2) {
            if by_lookup {
                assert_eq!(
                    log.look_up(LookupTarget::Timestamp(timestamp(offset))),
                    Ok(Some(offset))
                );
            } else {
                assert_eq!(log.read_through(whole(offset)), Ok(offset..offset + 2));
            }
        }
        assert_eq!(log.read(one_batch(0), round(1)), Ok(0..1), "{by_lookup}");
    }
}

#[test]
fn entry_stays_cached_for_as_long_as_any_read_touches_it() {
    let no_room = ReadRequest {
        min_one_batch: false,
        ..one_batch(0)
    };
    for (touch, entries) in [(None, 0), (Some(one_batch(0)), 2), (Some(no_room), 2)] {
        let mut log = warm(PlantedSet::NONE);
        log.table.ms = 20_000;
        if let Some(request) = touch {
            log.read(request, round(1)).unwrap();
        }
        let partitions = &mut log.table.partitions;
        partitions.configure_remote(at(40_000), None, LOOKUP_TIMEOUT_MS);
        assert_eq!(
            partitions.remote_cache_bytes(),
            entries * (16 << 10),
            "{touch:?}"
        );
    }
}

#[test]
fn cache_is_too_small_once_a_miss_has_long_waited_for_room() {
    let blocks = (Capacity::RemoteBlockCache, 2);
    for (capacity, step) in [blocks, (Capacity::RemoteIndexCache, 8)] {
        let mut log = RemoteLog::with(24, 24, capacity.shrunk(PlantedSet::NONE, 1));
        if capacity == blocks.0 {
            for offset in [0, 8, 16] {
                log.read(whole(offset), round(1)).unwrap();
            }
            log.complete_downloads();
        }
        for offset in (0..24).step_by(step) {
            log.read(whole(offset), round(1)).unwrap();
        }
        log.table
            .partitions
            .await_downloads(fetch_id(1), at(20_000));
        for (ms, is_too_small) in [(9_999, false), (10_000, true)] {
            log.table.run_until(ms);
            assert_eq!(
                log.table.partitions.is_remote_cache_too_small(at(ms)),
                is_too_small,
                "{capacity:?}"
            );
        }
    }
}

#[test]
fn lost_records_are_skipped_only_as_far_as_the_operator_allows() {
    for (lost, offset, skipped, expected) in [
        (Index(0), 2, 0..0, Err(ReadError::Unreadable)),
        (Index(0), 2, 3..8, Err(ReadError::Unreadable)),
        (Index(0), 2, 0..5, Ok(2..5)),
        (Index(0), 2, 0..99, Ok(2..8)),
        (Block(2), 2, 0..2, Err(ReadError::Unreadable)),
        (Block(2), 2, 0..3, Ok(2..3)),
        (Block(2), 3, 0..99, Ok(3..4)),
    ] {
        let mut log = RemoteLog::new(16);
        log.lose(lost);
        log.allow_skipping(skipped.clone());
        assert_eq!(
            log.read_through(whole(offset)),
            expected,
            "{lost:?} {skipped:?}"
        );
        assert!(
            log.take_started().contains(&RepairIndex(0)),
            "{lost:?} {skipped:?}"
        );
    }
}

#[test]
fn records_that_the_store_fails_to_deliver_are_not_skipped() {
    for offset in [2, 8] {
        let mut log = warm(PlantedSet::NONE);
        log.allow_skipping(0..99);
        log.is_store_down = true;
        assert_eq!(log.read_through(whole(offset)), Ok(offset..offset));
        assert_eq!(
            log.table.partitions.store_status().unwrap().failed_requests,
            1
        );
        (log.is_store_down, log.table.ms) = (false, 300);
        assert_eq!(log.read_through(whole(offset)), Ok(offset..offset + 2));
    }
}

#[test]
fn repair_copy_is_read_instead_of_skipping_a_lost_object() {
    for lost in [Index(0), Block(2)] {
        let mut log = RemoteLog::new(8);
        log.lose(lost);
        log.upload(segment(0).repair_copy(), timestamp);
        log.allow_skipping(0..99);
        assert_eq!(log.read_through(one_batch(2)), Ok(2..3), "{lost:?}");
        assert_eq!(
            log.table.partitions.aborted(log.slot, 2..3),
            Some(vec![aborted(2)])
        );
        log.take_started();
        log.table.ms = 5_000;
        assert_eq!(log.read(one_batch(2), round(1)), Ok(2..3));
        assert_eq!(log.take_started(), [], "the original is not tried again");
    }
}

#[test]
fn cached_index_is_dropped_if_its_block_is_unreadable() {
    let mut log = warm(PlantedSet::NONE);
    log.upload(segment(0), |offset| timestamp(offset) - 1);
    assert_eq!(log.read_through(whole(2)), Err(ReadError::Unreadable));
    assert_eq!(log.read_through(whole(2)), Ok(2..4));
}

#[test]
fn lost_block_is_tried_again_while_its_repair_copy_is_still_unknown() {
    let mut log = warm(PlantedSet::NONE);
    log.lose(Block(2));
    log.read(whole(2), round(1)).unwrap();
    log.complete_downloads();
    log.take_started();
    log.table.ms = 300;
    assert_eq!(log.read(whole(2), round(1)), Ok(2..2));
    assert_eq!(log.take_started(), [RepairIndex(0), Block(2)]);
}

#[test]
fn aborted_transactions_are_known_only_for_the_last_remote_read() {
    let mut log = RemoteLog::new(8);
    let other = log.table.add_open(new_partition(1, leading(&[1], &[1])));
    log.table.produce(other, batch(8, 1));
    log.table
        .with(other, |it, log, effects| it.delete_before(log, 8, effects));
    assert_eq!(log.read_through(whole(2)), Ok(2..4));

    let partitions = &log.table.partitions;
    assert_eq!(partitions.aborted(log.slot, 2..4), Some(vec![aborted(2)]));
    assert_eq!(partitions.aborted(log.slot, 4..6), None);
    assert_eq!(partitions.aborted(other, 2..4), None);
    assert_eq!(partitions.aborted(log.slot, 8..10), Some(Vec::new()));
}

#[test]
fn gap_between_the_tiers_is_passed_unless_its_uploads_may_be_unlisted() {
    let mut log = RemoteLog::with(8, 16, PlantedSet::NONE);
    assert_eq!(log.read(whole(8), round(1)), Ok(16..18));
    assert_eq!(
        log.table.partitions.aborted(log.slot, 8..18),
        Some(Vec::new())
    );

    log.table
        .reassign(log.slot, |it| it.epoch = Epoch(FORCED_EPOCH_SKIP));
    assert_eq!(log.read(whole(8), round(1)), Ok(8..8));

    // A follower may not have learned of the upload yet.
    log.table.reassign(log.slot, |it| {
        (it.epoch.0, it.leader) = (it.epoch.0 + 1, Some(NodeId(2)))
    });
    assert_eq!(log.table.partitions.aborted(log.slot, 8..18), None);
}

#[test]
fn read_in_a_gap_between_segments_continues_at_the_next_one() {
    for is_lost in [false, true] {
        let mut log = RemoteLog::with(8, 24, PlantedSet::NONE);
        log.commit(segment(16));
        log.allow_skipping(16..18);
        if !is_lost {
            log.upload(segment(16), timestamp);
        }
        assert_eq!(log.read_through(whole(9)), Ok(16..18), "{is_lost}");
    }
}

#[test]
fn only_a_leader_requests_a_remote_deletion() {
    let mut log = RemoteLog::new(8);
    log.table.partitions.delete_remote(log.slot, 4);
    assert_eq!(
        log.table.partitions.poll_remote_deletion(),
        Some((log.slot, Epoch(3), 4))
    );
    log.table
        .reassign(log.slot, |it| (it.epoch, it.leader) = (Epoch(4), None));
    log.table.partitions.delete_remote(log.slot, 6);
    assert_eq!(log.table.partitions.poll_remote_deletion(), None);
}

#[test]
fn broker_without_a_store_reports_remote_records_as_unreadable() {
    let mut log = RemoteLog::new(8);
    *log.table.partitions.store() = Store::default();
    assert_eq!(log.read(whole(0), round(1)), Err(ReadError::Unreadable));
}

#[test]
fn prompt_reader_reads_ahead_although_the_cache_is_busy() {
    // A second request makes the reader prompt. One of two downloads makes the cache busy.
    for (request, reads_ahead) in [(1, false), (2, true)] {
        let mut log = warm(Capacity::RemoteDownloads.shrunk(PlantedSet::NONE, 2));
        log.read(whole(6), RemoteRead::default()).unwrap();
        log.read(one_batch(0), round(1)).unwrap();
        log.take_started();
        assert_eq!(log.read(whole(0), round(request)), Ok(0..2));
        let ahead = [Block(2), Index(8)];
        assert_eq!(log.take_started(), ahead[..if reads_ahead { 2 } else { 0 }]);
    }
}
