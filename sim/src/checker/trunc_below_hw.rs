//! TruncBelowHW: a replica never truncates committed records.

use std::collections::BTreeMap;

use super::{Checker, NodeChange, Seen, Verdict};
use crate::{ghost::Ghost, history::Place};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct TruncBelowHw {
    /// Up to where each copy held what is committed.
    held: BTreeMap<(usize, Place), i64>,
}

impl Checker for TruncBelowHw {
    fn name(&self) -> &'static str {
        "TruncBelowHW"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Probe { node, probe, .. } => {
                for place in ghost.replica_sets.removed_from(*node) {
                    self.held.remove(&(*node, place));
                }
                for partition in probe.partitions.iter().filter(|p| !p.offline) {
                    let Some(place) = partition.place else {
                        continue;
                    };
                    let now = ghost.holds(*node, place);
                    let before = self.held.insert((*node, place), now);
                    // A copy outside the in-sync set may still follow a deposed leader, which lacks what was committed after it.
                    let committed = ghost.committed_under(place, partition.leader_epoch);
                    // What is no longer committed was lost with leave; what the log start passed is trimmed.
                    let before = before.unwrap_or_default().min(committed);
                    let excused = ghost.is_beyond(*node) || ghost.is_corrupt_on(*node, place);
                    if now < before && partition.end.max(ghost.start(place)) < before && !excused {
                        verdict.fail(
                            "a replica never truncates committed records",
                            format!(
                                "node {node} {} in epoch {}: the log ends at {} now, and held committed records up to {before}",
                                partition.partition, partition.leader_epoch.0, partition.end
                            ),
                        );
                    }
                }
            }
            // What a power loss takes is no cut.
            Seen::Node {
                node,
                change:
                    NodeChange::LostPower { .. }
                    | NodeChange::LostDirty { .. }
                    | NodeChange::Wiped
                    | NodeChange::Damaged(_)
                    | NodeChange::Restored { .. },
                ..
            } => self.held.retain(|(known, _), _| known != node),
            // A failed fsync may have taken the topic id of a log that was never flushed. The disk then holds no such replica.
            Seen::Node {
                node,
                change: NodeChange::Started,
                disk,
            } => self
                .held
                .retain(|(known, place), _| known != node || ghost.places().is_own(*place, disk)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::Epoch;

    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, log_of_epochs, sound},
        disk::Disk,
        node::PartitionProbe,
    };

    fn ended(end: i64) -> PartitionProbe {
        PartitionProbe {
            leads: false,
            end,
            written: end,
            flushed: end.min(10),
            high_watermark: end.min(10),
            ..sound()
        }
    }

    #[test]
    fn cut_below_what_is_committed_is_rejected_and_above_it_accepted() {
        let mut bench = Bench::of(TruncBelowHw::default(), REPLICATED);
        let all = [(0, 5, 0), (5, 10, 0)];
        log_of_epochs(&mut bench.disk, &all);
        bench.probe(sound());
        bench.on(1);
        log_of_epochs(&mut bench.disk, &all);
        log_of_epochs(&mut bench.disk, &[(10, 12, 0)]);
        bench.probe(ended(12));
        bench.disk = Disk::new(1);
        log_of_epochs(&mut bench.disk, &all);
        bench.probe(ended(10));
        assert!(bench.is_ok());
        bench.disk = Disk::new(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
        bench.probe(ended(5));
        assert!(bench.rejects("ends at 5 now"));
    }

    /// Cluster seed 0x5e101d.
    #[test]
    fn restart_forgets_only_a_directory_without_its_topic_id() {
        for lacks_topic_id in [false, true] {
            let mut bench = Bench::of(TruncBelowHw::default(), REPLICATED);
            log_of_epochs(&mut bench.disk, &[(0, 10, 0)]);
            bench.probe(sound());
            bench.on(1);
            log_of_epochs(&mut bench.disk, &[(0, 10, 0)]);
            bench.probe(ended(10));
            if lacks_topic_id {
                bench.name();
            }
            bench.node(NodeChange::Started);
            bench.disk = Disk::new(1);
            bench.probe(ended(0));
            assert_eq!(bench.is_ok(), lacks_topic_id);
        }
    }

    #[test]
    fn copy_that_follows_a_deposed_leader_may_cut_what_a_later_one_committed() {
        for (epoch, may_cut) in [(1, true), (2, false)] {
            let mut bench = Bench::of(TruncBelowHw::default(), REPLICATED);
            let all = [(0, 5, 0), (5, 10, 0)];
            log_of_epochs(&mut bench.disk, &all);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(2),
                ..sound()
            });
            bench.on(1);
            log_of_epochs(&mut bench.disk, &all);
            let follower = |end| PartitionProbe {
                leader_epoch: Epoch(epoch),
                ..ended(end)
            };
            bench.probe(follower(10));
            bench.disk = Disk::new(1);
            log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
            bench.probe(follower(5));
            assert_eq!(bench.is_ok(), may_cut, "in epoch {epoch}");
        }
    }
}
