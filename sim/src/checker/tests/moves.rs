//! Constructed histories for faults during a reassignment.

use super::*;
use crate::checker::bounded_progress::BoundedProgress;

/// Cluster seed 0xb4113.
#[test]
fn move_of_an_audits_log_may_stall_only_after_two_replicas_were_corrupted() {
    for corrupt in [&[0][..], &[0, 1], &[0, 2]] {
        let mut bench = Bench::of(ReplicaMoves::default(), REPLICATED);
        let mut records = election(false);
        let topic = Record::from(TopicV1 {
            name: "audit-1".to_owned(),
            topic_id: OLD_ID,
        });
        records[ALL.len()] = topic.encode().unwrap().into();
        let stalled = Record::from(PartitionChangeV1 {
            isr: Some(Vec::new()),
            leader: Some(NodeId(-1)),
            adding_replicas: Some(vec![NodeId(3)]),
            ..PartitionChangeV1::none(OLD_ID, 0)
        });
        records.push(stalled.encode().unwrap().into());
        let end = metadata_records(&mut bench.disk, &records);
        bench.quorum_of((1, 1), end, end);
        for node in corrupt {
            bench.on(*node);
            bench.node(NodeChange::Damaged(&DamageDone {
                path: "audit-1-0/0.log".to_owned(),
                at: 0,
            }));
        }
        bench.judge();
        assert_eq!(bench.rejects("audit-1"), corrupt != [0, 1]);
    }
}

#[test]
fn excused_move_does_not_excuse_another() {
    let topic_id = Uuid([0xff; 16]);
    let name = "u".to_owned();
    let stalled = PartitionV1 {
        topic_id,
        partition_id: 0,
        replicas: vec![NodeId(1), NodeId(2)],
        directories: vec![Uuid::ZERO; 2],
        isr: vec![NodeId(1)],
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        removing_replicas: Vec::new(),
        adding_replicas: vec![NodeId(2)],
        leader: NodeId(1),
        leader_recovering: false,
        leader_epoch: Epoch(0),
        partition_epoch: 0,
    };
    let mut bench = moving(true, &[TopicV1 { name, topic_id }.into(), stalled.into()]);
    bench.phase(Phase::Drain);
    for (node, end) in [(0, 5), (2, 10)] {
        bench.on(node);
        bench.probe(replica(node, &[1], end));
    }
    bench.judge();
    assert!(bench.rejects("u: "), "{:?}", bench.findings());
    assert_eq!((bench.findings().len(), bench.allowed()), (1, 1));
}

/// Node 0 leads while node 2 is being added, and has lost its second batch or not.
fn moving(has_lost: bool, later: &[Record]) -> Bench<ReplicaMoves> {
    let mut bench = acknowledged(ReplicaMoves::default(), Promise::single(false), &[1]);
    if has_lost {
        lose_tail(&mut bench, 0, Cause::Power);
        bench.probe(replica(0, &[1], 5));
    }
    bench.name();
    let mut records = election(false);
    let started = Record::from(PartitionChangeV1 {
        replicas: Some(vec![NodeId(3), NodeId(1)]),
        directories: Some(vec![Uuid::ZERO; 2]),
        adding_replicas: Some(vec![NodeId(3)]),
        ..PartitionChangeV1::none(OLD_ID, 0)
    });
    for record in [&started].into_iter().chain(later) {
        records.push(record.encode().unwrap().into());
    }
    let end = metadata_records(&mut bench.disk, &records);
    bench.quorum_of((1, 1), end, end);
    bench
}

/// Cluster seed 0xb60eb.
#[test]
fn move_may_stall_only_for_a_replica_that_keeps_records_which_left_the_log() {
    for (has_lost, committed) in [(false, 10), (true, 5), (true, 10)] {
        let mut bench = moving(has_lost, &[]);
        bench.phase(Phase::Drain);
        for (node, end) in [(0, if has_lost { 5 } else { 10 }), (2, committed)] {
            bench.on(node);
            bench.probe(replica(node, &[1], end));
        }
        bench.judge();
        let is_excused = has_lost && committed == 10;
        assert_eq!(bench.rejects("adding_replicas"), !is_excused);
    }
}

/// Cluster seed 0x23.
#[test]
fn record_may_leave_the_log_with_the_last_holder_that_kept_it() {
    for (kept, is_allowed) in [([1, 2], true), ([1, 3], false)] {
        let mut bench = acknowledged(LostWrite, policy(false, 2), ALL);
        for node in [1, 0] {
            lose_tail(&mut bench, node, Cause::Power);
        }
        bench.name();
        let mut records = election(false);
        let shrunk = Record::from(PartitionChangeV1 {
            replicas: Some(kept.map(NodeId).to_vec()),
            directories: Some(vec![Uuid::ZERO; 2]),
            ..PartitionChangeV1::none(OLD_ID, 0)
        });
        records.push(shrunk.encode().unwrap().into());
        let end = metadata_records(&mut bench.disk, &records);
        bench.quorum_of((1, 1), end, end);
        bench.drain(FIRST_HALF);
        assert_eq!(bench.is_ok(), is_allowed, "{:?}", bench.findings());
    }
}

/// Cluster seed 0xba08b.
#[test]
fn added_replica_may_wait_only_while_its_leader_cannot_learn_of_it() {
    // The leader's partition epochs, 20 s apart. The replica is added in epoch 3.
    for (epochs, has_controller, is_late) in [
        (&[2, 2][..], false, false),
        (&[2, 2], true, true),
        (&[3, 3], false, true),
        (&[2, 2, 3], false, false),
        (&[2, 3, 3], false, true),
    ] {
        // Node 0 is the only voter.
        let mut bench = acknowledged(BoundedProgress::default(), Promise::single(false), &[2]);
        bench.name();
        let mut records = election(false);
        for replicas in [&[1, 2][..], ALL] {
            let change = Record::from(PartitionChangeV1 {
                replicas: Some(replicas.iter().copied().map(NodeId).collect()),
                directories: Some(vec![Uuid::ZERO; replicas.len()]),
                ..PartitionChangeV1::none(OLD_ID, 0)
            });
            records.push(change.encode().unwrap().into());
        }
        let end = metadata_records(&mut bench.disk, &records);
        bench.quorum_of((1, 1), end, end);
        if !has_controller {
            bench.node(NodeChange::Crashed);
        }
        bench.on(2);
        bench.disk = Disk::new(1);
        bench.probe(PartitionProbe {
            partition_epoch: 3,
            ..replica(2, &[2], 0)
        });
        bench.on(1);
        for &partition_epoch in epochs {
            bench.pass_millis(20_000);
            bench.probe(PartitionProbe {
                leads: true,
                partition_epoch,
                ..replica(1, &[2], 10)
            });
        }
        assert_eq!(bench.rejects("broker 3 is at 0"), is_late, "{epochs:?}");
    }
}
