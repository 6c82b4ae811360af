//! The quorum leader's comparison of the clocks of all nodes.
//!
//! | the nodes that report | result |
//! | --- | --- |
//! | a majority of all | their time |
//! | fewer | the earlier result, if any, widened so that it contradicts none of them |
//! | fewer, for `seedlog.clock.jump.wait.ms` | the time that all of them have reached |
//!
//! The wait keeps a node that starts first from deciding alone. Its end keeps brokers that are gone for good from stopping retention.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    ids::NodeId,
    protocol::private::{ClockReading, MajorityTime},
    time::Instant,
};

/// A node that has not fetched for this long no longer reports.
pub(super) const SAMPLE_MS: u64 = 10_000;
/// Any process may fetch the metadata log, so those that are no members must not take unbounded memory.
const SAMPLES_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    offsets: ClockReading,
}

/// How many nodes report their clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turnout {
    pub(super) reporting: usize,
    pub(super) nodes: usize,
}

#[derive(Debug)]
pub(super) struct Comparison {
    /// The voters and the registered brokers, fenced ones too.
    members: BTreeSet<NodeId>,
    samples: BTreeMap<NodeId, Sample>,
    /// When a majority last reported, or since when this leader has been listening if that is later.
    majority_at: Instant,
}

impl Comparison {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            members: BTreeSet::new(),
            samples: BTreeMap::new(),
            majority_at: now,
        }
    }

    pub(super) fn set_members(&mut self, members: BTreeSet<NodeId>) {
        self.members = members;
    }

    /// Restarts the wait, because this process could hear nobody.
    pub(super) const fn on_pause(&mut self, now: Instant) {
        self.majority_at = now;
    }

    /// A broker counts before it registers, or a sole voter's clock would contradict its own.
    pub(super) fn record(&mut self, at: Instant, id: NodeId, offsets: ClockReading) {
        if self.members.contains(&id) || self.samples.len() < SAMPLES_MAX {
            self.samples.insert(id, Sample { at, offsets });
        }
    }

    /// Applies the module's table. The leader's own clock must have been recorded.
    pub(super) fn decide(
        &mut self,
        now: Instant,
        earlier: Option<MajorityTime>,
        wait_ms: u64,
    ) -> Option<MajorityTime> {
        (self.samples).retain(|_, sample| now < sample.at.plus_millis(SAMPLE_MS));
        let readings: Vec<ClockReading> = self.readings().map(|(_, offsets)| offsets).collect();
        let majority = self.turnout().nodes / 2 + 1;
        if readings.len() >= majority {
            self.majority_at = now;
            return Some(agreed_by(&readings, majority));
        }
        let unanimous = agreed_by(&readings, readings.len());
        // However short the wait, the running nodes get time to report.
        if self.lacks_majority(now) && self.majority_at.plus_millis(wait_ms) <= now {
            return Some(unanimous);
        }
        earlier.map(|earlier| MajorityTime {
            reached: earlier.reached,
            low: earlier.low.min(unanimous.low),
            high: earlier.high.max(unanimous.high),
        })
    }

    pub(super) fn readings(&self) -> impl Iterator<Item = (NodeId, ClockReading)> {
        (self.samples.iter()).map(|(id, sample)| (*id, sample.offsets))
    }

    pub(super) fn turnout(&self) -> Turnout {
        let reporting = self.samples.len();
        let is_silent = |id: &&NodeId| !self.samples.contains_key(id);
        Turnout {
            reporting,
            nodes: reporting + self.members.iter().filter(is_silent).count(),
        }
    }

    /// Returns whether a majority has been missing for longer than running nodes need to find a new leader.
    pub(super) fn lacks_majority(&self, now: Instant) -> bool {
        self.majority_at.plus_millis(SAMPLE_MS) <= now
    }
}

/// Returns the time on which `needed` of the readings agree, which must be more than half of them.
fn agreed_by(readings: &[ClockReading], needed: usize) -> MajorityTime {
    assert!(
        needed <= readings.len() && needed * 2 > readings.len(),
        "two majorities have a clock in common"
    );
    let sorted = |time: fn(ClockReading) -> i64| {
        let mut times: Vec<i64> = readings.iter().copied().map(time).collect();
        times.sort_unstable();
        times
    };
    let spare = readings.len() - needed;
    let walls = sorted(|reading| reading.wall);
    MajorityTime {
        reached: sorted(ClockReading::earliest)[spare],
        low: walls[spare],
        high: walls[needed - 1],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_three() -> Comparison {
        let mut comparison = Comparison::new(Instant::ORIGIN);
        comparison.set_members((1..=3).map(NodeId).collect());
        comparison
    }

    fn report(comparison: &mut Comparison, millis: u64, id: i32, wall: i64) -> Instant {
        let now = Instant::ORIGIN.plus_millis(millis);
        comparison.record(now, NodeId(id), ClockReading { wall, steady: wall });
        now
    }

    #[test]
    fn silent_node_stops_counting_for_the_majority() {
        for (millis, has_majority) in [(SAMPLE_MS - 1, true), (SAMPLE_MS, false)] {
            let mut comparison = of_three();
            report(&mut comparison, 0, 2, 0);
            let now = report(&mut comparison, millis, 1, 0);
            let time = comparison.decide(now, None, u64::MAX);
            assert_eq!(time.is_some(), has_majority, "{millis}");
        }
    }

    #[test]
    fn minority_decides_only_after_the_wait_since_the_last_majority() {
        let mut comparison = of_three();
        report(&mut comparison, 50_000, 2, 0);
        let now = report(&mut comparison, 50_000, 1, 0);
        assert!(comparison.decide(now, None, 30_000).is_some());
        for (millis, is_decided) in [(79_999, false), (80_000, true)] {
            let now = report(&mut comparison, millis, 1, 0);
            let time = comparison.decide(now, None, 30_000);
            assert_eq!(time.is_some(), is_decided, "{millis}");
        }
    }

    #[test]
    fn minority_widens_the_earlier_result_and_never_advances_it() {
        let time = |low, high| MajorityTime {
            reached: 10,
            low,
            high,
        };
        for (wall, expected) in [(0, time(0, 20)), (15, time(10, 20)), (30, time(10, 30))] {
            let mut comparison = of_three();
            let now = report(&mut comparison, 0, 1, wall);
            let decided = comparison.decide(now, Some(time(10, 20)), u64::MAX);
            assert_eq!(decided, Some(expected));
        }
    }

    #[test]
    fn other_processes_take_bounded_memory_and_displace_no_member() {
        let mut comparison = of_three();
        for id in (10..2_000).chain([2]) {
            report(&mut comparison, 0, id, 0);
        }
        assert_eq!(comparison.readings().count(), SAMPLES_MAX + 1);
        assert!(comparison.readings().any(|(id, _)| id == NodeId(2)));
    }
}
