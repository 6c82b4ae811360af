//! Tests which records a truncation keeps, and the order of the checkpoints around it.

use super::{
    fixtures::{BACKOFF_MS, LOCAL, batch, diverging, failed, fetched, placed, records},
    replica::Replica,
};
use crate::{
    ids::{Epoch, Offset},
    log::{OpenHint, Removals},
    protocol::ErrorCode,
    replication::{
        FetchPosition, FetchedPartition, FlushPolicy, Freshness, Outcome, Partition,
        PartitionAction, Readiness,
    },
};

/// Checks the requested checkpoint, and runs the step that follows it.
#[track_caller]
fn checkpoint(follower: &mut Replica, expected: PartitionAction) {
    follower.run();
    assert_eq!(follower.take_checkpoints(), std::slice::from_ref(&expected));
    assert!(!matches!(follower.readiness(), Readiness::Fetch(_)));
    assert_eq!(follower.partition().leader_epoch(), None);
    match expected {
        PartitionAction::KeepLogStart => follower.step(Partition::start_is_durable),
        PartitionAction::KeepHighWatermark => follower.step(Partition::high_watermark_is_durable),
        _ => follower.step(Partition::truncate),
    }
}

fn shorten_to(follower: &mut Replica, leader_end: Offset) {
    follower.respond(&failed(ErrorCode::OffsetOutOfRange));
    follower.respond_with_offset(Ok(leader_end));
}

#[test]
fn truncation_lowers_the_recovery_point_to_a_certain_batch_boundary() {
    // The leader's log start may lie inside a batch of this log.
    for (leader_start, recovery_point) in [(0, 2), (2, 0)] {
        let mut follower = Replica::follower(2);
        follower.respond(&diverging(1, 2, leader_start));
        checkpoint(
            &mut follower,
            PartitionAction::LowerRecoveryPoint(recovery_point),
        );
        follower.run();
        assert_eq!(
            (follower.take_checkpoints(), follower.position().offset),
            (vec![], 2)
        );
        assert!(!follower.log().needs_flush());
        assert!(!follower.has(|it| matches!(it, Outcome::Closed(_))));
    }
}

#[test]
fn replica_neither_appends_nor_leads_until_its_lowered_high_watermark_is_durable() {
    for is_elected in [false, true] {
        let mut follower = Replica::follower(4);
        let sent = FetchPosition {
            offset: 2,
            last_fetched_epoch: Some(Epoch(1)),
            ..follower.position()
        };
        follower.respond(&diverging(1, 2, 0));
        checkpoint(&mut follower, PartitionAction::LowerRecoveryPoint(2));
        follower.run();
        let freshness = follower.step(|it, log, effects| {
            it.on_fetched(log, &sent, &records(2, &[4], 0), effects);
            it.check_freshness(log, &sent, Removals { end: 9, swaps: 1 }, effects)
        });
        assert_eq!(
            (freshness, follower.offsets()),
            (Freshness::Retry, [0, 2, 2])
        );
        if is_elected {
            follower.elect(1, &[1]);
        }
        checkpoint(&mut follower, PartitionAction::KeepHighWatermark);
        assert_eq!(follower.partition().leadership().is_some(), is_elected);
        assert!(is_elected || follower.position().offset == 2);
    }
}

#[test]
fn replica_neither_fetches_nor_leads_until_its_new_log_start_is_durable() {
    for is_elected in [false, true] {
        let mut follower = Replica::follower(2);
        follower.switch_to(FlushPolicy::Replicated);
        follower.fall_behind(9);
        checkpoint(&mut follower, PartitionAction::LowerRecoveryPoint(0));
        if is_elected {
            follower.elect(1, &[1]);
        }
        assert_eq!(follower.partition().high_watermark_checkpoint(), 2);
        checkpoint(&mut follower, PartitionAction::KeepLogStart);
        assert_eq!(follower.partition().high_watermark_checkpoint(), 9);
        assert!(!follower.log().is_emptying(), "the removals are fsynced");
        assert_eq!(follower.partition().leadership().is_some(), is_elected);
        assert!(is_elected || follower.position().offset == 9);
    }
}

#[test]
fn restart_below_the_log_start_checkpoints_the_start_before_the_high_watermark() {
    let (mut deleted, mut restarted) = (Replica::follower(4), Replica::follower(0));
    deleted.delete_before(3);
    restarted.fall_behind(9);
    restarted.finish();
    for mut follower in [deleted, restarted] {
        shorten_to(&mut follower, 1);
        checkpoint(&mut follower, PartitionAction::LowerRecoveryPoint(1));
        // An earlier write of the checkpoint has stored the old high watermark.
        follower.step(Partition::high_watermark_is_durable);
        checkpoint(&mut follower, PartitionAction::KeepLogStart);
        checkpoint(&mut follower, PartitionAction::KeepHighWatermark);
        assert_eq!(
            (follower.offsets(), follower.position().offset),
            ([1, 1, 1], 1)
        );
    }
}

#[test]
fn follower_pauses_while_its_old_segments_are_being_removed() {
    let mut follower = Replica::follower(0);
    follower.fall_behind(9);
    follower.step(Partition::truncate);
    follower.step(Partition::start_is_durable);
    follower.respond(&records(9, &[4], 9));
    assert_eq!(follower.log().end(), 9);
    follower.wait_out_pause(BACKOFF_MS);
}

#[test]
fn replica_that_is_elected_during_a_truncation_leads_after_it() {
    let mut follower = Replica::follower(0);
    follower.respond(&diverging(1, 2, 0));
    follower.step(Partition::truncate);
    follower.elect(1, &[1]);
    assert_eq!(follower.partition().leader_epoch(), None);
    assert_eq!(follower.partition().log_report(), None);
    follower.run();
    assert_eq!(follower.partition().leadership().unwrap().epoch_start(), 2);
}

#[test]
fn shutdown_cancels_a_pending_truncation_and_awaits_a_running_one() {
    for (has_begun, end) in [(false, 4), (true, 2)] {
        let mut follower = Replica::follower(0);
        follower.respond(&diverging(1, 2, 0));
        if has_begun {
            follower.step(Partition::truncate);
        }
        follower.step(Partition::close);
        follower.finish();
        assert!(follower.has(|it| matches!(it, Outcome::Closed(_))));
        assert_eq!(
            (follower.log().end(), follower.partition().recovery_point()),
            (end, end)
        );
    }
}

/// Returns a follower whose leader's log starts at offset 5, inside a batch from 3 to 6.
fn restarted_inside_a_batch() -> Replica {
    let mut follower = Replica::empty_follower();
    follower.fall_behind(5);
    follower.finish();
    follower.respond(&records(5, &[], 9));
    follower.respond(&fetched(&[placed(batch(4, 5), 3, 2)], 5));
    checkpoint(&mut follower, PartitionAction::LowerRecoveryPoint(3));
    follower.run();
    follower
}

#[test]
fn restart_inside_a_batch_neither_commits_it_nor_lowers_the_checkpointed_start() {
    let mut follower = restarted_inside_a_batch();
    assert_eq!(
        (follower.offsets(), follower.take_checkpoints()),
        ([3, 5, 7], vec![])
    );
    assert_eq!(follower.partition().log_start_checkpoint(), 5);
}

#[test]
fn checkpointed_start_inside_a_batch_falls_only_with_that_batch() {
    for (leader_end, start) in [(7, 5), (4, 3), (1, 1)] {
        let mut follower = restarted_inside_a_batch();
        follower.respond(&records(7, &[2], 5));
        follower.run();
        shorten_to(&mut follower, leader_end);
        follower.finish();
        assert_eq!(
            follower.partition().log_start_checkpoint(),
            start,
            "{leader_end}"
        );
    }
}

#[test]
fn diverged_follower_keeps_only_batches_that_are_verified_or_in_the_isr() {
    // The logs diverge at offset 2.
    for (start, high_watermark, leader_start, is_in_isr, is_tiered, keeps) in [
        (0, 0, 1, false, false, true),
        (0, 0, 2, false, false, false),
        (0, 0, 2, true, false, true),
        (0, 2, 2, false, false, true),
        (0, 2, 2, false, true, false),
        (0, 3, 2, false, false, false),
        (2, 2, 0, false, false, false),
        (2, 2, 0, true, false, true),
        (2, 2, 0, false, true, true),
        (2, 2, 3, false, false, true),
    ] {
        let mut follower = Replica::follower(high_watermark);
        follower.delete_before(start);
        follower.reassign(|it| it.isr.extend(is_in_isr.then_some(LOCAL)));
        if is_tiered {
            follower.set_tiers(Some(true), 0, &[]);
        }
        follower.respond(&diverging(1, 2, leader_start));
        follower.finish();
        assert_eq!(
            (follower.log().end(), follower.log().size_bytes() > 0),
            (2, keeps),
            "{start} {high_watermark} {leader_start} {is_in_isr} {is_tiered}"
        );
    }
}

#[test]
fn follower_that_ends_at_the_leaders_start_keeps_only_committed_untiered_records() {
    for (high_watermark, is_tiered, start) in [(4, false, 0), (3, false, 4), (4, true, 4)] {
        let mut follower = Replica::follower(high_watermark);
        if is_tiered {
            follower.set_tiers(Some(true), 0, &[]);
        }
        follower.respond(&FetchedPartition {
            log_start: 4,
            ..records(4, &[], 4)
        });
        follower.finish();
        assert_eq!(follower.offsets(), [start, 4, 4]);
    }
}

/// Returns a follower that has begun to compact its first four records.
fn compacting() -> Replica {
    let mut follower = Replica::segmented_follower(4);
    follower.configure(|it| it.cleanup_policy.compact = true);
    follower.step(Partition::write_indexes);
    follower.run();
    follower.compact(false);
    assert!(follower.log().is_compacting());
    follower
}

#[test]
fn truncation_waits_for_the_cleaners_swap() {
    let mut follower = compacting();
    follower.run_until(|it| it.log().is_swapping());
    follower.respond(&diverging(1, 5, 0));
    follower.take_checkpoints();
    follower.step(Partition::truncate);
    assert_eq!(follower.log().end(), 6);
    follower.finish();
    assert_eq!(follower.offsets(), [0, 4, 5]);
}

#[test]
fn truncation_of_compacted_records_fetches_the_whole_log_again() {
    for (to, end) in [(3, 0), (4, 4)] {
        let mut follower = compacting();
        follower.run_until(|it| !it.log().is_compacting());
        // Neither the policy nor the high watermark shows the compaction any more.
        let mut follower = follower.restarted(OpenHint::default(), 0).opened();
        follower.respond(&diverging(1, to, 0));
        follower.finish();
        assert_eq!(follower.offsets(), [0, 0, end]);
    }
}

#[test]
fn compacted_log_that_restarts_at_the_leaders_start_does_not_go_lower() {
    let mut follower = Replica::follower(3);
    follower.configure(|it| it.cleanup_policy.compact = true);
    follower.respond(&diverging(1, 2, 2));
    follower.finish();
    assert_eq!(follower.offsets(), [2, 2, 2]);
}
