//! Tests of which logs open without a request.

use super::node::{KEY, now, settings};
use crate::{
    ids::{Epoch, NodeId, TopicPartition},
    log::{OpenHint, tests::disk::Disk},
    planted::PlantedSet,
    replication::{
        Context, FlushPolicy, LeaderAssignment, NewPartition, PartitionAction, PartitionState,
        Partitions, SlotId,
    },
    storage::{Completion, FilePath, LogDirId, Owner, StorageQueue},
};

const LOCAL: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

fn led_by(leader: Option<NodeId>, epoch: i32) -> LeaderAssignment {
    LeaderAssignment {
        epoch: Epoch(epoch),
        partition_epoch: epoch,
        leader,
        local: LOCAL,
        replicas: vec![LOCAL, OTHER],
        adding: 0,
        isr: vec![OTHER],
    }
}

/// Creates a table with one partition, as after a clean shutdown.
fn with_one(leader: Option<NodeId>) -> (Partitions, SlotId) {
    let mut partitions = Partitions::new(Owner(2));
    let slot = add(&mut partitions, 0, leader);
    (partitions, slot)
}

fn add(partitions: &mut Partitions, index: i32, leader: Option<NodeId>) -> SlotId {
    let new = NewPartition {
        name: TopicPartition::new("orders", index),
        topic_id: KEY.topic_id,
        root: FilePath::root(LogDirId(0)),
        hint: OpenHint {
            log_start: 0,
            recovery_point: 0,
            synced: 0,
            clean: true,
            fresh: None,
            shared_name: false,
        },
        settings: settings(FlushPolicy::Replicated),
        assignment: led_by(leader, 3),
        vouched: true,
    };
    partitions.add(new).unwrap()
}

fn assign(partitions: &mut Partitions, slot: SlotId, assignment: LeaderAssignment) {
    let mut storage = StorageQueue::default();
    let mut context = Context {
        now: now(0),
        storage: &mut storage,
        planted: PlantedSet::NONE,
    };
    partitions.with(&mut context, slot, |partition, log, effects| {
        partition.assign(log, assignment, effects);
    });
}

fn wants_open(partitions: &mut Partitions, slot: SlotId) -> bool {
    std::iter::from_fn(|| partitions.poll_duty())
        .any(|action| action == (slot, PartitionAction::Open))
}

#[test]
fn follower_opens_its_log_at_once() {
    let (mut partitions, slot) = with_one(Some(OTHER));
    assert!(wants_open(&mut partitions, slot));
}

/// Regression test for a bug found by cluster swarm seed 0x1d.
#[test]
fn follower_of_a_leader_that_is_elected_later_opens_its_log_then() {
    let (mut partitions, slot) = with_one(None);
    assert!(!wants_open(&mut partitions, slot), "there is no leader");
    assign(&mut partitions, slot, led_by(Some(OTHER), 4));
    assert!(wants_open(&mut partitions, slot));
}

#[test]
fn leader_that_steps_down_before_anybody_used_its_log_opens_it() {
    let (mut partitions, slot) = with_one(Some(LOCAL));
    assert!(!wants_open(&mut partitions, slot), "its first use opens it");
    assign(&mut partitions, slot, led_by(Some(OTHER), 4));
    assert!(wants_open(&mut partitions, slot));
}

#[test]
fn at_most_128_logs_recover_at_once_and_the_others_follow() {
    let (mut partitions, mut disk) = (Partitions::new(Owner(2)), Disk::default());
    let slots = Vec::from_iter((0..200).map(|index| add(&mut partitions, index, None)));
    let context = &mut Context {
        now: now(0),
        storage: &mut StorageQueue::default(),
        planted: PlantedSet::NONE,
    };
    for slot in &slots[1..] {
        partitions.open(context, *slot);
    }
    let mut operations = Vec::from_iter(std::iter::from_fn(|| context.storage.pop()));
    assert_eq!(operations.len(), 128);
    // A partition that is opened by itself does not queue.
    partitions.with(context, slots[0], |it, log, effects| it.open(log, effects));
    while let Some(op) = operations.pop().or_else(|| context.storage.pop()) {
        let (id, result) = (op.id, disk.run(op.op));
        if let Some(slot) = SlotId::of(id.owner) {
            partitions.on_completion(context, slot, Completion { id, result });
        }
    }
    for (_, partition) in partitions.iter() {
        let state = partition.state();
        assert!(!matches!(
            state,
            PartitionState::Closed | PartitionState::Opening
        ));
    }
}
