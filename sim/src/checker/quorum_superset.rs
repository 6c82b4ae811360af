//! QuorumSuperset: the leader waits for every replica that the controller may elect: its maximal ISR holds all that the controller
//! has committed as in sync.

use std::collections::BTreeMap;

use seedlog_core::ids::{Epoch, NodeId};

use super::{Checker, Seen, Verdict};
use crate::{ghost::Ghost, history::Place};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct QuorumSuperset {
    /// The epoch and the high watermark of each leader looked at last.
    looked: BTreeMap<(usize, Place), (Epoch, i64)>,
}

impl Checker for QuorumSuperset {
    fn name(&self) -> &'static str {
        "QuorumSuperset"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, probe, .. } = seen else {
            return;
        };
        for partition in probe.partitions.iter().filter(|p| p.leads && !p.offline) {
            let Some(place) = partition.place else {
                continue;
            };
            let now = partition.high_watermark;
            let epoch = partition.leader_epoch;
            let before = self.looked.insert((*node, place), (epoch, now));
            // Up to where it stood when the epoch began it had moved as a follower.
            if before.is_none_or(|(led, before)| led < epoch || before >= now) {
                continue;
            }
            // Whoever does not know yet that it was deposed still waits for all from whom its successor could be elected.
            let Some(isr) = ghost.isr_under(place, epoch) else {
                continue;
            };
            // What it says that it waits for, and what it counts.
            let waits_for = |member: usize| {
                let is = |id: &NodeId| ghost.node(*id) == Some(member);
                let counted = partition.follower_ends.iter().find(|(id, _)| is(id));
                partition.maximal_isr.iter().any(is)
                    && (member == *node || counted.is_some_and(|(_, end)| *end >= now))
            };
            let missing = isr.members.iter().find(|member| !waits_for(**member));
            if let Some(missing) = missing {
                verdict.fail(
                    "a leader waits for every replica that is in sync as the controller has it",
                    format!(
                        "node {node} {} moves to {now} in epoch {}, waits for {:?} and counts {:?}; node {missing} is in sync in partition epoch {}",
                        partition.partition,
                        epoch.0,
                        partition.maximal_isr,
                        partition.follower_ends,
                        isr.partition_epoch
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
        checker::bench::{Bench, REPLICATED, sound},
        node::PartitionProbe,
    };

    #[test]
    fn leader_that_does_not_wait_for_an_in_sync_replica_is_rejected() {
        let led = |high_watermark, maximal: &[i32]| PartitionProbe {
            partition_epoch: 4,
            high_watermark,
            isr: vec![NodeId(1), NodeId(2)],
            maximal_isr: maximal.iter().map(|node| NodeId(*node)).collect(),
            follower_ends: vec![(NodeId(2), 8)],
            ..sound()
        };
        let mut bench = Bench::of(QuorumSuperset::default(), REPLICATED);
        bench.probe(led(5, &[1, 2]));
        bench.probe(led(6, &[1, 2, 3]));
        bench.probe(led(6, &[1]));
        assert!(bench.is_ok(), "it does not move");
        bench.probe(led(7, &[1]));
        assert!(bench.rejects("node 1 is in sync in partition epoch 4"));
    }

    #[test]
    fn leader_that_passes_what_an_in_sync_replica_has_is_rejected() {
        let led = |high_watermark| PartitionProbe {
            high_watermark,
            isr: vec![NodeId(1), NodeId(2)],
            maximal_isr: vec![NodeId(1), NodeId(2)],
            follower_ends: vec![(NodeId(2), 6)],
            ..sound()
        };
        let mut bench = Bench::of(QuorumSuperset::default(), REPLICATED);
        bench.probe(led(5));
        bench.probe(led(6));
        assert!(bench.is_ok());
        bench.probe(led(7));
        assert!(bench.rejects("counts [(NodeId(2), 6)]"));
    }

    #[test]
    fn deposed_leader_still_waits_for_all_that_could_succeed_it() {
        let led = |epoch, partition_epoch, isr: &[i32], maximal: &[i32], high_watermark| {
            let ids = |nodes: &[i32]| nodes.iter().map(|node| NodeId(*node)).collect();
            PartitionProbe {
                leader_epoch: Epoch(epoch),
                partition_epoch,
                high_watermark,
                isr: ids(isr),
                maximal_isr: ids(maximal),
                follower_ends: vec![(NodeId(2), 8), (NodeId(3), 8)],
                ..sound()
            }
        };
        for (maximal, is_ok) in [(&[1, 2][..], true), (&[1], false)] {
            let mut bench = Bench::of(QuorumSuperset::default(), REPLICATED);
            bench.probe(led(1, 4, &[1, 2], &[1, 2], 5));
            bench.on(1);
            bench.probe(led(2, 5, &[2, 3], &[2, 3], 5));
            bench.on(0);
            bench.probe(led(1, 4, &[1, 2], maximal, 6));
            assert_eq!(bench.is_ok(), is_ok);
        }
    }
}
