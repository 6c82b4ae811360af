//! Tests how a log is opened, closed and deleted, and its retention, scrubs and compaction.

use super::{
    fixtures::{
        EPOCH, FIRST_SEGMENT, assignment, batch, fetched, nodes, placed, records, segment,
        unreplicated,
    },
    replica::Replica,
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    event::{Event, OfflineReason, StartReason},
    ids::Uuid,
    log::{OpenHint, ScrubStep, partition_metadata},
    replication::{
        Acks, Elections, FlushPolicy, Outcome, Partition, PartitionAction, PartitionState,
    },
    storage::FaultKind,
};

fn requests_open(replica: &mut Replica) -> bool {
    replica
        .actions
        .drain(..)
        .any(|it| it == PartitionAction::Open)
}

fn is_opened(replica: &Replica) -> bool {
    replica.has(|it| matches!(it, Outcome::Opened(_)))
}

#[test]
fn closed_replica_opens_once_per_epoch_to_follow_or_to_confirm() {
    let mut replica = Replica::closed(FlushPolicy::Durable, assignment(0, &[1, 2]));
    for (leader, opens) in [(0, false), (1, false), (2, true)] {
        replica.elect(leader, &[1, 2]);
        assert_eq!(requests_open(&mut replica), opens, "leader {leader}");
    }
    replica.reassign(|_| {});
    assert!(!requests_open(&mut replica));
    replica.reassign(|it| (it.epoch.0, it.replicas) = (it.epoch.0 + 1, nodes(&[2, 3])));
    assert!(!requests_open(&mut replica), "it is no replica");

    let mut leader = Replica::closed(FlushPolicy::Durable, assignment(1, &[1, 2]));
    let unconfirmed = Elections {
        is_isr_unconfirmed: true,
        ..Elections::default()
    };
    leader.set(|it, _, _| it.set_elections(unconfirmed));
    leader.reassign(|_| {});
    assert!(requests_open(&mut leader));
}

#[test]
fn open_log_ignores_requests_to_open_and_to_cancel() {
    let mut follower = Replica::follower(2);
    follower.step(Partition::open);
    follower.step(|it, _, _| it.cancel_open());
    assert!(!follower.step(Partition::start_recovery));
    assert_eq!(follower.partition().state(), PartitionState::Open);
}

#[test]
fn high_watermark_is_restored_within_the_log() {
    for (log_start, checkpointed, high_watermark) in [(0, 3, 3), (0, 4, 4), (0, 9, 4), (2, 1, 2)] {
        let mut follower = Replica::follower(4);
        follower.delete_before(log_start);
        let mut follower = follower.restarted(
            OpenHint {
                log_start,
                ..OpenHint::default()
            },
            checkpointed,
        );
        follower.step(Partition::open);
        assert_eq!(
            follower.partition().high_watermark_checkpoint(),
            checkpointed
        );
        follower.run();
        assert_eq!(follower.offsets(), [log_start, high_watermark, 4]);
        assert_eq!(
            follower.partition().high_watermark_checkpoint(),
            high_watermark
        );

        let is_short = checkpointed > 4;
        assert_eq!(
            follower
                .actions
                .contains(&PartitionAction::KeepHighWatermark),
            is_short
        );
        assert_eq!(follower.partition().following().is_none(), is_short);
        follower.finish();
        assert_eq!(follower.position().offset, 4);
    }
}

#[test]
fn unverified_log_start_is_rewritten_once_checkpoints_have_checksums() {
    for (log_start, is_unverified, has_checksums, rewrites) in [
        (2, true, true, true),
        (0, true, true, false),
        (2, false, true, false),
        (2, true, false, false),
    ] {
        let mut follower = Replica::follower(4);
        follower.delete_before(log_start);
        let mut follower = follower.restarted(
            OpenHint {
                log_start,
                ..OpenHint::default()
            },
            4,
        );
        follower.step(|it, log, effects| {
            it.integrity().is_start_unverified = is_unverified;
            it.integrity().writes_checksums = has_checksums;
            it.open(log, effects);
        });
        follower.run();
        assert_eq!(
            follower.take_checkpoints(),
            Vec::from_iter(rewrites.then_some(PartitionAction::KeepLogStart))
        );
    }
}

#[test]
fn partition_whose_directory_is_another_topics_is_dropped() {
    let mut old = Replica::follower(4);
    let metadata: Vec<u8> = partition_metadata::encode(Uuid([8; 16])).into();
    old.disk.put("orders-0/partition.metadata", &metadata);
    let mut new = old.restarted(
        OpenHint {
            shared_name: true,
            ..OpenHint::default()
        },
        0,
    );
    new.step(Partition::open);
    new.run();
    assert!(is_opened(&new) && new.has(|it| matches!(it, Outcome::Foreign(..))));
    assert!(new.partitions.get(new.slot).is_none());
}

#[test]
fn deletion_wakes_requests_that_await_the_log_and_frees_the_slot() {
    let mut opening = Replica::follower(4).restarted(OpenHint::default(), 4);
    opening.step(Partition::open);
    for (mut replica, wakes) in [(opening, true), (Replica::follower(4), false)] {
        replica.step(Partition::delete);
        assert_eq!(is_opened(&replica), wakes);
        replica.run_until(|it| it.partitions.get(it.slot).is_none());
        assert_eq!(replica.disk.paths(), [""; 0]);
    }
}

#[test]
fn close_makes_every_record_durable_under_any_policy() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.produce(Acks::Leader);
    leader.step(Partition::close);
    leader.run();
    assert!(leader.has(|it| matches!(it, Outcome::Closed(_))));
    assert_eq!(leader.partition().recovery_point(), 1);
    leader.step_in_turn(Partition::settle);
    assert!(leader.partitions.is_flushed());
}

#[test]
fn log_is_reported_only_while_no_write_is_in_flight() {
    let mut follower = Replica::follower(2);
    follower.respond(&records(4, &[4], 2));
    follower.elect(0, &[2]);
    assert_eq!(follower.partition().log_report(), None);
    follower.run();
    let report = follower.partition().log_report().unwrap();
    assert_eq!([report.start, report.high_watermark, report.end], [0, 2, 5]);
    assert!(report.is_durable);
}

#[test]
fn new_log_start_is_checkpointed_at_once_and_raises_the_high_watermark() {
    let mut follower = Replica::follower(0);
    follower.step(|it, log, effects| it.delete_before(log, 2, effects));
    assert_eq!(
        (
            follower.log().start(),
            follower.partition().log_start_checkpoint()
        ),
        (0, 2)
    );
    follower.run();
    assert_eq!(follower.offsets(), [2, 2, 4]);
    assert!(follower.has(|it| matches!(it, Outcome::Moved(_))));
}

/// Returns a leader with five committed records in three segments.
fn segmented_leader() -> Replica {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.configure(|it| it.segment_bytes = 200);
    (0..5).for_each(|_| leader.produce(Acks::All));
    leader
}

fn apply_retention(leader: &mut Replica) {
    leader.step(|it, log, effects| {
        let now = log.now.wall;
        it.apply_retention(log, now, effects);
    });
}

#[test]
fn retention_of_a_tiered_log_stops_at_the_uploaded_records() {
    let uploaded = [segment(0..2, EPOCH)];
    for (uploads, segments, start) in [
        (None, &[][..], Some(4)),
        (Some(true), &[], None),
        (Some(true), &uploaded, Some(2)),
        (Some(false), &uploaded, Some(2)),
    ] {
        let mut leader = segmented_leader();
        leader.configure(|it| it.retention_bytes = Some(1));
        leader.set_tiers(uploads, 0, segments);
        apply_retention(&mut leader);
        assert_eq!(leader.due_start(), start, "{uploads:?} {segments:?}");
    }
}

#[test]
fn reason_of_a_deletion_carries_over_only_between_local_steps() {
    for (remote_start, second) in [
        (None, StartReason::DeleteRecords),
        (Some(0), StartReason::RetentionSize),
        (Some(2), StartReason::DeleteRecords),
    ] {
        let mut leader = segmented_leader();
        leader.configure(|it| it.retention_bytes = Some(1));
        if let Some(start) = remote_start {
            leader.set_tiers(Some(true), start, &[segment(0..4, EPOCH)]);
        }
        apply_retention(&mut leader);
        leader.delete_before(2);
        leader.delete_before(4);
        assert_eq!(leader.start_reasons(), [StartReason::RetentionSize, second]);
    }
}

#[test]
fn retention_check_that_outlives_the_leadership_deletes_nothing() {
    for (next_leader, start) in [(1, Some(5)), (0, None)] {
        // After a restart, the check must first read the timestamps.
        let mut leader = segmented_leader()
            .restarted(OpenHint::default(), 5)
            .opened();
        leader.configure(|it| it.retention_ms = Some(1));
        apply_retention(&mut leader);
        assert_eq!(leader.due_start(), None);
        leader.elect(next_leader, &[1]);
        leader.run();
        assert_eq!(leader.due_start(), start);
    }
}

fn corrupt_follower() -> Replica {
    let mut follower = Replica::follower(4);
    follower.disk.tamper(FIRST_SEGMENT, |bytes| bytes[70] ^= 1);
    follower
}

#[test]
fn recheck_of_corrupt_batches_takes_the_log_offline() {
    let mut follower = corrupt_follower();
    follower.step(|it, log, effects| it.recheck(log, 0..4, effects));
    follower.run();
    assert_eq!(
        follower.partition().state(),
        PartitionState::Offline(OfflineReason::Corrupt)
    );
}

#[test]
fn scrub_takes_a_replica_offline_only_if_it_can_be_repaired() {
    for (supports_repair, isr, is_unreadable, expected) in [
        (true, &[1, 2][..], false, true),
        (false, &[1, 2], false, false),
        (true, &[1], false, false),
        (true, &[1, 2], true, false),
    ] {
        let mut follower = corrupt_follower();
        follower.elect(0, isr);
        follower.step(|it, log, effects| it.scrub(log, 4_096, supports_repair, effects));
        if is_unreadable {
            follower.fail(0, FaultKind::Io);
        }
        follower.run();
        follower.step(|it, log, effects| it.scrub(log, 4_096, supports_repair, effects));
        let reported = follower.events.iter().find_map(|event| match event {
            Event::ScrubFailed { goes_offline, .. } => Some(*goes_offline),
            _ => None,
        });
        assert_eq!(
            (reported, follower.log().is_offline()),
            (Some(expected), expected)
        );
    }
}

#[test]
fn closed_log_is_neither_scrubbed_nor_rolled_by_the_cleaner() {
    let mut follower = Replica::follower(4);
    follower.configure(|it| (it.cleanup_policy.compact, it.max_compaction_lag_ms) = (true, 1));
    follower.step(Partition::close);
    follower.run();
    follower.compact(false);
    let step = follower.step(|it, log, effects| it.scrub(log, 4_096, true, effects));
    assert_eq!((step, follower.waiting.len()), (ScrubStep::Done, 0));
}

#[test]
fn cleaner_opens_an_unused_log() {
    let mut leader = Replica::closed(FlushPolicy::Durable, unreplicated());
    leader.compact(false);
    assert!(requests_open(&mut leader));
}

#[test]
fn tombstone_stays_while_a_live_replica_is_outside_the_isr() {
    let mut builder = BatchBuilder::new(Compression::None);
    builder
        .append(&NewRecord::new(1_000, Some(b"deleted"), None))
        .unwrap();
    let batches = [
        placed(builder.build_batch().unwrap(), 0, 1),
        placed(batch(1, 5), 1, 1),
    ];
    for (is_gone, is_reassigned, expires) in [
        (true, false, true),
        (false, false, false),
        (true, true, false),
    ] {
        let mut follower = Replica::empty_follower();
        follower.configure(|it| {
            (
                it.cleanup_policy.compact,
                it.max_compaction_lag_ms,
                it.delete_retention_ms,
            ) = (true, 1, 10);
        });
        follower.respond(&fetched(&batches, 2));
        // The first call rolls the segment, and the second finds the tombstone.
        for _ in 0..4 {
            follower.run();
            follower.advance(100);
            follower.compact(is_gone);
            if is_reassigned {
                follower.reassign(|_| {});
            }
            follower.run_until(|it| !it.log().is_compacting());
        }
        assert_eq!(
            follower.log().removals().end > 0,
            expires,
            "{is_gone} {is_reassigned}"
        );
    }
}
