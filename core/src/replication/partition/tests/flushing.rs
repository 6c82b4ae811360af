//! Tests when a log is fsynced, and which acknowledgements wait for that.

use std::sync::Arc;

use super::{
    fixtures::{FIRST_SEGMENT, FLUSHER, at, batch, nodes, records, settings},
    replica::Replica,
};
use crate::{
    event::Event,
    replication::{Acks, AppendFailure, FlushPolicy, Partition, Readiness},
    storage::{FaultKind, FileOp, StorageFault},
};

/// Appends a record and completes its write, but no group commit.
fn write_record(leader: &mut Replica) {
    leader.append(batch(1, 5), Acks::Leader).unwrap();
    leader.write();
}

#[test]
fn durable_record_is_acknowledged_and_reported_once_after_its_fsync() {
    let mut leader = Replica::sole(FlushPolicy::Durable);
    write_record(&mut leader);
    assert_eq!((leader.take_acks(), leader.offsets()), (vec![], [0, 0, 1]));
    assert!(!leader.partitions.has_synced());
    leader.run();
    assert_eq!(
        (leader.take_acks(), leader.offsets()),
        (vec![Ok(0)], [0, 1, 1])
    );
    assert_eq!(leader.partitions.drain_synced().count(), 1);

    leader.step_in_turn(Partition::settle);
    assert!(leader.partitions.is_flushed() && !leader.partitions.has_synced());
}

#[test]
fn leader_fsyncs_a_written_record_while_the_next_is_being_written() {
    let mut leader = Replica::sole(FlushPolicy::Durable);
    leader.produce(Acks::Leader);
    for _ in 0..2 {
        leader.append(batch(1, 5), Acks::Leader).unwrap();
    }
    leader.complete(0);
    leader.run_where(|op| op.id.owner == FLUSHER);
    assert_eq!(leader.take_acks(), [Ok(0), Ok(1)]);
}

#[test]
fn failed_fsync_is_fatal_and_is_not_retried() {
    let mut leader = Replica::sole(FlushPolicy::Durable);
    write_record(&mut leader);
    assert_eq!(
        leader.fail(0, FaultKind::Io),
        Some(StorageFault::new(FaultKind::Io))
    );
    assert_eq!((leader.commits, leader.take_acks()), (1, vec![]));
}

#[test]
fn every_flush_messages_records_wait_for_one_fsync() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.configure(|it| it.flush_messages = 3);
    for count in 1..=9_usize {
        write_record(&mut leader);
        assert_eq!(
            leader.acks.len() < count,
            count.is_multiple_of(3),
            "record {count}"
        );
        leader.run();
        assert_eq!((leader.acks.len(), leader.commits), (count, count / 3));
    }
}

#[test]
fn record_written_during_a_flush_messages_fsync_starts_no_second_one() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.configure(|it| it.flush_messages = 3);
    for _ in 0..4 {
        write_record(&mut leader);
    }
    leader.run();
    assert_eq!((leader.acks.len(), leader.commits), (4, 1));
}

#[test]
fn lowered_flush_messages_applies_without_a_further_append() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    (0..2).for_each(|_| write_record(&mut leader));
    for (flush_messages, commits) in [(3, 0), (2, 1)] {
        let (mut next, slot) = (settings(FlushPolicy::Replicated), leader.slot);
        Arc::make_mut(&mut next.log).flush_messages = flush_messages;
        leader.call(|all, context| {
            all.with(context, slot, |it, _, effects| {
                it.set_settings(next.into(), effects)
            })
        });
        leader.end_turn();
        assert_eq!(leader.commits, commits);
    }
}

#[test]
fn flush_ms_counts_from_the_oldest_record_that_no_fsync_covers() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.configure(|it| it.flush_ms = 50);
    for ms in [10, 30, 59] {
        leader.ms = ms;
        write_record(&mut leader);
        assert_eq!(
            (leader.partition().deadline(), leader.commits),
            (Some(at(60)), 0)
        );
    }
    leader.ms = 60;
    leader.step_in_turn(Partition::on_timeout);
    assert_eq!(
        leader.partition().deadline(),
        None,
        "it awaits the group commit"
    );
    leader.end_turn();
    let elapsed = Event::FlushIntervalElapsed(leader.partition().name().clone());
    assert!(leader.events.contains(&elapsed));
    leader.tick(5);
    assert_eq!((leader.partition().deadline(), leader.commits), (None, 1));

    write_record(&mut leader);
    leader.run();
    assert_eq!(
        (leader.partition().deadline(), leader.log().flushed_end()),
        (Some(at(115)), 3)
    );
    leader.advance(50);
    leader.run();
    assert_eq!(
        (leader.partition().deadline(), leader.log().flushed_end()),
        (None, 4)
    );
}

#[test]
fn flush_ms_sets_no_timer_if_unlimited_durable_or_offline() {
    for (policy, flush_ms, is_offline) in [
        (FlushPolicy::Replicated, i64::MAX, false),
        (FlushPolicy::Durable, 50, false),
        (FlushPolicy::Replicated, 50, true),
    ] {
        let mut leader = Replica::sole(policy);
        leader.configure(|it| it.flush_ms = flush_ms);
        (0..2).for_each(|_| write_record(&mut leader));
        if is_offline {
            leader.go_offline();
        }
        assert_eq!(leader.partition().deadline(), None, "{policy:?} {flush_ms}");
    }
}

#[test]
fn acknowledged_records_count_as_flushed_only_after_the_switchs_fsync() {
    let has_flushed = |it: &Replica| it.partition().has_flushed_acknowledged();
    let mut leader = Replica::leader(&[1, 2]);
    write_record(&mut leader);
    assert!(!has_flushed(&leader));
    leader.switch_to(FlushPolicy::Durable);
    assert!(!has_flushed(&leader));
    leader.run();
    assert!(has_flushed(&leader));

    write_record(&mut leader);
    leader.switch_to(FlushPolicy::Durable);
    assert!(has_flushed(&leader), "the new record is not acknowledged");
    leader.elect(2, &[2, 3]);
    assert!(!has_flushed(&leader), "it has left the ISR");
}

#[test]
fn only_a_joining_replica_fsyncs_before_it_fetches_under_replicated() {
    for (adding, isr, waits) in [(1, [2, 3], true), (0, [2, 3], false), (1, [1, 2], false)] {
        let mut follower = Replica::empty_follower();
        follower.switch_to(FlushPolicy::Replicated);
        follower.reassign(|it| (it.adding, it.isr) = (adding, nodes(&isr)));
        follower.respond(&records(0, &[1], 0));
        follower.write();
        assert_eq!(
            follower.readiness() == Readiness::Soon,
            waits,
            "{adding} {isr:?}"
        );
        follower.run();
        assert_eq!(
            (follower.position().offset, follower.commits),
            (1, usize::from(waits))
        );
    }
}

/// Returns a leader that has just submitted the append that rolls its first segment.
fn rolling(policy: FlushPolicy, compact: bool) -> Replica {
    let mut leader = Replica::sole(policy);
    leader.configure(|it| (it.segment_bytes, it.cleanup_policy.compact) = (200, compact));
    (0..2).for_each(|_| leader.produce(Acks::Leader));
    leader.clear();
    leader.append(batch(1, 5), Acks::Leader).unwrap();
    leader
}

/// Writes the index files only after the fsync of the records.
fn run_with_late_indexes(leader: &mut Replica) {
    leader.run_where(
        |it| !matches!(&it.op, FileOp::Write { data, .. } if data.head.as_slice().is_empty()),
    );
    leader.run();
}

#[test]
fn roll_is_fsynced_at_once_unless_its_append_needs_an_fsync() {
    for (policy, commits) in [(FlushPolicy::Replicated, 1), (FlushPolicy::Durable, 0)] {
        let leader = rolling(policy, false);
        assert_eq!(leader.commits, commits, "{policy:?}");
        assert!(
            leader
                .events
                .iter()
                .any(|it| matches!(it, Event::SegmentRolled { base: 2, .. }))
        );
    }
}

#[test]
fn sealed_indexes_wait_for_the_next_append_only_if_durable_and_uncompacted() {
    for (policy, compact, waits) in [
        (FlushPolicy::Replicated, false, false),
        (FlushPolicy::Durable, true, false),
        (FlushPolicy::Durable, false, true),
    ] {
        let mut leader = rolling(policy, compact);
        run_with_late_indexes(&mut leader);
        assert_eq!(
            leader.log().has_unflushed_sealed_segment(),
            waits,
            "{policy:?} {compact}"
        );
    }
}

#[test]
fn cleaner_requests_an_fsync_only_for_a_sealed_segment() {
    let mut leader = rolling(FlushPolicy::Durable, false);
    run_with_late_indexes(&mut leader);
    leader.configure(|it| it.cleanup_policy.compact = true);
    leader.compact(false);
    leader.run();
    assert!(!leader.log().has_unflushed_sealed_segment());

    let mut leader = Replica::sole(FlushPolicy::Replicated);
    leader.configure(|it| it.cleanup_policy.compact = true);
    leader.produce(Acks::Leader);
    leader.compact(false);
    assert_eq!(leader.commits, 0);
}

#[test]
fn index_entries_are_written_on_request_and_fsynced_only_under_durable() {
    for policy in [FlushPolicy::Replicated, FlushPolicy::Durable] {
        let mut leader = Replica::sole(policy);
        leader.configure(|it| it.index_interval_bytes = 1);
        (0..3).for_each(|_| leader.produce(Acks::Leader));
        // The offset index is written only once the time index is durable.
        for _ in 0..3 {
            leader.step(Partition::write_indexes);
            leader.run();
        }
        let index = leader
            .disk
            .content(&FIRST_SEGMENT.replace(".log", ".timeindex"));
        assert!(index.is_some_and(|it| !it.is_empty()), "{policy:?}");
        assert_eq!(
            leader.log().needs_flush(),
            policy == FlushPolicy::Replicated
        );
        leader.step_in_turn(Partition::write_indexes);
        assert!(leader.partitions.is_flushed());
    }
}

#[test]
fn rollback_under_durable_is_fsynced_after_its_truncation() {
    for (policy, is_durable) in [
        (FlushPolicy::Durable, true),
        (FlushPolicy::Replicated, false),
    ] {
        let mut leader = Replica::sole(policy);
        leader.produce(Acks::Leader);
        leader.append(batch(1, 5), Acks::Leader).unwrap();
        leader.fail(0, FaultKind::NoSpace);
        assert_eq!(leader.take_acks(), [Ok(0), Err(AppendFailure::NoSpace)]);
        assert_eq!(leader.first_commit().is_some(), is_durable);
        // This fsync overtakes the truncation, so another must follow.
        if let Some(index) = leader.first_commit() {
            leader.complete(index);
        }
        leader.run();
        assert_eq!(leader.log().has_undone_write(), !is_durable);
    }
}

#[test]
fn log_that_is_marked_dirty_is_fsynced_under_any_policy() {
    let mut leader = Replica::sole(FlushPolicy::Replicated);
    write_record(&mut leader);
    leader.partitions.mark_dirty(leader.slot);
    assert!(!leader.partitions.is_flushed());
    leader.end_turn();
    leader.run();
    assert_eq!(leader.log().flushed_end(), 1);
}
