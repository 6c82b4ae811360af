//! Tests which fetches and offset lookups a replica serves in each of its states.

use super::{
    following::Follower,
    table::{Table, batch, leading, new_partition},
};
use crate::{
    ids::{Epoch, NodeId, Offset},
    planted::PlantedSet,
    replication::{
        EpochEnd, FetchClaim, FetchGrant,
        FetchRejection::{
            self, FencedLeaderEpoch, NotAvailable, NotLeader, NotOpen, OutOfRange,
            UnknownLeaderEpoch,
        },
        Partition, Reader,
    },
};

const CONSUMER: Reader = Reader::Consumer { leader_only: false };
const OLD_CONSUMER: Reader = Reader::Consumer { leader_only: true };
const FOLLOWER: Reader = Reader::Follower(NodeId(2));

fn check(
    partition: &Partition,
    reader: Reader,
    fetch_offset: Offset,
) -> Result<FetchGrant, FetchRejection> {
    let claim = FetchClaim {
        reader,
        current_leader_epoch: None,
        fetch_offset,
        last_fetched_epoch: None,
    };
    partition.check_fetch(&claim, PlantedSet::NONE)
}

#[test]
fn leader_checks_the_reader_its_epochs_and_its_offset() {
    // It leads in epoch 3, starts at 1, has committed up to 3 and ends at 4.
    let mut table = Table::new(PlantedSet::NONE);
    let slot = table.add_open(new_partition(0, leading(&[1, 2], &[1, 2])));
    (0..4).for_each(|_| table.produce(slot, batch(1, 0)));
    table.fetch(slot, 2, 3);
    table.with(slot, |it, log, effects| it.delete_before(log, 1, effects));

    let read = |limit| Ok(FetchGrant::Read { limit });
    let (epoch, end_offset) = (Epoch(3), 4);
    for (reader, known, fetch_offset, last_fetched, expected) in [
        (CONSUMER, None, 0, None, Err(OutOfRange)),
        (CONSUMER, None, 1, Some(3), read(3)),
        (CONSUMER, Some(3), 4, None, read(3)),
        (CONSUMER, Some(3), 5, None, Err(OutOfRange)),
        (FOLLOWER, Some(3), 0, None, Err(OutOfRange)),
        (FOLLOWER, Some(3), 1, None, read(4)),
        (
            FOLLOWER,
            Some(3),
            5,
            Some(3),
            Ok(FetchGrant::Diverging(EpochEnd { epoch, end_offset })),
        ),
        (FOLLOWER, Some(2), 1, Some(3), Err(FencedLeaderEpoch)),
        (FOLLOWER, Some(4), 1, Some(3), Err(UnknownLeaderEpoch)),
        (Reader::Follower(NodeId(1)), None, 1, None, Err(NotLeader)),
    ] {
        let claim = FetchClaim {
            reader,
            current_leader_epoch: known.map(Epoch),
            fetch_offset,
            last_fetched_epoch: last_fetched.map(Epoch),
        };
        assert_eq!(
            table.get(slot).check_fetch(&claim, PlantedSet::NONE),
            expected,
            "{claim:?}"
        );
    }
    let latest = |for_client| {
        table
            .get(slot)
            .latest_offset(None, for_client, PlantedSet::NONE)
    };
    assert_eq!((latest(true), latest(false)), (Ok(3), Ok(4)));
}

#[test]
fn follower_serves_consumers_its_committed_records_and_nothing_else() {
    let follower = Follower::new(2);
    let partition = follower.partition();
    assert_eq!(
        check(partition, CONSUMER, 4),
        Ok(FetchGrant::Read { limit: 2 })
    );
    assert_eq!(check(partition, CONSUMER, 5), Err(NotAvailable));
    assert_eq!(check(partition, FOLLOWER, 0), Err(NotLeader));
    assert_eq!(
        partition.epoch_end(None, Epoch(1), PlantedSet::NONE),
        Err(NotLeader)
    );
    assert_eq!(
        partition.latest_offset(None, true, PlantedSet::NONE),
        Err(NotLeader)
    );
}

#[test]
fn only_replica_serves_nothing_until_it_is_elected() {
    let mut table = Table::new(PlantedSet::NONE);
    let mut assignment = leading(&[1], &[1]);
    assignment.leader = None;
    let slot = table.add_open(new_partition(0, assignment));
    assert_eq!(check(table.get(slot), CONSUMER, 0), Err(NotLeader));
}

#[test]
fn replica_serves_nothing_before_its_log_is_open_and_its_epoch_has_begun() {
    let mut table = Table::new(PlantedSet::NONE);
    let mut assignment = leading(&[1, 2], &[1, 2]);
    let closed = table
        .partitions
        .add(new_partition(0, assignment.clone()))
        .unwrap();
    assert_eq!(check(table.get(closed), CONSUMER, 0), Err(NotOpen));

    // A write of the previous epoch delays the next one.
    let slot = table.add_open(new_partition(1, assignment.clone()));
    table.append(slot, batch(1, 0), 0);
    (assignment.epoch, assignment.partition_epoch) = (Epoch(4), 6);
    table.step(|it, context| {
        it.with(context, slot, |it, log, effects| {
            it.assign(log, assignment, effects)
        })
    });
    assert_eq!(check(table.get(slot), OLD_CONSUMER, 0), Err(NotOpen));
}
