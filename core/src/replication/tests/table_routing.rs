//! Tests how the partition table names its partitions, reports their steps and spreads work over turns.

use std::{iter::from_fn, sync::Arc};

use super::{
    node::{KEY, config, name, settings},
    remote_log::whole,
    table::{Table, at, batch, leading, new_partition},
};
use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord},
    capacity::Capacity,
    ids::{Epoch, NodeId, TopicPartition, Uuid},
    log::{ReadOutcome, tests::disk::Keep},
    logdir::JournalConfig,
    planted::PlantedSet,
    replication::{Acks, FlushPolicy, NewPartition, Outcome, PartitionState, Partitions, SlotId},
    storage::{FileOp, FilePath, LogDirId},
};

fn alone(index: i32) -> NewPartition {
    new_partition(index, leading(&[1], &[1]))
}

/// One turn handles two of the five partitions. Broker 2 follows them all.
fn sliced(isr: &[i32]) -> (Table, [SlotId; 5]) {
    let mut table = Table::new(Capacity::PartitionSlice.shrunk(PlantedSet::NONE, 1));
    table.partitions.configure(config());
    let slots =
        [0, 1, 2, 3, 4].map(|index| table.add_open(new_partition(index, leading(&[1, 2], isr))));
    (table, slots)
}

/// Runs one turn of the timers, which must be due.
fn turn(table: &mut Table) {
    assert!(table.partitions.deadline().unwrap() <= at(table.ms));
    table.step(Partitions::on_timeout);
}

fn enable_journal(table: &mut Table) {
    table
        .partitions
        .group_commit()
        .enable_journal(|| JournalConfig {
            root: FilePath::root(LogDirId(0)),
            bytes: 128 << 10,
            append_bytes_max: 1 << 10,
            logs_max: 10,
            salt: 1,
            planted: PlantedSet::NONE,
        });
}

fn large_batch(bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new(Compression::None);
    builder
        .append(&NewRecord::new(0, None, Some(&vec![7; bytes])))
        .unwrap();
    builder.build_batch().unwrap()
}

fn with_large_segments(mut new: NewPartition) -> NewPartition {
    Arc::make_mut(&mut Arc::make_mut(&mut new.settings).log).segment_bytes = 1 << 20;
    new
}

#[test]
fn change_of_a_broker_reaches_every_leader_a_slice_at_a_time() {
    let (mut table, slots) = sliced(&[1]);
    table.register(2, 1, false);
    table.run_until(0);
    for slot in slots {
        table.fetch(slot, 2, 0);
    }
    assert_eq!(table.take_proposals().len(), 0);

    table.register(2, 1, true);
    for count in [2, 2] {
        assert_eq!(table.take_proposals().len(), count);
        turn(&mut table);
    }
    assert_eq!(
        (table.take_proposals().len(), table.partitions.deadline()),
        (1, None)
    );
}

#[test]
fn due_timers_run_a_slice_at_a_time() {
    let (mut table, slots) = sliced(&[1, 2]);
    table.fetch(slots[0], 2, 0);
    table.run_until(1_499);
    table.ms = 1_500;
    for count in [2, 2] {
        turn(&mut table);
        assert_eq!(table.take_proposals().len(), count);
    }
    assert_eq!(table.partitions.deadline(), None);
}

#[test]
fn stopping_broker_is_caught_up_once_all_writes_are_paused_and_replicated() {
    for is_behind in [false, true] {
        let (mut table, slots) = sliced(&[1, 2]);
        if is_behind {
            table.produce(slots[4], batch(1, 0));
        }
        let paused = |table: &Table| {
            slots
                .iter()
                .filter(|it| table.get(**it).check_writable(Acks::Leader).is_err())
                .count()
        };
        table.step(Partitions::begin_catch_up);
        for count in [2, 4] {
            assert_eq!(
                (paused(&table), table.partitions.is_caught_up()),
                (count, false)
            );
            turn(&mut table);
        }
        assert_eq!(
            (paused(&table), table.partitions.is_caught_up()),
            (5, !is_behind)
        );
        table.fetch(slots[4], 2, is_behind.into());
        assert!(table.partitions.is_caught_up());
    }
}

#[test]
fn internal_topic_recovers_first_and_a_removed_partition_takes_no_turn() {
    let mut table = Table::new(Capacity::Recoveries.shrunk(PlantedSet::NONE, 1));
    let internal = NewPartition {
        name: TopicPartition::new("__consumer_offsets", 0),
        topic_id: Uuid([8; 16]),
        ..alone(0)
    };
    let slots = [alone(0), alone(1), alone(2), alone(3), internal]
        .map(|it| table.partitions.add(it).unwrap());
    for slot in slots {
        assert!(table.step(|it, context| it.open(context, slot)));
    }
    let to = FilePath::root(LogDirId(0)).join("removed");
    table.step(|it, context| it.remove(context, slots[1], to));
    table.settle();

    let opened = table
        .take_outcomes()
        .into_iter()
        .filter_map(|outcome| match outcome {
            Outcome::Opened(slot) => Some(slot.as_usize()),
            _ => None,
        });
    assert_eq!(Vec::from_iter(opened), [1, 0, 4, 2, 3]);
}

#[test]
fn recoveries_take_turns_at_reads_that_exceed_their_memory() {
    let mut before = Table::new(PlantedSet::NONE);
    for index in 0..2 {
        let slot = before.add_open(with_large_segments(alone(index)));
        before.produce(slot, large_batch(300 << 10));
    }
    let mut table = Table::new(Capacity::ReadMemory.shrunk(PlantedSet::NONE, 1));
    table.disk = before.disk;
    table.disk.crash(Keep::All);
    let slots = [0, 1].map(|index| {
        table
            .partitions
            .add(with_large_segments(alone(index)))
            .unwrap()
    });
    for slot in slots {
        table.step(|it, context| it.open(context, slot));
    }

    let mut most = 0;
    while !table.storage.is_empty() {
        let round = Vec::from_iter(from_fn(|| table.storage.pop()));
        let large = round
            .iter()
            .filter(|it| matches!(it.op, FileOp::Read { len, .. } if len > 256 << 10));
        most = most.max(large.count());
        round.into_iter().for_each(|op| table.perform(op));
    }
    assert_eq!(most, 1);
    for slot in slots {
        assert_eq!(
            (table.get(slot).state(), table.get(slot).log().end()),
            (PartitionState::Open, 1)
        );
    }
}

#[test]
fn tails_stay_within_their_budget() {
    for (level, is_kept) in [(0, true), (1, false)] {
        let mut table = Table::new(Capacity::TailMemory.shrunk(PlantedSet::NONE, level));
        let slot = table.add_open(with_large_segments(new_partition(
            0,
            leading(&[1, 2], &[1, 2]),
        )));
        table.produce(slot, large_batch(3_000));
        assert_eq!(
            table.get(slot).log().tail().usage().bytes > 2 << 10,
            is_kept
        );
    }
}

#[test]
fn each_step_reports_its_own_outcomes_once_and_in_order() {
    let mut table = Table::new(PlantedSet::NONE);
    let slot = table.add_open(alone(0));
    for request in 0..3 {
        table.append(slot, batch(1, 0), request);
    }
    table.settle();
    let acknowledged = table
        .take_outcomes()
        .into_iter()
        .filter_map(|outcome| match outcome {
            Outcome::Acknowledged(token, Ok(_)) => Some(token.request),
            _ => None,
        });
    assert_eq!(Vec::from_iter(acknowledged), [0, 1, 2]);
    table.partitions.drain_synced().for_each(drop);

    table.with(slot, |_, _, _| {});
    assert!(!table.partitions.has_outcomes() && !table.partitions.has_synced());
    table.reassign(slot, |it| {
        (it.epoch, it.leader) = (Epoch(4), Some(NodeId(2)))
    });
    assert!(
        table
            .take_outcomes()
            .iter()
            .any(|it| matches!(it, Outcome::Changed(_)))
    );
}

#[test]
fn dirty_partition_is_fsynced_whatever_its_policy() {
    let mut table = Table::new(PlantedSet::NONE);
    let slot = table.add_open(NewPartition {
        settings: settings(FlushPolicy::Replicated),
        ..alone(0)
    });
    table.produce(slot, batch(1, 0));
    assert_eq!(table.get(slot).log().flushed_end(), 0);
    table.partitions.mark_dirty(slot);
    table.settle();
    assert_eq!(table.get(slot).log().flushed_end(), 1);
}

#[test]
fn deleted_topic_frees_its_name_once_and_leaves_nothing_in_the_table() {
    for has_journal in [false, true] {
        let mut table = Table::new(PlantedSet::NONE);
        if has_journal {
            enable_journal(&mut table);
        }
        let slot = table.add_open(alone(0));
        (0..4).for_each(|_| table.produce(slot, batch(1, 0)));
        assert_eq!(
            table.disk.paths().iter().any(|it| it.ends_with("journal")),
            has_journal
        );
        assert_eq!(
            table.partitions.topic_name(KEY.topic_id),
            Some(&name().topic)
        );

        table.step(|it, context| it.delete_topic(context, &name().topic));
        table.settle();
        table.run_until(5_000);
        let outcomes = table.take_outcomes();
        assert_eq!(
            outcomes
                .iter()
                .filter(|it| matches!(it, Outcome::Unlinked(_)))
                .count(),
            1,
            "{outcomes:?}"
        );
        assert!(
            table.partitions.get(slot).is_none()
                && table.partitions.topic_name(KEY.topic_id).is_none()
        );
        assert_eq!(table.partitions.deadline(), None);
    }
}

#[test]
fn repeated_removal_of_a_replica_spares_its_successor() {
    let mut table = Table::new(PlantedSet::NONE);
    let old = table.add_open(alone(0));
    let to = FilePath::root(LogDirId(0)).join("removed");
    assert_eq!(
        table.step(|it, context| it.remove(context, old, to.clone())),
        Some(name())
    );
    table.settle();
    let new = table.add_open(alone(0));
    assert_eq!(table.step(|it, context| it.remove(context, old, to)), None);
    assert_eq!(table.partitions.slot("orders", 0), Some(new));
}

#[test]
fn journal_is_used_again_after_its_disk_was_full() {
    let mut table = Table::new(PlantedSet::NONE);
    enable_journal(&mut table);
    let slot = table.add_open(alone(0));
    for (full, ms) in [(Some("journal"), 0), (None, 1_000)] {
        table.disk.full = full;
        table.run_until(ms);
        (0..3).for_each(|_| table.produce(slot, batch(1, 0)));
        assert_eq!(
            table.partitions.group_commit().awaits_release(slot),
            full.is_none()
        );
    }
}

#[test]
fn read_from_the_disk_completes_with_an_outcome() {
    let mut table = Table::new(Capacity::TailMemory.shrunk(PlantedSet::NONE, 1));
    let slot = table.add_open(with_large_segments(alone(0)));
    table.produce(slot, large_batch(3_000));
    table.take_outcomes();
    assert_eq!(
        table.step(|it, context| it.read(context, slot, whole(0))),
        Some(ReadOutcome::Pending)
    );
    table.settle();
    let outcomes = table.take_outcomes();
    assert!(
        matches!(&outcomes[..], [Outcome::Read(_, Ok(it))] if it.next_offset == 1),
        "{outcomes:?}"
    );
}
