//! The balancing algorithm, on a copy of the assignments. This file evens out the numbers of replicas and preferred leaders.

mod weights;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

pub(super) use self::weights::Weight;
use super::{loads::COUNTED_PERCENT, slices::Budget};
use crate::{
    ids::{NodeId, TopicIdPartition, Uuid},
    protocol::private::PartitionLoad,
};

/// The number of candidate partitions compared for one move, which keeps a move's cost independent of the cluster's size.
const SAMPLE: usize = 32;

/// One partition's replicas, the preferred leader first.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) key: TopicIdPartition,
    pub(super) from: Vec<NodeId>,
    pub(super) to: Vec<NodeId>,
    pub(super) is_movable: bool,
    pub(super) load: PartitionLoad,
}

/// What a plan knows of the brokers.
#[derive(Debug, Default)]
pub(super) struct Brokers {
    /// Those that share the load.
    pub(super) sharing: Vec<NodeId>,
    /// Brokers with the same number are in one rack.
    pub(super) racks: BTreeMap<NodeId, usize>,
    pub(super) cordoned: BTreeSet<NodeId>,
    pub(super) disks: BTreeMap<NodeId, Disk>,
    /// Whether some partitions only seem empty, because their leader does not report them.
    pub(super) lacks_sizes: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    pub(super) capacity_bytes: u64,
    /// What a plan may add. What it removes does not count, so that its moves fit in any order.
    pub(super) room_bytes: u64,
}

/// Replicas or leaders per broker, in total and by topic.
#[derive(Debug, Default)]
struct Counts {
    total: BTreeMap<NodeId, i64>,
    by_topic: BTreeMap<(NodeId, Uuid), i64>,
    /// The bytes of the replicas, or the traffic of the leaders.
    weights: BTreeMap<NodeId, f64>,
}

impl Counts {
    fn add(&mut self, broker: NodeId, topic: Uuid, weight: u64, count: i64) {
        *self.weights.entry(broker).or_default() += count as f64 * weight as f64;
        *self.total.entry(broker).or_default() += count;
        *self.by_topic.entry((broker, topic)).or_default() += count;
    }

    fn of(&self, broker: NodeId) -> i64 {
        self.total.get(&broker).copied().unwrap_or(0)
    }

    fn weight(&self, broker: NodeId) -> f64 {
        self.weights.get(&broker).copied().unwrap_or(0.0)
    }

    /// Returns how many more of a topic `from` has than `to`.
    fn surplus(&self, topic: Uuid, from: NodeId, to: NodeId) -> i64 {
        let of = |broker| self.by_topic.get(&(broker, topic)).copied().unwrap_or(0);
        of(from) - of(to)
    }
}

/// The movable partitions that the first broker leads and the second follows.
type Handovers = BTreeMap<(NodeId, NodeId), BTreeSet<usize>>;

#[derive(Debug)]
pub(super) struct Layout {
    assignments: Vec<Assignment>,
    brokers: Brokers,
    replicas: Counts,
    leaders: Counts,
    /// The bytes of the replicas that each broker must copy.
    incoming: BTreeMap<NodeId, f64>,
    budget: Budget,
}

impl Layout {
    pub(super) async fn new(
        mut assignments: Vec<Assignment>,
        brokers: Brokers,
        mut budget: Budget,
    ) -> Self {
        // A fixed shuffle, so that every sample mixes topics.
        budget.spend(assignments.len()).await;
        assignments.sort_by_cached_key(|Assignment { key, .. }| {
            u128::from_be_bytes(key.topic_id.0)
                .wrapping_add(key.partition.unsigned_abs().into())
                .wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
        });
        budget.spend(assignments.len()).await;

        let mut layout = Self {
            assignments,
            brokers,
            replicas: Counts::default(),
            leaders: Counts::default(),
            incoming: BTreeMap::new(),
            budget,
        };
        for at in 0..layout.assignments.len() {
            layout.count(at, 1);
            layout.budget.spend(1).await;
        }
        layout
    }

    /// Returns the assignments that changed.
    pub(super) async fn into_moves(mut self) -> Vec<Assignment> {
        let mut moves = Vec::new();
        for assignment in self.assignments {
            if assignment.from != assignment.to {
                moves.push(assignment);
            }
            self.budget.spend(1).await;
        }
        moves
    }

    pub(super) fn replica_bytes(&self, broker: NodeId) -> u64 {
        self.replicas.weight(broker) as u64
    }

    fn count(&mut self, at: usize, sign: i64) {
        let Assignment {
            key,
            from,
            to,
            load,
            ..
        } = &self.assignments[at];
        for broker in to {
            self.replicas.add(*broker, key.topic_id, load.bytes, sign);
            if !from.contains(broker) {
                *self.incoming.entry(*broker).or_default() += sign as f64 * load.bytes as f64;
            }
        }
        (self.leaders).add(to[0], key.topic_id, load.bytes_per_second, sign);
    }

    /// Returns whether a broker may get a replica of a partition: it has none, is not cordoned, and has room.
    fn accepts(&self, at: usize, broker: NodeId) -> bool {
        let Assignment { from, to, load, .. } = &self.assignments[at];
        let fits = |disk: &Disk| {
            let incoming = self.incoming.get(&broker).copied().unwrap_or(0.0);
            incoming as u64 + load.bytes < disk.room_bytes
        };
        !to.contains(&broker)
            && (from.contains(&broker)
                || !self.brokers.cordoned.contains(&broker)
                    && self.brokers.disks.get(&broker).is_none_or(fits))
    }

    /// Returns the use of a broker's disk with `bytes` more; 0 if it is unknown.
    fn percent(&self, broker: NodeId, bytes: u64) -> f64 {
        self.brokers.disks.get(&broker).map_or(0.0, |disk| {
            100.0 * (self.replicas.weight(broker) + bytes as f64)
                / disk.capacity_bytes.max(1) as f64
        })
    }

    fn would_crowd(&self, at: usize, broker: NodeId) -> bool {
        self.percent(broker, self.assignments[at].load.bytes) > COUNTED_PERCENT
    }

    /// Exchanges two brokers in an assignment: a replica moves if it has one of them, and the order changes if it has both.
    fn exchange(&mut self, at: usize, one: NodeId, other: NodeId) {
        self.count(at, -1);
        for broker in &mut self.assignments[at].to {
            if *broker == one {
                *broker = other;
            } else if *broker == other {
                *broker = one;
            }
        }
        self.count(at, 1);
    }

    /// Counts the replicas in `broker`'s rack, other than `moving`. Brokers without a rack form one.
    fn rack_mates(&self, at: usize, moving: NodeId, broker: NodeId) -> usize {
        let rack = self.brokers.racks.get(&broker);
        self.assignments[at]
            .to
            .iter()
            .filter(|id| **id != moving && self.brokers.racks.get(id) == rack)
            .count()
    }

    /// Returns the brokers that may get a replica of a partition.
    fn destinations(&self, at: usize) -> impl Iterator<Item = NodeId> {
        (self.brokers.sharing.iter().copied()).filter(move |id| self.accepts(at, *id))
    }

    /// Moves every replica off `from`; returns a partition for which no broker is left, and its replication factor.
    pub(super) async fn drain(&mut self, from: NodeId) -> Option<(TopicIdPartition, usize)> {
        let mut stranded = None;
        for at in 0..self.assignments.len() {
            self.budget.spend(1).await;
            let Assignment {
                key, to: replicas, ..
            } = &self.assignments[at];
            if !replicas.contains(&from) {
                continue;
            }
            let best = self.destinations(at).min_by_key(|to| {
                (
                    self.rack_mates(at, from, *to),
                    self.would_crowd(at, *to),
                    self.replicas.of(*to),
                    Reverse(self.replicas.surplus(key.topic_id, from, *to)),
                )
            });
            match best {
                Some(to) => self.exchange(at, from, to),
                None => stranded = Some((*key, replicas.len())),
            }
            self.budget.spend(self.brokers.sharing.len()).await;
        }
        stranded
    }

    /// Adds replicas to the movable partitions of some topics, until they have the given number.
    pub(super) async fn grow(&mut self, factors: &BTreeMap<Uuid, usize>) {
        for at in 0..self.assignments.len() {
            let Assignment {
                key, is_movable, ..
            } = self.assignments[at];
            let factor = factors.get(&key.topic_id).filter(|_| is_movable);
            for _ in self.assignments[at].to.len()..factor.copied().unwrap_or(0) {
                let best = (self.destinations(at))
                    .min_by_key(|id| (self.rack_mates(at, *id, *id), self.replicas.of(*id)));
                self.count(at, -1);
                self.assignments[at].to.extend(best);
                self.count(at, 1);
            }
            self.budget.spend(1).await;
        }
    }

    /// Keeps the partitions that have one replica where they are.
    pub(super) fn pin_single_replicas(&mut self) {
        for assignment in &mut self.assignments {
            assignment.is_movable &= assignment.to.len() > 1;
        }
    }

    /// Moves replicas from the fullest to the emptiest broker until no allowed move narrows a gap.
    pub(super) async fn level_replicas(&mut self) {
        // Redirecting a replica that moves anyway is free, so those come first.
        let mut hosted: BTreeMap<NodeId, VecDeque<usize>> = BTreeMap::new();
        for stays in [false, true] {
            for (at, it) in self.assignments.iter().enumerate() {
                if it.is_movable && (it.from == it.to) == stays {
                    for broker in &it.to {
                        hosted.entry(*broker).or_default().push_back(at);
                    }
                }
                self.budget.spend(1).await;
            }
        }

        let before = self.replicas.total.clone();
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            let mut exhausted = BTreeSet::new();
            while let Some((from, to)) = self.widest_gap(&exhausted) {
                let candidates = hosted.entry(from).or_default();
                self.budget.spend(SAMPLE + self.brokers.sharing.len()).await;
                let Some(at) = self.take_best(candidates, from, to) else {
                    self.budget.spend(candidates.len()).await;
                    exhausted.insert((from, to));
                    continue;
                };
                self.exchange(at, from, to);
                hosted.entry(to).or_default().push_front(at);
                has_moved = true;
            }
        }
        // Only then, because this and `level_leaders` could undo each other in every plan.
        if self.replicas.total != before {
            self.spread_topic_leaders().await;
        }
    }

    /// Evens out each topic's preferred leaders, so that a new broker does not lead only idle topics.
    async fn spread_topic_leaders(&mut self) {
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for at in 0..self.assignments.len() {
                self.budget.spend(2).await;
                let Assignment {
                    key, is_movable, ..
                } = self.assignments[at];
                let (topic, sharing) = (key.topic_id, &self.brokers.sharing);
                let pairs = self.handovers_of(at).filter(|(from, to)| {
                    is_movable && sharing.contains(from) && sharing.contains(to)
                });
                let best = pairs
                    .map(|(from, to)| (self.leaders.surplus(topic, from, to), from, to))
                    .max();
                if let Some((2.., from, to)) = best {
                    self.exchange(at, from, to);
                    has_moved = true;
                }
            }
        }
    }

    fn ranked(&self, counts: &Counts) -> Vec<(i64, NodeId)> {
        let mut ranked: Vec<(i64, NodeId)> = self
            .brokers
            .sharing
            .iter()
            .map(|id| (counts.of(*id), *id))
            .collect();
        ranked.sort();
        ranked
    }

    fn widest_gap(&self, exhausted: &BTreeSet<(NodeId, NodeId)>) -> Option<(NodeId, NodeId)> {
        let ranked = self.ranked(&self.replicas);
        ranked.iter().rev().find_map(|(most, from)| {
            let emptier = ranked.iter().take_while(|(count, _)| most - count >= 2);
            emptier
                .map(|(_, to)| (*from, *to))
                .find(|pair| !exhausted.contains(pair))
        })
    }

    /// Takes the best of the next partitions whose replica may move. No move concentrates a partition in a rack.
    fn take_best(&self, hosted: &mut VecDeque<usize>, from: NodeId, to: NodeId) -> Option<usize> {
        let wants_leader = |topic: Uuid| self.leaders.surplus(topic, from, to) >= 2;
        let candidates = hosted.iter().enumerate().filter_map(|(position, at)| {
            if !self.accepts(*at, to) || self.would_crowd(*at, to) {
                return None;
            }
            let assignment = &self.assignments[*at];
            let rack_gain = self
                .rack_mates(*at, from, from)
                .checked_sub(self.rack_mates(*at, from, to))?;
            let is_free = !assignment.from.contains(&from) || assignment.from.contains(&to);
            let surplus = self.replicas.surplus(assignment.key.topic_id, from, to);
            let score = (
                rack_gain,
                is_free,
                surplus,
                (assignment.to[0] == from) == wants_leader(assignment.key.topic_id),
            );
            Some((score, position))
        });
        let (_, position) = candidates.take(SAMPLE).max()?;
        hosted.rotate_left(position);
        hosted.pop_front()
    }

    /// Evens out preferred leaders by reordering replicas, through intermediate brokers where two share no partition.
    pub(super) async fn level_leaders(&mut self) {
        let mut handovers = Handovers::new();
        for at in 0..self.assignments.len() {
            for pair in (self.handovers_of(at)).filter(|_| self.assignments[at].is_movable) {
                handovers.entry(pair).or_default().insert(at);
            }
            self.budget.spend(1).await;
        }

        while let Some(path) = self
            .ranked(&self.leaders)
            .iter()
            .rev()
            .find_map(|(_, from)| self.handover_path(&handovers, *from))
        {
            for (from, to) in path {
                self.budget.spend(SAMPLE + self.brokers.sharing.len()).await;
                let candidates = handovers[&(from, to)].iter().copied().take(SAMPLE);
                let best = candidates.max_by_key(|at| {
                    let assignment = &self.assignments[*at];
                    (
                        self.leaders.surplus(assignment.key.topic_id, from, to),
                        assignment.from != assignment.to,
                    )
                });
                let at = best.expect("a path consists of possible handovers");
                for pair in self.handovers_of(at) {
                    handovers.entry(pair).or_default().remove(&at);
                }
                self.exchange(at, from, to);
                for pair in self.handovers_of(at) {
                    handovers.entry(pair).or_default().insert(at);
                }
            }
        }
    }

    fn handovers_of(&self, at: usize) -> impl Iterator<Item = (NodeId, NodeId)> {
        let replicas = &self.assignments[at].to;
        replicas[1..]
            .iter()
            .map(|follower| (replicas[0], *follower))
    }

    /// Finds the shortest chain of handovers to a broker that leads at least two partitions fewer.
    fn handover_path(&self, handovers: &Handovers, start: NodeId) -> Option<Vec<(NodeId, NodeId)>> {
        let ranked = self.ranked(&self.leaders);
        let most = self.leaders.of(start) - 2;
        if ranked.first()?.0 > most {
            return None;
        }
        let mut seen = BTreeSet::from([start]);
        let mut frontier = VecDeque::from([(start, Vec::new())]);
        while let Some((from, path)) = frontier.pop_front() {
            for &(count, to) in &ranked {
                if handovers.get(&(from, to)).is_some_and(|it| !it.is_empty()) && seen.insert(to) {
                    let path = [path.as_slice(), &[(from, to)]].concat();
                    if count <= most {
                        return Some(path);
                    }
                    frontier.push_back((to, path));
                }
            }
        }
        None
    }
}
