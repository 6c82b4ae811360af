//! Tests that a leader gives up its partition when it should, and loses no acknowledged record in doing so.

use super::{
    fixtures::{EPOCH, FIRST_SEGMENT, assignment, batch, idempotent_batch, nodes, records},
    replica::Replica,
};
use crate::{
    ids::Epoch,
    replication::{
        Acks, AppendFailure, AppendRejection, FlushPolicy, Outcome, Partition, Readiness,
    },
};

fn hand_over(leader: &mut Replica, epoch: i32) {
    leader.step(|it, log, effects| it.hand_over(log, Epoch(epoch), effects));
}

fn stop(leader: &mut Replica) {
    leader.step(|it, log, _| it.begin_stopping(log.now.instant));
}

fn is_paused(leader: &Replica) -> bool {
    assert_eq!(leader.partition().check_writable(Acks::All), Ok(()));
    leader.partition().check_writable(Acks::Leader) == Err(AppendRejection::NotLeader)
}

fn has_unreplicated_acks(leader: &Replica) -> bool {
    leader.partition().has_unreplicated_acks()
}

/// Fails one append for lack of space.
fn fill_disk(leader: &mut Replica) {
    leader.disk.full = Some(FIRST_SEGMENT);
    leader.produce(Acks::Leader);
    leader.disk.full = None;
    assert_eq!(leader.take_acks().pop(), Some(Err(AppendFailure::NoSpace)));
}

#[test]
fn requested_handover_pauses_acks_1_and_resigns_once_they_are_replicated() {
    let mut leader = Replica::leader(&[1, 2]);
    leader.produce(Acks::Leader);
    hand_over(&mut leader, EPOCH - 1);
    assert!(!is_paused(&leader));
    hand_over(&mut leader, EPOCH);
    leader.tick(999);
    assert!(is_paused(&leader) && leader.take_proposals().is_empty());
    leader.on_fetch(2, 1);
    assert_eq!(leader.take_proposed_isrs(), [[2]]);

    // The pause runs out, but the controller may still commit the resignation.
    leader.tick(1);
    leader.produce(Acks::Leader);
    assert_eq!(leader.take_acks(), [Ok(0)]);
    leader.on_fetch(2, 2);
    assert_eq!(leader.take_acks(), [Ok(1)]);
}

#[test]
fn new_epoch_ends_the_pause_of_a_request_but_not_of_a_shutdown() {
    let (mut requested, mut stopping) = (Replica::leader(&[1, 2]), Replica::leader(&[1, 2]));
    hand_over(&mut requested, EPOCH);
    stop(&mut stopping);
    for (mut leader, stays_paused) in [(requested, false), (stopping, true)] {
        leader.elect(1, &[1, 2]);
        assert_eq!(is_paused(&leader), stays_paused);
    }
}

#[test]
fn only_replica_accepts_acks_1_while_it_stops() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    stop(&mut leader);
    assert!(!is_paused(&leader));
}

#[test]
fn overdue_shutdown_removes_lagging_members_and_acks_1_waits_for_the_rest() {
    let mut leader = Replica::leader(&[1, 2, 3]);
    leader.produce(Acks::Leader);
    leader.on_fetch(2, 1);
    stop(&mut leader);
    leader.tick(999);
    assert_eq!(leader.take_proposals(), []);
    leader.tick(1);
    assert_eq!(leader.take_proposed_isrs(), [[1, 2]]);

    leader.reassign(|it| it.isr = nodes(&[1, 2]));
    leader.produce(Acks::Leader);
    assert_eq!(leader.take_acks(), [Ok(0)]);
    leader.on_fetch(2, 2);
    assert_eq!(leader.take_acks(), [Ok(1)]);
}

#[test]
fn overdue_shutdown_keeps_silent_members_if_all_records_are_committed() {
    let mut leader = Replica::leader(&[1, 2, 3]);
    leader.produce(Acks::Leader);
    leader.on_fetch(2, 1);
    leader.on_fetch(3, 1);
    leader.elect(1, &[1, 2, 3]);
    leader.on_fetch(2, 1);
    stop(&mut leader);
    leader.tick(1_000);
    assert!(!has_unreplicated_acks(&leader));
    assert_eq!(leader.take_proposals(), []);
}

#[test]
fn follower_joins_a_stopping_leader_only_with_all_acknowledged_records() {
    for is_stopping in [false, true] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.produce(Acks::Leader);
        if is_stopping {
            stop(&mut leader);
        }
        leader.on_fetch(3, 0);
        assert_eq!(leader.take_proposals().is_empty(), is_stopping);
        leader.on_fetch(3, 1);
        assert_eq!(leader.take_proposals().is_empty(), !is_stopping);
    }
}

#[test]
fn acks_1_append_or_retry_is_unreplicated_until_the_isr_has_it() {
    for (appends, expected) in [
        (&[Acks::All][..], false),
        (&[Acks::Leader], true),
        (&[Acks::All, Acks::Leader], true),
    ] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.switch_to(FlushPolicy::Durable);
        leader.run();
        for acks in appends {
            leader.append(idempotent_batch(), *acks).unwrap();
        }
        leader.write();
        assert_eq!(has_unreplicated_acks(&leader), expected, "{appends:?}");
        leader.on_fetch(2, 2);
        assert_eq!(
            leader.offsets(),
            [0, 0, 2],
            "the leader's own fsync is pending"
        );
        assert!(!has_unreplicated_acks(&leader));
    }
}

#[test]
fn inherited_records_may_be_unreplicated_acks_but_failed_appends_are_not() {
    let mut heir = Replica::follower(2);
    heir.elect(1, &[1, 2]);
    assert!(has_unreplicated_acks(&heir));

    let mut leader = Replica::leader(&[1, 2]);
    fill_disk(&mut leader);
    assert!(!has_unreplicated_acks(&leader));
}

#[test]
fn leader_between_two_of_its_epochs_assumes_that_followers_lag() {
    for (acks, next_leader, expected) in [
        (Acks::Leader, 1, true),
        (Acks::All, 1, false),
        (Acks::Leader, 2, false),
    ] {
        let mut leader = Replica::leader(&[1, 2]);
        leader.produce(acks);
        leader.append(batch(1, 5), Acks::All).unwrap();
        leader.elect(next_leader, &[1, 2]);
        assert_eq!(
            has_unreplicated_acks(&leader),
            expected,
            "{acks:?} {next_leader}"
        );
        leader.go_offline();
        assert!(!has_unreplicated_acks(&leader), "no follower can catch up");
    }
}

#[test]
fn leader_resigns_within_five_seconds_of_finding_its_disk_full() {
    for (delay_ms, proposals) in [(4_999, 1), (5_000, 0)] {
        let mut leader = Replica::leader(&[1, 2]);
        fill_disk(&mut leader);
        leader.produce(Acks::Leader);
        leader.tick(delay_ms);
        assert_eq!(leader.take_proposals(), []);
        leader.on_fetch(2, 1);
        assert_eq!(leader.take_proposed_isrs(), vec![vec![2]; proposals]);
    }
}

#[test]
fn disk_that_was_full_for_a_follower_causes_no_resignation() {
    let mut follower = Replica::follower(4);
    follower.disk.full = Some(FIRST_SEGMENT);
    follower.respond(&records(4, &[3], 4));
    follower.run();
    assert_eq!(follower.readiness(), Readiness::Later);
    follower.elect(1, &[1, 2]);
    follower.on_fetch(2, 4);
    assert_eq!(follower.take_proposals(), []);
}

/// Returns a follower that has given up the leadership because its disk was full.
fn resigned(isr: &[i32]) -> Replica {
    let mut leader = Replica::leader(&[1, 2]);
    leader.on_fetch(2, 0);
    fill_disk(&mut leader);
    assert_eq!(leader.take_proposed_isrs(), [[2]]);
    leader.elect(2, isr);
    leader
}

#[test]
fn resigned_leader_delays_its_first_fetch_unless_the_isr_needs_it() {
    resigned(&[2, 3]).wait_out_pause(3_000);
    for isr in [&[1, 2][..], &[2]] {
        assert_eq!(resigned(isr).position().offset, 0);
    }
}

#[test]
fn leader_resigns_again_only_after_thirty_seconds_or_a_successful_write() {
    for (delay_ms, end, proposals) in [(29_999, 0, 0), (30_000, 0, 1), (0, 1, 1)] {
        let mut leader = resigned(&[1, 2]);
        leader.tick(delay_ms);
        leader.elect(1, &[1, 2]);
        (0..end).for_each(|_| leader.produce(Acks::Leader));
        leader.on_fetch(2, end);
        fill_disk(&mut leader);
        assert_eq!(
            leader.take_proposals().len(),
            proposals,
            "{delay_ms} ms, {end} records"
        );
    }
}

#[test]
fn offline_leader_resigns_if_the_isr_has_another_member() {
    for (isr, proposals) in [(&[1, 2][..], 1), (&[1], 0)] {
        let mut leader = Replica::leader(isr);
        leader.reassign(|_| {});
        assert_eq!(leader.take_proposals(), []);
        leader.go_offline();
        assert_eq!(leader.take_proposed_isrs(), vec![vec![2]; proposals]);

        // A repeated assignment has withdrawn the proposal.
        leader.reassign(|it| it.partition_epoch -= 1);
        assert_eq!(leader.take_proposed_isrs(), vec![vec![2]; proposals]);
    }
}

#[test]
fn leader_that_is_denied_its_directory_resigns_and_wakes_requests() {
    let mut leader = Replica::closed(FlushPolicy::Durable, assignment(1, &[1, 2]));
    leader.step(Partition::deny_directory);
    assert_eq!(leader.take_proposed_isrs(), [[2]]);
    assert!(leader.has(|it| matches!(it, Outcome::Opened(_))));
}
