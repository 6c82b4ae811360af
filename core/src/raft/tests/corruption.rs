//! Tests on-disk corruption: the replica repairs it, continues or fails with a specific error, and emits only committed records.

use crate::{log::tests::disk::Keep, raft::RaftConfig, storage::FaultKind};

use super::host::{DIRECTORY, Host, World, config};

/// The directory of a killed process, with a snapshot and several segments of later records.
fn used_directory() -> World {
    let mut world = World::new(21);
    let mut host = world.start_well(small());
    for at in 0..10 {
        let record = format!("{at} {}", "x".repeat(50));
        host.append(&mut world, &[&record]).expect("a leader");
        host.settle(&mut world);
    }
    assert!(host.raft.probe().latest_snapshot.is_some());
    host.end(&mut world);
    world.disk.kill();
    world
}

fn small() -> RaftConfig {
    RaftConfig {
        segment_bytes: 400,
        max_record_bytes_between_snapshots: 700,
        ..config()
    }
}

/// Starts on a corrupt directory, and returns whether startup failed.
fn fails_to_start(world: &mut World, what: &str) -> bool {
    let mut host = world.start(small());
    host.settle(world);
    if let Some(message) = &host.fatal {
        assert!(
            message.contains(DIRECTORY) || message.contains("metadata log"),
            "{message}"
        );
        assert!(!host.raft.is_leader());
        return true;
    }
    assert!(host.raft.is_leader(), "{what}");
    assert_eq!(host.state, world.acknowledged, "{what}");
    false
}

#[test]
fn no_corrupt_byte_in_the_directory_loses_or_changes_a_committed_record() {
    let world = used_directory();
    let mut failures = 0;
    for file in world.disk.paths_in(DIRECTORY) {
        for at in 0..world.disk.durable_content(&file).map_or(0, <[u8]>::len) {
            let mut corrupt = world.clone();
            corrupt.disk.tamper(&file, |bytes| bytes[at] ^= 0x21);
            failures += usize::from(fails_to_start(&mut corrupt, &format!("{file} at {at}")));
        }
    }
    assert!(failures > 400, "only {failures} failed starts");
}

#[test]
fn no_truncated_or_missing_file_loses_or_changes_a_committed_record() {
    let world = used_directory();
    for file in world.disk.paths_in(DIRECTORY) {
        let len = world.disk.durable_content(&file).map_or(0, <[u8]>::len);
        for keep in (0..len).step_by(7) {
            let mut truncated = world.clone();
            truncated.disk.tamper(&file, |bytes| bytes.truncate(keep));
            fails_to_start(&mut truncated, &format!("{file} truncated to {keep}"));
        }
        let mut gone = world.clone();
        gone.disk.remove(&file);
        fails_to_start(&mut gone, &format!("{file} removed"));
    }
}

#[test]
fn flushed_offset_is_durable_a_second_after_the_last_append() {
    let mut world = World::new(22);
    let mut host = world.start_well(small());
    host.append(&mut world, &["last"]).expect("a leader");
    host.settle(&mut world);
    host.pass(&mut world, 1_000);
    host.end(&mut world);
    world.disk.crash(Keep::None);
    let segments = world.disk.paths_in(DIRECTORY);
    let segment = segments.iter().rfind(|name| name.ends_with(".log"));
    let segment = segment.expect("a segment");
    world.disk.tamper(segment, |bytes| {
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
    });
    let message = world.start_failing(small());
    assert!(message.contains("fsynced data is corrupt"), "{message}");
}

/// Returns each leader whose start survives one operation that finds the disk full.
fn leaders_after_a_full_disk() -> Vec<(World, Host)> {
    let mut before = World::new(24);
    let host = before.start_well(config());
    host.end(&mut before);
    before.disk.kill();
    let operations = before.clone().start_well(config()).performed;
    let start = |at: usize| {
        let mut world = before.clone();
        let mut host = world.start(config());
        host.fail_at = Some((at, FaultKind::NoSpace));
        host.settle(&mut world);
        (host.fatal.is_none() && host.raft.is_leader()).then_some((world, host))
    };
    let leaders: Vec<_> = (1..=operations).filter_map(start).collect();
    let lags = |host: &Host| host.raft.recovery_point() < host.raft.log.end();
    assert!(leaders.iter().any(|(_, host)| lags(host)));
    leaders
}

/// Cluster seed 0xb6155.
#[test]
fn truncation_does_not_raise_the_flushed_offset_above_an_unrecorded_epoch() {
    for (mut world, mut host) in leaders_after_a_full_disk() {
        host.lower_flushed_offset(&mut world);
        host.settle(&mut world);
        host.end(&mut world);
        world.disk.kill();
        world.start_well(config());
    }
}

#[test]
fn next_append_retries_an_epoch_checkpoint() {
    for (mut world, mut host) in leaders_after_a_full_disk() {
        host.append(&mut world, &["next"]).expect("a leader");
        host.settle(&mut world);
        assert_eq!(host.raft.recovery_point(), host.raft.log.end());
    }
}

#[test]
fn stalled_sync_of_the_flushed_offset_leaves_no_deadline_in_the_past() {
    let mut world = World::new(23);
    let mut back_off = config();
    back_off.max_snapshot_interval_ms = 0;
    let mut host = world.start_well(back_off);
    assert!(host.raft.deadline().is_some());
    host.tick(&mut world, 1_000);
    assert_eq!(host.raft.deadline(), None, "the sync is under way");
    host.tick(&mut world, 60_000);
    assert_eq!(host.raft.deadline(), None);
    host.settle(&mut world);
    assert_eq!(host.raft.deadline(), None, "the flushed offset is durable");
}
