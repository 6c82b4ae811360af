//! The boundaries of what retention and sweeps may delete.

use super::*;
use crate::{
    config::tiering::{TierConfig, TierLimit},
    controller::{image::Manifest, records::RemoteLogV1},
    remote::tests::index,
};

/// Returns three segments of 10 offsets and 100 bytes, which were uploaded at time 6.
fn manifest(max_timestamps: [i64; 3]) -> Manifest {
    let mut manifest = Manifest::default();
    for (base, max_timestamp) in [0, 10, 20].into_iter().zip(max_timestamps) {
        let mut index = index(base..base + 10, 1, 1);
        index.segment.max_timestamp = max_timestamp;
        manifest.apply(&index.record());
    }
    manifest
}

fn expired(
    manifest: &Manifest,
    (ms, bytes): (Option<i64>, Option<i64>),
    other_bytes: u64,
    now_ms: i64,
) -> usize {
    let limit = |total| TierLimit { total, local: None };
    let config = TierConfig {
        is_copy_disabled: false,
        ms: limit(ms),
        bytes: limit(bytes),
    };
    let now = Timestamp::from_millis(now_ms);
    expired_segments(manifest, config, other_bytes, now).count()
}

#[test]
fn only_a_leader_deletes_and_only_what_is_committed_and_uploaded() {
    let manifest = manifest([5; 3]);
    for (is_leader, high_watermark, remote, end) in [
        (false, 50, None, 0),
        (false, 50, Some(&manifest), 0),
        (true, 50, None, 50),
        (true, 50, Some(&manifest), 30),
        (true, 25, Some(&manifest), 25),
    ] {
        assert_eq!(retention_end(is_leader, high_watermark, remote), end);
    }
}

#[test]
fn local_records_go_only_in_whole_remote_segments() {
    let manifest = manifest([5; 3]);
    let second = manifest.segments().nth(1).unwrap();
    for (local_start, wanted, step) in [
        (10, 19, LocalStep::Wait),
        (10, 20, LocalStep::Prove(second)),
        (30, 50, LocalStep::Wait),
    ] {
        let next = local_step(&manifest, local_start, wanted, PlantedSet::NONE);
        assert_eq!(next, step, "{local_start} to {wanted}");
    }
}

#[test]
fn retention_by_size_leaves_at_least_the_limit_in_both_tiers() {
    let manifest = manifest([5; 3]);
    for (limit, other_bytes, count) in [(201, 0, 0), (200, 0, 1), (200, 100, 2), (0, 0, 3)] {
        let expired = expired(&manifest, (None, Some(limit)), other_bytes, NOON);
        assert_eq!(expired, count, "{limit} with {other_bytes}");
    }
}

#[test]
fn retention_by_age_counts_from_the_newest_record_or_else_the_upload() {
    for (max_timestamps, now_ms, count) in [
        ([20, 30, 40], 130, 1),
        ([20, 30, 40], 131, 2),
        ([20, 90, 20], 131, 1),
        ([-1; 3], 106, 0),
        ([-1; 3], 107, 3),
        ([0; 3], 101, 3),
    ] {
        let expired = expired(&manifest(max_timestamps), (Some(100), None), 0, now_ms);
        assert_eq!(expired, count, "{max_timestamps:?} at {now_ms}");
    }
}

#[test]
fn object_is_garbage_only_below_the_start_or_beside_a_committed_rival() {
    let mut image = image_with(&[]);
    let record = RemoteLogV1 {
        start: 10,
        ..index(20..30, 1, 1).record()
    };
    replay(&mut image, record);
    for (offsets, attempt, expected) in [
        (0..10, 2, true),
        (10..20, 2, false),
        (20..30, 1, false),
        (20..30, 2, true),
        (30..40, 2, false),
    ] {
        let name = index(offsets, 1, attempt).name();
        let is_garbage = is_garbage(&image, name, PlantedSet::NONE);
        assert_eq!(is_garbage, expected, "{name:?}");
    }
}
