//! Tests whom a leader waits for, whom it can do without, and who may serve its consumers.

use super::{
    leadership::{LAG_MAX_MS, assignment, fetch, leadership, view},
    table::at,
};
use crate::{
    ids::{NodeId, Offset},
    planted::PlantedSet,
    replication::{FollowerFetch, IsrProposal, IsrResponse, KnownBroker, KnownBrokers, Leadership},
};

/// Broker 1 has four followers. Its epoch began at offset 10, and it has stored the records below 12.
fn standing(isr: &[i32], ends: &[(i32, Offset)]) -> Leadership {
    let mut leader = leadership(&[1, 2, 3, 4, 5], isr);
    for (node, end) in ends {
        leader.on_fetch(&fetch(*node, 10.min(*end)), true, at(0));
    }
    leader.on_end(12, at(0));
    leader.count_local(12);
    for (node, end) in ends {
        leader.on_fetch(&fetch(*node, *end), true, at(0));
    }
    leader
}

fn members(proposal: Option<IsrProposal>) -> Vec<i32> {
    proposal
        .into_iter()
        .flat_map(|it| it.isr)
        .map(|it| it.node.0)
        .collect()
}

fn straggler(leader: &mut Leadership, high_watermark: Offset, min_isr: usize) -> Option<i32> {
    leader.update_straggler(high_watermark, &view(min_isr, 0));
    leader.straggler().map(|it| it.node.0)
}

/// Follower 3 has left as a straggler, and has since reached offset 12. The leader ends at 14.
fn with_barred(isr: &[i32]) -> Leadership {
    let mut leader = standing(&[1, 2, 3], &[(2, 12), (3, 11)]);
    assert_eq!(straggler(&mut leader, 11, 1), Some(3));
    assert_eq!(members(leader.remove_straggler(true, &view(1, 0))), [1, 2]);
    leader.on_metadata(&assignment(&[1, 2, 3, 4, 5], isr, 6));
    assert!(leader.straggler().is_none());
    leader.on_fetch(&fetch(3, 12), true, at(0));
    leader.on_end(14, at(0));
    leader.count_local(14);
    leader
}

#[test]
fn leader_resigns_only_once_every_possible_successor_has_its_records() {
    for (isr, ends, is_replicated, resigns_to, shrinks_to) in [
        (
            vec![1, 2, 3],
            vec![(2, 12), (3, 12)],
            true,
            vec![2, 3],
            vec![],
        ),
        (
            vec![1, 2, 3],
            vec![(2, 12), (3, 11)],
            false,
            vec![],
            vec![1, 2],
        ),
        (vec![1, 2, 3], vec![(2, 12)], false, vec![], vec![1, 2]),
        (vec![1, 2, 3], vec![(2, 11), (3, 11)], false, vec![], vec![]),
        (vec![1, 2], vec![(2, 12), (3, 11)], true, vec![2], vec![]),
        // The controller may elect any eligible replica after the last member.
        (vec![1], vec![(2, 11)], false, vec![], vec![]),
        (vec![1], vec![(2, 12)], true, vec![], vec![]),
    ] {
        let mut leader = standing(&isr, &ends);
        assert_eq!(leader.is_replicated(12), is_replicated, "{isr:?} {ends:?}");
        let resignation = leader.clone().maybe_resign(NodeId(1), 12, at(0));
        assert_eq!(
            resignation.is_none(),
            resigns_to.is_empty(),
            "{isr:?} {ends:?}"
        );
        assert_eq!(members(resignation), resigns_to);
        assert_eq!(
            members(leader.maybe_remove_behind(12, at(0))),
            shrinks_to,
            "{isr:?} {ends:?}"
        );
        assert_eq!(leader.maybe_remove_behind(12, at(0)), None);
    }
}

#[test]
fn joining_follower_counts_as_a_member_whatever_becomes_of_its_broker() {
    let mut leader = standing(&[1, 2], &[(2, 12), (3, 11)]);
    assert_eq!(members(leader.maybe_expand(11, &view(1, 1_000))), [1, 2, 3]);
    assert_eq!(leader.maximal_isr(), [1, 2, 3].map(NodeId));
    leader.on_broker(NodeId(3), &KnownBrokers::default(), PlantedSet::NONE);
    assert_eq!(leader.high_watermark(&view(1, 1_000)), Some(11));
    assert!(!leader.is_replicated(12));

    leader.on_metadata(&assignment(&[1, 2, 3], &[1, 2, 3], 6));
    assert_eq!(
        leader.deadline(LAG_MAX_MS),
        Some(at(1_000 + LAG_MAX_MS)),
        "its lag counts from the proposal"
    );
}

#[test]
fn follower_outside_the_isr_holds_the_high_watermark_only_while_it_can_join() {
    for (epoch, is_active, ms, high_watermark) in [
        (30, true, LAG_MAX_MS - 1, 11),
        (30, true, LAG_MAX_MS, 12),
        (30, false, 0, 12),
        (31, true, 0, 12),
    ] {
        let mut leader = standing(&[1, 2], &[(2, 12), (3, 11)]);
        let brokers = KnownBrokers::from_iter([(NodeId(3), KnownBroker { epoch, is_active })]);
        leader.on_broker(NodeId(3), &brokers, PlantedSet::NONE);
        assert_eq!(
            leader.high_watermark(&view(1, ms)),
            Some(high_watermark),
            "{brokers:?} at {ms}"
        );
    }
}

#[test]
fn follower_on_probation_counts_only_if_the_isr_is_down_to_its_leader() {
    for (isr, is_needed) in [(vec![1, 2], false), (vec![1], true)] {
        let (mut leader, view) = (with_barred(&isr), view(1, 0));
        leader.on_fetch(&fetch(2, 14), true, at(0));
        assert_eq!(
            leader.high_watermark(&view),
            Some(if is_needed { 12 } else { 14 })
        );
        leader.on_fetch(&fetch(2, 14), false, at(0));
        assert_eq!(leader.maybe_expand(12, &view).is_some(), is_needed);
        assert_eq!(leader.follower(NodeId(3)).unwrap().is_barred(), !is_needed);
    }
}

#[test]
fn straggler_is_the_only_follower_behind_a_stored_record_and_has_a_peer() {
    for (isr, ends, high_watermark, min_isr, expected) in [
        (vec![1, 2, 3], vec![(2, 12), (3, 11)], 11, 3, Some(3)),
        (vec![1, 2, 3], vec![(2, 12)], 11, 3, Some(3)),
        (vec![1, 2, 3], vec![(2, 12), (3, 11)], 11, 4, None),
        (vec![1, 2, 3], vec![(2, 11), (3, 11)], 11, 2, None),
        (vec![1, 2, 3], vec![(2, 13), (3, 12)], 12, 2, None),
        (vec![1, 3], vec![(2, 12), (3, 11)], 11, 2, None),
    ] {
        let mut leader = standing(&isr, &ends);
        assert_eq!(
            straggler(&mut leader, high_watermark, min_isr),
            expected,
            "{isr:?} {ends:?}"
        );
    }
}

#[test]
fn follower_on_probation_is_a_peer_only_while_it_is_ahead() {
    let mut leader = with_barred(&[1, 2]);
    assert_eq!(straggler(&mut leader, 12, 1), None);
    leader.on_fetch(&fetch(3, 13), true, at(0));
    assert_eq!(straggler(&mut leader, 12, 1), Some(2));
    assert!(!leader.can_spare(NodeId(2), &view(1, 0)));
}

#[test]
fn straggler_outside_the_isr_is_dropped_without_a_proposal() {
    let mut leader = standing(&[1, 2], &[(2, 12), (3, 11)]);
    assert_eq!(straggler(&mut leader, 11, 2), Some(3));
    assert_eq!(leader.remove_straggler(true, &view(2, 0)), None);
    assert_eq!(leader.high_watermark(&view(2, 0)), Some(12));
}

#[test]
fn isr_is_confirmed_once_and_only_at_its_minimum_size() {
    let mut leader = standing(&[1, 2], &[]);
    assert_eq!(leader.maybe_confirm(&view(3, 0)), None);
    let proposal = leader.maybe_confirm(&view(2, 0)).unwrap();
    assert_eq!(leader.maybe_confirm(&view(2, 0)), None);
    assert_eq!(leader.maybe_shrink(&view(2, LAG_MAX_MS)), None);

    leader.on_response(
        proposal.id,
        IsrResponse::Accepted { partition_epoch: 5 },
        at(0),
    );
    assert_eq!(members(leader.maybe_shrink(&view(2, LAG_MAX_MS))), [1]);
}

#[test]
fn newer_metadata_ends_the_backoff_after_a_rejection() {
    let mut leader = standing(&[1, 2], &[]);
    let late = view(1, LAG_MAX_MS);
    let proposal = leader.maybe_shrink(&late).unwrap();
    leader.on_response(proposal.id, IsrResponse::NotApplied, late.now);
    assert_eq!(leader.maybe_shrink(&late), None);
    leader.on_metadata(&assignment(&[1, 2], &[1, 2], 6));
    assert!(leader.maybe_shrink(&late).is_some());
}

#[test]
fn leader_is_followed_once_each_member_has_fetched() {
    assert!(!standing(&[1, 2, 3], &[(2, 12), (4, 12)]).is_followed());
    assert!(standing(&[1, 2, 3], &[(2, 12), (3, 0)]).is_followed());
}

#[test]
fn only_new_records_wake_the_followers() {
    let mut leader = standing(&[1, 2], &[]);
    assert_eq!(
        [12, 13, 13].map(|end| leader.on_end(end, at(0))),
        [false, true, false]
    );
}

#[test]
fn only_a_member_that_holds_an_offset_may_serve_it() {
    let mut leader = standing(&[1, 2, 3], &[(4, 12)]);
    let fetch = FollowerFetch {
        log_start: 5,
        ..fetch(2, 11)
    };
    leader.on_fetch(&fetch, true, at(0));
    for (offset, is_served) in [(4, false), (5, true), (11, true), (12, false)] {
        let readable = leader.readable_followers(offset).map(|it| it.0);
        assert!(readable.eq(is_served.then_some(NodeId(2))), "{offset}");
    }
}
