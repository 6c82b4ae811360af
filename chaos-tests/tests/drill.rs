//! The planted-bug drill over a few seeds: each bug is found, first by a checker that the catalogue names, by a seed that passes
//! without it. The full hunt is `cargo run -p seedlog-chaos-tests --release -- drill`.

use seedlog_chaos_tests::{
    drill::{self, DRILLS, Drill},
    swarm::Family,
};
use seedlog_core::planted::Planted;

fn known(family: Family, bug: Planted) -> &'static Drill {
    DRILLS
        .iter()
        .find(|drill| drill.bug == bug && drill.family == family)
        .expect("a drill for each bug")
}

/// How many seeds may miss a bug that one in ten finds: which ones do changes with every change of the core.
const FEW_SEEDS: u64 = 64;

/// Looks for a bug with the first seeds of a swarm: one finds it, first by a checker that the catalogue names, and is clean
/// without it.
fn look_for(family: Family, bug: Planted) {
    let drill = known(family, bug);
    let is_named = |seed: &u64| {
        let report = drill::run(drill.family, *seed, Some(bug));
        let checker = report.failed_checker();
        checker.is_some_and(|checker| drill.checkers.contains(&checker))
    };
    let is_clean = |seed: &u64| drill::run(drill.family, *seed, None).is_ok();
    let found = (0..FEW_SEEDS).find(|seed| is_named(seed) && is_clean(seed));
    assert!(found.is_some(), "no seed of {FEW_SEEDS} finds {}", bug.id());
}

fn drill(bug: Planted) {
    look_for(Family::Single, bug);
}

fn drill_several(bug: Planted) {
    look_for(Family::Cluster, bug);
}

/// A copy counts only when it is durable.
#[test]
fn b33_answer_before_the_sync_is_found() {
    drill(Planted::B33);
}

/// What refers to data is durable after the data.
#[test]
fn b34_mark_saved_before_its_data_is_found() {
    drill(Planted::B34);
}

/// A failed sync is fatal; a later one proves nothing.
#[test]
fn b43_failed_sync_believed_is_found() {
    drill(Planted::B43);
}

/// A new file counts when its folder is synced.
#[test]
fn b44_missing_folder_sync_is_found() {
    drill(Planted::B44);
}

/// The clean marker vouches for the stop that wrote it and for no later one.
#[test]
fn b45_stale_clean_marker_is_found() {
    drill(Planted::B45);
}

/// Recovery syncs what it keeps before it counts it.
#[test]
fn b46_recovery_without_a_sync_is_found() {
    drill(Planted::B46);
}

/// Damage in the middle is no torn tail.
#[test]
fn b47_damage_cut_like_a_torn_tail_is_found() {
    drill(Planted::B47);
}

/// What belongs to a partition is decided by the metadata, once they are read.
#[test]
fn b76_logs_put_aside_before_the_metadata_are_read_are_found() {
    drill(Planted::B76);
}

/// A removal from the in-sync replicas counts when the controller has committed it.
#[test]
fn b04_high_watermark_over_a_proposed_isr_is_found() {
    drill_several(Planted::B04);
}

/// The high watermark stays while too few replicas are in sync.
#[test]
fn b05_commit_below_min_isr_is_found() {
    drill_several(Planted::B05);
}

/// Consumers see what is committed, and nothing else.
#[test]
fn b09_records_visible_too_early_are_found() {
    drill_several(Planted::B09);
}

/// A leader says nothing of a high watermark that is older than its epoch.
#[test]
fn b10_end_offset_that_goes_back_is_found() {
    drill_several(Planted::B10);
}

/// A follower cuts what its leader does not have, and not what it does not know to be committed.
#[test]
fn b13_truncation_to_the_own_high_watermark_is_found() {
    drill_several(Planted::B13);
}

/// Entries of older epochs are committed by one of the present epoch.
#[test]
fn b27_commit_by_counting_old_copies_is_found() {
    drill_several(Planted::B27);
}

/// A folder is a topic's if it bears the topic's id, whatever its name.
#[test]
fn b77_log_taken_for_that_of_a_topic_by_its_name_is_found() {
    drill_several(Planted::B77);
}

#[test]
fn b53_producer_state_that_is_not_rebuilt_is_found() {
    drill(Planted::B53);
}

#[test]
fn b55_accepted_sequence_gap_is_found() {
    drill(Planted::B55);
}

#[test]
fn b56_wrong_offset_for_a_duplicate_is_found() {
    drill(Planted::B56);
}

#[test]
fn b57_reissued_producer_id_is_found() {
    drill(Planted::B57);
}

#[test]
fn b66_coordinator_that_serves_while_loading_is_found() {
    drill(Planted::B66);
}

#[test]
fn b67_assignment_before_revocation_is_found() {
    drill(Planted::B67);
}

#[test]
fn b69_rebalance_that_waits_for_a_dead_member_is_found() {
    drill(Planted::B69);
}

#[test]
fn b70_replay_that_drops_offsets_is_found() {
    drill(Planted::B70);
}

#[test]
fn b72_expiry_in_a_live_group_is_found() {
    drill(Planted::B72);
}

#[test]
fn b73_commit_acknowledged_at_append_is_found() {
    drill_several(Planted::B73);
}

#[test]
fn b73c_commit_by_a_stale_member_is_found() {
    drill(Planted::B73c);
}

#[test]
fn b78_renumbered_batch_is_found() {
    drill(Planted::B78);
}

#[test]
fn replay_line_names_the_planted_bug() {
    let replay = drill::run(Family::Cluster, 0, Some(Planted::B33)).replay();
    assert!(
        replay.ends_with("-- repro 0x0 --cluster --planted B33"),
        "{replay}"
    );
    let quoted = drill::repro_command("it's a.plan", Family::Single, None);
    assert!(quoted.ends_with(r"repro 'it'\''s a.plan'"), "{quoted}");
}
