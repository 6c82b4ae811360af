//! VoteOnce: on one disk, a node votes for at most one candidate per epoch, and its epoch never decreases. An unsynced vote may be
//! cast again, so a leader needs a majority of durable votes.
//!
//! A process that dies mid-step may have granted a vote that no probe showed. That vote is unknown until the node restarts.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::{Epoch, NodeId};

use super::{Checker, NodeChange, Seen, Verdict};
use crate::model::{ReferenceModel, Voters};

#[derive(Debug, Default)]
pub(super) struct VoteOnce {
    nodes: BTreeMap<usize, Ballot>,
    /// The last ballots of restored and wiped disks. The response with such a vote may still be on its way.
    erased: BTreeMap<usize, Ballot>,
    /// The newest epoch in which each node was seen to lead.
    led: BTreeMap<usize, Epoch>,
    /// Nodes whose process ended after their vote was last seen.
    unseen: BTreeSet<usize>,
    /// Leaders whose majority depends on the votes of those nodes.
    open: Vec<(NodeId, Epoch, Option<Voters>)>,
}

#[derive(Clone, Copy, Debug)]
struct Ballot {
    epoch: Epoch,
    voted: Option<NodeId>,
}

impl Checker for VoteOnce {
    fn name(&self) -> &'static str {
        "VoteOnce"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            // A starting node has not loaded its vote yet.
            Seen::Probe { node, probe, .. }
                if probe.quorum.voted_epoch > Epoch(0) && !model.is_quorum_exempt(*node) =>
            {
                let now = Ballot {
                    epoch: probe.quorum.voted_epoch,
                    voted: probe.quorum.voted,
                };
                if let Some(before) = self.nodes.insert(*node, now) {
                    compare(*node, before, now, verdict);
                }
                if self.unseen.remove(node) {
                    for (leader, epoch, voters) in std::mem::take(&mut self.open) {
                        self.count(model, leader, epoch, voters, verdict);
                    }
                }
                let epoch = probe.quorum.epoch;
                let leader = probe
                    .quorum
                    .leader
                    .filter(|id| model.node(*id) == Some(*node));
                if let Some(leader) = leader
                    && self.led.insert(*node, epoch) != Some(epoch)
                {
                    self.count(
                        model,
                        leader,
                        epoch,
                        model.reported_voters(*node).cloned(),
                        verdict,
                    );
                }
            }
            Seen::Node { node, change, .. }
                if change.resets_voter() || matches!(change, NodeChange::Restored { .. }) =>
            {
                self.erased.extend(self.nodes.remove_entry(node));
                self.open.clear();
            }
            Seen::Node { node, change, .. } if change.ends_process() => {
                self.unseen.insert(*node);
            }
            _ => {}
        }
    }
}

impl VoteOnce {
    /// Counts a new leader's durable votes. The vote of a node in a later epoch can no longer be observed.
    fn count(
        &mut self,
        model: &ReferenceModel,
        leader: NodeId,
        epoch: Epoch,
        voters: Option<Voters>,
        verdict: &mut Verdict<'_>,
    ) {
        let is_for_leader = |it: &Ballot| it.epoch == epoch && it.voted == Some(leader);
        let voted = |node: usize| {
            self.nodes
                .get(&node)
                .is_some_and(|it| it.epoch > epoch || is_for_leader(it))
                || self.erased.get(&node).is_some_and(is_for_leader)
        };
        if model.is_elected_by(voters.as_ref(), epoch, voted) || model.is_beyond_any() {
            return;
        }
        if model.is_elected_by(voters.as_ref(), epoch, |node| {
            voted(node) || self.unseen.contains(&node)
        }) {
            self.open.push((leader, epoch, voters));
        } else {
            let votes = self.nodes.keys().filter(|node| voted(**node)).count();
            verdict.fail(
                "a leader of the quorum rests on durable votes of a majority",
                format!("{} leads in epoch {} by {votes}", leader.0, epoch.0),
            );
        }
    }
}

fn compare(node: usize, before: Ballot, now: Ballot, verdict: &mut Verdict<'_>) {
    if now.epoch < before.epoch {
        verdict.fail(
            "the epoch of a node's durable vote never goes back",
            format!("node {node}: {} after {}", now.epoch.0, before.epoch.0),
        );
    }
    let changed = before.voted.is_some() && now.voted != before.voted;
    if now.epoch == before.epoch && changed {
        verdict.fail(
            "a node votes for at most one candidate in an epoch",
            format!(
                "node {node} in epoch {}: {:?} after {:?}",
                now.epoch.0, now.voted, before.voted
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED},
        node::QuorumProbe,
    };

    fn vote(epoch: i32, voted: Option<i32>) -> QuorumProbe {
        QuorumProbe {
            voted_epoch: Epoch(epoch),
            voted: voted.map(NodeId),
            ..QuorumProbe::default()
        }
    }

    #[test]
    fn second_vote_in_an_epoch_is_rejected_over_a_restart_too() {
        let mut bench = Bench::new(VoteOnce::default(), true);
        bench.quorum(vote(3, None));
        bench.quorum(vote(3, Some(1)));
        bench.quorum(vote(4, Some(2)));
        assert!(bench.is_ok());
        bench.node(NodeChange::Started);
        bench.quorum(vote(0, None));
        assert!(bench.is_ok(), "nothing was read yet");
        bench.quorum(vote(4, Some(1)));
        assert!(bench.rejects("in epoch 4"));
    }

    #[test]
    fn leader_by_votes_that_are_not_durable_is_rejected() {
        for (voted, is_ok) in [(Some(1), true), (None, false)] {
            let mut bench = Bench::of(VoteOnce::default(), REPLICATED);
            bench.on(1);
            bench.quorum(vote(3, voted));
            bench.on(0);
            bench.quorum(vote(3, Some(1)));
            assert!(bench.is_ok());
            bench.quorum(QuorumProbe {
                epoch: Epoch(3),
                leader: Some(NodeId(1)),
                ..vote(3, Some(1))
            });
            assert_eq!(bench.is_ok(), is_ok);
        }
    }

    #[test]
    fn vote_of_a_process_that_died_is_counted_once_its_disk_shows_it() {
        for (shown, is_ok) in [(vote(3, Some(1)), true), (vote(2, None), false)] {
            let mut bench = Bench::of(VoteOnce::default(), REPLICATED);
            bench.on(1);
            bench.quorum(vote(2, None));
            bench.node(NodeChange::Crashed);
            bench.on(0);
            bench.quorum(QuorumProbe {
                epoch: Epoch(3),
                leader: Some(NodeId(1)),
                ..vote(3, Some(1))
            });
            assert!(bench.is_ok());
            bench.on(1);
            bench.quorum(vote(0, None));
            assert!(bench.is_ok(), "nothing was read yet");
            bench.quorum(shown);
            assert_eq!(bench.is_ok(), is_ok);
        }
    }

    #[test]
    fn vote_counts_although_its_disk_is_restored_before_it_arrives() {
        for (erased, is_ok) in [
            (vote(3, Some(1)), true),
            (vote(3, None), false),
            (vote(4, None), false),
        ] {
            let mut bench = Bench::of(VoteOnce::default(), REPLICATED);
            bench.on(1);
            bench.quorum(erased);
            bench.node(NodeChange::Restored { before: &[].into() });
            bench.quorum(vote(2, None));
            bench.on(0);
            bench.quorum(QuorumProbe {
                epoch: Epoch(3),
                leader: Some(NodeId(1)),
                ..vote(3, Some(1))
            });
            assert_eq!(bench.is_ok(), is_ok);
        }
    }

    #[test]
    fn epoch_that_goes_back_is_rejected() {
        let mut bench = Bench::new(VoteOnce::default(), true);
        bench.quorum(vote(4, Some(2)));
        bench.quorum(vote(3, None));
        assert!(bench.rejects("3 after 4"));
    }
}
