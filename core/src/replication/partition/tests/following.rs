//! Tests what a follower does with each kind of response.

use super::{
    fixtures::{
        BACKOFF_MS, EPOCH, FLUSHER, assignment, batch, failed, fetched, nodes, placed, records,
    },
    replica::Replica,
};
use crate::{
    event::{Event, StartReason},
    ids::{Epoch, NodeId, Offset},
    log::{OpenHint, Removals},
    protocol::ErrorCode,
    replication::{
        FetchPosition, FetchedPartition, FlushPolicy, Freshness, LeaderOffset, Partition,
        PartitionAction, Partitions, PayloadFault, ReplicationConfig,
    },
};

#[test]
fn new_leader_epoch_moves_the_follower_to_another_fetcher() {
    let mut follower = Replica::follower(0);
    follower.elect(3, &[2, 3]);
    let leader = NodeId(3);
    let actions = [
        PartitionAction::Unfollow,
        PartitionAction::Follow { leader },
        PartitionAction::WakeFetcher,
    ];
    assert_eq!(follower.actions, actions);
    let (partition, epoch) = (follower.partition().name().clone(), Epoch(EPOCH + 1));
    assert_eq!(
        follower.events,
        [Event::BecameFollower {
            partition,
            epoch,
            leader,
            end: 4
        }]
    );
    assert_eq!(follower.position().last_fetched_epoch, Some(Epoch(3)));

    follower.reassign(|it| (it.epoch, it.replicas) = (Epoch(EPOCH + 2), nodes(&[2, 3])));
    assert_eq!(
        follower.partition().following(),
        None,
        "it is no replica any more"
    );
}

#[test]
fn error_pauses_the_follower_briefly_only_if_the_leader_is_new() {
    for (error, pause_ms) in [
        (ErrorCode::UnknownLeaderEpoch, 10),
        (ErrorCode::FencedLeaderEpoch, 150),
        (ErrorCode::OffsetMovedToTieredStorage, 150),
    ] {
        let mut partitions = Partitions::new(FLUSHER);
        partitions.configure(ReplicationConfig {
            replica_fetch_backoff_ms: 150,
            ..ReplicationConfig::default()
        });
        let mut follower = Replica::table(partitions);
        follower.add(
            FlushPolicy::Durable,
            assignment(2, &[2, 3]),
            OpenHint::default(),
        );
        let mut follower = follower.opened();
        follower.respond(&failed(error));
        follower.wait_out_pause(pause_ms);
        assert_eq!(follower.position().offset, 0);
    }
}

fn out_of_range() -> Replica {
    let mut follower = Replica::follower(0);
    follower.respond(&failed(ErrorCode::OffsetOutOfRange));
    follower
}

#[test]
fn failed_or_unknown_leader_offset_is_requested_again_after_a_pause() {
    for response in [Err(ErrorCode::NotLeaderOrFollower), Ok(-1)] {
        let mut follower = out_of_range();
        follower.respond_with_offset(response);
        follower.wait_out_pause(BACKOFF_MS);
        assert_eq!(follower.query().which, LeaderOffset::End);
    }
}

#[test]
fn follower_beyond_an_empty_leader_truncates_everything() {
    let mut follower = out_of_range();
    follower.respond_with_offset(Ok(0));
    follower.finish();
    assert_eq!(follower.position().offset, 0);
}

#[test]
fn follower_within_the_leaders_range_keeps_its_records_and_pauses() {
    for leader_start in [2, 4] {
        let mut follower = out_of_range();
        follower.respond_with_offset(Ok(4));
        assert_eq!(follower.query().which, LeaderOffset::Start);
        follower.respond_with_offset(Ok(leader_start));
        assert_eq!(follower.take_checkpoints(), []);
        follower.wait_out_pause(BACKOFF_MS);
        assert_eq!(follower.position().offset, 4);
    }
}

#[test]
fn closing_follower_drops_a_response() {
    let mut follower = Replica::follower(0);
    follower.step(Partition::close);
    follower.respond(&records(4, &[3], 5));
    assert_eq!(follower.offsets(), [0, 0, 4]);
}

#[test]
fn batch_that_does_not_continue_the_log_is_reported_and_commits_nothing() {
    let unordered = |found| PayloadFault::Unordered { expected: 4, found };
    let (at, found) = (4, Epoch(2));
    for (response, fault) in [
        (records(5, &[3], 4), unordered(5)),
        (fetched(&[placed(batch(2, 5), 3, 3)], 4), unordered(3)),
        (records(4, &[2], 4), PayloadFault::Epoch { at, found }),
    ] {
        let mut follower = Replica::follower(0);
        follower.respond(&response);
        let (partition, leader) = (follower.partition().name().clone(), NodeId(2));
        assert_eq!(
            follower.events,
            [Event::PayloadRejected {
                partition,
                leader,
                fault
            }]
        );
        assert_eq!(follower.offsets(), [0, 0, 4]);
        follower.wait_out_pause(BACKOFF_MS);
    }
}

#[test]
fn first_offset_gap_is_appended_only_once_gaps_are_durably_allowed() {
    let mut follower = Replica::follower(0);
    assert!(!follower.log().may_have_gaps());
    follower.respond(&records(6, &[3], 7));
    follower.run();
    assert_eq!((follower.log().end(), follower.events.len()), (4, 0));
    follower.wait_out_pause(BACKOFF_MS);
    for (response, end) in [(records(6, &[3], 7), 7), (records(9, &[3], 7), 10)] {
        follower.respond(&response);
        follower.run();
        assert_eq!(follower.position().offset, end);
    }
}

#[test]
fn emptied_log_accepts_a_batch_below_its_last_epoch() {
    let mut follower = Replica::follower(4);
    follower.delete_before(4);
    follower.respond(&records(4, &[2], 4));
    assert_eq!(follower.offsets(), [4, 4, 5]);
}

#[test]
fn follower_adopts_the_leaders_log_start_only_for_committed_records() {
    for (own, response, log_start, expected) in [
        (0, records(4, &[], 3), 2, Some(2)),
        (0, records(4, &[], 1), 2, Some(1)),
        (3, records(4, &[], 1), 2, Some(2)),
        (0, records(4, &[], 3), 0, None),
        // The new records are not written yet.
        (0, records(4, &[3, 3], 6), 5, Some(4)),
    ] {
        let mut follower = Replica::follower(own);
        follower.respond(&FetchedPartition {
            log_start,
            ..response
        });
        assert_eq!(follower.due_start(), expected, "{own} {log_start}");
        follower.delete_before(expected.unwrap_or(0));
        assert_eq!(
            follower.start_reasons().pop(),
            expected.map(|_| StartReason::LeaderLogStart)
        );
    }
}

fn check_freshness(follower: &mut Replica, sent: FetchPosition, end: Offset) -> Freshness {
    let leader = Removals { end, swaps: 1 };
    follower.step(|it, log, effects| it.check_freshness(log, &sent, leader, effects))
}

#[test]
fn only_a_current_response_to_an_open_follower_makes_it_stale() {
    let mut follower = Replica::follower(0);
    let sent = follower.position();
    let earlier = FetchPosition { offset: 3, ..sent };
    assert_eq!(check_freshness(&mut follower, earlier, 9), Freshness::Retry);
    assert_eq!(check_freshness(&mut follower, sent, 9), Freshness::Stale);
    follower.wait_out_pause(BACKOFF_MS);
    follower.step(Partition::close);
    assert_eq!(check_freshness(&mut follower, sent, 9), Freshness::Retry);
}

#[test]
fn inherited_removal_offset_is_durable_first_and_ends_with_an_election() {
    let mut follower = Replica::empty_follower();
    follower.step(|it, _, _| it.enable_removal_offset());
    let sent = follower.position();
    for end in [9, 12] {
        assert_eq!(check_freshness(&mut follower, sent, end), Freshness::Retry);
        follower.run();
        assert_eq!(check_freshness(&mut follower, sent, end), Freshness::Fresh);
    }
    follower.elect(1, &[1]);
    assert_eq!(follower.log().removals().end, 0);
}
