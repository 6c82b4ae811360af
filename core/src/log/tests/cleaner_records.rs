//! Which batches and records a cleaner pass retains, and when a pass is due.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    compaction::{
        DAY_MS, append, clean, clean_with, compacted, end, finish, offsets, opened, send,
        short_max_lag, start, wait, write, write_with,
    },
    host::{Host, batch, batch_of, partition, small_config},
    missing_segments::{is_missing, without},
    single_steps::{call, hold, names, perform, restarted, trace},
};
use crate::{
    batch::{
        Batch, BatchBuilder, BatchHeader, BatchIter, Compression, CompressionType, Marker,
        NewRecord, ProducerState, RecordHeader, Records, control::ControlRecordType,
    },
    config::LogConfig,
    event::{Event, StartReason},
    ids::{Epoch, Offset},
    log::{AppendBatch, LogEvent},
};

pub(super) fn segments_of(segment_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes,
        ..compacted()
    }
}

/// Describes each batch in the segment files.
pub(super) fn stored<T>(host: &Host, describe: impl Fn(BatchHeader<'_>) -> T) -> Vec<T> {
    let files = host.files().into_iter();
    let segments = files.filter(|(name, _)| name.ends_with(".log"));
    let bytes: Vec<u8> = segments.flat_map(|(_, content)| content).collect();
    let batches = BatchIter::new(&bytes, 0);
    batches.map(|it| describe(it.unwrap().header())).collect()
}

fn counts(host: &Host) -> Vec<(Offset, i32)> {
    stored(host, |it| (it.base_offset(), it.count()))
}

fn bases(host: &Host) -> Vec<Offset> {
    host.log.segments().iter().map(|it| it.base).collect()
}

fn with_horizon(batch: &[u8], horizon: Option<i64>) -> Bytes {
    let records = Records::open(batch, 1 << 20).unwrap();
    let header = BatchHeader::read(batch).unwrap();
    let batch = Batch::retaining(header, records.iter().flatten(), horizon);
    batch.unwrap().to_bytes()
}

/// Writes tombstones with this delete horizon, as an earlier leader's cleaner has left them.
pub(super) fn write_tombstones(host: &mut Host, keys: &[u8], horizon: Option<i64>) {
    let mut builder = BatchBuilder::new(Compression::None);
    let headers = [RecordHeader {
        key: b"h",
        value: None,
    }];
    for (timestamp, key) in (1000 + host.log.end()..).zip(keys.chunks(1)) {
        let record = NewRecord {
            headers: &headers,
            ..NewRecord::new(timestamp, Some(key), None)
        };
        builder.append(&record).unwrap();
    }
    append(host, &with_horizon(&builder.build().unwrap(), horizon));
}

pub(super) fn keyed(key: &[u8], value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    let record = NewRecord::new(1000, Some(key), Some(value));
    builder.append(&record).unwrap();
    builder.build().unwrap()
}

pub(super) fn with_keys(config: LogConfig, keys: impl IntoIterator<Item = u8>) -> Host {
    let mut host = opened(config);
    for key in keys {
        write(&mut host, &[(key, Some(1))]);
    }
    host
}

fn write_idempotent(host: &mut Host, producer_id: i64, key: u8) {
    let producer = ProducerState {
        producer_id,
        producer_epoch: 0,
        base_sequence: i32::try_from(host.log.end()).unwrap(),
    };
    let builder = BatchBuilder::new(Compression::None).producer(producer);
    write_with(host, builder, &[(key, Some(1))]);
}

/// Checks the log once, and returns whether that ran a pass.
fn is_due(host: &mut Host, config: &LogConfig, high_watermark: Offset) -> bool {
    start(host, config, high_watermark, 4096);
    let is_due = host.log.is_compacting();
    assert!(finish(host));
    is_due
}

#[test]
fn last_batch_of_a_leader_epoch_stays_unless_it_is_below_the_log_start() {
    // The second epoch starts at 25.
    let (disk, hint) = with_keys(segments_of(1 << 20), [1; 28]).stop();
    let both = [(24, 0), (27, 1)];
    for (log_start, expected) in [(0, &both[..]), (24, &both[..]), (25, &both[1..])] {
        let mut host = Host::opened(disk.clone(), segments_of(1 << 20), hint);
        host.with(|log, cx| log.delete_before(cx, log_start, StartReason::DeleteRecords));
        host.flush_all();
        clean(&mut host);
        assert_eq!(counts(&host), expected, "{log_start}");
    }
}

#[test]
fn gaps_get_fillers_once_the_feature_level_allows_it() {
    let filled = [(0, 0), (1, 2), (3, 3), (4, 4)];
    for (writes_checksums, expected) in [(false, &[(0, 0), (3, 3), (4, 4)][..]), (true, &filled)] {
        let mut host = with_keys(compacted(), [1, 2, 2, 2, 3]);
        host.log.integrity.writes_checksums = writes_checksums;
        clean(&mut host);
        let spans = stored(&host, |it| (it.base_offset(), it.last_offset().unwrap()));
        assert_eq!(spans, expected);
    }
}

#[test]
fn batches_that_a_producer_may_retry_keep_their_headers_until_it_expires() {
    let mut host = opened(compacted());
    for key in [1, 1, 1, 1, 2, 1, 1] {
        write_idempotent(&mut host, 7, key);
    }
    write(&mut host, &[(1, Some(2))]);
    let batches = |host: &Host| stored(host, |it| (it.base_offset(), it.count(), it.producer_id()));
    clean(&mut host);
    assert_eq!(
        batches(&host),
        [
            (2, 0, 7),
            (3, 0, 7),
            (4, 1, 7),
            (5, 0, 7),
            (6, 0, 7),
            (7, 1, -1)
        ]
    );
    host.log.expire_producers(i64::MAX);
    write(&mut host, &[(1, Some(3))]);
    clean(&mut host);
    assert_eq!(batches(&host), [(4, 1, 7), (8, 1, -1)]);
}

#[test]
fn emptied_last_batch_of_a_segment_does_not_revive_an_expired_producer() {
    let mut host = opened(segments_of(100));
    write_idempotent(&mut host, 7, 1);
    write(&mut host, &[(1, Some(2))]);
    host.log.expire_producers(i64::MAX);
    clean(&mut host);
    let batches = stored(&host, |it| (it.count(), it.producer_id()));
    assert_eq!(batches, [(0, -1), (1, -1)]);
}

#[test]
fn marker_that_holds_its_producers_epoch_does_not_expire() {
    let mut host = opened(compacted());
    end(&mut host, 5, true);
    for key in 1..4 {
        write(&mut host, &[(key, Some(1))]);
        clean(&mut host);
        wait(&mut host, DAY_MS);
    }
    assert_eq!(offsets(&mut host), [0, 1, 2, 3]);
}

#[test]
fn only_transactional_records_keep_a_marker_from_expiring() {
    let mut host = opened(compacted());
    write_idempotent(&mut host, 1, 7);
    end(&mut host, 1, true);
    end(&mut host, 1, true);
    host.log.expire_producers(i64::MAX);
    clean(&mut host);
    wait(&mut host, DAY_MS);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [0]);
}

#[test]
fn marker_and_record_with_the_same_key_do_not_supersede_each_other() {
    let record = keyed(&ControlRecordType::Commit.key(), b"value");
    for is_marker_first in [false, true] {
        let mut host = opened(compacted());
        for is_marker in [is_marker_first, !is_marker_first] {
            if is_marker {
                end(&mut host, 1, true);
            } else {
                append(&mut host, &record);
            }
        }
        host.log.expire_producers(i64::MAX);
        clean(&mut host);
        assert_eq!(counts(&host), [(0, 1), (1, 1)]);
    }
}

#[test]
fn expired_abort_marker_stays_for_the_pass_that_removes_its_index_entry() {
    let mut host = opened(compacted());
    send(&mut host, 1, 7);
    let marker = Marker {
        producer_id: 1,
        producer_epoch: 0,
        coordinator_epoch: 0,
        is_commit: false,
    };
    append(
        &mut host,
        &with_horizon(&marker.to_batch(1000).to_bytes(), Some(1)),
    );
    host.log.expire_producers(i64::MAX);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [1]);
    assert_eq!(host.log.aborted_transactions(0, 2).count(), 0);
    clean(&mut host);
    assert_eq!(counts(&host), [(1, 0)]);
}

#[test]
fn abort_does_not_remove_a_batch_that_is_not_transactional() {
    let mut host = opened(compacted());
    send(&mut host, 1, 7);
    write_idempotent(&mut host, 1, 8);
    end(&mut host, 1, false);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [1, 2]);
}

#[test]
fn undecodable_batch_stays_and_so_do_the_tombstones_after_it() {
    // Two records share the batch's only offset.
    let one = keyed(&[2], b"value");
    let records = Records::open(&one, 1 << 20).unwrap();
    let twice = records.iter().chain(&records).flatten();
    let undecodable = Batch::retaining(BatchHeader::read(&one).unwrap(), twice, None).unwrap();
    for horizon in [None, Some(1)] {
        let mut host = with_keys(compacted(), [1]);
        append(&mut host, &undecodable.to_bytes());
        write_tombstones(&mut host, &[2], horizon);
        clean(&mut host);
        assert_eq!(host.log.first_dirty_offset(), 3);
        let batches = stored(&host, |it| (it.count(), it.delete_horizon()));
        assert_eq!(batches, [(1, None), (2, None), (1, horizon)]);
    }
}

#[test]
fn tombstones_do_not_age_until_the_offset_map_has_covered_their_batch() {
    for horizon in [None, Some(1)] {
        let mut host = opened(compacted());
        write_tombstones(&mut host, &[1, 2, 3], horizon);
        write_tombstones(&mut host, &[4], horizon);
        for _ in 0..2 {
            // Room for two keys.
            start(&mut host, &short_max_lag(), 4, 72);
            finish(&mut host);
        }
        assert_eq!(host.log.first_dirty_offset(), 2);
        let batches = stored(&host, |it| (it.count(), it.delete_horizon()));
        assert_eq!(batches, [(3, horizon), (1, horizon)]);
    }
}

#[test]
fn pass_leaves_the_batches_beyond_a_full_offset_map_as_they_are() {
    let mut host = with_keys(compacted(), [1, 1, 2, 3]);
    send(&mut host, 1, 7);
    end(&mut host, 1, false);
    for _ in 0..2 {
        // Room for two keys.
        start(&mut host, &short_max_lag(), 6, 72);
        finish(&mut host);
    }
    assert_eq!(offsets(&mut host), [1, 2, 3, 4, 5]);
    assert_eq!(host.log.first_dirty_offset(), 3);
}

#[test]
fn record_without_a_key_is_removed_only_within_the_cleaned_range() {
    let mut builder = BatchBuilder::new(Compression::None);
    for key in [None, Some(b"1"), Some(b"2"), Some(b"3"), None] {
        let record = NewRecord::new(1000, key.map(|it| &it[..]), Some(b"value"));
        builder.append(&record).unwrap();
    }
    let mut host = opened(compacted());
    append(&mut host, &builder.build().unwrap());
    for _ in 0..2 {
        // Room for two keys.
        start(&mut host, &short_max_lag(), 5, 72);
        finish(&mut host);
    }
    assert_eq!(counts(&host), [(0, 4)]);
}

#[test]
fn only_a_retained_tombstone_gets_a_horizon_and_makes_a_pass_due_then() {
    let mut host = with_keys(compacted(), [1]);
    write(&mut host, &[(2, None), (3, Some(1))]);
    write(&mut host, &[(2, Some(1))]);
    write(&mut host, &[(4, None)]);
    clean(&mut host);
    let horizon = host.now.wall.as_millis() + DAY_MS;
    let horizons = stored(&host, |it| it.delete_horizon());
    assert_eq!(horizons, [None, None, None, Some(horizon)]);
    assert_eq!(host.log.removals().end, 0);

    // The minimum lag is for dirty segments only.
    let config = LogConfig {
        min_compaction_lag_ms: 9 * DAY_MS,
        ..LogConfig::default()
    };
    let mut host = restarted(host);
    for (millis, is_fully_replicated, high_watermark, expected) in [
        (DAY_MS - 1, true, 5, false),
        (1, false, 5, false),
        (0, true, 4, false),
        (0, true, 5, true),
    ] {
        wait(&mut host, millis);
        host.log.set_fully_replicated(is_fully_replicated);
        let actual = is_due(&mut host, &config, high_watermark);
        assert_eq!(
            actual, expected,
            "{millis} {is_fully_replicated} {high_watermark}"
        );
    }
    assert_eq!(offsets(&mut host), [0, 2, 3]);
    let mut host = restarted(host);
    host.log.set_fully_replicated(true);
    assert!(!is_due(&mut host, &short_max_lag(), 5));
}

#[test]
fn expired_tombstone_stays_while_a_replica_lags() {
    for (is_fully_replicated, expected) in [(false, &[0, 1][..]), (true, &[1])] {
        let mut host = opened(compacted());
        write_tombstones(&mut host, &[1], Some(1));
        write(&mut host, &[(2, Some(1))]);
        host.log.set_fully_replicated(is_fully_replicated);
        clean(&mut host);
        assert_eq!(offsets(&mut host), expected);
    }
}

#[test]
fn active_segment_rolls_once_its_oldest_record_exceeds_the_maximum_lag() {
    // The segment is created at 1,000,000.
    for (timestamp, oldest) in [
        (0, 0),
        (1000, 1000),
        (-1, 1_000_000),
        (2_000_000, 1_000_000),
    ] {
        let mut host = opened(compacted());
        append(&mut host, &batch_of(&[timestamp], 0, CompressionType::None));
        wait(&mut host, 5000);
        for (excess, segments) in [(0, 1), (1, 2)] {
            let config = LogConfig {
                max_compaction_lag_ms: 1_005_000 - oldest - excess,
                ..LogConfig::default()
            };
            is_due(&mut host, &config, 1);
            assert_eq!(bases(&host).len(), segments, "{timestamp}");
        }
    }
}

#[test]
fn maximum_lag_overrides_the_dirty_ratio_but_not_the_cleanup_policy() {
    let config = LogConfig {
        min_cleanable_dirty_ppm: 1_000_000,
        ..short_max_lag()
    };
    for (policy, expected) in [(compacted(), &[1][..]), (small_config(), &[0, 1])] {
        let is_compacted = policy.cleanup_policy.compact;
        let mut host = with_keys(policy, [1, 1]);
        assert_eq!(host.log.may_have_gaps(), is_compacted);
        clean_with(&mut host, &config, 2);
        assert_eq!(offsets(&mut host), expected);
        assert_eq!(host.log.may_have_gaps(), is_compacted);
    }
}

#[test]
fn pass_ends_at_the_high_watermark_and_at_what_the_journal_holds() {
    for (high_watermark, first_held) in [(2, None), (4, Some(2)), (2, Some(3))] {
        let mut host = with_keys(segments_of(100), [1; 4]);
        host.log.tail_mut().set_first_held(first_held);
        assert!(is_due(&mut host, &LogConfig::default(), high_watermark));
        assert_eq!(offsets(&mut host), [1, 2, 3], "{first_held:?}");
    }
}

#[test]
fn pass_waits_until_the_indexes_of_a_sealed_segment_are_durable() {
    let mut host = opened(compacted());
    for seed in 0..10 {
        host.append(&batch(seed)).unwrap();
    }
    host.run();
    // The offset index is written only after this flush.
    host.flush();
    host.run();
    assert!(!is_due(&mut host, &LogConfig::default(), 20));
    assert!(is_due(&mut host, &LogConfig::default(), 20));
}

#[test]
fn pass_waits_for_the_first_snapshot_that_covers_its_producers() {
    let mut host = opened(segments_of(100));
    write_idempotent(&mut host, 7, 1);
    let batch = AppendBatch::split(&keyed(&[1], b"value")).unwrap();
    call(&mut host, |log, cx| log.append(cx, batch, Epoch(1))).unwrap();
    let snapshot = hold(&mut host, |op| names(op, "snapshot.tmp"));
    trace(&mut host);
    host.flush_all();
    assert!(!is_due(&mut host, &LogConfig::default(), 2));
    perform(&mut host, snapshot);
    trace(&mut host);
    assert!(is_due(&mut host, &LogConfig::default(), 2));
}

#[test]
fn pass_merges_as_many_segments_as_fit_into_one() {
    let host = with_keys(segments_of(100), [0, 0, 2, 3, 4, 5, 6]);
    let size = host.log.segments()[0].size;
    let (disk, hint) = host.stop();
    for (segment_bytes, expected) in [
        (3 * size, &[0, 3, 5, 6][..]),
        (3 * size - 1, &[0, 2, 4, 5, 6]),
        (size - 1, &[0, 1, 2, 3, 4, 5, 6]),
    ] {
        let mut host = Host::opened(disk.clone(), segments_of(segment_bytes), hint);
        assert!(is_due(&mut host, &LogConfig::default(), 5));
        assert_eq!(bases(&host), expected);
        let report = LogEvent::Notice(Event::LogCompacted {
            partition: partition(),
            end: 5,
            bytes_before: u64::from(5 * size),
            bytes_after: host.log.size_bytes() - u64::from(2 * size),
        });
        assert!(host.events.contains(&report), "{:?}", host.events);
    }
}

#[test]
fn pass_does_not_merge_across_a_missing_segment_after_a_batch_that_ends_its_turn() {
    // Decompressing it exceeds the work of one turn, so the walk stops before it checks the segment's end.
    let value = vec![0; 200_000];
    let mut builder = BatchBuilder::new(Compression::of(CompressionType::Lz4));
    let record = NewRecord::new(1000, Some(b"key"), Some(&value));
    builder.append(&record).unwrap();
    let mut host = opened(segments_of(100));
    append(&mut host, &builder.build().unwrap());
    for key in 1..4 {
        write(&mut host, &[(key, Some(1))]);
    }
    assert_eq!(bases(&host), [0, 1, 2, 3]);

    let (disk, hint) = host.stop();
    let mut host = Host::opened(without(&disk, 1), segments_of(1 << 20), hint);
    assert!(is_due(&mut host, &LogConfig::default(), 4));
    assert!(
        !host.log.is_open() && is_missing(&host),
        "{:?}",
        host.events
    );
    assert_eq!(bases(&host), [0, 2, 3]);
}

#[test]
fn segments_are_not_merged_if_an_index_cannot_address_their_offsets() {
    let max = i64::from(i32::MAX);
    for (far, segments) in [(max, 2), (max + 1, 3)] {
        let mut host = opened(segments_of(100));
        for offset in [0, far, far + 1] {
            let mut batch = Batch::split(&keyed(&offset.to_be_bytes(), b"")).unwrap();
            assert!(batch.assign(offset, Epoch(1)));
            host.with(|log, cx| log.append_as_is(cx, batch.into()))
                .unwrap();
            host.flush_all();
        }
        host.log.set_config(Arc::new(compacted()));
        assert!(is_due(&mut host, &LogConfig::default(), far + 2));
        assert_eq!(bases(&host).len(), segments);
    }
}

#[test]
fn merged_segment_keeps_the_time_of_its_last_write() {
    let mut host = opened(segments_of(200));
    for key in 0..6 {
        write(&mut host, &[(key, Some(1))]);
        wait(&mut host, 1000);
    }
    host.log.set_config(Arc::new(compacted()));
    assert!(is_due(&mut host, &LogConfig::default(), 6));
    assert_eq!(bases(&host), [0, 4]);
    assert_eq!(host.log.last_write_ms(0), 1_003_000);
}
