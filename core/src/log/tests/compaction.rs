//! Compaction keeps the latest record of each key, whatever interrupts it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    disk::{Draw, Keep},
    host::{FailPredicate, Host, dir, fresh, small_config},
};
use crate::{
    batch::{
        Batch, BatchBuilder, BatchHeader, BatchIter, Compression, CompressionType, Marker,
        NewRecord, ProducerState, Record, RecordHeader, Records,
    },
    config::LogConfig,
    event::StartReason,
    ids::{Epoch, Offset},
    log::{AppendBatch, LogEvent, LookupTarget, OpenHint, PassBudget, Removals},
    storage::{FaultKind, FileId, FileOp},
    time::Timestamp,
};

/// Offset, key and value.
type Row = (Offset, u8, Option<u8>);

const HEADERS: [RecordHeader<'_>; 1] = [RecordHeader {
    key: b"h",
    value: None,
}];
pub(super) const DAY_MS: i64 = 86_400_000;

pub(super) fn compacted() -> LogConfig {
    LogConfig {
        cleanup_policy: crate::config::CleanupPolicy {
            compact: true,
            delete: false,
        },
        ..small_config()
    }
}

pub(super) fn opened(config: LogConfig) -> Host {
    let mut host = Host::new(config, fresh());
    host.open();
    host.run();
    host.log.set_fully_replicated(true);
    host
}

/// Each record's timestamp is 1000 plus its offset.
pub(super) fn write_with(host: &mut Host, mut builder: BatchBuilder, records: &[(u8, Option<u8>)]) {
    for (timestamp, (key, value)) in (1000 + host.log.end()..).zip(records) {
        let value = value.as_ref().map(std::slice::from_ref);
        builder
            .append(&NewRecord {
                timestamp,
                key: Some(&[*key]),
                value,
                headers: &HEADERS,
            })
            .unwrap();
    }
    append(host, &builder.build().unwrap());
}

pub(super) fn append(host: &mut Host, batch: &Bytes) {
    let epoch = Epoch(1 + host.log.end() as i32 / 25);
    host.with(|log, cx| log.append(cx, AppendBatch::split(batch).unwrap(), epoch))
        .unwrap();
    host.flush_all();
}

pub(super) fn write(host: &mut Host, records: &[(u8, Option<u8>)]) {
    write_with(host, BatchBuilder::new(Compression::None), records);
}

/// Writes batches of all codecs over twelve keys.
pub(super) fn fill(host: &mut Host, seed: u64, batches: u8) {
    let mut rng = Draw(seed * 7919 + 1);
    for value in 0..batches {
        let codec = Compression::of(CompressionType::from_id(value % 5).unwrap());
        let records = [(); 3].map(|()| (rng.below(12) as u8, (rng.below(4) > 0).then_some(value)));
        write_with(host, BatchBuilder::new(codec), &records);
    }
}

pub(super) fn rows(host: &mut Host) -> Vec<Row> {
    let bytes = host
        .read_all()
        .unwrap_or_else(|error| panic!("{error}: {:?}", host.events.last()));
    let mut rows = Vec::new();
    for batch in BatchIter::new(&bytes, 0).with_crc() {
        let batch = batch.unwrap();
        for record in &Records::open(batch.bytes(), 1 << 20).unwrap() {
            let record = record.unwrap();
            if !batch.header().attributes().is_control() {
                assert_eq!(record.timestamp, 1000 + record.offset);
                assert!(record.headers.eq(HEADERS));
            }
            rows.push((
                record.offset,
                record.key.unwrap()[0],
                record.value.map(|value| value[0]),
            ));
        }
    }
    rows
}

pub(super) fn offsets(host: &mut Host) -> Vec<Offset> {
    rows(host).iter().map(|row| row.0).collect()
}

fn latest(rows: &[Row]) -> Vec<Row> {
    let by_key: BTreeMap<u8, Row> = rows.iter().map(|row| (row.1, *row)).collect();
    rows.iter()
        .copied()
        .filter(|row| by_key[&row.1] == *row)
        .collect()
}

pub(super) fn live(rows: &[Row]) -> Vec<Row> {
    latest(rows)
        .into_iter()
        .filter(|row| row.2.is_some())
        .collect()
}

pub(super) fn short_max_lag() -> LogConfig {
    LogConfig {
        max_compaction_lag_ms: 2000,
        ..LogConfig::default()
    }
}

pub(super) fn start(host: &mut Host, config: &LogConfig, high_watermark: Offset, map_bytes: usize) {
    let budget = PassBudget {
        bytes: map_bytes,
        load_ppm: 900_000,
        io_bytes_per_second: u64::MAX,
        expiry_time: host.now.wall,
    };
    host.with(|log, cx| log.compact(cx, config, high_watermark, budget, || [3; 16]));
}

/// Runs operations and timers until the pass ends; false if the operation budget ends first.
pub(super) fn finish(host: &mut Host) -> bool {
    while host.flush_all() {
        if !host.log.is_compacting() {
            return true;
        }
        host.now.instant = host.log.deadline().expect("a waiting pass has a deadline");
        host.with(|log, cx| log.on_timeout(cx));
    }
    false
}

/// The first check rolls the active segment, and the second cleans it.
pub(super) fn clean_with(host: &mut Host, config: &LogConfig, high_watermark: Offset) -> bool {
    (0..2).all(|_| {
        start(host, config, high_watermark, 4096);
        finish(host)
    })
}

pub(super) fn clean(host: &mut Host) -> bool {
    clean_with(host, &short_max_lag(), host.log.end())
}

pub(super) fn wait(host: &mut Host, millis: i64) {
    host.now.wall = Timestamp::from_millis(host.now.wall.as_millis() + millis);
}

/// A log whose next pass merges segments, drops expired tombstones and cleans new records.
pub(super) fn half_cleaned() -> Host {
    let mut host = opened(compacted());
    fill(&mut host, 1, 18);
    clean(&mut host);
    fill(&mut host, 2, 7);
    wait(&mut host, DAY_MS);
    host
}

fn after_crash(end: Offset, recovery_point: Offset) -> OpenHint {
    OpenHint {
        synced: end,
        recovery_point,
        ..fresh()
    }
}

#[test]
fn idle_log_keeps_the_latest_record_of_each_key_at_any_map_size() {
    for (seed, map_bytes) in [(1, 0), (2, 100), (3, 4096)] {
        let mut host = opened(compacted());
        fill(&mut host, seed, 20);
        let expected = latest(&rows(&mut host));
        for _ in 0..62 {
            start(&mut host, &short_max_lag(), 60, map_bytes);
            finish(&mut host);
        }
        assert_eq!(rows(&mut host), expected);
        for offset in 0..60 {
            let request = host.request(offset);
            let slice = host.read(request).unwrap();
            assert!(slice.size > 0 && slice.next_offset > offset);
            let found = host.lookup(LookupTarget::Timestamp(1000 + offset)).unwrap();
            assert_eq!(
                found.map(|found| found.offset),
                expected.iter().map(|row| row.0).find(|at| *at >= offset)
            );
        }
    }
}

#[test]
fn tombstone_stays_until_its_horizon_and_while_a_replica_lags() {
    let mut host = opened(compacted());
    write(&mut host, &[(1, Some(1)), (2, Some(2))]);
    write(&mut host, &[(2, None)]);
    wait(&mut host, 5 * DAY_MS);
    clean(&mut host);
    let (now, (disk, hint)) = (host.now, host.stop());
    let mut host = Host::opened(disk, compacted(), hint);
    host.now = now;
    assert_eq!(host.log.first_dirty_offset(), 3);
    for (millis, is_fully_replicated) in [(DAY_MS - 1, true), (1, false)] {
        wait(&mut host, millis);
        host.log.set_fully_replicated(is_fully_replicated);
        write(&mut host, &[(3, None)]);
        clean(&mut host);
        assert_eq!(offsets(&mut host)[..2], [0, 2]);
    }
    host.log.set_fully_replicated(true);
    wait(&mut host, DAY_MS);
    clean(&mut host);
    // `read_all` asserts that a consumer reaches the log end offset, although the last records were removed.
    assert_eq!(offsets(&mut host), [0]);
    let performed = host.performed;
    clean(&mut host);
    assert_eq!(host.performed, performed);
}

#[test]
fn batch_whose_offset_deltas_are_all_zero_is_compacted_in_the_order_of_its_records() {
    let mut builder = BatchBuilder::new(Compression::None);
    for (timestamp, (key, value)) in (1000..).zip([(1, 1), (2, 2), (1, 3)]) {
        let record = NewRecord {
            timestamp,
            key: Some(&[key]),
            value: Some(&[value]),
            headers: &HEADERS,
        };
        builder.append(&record).unwrap();
    }
    let built = builder.build().unwrap();
    let (header, records) = (BatchHeader::read(&built), Records::open(&built, 1 << 20));
    let records = records.unwrap();
    let zeroed = (records.iter().flatten()).map(|it| Record { offset: 0, ..it });
    let batch = Batch::retaining(header.unwrap(), zeroed, None).unwrap();

    // The tombstone expires only if the batch before it is compacted.
    let mut host = opened(compacted());
    append(&mut host, &batch.to_bytes());
    write(&mut host, &[(2, None)]);
    for _ in 0..2 {
        wait(&mut host, 5 * DAY_MS);
        clean(&mut host);
    }
    assert_eq!(rows(&mut host), [(2, 1, Some(3))]);
}

#[test]
fn removal_offset_is_exact_where_it_is_stored_and_an_upper_bound_elsewhere() {
    for (is_stored, after_restart) in [(true, 3), (false, 4)] {
        let mut host = opened(compacted());
        if is_stored {
            host.log.enable_removal_offset();
        }
        write(
            &mut host,
            &[(1, Some(1)), (2, Some(2)), (2, None), (3, Some(3))],
        );
        clean(&mut host);
        assert_eq!(host.log.removals(), Removals { end: 0, swaps: 0 });
        wait(&mut host, DAY_MS);
        clean(&mut host);
        assert_eq!(offsets(&mut host), [0, 3]);
        assert_eq!(host.log.removals(), Removals { end: 3, swaps: 1 });
        let entries = 1 + usize::from(is_stored);
        assert_eq!(host.files()["cleaner-checkpoint"].len(), 10 + 20 * entries);
        let (disk, hint) = host.stop();
        let host = Host::opened(disk, compacted(), hint);
        assert_eq!(host.log.removals().end, after_restart);
    }
}

#[test]
fn truncation_lowers_the_removal_offset_durably() {
    let mut host = half_cleaned();
    host.log.enable_removal_offset();
    clean(&mut host);
    assert!(host.log.removals().end > 10);
    host.with(|log, cx| log.truncate_to(cx, 10));
    host.flush_all();
    host.disk.crash(Keep::None);
    assert_eq!(
        Host::opened(host.disk, compacted(), fresh())
            .log
            .removals()
            .end,
        10
    );
}

#[test]
fn inherited_removal_offset_is_confirmed_only_when_durable() {
    let mut host = opened(compacted());
    host.log.enable_removal_offset();
    assert!(!host.with(|log, cx| log.raise_removal_offset(cx, 40)));
    host.flush_all();
    assert!(host.with(|log, cx| log.raise_removal_offset(cx, 40)));
    let hex: String = host.files()["cleaner-checkpoint"][6..]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    assert_eq!(
        hex,
        format!(
            "00000002{}0000000000000028{}",
            "ff".repeat(20),
            "ff".repeat(12)
        )
    );
    host.disk.crash(Keep::None);
    let host = Host::opened(host.disk, compacted(), fresh());
    assert_eq!(
        (host.log.removals().end, host.log.first_dirty_offset()),
        (40, 0)
    );
}

#[test]
fn pass_respects_high_watermark_minimum_lag_and_dirty_ratio() {
    let mut host = opened(compacted());
    fill(&mut host, 1, 20);
    let all = rows(&mut host);
    let (disk, hint) = host.stop();
    let mut host = Host::opened(disk, compacted(), hint);
    let bases: Vec<Offset> = host
        .log
        .probe()
        .segments
        .iter()
        .map(|segment| segment.0)
        .collect();
    let cleaned_below =
        |end: Offset| [&latest(&all[..end as usize]), &all[end as usize..]].concat();
    let mut config = LogConfig::default();
    clean_with(&mut host, &config, bases[2] - 1);
    assert_eq!(rows(&mut host), cleaned_below(bases[1]));
    config.min_cleanable_dirty_ppm = 990_000;
    clean_with(&mut host, &config, 60);
    assert_eq!(rows(&mut host), cleaned_below(bases[1]));
    config.min_cleanable_dirty_ppm = 0;
    config.min_compaction_lag_ms = host.now.wall.as_millis() - 1000 - bases[2];
    // The first two checks read the time index and the batches.
    clean_with(&mut host, &config, 60);
    clean_with(&mut host, &config, 60);
    assert_eq!(rows(&mut host), cleaned_below(bases[2]));
}

#[test]
fn min_lag_of_records_without_timestamps_counts_from_the_last_write() {
    let mut host = opened(compacted());
    let write = |host: &mut Host| {
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(&NewRecord::new(-1, Some(b"key"), Some(b"value")))
            .unwrap();
        host.append(&batch.build().unwrap()).unwrap();
        host.flush_all();
    };
    write(&mut host);
    wait(&mut host, 5_000);
    while host.log.segments().len() == 1 {
        write(&mut host);
    }
    let (end, size) = (host.log.end(), host.log.segments()[0].size);
    let config = LogConfig {
        min_compaction_lag_ms: 4_000,
        ..LogConfig::default()
    };
    clean_with(&mut host, &config, end);
    assert_eq!(host.log.segments()[0].size, size);
    wait(&mut host, 4_000);
    clean_with(&mut host, &config, end);
    assert!(host.log.segments()[0].size < size);
}

#[test]
fn crash_at_every_operation_of_a_pass_and_of_its_recovery_changes_no_key() {
    let mut host = half_cleaned();
    let (before, end, epochs) = (rows(&mut host), host.log.end(), host.log.probe().epochs);
    let (now, (disk, hint)) = (host.now, host.stop());
    let mut swaps = 0;
    for budget in 0.. {
        let mut host = Host::opened(disk.clone(), compacted(), hint);
        (host.now, host.budget, host.order) = (now, budget, Some(Draw(budget + 1)));
        host.log.set_fully_replicated(true);
        host.log.enable_removal_offset();
        let is_complete = clean(&mut host);
        for keep in [
            Keep::All,
            Keep::None,
            Keep::Some(budget * 77),
            Keep::Some(budget * 1031 + 9),
        ] {
            let hint = after_crash(end, if budget % 2 == 0 { 0 } else { end });
            let mut disk = host.disk.clone();
            disk.crash(keep);
            let has_swap = disk
                .names(&dir())
                .iter()
                .any(|name| name.ends_with(".swap"));
            swaps += u32::from(has_swap);
            for second in 0..if has_swap { 22 } else { 1 } {
                // The policy has changed to `delete` meanwhile.
                let mut host = Host::on(disk.clone(), small_config(), hint);
                host.budget = second;
                host.open();
                host.run();
                host.disk.crash(if has_swap {
                    Keep::Some(budget * 131 + second * 2)
                } else {
                    Keep::All
                });
                let mut host = Host::opened(host.disk, small_config(), hint);
                let context = format!("{budget} {keep:?} {second} {:?}", host.files().keys());
                assert_eq!(
                    (host.log.start(), host.log.end()),
                    (0, end),
                    "{context} {:?}",
                    host.events
                );
                let after = rows(&mut host);
                assert_eq!(live(&after), live(&before), "{context}");
                assert!(after.iter().all(|row| before.contains(row)), "{context}");
                assert_eq!(host.log.probe().epochs, epochs, "{context}");
                let mut removed = latest(&before)
                    .into_iter()
                    .filter(|row| !after.contains(row));
                assert!(
                    removed.all(|row| row.0 < host.log.removals().end),
                    "{context}"
                );
                assert!(
                    ![".swap", ".cleaned", ".deleted"]
                        .iter()
                        .any(|suffix| context.contains(suffix)),
                    "{context}"
                );
            }
        }
        if is_complete {
            break;
        }
    }
    assert!(swaps > 50, "{swaps}");
}

#[test]
fn reads_deletion_and_truncation_work_at_every_operation_of_a_pass() {
    let mut host = half_cleaned();
    let (before, end) = (rows(&mut host), host.log.end());
    let (disk, hint) = host.stop();
    for budget in 0.. {
        let mut host = Host::opened(disk.clone(), compacted(), hint);
        (host.budget, host.order) = (budget, Some(Draw(budget + 1)));
        start(&mut host, &short_max_lag(), end - 3, 4096);
        if finish(&mut host) {
            assert!(budget > 30);
            break;
        }
        host.budget = u64::MAX;
        for offset in 0..end {
            let request = host.request(offset);
            host.with(|log, cx| log.read(cx, request));
        }
        host.run();
        let is_read = |event: &&LogEvent| matches!(event, LogEvent::ReadDone { result: Ok(slice), .. } if slice.size > 0);
        assert_eq!(host.events.iter().filter(is_read).count() as i64, end);
        let retained = if budget % 2 == 0 {
            host.with(|log, cx| log.delete_before(cx, 54, StartReason::DeleteRecords));
            54..end
        } else {
            host.with(|log, cx| log.truncate_to(cx, end - 3));
            0..end - 3
        };
        finish(&mut host);
        let expected: Vec<Row> = before
            .iter()
            .copied()
            .filter(|row| retained.contains(&row.0))
            .collect();
        let (disk, hint) = host.stop();
        assert_eq!(
            latest(&rows(&mut Host::opened(disk, compacted(), hint))),
            latest(&expected),
            "{budget}"
        );
    }
}

#[test]
fn fetched_range_of_a_replaced_segment_stays_readable_for_the_delete_delay() {
    let mut host = opened(compacted());
    fill(&mut host, 1, 12);
    let request = host.request(0);
    let slice = host.read(request).unwrap();
    let bytes = host.bytes(&slice);
    clean(&mut host);
    assert_eq!(host.bytes(&slice), bytes);
    while let Some(deadline) = host.log.deadline() {
        host.now.instant = deadline;
        host.with(|log, cx| log.on_timeout(cx));
        host.run();
    }
    assert_eq!(host.disk.open_files(), 3 * host.log.probe().segments.len());
    assert!(host.files().keys().all(|name| !name.ends_with(".deleted")));
}

#[test]
fn full_disk_delays_compaction_and_loses_nothing() {
    let predicates: [FailPredicate; 3] = [
        |op| matches!(op, FileOp::Open { path, .. } if path.name().ends_with(".index.cleaned")),
        |op| matches!(op, FileOp::Write { data, .. } if data.leaves_reserve),
        |op| matches!(op, FileOp::Rename { to, .. } if to.name().ends_with(".log")),
    ];
    for predicate in predicates {
        let mut host = opened(compacted());
        fill(&mut host, 1, 12);
        let expected = latest(&rows(&mut host));
        (host.fail, host.budget) = (Some((predicate, FaultKind::NoSpace)), 300);
        if clean(&mut host) {
            assert!(host.files().keys().all(|name| !name.ends_with(".cleaned")));
        }
        assert_eq!(host.log.first_dirty_offset(), 0);
        (host.fail, host.budget) = (None, u64::MAX);
        clean(&mut host);
        assert_eq!(rows(&mut host), expected);
    }
}

#[test]
fn corrupt_segment_or_swap_takes_the_log_offline_with_its_files_intact() {
    for name in ["00000000000000000000.log", "00000000000000000000.log.swap"] {
        let mut host = opened(compacted());
        fill(&mut host, 1, 12);
        let mut bytes = host.files()["00000000000000000000.log"].clone();
        bytes[70] ^= 1;
        let (mut disk, hint) = host.stop();
        disk.perform(
            &FileOp::Open {
                file: FileId(u64::MAX),
                path: dir().join(name),
                create: true,
            },
            0,
        )
        .unwrap();
        disk.overwrite(&dir().join(name), Some(bytes));
        let before = disk.files(&dir());
        let mut host = Host::opened(disk, compacted(), hint);
        clean(&mut host);
        assert!(host.log.is_offline());
        assert!(
            before
                .iter()
                .all(|(name, bytes)| host.files()[name] == *bytes)
        );
    }
}

fn replicate(leader: &mut Host, config: LogConfig) -> Host {
    let mut follower = opened(config);
    assert!(!follower.with(|log, cx| log.allow_gaps(cx)));
    follower.run();
    for batch in BatchIter::new(&leader.read_all().unwrap(), 0) {
        let batch = AppendBatch::split(&Bytes::copy_from_slice(batch.unwrap().bytes())).unwrap();
        follower
            .with(|log, cx| log.append_as_is(cx, batch))
            .unwrap();
    }
    follower.flush_all();
    follower
}

#[test]
fn follower_distinguishes_gaps_from_lost_writes_and_truncates_into_them() {
    let mut leader = half_cleaned();
    clean(&mut leader);
    let all = rows(&mut leader);
    let config = LogConfig {
        segment_bytes: 200,
        ..small_config()
    };
    let follower = replicate(&mut leader, config.clone());
    assert_eq!(follower.log.probe().epochs, leader.log.probe().epochs);
    let second = follower.log.probe().segments[1].0;
    let (mut disk, hint) = follower.stop();
    for offset in 0..leader.log.end() {
        let mut follower = Host::opened(disk.clone(), config.clone(), after_crash(0, 0));
        assert_eq!((follower.log.start(), follower.log.end()), (0, hint.synced));
        let lower_bound = follower.log.end_after_truncation(offset, false);
        follower.with(|log, cx| log.truncate_to(cx, offset));
        follower.run();
        assert!((lower_bound..=offset).contains(&follower.log.end()));
        assert_eq!(
            rows(&mut follower),
            all[..all.partition_point(|row| row.0 < follower.log.end())]
        );
    }
    disk.overwrite(&dir().join(&format!("{second:020}.log")), None);
    assert_eq!(
        Host::opened(disk, compacted(), after_crash(0, 0)).log.end(),
        second
    );
}

pub(super) fn send(host: &mut Host, producer_id: i64, key: u8) {
    let producer = ProducerState {
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
    };
    let builder = BatchBuilder::new(Compression::None).producer(producer);
    write_with(host, builder.transactional(true), &[(key, Some(1))]);
}

pub(super) fn end(host: &mut Host, producer_id: i64, is_commit: bool) {
    let marker = Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
        is_commit,
    };
    append(host, &marker.to_batch(1000).to_bytes());
}

#[test]
fn committed_record_within_the_aborted_transaction_of_another_producer_stays() {
    let mut host = opened(compacted());
    send(&mut host, 1, 7);
    send(&mut host, 2, 8);
    end(&mut host, 2, true);
    end(&mut host, 1, false);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [1, 2, 3]);
}

#[test]
fn records_that_replace_a_truncated_clean_range_are_dirty() {
    let mut host = opened(compacted());
    for key in 0..6 {
        write(&mut host, &[(key, Some(1))]);
    }
    clean(&mut host);
    assert_eq!(host.log.first_dirty_offset(), 6);
    host.with(|log, cx| log.truncate_to(cx, 3));
    host.flush_all();
    for value in 0..5 {
        write(&mut host, &[(9, Some(value))]);
    }
    assert!(host.log.first_dirty_offset() <= 3);
}

#[test]
fn aborted_records_are_removed_and_markers_outlive_their_records() {
    let config = LogConfig {
        segment_bytes: 100,
        ..compacted()
    };
    let mut host = opened(config.clone());
    send(&mut host, 1, 7);
    end(&mut host, 1, true);
    send(&mut host, 2, 7);
    send(&mut host, 3, 8);
    end(&mut host, 3, true);
    write(&mut host, &[(8, Some(2))]);
    clean(&mut host);
    assert_eq!(
        offsets(&mut host),
        [0, 1, 2, 3, 4, 5],
        "an open transaction stops the cleaner"
    );
    end(&mut host, 2, false);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [0, 1, 4, 5, 6]);
    let follower = replicate(&mut host, config.clone());
    assert!((1..=3).all(|id| follower.log.producers().get(id).unwrap().batches().len() == 1));
    assert_eq!(follower.log.last_stable_offset(7), 7);

    host.log.expire_producers(i64::MAX);
    write(&mut host, &[(9, Some(1))]);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [0, 1, 4, 5, 6, 7]);
    wait(&mut host, DAY_MS);
    clean(&mut host);
    assert_eq!(offsets(&mut host), [0, 1, 5, 7]);
    assert_eq!(host.log.aborted_transactions(0, 8).count(), 0);
    assert_eq!(replicate(&mut host, config).log.last_stable_offset(8), 8);
}

#[test]
fn cleaner_checkpoint_of_records_from_another_epoch_is_ignored() {
    let mut cleaned = opened(compacted());
    (0..6).for_each(|key| write(&mut cleaned, &[(key, Some(1))]));
    clean(&mut cleaned);
    let checkpoint = cleaned.files().remove("cleaner-checkpoint").unwrap();
    for (epoch, first_dirty) in [(1, 6), (2, 0)] {
        let mut host = opened(compacted());
        for at in 0..4 {
            let batch = AppendBatch::split(&super::host::batch(at)).unwrap();
            let appended = host.with(|log, cx| log.append(cx, batch, Epoch(epoch)));
            appended.unwrap();
        }
        let (mut disk, hint) = host.stop();
        disk.put("orders-0/cleaner-checkpoint", &checkpoint);
        let host = Host::opened(disk, compacted(), hint);
        assert_eq!(host.log.first_dirty_offset(), first_dirty);
    }
}

#[test]
fn compaction_rebuilds_an_empty_time_index() {
    let mut host = opened(compacted());
    fill(&mut host, 1, 20);
    let expected = latest(&rows(&mut host));
    let (mut disk, hint) = host.stop();
    disk.tamper(&format!("orders-0/{:020}.timeindex", 0), Vec::clear);
    let mut host = Host::opened(disk, compacted(), hint);
    (0..3).for_each(|_| assert!(clean(&mut host)));
    assert_eq!(rows(&mut host), expected);
}

#[test]
fn flipped_bit_in_a_time_index_does_not_extend_the_min_lag() {
    let mut host = opened(compacted());
    fill(&mut host, 1, 20);
    let (now, (mut disk, hint)) = (host.now, host.stop());
    let path = format!("orders-0/{:020}.timeindex", 0);
    disk.tamper(&path, |index| super::trimming::postdate_last_entry(index));
    let mut host = Host::opened(disk, compacted(), hint);
    host.now = now;
    let config = LogConfig {
        min_compaction_lag_ms: 1,
        ..LogConfig::default()
    };
    let end = host.log.end();
    (0..3).for_each(|_| assert!(clean_with(&mut host, &config, end)));
    assert!(host.log.first_dirty_offset() > 0);
}
