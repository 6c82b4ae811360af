//! Constructed histories for faults during a reassignment.

use super::*;
use crate::checker::bounded_progress::BoundedProgress;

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
        let mut bench = acknowledged(BoundedProgress::default(), Guarantee::single(false), &[2]);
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
