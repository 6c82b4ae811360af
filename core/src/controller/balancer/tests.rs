use std::collections::{BTreeMap, BTreeSet};

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::{
    layout::{Assignment, Layout},
    *,
};
use crate::ids::{TopicIdPartition, Uuid};

type Partitions = BTreeMap<TopicIdPartition, Vec<NodeId>>;

fn striped(topics: &[i32], brokers: i32, factor: i32) -> Partitions {
    let keys = (1..).zip(topics).flat_map(|(id, count)| {
        (0..*count).map(move |index| TopicIdPartition::new(Uuid([id; 16]), index))
    });
    keys.zip(0..)
        .map(|(key, first)| {
            (
                key,
                (0..factor)
                    .map(|at| NodeId((first + at) % brokers))
                    .collect(),
            )
        })
        .collect()
}

/// Spreads the partitions over brokers `0..brokers`; returns how many replicas are copied.
fn balance(partitions: &mut Partitions, brokers: i32, racks: usize) -> usize {
    let assignments = partitions.iter().map(|(key, from)| Assignment {
        key: *key,
        from: from.clone(),
        to: from.clone(),
        is_movable: true,
    });
    let racks = (0..40)
        .map(NodeId)
        .zip(["a", "b", "c"].into_iter().take(racks).cycle());
    let mut layout = Layout::new(
        assignments.collect(),
        (0..brokers).map(NodeId).collect(),
        racks.collect(),
    );
    for gone in brokers..40 {
        assert_eq!(layout.drain(NodeId(gone)), None);
    }
    layout.level_replicas();
    layout.level_leaders();
    let mut copied = 0;
    for planned in layout.into_moves() {
        assert_eq!(BTreeSet::from_iter(&planned.to).len(), planned.from.len());
        copied += without(&planned.to, &planned.from).len();
        partitions.insert(planned.key, planned.to);
    }
    copied
}

/// Counts the first `leading` replicas of each partition by broker.
fn counts(partitions: &Partitions, brokers: i32, leading: usize) -> Vec<usize> {
    let all = || {
        partitions
            .values()
            .flat_map(|replicas| replicas.iter().take(leading))
    };
    (0..brokers)
        .map(|broker| all().filter(|id| id.0 == broker).count())
        .collect()
}

fn spread(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

#[test]
fn growing_and_shrinking_end_even_and_copy_only_to_new_brokers() {
    let mut rng = ChaCha12Rng::seed_from_u64(1);
    let mut draw = |most: u32| 1 + (rng.next_u32() % most) as i32;
    for round in 0..60 {
        let (factor, old) = (draw(3), 2 + draw(4));
        let new = old + draw(8);
        let mut partitions = striped(&[draw(40), draw(10), draw(3)], old, factor);
        balance(&mut partitions, old, 0);
        for brokers in [new, old] {
            let copied = balance(&mut partitions, brokers, 0);
            let [replicas, leaders] = [3, 1].map(|leading| counts(&partitions, brokers, leading));
            assert!(
                spread(&replicas) <= 1 && spread(&leaders) <= 1,
                "round {round}: {replicas:?}, {leaders:?}"
            );
            assert!(
                brokers == old || copied == replicas[old as usize..].iter().sum::<usize>(),
                "round {round}"
            );
            let settled = partitions.clone();
            balance(&mut partitions, brokers, 0);
            assert_eq!(partitions, settled);
        }
    }
}

#[test]
fn every_partition_keeps_a_replica_in_each_rack() {
    let mut partitions = striped(&[12, 12], 3, 3);
    for expected in [&[12, 24, 24, 12][..], &[8; 9], &[12, 12, 24, 12, 12]] {
        let brokers = expected.len() as i32;
        balance(&mut partitions, brokers, 3);
        assert_eq!(counts(&partitions, brokers, 3), expected);
        for replicas in partitions.values() {
            assert_eq!(
                BTreeSet::from_iter(replicas.iter().map(|id| id.0 % 3)).len(),
                3
            );
        }
    }
}

#[test]
fn new_brokers_get_a_share_of_a_small_topic_beside_large_ones() {
    let mut partitions = striped(&[50, 50, 12], 3, 3);
    balance(&mut partitions, 6, 0);
    partitions.retain(|key, _| key.topic_id == Uuid([3; 16]));
    let [replicas, leaders] = [3, 1].map(|leading| counts(&partitions, 6, leading));
    assert!(
        spread(&replicas) <= 2 && spread(&leaders) <= 2,
        "{replicas:?}, {leaders:?}"
    );
}
