//! StableLeader: once the faults are over, leaders stay. Who comes back, lags or does not hear the leader deposes nobody for long.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::Epoch;

use super::{Checker, Phase, Seen, Verdict};
use crate::{ghost::Ghost, history::Place};

/// How many leaders of the quorum, and of a partition, may follow one another after the last fault: some elections are under way
/// when it ends, and candidates may meet.
const ELECTIONS_MAX: usize = 12;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct StableLeader {
    quorum: BTreeSet<Epoch>,
    partitions: BTreeMap<Place, BTreeSet<Epoch>>,
}

impl Checker for StableLeader {
    fn name(&self) -> &'static str {
        "StableLeader"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { probe, .. } = seen else {
            return;
        };
        if ghost.phase().0 < Phase::Settle || ghost.is_beyond_any() {
            return;
        }
        let promised = "leaders stay once the faults are over";
        let (epoch, is_led) = (probe.quorum.epoch, probe.quorum.leader.is_some());
        let is_new = is_led && self.quorum.insert(epoch);
        if is_new && self.quorum.len() > ELECTIONS_MAX {
            let seen = format!("{} elections of the quorum since", self.quorum.len());
            verdict.fail(promised, seen);
        }
        for partition in probe.partitions.iter().filter(|p| p.leads && !p.offline) {
            let Some(place) = partition.place else {
                continue;
            };
            let epochs = self.partitions.entry(place).or_default();
            if epochs.insert(partition.leader_epoch) && epochs.len() > ELECTIONS_MAX {
                let count = epochs.len();
                let name = ghost.places().partition(place);
                verdict.fail(promised, format!("{count} elections of {name} since"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, sound},
        node::PartitionProbe,
    };

    fn led(bench: &mut Bench<StableLeader>, epochs: std::ops::Range<i32>) {
        for epoch in epochs {
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(epoch),
                ..sound()
            });
        }
    }

    #[test]
    fn leaders_that_follow_one_another_without_an_end_are_rejected() {
        let mut bench = Bench::of(StableLeader::default(), REPLICATED);
        led(&mut bench, 0..100);
        bench.phase(Phase::Settle);
        led(&mut bench, 100..112);
        led(&mut bench, 111..112);
        assert!(bench.is_ok());
        led(&mut bench, 112..113);
        assert!(bench.rejects("13 elections of t-0"));
    }

    #[test]
    fn quorum_that_never_settles_is_rejected() {
        let mut bench = Bench::of(StableLeader::default(), REPLICATED);
        bench.phase(Phase::Settle);
        for epoch in 1..=12 {
            bench.quorum_of((epoch, 1), 9, 9);
        }
        assert!(bench.is_ok());
        bench.quorum_of((13, 2), 9, 9);
        assert!(bench.rejects("13 elections of the quorum"));
    }
}
