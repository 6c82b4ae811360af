//! Tests the offsets of a log across both tiers, and how a replica resumes after the remote records.

use bytes::Bytes;

use super::{
    fixtures::{LOCAL, idempotent_batch, mirror_history, segment, tier_config},
    replica::Replica,
};
use crate::{
    controller::image::FORCED_EPOCH_SKIP,
    ids::Epoch,
    log::mirroring::MirrorHistory,
    replication::{Acks, FlushPolicy, LeaderOffset, Outcome, Partition},
};

/// Returns a follower whose local log has offsets 2 and 3.
fn starting_at_2() -> Replica {
    let mut follower = Replica::follower(4);
    follower.delete_before(2);
    follower
}

/// Returns the state of one producer, whose batch has offsets 0 and 1.
fn exported_producers() -> Bytes {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.append(idempotent_batch(), Acks::All).unwrap();
    leader.run();
    leader.log().export_producers()
}

#[test]
fn log_start_is_the_remote_one_while_records_may_be_remote() {
    let uploaded = [segment(0..2, 1)];
    for (uploads, remote_start, segments, leader, start) in [
        (Some(true), 1, &uploaded[..], 1, 1),
        (None, 0, &uploaded, 1, 0),
        (Some(true), 0, &[], 2, 0),
        (Some(true), 0, &[], 1, 2),
        (Some(false), 0, &[], 2, 2),
        (Some(false), 3, &[], 2, 3),
    ] {
        let mut replica = starting_at_2();
        replica.set_tiers(uploads, remote_start, segments);
        replica.elect(leader, &[1, 2]);
        let tiers = replica.tiers();
        assert_eq!(
            (tiers.start(), tiers.is_tiered()),
            (start, true),
            "{uploads:?} {segments:?} {leader}"
        );
        let remote = (0..4).filter(|offset| tiers.is_remote(*offset));
        assert!(remote.eq(start..2));
    }
}

#[test]
fn forced_leader_keeps_the_remote_start_until_it_has_searched_the_store() {
    let mut leader = starting_at_2();
    leader.reassign(|it| (it.epoch, it.leader) = (Epoch(FORCED_EPOCH_SKIP), Some(LOCAL)));
    for (uploads, remote_start, expected) in [
        (false, 0, (false, 2)),
        (true, 2, (false, 2)),
        (true, 0, (true, 0)),
    ] {
        leader.set_tiers(Some(uploads), remote_start, &[]);
        assert_eq!(
            (
                leader.tiers().has_unlisted_uploads(),
                leader.tiers().start()
            ),
            expected
        );
    }
    leader.step(|it, _, _| it.end_remote_search());
    leader.set_tiers(Some(true), 0, &[]);
    assert_eq!(
        (
            leader.tiers().has_unlisted_uploads(),
            leader.tiers().start()
        ),
        (false, 2)
    );
}

#[test]
fn only_offsets_in_an_accepted_loss_may_be_skipped() {
    let mut follower = Replica::empty_follower();
    follower.step(|it, log, _| it.update_tiers(None, None, Vec::new(), log.planted));
    assert!(!follower.tiers().was_ever_tiered() && follower.tiers().status().is_none());

    let config = Some(tier_config(true));
    follower.step(|it, log, _| it.update_tiers(config, None, vec![1..3, 5..9], log.planted));
    let ends = [0, 1, 3, 8].map(|offset| follower.tiers().skip_end(offset));
    assert_eq!(ends, [None, Some(3), None, Some(9)]);
}

#[test]
fn status_counts_the_records_and_bytes_that_await_their_upload() {
    // Each local segment has 152 bytes, and each remote one 100.
    for (uploads, local_start, remote_start, uploaded_end, expected) in [
        (true, 0, 0, None, (0, 5, 456)),
        (true, 0, 0, Some(1), (100, 4, 356)),
        (true, 0, 1, None, (0, 4, 304)),
        (true, 2, 0, Some(2), (100, 3, 304)),
        (false, 2, 0, Some(2), (100, 0, 0)),
    ] {
        let mut follower = Replica::segmented_follower(5);
        follower.delete_before(local_start);
        let uploaded = uploaded_end.map(|end| segment(0..end, 1));
        follower.set_tiers(Some(uploads), remote_start, uploaded.as_slice());
        let status = follower.tiers().status().unwrap();
        assert_eq!(status.local_start, local_start);
        assert_eq!(
            (status.bytes, status.lag_records, status.lag_bytes),
            expected
        );
    }
}

#[test]
fn segment_is_uploaded_again_only_from_the_same_committed_records() {
    let listed = [segment(0..2, 1), segment(2..4, 2)];
    for (high_watermark, local_start, remote_start, lost, expected) in [
        (4, 0, 0, listed[0], true),
        (4, 0, 0, listed[1], false),
        (4, 0, 0, segment(0..1, 1), false),
        (1, 0, 0, listed[0], false),
        (4, 1, 0, listed[0], false),
        (4, 1, 1, listed[0], true),
    ] {
        let mut follower = Replica::follower(high_watermark);
        follower.delete_before(local_start);
        follower.set_tiers(Some(true), remote_start, &listed);
        let can_upload = follower.tiers().can_upload_again(&lost);
        assert_eq!(
            can_upload, expected,
            "{high_watermark} {local_start} {remote_start} {lost:?}"
        );
    }
}

#[test]
fn tiers_diverge_at_the_first_local_record_of_another_epoch() {
    for (local_start, segments, divergence) in [
        (0, vec![segment(0..2, 1), segment(2..9, 3)], None),
        (0, vec![segment(0..1, 1), segment(4..9, 4)], None),
        (0, vec![segment(0..3, 1)], Some(2)),
        (1, vec![segment(0..2, 2)], Some(1)),
    ] {
        let mut follower = Replica::follower(4);
        follower.delete_before(local_start);
        follower.set_tiers(Some(true), 0, &segments);
        assert_eq!(follower.tiers().divergence(), divergence, "{segments:?}");
    }
}

#[test]
fn epoch_ends_in_the_tier_or_the_source_that_has_it() {
    let mut follower = starting_at_2();
    follower.set_tiers(Some(true), 0, &[segment(0..1, 0), segment(1..2, 1)]);
    let ends = |it: &Replica| {
        [0, 1, 2, 3].map(|epoch| {
            it.tiers()
                .epoch_end(Epoch(epoch))
                .map(|(epoch, end)| (epoch.0, end))
        })
    };
    assert_eq!(ends(&follower), [(0, 1), (1, 2), (1, 2), (3, 4)].map(Some));

    let history = MirrorHistory {
        source_epochs: vec![(Epoch(0), 0), (Epoch(2), 3)],
        ..mirror_history()
    };
    follower.step(|it, log, _| it.set_mirror_history(log, history));
    assert_eq!(ends(&follower), [(0, 3), (0, 3), (2, 4), (3, 4)].map(Some));
}

/// Returns an elected replica that has restarted its log after the remote records.
fn restarted_at_10(isr: &[i32]) -> Replica {
    let mut leader = Replica::follower(4);
    leader.set_tiers(Some(true), 0, &[segment(0..2, 1), segment(2..10, 3)]);
    leader.elect(1, isr);
    leader.step(Partition::truncate);
    leader.run();
    assert!(!leader.tiers().awaits_producers());
    leader.clear();
    leader.step(Partition::start_is_durable);
    assert_eq!(leader.offsets(), [10, 10, 10]);
    leader
}

#[test]
fn restarted_leader_leads_once_the_remote_producers_are_saved() {
    for (producers, count) in [(Bytes::new(), 0), (exported_producers(), 1)] {
        let mut leader = restarted_at_10(&[1]);
        assert!(leader.has(|it| matches!(it, Outcome::Changed(_))));
        leader.step(|it, log, effects| it.on_remote_producers(log, &producers, effects));
        assert_eq!(leader.partition().leadership().is_some(), count == 0);
        leader.run();
        assert_eq!(leader.log().producers().iter().len(), count);
        for _ in 0..2 {
            assert!(leader.partition().leadership().is_some());
            leader.elect(1, &[1]);
        }
    }
}

#[test]
fn producers_are_awaited_only_by_a_lone_running_leader_after_the_upload() {
    assert!(restarted_at_10(&[1, 2]).partition().leadership().is_some());

    let mut closing = restarted_at_10(&[1]);
    closing.step(Partition::close);
    assert!(!closing.tiers().awaits_producers());

    let mut beyond = Replica::empty_follower();
    beyond.fall_behind(10);
    beyond.finish();
    beyond.set_tiers(Some(true), 0, &[segment(0..4, 1)]);
    assert_eq!(beyond.query().which, LeaderOffset::Start);
    assert!(!beyond.tiers().awaits_producers());
    beyond.elect(1, &[1]);
    assert!(beyond.partition().leadership().is_some());
}

#[test]
fn elected_mirror_restarts_at_the_sources_start_unless_it_is_closing() {
    for (is_closing, end) in [(false, 9), (true, 4)] {
        let mut leader = Replica::follower(4);
        let history = MirrorHistory {
            start: 9,
            ..mirror_history()
        };
        leader.step(|it, log, _| it.set_mirror_history(log, history));
        if is_closing {
            leader.step(Partition::close);
        }
        leader.elect(1, &[1]);
        leader.finish();
        assert_eq!(
            (
                leader.log().end(),
                leader.partition().leadership().is_none()
            ),
            (end, is_closing)
        );
    }
}

#[test]
fn follower_imports_producers_only_while_its_log_accepts_appends() {
    let producers = exported_producers();
    for (is_removing, is_closing, count) in [(false, false, 1), (true, false, 0), (false, true, 0)]
    {
        let mut follower = Replica::follower(4);
        follower.set_tiers(Some(true), 0, &[]);
        follower.fall_behind(9);
        follower.step(Partition::truncate);
        follower.step(Partition::start_is_durable);
        if !is_removing {
            follower.run();
        }
        if is_closing {
            follower.step(Partition::close);
        }
        let query = follower.query();
        follower.step(|it, log, effects| {
            it.on_leader_producers(log, query, (9, &producers[..]), effects)
        });
        assert_eq!(
            follower.log().producers().iter().len(),
            count,
            "{is_removing} {is_closing}"
        );
    }
}

/// Returns a follower that is restarting its log at 9, and has yet to remove its old segments.
fn restarting_at_9(isr: &[i32]) -> Replica {
    let mut follower = Replica::follower(4);
    follower.set_tiers(Some(true), 0, &[]);
    follower.elect(2, isr);
    follower.fall_behind(9);
    follower.step(Partition::truncate);
    follower.step(Partition::start_is_durable);
    follower
}

#[test]
fn restarted_follower_asks_for_the_producers_although_it_seems_in_sync() {
    let mut follower = restarting_at_9(&[1, 2]);
    follower.run();
    assert_eq!(follower.query().which, LeaderOffset::Start);
}

#[test]
fn follower_that_could_not_import_the_producers_asks_again_before_it_fetches() {
    let mut follower = restarting_at_9(&[2]);
    follower.respond_with_offset(Ok(9));
    follower.run();

    // The fetcher may see the end of the pause before the partition's timer does.
    follower.ms += 60_000;
    assert_eq!(follower.query().which, LeaderOffset::Start);
}

#[test]
fn follower_that_has_imported_the_producers_leads_without_awaiting_them() {
    let (mut follower, producers) = (Replica::follower(4), exported_producers());
    follower.set_tiers(Some(true), 0, &[segment(0..2, 1), segment(2..9, 3)]);
    follower.fall_behind(9);
    follower.finish();
    let query = follower.query();
    follower
        .step(|it, log, effects| it.on_leader_producers(log, query, (9, &producers[..]), effects));
    follower.run();
    follower.elect(1, &[1]);
    assert!(follower.partition().leadership().is_some());
}

#[test]
fn restarted_mirror_accepts_batches_once_its_old_segments_are_removed() {
    let mut leader = Replica::follower(4);
    let history = MirrorHistory {
        start: 9,
        cutover_epoch: Epoch(i32::MAX),
        ..mirror_history()
    };
    leader.step(|it, log, _| it.set_mirror_history(log, history));
    leader.elect(1, &[1, 2]);
    leader.step(Partition::truncate);
    leader.step(Partition::start_is_durable);
    assert!(leader.partition().leadership().is_some());
    assert!(!leader.partition().is_mirror_appendable());
    leader.run();
    assert!(leader.partition().is_mirror_appendable());
}
