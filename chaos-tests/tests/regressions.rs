//! Long seeds of the swarms that once found a bug, or that reach a rare path.

use seedlog_chaos_tests::{capsule::Capsule, drill, focused::PROFILES, seeds, swarm::Family};
use seedlog_core::planted::PlantedSet;
use seedlog_sim::{broker::real_brokers, plan::Fault};

#[test]
fn a_redirect_to_a_follower_has_no_stale_high_watermark() {
    let profile = PROFILES.iter().find(|it| it.name == "rack-readers");
    for run in 0..2 {
        let report = drill::run(Family::Cluster, profile.unwrap().seed(run), None);
        assert!(report.is_ok(), "{report}");
    }
}

#[test]
fn planned_leader_changes_lose_no_acknowledged_record() {
    let profile = PROFILES.iter().find(|it| it.name == "planned-changes");
    let run = |run| drill::run(Family::Cluster, profile.unwrap().seed(run), None);
    let reports: Vec<_> = (0..4).map(run).collect();
    for report in &reports {
        assert!(report.is_ok(), "{report}");
    }
    assert!(seeds::events(&reports, "became-leader") > 4 * 10);
    let failover = "record of a deposed leader that nobody else had";
    assert_eq!(seeds::allowed(&reports, failover), 0);
}

#[test]
fn unrelated_request_does_not_advance_a_balancer_command() {
    let report = drill::run(Family::Cluster, 0x132_0075, None);
    assert!(report.is_ok(), "{report}");
}

#[test]
fn small_disk_is_relieved_without_a_command() {
    let profile = PROFILES.iter().find(|it| it.name == "unequal-disks");
    let run = |run| {
        let seed = profile.unwrap().seed(run);
        let scenario = Family::Cluster.scenario(seed, PlantedSet::NONE);
        let mut plan = scenario.planned().clone();
        plan.faults
            .retain(|it| !matches!(it.what, Fault::Audit { .. }));
        scenario.plan(plan).run(seed, &real_brokers())
    };
    for report in (0..3).map(run) {
        assert!(report.is_ok(), "{report}");
        let moves = seeds::events(&[report], "replica-deletion");
        assert!((1..=24).contains(&moves), "{moves} replicas moved");
    }
}

/// Among them are the registrations of dead incarnations.
#[test]
fn requests_arrive_late_after_handovers() {
    let profile = PROFILES.iter().find(|it| it.name == "replica-handovers");
    let late = (0..4).map(|run| {
        let report = drill::run(Family::Cluster, profile.unwrap().seed(run), None);
        assert!(report.is_ok(), "{report}");
        report
            .tally
            .faults
            .get("late-request")
            .map_or(0, |it| it.effective)
    });
    assert!(late.sum::<u64>() > 100);
}

/// Runs a seed with the faults under which it found a bug.
fn check_regression(seed: u64) {
    let scenario = Family::Cluster.without_lasting_faults(seed, PlantedSet::NONE);
    let capsule = Capsule {
        plan: scenario.planned().clone(),
        ..Capsule::of(Family::Cluster, seed, None)
    };
    capsule.run(&seeds::watch()).assert_ok();
}

/// The store loses a segment's index while its extension awaits the commit.
#[test]
fn repair_does_not_overtake_an_extension() {
    check_regression(0x83030a);
}

/// The retry of a checkpoint is due while a new log's topic id is not durable yet.
#[test]
fn checkpoint_that_waits_for_an_fsync_does_not_spin() {
    check_regression(0x850126);
}

/// A follower that saves its tail is elected, and must truncate to the remote log.
#[test]
fn election_abandons_a_tail_backup() {
    check_regression(0x8501f6);
}

/// The store loses objects, and earlier PUTs land after their repair.
#[test]
fn repairs_survive_late_puts() {
    check_regression(0x8502ee);
}

/// A late copy of a member's join releases partitions that it still consumes.
#[test]
fn late_join_fences_its_member() {
    check_regression(0x8501fa);
}

/// The leader's log start moves more often than a long poll ends.
#[test]
fn follower_catches_a_moving_log_start() {
    check_regression(0x85026e);
}

/// After unclean elections, a follower's committed records differ from those that its leader has deleted.
#[test]
fn follower_keeps_no_diverged_record_below_the_log_start() {
    check_regression(0x86031c);
}

/// The last member of the ISR loses its disk. Of the other replicas, retention has emptied one, and one has missed a truncation.
#[test]
fn stale_replica_does_not_outrank_an_emptied_one() {
    drill::run(Family::Cluster, 0xd20021f, None).assert_ok();
}

/// Both caches of downloads are full, and a reader needs its index for as long as it waits for its block.
#[test]
fn tiered_reader_keeps_its_index_while_its_block_is_queued() {
    drill::run(Family::Cluster, 0x115208a, None).assert_ok();
}

/// A restored partition directory brings back a tail that the follower had truncated, below its checkpointed high watermark.
#[test]
fn follower_truncates_a_restored_tail() {
    check_regression(0xd30029a);
}

/// The balancer moves an audit's topic to a broker that has just joined.
#[test]
fn audit_expects_an_extra_replica_during_a_move() {
    drill::run(Family::Cluster, 0xd300013, None).assert_ok();
}

/// The mirrors are created before the cluster grows, and the disk of their only replica lies.
#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn mirror_with_one_replica_has_the_budget_of_one_disk() {
    drill::run(Family::Cluster, 0xd20005c, None).assert_ok();
}

/// Retention passes a lost object while uploads stand still, and the leader then frees the records of the next one.
#[test]
fn objects_after_an_expired_gap_count_as_copies() {
    drill::run(Family::Cluster, 0xd2000e6, None).assert_ok();
}

#[test]
fn tiered_seeds_restore_adopt_and_disable() {
    let mut left = vec!["store-restore", "upload-adoption", "tiering-disabled"];
    for seed in (2..200).step_by(4) {
        let report = drill::run(Family::Single, seed, None);
        assert!(report.is_ok(), "{report}");
        left.retain(|kind| {
            report
                .tally
                .faults
                .get(kind)
                .is_none_or(|it| it.effective == 0)
        });
        if left.is_empty() {
            return;
        }
    }
    panic!("no seed had {left:?}");
}

/// Nine readers skip lost segments through an index cache that holds four results.
#[test]
fn readers_of_lost_segments_advance_through_a_full_cache() {
    drill::run(Family::Single, 0x3f6, None).assert_ok();
}

/// The wall clock jumps between two commits of a group, which a link sees on either side of a restart.
#[test]
fn promotion_does_not_depend_on_the_wall_clock() {
    for seed in [0x4c5, 0x4d5] {
        drill::run(Family::Single, seed, None).assert_ok();
    }
}

/// A reader waits for a block while others of the same segment come and go.
#[test]
fn reader_keeps_its_index_when_another_has_finished_with_it() {
    drill::run(Family::Cluster, 0x4f26, None).assert_ok();
}

/// A broker responds to a share acknowledgement just after it has taken over the coordinator that committed it.
#[test]
fn write_ahead_counts_what_the_previous_leader_committed() {
    drill::run(Family::Cluster, 0x7647, None).assert_ok();
}

/// A bit flips in the leader epoch of a committed batch that was never fsynced, and its broker restarts twice.
#[test]
fn follower_with_a_corrupt_leader_epoch_rejoins_the_isr() {
    drill::run(Family::Cluster, 0x76d3, None).assert_ok();
}

/// An acknowledgement waits behind another response until after an unclean election has dropped its records.
#[test]
fn late_acknowledgement_counts_in_the_epoch_that_committed_it() {
    drill::run(Family::Cluster, 0xc518, None).assert_ok();
}

/// A reassignment reorders the replicas of a leaderless partition, and then a stale request reaches the controller.
#[test]
fn election_without_a_result_writes_no_record() {
    drill::run(Family::Cluster, 0xf0, None).assert_ok();
}

/// A consumer's last commit is acknowledged after its revocation. The group then empties and expires before the consumer is back.
#[test]
fn commit_after_a_revocation_shows_no_later_membership() {
    drill::run(Family::Single, 0x0136_1007, None).assert_ok();
}

/// The disk fills just as retention deletes all segments, so the producer snapshot finds no space.
#[test]
fn deletion_on_a_full_disk_keeps_the_producer_state() {
    drill::run(Family::Single, 0x0136_1218, None).assert_ok();
}

/// A follower restarts its log after remote records, with a stale ISR or while it still removes its old snapshots.
#[test]
fn restarted_follower_of_a_tiered_topic_gets_the_producer_state() {
    for seed in [0x7a, 0xf0_c575_0005] {
        drill::run(Family::Cluster, seed, None).assert_ok();
    }
}
