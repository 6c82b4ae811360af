//! A short planted-bug drill: an expected checker detects each bug first, in a seed that passes without the bug. The full drill is
//! `cargo run --bin seedlog-chaos-tests -- drill`.

use std::sync::Mutex;

use seedlog_chaos_tests::{
    drill::{self, DRILLS, Drill},
    focused::PROFILES,
    swarm::Family,
};
use seedlog_core::{
    ids::NodeId,
    planted::{Planted, PlantedSet},
};
use seedlog_sim::{
    broker::real_brokers,
    history::Acks,
    nemesis::{with_applications, with_link, with_schemas, with_share_group},
    plan::{Fault, LostObjects, OperatorFault},
    report::Report,
    scenario::{FlushPolicy, Producers, Scenario},
};

fn known(family: Family, bug: Planted) -> &'static Drill {
    DRILLS
        .iter()
        .find(|drill| drill.bug == bug && drill.family == family)
        .expect("a drill for each bug")
}

/// Enough seeds for a bug that one in ten detects. Any change of the core changes which seeds do.
const MAX_SEEDS: u64 = 64;

/// The layers of a swarm scenario that a bug needs. Leaving the others out keeps runs short and their seeds stable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clients {
    Plain,
    Applications,
    ShareGroup,
    Schemas,
    Link,
    /// The whole swarm, which alone sends stale twins.
    All,
}

fn run(family: Family, clients: Clients, seed: u64, planted: PlantedSet) -> Report {
    let plain = family.plain_scenario(seed, planted);
    let scenario = match clients {
        Clients::Plain => plain,
        Clients::Applications => with_applications(plain, seed),
        Clients::ShareGroup => with_share_group(plain, seed),
        Clients::Schemas => with_schemas(plain, seed),
        Clients::Link => with_link(plain, seed),
        Clients::All => family.scenario(seed, planted),
    };
    scenario.run(seed, &real_brokers())
}

/// Whether a seed passes without a bug. Many bugs are found by the same seeds, which run once.
fn is_clean(family: Family, clients: Clients, seed: u64) -> bool {
    static CLEAN: Mutex<Vec<(Family, Clients, u64)>> = Mutex::new(Vec::new());
    let clean = || CLEAN.lock().expect("nothing panics under the lock");
    if clean().contains(&(family, clients, seed)) {
        return true;
    }
    let is_ok = run(family, clients, seed, PlantedSet::NONE).is_ok();
    clean().extend(is_ok.then_some((family, clients, seed)));
    is_ok
}

/// One of the first seeds of a swarm finds the bug, first by an expected checker, and passes without it. The search starts at
/// `likely`, a seed that has found it before.
fn look_for(family: Family, clients: Clients, bug: Planted, likely: u64) {
    let drill = known(family, bug);
    let finds = |seed: u64| {
        let checker = run(family, clients, seed, PlantedSet::only(bug)).failed_checker();
        checker.is_some_and(|checker| drill.checkers.contains(&checker))
            && is_clean(family, clients, seed)
    };
    let is_found = (likely..MAX_SEEDS).chain(0..likely).any(finds);
    assert!(is_found, "no seed of {MAX_SEEDS} finds {}", bug.id());
}

/// Defines one test per row, from the arguments of [`look_for`]. The `slow-tests` stage finds names by their `fn`.
macro_rules! drills {
    ($($(#[$attribute:meta])* fn $name:ident: $family:ident, $clients:ident, $bug:ident, $likely:literal;)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $name() {
            look_for(Family::$family, Clients::$clients, Planted::$bug, $likely);
        }
    )*};
}

drills! {
    /// A replica counts towards an acknowledgement only after its fsync.
    fn b33_response_before_fsync_is_found: Single, Plain, B33, 0;
    /// A batch stays in the tail until it is written.
    fn b259_tail_dropped_before_its_write_is_found: Single, Plain, B259, 0;
    /// The journal keeps a batch until its segment is written and fsynced.
    fn b260_checkpoint_retired_before_the_write_is_found: Single, Plain, B260, 0;
    /// A segment write that a full disk has torn is repeated.
    fn b261_torn_segment_write_is_found: Single, Plain, B261, 0;
    /// A checkpoint becomes durable after the data that it refers to.
    fn b34_checkpoint_saved_before_its_data_is_found: Single, Plain, B34, 0;
    /// A failed fsync is fatal; a later successful one proves nothing.
    fn b43_failed_sync_believed_is_found: Single, Plain, B43, 0;
    /// A new file is durable only once its directory is fsynced.
    fn b44_missing_directory_fsync_is_found: Single, Plain, B44, 0;
    /// The clean shutdown marker is valid only for the shutdown that wrote it.
    fn b45_stale_clean_marker_is_found: Single, Plain, B45, 0;
    /// Recovery fsyncs the records that it keeps before treating them as durable.
    fn b46_recovery_without_a_sync_is_found: Single, Plain, B46, 0;
    /// Corruption in the middle of a log is not a torn tail.
    #[ignore = "slow: .ci/long slow-tests"]
    fn b47_corruption_truncated_like_a_torn_tail_is_found: Single, Plain, B47, 0;
    /// Stray logs can be identified only after the metadata is loaded.
    fn b76_logs_put_aside_before_the_metadata_are_read_are_found: Single, Plain, B76, 0;
    /// An ISR shrink takes effect only once the controller has committed it.
    fn b04_high_watermark_over_a_proposed_isr_is_found: Cluster, Plain, B04, 0;
    /// The high watermark does not advance while the ISR is below `min.insync.replicas`.
    fn b05_commit_below_min_isr_is_found: Cluster, Plain, B05, 0;
    /// Consumers see only committed records.
    fn b09_records_visible_too_early_are_found: Cluster, Plain, B09, 0;
    /// A new leader does not report a high watermark from before its epoch.
    fn b10_end_offset_that_goes_back_is_found: Cluster, Plain, B10, 0;
    /// A follower truncates to where it diverges from the leader, not to its own high watermark.
    fn b13_truncation_to_the_own_high_watermark_is_found: Cluster, Plain, B13, 0;
    /// Entries of older epochs are committed only through an entry of the current epoch.
    fn b27_commit_by_counting_old_epoch_replicas_is_found: Cluster, Plain, B27, 0;
    /// A directory belongs to a topic by topic id, not by name.
    #[ignore = "slow: .ci/long slow-tests"]
    fn b77_log_matched_by_topic_name_is_found: Cluster, Plain, B77, 0;
    fn b53_producer_state_that_is_not_rebuilt_is_found: Single, Applications, B53, 0;
    fn b55_accepted_sequence_gap_is_found: Single, Applications, B55, 0;
    fn b56_wrong_offset_for_a_duplicate_is_found: Single, Applications, B56, 0;
    fn b57_reissued_producer_id_is_found: Single, Applications, B57, 0;
    fn b66_coordinator_that_serves_while_loading_is_found: Single, Applications, B66, 0;
    fn b67_assignment_before_revocation_is_found: Single, Applications, B67, 1;
    fn b69_rebalance_that_waits_for_a_dead_member_is_found: Single, Applications, B69, 7;
    fn b70_replay_that_drops_offsets_is_found: Single, Applications, B70, 5;
    fn b72_expiry_in_a_live_group_is_found: Single, Applications, B72, 4;
    #[ignore = "slow: .ci/long slow-tests"]
    fn b73_commit_acknowledged_at_append_is_found: Cluster, Applications, B73, 0;
    fn b73c_commit_by_a_stale_member_is_found: Single, Applications, B73c, 7;
    fn b78_renumbered_batch_is_found: Single, Applications, B78, 1;
    #[ignore = "slow: .ci/long slow-tests"]
    fn b180_expired_lock_that_archives_is_found: Single, ShareGroup, B180, 18;
    fn b181_release_of_another_members_records_is_found: Single, ShareGroup, B181, 18;
    fn b182_snapshot_without_batches_is_found: Single, ShareGroup, B182, 14;
    fn b200_reused_schema_id_is_found: Single, Schemas, B200, 8;
    fn b221_producer_that_collides_with_a_mirrored_one_is_found: Single, Link, B221, 5;
    fn b226_link_that_rewinds_a_moved_group_is_found: Single, Link, B226, 25;
    fn b244_share_epoch_before_its_commit_is_found: Single, All, B244, 3;
    fn b245_assignment_before_its_commit_is_found: Single, Applications, B245, 0;
    fn b246_producer_epoch_before_its_commit_is_found: Single, All, B246, 1;
    fn b247_target_assignment_only_in_memory_is_found: Single, All, B247, 1;
    fn b248_transaction_timeout_only_in_memory_is_found: Single, All, B248, 1;
    #[ignore = "slow: .ci/long slow-tests"]
    fn b249_share_leader_epoch_only_in_memory_is_found: Single, All, B249, 18;
    fn b250_epoch_lookup_with_a_stale_leader_epoch_is_found: Cluster, All, B250, 1;
    fn b251_producer_ids_for_a_stale_broker_are_found: Cluster, All, B251, 0;
    fn b252_share_heartbeat_with_a_stale_epoch_is_found: Single, All, B252, 3;
}

#[test]
fn b199_read_from_a_deposed_schema_leader_is_found() {
    look_in_profile("schemas", Planted::B199);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn b220_archiving_before_the_dead_letter_commits_is_found() {
    look_in_profile("dead-letter-handovers", Planted::B220);
}

#[test]
fn b270_election_without_a_handover_is_found() {
    look_in_profile("planned-changes", Planted::B270);
}

#[test]
fn b271_shutdown_without_a_catch_up_is_found() {
    look_in_profile("planned-stops", Planted::B271);
}

fn look_in_profile(name: &str, bug: Planted) {
    let profile = PROFILES
        .iter()
        .find(|it| it.name == name)
        .expect("a profile");
    let expected = known(profile.family, bug).checkers;
    let finds = |run| {
        let seed = profile.seed(run);
        drill::run(profile.family, seed, None).assert_ok();
        let report = drill::run(profile.family, seed, Some(bug));
        report
            .failed_checker()
            .is_some_and(|it| expected.contains(&it))
    };
    assert!((0..MAX_SEEDS).any(finds));
}

/// Returns the run without the bug of one of the swarm's first seeds that has a kind of fault, and that fails an expected checker
/// with the bug.
fn look_with(kind: &str, family: Family, bug: Planted) -> Report {
    let drill = known(family, bug);
    let has_kind = |seed: &u64| {
        let scenario = family.scenario(*seed, PlantedSet::NONE);
        let mut faults = scenario.planned().faults.iter();
        faults.any(|fault| fault.what.kind() == kind)
    };
    let finds = |seed: &u64| {
        let checker = drill.first_checker(&drill::run(family, *seed, Some(bug)));
        checker.is_some_and(|checker| drill.checkers.contains(&checker))
    };
    let recorded = drill.recorded_seed(drill::RECORDED_SEEDS);
    let mut seeds = recorded.into_iter().chain(0..500).filter(has_kind);
    let seed = seeds.find(finds).expect("a seed finds the bug");
    println!("{} is found by seed {seed:#x}", bug.id());
    let report = drill::run(family, seed, None);
    report.assert_ok();
    report
}

fn look_under(lasting_kind: &str, family: Family, bug: Planted) {
    let report = look_with(lasting_kind, family, bug);
    assert_eq!(report.tally.events.get("lasting-fault-endured"), Some(&1));
}

#[test]
fn b241_block_that_the_read_ahead_evicts_is_found() {
    look_with("small-capacity", Family::Single, Planted::B241);
}

#[test]
fn b235_purge_ahead_of_the_offsets_is_found() {
    look_with("link-source", Family::Single, Planted::B235);
}

#[test]
fn b236_promotion_past_a_running_group_is_found() {
    look_with("link-source", Family::Single, Planted::B236);
}

#[test]
fn b237_promotion_past_a_moved_group_is_found() {
    look_in_profile("promotions", Planted::B237);
}

#[test]
fn b238_promotion_after_its_deadline_is_found() {
    look_in_profile("promotions", Planted::B238);
}

#[test]
fn b239_green_status_with_old_offsets_is_found() {
    look_with("link-source", Family::Single, Planted::B239);
}

#[test]
fn b242_promotion_past_a_consumer_without_a_membership_is_found() {
    look_with("link-source", Family::Single, Planted::B242);
}

#[test]
fn b243_promotion_past_an_unmatched_group_is_found() {
    look_with("link-source", Family::Single, Planted::B243);
}

#[test]
fn b240_large_write_that_waits_for_kept_requests_is_found() {
    look_in_profile("bystander", Planted::B240);
}

#[test]
fn b230_expiry_by_the_voters_clocks_is_found() {
    look_under("lasting-wrong-clocks", Family::Cluster, Planted::B230);
}

#[test]
fn b231_quorum_loss_that_stops_clients_is_found() {
    look_under("lasting-quorum-loss", Family::Cluster, Planted::B231);
}

#[test]
fn b232_probation_that_never_ends_is_found() {
    look_under("lasting-pauses", Family::Cluster, Planted::B232);
}

#[test]
fn b233_full_store_that_cannot_be_emptied_is_found() {
    look_under("lasting-full-store", Family::Single, Planted::B233);
}

#[test]
fn b234_proof_that_never_completes_is_found() {
    look_under("lasting-store-errors", Family::Single, Planted::B234);
}

/// A tiered cluster without other faults survives the mistakes, and with the bug it fails an expected checker.
fn check_mistakes(name: &str, bug: Planted, mistakes: &[OperatorFault]) {
    let scenario = Scenario::new("drill", name)
        .brokers(3)
        .topic("orders", 3, FlushPolicy::Durable)
        .replication(3, 2)
        .config("internal.segment.bytes", "8192")
        .tiered()
        .property("seedlog.remote.upload.max.wait.ms", "2000")
        .property("seedlog.remote.audit.max.requests", "0")
        .property("leader.imbalance.check.interval.seconds", "1")
        .property("log.local.retention.bytes", "16384")
        .producers(Producers::new(1, Acks::All))
        .lasting_ms(20_000);
    let scenario = mistakes.iter().fold(scenario, |scenario, mistake| {
        scenario.fault_at(8_000, Fault::Operator(mistake.clone()))
    });
    // Only a strict run demands that a wrong clock is detected, but it would skip a fresh copy.
    let scenario = if bug == Planted::B204 {
        scenario
    } else {
        scenario.strict()
    };
    scenario.run(0, &real_brokers()).assert_ok();
    let report = scenario
        .planted(PlantedSet::only(bug))
        .run(0, &real_brokers());
    let drill = DRILLS
        .iter()
        .find(|it| it.bug == bug)
        .expect("the bug has a drill");
    let checker = drill.first_checker(&report);
    assert!(
        checker.is_some_and(|it| drill.checkers.contains(&it)),
        "{report}"
    );
}

#[test]
fn b201_deletion_by_one_brokers_default_is_found() {
    let properties = vec![("log.retention.ms".to_owned(), "2000".to_owned())];
    let mistakes = [NodeId(1), NodeId(2)].map(|node| OperatorFault::Misconfigure {
        node,
        properties: properties.clone(),
    });
    check_mistakes(
        "b201_deletion_by_one_brokers_default_is_found",
        Planted::B201,
        &mistakes,
    );
}

#[test]
fn b202_deletion_by_one_clock_is_found() {
    let mistake = OperatorFault::SetClock {
        node: NodeId(1),
        off_ms: 30 * 86_400_000,
    };
    check_mistakes(
        "b202_deletion_by_one_clock_is_found",
        Planted::B202,
        &[mistake],
    );
}

/// The copy knows every claim in the store, so only its watch can reveal the original.
#[test]
fn b204_write_by_a_fresh_copy_is_found() {
    let start = OperatorFault::StartCopy {
        forced: None,
        for_ms: 20_000,
    };
    check_mistakes(
        "b204_write_by_a_fresh_copy_is_found",
        Planted::B204,
        &[OperatorFault::BackUp, start],
    );
}

#[test]
fn b205_deletion_without_the_chunks_is_found() {
    let mistake = OperatorFault::LoseObjects(LostObjects::Chunks);
    check_mistakes(
        "b205_deletion_without_the_chunks_is_found",
        Planted::B205,
        &[mistake],
    );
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
