use std::collections::{BTreeMap, BTreeSet};

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::{
    layout::{Assignment, Brokers, Disk, Layout},
    slices::Budget,
    *,
};
use crate::{
    ids::{TopicIdPartition, Uuid},
    planted::PlantedSet,
    protocol::private::PartitionLoad,
};

type Partitions = BTreeMap<TopicIdPartition, Vec<NodeId>>;
type PartitionLoads = BTreeMap<TopicIdPartition, PartitionLoad>;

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

fn finish<T>(work: impl Future<Output = T> + Send + 'static) -> T {
    let mut work = Sliced::new(work);
    std::iter::repeat_with(|| work.advance())
        .flatten()
        .next()
        .unwrap()
}

fn cluster(brokers: i32, racks: usize) -> Brokers {
    Brokers {
        sharing: (0..brokers).map(NodeId).collect(),
        racks: (0..40).map(NodeId).zip((0..racks).cycle()).collect(),
        ..Brokers::default()
    }
}

/// Spreads the partitions over brokers `0..brokers`; returns how many replicas are copied.
fn balance(partitions: &mut Partitions, brokers: i32, racks: usize) -> usize {
    balance_loads(partitions, &BTreeMap::new(), cluster(brokers, racks), true)
}

fn balance_loads(
    partitions: &mut Partitions,
    loads: &PartitionLoads,
    brokers: Brokers,
    is_rebalancing: bool,
) -> usize {
    let assignments = Vec::from_iter(partitions.iter().map(|(key, from)| Assignment {
        key: *key,
        from: from.clone(),
        to: from.clone(),
        is_movable: true,
        load: loads.get(key).copied().unwrap_or_default(),
    }));
    let moves = finish(async move {
        let gone = brokers.sharing.len() as i32..40;
        let mut layout = Layout::new(assignments, brokers, Budget::new(PlantedSet::NONE)).await;
        for gone in gone {
            assert_eq!(layout.drain(NodeId(gone)).await, None);
        }
        plan::level(&mut layout, is_rebalancing).await;
        layout.into_moves().await
    });
    let mut copied = 0;
    for planned in moves {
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

const MB: u64 = 1_000_000;

fn loads(partitions: &Partitions, mut load: impl FnMut(&[NodeId]) -> (u64, u64)) -> PartitionLoads {
    let of = |(key, replicas): (&TopicIdPartition, &Vec<NodeId>)| {
        let (bytes, bytes_per_second) = load(replicas);
        (
            *key,
            PartitionLoad {
                bytes,
                bytes_per_second,
            },
        )
    };
    partitions.iter().map(of).collect()
}

fn bytes(partitions: &Partitions, loads: &PartitionLoads, brokers: usize) -> Vec<u64> {
    let mut bytes = vec![0; brokers];
    for (key, replicas) in partitions {
        for id in replicas {
            bytes[id.0 as usize] += loads[key].bytes;
        }
    }
    bytes
}

fn with_disks(mut brokers: Brokers, capacities: &[u64], used: &[u64]) -> Brokers {
    for (id, (&capacity_bytes, used)) in (0..).zip(capacities.iter().zip(used)) {
        let room_bytes = (capacity_bytes * 9 / 10).saturating_sub(*used);
        brokers.disks.insert(
            NodeId(id),
            Disk {
                capacity_bytes,
                room_bytes,
            },
        );
    }
    brokers
}

#[test]
fn busy_partitions_on_two_of_three_brokers_are_traded_for_idle_ones() {
    let mut partitions = striped(&[12], 3, 2);
    let loads = loads(&partitions, |it| {
        (if it.contains(&NodeId(2)) { 0 } else { 5 * MB }, 0)
    });
    let brokers = with_disks(cluster(3, 0), &[100_000 * MB; 3], &[0; 3]);
    assert_eq!(bytes(&partitions, &loads, 3), [20 * MB, 20 * MB, 0]);

    assert_eq!(balance_loads(&mut partitions, &loads, brokers, true), 4);
    assert_eq!(bytes(&partitions, &loads, 3), [15 * MB, 15 * MB, 10 * MB]);
    assert_eq!(
        (counts(&partitions, 3, 2), counts(&partitions, 3, 1)),
        (vec![8; 3], vec![4; 3])
    );
}

#[test]
fn busy_leaders_are_spread_without_copying() {
    let mut partitions = striped(&[18], 3, 3);
    let loads = loads(&partitions, |it| {
        (0, if it[0] == NodeId(0) { MB } else { 0 })
    });
    let brokers = with_disks(cluster(3, 0), &[100_000 * MB; 3], &[0; 3]);
    assert_eq!(balance_loads(&mut partitions, &loads, brokers, true), 0);

    assert_eq!(counts(&partitions, 3, 1), [6; 3]);
    partitions.retain(|key, _| loads[key].bytes_per_second > 0);
    assert_eq!(counts(&partitions, 3, 1), [2; 3]);
}

#[test]
fn small_disk_sheds_equal_partitions_and_a_cordoned_broker_gets_none() {
    let mut partitions = striped(&[40], 4, 2);
    let loads = loads(&partitions, |_| (10 * MB, 0));
    let capacities = [220 * MB, 1_000 * MB, 1_000 * MB, 1_000 * MB];
    let mut brokers = with_disks(cluster(4, 0), &capacities, &[200 * MB; 4]);
    brokers.cordoned.insert(NodeId(3));

    assert_eq!(balance_loads(&mut partitions, &loads, brokers, false), 4);
    assert_eq!(counts(&partitions, 4, 2), [16, 22, 22, 20]);
}

#[test]
fn skewed_partitions_on_unequal_disks_settle_without_filling_a_disk_or_losing_a_rack() {
    let mut rng = ChaCha12Rng::seed_from_u64(2);
    let mut draw = |most: u64| 1 + rng.next_u64() % most;
    for round in 0..300 {
        let (factor, old, racks) = (draw(3) as i32, 2 + draw(4) as i32, 3 * (round % 2));
        let count = (old + draw(3) as i32 - 1) as usize;
        let mut partitions = striped(&[draw(40) as i32, draw(10) as i32], old, factor);
        let loads = loads(&partitions, |_| {
            (draw(10).pow(draw(3) as u32) * MB, draw(30).pow(4))
        });
        let first = bytes(&partitions, &loads, count);
        let mean = first.iter().sum::<u64>() / count as u64;
        let capacities = Vec::from_iter(first.iter().map(|it| it + mean * draw(12).pow(2) / 50));
        let rack_count = |ids: &Vec<NodeId>| {
            BTreeSet::from_iter(ids.iter().map(|id| id.0 as usize % racks.max(1))).len()
        };

        let has_settled = (0..8).any(|_| {
            let (before, used) = (partitions.clone(), bytes(&partitions, &loads, count));
            let brokers = with_disks(cluster(count as i32, racks), &capacities, &used);
            balance_loads(&mut partitions, &loads, brokers, round % 3 > 0);

            let mut peak = used;
            for (key, replicas) in &partitions {
                assert!(
                    rack_count(replicas) >= rack_count(&before[key]),
                    "round {round}"
                );
                for id in without(replicas, &before[key]) {
                    let at = id.0 as usize;
                    peak[at] += loads[key].bytes;
                    assert!(peak[at] <= capacities[at] * 9 / 10, "round {round}");
                }
            }
            partitions == before
        });
        assert!(has_settled, "round {round}");
    }
}

#[test]
fn small_disk_does_not_become_the_fullest() {
    let mut partitions = striped(&[4], 2, 2);
    let loads = loads(&partitions, |_| (42 * MB, 0));
    let brokers = with_disks(
        cluster(3, 0),
        &[250 * MB, 250 * MB, 50 * MB],
        &[168 * MB, 168 * MB, 0],
    );
    assert_eq!(balance_loads(&mut partitions, &loads, brokers, false), 0);
}
