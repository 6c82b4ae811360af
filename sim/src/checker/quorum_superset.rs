//! QuorumSuperset: the leader waits for every replica that the controller may elect: its maximal ISR holds all that the controller
//! has committed as in sync, and all that a late copy of a proposal could still add.

use std::collections::BTreeMap;

use seedlog_core::ids::{Epoch, NodeId};

use super::{Checker, Seen, Verdict};
use crate::{ghost::Ghost, history::Place, node::PartitionProbe};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct QuorumSuperset {
    /// The epoch and the high watermark of each leader looked at last.
    looked: BTreeMap<(usize, Place), (Epoch, i64)>,
    /// The partition epoch in which each leader proposed to add a replica last, and that replica.
    proposed: BTreeMap<(usize, Place), ((Epoch, i32), NodeId)>,
}

impl QuorumSuperset {
    /// A leader may withdraw a proposal only when the controller has not applied it and no longer can. The next append would
    /// be committed without that replica, whether or not this run has one.
    fn check_withdrawal(
        &mut self,
        model: &Ghost,
        (node, place): (usize, Place),
        leader: &PartitionProbe,
        verdict: &mut Verdict<'_>,
    ) -> Option<()> {
        let epochs = (leader.leader_epoch, leader.partition_epoch);
        let mut maximal = leader.maximal_isr.iter();
        let before = match maximal.find(|id| !leader.isr.contains(id)) {
            Some(joining) => self.proposed.insert((node, place), (epochs, *joining)),
            None => self.proposed.remove(&(node, place)),
        };
        let (_, replica) =
            before.filter(|(then, id)| *then == epochs && !leader.maximal_isr.contains(id))?;
        let committed = model.isr_under(place, leader.leader_epoch)?;
        let is_open = committed.partition_epoch == leader.partition_epoch
            && model.agreed_epoch(place) == Some(leader.leader_epoch);
        if is_open || committed.members.contains(&model.node(replica)?) {
            verdict.fail(
                "a leader waits for a proposed replica while the controller has added it or still can",
                format!(
                    "broker {} {} withdrew replica {replica} in partition epoch {}; committed is {committed:?}",
                    node + 1,
                    leader.partition,
                    leader.partition_epoch
                ),
            );
        }
        Some(())
    }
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
            self.check_withdrawal(ghost, (*node, place), partition, verdict);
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

    use crate::checker::bench::{Bench, REPLICATED, sound};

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
        bench.probe(led(6, &[1, 2]));
        bench.probe(led(6, &[1]));
        assert!(bench.is_ok(), "it does not move");
        bench.probe(led(7, &[1]));
        assert!(bench.rejects("node 1 is in sync in partition epoch 4"));
    }

    #[test]
    fn proposal_is_withdrawn_only_when_it_cannot_be_applied() {
        let state = |partition_epoch, isr: &[i32], maximal: &[i32]| PartitionProbe {
            partition_epoch,
            isr: isr.iter().copied().map(NodeId).collect(),
            maximal_isr: maximal.iter().copied().map(NodeId).collect(),
            ..sound()
        };
        for (epoch, isr, is_ok) in [(4, &[1][..], false), (5, &[1, 2], false), (5, &[1], true)] {
            let mut bench = Bench::of(QuorumSuperset::default(), REPLICATED);
            bench.probe(state(4, &[1], &[1, 2]));
            bench.on(1);
            bench.probe(PartitionProbe {
                leads: false,
                ..state(epoch, isr, isr)
            });
            bench.on(0);
            bench.probe(state(4, &[1], &[1]));
            assert_eq!(!bench.rejects("withdrew replica 2"), is_ok);
        }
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
