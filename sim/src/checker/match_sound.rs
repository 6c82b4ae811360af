//! MatchSound: what a leader counts of a copy, that copy has. A follower's log reaches that far; a voter's metadata log holds the very
//! entry of the leader's there, and not just as many.
//!
//! Whether what is there is synced, where it must be, is for others to say: CommitRule, CommitDurable and AckHonest.

use std::collections::BTreeMap;

use seedlog_core::ids::{Epoch, NodeId};

use super::{Checker, Seen, Verdict, metadata_log::MetadataLogs};
use crate::{
    ghost::Ghost,
    history::Place,
    node::{PartitionProbe, Probe},
};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct MatchSound {
    logs: MetadataLogs,
    /// The epoch of the quorum that each node knows, and where its metadata log begins.
    voters: BTreeMap<usize, (Epoch, i64)>,
    /// What each leader counted last, of whom and in which epoch; of a partition, or of the quorum.
    counted: BTreeMap<(usize, Option<Place>, NodeId), (Epoch, i64)>,
}

impl Checker for MatchSound {
    fn name(&self) -> &'static str {
        "MatchSound"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Node { node, change, disk } => {
                self.logs.change(*node, change, disk);
                if change.ends_process() {
                    self.counted.retain(|(leader, ..), _| leader != node);
                }
            }
            Seen::Probe { node, probe, disk } => {
                self.logs.see(*node, probe, disk);
                let quorum = probe.quorum;
                self.voters.insert(*node, (quorum.epoch, quorum.log_start));
                self.quorum(ghost, *node, probe, verdict);
                for partition in probe.partitions.iter().filter(|p| p.leads && !p.offline) {
                    if let Some(place) = partition.place {
                        self.partition(ghost, *node, (place, partition), verdict);
                    }
                }
            }
            _ => {}
        }
    }
}

impl MatchSound {
    /// Whether a leader counts something else than when it was looked at last.
    fn is_news(&mut self, key: (usize, Option<Place>, NodeId), now: (Epoch, i64)) -> bool {
        self.counted.insert(key, now) != Some(now)
    }

    fn quorum(&mut self, ghost: &Ghost, node: usize, probe: &Probe, verdict: &mut Verdict<'_>) {
        let epoch = probe.quorum.epoch;
        for (id, end) in &probe.voter_ends {
            let Some(voter) = ghost.node(*id).filter(|voter| *voter != node) else {
                continue;
            };
            // Others may have written what the leader has on its own disk only later.
            let own_end = self.logs.end(node).max(probe.quorum.log_start);
            if own_end < *end && *end <= probe.quorum.log_end {
                continue;
            }
            if !self.is_news((node, None, *id), (epoch, *end)) || ghost.is_beyond(voter) {
                continue;
            }
            // What a voter had may be cut by now for a later leader, or have made room for a snapshot.
            let Some((own_epoch, start)) = self.voters.get(&voter).copied() else {
                continue;
            };
            if own_epoch > epoch || *end <= start.max(probe.quorum.log_start) {
                continue;
            }
            let last = self.logs.between(node, 0, *end).last().copied();
            let is_held =
                last.is_some_and(|last| last.last + 1 == *end && self.logs.holds(voter, &last));
            if !is_held {
                verdict.fail(
                    "a leader of the quorum counts of a voter's log what that voter has of its own",
                    format!(
                        "node {node} in epoch {}: counts the log of node {voter} up to {end}, its own ends at {}, and before that comes {last:?}",
                        epoch.0, probe.quorum.log_end
                    ),
                );
                return;
            }
        }
    }

    fn partition(
        &mut self,
        ghost: &Ghost,
        node: usize,
        (place, probe): (Place, &PartitionProbe),
        verdict: &mut Verdict<'_>,
    ) {
        let epoch = probe.leader_epoch;
        for (id, end) in &probe.follower_ends {
            if !self.is_news((node, Some(place), *id), (epoch, *end)) {
                continue;
            }
            let follower = ghost.node(*id);
            let copy = follower.and_then(|follower| ghost.copies(place).get(&follower));
            let Some((follower, copy)) = follower.zip(copy) else {
                continue;
            };
            // It may have cut its log for a later leader, or lost what it told of with its power.
            let is_excused = copy.epoch > epoch
                || ghost.is_beyond(follower)
                || ghost.has_gap(follower, place)
                || ghost.is_corrupt_on(follower, place);
            // A log that begins within a batch is begun anew with the whole of it: it goes back over what is deleted.
            let held = copy.end.max(probe.start).max(ghost.start(place));
            if *end > held && !is_excused {
                verdict.fail(
                    "a leader counts no more of a follower's log than there is",
                    format!(
                        "node {node} {} in epoch {}: counts {end} of node {follower}, whose log ends at {}",
                        probe.partition, epoch.0, copy.end
                    ),
                );
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, log_of_epochs, metadata, sound},
        node::QuorumProbe,
    };

    fn replica(epoch: i32, end: i64) -> Probe {
        Probe {
            quorum: QuorumProbe {
                epoch: Epoch(epoch),
                leader: Some(NodeId(1)),
                log_end: end,
                flushed: end,
                ..QuorumProbe::default()
            },
            ..Probe::default()
        }
    }

    /// A leader of the quorum in epoch 2 counts the log of another voter up to an offset.
    fn counts(voter: &[(i64, i64, i32)], end: i64) -> Bench<MatchSound> {
        let mut bench = Bench::of(MatchSound::default(), REPLICATED);
        bench.on(1);
        metadata(&mut bench.disk, voter);
        bench.show(&replica(2, voter.last().map_or(0, |batch| batch.1)));
        bench.on(0);
        metadata(&mut bench.disk, &[(0, 5, 1), (5, 6, 2)]);
        bench.show(&Probe {
            voter_ends: vec![(NodeId(1), 6), (NodeId(2), end)],
            ..replica(2, 6)
        });
        bench
    }

    #[test]
    fn voter_that_has_the_leaders_entry_is_counted() {
        assert!(counts(&[(0, 5, 1)], 5).is_ok());
        assert!(counts(&[(0, 5, 1), (5, 6, 2)], 6).is_ok());
    }

    #[test]
    fn voter_that_has_as_many_entries_of_an_older_epoch_is_rejected() {
        let other = [(0, 5, 1), (5, 6, 1)];
        assert!(counts(&other, 6).rejects("counts the log of node 1 up to 6"));
        assert!(counts(&other, 5).is_ok());
        assert!(
            !counts(&[(0, 5, 1), (5, 8, 1)], 8).is_ok(),
            "more than it has"
        );
    }

    fn copy(leads: bool, epoch: i32, end: i64) -> PartitionProbe {
        PartitionProbe {
            leads,
            end,
            written: end,
            flushed: end,
            high_watermark: 5,
            leader_epoch: Epoch(epoch),
            ..sound()
        }
    }

    #[test]
    fn follower_whose_log_ends_before_is_rejected_unless_it_follows_another_by_now() {
        for (end, epoch, is_ok) in [(10, 0, true), (5, 0, false), (5, 1, true)] {
            let mut bench = Bench::of(MatchSound::default(), REPLICATED);
            bench.on(1);
            log_of_epochs(&mut bench.disk, &[(0, end, 0)]);
            bench.probe(copy(false, epoch, end));
            bench.on(0);
            log_of_epochs(&mut bench.disk, &[(0, 10, 0)]);
            bench.probe(PartitionProbe {
                follower_ends: vec![(NodeId(2), 10)],
                ..copy(true, 0, 10)
            });
            assert_eq!(bench.is_ok(), is_ok, "{end} in epoch {epoch}");
        }
    }
}
