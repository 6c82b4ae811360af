//! Consumers share the verification of a range, but only briefly, and only while its bytes stay the same.

use super::{
    disk::{Disk, Draw},
    host::{Host, batch_of, dir, fresh},
};
use crate::{batch::CompressionType, config::LogConfig, ids::Offset, log::ReadRequest};

const SEGMENT: &str = "00000000000000000000.log";

fn append(host: &mut Host, draw: &mut Draw, batches: usize) {
    for _ in 0..batches {
        let timestamps = vec![1_000; 1 + draw.below(500) as usize];
        host.append(&batch_of(
            &timestamps,
            draw.below(1_000) as i64,
            CompressionType::None,
        ))
        .unwrap();
    }
    host.flush_all();
}

fn pass_trust(host: &mut Host) {
    host.now.instant = host.now.instant.plus_millis(2_000);
}

/// About 1 MB in three segments.
fn backlog(draw: &mut Draw) -> Host {
    let config = LogConfig {
        segment_bytes: 400_000,
        ..LogConfig::default()
    };
    let mut host = Host::opened(Disk::new(), config, fresh());
    append(&mut host, draw, 200);
    pass_trust(&mut host);
    host
}

fn stored(host: &Host) -> Vec<u8> {
    let segments = host
        .files()
        .into_iter()
        .filter(|(name, _)| name.ends_with(".log"));
    segments.flat_map(|(_, bytes)| bytes).collect()
}

/// Reads from the start in fetches of random sizes.
fn consume(host: &mut Host, draw: &mut Draw, limit: Offset) -> Vec<u8> {
    let (mut all, mut offset) = (Vec::new(), 0);
    loop {
        let max_bytes = 20_000 + draw.below(200_000) as u32;
        let request = ReadRequest {
            max_bytes,
            limit,
            ..host.request(offset)
        };
        let slice = host.read(request).unwrap();
        if slice.size == 0 {
            return all;
        }
        assert!(slice.size <= max_bytes as usize && slice.next_offset <= limit);
        all.extend(host.bytes(&slice));
        offset = slice.next_offset;
    }
}

#[test]
fn second_consumer_needs_no_read_but_a_follower_does() {
    let host = &mut backlog(&mut Draw(1));
    let first = host.read_all().unwrap();
    let reads = host.reads;
    assert!(host.read_all().unwrap() == first);
    assert_eq!(host.reads, reads);
    let request = ReadRequest {
        settled: 0,
        ..host.request(0)
    };
    host.read(request).unwrap();
    assert_eq!(host.reads, reads + 1);
}

#[test]
fn range_is_verified_again_after_two_seconds_however_often_it_was_served() {
    let host = &mut backlog(&mut Draw(2));
    for _ in 0..4 {
        host.read_all().unwrap();
        host.now.instant = host.now.instant.plus_millis(500);
    }
    let before = host.read_bytes;
    let size = host.read_all().unwrap().len();
    assert!(host.read_bytes - before >= size as u64);
}

#[test]
fn change_of_the_file_ends_the_sharing_at_once() {
    let host = &mut backlog(&mut Draw(2));
    host.read_all().unwrap();
    let mut bytes = host.files()[SEGMENT].clone();
    bytes[200_000] ^= 1;
    host.disk.overwrite(&dir().join(SEGMENT), Some(bytes));
    assert!(host.read_all().is_err());
}

#[test]
fn batch_between_two_verified_ranges_is_not_trusted() {
    let host = &mut backlog(&mut Draw(3));
    let read = |host: &mut Host, offset, max_bytes| {
        let request = ReadRequest {
            max_bytes,
            ..host.request(offset)
        };
        host.read(request).unwrap()
    };
    let before = read(host, 0, 100_000);
    let between = read(host, before.next_offset, 1);
    let mut bytes = host.files()[SEGMENT].clone();
    bytes[before.size + between.size - 1] ^= 1;
    host.disk.overwrite(&dir().join(SEGMENT), Some(bytes));
    read(host, 0, 100_000);
    read(host, between.next_offset, 100_000);
    assert!(host.read_all().is_err());
}

#[test]
fn consumers_with_other_limits_get_the_stored_bytes_across_truncations() {
    for seed in 1..6 {
        let draw = &mut Draw(seed);
        let host = &mut backlog(draw);
        for _ in 0..3 {
            let (expected, middle) = (stored(host), draw.below(host.log.end() as u64) as Offset);
            for _ in 0..3 {
                assert!(
                    expected.starts_with(&consume(host, draw, middle)),
                    "seed {seed}"
                );
                assert!(expected == consume(host, draw, Offset::MAX), "seed {seed}");
            }
            host.with(|log, cx| log.truncate_to(cx, middle));
            host.run();
            append(host, draw, 90);
        }
    }
}
