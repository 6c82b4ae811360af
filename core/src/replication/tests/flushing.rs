//! Scripted tests of the `durable` policy: how often replicas fsync, and which steps wait for the disk.

use std::collections::BTreeSet;

use super::{
    model::{Controller, Record},
    node::{Broker, Checkpoints, FLUSHER, Out, Peer, Startup, assignment, settings},
};
use crate::{
    event::Event,
    ids::{Epoch, NodeId},
    log::tests::disk::Disk,
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        Acks, AlterPartitionCall, EpochEnd, FetchedPartition, FlushPolicy, FollowerFetch,
        PartitionAltered, PartitionState, Readiness, ReplicaFetchResponse,
    },
    storage::OpId,
    time::Instant,
};

/// The model controller fences each broker as it registers, which leaves the last one in the ISR.
const LEADER: NodeId = NodeId(2);
const FOLLOWER: NodeId = NodeId(1);
const REPLICAS: [NodeId; 2] = [FOLLOWER, LEADER];

struct TestNode {
    broker: Broker,
    disk: Disk,
    /// The group commits so far.
    commits: BTreeSet<OpId>,
}

impl TestNode {
    fn new(controller: &mut Controller, id: NodeId) -> Self {
        Self::with_checkpoints(controller, id, Checkpoints::default())
    }

    fn with_checkpoints(controller: &mut Controller, id: NodeId, checkpoints: Checkpoints) -> Self {
        let (epoch, applied) = controller.register(id);
        let read = controller.log.len();
        controller.heartbeat(id, epoch, read);
        let startup = Startup {
            id,
            epoch,
            applied,
            checkpoints,
        };
        let disk = Disk::new();
        let mut broker = Broker::new(&startup, &controller.log, controller.replicas());
        broker.open(0, &disk, 0);
        Self {
            broker,
            disk,
            commits: BTreeSet::new(),
        }
    }

    /// Reads the metadata log to its end.
    fn apply_metadata(&mut self, controller: &Controller) {
        for record in &controller.log[self.broker.applied..] {
            self.broker.apply(0, &self.disk, record);
        }
    }

    /// Completes all disk operations in order, and returns the broker's output.
    fn complete_io(&mut self) -> Vec<Out> {
        while !self.broker.waiting.is_empty() {
            let waiting = self.broker.waiting.iter().map(|(_, op)| op.id);
            self.commits
                .extend(waiting.filter(|id| id.owner == FLUSHER));
            self.broker.storage_step(0, &mut self.disk);
        }
        std::mem::take(&mut self.broker.out)
    }

    /// Assigns a leader for the next epoch.
    fn assign_leader(&mut self, controller: &Controller, leader: NodeId) {
        let mut next = controller.partition.clone();
        next.epoch = Epoch(next.epoch.0 + 1);
        next.partition_epoch += 1;
        next.leader = Some(leader);
        self.broker.apply(0, &self.disk, &Record::Partition(next));
    }

    /// Takes the AlterPartition request sent since the last call.
    fn alter_request(&mut self) -> Option<AlterPartitionCall> {
        self.complete_io().into_iter().find_map(|out| match out {
            Out::Alter(request) => Some(request),
            _ => None,
        })
    }

    fn has_rolled(&self) -> bool {
        let mut events = self.broker.events.iter();
        events.any(|event| matches!(event, Event::SegmentRolled { .. }))
    }
}

fn members(alter_request: &AlterPartitionCall) -> Vec<NodeId> {
    let isr = &alter_request.alterations[0].proposal.isr;
    isr.iter().map(|member| member.node).collect()
}

#[test]
fn replica_that_a_reassignment_adds_reports_only_fsynced_records_under_any_policy() {
    for adding in [0, 1] {
        let mut controller = Controller::new(&REPLICAS, 1);
        let mut follower = TestNode::new(&mut controller, FOLLOWER);
        let mut leader = TestNode::new(&mut controller, LEADER);
        leader.apply_metadata(&controller);
        leader.complete_io();
        assert!(leader.broker.produce(0, &leader.disk, Acks::Leader, 0));
        leader.complete_io();
        follower.apply_metadata(&controller);
        let mut assigned = assignment(&controller.partition, FOLLOWER, &REPLICAS);
        assigned.adding = adding;
        follower.broker.step(0, |partitions, context, slot| {
            partitions.with(context, slot, |partition, log, effects| {
                partition.set_settings(settings(FlushPolicy::Replicated), effects);
                partition.assign(log, assigned, effects);
            });
        });
        let peer = Peer {
            node: FOLLOWER,
            broker_epoch: follower.broker.epoch,
        };
        let next_fetch = |follower: &mut TestNode| {
            let fetch = follower
                .complete_io()
                .into_iter()
                .find_map(|out| match out {
                    Out::Fetch(LEADER, request) => Some(request),
                    _ => None,
                });
            fetch.expect("a follower goes on fetching")
        };
        leader
            .broker
            .on_fetch(0, &leader.disk, peer, &next_fetch(&mut follower));
        for output in leader.complete_io() {
            if let Out::Fetched(number, response) = output {
                follower
                    .broker
                    .on_fetched(0, &follower.disk, LEADER, number, response);
            }
        }
        let in_flight = next_fetch(&mut follower);
        let log = follower.broker.partition().log();
        assert_eq!((log.end(), log.flushed_end()), (1, adding as i64));

        // A new leader epoch and `durable` arrive together, while a record may be unflushed.
        let mut assigned = follower.broker.partition().assignment().clone();
        assigned.epoch.0 += 1;
        follower.broker.step(0, |partitions, context, slot| {
            partitions.with(context, slot, |partition, log, effects| {
                partition.assign(log, assigned, effects);
                partition.set_settings(settings(FlushPolicy::Durable), effects);
            });
        });
        let response = ReplicaFetchResponse {
            error: ErrorCode::InvalidFetchSessionEpoch,
            session_id: 0,
            partitions: Vec::new(),
        };
        follower
            .broker
            .on_fetched(0, &follower.disk, LEADER, in_flight.number, response);
        assert_eq!(next_fetch(&mut follower).wanted.len(), 1);
    }
}

#[test]
fn follower_syncs_once_for_all_that_one_fetch_brought() {
    let mut controller = Controller::new(&REPLICAS, 1);
    let mut follower = TestNode::new(&mut controller, FOLLOWER);
    let mut leader = TestNode::new(&mut controller, LEADER);
    leader.apply_metadata(&controller);
    leader.complete_io();
    for request in 0..12 {
        let (broker, disk) = (&mut leader.broker, &leader.disk);
        assert!(broker.produce(0, disk, Acks::Leader, request));
    }
    leader.complete_io();
    follower.apply_metadata(&controller);
    let peer = Peer {
        node: FOLLOWER,
        broker_epoch: follower.broker.epoch,
    };
    let mut fetches = 0;
    let mut out = follower.complete_io();
    follower.commits.clear();
    let end = leader.broker.partition().log().end();
    while follower.broker.partition().log().flushed_end() < end {
        let call = out.iter().find_map(|out| match out {
            Out::Fetch(LEADER, call) => Some(call.clone()),
            _ => None,
        });
        let call = call.expect("a lagging follower fetches again");
        leader.broker.on_fetch(0, &leader.disk, peer, &call);
        for output in leader.complete_io() {
            if let Out::Fetched(number, response) = output {
                fetches += 1;
                let (broker, disk) = (&mut follower.broker, &follower.disk);
                broker.on_fetched(0, disk, LEADER, number, response);
            }
        }
        out = follower.complete_io();
    }
    assert!(follower.has_rolled(), "one of them began a segment");
    assert!(fetches < 12, "some brought several batches");
    assert_eq!(follower.commits.len(), fetches);
}

/// Makes the only ISR member, which leads and was sent one batch.
fn leader_with_a_batch() -> (Controller, TestNode) {
    let mut controller = Controller::new(&REPLICAS, 1);
    let _ = TestNode::new(&mut controller, FOLLOWER);
    let mut leader = TestNode::new(&mut controller, LEADER);
    leader.apply_metadata(&controller);
    leader.complete_io();
    let (broker, disk) = (&mut leader.broker, &leader.disk);
    assert!(broker.produce(0, disk, Acks::Leader, 1));
    (controller, leader)
}

#[test]
fn replica_leads_only_once_its_file_holds_what_it_was_sent() {
    let (controller, mut leader) = leader_with_a_batch();
    leader.assign_leader(&controller, LEADER);
    let partition = leader.broker.partition();
    assert!(partition.leadership().is_none(), "the write may still fail");
    leader.complete_io();
    let partition = leader.broker.partition();
    let leadership = partition.leadership().expect("nothing is under way");
    assert_eq!(leadership.epoch_start(), partition.log().end());
}

#[test]
fn log_closed_before_its_truncation_checkpoints_its_end() {
    let (controller, mut leader) = leader_with_a_batch();
    leader.complete_io();
    leader.assign_leader(&controller, FOLLOWER);
    let (now, planted) = (Instant::ORIGIN, PlantedSet::NONE);
    let Readiness::Fetch(sent) = leader.broker.partition().readiness(now, planted) else {
        panic!("a follower fetches");
    };
    let response = FetchedPartition {
        diverging: Some(EpochEnd {
            epoch: Epoch(0),
            end_offset: 0,
        }),
        ..FetchedPartition::default()
    };
    let broker = &mut leader.broker;
    broker.step(0, |partitions, context, slot| {
        partitions.with(context, slot, |partition, log, effects| {
            partition.on_fetched(log, &sent, &response, effects);
            assert_eq!(partition.recovery_point(), 0, "the truncation offset");
            partition.close(log, effects);
        });
    });
    leader.broker.turn(0, &leader.disk);
    leader.complete_io();
    let partition = leader.broker.partition();
    assert!(partition.log().end() > 0);
    assert_eq!(partition.recovery_point(), partition.log().end());
}

#[test]
fn leader_that_cannot_serve_its_log_hands_over_to_an_isr_member() {
    let mut controller = Controller::new(&REPLICAS, 1);
    // The log is missing although it has a flushed offset.
    let checkpoints = Checkpoints {
        synced: 5,
        ..Checkpoints::default()
    };
    let mut leader = TestNode::with_checkpoints(&mut controller, LEADER, checkpoints);
    leader.complete_io();
    let state = leader.broker.partition().state();
    assert!(matches!(state, PartitionState::Offline(_)), "{state:?}");
    controller.partition.isr = vec![LEADER, FOLLOWER];
    leader.assign_leader(&controller, LEADER);
    let alter_request = leader.alter_request().expect("AlterPartition is sent");
    assert_eq!(members(&alter_request), [FOLLOWER]);
    // The controller rejects the change because the other replica is fenced, and bumps the partition epoch.
    let proposal = &alter_request.alterations[0].proposal;
    let rejection = PartitionAltered {
        partition: alter_request.alterations[0].partition,
        error: ErrorCode::IneligibleReplica,
        leader_epoch: proposal.id.leader_epoch,
        partition_epoch: proposal.partition_epoch + 1,
    };
    let (broker, disk) = (&mut leader.broker, &leader.disk);
    broker.on_altered(1, disk, alter_request.number, Ok(&[rejection]));
    let mut rejected = controller.partition.clone();
    rejected.epoch = proposal.id.leader_epoch;
    rejected.partition_epoch = proposal.partition_epoch;
    rejected.leader = Some(LEADER);
    for _ in 0..3 {
        rejected.partition_epoch += 1;
        leader
            .broker
            .apply(1, &leader.disk, &Record::Partition(rejected.clone()));
        assert_eq!(leader.alter_request(), None, "the backoff has not ended");
    }
    let again = leader.broker.deadline().expect("the request is retried");
    assert_eq!(again, Instant::ORIGIN.plus_millis(100));
    leader.broker.on_timeout(100, &leader.disk);
    let alter_request = leader
        .alter_request()
        .expect("it is retried after the backoff");
    assert_eq!(members(&alter_request), [FOLLOWER]);
    assert_eq!(leader.broker.deadline(), None, "awaits the response");
}

#[test]
fn deposed_leader_keeps_no_uncommitted_record_below_the_new_leaders_log_start() {
    for is_deleted in [false, true] {
        let (mut controller, mut old) = leader_with_a_batch();
        let end_offset = old.broker.partition().log().end();
        assert!(old.broker.produce(0, &old.disk, Acks::Leader, 2));
        controller.partition.isr = vec![FOLLOWER];
        old.assign_leader(&controller, FOLLOWER);
        old.complete_io();
        let Readiness::Fetch(sent) = old
            .broker
            .partition()
            .readiness(Instant::ORIGIN, PlantedSet::NONE)
        else {
            panic!("a follower fetches");
        };
        let log_start = if is_deleted { end_offset } else { 0 };
        let epoch = sent.last_fetched_epoch.unwrap();
        let response = FetchedPartition {
            diverging: Some(EpochEnd { epoch, end_offset }),
            log_start,
            ..FetchedPartition::default()
        };
        old.broker.step(0, |partitions, context, slot| {
            partitions.with(context, slot, |partition, log, effects| {
                partition.on_fetched(log, &sent, &response, effects);
                partition.truncate(log, effects);
            });
        });
        old.broker.turn(0, &old.disk);
        old.complete_io();
        let log = old.broker.partition().log();
        assert_eq!((log.start(), log.end()), (log_start, end_offset));
        if is_deleted {
            // After a crash, a flushed offset above the checkpointed log start would look like lost records.
            let partition = old.broker.partition();
            assert_eq!(
                (partition.flushed_checkpoint(), partition.recovery_point()),
                (0, 0)
            );
            old.broker.start_is_durable(0, &old.disk);
            old.complete_io();
            assert_eq!(old.broker.partition().flushed_checkpoint(), end_offset);
        }
    }
}

#[test]
fn follower_that_ends_at_the_leaders_log_start_drops_its_uncommitted_records() {
    let (mut controller, mut old) = leader_with_a_batch();
    let log_start = old.broker.partition().log().end();
    controller.partition.isr = vec![FOLLOWER];
    old.assign_leader(&controller, FOLLOWER);
    old.complete_io();
    let partition = old.broker.partition();
    assert!(partition.high_watermark() < log_start);
    let Readiness::Fetch(sent) = partition.readiness(Instant::ORIGIN, PlantedSet::NONE) else {
        panic!("a follower fetches");
    };
    // The new leader wrote other records at these offsets and deleted them, so it sees no divergence.
    let response = FetchedPartition {
        log_start,
        high_watermark: log_start,
        ..FetchedPartition::default()
    };
    old.broker.step(0, |partitions, context, slot| {
        partitions.with(context, slot, |partition, log, effects| {
            partition.on_fetched(log, &sent, &response, effects);
            let visible = partition.log().start()..partition.high_watermark();
            assert!(visible.is_empty(), "diverged records count as committed");
            partition.truncate(log, effects);
        });
    });
    old.broker.turn(0, &old.disk);
    old.complete_io();
    let log = old.broker.partition().log();
    assert_eq!(
        (log.start(), log.end(), log.latest_epoch()),
        (log_start, log_start, None)
    );
}

#[test]
fn follower_with_records_below_the_leaders_log_start_does_not_join_the_isr() {
    let mut controller = Controller::new(&REPLICAS, 1);
    let follower = TestNode::new(&mut controller, FOLLOWER);
    let mut leader = TestNode::new(&mut controller, LEADER);
    leader.apply_metadata(&controller);
    leader.complete_io();
    assert!(leader.broker.produce(0, &leader.disk, Acks::Leader, 1));
    leader.complete_io();
    let end = leader.broker.partition().log().end();
    for log_start in [0, end] {
        let fetch = FollowerFetch {
            node: FOLLOWER,
            broker_epoch: follower.broker.epoch,
            fetch_offset: end,
            log_start,
        };
        leader.broker.step(0, |partitions, context, slot| {
            partitions.with(context, slot, |partition, log, effects| {
                partition.delete_before(log, end, effects)
            });
        });
        leader.broker.turn(0, &leader.disk);
        leader.complete_io();
        leader.broker.step(0, |partitions, context, slot| {
            partitions
                .note_fetch(context, slot, &fetch)
                .unwrap()
                .unwrap();
        });
        leader.broker.turn(0, &leader.disk);
        assert_eq!(leader.alter_request().is_some(), log_start == end);
    }
}

/// Found by seed 0x8d002d of the cluster swarm.
#[test]
fn follower_that_diverges_at_its_own_log_start_keeps_no_batch_below_it() {
    let (mut controller, mut old) = leader_with_a_batch();
    let start = old.broker.partition().log().end();
    old.complete_io();
    assert!(old.broker.produce(0, &old.disk, Acks::Leader, 2));
    old.broker.step(0, |partitions, context, slot| {
        partitions.with(context, slot, |partition, log, effects| {
            partition.delete_before(log, start, effects)
        });
    });
    controller.partition.isr = vec![FOLLOWER];
    old.assign_leader(&controller, FOLLOWER);
    old.complete_io();
    let partition = old.broker.partition();
    assert_eq!(partition.log().start(), start);
    assert_eq!(partition.high_watermark(), start);
    let Readiness::Fetch(sent) = partition.readiness(Instant::ORIGIN, PlantedSet::NONE) else {
        panic!("a follower fetches");
    };
    let response = FetchedPartition {
        diverging: Some(EpochEnd {
            epoch: Epoch(0),
            end_offset: start,
        }),
        log_start: 0,
        ..FetchedPartition::default()
    };
    old.broker.step(0, |partitions, context, slot| {
        partitions.with(context, slot, |partition, log, effects| {
            partition.on_fetched(log, &sent, &response, effects);
            partition.truncate(log, effects);
        });
    });
    old.broker.turn(0, &old.disk);
    old.complete_io();
    let log = old.broker.partition().log();
    assert_eq!(
        (log.start(), log.end(), log.size_bytes()),
        (start, start, 0)
    );
}
