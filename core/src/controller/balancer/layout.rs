//! The balancing algorithm, on a copy of the assignments. It counts replicas and preferred leaders, not bytes.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use crate::ids::{NodeId, TopicIdPartition, Uuid};

/// The number of candidate partitions compared for one move, which keeps a move's cost independent of the cluster's size.
const SAMPLE: usize = 32;

/// One partition's replicas, the preferred leader first.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) key: TopicIdPartition,
    pub(super) from: Vec<NodeId>,
    pub(super) to: Vec<NodeId>,
    pub(super) is_movable: bool,
}

/// Replicas or leaders per broker, in total and by topic.
#[derive(Debug, Default)]
struct Counts {
    total: BTreeMap<NodeId, i64>,
    by_topic: BTreeMap<(NodeId, Uuid), i64>,
}

impl Counts {
    fn add(&mut self, broker: NodeId, topic: Uuid, count: i64) {
        *self.total.entry(broker).or_default() += count;
        *self.by_topic.entry((broker, topic)).or_default() += count;
    }

    fn of(&self, broker: NodeId) -> i64 {
        self.total.get(&broker).copied().unwrap_or(0)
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
pub(super) struct Layout<'racks> {
    assignments: Vec<Assignment>,
    /// The brokers that share the load.
    brokers: Vec<NodeId>,
    racks: BTreeMap<NodeId, &'racks str>,
    replicas: Counts,
    leaders: Counts,
}

impl<'racks> Layout<'racks> {
    pub(super) fn new(
        mut assignments: Vec<Assignment>,
        brokers: Vec<NodeId>,
        racks: BTreeMap<NodeId, &'racks str>,
    ) -> Self {
        // A fixed shuffle, so that every sample mixes topics.
        assignments.sort_by_key(
            |Assignment {
                 key:
                     TopicIdPartition {
                         topic_id: topic,
                         partition: index,
                     },
                 ..
             }| {
                u128::from_be_bytes(topic.0)
                    .wrapping_add(index.unsigned_abs().into())
                    .wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
            },
        );
        let mut layout = Self {
            assignments,
            brokers,
            racks,
            replicas: Counts::default(),
            leaders: Counts::default(),
        };
        for at in 0..layout.assignments.len() {
            layout.count(at, 1);
        }
        layout
    }

    /// Returns the assignments that changed.
    pub(super) fn into_moves(mut self) -> Vec<Assignment> {
        self.assignments
            .retain(|assignment| assignment.from != assignment.to);
        self.assignments
    }

    fn count(&mut self, at: usize, sign: i64) {
        let Assignment {
            key: TopicIdPartition {
                topic_id: topic, ..
            },
            to,
            ..
        } = &self.assignments[at];
        for broker in to {
            self.replicas.add(*broker, *topic, sign);
        }
        self.leaders.add(to[0], *topic, sign);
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
        let rack = self.racks.get(&broker);
        self.assignments[at]
            .to
            .iter()
            .filter(|id| **id != moving && self.racks.get(id) == rack)
            .count()
    }

    /// Moves every replica off `from`; returns a partition for which no broker is left.
    pub(super) fn drain(&mut self, from: NodeId) -> Option<TopicIdPartition> {
        let mut stranded = None;
        for at in 0..self.assignments.len() {
            let Assignment {
                key, to: replicas, ..
            } = &self.assignments[at];
            if !replicas.contains(&from) {
                continue;
            }
            let free = self
                .brokers
                .iter()
                .copied()
                .filter(|id| !replicas.contains(id));
            let best = free.min_by_key(|to| {
                (
                    self.rack_mates(at, from, *to),
                    self.replicas.of(*to),
                    Reverse(self.replicas.surplus(key.topic_id, from, *to)),
                )
            });
            match best {
                Some(to) => self.exchange(at, from, to),
                None => stranded = Some(*key),
            }
        }
        stranded
    }

    /// Adds replicas to the movable partitions of some topics, until they have the given number.
    pub(super) fn grow(&mut self, factors: &BTreeMap<Uuid, usize>) {
        for at in 0..self.assignments.len() {
            let Assignment {
                key: TopicIdPartition {
                    topic_id: topic, ..
                },
                is_movable,
                ..
            } = self.assignments[at];
            let factor = factors.get(&topic).filter(|_| is_movable);
            for _ in self.assignments[at].to.len()..factor.copied().unwrap_or(0) {
                let free = self
                    .brokers
                    .iter()
                    .filter(|id| !self.assignments[at].to.contains(id));
                let best =
                    free.min_by_key(|id| (self.rack_mates(at, **id, **id), self.replicas.of(**id)));
                if let Some(&broker) = best {
                    self.assignments[at].to.push(broker);
                    self.replicas.add(broker, topic, 1);
                }
            }
        }
    }

    /// Keeps the partitions that have one replica where they are.
    pub(super) fn pin_single_replicas(&mut self) {
        for assignment in &mut self.assignments {
            assignment.is_movable &= assignment.to.len() > 1;
        }
    }

    /// Moves replicas from the fullest to the emptiest broker until no allowed move narrows a gap.
    pub(super) fn level_replicas(&mut self) {
        let mut hosted: BTreeMap<NodeId, VecDeque<usize>> = BTreeMap::new();
        let mut movable: Vec<(usize, &Assignment)> = self
            .assignments
            .iter()
            .enumerate()
            .filter(|(_, it)| it.is_movable)
            .collect();
        // Redirecting a replica that moves anyway is free.
        movable.sort_by_key(|(_, assignment)| assignment.from == assignment.to);
        for (at, assignment) in movable {
            for broker in &assignment.to {
                hosted.entry(*broker).or_default().push_back(at);
            }
        }
        let before = self.replicas.total.clone();
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            let mut exhausted = BTreeSet::new();
            while let Some((from, to)) = self.widest_gap(&exhausted) {
                let Some(at) = self.take_best(hosted.entry(from).or_default(), from, to) else {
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
            self.spread_topic_leaders();
        }
    }

    /// Evens out each topic's preferred leaders, so that a new broker does not lead only idle topics.
    fn spread_topic_leaders(&mut self) {
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for at in 0..self.assignments.len() {
                let Assignment {
                    key:
                        TopicIdPartition {
                            topic_id: topic, ..
                        },
                    is_movable,
                    ..
                } = self.assignments[at];
                let pairs = self.handovers_of(at).filter(|(from, to)| {
                    is_movable && self.brokers.contains(from) && self.brokers.contains(to)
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
            (!assignment.to.contains(&to)).then_some((score, position))
        });
        let (_, position) = candidates.take(SAMPLE).max()?;
        hosted.rotate_left(position);
        hosted.pop_front()
    }

    /// Evens out preferred leaders by reordering replicas, through intermediate brokers where two share no partition.
    pub(super) fn level_leaders(&mut self) {
        let mut handovers = Handovers::new();
        for at in (0..self.assignments.len()).filter(|at| self.assignments[*at].is_movable) {
            for pair in self.handovers_of(at) {
                handovers.entry(pair).or_default().insert(at);
            }
        }
        while let Some(path) = self
            .ranked(&self.leaders)
            .iter()
            .rev()
            .find_map(|(_, from)| self.handover_path(&handovers, *from))
        {
            for (from, to) in path {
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
