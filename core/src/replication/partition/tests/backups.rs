//! Tests that possibly acknowledged records are truncated only after an unclean election and a durable backup.

use std::collections::BTreeSet;

use super::{
    fixtures::{BACKOFF_MS, EPOCH, batch, diverging, failed, fetched, placed, records, segment},
    replica::Replica,
};
use crate::{
    event::Event,
    ids::Offset,
    protocol::ErrorCode,
    replication::{Outcome, PartitionAction},
    storage::{FaultKind, FileOp},
};

/// Returns the file and the first offset of a backup that has succeeded.
fn saved(follower: &Replica) -> Option<(&str, Offset)> {
    follower.events.iter().find_map(|event| match event {
        Event::TruncatedTailSetAside {
            file,
            from,
            fault: None,
            ..
        } => Some((file.relative(), *from)),
        _ => None,
    })
}

fn durable_backup(follower: &Replica) -> Option<&[u8]> {
    follower.disk.durable_content(saved(follower)?.0)
}

/// Returns a follower that backs up offsets 2 and 3, after so many operations; `None` if the backup has fewer.
fn saving(operations: usize) -> Option<(Replica, usize)> {
    let mut follower = Replica::follower(4);
    let open_files = follower.disk.open_files();
    follower.respond(&diverging(1, 2, 0));
    for _ in 0..operations {
        follower.complete(0);
    }
    saved(&follower).is_none().then_some((follower, open_files))
}

#[test]
fn backup_across_segments_is_durable_before_the_truncation_begins() {
    let mut follower = Replica::segmented_follower(6);
    follower.respond(&diverging(1, 1, 0));
    follower.run_until(|it| it.actions.contains(&PartitionAction::LowerRecoveryPoint(1)));
    assert_eq!(
        durable_backup(&follower),
        Some(&records(1, &[1; 5], 0).records[..])
    );
}

#[test]
fn backup_takes_a_batch_that_exceeds_one_read() {
    let mut follower = Replica::follower(4);
    let response = fetched(&[placed(batch(1, 1 << 20), 4, 4)], 5);
    follower.respond(&response);
    follower.run();
    follower.respond(&diverging(3, 4, 0));
    follower.run();
    assert!(durable_backup(&follower) == Some(&response.records[..]));
}

#[test]
fn fault_at_any_step_of_a_backup_keeps_the_log_whole() {
    for (mut follower, open_files) in (0..).map_while(saving) {
        let op = follower.waiting[0].1.op.clone();
        if let FileOp::Write { data, .. } = &op {
            assert!(data.leaves_reserve, "a backup must not fill the disk");
        }
        follower.fail(0, FaultKind::Io);
        follower.finish();
        assert_eq!(
            (follower.offsets(), saved(&follower)),
            ([0, 4, 4], None),
            "{op:?}"
        );
        assert_eq!(follower.disk.open_files(), open_files, "{op:?}");
        let has_failed_sync = follower.has(|it| matches!(it, Outcome::SyncFailed(..)));
        assert_eq!(has_failed_sync, matches!(op, FileOp::Sync { .. }), "{op:?}");
        // A failed read takes the log offline.
        if !matches!(op, FileOp::Read { .. }) {
            follower.wait_out_pause(BACKOFF_MS);
            assert_eq!(follower.position().offset, 4);
        }
    }
}

#[test]
fn new_leader_at_any_step_of_a_backup_cancels_the_truncation() {
    for (mut follower, open_files) in (0..).map_while(saving) {
        follower.elect(3, &[2, 3]);
        follower.finish();
        assert_eq!((follower.position().offset, saved(&follower)), (4, None));
        assert_eq!(follower.disk.open_files(), open_files);
    }
}

#[test]
fn operations_of_an_abandoned_backup_do_not_disturb_the_next() {
    for (mut follower, _) in (0..).map_while(saving) {
        follower.elect(3, &[2, 3]);
        follower.respond(&diverging(1, 1, 0));
        follower.run();
        assert_eq!(
            durable_backup(&follower),
            Some(&records(1, &[1, 3, 3], 0).records[..])
        );
    }
}

#[test]
fn backup_of_another_epoch_or_log_end_has_another_name() {
    let [first, mut later, mut longer] = [4; 3].map(Replica::follower);
    later.elect(2, &[2, 3]);
    longer.respond(&records(4, &[3], 4));
    longer.run();
    let names = [first, later, longer].map(|mut follower| {
        follower.respond(&diverging(1, 2, 0));
        follower.run();
        saved(&follower).unwrap().0.to_owned()
    });
    assert_eq!(BTreeSet::from(names).len(), 3);
}

/// Returns a follower whose leader lacks its committed records, without an unclean election.
fn rejecting() -> Replica {
    let mut follower = Replica::follower(4);
    follower.set_elections(None, -1);
    assert!(!follower.partition().has_rejected_truncation());
    follower.respond(&failed(ErrorCode::OffsetOutOfRange));
    follower.respond_with_offset(Ok(2));
    follower.finish();
    follower.wait_out_pause(BACKOFF_MS);
    assert_eq!(follower.position().offset, 4);
    assert!(follower.partition().has_rejected_truncation());
    assert!(follower.partition().may_have_lost_records());
    follower
}

#[test]
fn rejection_ends_with_a_match_an_election_or_an_allowed_backup() {
    let [mut matched, mut elected, mut allowed] = std::array::from_fn(|_| rejecting());
    matched.respond(&records(4, &[], 4));
    elected.elect(1, &[1]);
    allowed.step(|it, _, _| it.allow_unclean_election(true));
    allowed.respond(&diverging(1, 2, 0));
    allowed.finish();
    for (follower, end) in [(matched, 4), (elected, 4), (allowed, 2)] {
        assert!(!follower.partition().has_rejected_truncation());
        assert_eq!(follower.log().end(), end);
    }
}

#[test]
fn unclean_election_must_follow_the_last_committed_record() {
    for (high_watermark, end) in [(2, 1), (3, 4)] {
        let mut follower = Replica::follower(high_watermark);
        follower.set_elections(None, 3);
        follower.respond(&diverging(1, 1, 0));
        follower.finish();
        assert_eq!(follower.log().end(), end);
    }
}

#[test]
fn truncation_that_removes_no_record_makes_no_backup() {
    let mut follower = Replica::follower(4);
    follower.set_elections(Some(4), 4);
    follower.respond(&diverging(3, 4, 0));
    follower.finish();
    assert_eq!((follower.log().end(), saved(&follower)), (4, None));
}

#[test]
fn records_may_be_lost_until_the_log_matches_after_a_recovery() {
    for (mut follower, isr, recovery_epoch, expected) in [
        (Replica::follower(0), [2, 3], EPOCH + 1, true),
        (Replica::follower(0), [2, 3], EPOCH, false),
        (Replica::follower(0), [1, 2], EPOCH + 1, false),
        (Replica::empty_follower(), [2, 3], EPOCH + 1, false),
    ] {
        follower.elect(2, &isr);
        follower.set_elections(Some(recovery_epoch), -1);
        // Later metadata need not repeat the recovery.
        follower.set_elections(None, -1);
        assert_eq!(
            follower.partition().may_have_lost_records(),
            expected,
            "{isr:?} {recovery_epoch}"
        );
        follower.respond(&records(follower.log().end(), &[], 0));
        assert!(!follower.partition().may_have_lost_records());
    }
}

#[test]
fn restart_after_a_recovery_saves_the_records_that_await_their_upload() {
    for (uploads, recovery_epoch, unclean_epoch, from) in [
        (true, Some(4), 4, Some(2)),
        (false, Some(4), 4, None),
        (true, None, 4, None),
        (true, Some(4), -1, None),
    ] {
        let mut follower = Replica::follower(4);
        follower.set_tiers(Some(uploads), 0, &[segment(0..2, 1)]);
        follower.set_elections(recovery_epoch, unclean_epoch);
        follower.fall_behind(9);
        follower.finish();
        let seen = (follower.log().start(), saved(&follower).map(|it| it.1));
        assert_eq!(
            seen,
            (9, from),
            "{uploads} {recovery_epoch:?} {unclean_epoch}"
        );
    }
}

#[test]
fn partial_truncation_saves_earlier_records_only_if_the_remote_ones_differ() {
    for (remote_epoch, from) in [(1, 2), (2, 0)] {
        let mut follower = Replica::follower(4);
        follower.set_tiers(Some(true), 0, &[segment(0..1, remote_epoch)]);
        follower.set_elections(Some(4), 4);
        follower.respond(&diverging(1, 2, 0));
        follower.run();
        assert_eq!(saved(&follower).map(|it| it.1), Some(from));
    }
}

#[test]
fn replica_that_is_elected_during_a_backup_saves_what_the_remote_log_replaces() {
    for (mut leader, _) in (0..).map_while(saving) {
        leader.set_tiers(Some(true), 0, &[segment(0..10, 4)]);
        leader.elect(1, &[1, 2]);
        leader.finish();
        assert_eq!(
            durable_backup(&leader),
            Some(&records(0, &[1, 1, 3, 3], 0).records[..])
        );
        assert_eq!(leader.offsets(), [10, 10, 10]);
    }
}
