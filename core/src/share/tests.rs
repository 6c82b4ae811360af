use std::{ops::Range, sync::Arc};

use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng, SeedableRng},
};

use super::*;
use crate::{
    config::group_keys::OffsetReset, ids::ConnectionId, protocol::ErrorCode, time::Instant,
};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RENEW: i8 = 4;
const SETTINGS: ShareSettings = ShareSettings {
    lock_ms: 1_000,
    delivery_limit: 5,
    max_locks: 100,
    offset_reset: OffsetReset::Latest,
    is_read_committed: false,
    may_renew: true,
    has_dead_letters: false,
};

fn at(millis: u64) -> Instant {
    Instant::from_nanos(0).plus_millis(millis)
}

fn fetch(
    window: &mut Window,
    member: &str,
    batch: Range<i64>,
    max: i64,
    is_exact: bool,
) -> Vec<Acquired> {
    let mut claim = Claim::new(1, max, is_exact, Isolation::Quarantined);
    window.reserve(batch, &mut claim, &SETTINGS);
    window.normalize();
    window.lock(1, &Arc::from(member), ConnectionId(1), at(1_000));
    window.on_sent(ConnectionId(1), at(1_000));
    claim.acquired().to_vec()
}

fn acknowledge(
    window: &mut Window,
    member: &str,
    offsets: Range<i64>,
    kind: i8,
) -> Result<(), ErrorCode> {
    let batch = Acknowledgement {
        first: offsets.start,
        last: offsets.end - 1,
        types: &[kind],
    };
    let result = window.acknowledge(&Arc::from(member), &[batch], at(500), &SETTINGS);
    result.map_err(|(error, _)| error)
}

#[test]
fn fetch_reads_only_as_far_as_it_will_get_records_that_have_failed() {
    let window = &mut Window::new(&Progress::at(0));
    let claim = Claim::new(1, 80, false, Isolation::Quarantined);
    assert_eq!(window.reach(0..50, &claim, &SETTINGS), 50);

    let mut reaches = Vec::new();
    for _ in 0..SETTINGS.delivery_limit {
        let reach = window.reach(0..80, &claim, &SETTINGS);
        let (offsets, _) = fetch(window, "a", 0..80, 80, false).remove(0);
        assert_eq!(offsets, 0..reach);
        acknowledge(window, "a", offsets, RELEASE).unwrap();
        reaches.push(reach);
    }
    assert_eq!(reaches, [80, 80, 80, 40, 1]);
}

#[test]
fn start_offset_passes_only_complete_records() {
    let window = &mut Window::new(&Progress::at(0));
    assert_eq!(fetch(window, "a", 0..10, 4, true), [(0..4, 1)]);
    assert_eq!(fetch(window, "b", 0..10, 4, false), [(4..10, 1)]);
    acknowledge(window, "b", 4..10, ACCEPT).unwrap();
    assert_eq!(
        (
            window.progress().start(),
            window.progress().complete_count()
        ),
        (0, 6)
    );
    acknowledge(window, "a", 0..4, ACCEPT).unwrap();
    assert_eq!(window.progress(), Progress::at(10));
}

#[test]
fn acknowledgement_with_a_record_of_another_member_changes_nothing() {
    let window = &mut Window::new(&Progress::at(0));
    fetch(window, "a", 0..4, 9, true);
    fetch(window, "b", 4..8, 9, true);
    assert_eq!(
        acknowledge(window, "a", 0..5, ACCEPT),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(
        acknowledge(window, "b", 4..9, ACCEPT),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!((window.locked(), window.progress()), (8, Progress::at(0)));
}

#[test]
fn renewed_lock_outlasts_the_others() {
    let window = &mut Window::new(&Progress::at(0));
    fetch(window, "a", 0..4, 9, true);
    acknowledge(window, "a", 1..2, RENEW).unwrap();
    assert!(!window.expire(at(999), &SETTINGS));
    assert!(window.expire(at(1_000), &SETTINGS));
    assert_eq!(window.deadline(), Some(at(1_500)));
    assert_eq!(fetch(window, "b", 0..4, 9, true), [(0..1, 2), (2..4, 2)]);
}

#[test]
fn failing_records_get_their_last_delivery_alone() {
    let window = &mut Window::new(&Progress::at(0));
    let mut deliveries = Vec::new();
    while let [(offsets, count)] = &fetch(window, "a", 0..8, 100, false)[..] {
        deliveries.push((offsets.clone(), *count));
        acknowledge(window, "a", offsets.clone(), RELEASE).unwrap();
    }
    deliveries.retain(|(_, count)| *count >= SETTINGS.delivery_limit);
    let alone: Vec<Acquired> = (0..8).map(|offset| (offset..offset + 1, 5)).collect();
    assert_eq!((deliveries, window.progress()), (alone, Progress::at(8)));
}

#[test]
fn window_is_bounded_whatever_the_batch() {
    for (is_exact, end) in [(true, 100), (false, 20_000)] {
        let window = &mut Window::new(&Progress::at(0));
        assert_eq!(
            fetch(window, "a", 0..i64::MAX, i32::MAX.into(), is_exact),
            [(0..end, 1)]
        );
        acknowledge(window, "a", 1..end, ACCEPT).unwrap();
        assert_eq!(window.next_available(0, &SETTINGS), None);
    }
}

#[test]
fn invalid_acknowledgements_are_recognised() {
    let batch = |first, last, types| Acknowledgement { first, last, types };
    assert!(Acknowledgement::are_valid(
        &[batch(0, 1, &[1, 3]), batch(2, 9, &[RENEW])],
        true
    ));
    for batches in [
        &[batch(1, 0, &[1])][..],
        &[batch(-1, 0, &[1])],
        &[batch(0, i64::MAX, &[1])],
        &[batch(0, 2, &[1, 1])],
        &[batch(0, 0, &[])],
        &[batch(0, 0, &[RENEW])],
        &[batch(0, 1, &[1]), batch(1, 2, &[1])],
    ] {
        assert!(!Acknowledgement::are_valid(batches, false), "{batches:?}");
    }
}

/// A write may be retried or delayed, so the stored state must not depend on the order of arrival.
#[test]
fn states_of_a_window_merge_to_the_last_in_any_order() {
    for seed in 0..100 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |end: usize| u8::try_from(rng.next_u32() as usize % end).unwrap();
        let window = &mut Window::new(&Progress::at(0));
        let mut states = Vec::new();
        for _ in 0..40 {
            for (offsets, _) in fetch(window, "a", 0..1_000, (1 + below(20)).into(), true) {
                for offset in offsets {
                    if let kind @ 1..=3 = below(4).cast_signed() {
                        acknowledge(window, "a", offset..offset + 1, kind).unwrap();
                    }
                }
            }
            if below(3) == 0 {
                window.release("a", &SETTINGS);
            }
            states.push(window.progress());
        }
        let mut stored = Progress::default();
        while !states.is_empty() {
            stored = stored.merged(&states.swap_remove(below(states.len()).into()));
        }
        assert_eq!(stored, window.progress(), "seed {seed}");
        assert_eq!(Window::new(&stored).progress(), stored, "seed {seed}");
    }
}

#[test]
fn dead_letter_is_due_only_after_a_write_that_has_the_reject() {
    let settings = ShareSettings {
        has_dead_letters: true,
        ..SETTINGS
    };
    let mut window = Window::new(&Progress::at(0));
    fetch(&mut window, "a", 0..2, 2, true);
    window.on_write_sent();
    let reject = Acknowledgement {
        first: 1,
        last: 1,
        types: &[3],
    };
    window
        .acknowledge(&"a".into(), &[reject], at(0), &settings)
        .unwrap();
    window.on_write_committed();
    assert!(!window.has_due_letters());
    window.on_write_sent();
    window.on_write_committed();
    assert!(window.has_due_letters());

    let archiving = window.progress();
    window.archive(&[1]);
    assert_eq!(window.progress().merged(&archiving).complete_count(), 1);
}
