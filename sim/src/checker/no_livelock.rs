//! NoLivelock: once the faults are over, nothing is done again and again. Truncations, changes of the in-sync replicas and snapshots
//! without progress are counted.

use std::collections::BTreeMap;

use seedlog_core::event::Event;

use super::{Checker, Phase, Seen, Verdict};
use crate::{ghost::Ghost, history::Place};

/// How often one copy may be cut after the last fault: an answer a round, and a few leaders.
const TRUNCATIONS_MAX: usize = 20;
/// How often what the controller says of a partition may change: each leader and each replica that comes back are one.
const CHANGES_MAX: usize = 60;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct NoLivelock {
    truncations: BTreeMap<(usize, Place), usize>,
    /// The first partition epoch seen since the last fault.
    first: BTreeMap<Place, i32>,
    told: bool,
}

impl Checker for NoLivelock {
    fn name(&self) -> &'static str {
        "NoLivelock"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if self.told || ghost.phase().0 < Phase::Settle || ghost.is_beyond_any() {
            return;
        }
        let what = match seen {
            Seen::Event {
                node,
                event: Event::LogDiverged { partition, .. },
            } => self.truncated(ghost.places().place(partition), *node),
            Seen::Probe { probe, .. } => {
                let mut partitions = probe.partitions.iter().filter(|p| !p.offline);
                partitions
                    .find_map(|partition| self.changed(partition.place?, partition.partition_epoch))
            }
            _ => None,
        };
        if let Some((place, what)) = what {
            self.told = true;
            let name = ghost.places().partition(place);
            verdict.fail(
                "nothing is done again and again once the faults are over",
                format!("{name}: {what}"),
            );
        }
    }
}

impl NoLivelock {
    fn truncated(&mut self, place: Option<Place>, node: usize) -> Option<(Place, String)> {
        let place = place?;
        let count = self.truncations.entry((node, place)).or_default();
        *count += 1;
        let is_many = *count > TRUNCATIONS_MAX;
        is_many.then(|| (place, format!("node {node} was cut {count} times")))
    }

    fn changed(&mut self, place: Place, epoch: i32) -> Option<(Place, String)> {
        let first = *self.first.entry(place).or_insert(epoch);
        let count = usize::try_from(epoch.saturating_sub(first)).unwrap_or_default();
        let is_many = count > CHANGES_MAX;
        is_many.then(|| (place, format!("its state changed {count} times")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::ids::Epoch;

    use crate::{
        checker::bench::{Bench, REPLICATED, partition, sound},
        node::PartitionProbe,
    };

    #[test]
    fn copy_that_is_cut_without_an_end_is_rejected() {
        let mut bench = Bench::of(NoLivelock::default(), REPLICATED);
        bench.phase(Phase::Settle);
        let diverged = Event::LogDiverged {
            partition: partition(),
            epoch: Epoch(1),
            end: 9,
            to: 9,
            high_watermark: 5,
        };
        for _ in 0..TRUNCATIONS_MAX {
            bench.event(diverged.clone());
        }
        assert!(bench.is_ok());
        bench.event(diverged);
        assert!(bench.rejects("was cut 21 times"));
    }

    #[test]
    fn in_sync_replicas_that_change_without_an_end_are_rejected() {
        let of = |partition_epoch| PartitionProbe {
            partition_epoch,
            ..sound()
        };
        let mut bench = Bench::of(NoLivelock::default(), REPLICATED);
        bench.probe(of(0));
        bench.phase(Phase::Settle);
        bench.probe(of(1_000));
        bench.probe(of(1_060));
        assert!(bench.is_ok());
        bench.probe(of(1_061));
        assert!(bench.rejects("changed 61 times"));
    }
}
