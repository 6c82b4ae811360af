//! Tests when a snapshot is due, and which snapshots retention keeps.

use super::{host::config, scripted::snapshot_id};
use crate::{
    ids::Offset,
    raft::{
        PeerTicket, RaftConfig, SnapshotPiece, VoterSet,
        snapshots::{Requested, SnapshotInfo, Snapshots},
    },
    storage::{Completion, EMPTY, FilePath, LogDirId, OpResult, Owner, StorageQueue},
    time::{Instant, Timestamp},
};

const fn at(millis: u64) -> Instant {
    Instant::ORIGIN.plus_millis(millis)
}

/// Returns snapshots of 100 bytes each, whose timestamps are their end offsets.
fn stored(ends: &[Offset]) -> Snapshots {
    let mut snapshots = Snapshots::new(Owner(1), FilePath::root(LogDirId(0)));
    snapshots.started(at(1_000));
    for end in ends {
        let (len, timestamp) = (100, Timestamp::from_millis(*end));
        snapshots.found(snapshot_id(1, *end), SnapshotInfo { len, timestamp });
    }
    snapshots
}

fn limits(max_retention_bytes: i64, max_retention_ms: i64) -> RaftConfig {
    RaftConfig {
        max_retention_bytes,
        max_retention_ms,
        max_record_bytes_between_snapshots: 100,
        max_snapshot_interval_ms: 5_000,
        ..config()
    }
}

#[test]
fn oldest_snapshots_expire_while_a_limit_is_exceeded() {
    for (bytes, millis, start) in [
        (-1, -1, None),
        (350, 90, None),
        (349, -1, Some(20)),
        (250, -1, Some(20)),
        (0, -1, Some(30)),
        (-1, 89, Some(20)),
        (-1, 0, Some(30)),
    ] {
        let now = (at(0), Timestamp::from_millis(100));
        let cleaned = stored(&[10, 20, 30]).clean(&limits(bytes, millis), now, 50);
        assert_eq!(cleaned, start, "{bytes} bytes, {millis} ms");
    }
}

#[test]
fn retention_is_checked_every_minute_while_there_are_several_snapshots() {
    let config = limits(-1, -1);
    assert_eq!(stored(&[10]).deadline(&config), None);
    assert!(!stored(&[10]).cleaning_is_due(Instant::NEVER));
    let mut snapshots = stored(&[10, 20]);
    for due in [61_000, 121_000] {
        assert_eq!(snapshots.deadline(&config), Some(at(due)));
        assert!(!snapshots.cleaning_is_due(at(due - 1)) && snapshots.cleaning_is_due(at(due)));
        snapshots.clean(&config, (at(due), Timestamp::NONE), 0);
    }
    snapshots.committed(1);
    assert_eq!(snapshots.deadline(&config), Some(at(6_000)));
}

#[test]
fn download_holds_back_retention_for_five_seconds_and_at_most_ten_minutes() {
    let (config, mut snapshots) = (limits(0, -1), stored(&[10, 20]));
    for (millis, was_read, is_held) in [
        (0, true, true),
        (4_999, false, true),
        (5_000, false, false),
        (10_000, true, true),
        (609_999, true, true),
        (610_000, true, false),
    ] {
        if was_read {
            let piece = SnapshotPiece {
                snapshot: snapshot_id(1, 10),
                size: 100,
                position: 0,
                bytes: Vec::new(),
            };
            snapshots.read(&mut StorageQueue::default(), PeerTicket(1), piece, 10);
        }
        let start = snapshots.clean(&config, (at(millis), Timestamp::NONE), 0);
        assert_eq!(start.is_none(), is_held, "{millis}");
        let next = snapshots.deadline(&config).unwrap();
        assert!(next > at(millis));
        assert_eq!(next <= at(millis + 5_000), is_held, "{millis}");
    }
}

#[test]
fn snapshot_is_due_by_size_or_by_the_age_of_the_last_one() {
    for (bytes, interval, millis, is_due) in [
        (99, 5_000, 5_999, false),
        (100, 5_000, 1_000, true),
        (1, 5_000, 6_000, true),
        (0, 5_000, 6_000, false),
        (1, 0, 6_000, false),
    ] {
        let (mut config, mut snapshots) = (limits(-1, -1), stored(&[]));
        config.max_snapshot_interval_ms = interval;
        snapshots.committed(bytes);
        assert_eq!(
            snapshots.is_due(&config, at(millis)),
            is_due,
            "{bytes} at {millis}"
        );
    }
}

#[test]
fn snapshot_under_way_restarts_both_counts_and_suspends_the_deadline() {
    let (config, id) = (limits(-1, -1), snapshot_id(1, 10));
    for is_writing in [false, true] {
        let mut snapshots = stored(&[]);
        snapshots.committed(100);
        let requested = Requested {
            id,
            timestamp: Timestamp::NONE,
            voters: VoterSet::default(),
        };
        snapshots.request(at(2_000), requested);
        let mut storage = StorageQueue::default();
        if is_writing {
            snapshots.take_requested(10);
            snapshots.write(&mut storage, (id, Timestamp::NONE), EMPTY);
        }
        snapshots.committed(1);
        snapshots.make_due();
        assert_eq!(snapshots.deadline(&config), None);

        snapshots.take_requested(10);
        while let Some(op) = storage.pop() {
            if snapshots.awaits(op.id) {
                let (id, result) = (op.id, Ok(OpResult::Done));
                let completion = Completion { id, result };
                snapshots.on_completion(&mut storage, completion).unwrap();
            }
        }
        assert!(!snapshots.is_due(&config, at(6_999)));
        assert_eq!(snapshots.deadline(&config), Some(at(7_000)));
    }
}
