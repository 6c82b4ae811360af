//! Starts an early election when the leader's process appears to have died.
//!
//! This only starts pre-votes. Voters that still fetch from the leader reject them, so a false alarm changes no epoch.

use super::{Phase, Raft, config::RaftContext, error::RaftError, role::Role};
use crate::{
    ids::{Epoch, NodeId},
    time::Instant,
};

/// The interval between retries. Voters start one round apart, in the order of their ids, to avoid a split vote.
const ROUND_MS: u64 = 50;
/// After this many rounds the ordinary timeouts apply.
const ROUNDS: usize = 20;

/// The suspected leader of one epoch. The host keeps it and calls [`Raft::act_on`] at its deadline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EarlyElection {
    leader: NodeId,
    epoch: Epoch,
    round: usize,
    due: Instant,
}

impl EarlyElection {
    pub(crate) const fn deadline(&self) -> Instant {
        self.due
    }
}

impl Raft {
    /// Returns `None` unless `node` is the leader.
    pub(crate) fn suspect(&self, now: Instant, node: NodeId) -> Option<EarlyElection> {
        (self.leader_id() == Some(node)).then_some(EarlyElection {
            leader: node,
            epoch: self.epoch(),
            round: 0,
            due: now,
        })
    }

    /// Runs one round, and returns the next one, if any.
    pub(crate) fn act_on(
        &mut self,
        cx: &mut RaftContext<'_>,
        early_election: EarlyElection,
    ) -> Option<EarlyElection> {
        let has_successor = self.epoch() > early_election.epoch && self.leader_id().is_some();
        if has_successor
            || early_election.round == ROUNDS
            || self.lifecycle.is_closing()
            || !matches!(self.phase, Phase::Running)
        {
            return None;
        }
        if !self.is_truncating_or_installing() {
            let result = self.hasten_election(cx, early_election);
            self.finish(cx, result);
        }
        Some(EarlyElection {
            round: early_election.round + 1,
            due: cx.now.instant.plus_millis(ROUND_MS),
            ..early_election
        })
    }

    fn hasten_election(
        &mut self,
        cx: &mut RaftContext<'_>,
        early_election: EarlyElection,
    ) -> Result<(), RaftError> {
        let ids = self.voters().iter().map(|voter| voter.id);
        let survivors: Vec<NodeId> = ids.filter(|id| *id != early_election.leader).collect();
        match &mut self.role {
            Role::Follower(follower) => {
                // From now on this voter grants pre-votes.
                follower.set_fetched(false);
                if survivors
                    .iter()
                    .take(early_election.round + 1)
                    .any(|id| *id == self.local.key.id)
                {
                    return self.become_prospective(cx);
                }
            }
            // A voter that rejected the pre-vote may have noticed the death since.
            Role::Prospective { votes, .. } => {
                let responses = survivors.iter().filter(|id| !votes.is_open(**id)).count();
                if responses > votes.granted().len() {
                    return self.become_prospective(cx);
                }
            }
            // A split vote need not wait for the dead voter.
            Role::Candidate { votes } if votes.is_open(early_election.leader) => {
                let mut without = votes.clone();
                without.reject(early_election.leader);
                if without.are_lost(self.membership.voters()) {
                    *votes = without;
                    self.on_election_lost(cx);
                }
            }
            Role::Observer(Some(_)) => self.enter(cx, Role::Observer(None)),
            Role::Candidate { .. }
            | Role::Observer(None)
            | Role::Unattached { .. }
            | Role::Leader(_)
            | Role::Resigned(_) => {}
        }
        Ok(())
    }
}
