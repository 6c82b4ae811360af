//! File ranges that are planned from positions, against a model of the batches.

use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::host::{Host, fresh, small_config};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    config::LogConfig,
    log::{Listing, RangeOptions, ReadForm, ReadRequest},
    storage::{FaultKind, FileOp},
};

fn batch(records: usize, value_bytes: usize) -> Bytes {
    let (mut builder, value) = (BatchBuilder::new(Compression::None), vec![1; value_bytes]);
    for _ in 0..records {
        builder
            .append(&NewRecord::new(1, None, Some(&value)))
            .unwrap();
    }
    builder.build().unwrap()
}

/// Returns a log that has forgotten its newest batches.
fn reopened(config: LogConfig, batches: &[Bytes]) -> Host {
    let mut host = Host::new(config.clone(), fresh());
    host.open();
    host.run();
    for batch in batches {
        host.append(batch).unwrap();
        host.run();
    }
    let (disk, hint) = host.stop();
    Host::opened(disk, config, hint)
}

fn config(segment_bytes: u32, index_interval_bytes: u32) -> LogConfig {
    LogConfig {
        segment_bytes,
        index_interval_bytes,
        segment_index_bytes: 1 << 20,
        max_message_bytes: 1 << 20,
        ..small_config()
    }
}

#[test]
fn range_has_the_same_batches_as_a_read_of_bytes() {
    for seed in 0..30 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let sizes = [[1, 20], [1, 3_000], [500, 4_000]][seed as usize % 3];
        let batches = Vec::from_iter(
            (0..150).map(|_| batch(random.random_range(1..5), sizes[random.random_range(0..2)])),
        );
        let interval = [1, 300, 4_096, 100_000][random.random_range(0..4)];
        let mut host = reopened(
            config([20_000, 1 << 20][seed as usize % 2], interval),
            &batches,
        );

        let (end, mut offset) = (host.log.end(), 0);
        for _ in 0..100 {
            if offset >= end || random.random_bool(0.3) {
                offset = random.random_range(0..end);
            }
            let request = ReadRequest {
                max_bytes: 1 << random.random_range(0..16),
                min_one_batch: random.random_bool(0.7),
                limit: random.random_range(offset..end + 50),
                ..host.request(offset)
            };
            let range = host.read(request).unwrap();
            let bytes = host
                .read(ReadRequest {
                    form: ReadForm::Bytes,
                    ..request
                })
                .unwrap();
            let (sent, read) = (host.bytes(&range), host.bytes(&bytes));
            // One read of bytes may end early after a long search.
            assert!(
                sent.starts_with(&read) && sent.is_empty() == read.is_empty(),
                "{seed}: {request:?}"
            );
            assert!(
                sent.len() <= request.max_bytes as usize || sent == read,
                "{seed}: {request:?}"
            );
            assert!(range.next_offset <= request.limit, "{seed}: {request:?}");
            offset = range.next_offset;
        }
    }
}

#[test]
fn sequential_fetches_read_a_small_part_of_what_they_locate() {
    // In the active segment and in sealed ones.
    for (value_bytes, segment_bytes) in [
        (50, 1 << 30),
        (50, 900_000),
        (15_000, 1 << 30),
        (15_000, 900_000),
    ] {
        let batches = vec![batch(1, value_bytes); 2_000_000 / (value_bytes + 300)];
        let mut host = reopened(config(segment_bytes, 4_096), &batches);
        let (before, mut offset, mut located) = (host.read_bytes, 0, 0);
        while offset < host.log.end() {
            let request = ReadRequest {
                max_bytes: 100_000,
                ..host.request(offset)
            };
            let slice = host.read(request).unwrap();
            (offset, located) = (slice.next_offset, located + slice.size);
        }
        assert_eq!(located, batches.len() * batches[0].len());
        let read = (host.read_bytes - before) as usize;
        assert!(
            read < located / 20,
            "{value_bytes}, {segment_bytes}: {read} of {located}"
        );
    }
}

#[test]
fn batch_that_does_not_fit_costs_only_its_header() {
    let mut host = reopened(config(1 << 30, 4_096), &vec![batch(1, 300_000); 3]);
    let before = host.read_bytes;
    let request = ReadRequest {
        max_bytes: 200_000,
        min_one_batch: false,
        ..host.request(0)
    };
    assert_eq!(host.read(request).unwrap().size, 0);
    assert_eq!(host.read_bytes - before, 61);
}

#[test]
fn recheck_finds_a_fault_anywhere_in_a_range_and_leaves_an_intact_log_in_service() {
    let mut host = reopened(config(1 << 30, 4_096), &vec![batch(1, 300_000); 10]);
    host.with(|log, cx| log.recheck(cx, 0..10));
    assert!(host.run() && host.log.is_open());

    let is_late_read = |op: &FileOp| matches!(op, FileOp::Read { at, len, .. } if at + u64::from(*len) > 2_900_000);
    host.fail = Some((is_late_read, FaultKind::Io));
    host.with(|log, cx| log.recheck(cx, 0..10));
    assert!(host.run() && !host.log.is_open());
}

#[test]
fn listing_has_the_headers_of_the_wanted_records() {
    let mut host = reopened(config(1 << 30, 4_096), &vec![batch(2, 20_000); 10]);
    let listing = Some(Listing {
        until: 7,
        verifies_transactional: true,
    });
    let form = ReadForm::Range(RangeOptions {
        listing,
        ..RangeOptions::default()
    });
    let (before, request) = (host.read_bytes, host.request(3));
    let slice = host.read(ReadRequest { form, ..request }).unwrap();

    let bases = Vec::from_iter(slice.headers.iter().map(|header| header[7]));
    assert_eq!((&bases[..], slice.next_offset), (&[2, 4, 6][..], 8));
    assert!(
        host.read_bytes - before < 500,
        "{}",
        host.read_bytes - before
    );
    let size = slice.size / 3;
    let second = host
        .disk
        .send(&[slice.select(size..2 * size, 4..6)])
        .unwrap();
    assert_eq!(second, host.bytes(&slice)[size..2 * size]);
}
