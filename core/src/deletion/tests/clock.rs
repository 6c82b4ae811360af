//! The boundaries of the clock's tolerance and waits, and its warnings.

use super::*;
use crate::protocol::private::MajorityTime;

#[test]
fn clock_within_the_tolerance_is_neither_corrected_nor_reported() {
    for (skew, stamps, warnings) in [(60_000, 60_000, 0), (60_001, 0, 1), (-60_001, 0, 1)] {
        let mut leader = Leader::new(3, skew);
        assert_eq!(leader.errors(1, skew, &[0, 0]).1, stamps, "{skew}");
        assert_eq!(leader.clock.conditions().len(), warnings, "{skew}");
    }
}

#[test]
fn new_jump_wait_applies_without_a_restart() {
    let fixed = StaticConfig::new(values(&[("seedlog.clock.jump.wait.ms", "5000")])).unwrap();
    let mut leader = Leader::new(1, 0);
    let image = MetadataImage::new();
    leader.clock.configure(&image.layers(&fixed, NodeId(1)));
    assert_eq!(leader.errors(4, DAY, &[]).0, Some(0));
    assert_eq!(leader.errors(1, DAY, &[]).0, Some(DAY));
}

#[test]
fn messages_that_waited_during_a_long_pause_are_ignored() {
    let cases = [
        (30_000, 0, true),
        (30_001, 999, false),
        (30_001, 1_000, true),
    ];
    for (pause_ms, later_ms, is_adopted) in cases {
        for is_leader in [true, false] {
            let mut clock = Leader::new(3, 0).clock;
            clock.observe(clocks(pause_ms, 0));
            let now = clock.observe(clocks(pause_ms + later_ms, 0));
            let wall = now.wall.as_millis();
            if is_leader {
                clock.on_follower(now.instant, NodeId(2), ClockReading { wall, steady: wall });
            } else {
                let (reached, low, high) = (wall, wall, wall);
                clock.set_members(now.instant, None);
                clock.on_leader(now.instant, MajorityTime { reached, low, high });
            }
            let has_time = clock.expiry_time(now.instant) != Timestamp::NONE;
            assert_eq!(has_time, is_adopted, "{pause_ms} {later_ms} {is_leader}");
        }
    }
}

#[test]
fn jump_ahead_is_outvoted_only_when_no_earlier_reading_can_be_left() {
    let mut leader = Leader::new(3, 0);
    leader.errors(1, 0, &[0, 0]);
    assert_eq!(leader.errors(10, DAY, &[0, 0]).1, DAY);
    assert_eq!(leader.errors(1, DAY, &[0, 0]).1, 0);
}

#[test]
fn jump_ahead_ends_an_earlier_correction() {
    let mut node = Leader::new(3, DAY);
    assert_eq!(node.errors(1, DAY, &[0, 0]).1, 0);
    node.clock.set_members(instant(1_000), None);
    assert_eq!(node.errors(0, 3 * DAY, &[]).1, 3 * DAY);
}

#[test]
fn jump_ahead_that_the_majority_has_made_needs_no_wait() {
    let mut leader = Leader::new(3, 0);
    leader.errors(1, 0, &[0, 0]);
    assert_eq!(leader.errors(1, DAY, &[DAY, DAY]), (Some(DAY), DAY));
}

#[test]
fn jump_that_is_undone_is_no_longer_reported_to_the_leader() {
    let mut node = Leader::new(1, 0);
    node.errors(1, DAY, &[]);
    node.errors(1, -500, &[]);
    let reading = node.clock.reading().unwrap();
    assert_eq!(reading.steady, reading.wall);
}

#[test]
fn deposed_leader_sends_no_time() {
    let mut clock = Leader::new(1, 0).clock;
    assert!(clock.majority_time(Instant::ORIGIN).is_some());
    clock.set_members(Instant::ORIGIN, None);
    assert_eq!(clock.majority_time(Instant::ORIGIN), None);
}

#[test]
fn jump_is_removed_from_a_time_but_rounding_is_not() {
    for (skew, left) in [(0, 0), (1, 1), (-1, -1), (2, 0), (DAY, 0), (-DAY, 0)] {
        let steady = without_jump(clocks(5_000, 0), clocks(7_000, skew));
        assert_eq!(steady, clocks(7_000, left), "{skew}");
    }
}

#[test]
fn missing_majority_is_reported_only_after_the_nodes_had_time_to_report() {
    let mut leader = Leader::new(3, 0);
    leader.errors(9, 0, &[]);
    assert_eq!(leader.warning(), "");
    leader.errors(1, 0, &[]);
    assert!(leader.warning().contains("only 1 of 3 nodes"));
}

#[test]
fn jump_that_explains_a_tie_is_the_only_warning() {
    let mut leader = Leader::new(3, 0);
    leader.errors(1, 0, &[0]);
    leader.errors(1, DAY, &[0]);
    assert_eq!(leader.clock.conditions().len(), 1, "{}", leader.warning());
    assert!(leader.warning().contains("node 1 jumped ahead"));
}

#[test]
fn warning_gives_the_skew_in_a_fitting_unit() {
    for (skew, text) in [
        (107_000, "107 seconds"),
        (108_000, "2 minutes"),
        (DAY, "24 hours"),
    ] {
        let mut leader = Leader::new(3, 0);
        leader.errors(1, 0, &[0, skew]);
        let warning = leader.warning();
        assert!(warning.contains(&format!("3 is {text} ahead")), "{warning}");
    }
}
