//! Tests a follower's state within one epoch, against a real log.

use super::table::{Table, at, batch, leading, new_partition};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    ids::{Epoch, NodeId},
    log::Removals,
    planted::PlantedSet,
    replication::{
        FetchPosition, Readiness, SlotId,
        following::{Following, Stage, Truncation},
    },
};

const POSITION: FetchPosition = FetchPosition {
    leader_epoch: Epoch(4),
    offset: 8,
    last_fetched_epoch: Some(Epoch(3)),
    log_start: 2,
    high_watermark: 0,
};

fn following() -> Following {
    Following::new(NodeId(2), Epoch(4))
}

/// The log starts at 2, and has three batches of two records each.
fn with_log() -> (Table, SlotId) {
    let mut table = Table::new(PlantedSet::NONE);
    let slot = table.add_open(new_partition(0, leading(&[1], &[1])));
    (0..4).for_each(|_| table.produce(slot, batch(2, 0)));
    table.with(slot, |it, log, effects| it.delete_before(log, 2, effects));
    (table, slot)
}

#[test]
fn truncation_leaves_intact_only_what_it_cannot_touch() {
    let (table, slot) = with_log();
    let log = table.get(slot).log();
    for (truncation, empties, intact_end) in [
        (Truncation::at_boundary(6), false, 6),
        (Truncation::at_boundary(2), false, 2),
        (Truncation::at_boundary(1), true, 1),
        (Truncation::restart_at(6), true, 2),
    ] {
        assert_eq!(
            (truncation.empties(log), truncation.intact_end(log)),
            (empties, intact_end),
            "{truncation:?}"
        );
    }
    assert!(Truncation::anywhere(7).intact_end(log) <= 6);
}

#[test]
fn follower_fetches_only_from_a_stored_end_and_takes_only_the_response_to_that() {
    let (table, slot) = with_log();
    let (log, mut following) = (table.get(slot).log(), following());
    assert_eq!(following.readiness(log, 7, 0, at(0)), Readiness::Soon);
    assert_eq!(
        following.readiness(log, 8, 0, at(0)),
        Readiness::Fetch(POSITION)
    );
    assert!(following.is_current(log, &POSITION));
    assert!(!following.is_current(
        log,
        &FetchPosition {
            offset: 6,
            ..POSITION
        }
    ));
    following.stage = Stage::Lowering(Truncation::at_boundary(6));
    assert!(!following.is_current(log, &POSITION));
}

#[test]
fn log_that_is_not_open_neither_fetches_nor_takes_a_response() {
    let mut table = Table::new(PlantedSet::NONE);
    let slot = table
        .partitions
        .add(new_partition(0, leading(&[1], &[1])))
        .unwrap();
    let log = table.get(slot).log();
    assert_eq!(
        following().readiness(log, log.end(), 0, at(0)),
        Readiness::Soon
    );
    let sent = FetchPosition {
        offset: log.end(),
        last_fetched_epoch: None,
        ..POSITION
    };
    assert!(!following().is_current(log, &sent));
}

#[test]
fn fetcher_is_woken_for_each_new_request_and_after_a_pause() {
    let mut following = following();
    let committed = FetchPosition {
        high_watermark: 8,
        ..POSITION
    };
    for (readiness, wakes) in [
        (Readiness::Fetch(POSITION), true),
        (Readiness::Fetch(committed), false),
        (
            Readiness::Fetch(FetchPosition {
                offset: 9,
                ..POSITION
            }),
            true,
        ),
        (Readiness::Soon, true),
        (Readiness::Soon, false),
    ] {
        assert_eq!(
            following.report_readiness(readiness),
            wakes,
            "{readiness:?}"
        );
    }
    following.pause(at(0), 0);
    assert!(following.report_readiness(Readiness::Soon));
}

#[test]
fn backoff_doubles_up_to_its_limit_and_ends_on_time() {
    let (table, slot) = with_log();
    let (log, mut following) = (table.get(slot).log(), following());
    for pause_ms in [10, 20, 40, 50, 50] {
        following.back_off(at(0), 50);
        following.end_pause(at(pause_ms - 1));
        assert_eq!(
            following.readiness(log, 8, 0, at(pause_ms - 1)),
            Readiness::Later
        );
        assert_eq!(
            following.readiness(log, 8, 0, at(pause_ms)),
            Readiness::Fetch(POSITION)
        );
    }
}

#[test]
fn log_with_an_open_transaction_does_not_count_as_empty() {
    let producer = ProducerState {
        producer_id: 1,
        producer_epoch: 0,
        base_sequence: 0,
    };
    for is_transactional in [false, true] {
        let (mut table, slot) = with_log();
        let mut builder = BatchBuilder::new(Compression::None)
            .producer(producer)
            .transactional(is_transactional);
        builder.append(&NewRecord::new(0, None, None)).unwrap();
        table.produce(slot, builder.build_batch().unwrap());
        table.with(slot, |it, log, effects| it.delete_before(log, 9, effects));
        let leader = Removals { end: 20, swaps: 1 };
        assert_eq!(
            following().check_removals(table.get(slot).log(), leader),
            !is_transactional
        );
    }
}
