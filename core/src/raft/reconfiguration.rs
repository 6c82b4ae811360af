//! Adds and removes voters (KIP-853).
//!
//! A voter set takes effect when it is appended. The leader changes one voter at a time, and only after it has committed both
//! the previous change and an entry of its own epoch, so any two majorities that can act overlap.

use crate::{
    ids::{NodeId, Offset},
    planted::Planted,
    protocol::ErrorCode,
    time::Instant,
};

use super::{
    PeerSettings, Phase, Raft,
    config::RaftContext,
    control::ControlRecord,
    entry::Content,
    error::RaftError,
    role::Role,
    voters::{Endpoint, ReplicaKey, VoterSet},
};

impl Raft {
    /// Must be called before [`Self::start`].
    pub(crate) fn configure_peers(&mut self, settings: PeerSettings) {
        self.peers = settings;
    }

    /// Returns where this node listens, which the voter set may not reflect yet.
    pub(crate) fn local_endpoints(&self) -> &[Endpoint] {
        match self.voters().get(self.local.key.id) {
            Some(voter) if self.peers.endpoints.is_empty() => &voter.endpoints,
            _ => &self.peers.endpoints,
        }
    }

    /// Returns whether this replica has won its epoch, even if it has committed nothing in it.
    pub(crate) const fn is_elected(&self) -> bool {
        matches!(self.phase, Phase::Running)
            && !self.lifecycle.is_closing()
            && matches!(&self.role, Role::Leader(leader) if leader.has_begun())
    }

    /// Returns whether this replica leads, or has everything that its leader reported as committed.
    pub(crate) fn is_current(&self) -> bool {
        let reported = self.role.leader_high_watermark();
        self.is_leader()
            || self.membership.has_voters()
                && !self.lifecycle.is_closing()
                && reported.is_some_and(|end| end > 0 && self.high_watermark() >= end)
    }

    /// Returns whether this leader has committed its epoch and the previous change.
    pub(crate) fn may_change_voters(&self) -> bool {
        self.is_leader()
            && matches!(&self.role, Role::Leader(leader) if leader.is_settled(self.high_watermark()))
    }

    /// Returns whether a replica is this leader, or has fetched from it within the fetch timeout.
    pub(crate) fn is_fetching(&self, replica: ReplicaKey, now: Instant) -> bool {
        self.recent_end(replica, now).is_some()
    }

    /// Returns whether a replica is fetching and has every committed entry.
    pub(crate) fn has_caught_up(&self, replica: ReplicaKey, now: Instant) -> bool {
        self.recent_end(replica, now) >= Some(self.high_watermark())
    }

    /// Returns whether a voter has let a whole fetch timeout of this epoch pass.
    pub(crate) fn is_silent(&self, voter: NodeId, now: Instant) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.timing.fetch_deadline(leader.last_contact_with(voter)) <= now)
    }

    fn recent_end(&self, replica: ReplicaKey, now: Instant) -> Option<Offset> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        if replica == self.local.key {
            return Some(self.log.end());
        }
        let fetched = leader.progress(replica)?;
        (now < self.timing.fetch_deadline(fetched.last_contact)).then_some(fetched.end)
    }

    /// Appends a voter set and returns the new log end. Requires [`Self::may_change_voters`].
    pub(crate) fn change_voters(&mut self, cx: &mut RaftContext<'_>, voters: VoterSet) -> Offset {
        assert!(
            self.may_change_voters() || cx.planted.has(Planted::OVERLAPPING_VOTER_CHANGES),
            "voter changes overlap"
        );
        let only_in = |one: &VoterSet, other: &VoterSet| {
            one.iter()
                .filter(|voter| !other.contains(voter.key()))
                .count()
        };
        assert!(
            !voters.is_empty()
                && only_in(&voters, self.voters()) + only_in(self.membership.voters(), &voters)
                    <= 1,
            "a change adds or removes at most one voter, and never the last"
        );
        let offset = self.log.end();
        if let Role::Leader(leader) = &mut self.role {
            leader.on_voters_changed(&voters, offset);
        }
        self.membership
            .append(voters.clone(), offset, self.local.key);
        let appended =
            self.append_content(cx, Content::Control(vec![ControlRecord::Voters(voters)]));
        self.finish(cx, appended.map(|_| ()));
        self.log.end()
    }

    /// Returns whether the voter set may have changed since the last call. The sets that a start replays are skipped.
    pub(crate) fn take_voters_changed(&mut self) -> bool {
        matches!(self.phase, Phase::Running) && self.membership.take_changed()
    }

    /// Returns whether this replica may stand for election. A removed voter may until its removal is committed, because it could
    /// be the only replica with a log that can win. Its own vote and log do not count.
    pub(super) fn is_voter(&self) -> bool {
        let is_listed = self.voters().contains(self.local.key)
            || self.membership.removed_at() >= Some(self.high_watermark());
        is_listed && !self.is_superseded()
    }

    /// Adapts the role after this replica has entered or left the voter set.
    pub(super) fn align_role(&mut self, cx: &RaftContext<'_>) {
        match (&self.role, self.is_voter()) {
            // The fetch loop goes on undisturbed.
            (Role::Follower(_), false) | (Role::Observer(Some(_)), true) => {
                self.role.toggle_voter()
            }
            (Role::Leader(_), false) => self.resign(cx),
            (Role::Resigned(_), false) if !self.is_resignation_acknowledged() => {}
            (Role::Observer(_), true)
            | (
                Role::Unattached { .. }
                | Role::Prospective { .. }
                | Role::Candidate { .. }
                | Role::Resigned(_),
                false,
            ) => {
                self.enter(cx, self.waiting_role());
            }
            (Role::Observer(_), false) | (_, true) => {}
        }
    }

    /// Returns whether the leader must confirm that this replica is no voter before it stores anything. The voter set that
    /// lists it may lie beyond the first fetch, and after a restart a partial log would pass for a complete one.
    pub(super) fn needs_confirmation(&self) -> bool {
        self.is_empty()
            && !self.election_store.latest().is_bootstrap_voter
            && !self.membership.is_confirmed_new()
    }

    /// Takes the leader's response to a pre-vote, whose error code says whether its voter set lists this replica.
    pub(super) fn on_confirmation(
        &mut self,
        cx: &RaftContext<'_>,
        leader: NodeId,
        error: ErrorCode,
    ) -> Result<(), RaftError> {
        match error {
            ErrorCode::None => return Err(self.emptied()),
            ErrorCode::InconsistentVoterSet => self.membership.confirm_new(),
            _ => self.retry_later(cx, leader),
        }
        Ok(())
    }

    const fn emptied(&self) -> RaftError {
        RaftError::Emptied {
            node: self.local.key.id,
            directory: self.local.key.directory,
        }
    }

    /// Rejects a fetched voter set at `offset` which shows that this replica was a voter before its log was emptied.
    pub(super) fn check_voters(&self, voters: &VoterSet, offset: Offset) -> Result<(), RaftError> {
        if offset < self.membership.history_end() && voters.contains(self.local.key) {
            return Err(self.emptied());
        }
        Ok(())
    }
}
