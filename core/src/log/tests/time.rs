//! Timestamp lookups, checked against a linear search.

use crate::{
    batch::CompressionType,
    config::LogConfig,
    event::StartReason,
    log::{FoundOffset, LogEvent, LookupOutcome, LookupTarget, ReadId},
};

use super::{
    disk::Draw,
    host::{Host, batch_of, fresh, small_config},
};

const CODECS: [CompressionType; 5] = [
    CompressionType::None,
    CompressionType::Gzip,
    CompressionType::Snappy,
    CompressionType::Lz4,
    CompressionType::Zstd,
];

/// Appends batches with random timestamps; returns each record's timestamp in offset order.
fn random_log(seed: u64, is_unordered: bool) -> (Host, Vec<i64>) {
    let mut rng = Draw(seed);
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    let mut all = Vec::new();
    for at in 0..50 {
        let base = if is_unordered {
            i64::try_from(rng.below(500)).unwrap()
        } else {
            at * 10
        };
        let count = 1 + rng.below(3);
        let timestamps: Vec<i64> = (0..count)
            .map(|_| base + i64::try_from(rng.below(12)).unwrap())
            .collect();
        let codec = CODECS[usize::try_from(rng.below(5)).unwrap()];
        host.append(&batch_of(&timestamps, at, codec)).unwrap();
        all.extend(timestamps);
    }
    host.run();
    (host, all)
}

/// Returns the offset and timestamp of the first record at or after `target`, as Kafka does.
fn linear_search(all: &[i64], target: i64, start: usize) -> Option<(i64, i64)> {
    let offset = (start..all.len()).find(|offset| all[*offset] >= target)?;
    Some((i64::try_from(offset).unwrap(), all[offset]))
}

fn offset_and_timestamp(found: Option<FoundOffset>) -> Option<(i64, i64)> {
    found.map(|found| (found.offset, found.timestamp))
}

fn check(host: &mut Host, all: &[i64], context: &str) {
    let start = usize::try_from(host.log.start()).unwrap();
    for target in -2..520 {
        let found = host.lookup(LookupTarget::Timestamp(target)).unwrap();
        assert_eq!(
            offset_and_timestamp(found),
            linear_search(all, target, start),
            "{context} target {target}"
        );
    }
    let max = all.iter().max().copied().unwrap();
    let first = all.iter().position(|timestamp| *timestamp == max).unwrap();
    let found = host.lookup(LookupTarget::MaxTimestamp).unwrap();
    assert_eq!(
        offset_and_timestamp(found),
        Some((i64::try_from(first).unwrap(), max)),
        "{context}"
    );
}

#[test]
fn first_record_at_or_after_a_time_is_found_in_memory_and_on_disk() {
    for seed in 1..6 {
        for is_unordered in [false, true] {
            let context = format!("seed {seed} unordered {is_unordered}");
            let (mut host, all) = random_log(seed, is_unordered);
            check(&mut host, &all, &context);
            host.flush_all();
            check(&mut host, &all, &context);
            let (disk, hint) = host.stop();
            let mut host = Host::opened(disk, small_config(), hint);
            check(&mut host, &all, &format!("{context} reopened"));
            host.with(|log, cx| log.delete_before(cx, 33, StartReason::DeleteRecords));
            host.run();
            let start = usize::try_from(host.log.start()).unwrap();
            for target in 0..520 {
                let found = host.lookup(LookupTarget::Timestamp(target)).unwrap();
                assert_eq!(
                    offset_and_timestamp(found),
                    linear_search(&all, target, start),
                    "{context} deleted {target}"
                );
            }
        }
    }
}

/// The deletion comes after each number of the lookup's file operations.
#[test]
fn lookup_goes_on_when_its_segment_is_deleted() {
    const START: usize = 70;
    for (seed, steps) in (1..6).flat_map(|seed| (0..80).map(move |steps| (seed, steps))) {
        for target in [LookupTarget::MaxTimestamp, LookupTarget::Timestamp(400)] {
            let (host, all) = random_log(seed, true);
            let (disk, hint) = host.stop();
            let mut host = Host::opened(disk, small_config(), hint);
            let outcome = host.with(|log, cx| log.lookup_time(cx, ReadId(1), target));
            assert!(matches!(outcome, LookupOutcome::Pending));
            host.budget = steps;
            host.run();
            host.with(|log, cx| log.delete_before(cx, START as i64, StartReason::DeleteRecords));
            host.budget = u64::MAX;
            host.run();
            let found = host.events.iter().find_map(|event| match event {
                LogEvent::LookupDone { result, .. } => Some(offset_and_timestamp(result.unwrap())),
                _ => None,
            });
            let found = found.expect("the lookup completes");
            let is_right = match target {
                LookupTarget::Timestamp(time) => [0, START]
                    .iter()
                    .any(|start| linear_search(&all, time, *start) == found),
                // It may be that of a deleted record.
                _ => found.map(|(_, time)| time) >= all[START..].iter().max().copied(),
            };
            assert!(is_right, "{seed} {steps} {target:?} {found:?}");
        }
    }
}

#[test]
fn lookup_is_independent_of_the_previous_read_position() {
    let config = LogConfig {
        index_interval_bytes: 1000,
        ..LogConfig::default()
    };
    let mut host = Host::new(config.clone(), fresh());
    host.open();
    host.run();
    let all: Vec<i64> = (0..400).map(|at| at * 10).collect();
    for (pair, at) in all.chunks(2).zip(0..) {
        let batch = batch_of(pair, at, CompressionType::None);
        host.append(&batch).unwrap();
    }
    host.run();
    let (disk, hint) = host.stop();
    let mut host = Host::opened(disk, config, hint);
    for max_bytes in (100..6_000).step_by(100) {
        let request = crate::log::ReadRequest {
            max_bytes,
            ..host.request(0)
        };
        host.read(request).unwrap();
        for (time, offset) in all.iter().zip(0..) {
            let found = host.lookup(LookupTarget::Timestamp(*time)).unwrap();
            assert_eq!(
                offset_and_timestamp(found),
                Some((offset, *time)),
                "after {max_bytes}"
            );
        }
    }
}

#[test]
fn batch_with_an_inflated_max_timestamp_ends_the_search() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    for at in 0..3 {
        let mut batch = batch_of(&[10, 20], at, CompressionType::Zstd).to_vec();
        batch[35..43].copy_from_slice(&90_i64.to_be_bytes());
        let crc = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        host.append(&batch.into()).unwrap();
    }
    host.run();
    let found = host.lookup(LookupTarget::Timestamp(50)).unwrap();
    assert_eq!(
        offset_and_timestamp(found),
        Some((0, 90)),
        "the header's max timestamp is trusted"
    );
    let found = host.lookup(LookupTarget::Timestamp(15)).unwrap();
    assert_eq!(offset_and_timestamp(found), Some((1, 20)));
}

#[test]
fn earliest_and_latest_have_an_epoch_and_no_timestamp() {
    let (mut host, all) = random_log(3, false);
    let earliest = host.lookup(LookupTarget::Earliest).unwrap().unwrap();
    assert_eq!((earliest.offset, earliest.timestamp), (0, -1));
    assert_eq!(earliest.epoch, Some(crate::ids::Epoch(1)));
    let latest = host.lookup(LookupTarget::Latest).unwrap().unwrap();
    assert_eq!(latest.offset, i64::try_from(all.len()).unwrap());
}

#[test]
fn lookup_cost_does_not_grow_with_the_log() {
    let mut costs = Vec::new();
    for batches in [200, 20_000] {
        let config = LogConfig {
            index_interval_bytes: 256,
            segment_bytes: 1 << 30,
            ..LogConfig::default()
        };
        let mut host = Host::new(config.clone(), fresh());
        host.open();
        host.run();
        for at in 0..batches {
            host.append(&batch_of(&[at * 10], at, CompressionType::None))
                .unwrap();
        }
        host.run();
        let (disk, hint) = host.stop();
        let mut host = Host::opened(disk, config, hint);
        let (reads, bytes) = (host.reads, host.read_bytes);
        let request = crate::log::ReadRequest {
            max_bytes: 1000,
            ..host.request(batches / 3)
        };
        host.read(request).unwrap();
        let found = host
            .lookup(LookupTarget::Timestamp(batches / 2 * 10))
            .unwrap();
        assert_eq!(found.map(|found| found.offset), Some(batches / 2));
        costs.push((host.reads - reads, host.read_bytes - bytes));
    }
    assert!(costs[1].0 <= costs[0].0 + 2, "{costs:?}");
}
