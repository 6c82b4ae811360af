//! Tests the boundaries at which a follower is judged slow, and at which its probation ends.

use std::time::Duration;

use super::table::at;
use crate::{
    ids::NodeId,
    planted::PlantedSet,
    replication::{
        SlotId, Stragglers,
        stragglers::{Straggler, Verdict},
    },
};

const SLOW: NodeId = NodeId(2);
const PEER: NodeId = NodeId(3);

fn configure(stragglers: &mut Stragglers, timeout_ms: u64, ms: u64) {
    stragglers.configure(Duration::from_millis(timeout_ms), at(ms), PlantedSet::NONE);
}

/// The timeout is one second.
fn stragglers() -> Stragglers {
    let mut stragglers = Stragglers::default();
    configure(&mut stragglers, 1_000, 0);
    stragglers
}

/// A partition has waited for it since the first time, and has last reviewed it at the second.
fn straggler(since_ms: u64, reviewed_ms: u64, reviews: u32) -> Straggler {
    let mut straggler = Straggler::new(SLOW, Some(0), at(since_ms));
    (0..reviews).for_each(|_| straggler.on_reviewed(at(reviewed_ms)));
    straggler
}

/// The request is then parked for good.
fn turn_around(stragglers: &mut Stragglers, node: NodeId, from_ms: u64, to_ms: u64) {
    stragglers.on_response(node, at(from_ms));
    stragglers.on_request(node, at(to_ms), at(1_000_000));
}

/// The probation lasts until 11 s, and keeps the follower out of one ISR.
fn on_probation() -> Stragglers {
    let mut stragglers = stragglers();
    stragglers.on_response(SLOW, at(0));
    assert!(!stragglers.take_change());
    assert_eq!(
        stragglers.review(&straggler(0, 1_000, 5), &[], at(1_000)),
        Verdict::Silent
    );
    stragglers.bar(SLOW, slot());
    turn_around(&mut stragglers, SLOW, 1_000, 1_000);
    assert!(stragglers.take_change() && !stragglers.take_change());
    assert_eq!(stragglers.deadline(), Some(at(11_000)));
    stragglers
}

fn slot() -> SlotId {
    SlotId::new(0).unwrap()
}

#[test]
fn follower_is_silent_after_five_reviews_and_a_timeout_more_than_its_peers() {
    for (since_ms, silent_from, reviews, peer_turnaround, peer_silence, verdict) in [
        (1_000, 1_000, 5, 0, 0, Verdict::Silent),
        (1_001, 0, 5, 0, 0, Verdict::Wait),
        (0, 1_001, 5, 0, 0, Verdict::Wait),
        (0, 0, 4, 0, 0, Verdict::Wait),
        (0, 0, 5, 1_000, 0, Verdict::Silent),
        (0, 0, 5, 1_001, 0, Verdict::Wait),
        (0, 0, 5, 0, 1_001, Verdict::Wait),
    ] {
        let mut stragglers = stragglers();
        stragglers.on_response(SLOW, at(silent_from));
        turn_around(&mut stragglers, NodeId(4), 0, 0);
        turn_around(&mut stragglers, PEER, 0, peer_turnaround);
        turn_around(&mut stragglers, PEER, 0, 0);
        stragglers.on_response(PEER, at(2_000 - peer_silence));
        let straggler = straggler(since_ms, 2_000, reviews);
        let seen = stragglers.review(&straggler, &[PEER, NodeId(4)], at(2_000));
        assert_eq!(seen, verdict, "{straggler:?} {stragglers:?}");
        assert_eq!(stragglers.slow().eq([SLOW]), verdict == Verdict::Silent);
    }
}

#[test]
fn follower_is_stuck_only_if_its_fetch_was_parked_long_after_the_partition_grew() {
    for (end, reviews, parked_ms, verdict) in [
        (Some(0), 15, 1_101, Verdict::Stuck),
        (Some(0), 15, 1_100, Verdict::Wait),
        (Some(0), 14, 1_101, Verdict::Wait),
        (None, 15, 1_101, Verdict::Wait),
    ] {
        let (mut stragglers, mut straggler) = (stragglers(), straggler(100, 3_000, reviews));
        straggler.end = end;
        turn_around(&mut stragglers, SLOW, 0, 0);
        stragglers.on_parked(SLOW, at(parked_ms));
        assert_eq!(
            stragglers.review(&straggler, &[], at(3_000)),
            verdict,
            "{straggler:?} {parked_ms}"
        );
    }
}

#[test]
fn reviews_come_sooner_for_a_slow_follower_and_rarer_for_one_that_stays() {
    for (is_slow, silent_from, reviews, due_ms) in [
        (false, 2_000, 0, 2_200),
        (false, 2_000, 14, 2_200),
        (false, 2_000, 15, 3_000),
        (true, 2_000, 1, 2_200),
        (true, 2_500, 0, 2_040),
        (true, 1_990, 0, 2_030),
        (true, 1_000, 0, 2_000),
    ] {
        let mut stragglers = if is_slow {
            on_probation()
        } else {
            stragglers()
        };
        stragglers.on_response(SLOW, at(silent_from));
        let straggler = straggler(2_000, 2_000, reviews);
        assert_eq!(
            stragglers.review_at(&straggler),
            Some(at(due_ms)),
            "{straggler:?} {silent_from}"
        );
    }
    assert_eq!(Stragglers::default().review_at(&straggler(0, 0, 0)), None);
}

/// Returns after how many turnarounds in a row the follower is on probation.
fn turnarounds_until_slow(
    stragglers: &mut Stragglers,
    length_ms: u64,
    is_awaited: bool,
) -> Option<u64> {
    (1..=50).find(|count| {
        let (from, to) = (20_000 + (count - 1) * length_ms, 20_000 + count * length_ms);
        // A review while its request is being served finds no silence.
        stragglers.on_response(SLOW, at(from + u64::from(!is_awaited)));
        stragglers.review(&straggler(0, 0, 1), &[PEER], at(from + 1));
        turn_around(stragglers, SLOW, from, to);
        stragglers.slow().eq([SLOW])
    })
}

#[test]
fn long_turnarounds_add_up_only_while_a_partition_waits_and_peers_are_faster() {
    for (length_ms, peer_ms, is_awaited, count) in [
        (800, 0, true, Some(5)),
        (750, 0, true, Some(5)),
        (749, 0, true, Some(6)),
        (800, 0, false, None),
        (200, 0, true, None),
        (201, 0, true, Some(20)),
        (800, 400, true, None),
        (800, 398, true, Some(5)),
        // One turnaround counts for no more than the timeout.
        (2_000, 0, true, Some(5)),
    ] {
        let mut stragglers = stragglers();
        turn_around(&mut stragglers, PEER, 0, peer_ms);
        let seen = turnarounds_until_slow(&mut stragglers, length_ms, is_awaited);
        assert_eq!(seen, count, "{length_ms} {peer_ms} {is_awaited}");
    }
    assert_eq!(
        turnarounds_until_slow(&mut Stragglers::default(), 800, true),
        None
    );
}

#[test]
fn only_a_timeout_more_than_any_healthy_peer_renews_a_probation() {
    for (length_ms, peer_ms, peer_silence, is_renewed) in [
        (1_000, 0, 0, true),
        (999, 0, 0, false),
        (1_100, 100, 0, true),
        (1_099, 100, 0, false),
        (1_099, 100, 9_999, false),
        (1_099, 100, 10_000, true),
    ] {
        let mut stragglers = on_probation();
        turn_around(&mut stragglers, NodeId(4), 0, 0);
        turn_around(&mut stragglers, PEER, 0, peer_ms);
        stragglers.on_response(PEER, at(10_500 - peer_silence));
        turn_around(&mut stragglers, SLOW, 10_500 - length_ms, 10_500);
        let until = if is_renewed { 20_500 } else { 11_000 };
        assert_eq!(
            stragglers.deadline(),
            Some(at(until)),
            "{length_ms} {peer_ms} {peer_silence}"
        );
        assert!(!stragglers.take_change());
    }
}

#[test]
fn follower_on_probation_is_no_measure_for_another() {
    let mut stragglers = on_probation();
    turn_around(&mut stragglers, SLOW, 1_000, 1_900);
    let mut other = straggler(0, 2_000, 5);
    other.node = PEER;
    assert_eq!(stragglers.review(&other, &[], at(2_000)), Verdict::Silent);
    turn_around(&mut stragglers, PEER, 2_000, 2_000);
    turn_around(&mut stragglers, PEER, 3_000, 4_000);

    for (ms, node) in [(11_000, SLOW), (14_000, PEER)] {
        assert_eq!(stragglers.deadline(), Some(at(ms)));
        let released = stragglers.pop_released(at(ms), |_, _| true);
        assert_eq!(released.map(|it| it.0), Some(node));
    }
}

#[test]
fn long_illness_does_not_outlast_its_probation() {
    let mut stragglers = stragglers();
    turnarounds_until_slow(&mut stragglers, 800, true);
    for from in (24_000..64_000).step_by(800) {
        turn_around(&mut stragglers, SLOW, from, from + 800);
    }
    assert_eq!(stragglers.deadline(), Some(at(74_000)));
    turn_around(&mut stragglers, SLOW, 72_000, 72_500);
    assert_eq!(stragglers.deadline(), Some(at(74_000)));
}

#[test]
fn probation_ends_on_time_unless_a_barred_follower_is_still_silent() {
    for (silence, is_barred, is_released) in [
        (1_000, true, true),
        (1_001, true, false),
        (1_001, false, true),
    ] {
        let mut stragglers = on_probation();
        stragglers.on_response(SLOW, at(11_000 - silence));
        assert_eq!(stragglers.pop_released(at(10_999), |_, _| is_barred), None);
        let released = (SLOW, is_barred.then(slot).into_iter().collect());
        let seen = stragglers.pop_released(at(11_000), |_, _| is_barred);
        assert_eq!(seen, is_released.then_some(released));
        assert_eq!(stragglers.take_change(), is_released);
        assert_eq!(stragglers.deadline(), (!is_released).then_some(at(21_000)));
        assert_eq!(stragglers.slow().count(), usize::from(!is_released));
    }
}

#[test]
fn probation_ends_at_once_when_its_evidence_no_longer_applies() {
    type Change = fn(&mut Stragglers);
    let changes: [(Change, bool); 6] = [
        (|it| configure(it, 1_000, 5_000), false),
        (|it| configure(it, 2_000, 5_000), true),
        (|it| configure(it, 0, 5_000), true),
        (|it| it.forget(SLOW, at(5_000)), true),
        (|it| it.set_disk_full(SLOW, false, at(5_000)), false),
        (
            |it| {
                [true, false]
                    .into_iter()
                    .for_each(|is_full| it.set_disk_full(SLOW, is_full, at(5_000)))
            },
            true,
        ),
    ];
    for (case, (change, ends)) in changes.into_iter().enumerate() {
        let mut stragglers = on_probation();
        stragglers.on_response(SLOW, at(1_000));
        change(&mut stragglers);
        let released = stragglers.pop_released(at(5_001), |_, _| true);
        assert_eq!(
            released,
            ends.then(|| (SLOW, [slot()].into())),
            "case {case}"
        );
    }
}

#[test]
fn full_disk_is_reported_once_and_starts_no_probation() {
    let mut stragglers = stragglers();
    for is_new in [true, false] {
        stragglers.set_disk_full(SLOW, true, at(0));
        assert_eq!(stragglers.take_change(), is_new);
    }
    assert!(stragglers.has_full_disk(SLOW) && !stragglers.has_full_disk(PEER));
    stragglers.set_disk_full(SLOW, false, at(1));
    assert!(!stragglers.has_full_disk(SLOW));
    assert_eq!(stragglers.deadline(), None);
}
