//! AlterPartitionClears: every change of the in-sync replicas that a leader asks for is accepted, refused or overtaken.

use std::collections::BTreeMap;

use super::{Checker, Seen, Verdict};
use crate::{ghost::Ghost, history::Place, time::SimTime};

/// How long a change may be in flight at the end of a run, in which nothing goes wrong any more.
const IN_FLIGHT_NANOS_MAX: u64 = 10_000_000_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct AlterPartitionClears {
    /// The partition epoch from which a leader wants a change, and since when.
    pending: BTreeMap<(usize, Place), (i32, SimTime)>,
}

impl Checker for AlterPartitionClears {
    fn name(&self) -> &'static str {
        "AlterPartitionClears"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Probe { node, probe, .. } => {
                for place in ghost.replica_sets.removed_from(*node) {
                    self.pending.remove(&(*node, place));
                }
                for partition in &probe.partitions {
                    let Some(place) = partition.place else {
                        continue;
                    };
                    if partition.leads && partition.is_isr_changing {
                        let epoch = partition.partition_epoch;
                        let known = self.pending.entry((*node, place));
                        let known = known.or_insert_with(|| (epoch, verdict.at()));
                        if known.0 != epoch {
                            *known = (epoch, verdict.at());
                        }
                    } else {
                        self.pending.remove(&(*node, place));
                    }
                }
            }
            Seen::Node { node, change, .. } if change.ends_process() => {
                self.pending.retain(|(known, _), _| known != node);
            }
            _ => {}
        }
    }

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        let late = self.pending.iter().find(|((node, place), (_, since))| {
            let for_nanos = verdict.at().as_nanos().saturating_sub(since.as_nanos());
            for_nanos > IN_FLIGHT_NANOS_MAX
                && !ghost.places().is_gone(*place)
                && !ghost.is_corrupt_everywhere(*place)
                && !ghost.is_offline(*place)
                && !ghost.is_beyond_any()
                && !ghost.is_left_behind(*node)
        });
        if let Some(((node, place), (epoch, since))) = late {
            verdict.fail(
                "every change of the in-sync replicas that a leader asks for is answered",
                format!(
                    "node {node} {}: in flight since {since} from partition epoch {epoch} on",
                    ghost.places().partition(*place)
                ),
            );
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

    #[test]
    fn change_in_flight_for_ever_is_rejected() {
        for (later, is_ok) in [(true, false), (false, true)] {
            let mut bench = Bench::of(AlterPartitionClears::default(), REPLICATED);
            bench.probe(PartitionProbe {
                is_isr_changing: true,
                ..sound()
            });
            bench.pass_millis(20_000);
            bench.probe(PartitionProbe {
                is_isr_changing: later,
                ..sound()
            });
            bench.judge();
            assert_eq!(bench.is_ok(), is_ok);
        }
    }
}
