//! Evens out bytes and traffic. A step trades a heavy partition for a light one, or moves it alone if the counts stay as even.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counts, Layout};
use crate::{controller::balancer::loads::RELIEVED_PERCENT, ids::NodeId};

/// Two brokers are even if less than this part of the heavier one's load would have to move.
const TOLERANCE: f64 = 0.05;
/// Less than this is never worth a move, unless a disk is so small that it is half a percent of it.
const BYTES_MIN: f64 = 1_048_576.0;
const BYTES_PER_SECOND_MIN: f64 = 16_384.0;
/// A step must bring two brokers closer by this part of what it moves.
const YIELD_MIN: f64 = 0.25;
/// The most partitions that one search passes over.
const SEARCH_MAX: usize = 1_024;
/// What a step costs, in looks at a partition.
const STEP_LOOKS: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller::balancer) enum Weight {
    /// Replicas move, until the disks are used to the same degree.
    Bytes,
    /// Preferred leaders move, until the brokers have the same traffic.
    Traffic,
}

/// The movable partitions that weigh on a broker, by weight and position.
type Held = BTreeSet<(u64, usize)>;

#[derive(Clone, Copy, Debug)]
struct Step {
    heavy: (u64, usize),
    /// The partition that goes the other way.
    light: Option<(u64, usize)>,
}

impl Layout {
    /// Returns whether anything moved. Each step lowers the sum of the squared loads, so the steps end.
    pub(in crate::controller::balancer) async fn level(&mut self, weight: Weight) -> bool {
        let mut exhausted = BTreeSet::new();
        if self.brokers.lacks_sizes || self.heaviest_pair(weight, &exhausted).is_none() {
            return false;
        }

        let mut held =
            BTreeMap::from_iter(self.brokers.sharing.iter().map(|id| (*id, Held::new())));
        for (at, it) in self.assignments.iter().enumerate() {
            let (value, holders) = match weight {
                Weight::Bytes => (it.load.bytes, &it.to[..]),
                Weight::Traffic => (it.load.bytes_per_second, &it.to[..1]),
            };
            for broker in holders.iter().filter(|_| it.is_movable) {
                held.entry(*broker).or_default().insert((value, at));
            }
            self.budget.spend(2).await;
        }

        let mut has_moved = false;
        while let Some((from, to)) = self.heaviest_pair(weight, &exhausted) {
            self.budget.spend(STEP_LOOKS).await;
            let Some(step) = self.best_step(weight, &held, from, to) else {
                exhausted.insert((from, to));
                continue;
            };
            let back = step.light.map(|light| (light, to, from));
            for (entry, from, to) in back.into_iter().chain([(step.heavy, from, to)]) {
                self.exchange(entry.1, from, to);
                held.entry(from).or_default().remove(&entry);
                held.entry(to).or_default().insert(entry);
            }
            exhausted.retain(|(one, other)| ![from, to].iter().any(|id| id == one || id == other));
            has_moved = true;
        }
        has_moved
    }

    const fn counts(&self, weight: Weight) -> &Counts {
        match weight {
            Weight::Bytes => &self.replicas,
            Weight::Traffic => &self.leaders,
        }
    }

    /// Returns a broker's load and its capacity. A broker that reports no disk takes no part.
    fn load(&self, weight: Weight, broker: NodeId) -> Option<(f64, f64)> {
        let disk = self.brokers.disks.get(&broker)?;
        let capacity = match weight {
            Weight::Bytes => disk.capacity_bytes.max(1) as f64,
            Weight::Traffic => 1.0,
        };
        Some((self.counts(weight).weight(broker), capacity))
    }

    /// Returns the weight that would have to move to make two brokers even, unless that is too little to matter.
    fn excess(&self, weight: Weight, from: NodeId, to: NodeId) -> Option<f64> {
        let ((load, capacity), (other_load, other_capacity)) =
            (self.load(weight, from)?, self.load(weight, to)?);
        let excess = (load * other_capacity - other_load * capacity) / (capacity + other_capacity);
        let least = match weight {
            Weight::Bytes => BYTES_MIN.min(capacity / 200.0),
            Weight::Traffic => BYTES_PER_SECOND_MIN,
        };
        (excess > least.max(load * TOLERANCE)).then_some(excess)
    }

    fn heaviest_pair(
        &self,
        weight: Weight,
        exhausted: &BTreeSet<(NodeId, NodeId)>,
    ) -> Option<(NodeId, NodeId)> {
        let share = |id: &NodeId| {
            let (load, capacity) = self.load(weight, *id)?;
            Some((load / capacity, *id))
        };
        let mut ranked = Vec::from_iter(self.brokers.sharing.iter().filter_map(share));
        ranked.sort_by(|one, other| one.0.total_cmp(&other.0));

        let pairs = (ranked.iter().enumerate().rev())
            .flat_map(|(at, (_, from))| ranked[..at].iter().map(|(_, to)| (*from, *to)));
        (pairs.filter(|(from, to)| self.excess(weight, *from, *to).is_some()))
            .find(|pair| !exhausted.contains(pair))
    }

    fn best_step(
        &self,
        weight: Weight,
        held: &BTreeMap<NodeId, Held>,
        from: NodeId,
        to: NodeId,
    ) -> Option<Step> {
        let excess = self.excess(weight, from, to)?;
        let counts = self.counts(weight);
        let keeps_counts = counts.of(from) > counts.of(to);
        let may_go_alone =
            keeps_counts || weight == Weight::Bytes && self.percent(from, 0) > RELIEVED_PERCENT;

        let mut steps = Vec::new();
        for heavy in self.nearest(weight, &held[&from], (from, to), excess) {
            steps.extend(may_go_alone.then_some(Step { heavy, light: None }));
            let lights = self.nearest(weight, &held[&to], (to, from), heavy.0 as f64 - excess);
            steps.extend(lights.map(|light| Step {
                heavy,
                light: Some(light),
            }));
        }

        // A small disk must not end up fuller than the one that it relieves was.
        let ((load, capacity), (other_load, other_capacity)) =
            (self.load(weight, from)?, self.load(weight, to)?);
        let net_max = load / capacity * other_capacity - other_load;
        let scored = steps.into_iter().filter_map(|step| {
            let (heavy, light) = (
                step.heavy.0 as f64,
                step.light.map_or(0.0, |it| it.0 as f64),
            );
            let gain = excess - (excess - (heavy - light)).abs();
            let profit = gain - (heavy + light) * YIELD_MIN;
            (profit >= 1.0 && heavy - light < net_max).then_some((
                keeps_counts || step.light.is_some(),
                profit as u64,
                step,
            ))
        });
        let (.., step) = scored.max_by_key(|(keeps_counts, profit, _)| (*keeps_counts, *profit))?;
        Some(step)
    }

    /// Returns the partitions just below and just above a weight that may go from one broker to the other.
    fn nearest(
        &self,
        weight: Weight,
        held: &Held,
        (from, to): (NodeId, NodeId),
        wanted: f64,
    ) -> impl Iterator<Item = (u64, usize)> + use<> {
        let may_go = |&(_, at): &(u64, usize)| match weight {
            Weight::Bytes => {
                self.accepts(at, to)
                    && self.rack_mates(at, from, to) <= self.rack_mates(at, from, from)
            }
            Weight::Traffic => self.assignments[at].to.contains(&to),
        };
        let middle = (wanted as u64, 0);
        let below = held
            .range(..middle)
            .rev()
            .take(SEARCH_MAX)
            .copied()
            .find(may_go);
        let above = held.range(middle..).take(SEARCH_MAX).copied().find(may_go);
        below.into_iter().chain(above)
    }
}
