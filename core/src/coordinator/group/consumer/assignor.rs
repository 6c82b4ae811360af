//! The server-side assignors. Members are indexes into the list of previous targets.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use crate::{
    coordinator::group::records::Partitions,
    ids::{TopicIdPartition, Uuid},
};

/// Bounds the balancing of overlapping subscriptions. Equal subscriptions need one pass.
const MAX_BALANCE_PASSES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Assignor {
    /// Evens out the partitions per member, and moves as few as it can.
    Uniform,
    /// Splits each topic into consecutive ranges, which keeps co-partitioned topics together.
    Range,
}

/// Topics with the same subscribers.
pub(super) struct Topics {
    /// The id and the partition count of each.
    pub(super) sizes: Vec<(Uuid, i32)>,
    /// Ascending and not empty.
    pub(super) subscribers: Vec<usize>,
}

impl Topics {
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.sizes.iter().copied().flat_map(partitions_of)
    }
}

fn partitions_of((id, count): (Uuid, i32)) -> impl ExactSizeIterator<Item = TopicIdPartition> {
    (0..count).map(move |index| TopicIdPartition::new(id, index))
}

impl Assignor {
    /// Parses an entry of `group.consumer.assignors`: a name or Kafka's class name.
    pub(crate) fn configured(entry: &str) -> Option<Self> {
        match entry.trim() {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
                Some(Self::Uniform)
            }
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => {
                Some(Self::Range)
            }
            _ => None,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Assigns every partition of `topics` to exactly one of its subscribers.
    pub(super) fn assign(self, topics: &[Topics], previous: &[&Partitions]) -> Vec<Partitions> {
        match self {
            Self::Uniform => uniform(topics, previous),
            Self::Range => range(topics, previous.len()),
        }
    }
}

fn range(topics: &[Topics], members: usize) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); members];
    for Topics { sizes, subscribers } in topics {
        for mut partitions in sizes.iter().copied().map(partitions_of) {
            // The other subscribers get nothing of this topic.
            for (served, member) in subscribers.iter().enumerate().take(partitions.len()) {
                let share = partitions.len().div_ceil(subscribers.len() - served);
                targets[*member].extend(partitions.by_ref().take(share));
            }
        }
    }
    targets
}

fn uniform(topics: &[Topics], previous: &[&Partitions]) -> Vec<Partitions> {
    let mut owners: BTreeMap<TopicIdPartition, usize> = BTreeMap::new();
    for (member, target) in previous.iter().enumerate() {
        owners.extend(target.iter().map(|partition| (*partition, member)));
    }
    let mut loads = vec![0; previous.len()];
    // Pools with few subscribers come first, because they have the least choice.
    let mut pools: BTreeMap<(usize, &[usize]), Pool> = BTreeMap::new();
    for topic in topics {
        let key = (topic.subscribers.len(), &*topic.subscribers);
        let pool = pools
            .entry(key)
            .or_insert_with(|| Pool::new(&topic.subscribers));
        for partition in topic.partitions() {
            match owners.get(&partition) {
                Some(owner) if pool.held.contains_key(owner) => {
                    pool.give(*owner, partition, &mut loads)
                }
                _ => pool.unassigned.push(partition),
            }
        }
    }
    for pool in pools.values_mut() {
        pool.distribute(&mut loads);
    }
    for _ in 0..MAX_BALANCE_PASSES {
        let moves: usize = pools
            .values_mut()
            .map(|pool| pool.balance(&mut loads))
            .sum();
        if moves == 0 {
            break;
        }
    }
    let mut targets = vec![Partitions::new(); previous.len()];
    for (member, partitions) in pools.into_values().flat_map(|pool| pool.held) {
        targets[member].extend(partitions);
    }
    targets
}

/// The partitions of all topics with the same subscribers, which are interchangeable.
struct Pool {
    held: BTreeMap<usize, Vec<TopicIdPartition>>,
    unassigned: Vec<TopicIdPartition>,
}

impl Pool {
    fn new(subscribers: &[usize]) -> Self {
        Self {
            held: subscribers
                .iter()
                .map(|member| (*member, Vec::new()))
                .collect(),
            unassigned: Vec::new(),
        }
    }

    fn give(&mut self, member: usize, partition: TopicIdPartition, loads: &mut [usize]) {
        self.held.entry(member).or_default().push(partition);
        loads[member] += 1;
    }

    fn by_load<C: FromIterator<(usize, usize)>>(&self, loads: &[usize]) -> C {
        self.held
            .keys()
            .map(|member| (loads[*member], *member))
            .collect()
    }

    /// Gives each unassigned partition to the least loaded subscriber.
    fn distribute(&mut self, loads: &mut [usize]) {
        let mut receivers: BTreeSet<(usize, usize)> = self.by_load(loads);
        for partition in std::mem::take(&mut self.unassigned) {
            let (load, member) = receivers.pop_first().expect("a topic has subscribers");
            self.give(member, partition, loads);
            receivers.insert((load + 1, member));
        }
    }

    /// Moves partitions from the most to the least loaded subscriber until they differ by at most
    /// one. Returns the number of moves.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        let mut receivers: BTreeSet<(usize, usize)> = self.by_load(loads);
        let mut donors: BinaryHeap<(usize, usize)> = self.by_load(loads);
        let mut moves = 0;
        while let Some((most, donor)) = donors.pop()
            && let Some(&(least, receiver)) = receivers.first()
            && most > least + 1
        {
            if let Some(partition) = self.held.get_mut(&donor).and_then(Vec::pop) {
                loads[donor] -= 1;
                donors.push((most - 1, donor));
                self.give(receiver, partition, loads);
                receivers.pop_first();
                receivers.insert((least + 1, receiver));
                moves += 1;
            }
        }
        moves
    }
}
