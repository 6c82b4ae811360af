//! Crashes, power losses and failing storage at every operation of bootstrap, appends, snapshots and restarts.

use crate::{
    log::tests::disk::Keep,
    raft::{RaftConfig, StoredLog},
    storage::{AtomicFile, Completion, FaultKind, Owner, StorageOp, StorageQueue},
    time::{Instant, Now, Timestamp},
};

use super::host::{Host, World, config};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The process dies; the page cache stays.
    Kill,
    /// A power loss that preserves some unsynced data.
    Power,
    /// A power loss that drops all unsynced data.
    TotalPowerLoss,
}

const ENDS: [End; 3] = [End::Kill, End::Power, End::TotalPowerLoss];

/// Snapshots about every four appends, rolls every three, and retains nothing old.
fn small() -> RaftConfig {
    RaftConfig {
        segment_bytes: 400,
        max_record_bytes_between_snapshots: 500,
        max_retention_bytes: 0,
        ..config()
    }
}

/// Starts a leader, appends batches, and crashes after `ops` operations. Returns false if the run finished first.
fn live(
    world: &mut World,
    config: RaftConfig,
    ops: usize,
    fault: Option<FaultKind>,
) -> (Host, bool) {
    let mut host = world.start(config);
    host.fail_at = fault.map(|kind| (ops, kind));
    let ops = if fault.is_some() { usize::MAX } else { ops };
    let mut appended = 0;
    while host.performed < ops {
        // Append both while idle and while other appends are in flight.
        if host.raft.is_leader() && appended < 12 && (host.is_idle() || world.dice.roll(12) == 0) {
            let record = format!("{appended} {}", "x".repeat(60));
            host.append(world, &[&record, "y"]).expect("a leader");
            appended += 1;
        } else if !host.step(world) {
            return (host, false);
        }
    }
    (host, true)
}

fn end(world: &mut World, mut host: Host, end: End) {
    // The last operation may take effect without its completion being delivered.
    if world.dice.roll(2) == 0 {
        host.step_unseen(world);
    }
    host.end(world);
    match end {
        End::Kill => world.disk.kill(),
        End::Power => world.disk.tear(&mut world.dice),
        End::TotalPowerLoss => world.disk.crash(Keep::None),
    }
}

/// Restarts and checks that no committed record is missing; twice, since the first restart could lose one too.
fn recovers(world: &mut World, config: &RaftConfig) {
    for _ in 0..2 {
        let mut host = world.start_well(config.clone());
        host.append(world, &["after"]).expect("a leader");
        host.settle(world);
        assert_eq!(host.fatal, None);
        world.check_acknowledged(&host);
        host.end(world);
        world.disk.tear(&mut world.dice);
    }
}

#[test]
fn nothing_committed_is_lost_by_a_crash_at_any_operation() {
    for crash in ENDS {
        for seed in 0..4 {
            for ops in 0.. {
                let mut world = World::new(seed);
                let (host, is_early) = live(&mut world, small(), ops, None);
                let mut config = small();
                config.recovery_point = host.raft.recovery_point();
                end(&mut world, host, crash);
                recovers(&mut world, &config);
                if !is_early {
                    break;
                }
            }
        }
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn nothing_committed_is_lost_by_a_crash_of_a_restart_at_any_operation() {
    for (first, second) in [
        (End::Kill, End::Power),
        (End::Kill, End::TotalPowerLoss),
        (End::Power, End::Power),
    ] {
        for seed in 0..4 {
            for ops in 0.. {
                let mut world = World::new(seed);
                let before = 20 + world.dice.roll(150);
                let (host, _) = live(&mut world, small(), before, None);
                end(&mut world, host, first);
                let (host, is_early) = live(&mut world, small(), ops, None);
                assert_eq!(host.fatal, None);
                end(&mut world, host, second);
                recovers(&mut world, &small());
                if !is_early {
                    break;
                }
            }
        }
    }
}

#[test]
fn replica_whose_storage_fails_stops_by_name_and_loses_nothing() {
    for kind in [FaultKind::Io, FaultKind::NoSpace, FaultKind::Denied] {
        for ops in 1.. {
            let mut world = World::new(11);
            let (host, _) = live(&mut world, small(), ops, Some(kind));
            let was_hit = host.performed >= ops;
            if let Some(message) = &host.fatal {
                assert!(!host.raft.is_leader());
                assert!(host.raft.deadline().is_none());
                assert!(message.len() > 20, "{message}");
            }
            host.end(&mut world);
            world.disk.tear(&mut world.dice);
            recovers(&mut world, &small());
            if !was_hit {
                break;
            }
        }
    }
}

/// Restarts after a run with a planted bug, and returns any violation.
#[cfg(feature = "planted-bugs")]
fn verdict(world: &mut World) -> Result<(), String> {
    world.planted = crate::planted::PlantedSet::NONE;
    let mut host = world.start(small());
    host.settle(world);
    match host.fatal {
        Some(message) => Err(message),
        None if host.state.starts_with(&world.acknowledged) => Ok(()),
        None => Err("a committed record is missing".into()),
    }
}

/// Tries a power loss at each operation until one exposes the planted bug, and returns the violation.
#[cfg(feature = "planted-bugs")]
fn hunt(bug: crate::planted::Planted) -> Option<String> {
    for seed in 0..4 {
        for ops in 0.. {
            let mut world = World::new(seed);
            let (host, _) = live(&mut world, small(), 100, None);
            end(&mut world, host, End::Kill);
            world.planted = crate::planted::PlantedSet::only(bug);
            let (host, is_early) = live(&mut world, small(), ops, None);
            drop(host);
            world.disk.crash(Keep::None);
            if let Err(shown) = verdict(&mut world) {
                return Some(shown);
            }
            if !is_early {
                break;
            }
        }
    }
    None
}

#[cfg(feature = "planted-bugs")]
#[test]
fn leader_that_counts_what_is_only_written_loses_a_committed_record() {
    let shown = hunt(crate::planted::Planted::B33).expect("the bug shows");
    assert_eq!(shown, "a committed record is missing");
}

#[cfg(feature = "planted-bugs")]
#[test]
fn leader_that_does_not_wait_for_its_vote_leaves_a_log_ahead_of_it() {
    let shown = hunt(crate::planted::Planted::B34).expect("the bug shows");
    assert!(shown.contains("older copy of the disk"), "{shown}");
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn first_vote_that_was_not_fsynced_is_never_taken_for_corruption() {
    for failing in 1..30 {
        for ops in 0..50 {
            let mut world = World::new(12);
            let (host, _) = live(&mut world, small(), failing, Some(FaultKind::Io));
            end(&mut world, host, End::Kill);
            let (host, _) = live(&mut world, small(), ops, None);
            end(&mut world, host, End::Power);
            recovers(&mut world, &small());
        }
    }
}

/// Writes the snapshot of a forced quorum, as `seedlog recover` does.
fn force(world: &mut World) {
    let now = Now {
        instant: Instant::ORIGIN,
        wall: Timestamp::from_millis(0),
    };
    let mut scratch = world.disk.clone();
    let mut perform = |op| scratch.run(op);
    let log = StoredLog::read(now, &mut perform).unwrap();
    let voter = log.voters.iter().next().unwrap().clone();
    let (path, content) = log
        .forced_snapshot(voter, log.records.clone(), now.wall)
        .unwrap();
    let mut storage = StorageQueue::default();
    let mut file = AtomicFile::start(&mut storage, Owner(1), path, content);
    while let Some(StorageOp { id, op }) = storage.pop() {
        let result = world.disk.run(op);
        if file.awaits(id) {
            file.on_completion(&mut storage, Completion { id, result })
                .unwrap();
        }
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn forced_quorum_survives_a_crash_at_any_operation_of_its_start_and_can_be_forced_again() {
    for (seed, crash) in (0..9).zip(ENDS.into_iter().cycle()) {
        for ops in 0.. {
            let mut world = World::new(seed);
            let (host, _) = live(&mut world, small(), 150, None);
            end(&mut world, host, End::Kill);
            force(&mut world);
            let (host, is_early) = live(&mut world, small(), ops, None);
            assert_eq!(host.fatal, None);
            let has_led = host.raft.is_leader();
            assert!(!has_led || host.raft.epoch().0 > 1 << 21);
            end(&mut world, host, crash);
            if ops % 2 == 1 {
                force(&mut world);
            }
            recovers(&mut world, &small());
            if has_led || !is_early {
                break;
            }
        }
    }
}
