//! Runs an election, from the pre-vote to the new leader's first entries.

use crate::{
    ids::Epoch,
    ids::NodeId,
    planted::Planted,
    storage::{Completion, FilePath},
};

use super::{
    Raft,
    config::RaftContext,
    control::{ControlRecord, LeaderChange},
    entry::Content,
    error::RaftError,
    leader::Leader,
    quorum_state::{self, ElectionState},
    role::{Role, Votes},
    voters::{ReplicaKey, VoterSet},
};

impl Raft {
    /// Rejects a vote that was cast under another directory id, and another node's log on a node without peers.
    pub(super) fn check_identity(&self, voted: Option<ReplicaKey>) -> Result<(), RaftError> {
        let local = self.local.key;
        let node = local.id;
        if let Some(voted) = voted.filter(|voted| voted.id == node && *voted != local) {
            return Err(RaftError::OtherDirectory {
                node,
                recorded: voted.directory,
                own: local.directory,
            });
        }
        let has_peers = !self.peers.bootstrap_servers.is_empty()
            || self.config.voters.iter().any(|voter| voter.id != node);
        if !has_peers && !self.voters().contains(local) {
            return Err(RaftError::NotAVoter { node });
        }
        Ok(())
    }

    /// Starts an election immediately on a sole voter. Other voters first wait for an existing leader.
    pub(super) fn maybe_elect(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        match &self.role {
            Role::Unattached { .. } | Role::Follower(_) | Role::Resigned(_)
                if self.is_only_voter() =>
            {
                self.become_prospective(cx)
            }
            Role::Unattached { .. }
            | Role::Follower(_)
            | Role::Resigned(_)
            | Role::Prospective { .. }
            | Role::Candidate { .. }
            | Role::Leader(_)
            | Role::Observer(_) => Ok(()),
        }
    }

    /// The bootstrap election, before the log has a voter set, must be unanimous.
    fn new_votes(&self) -> Votes {
        Votes::new(!self.membership.has_voters())
    }

    pub(super) fn become_prospective(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        if !self.is_voter() {
            self.enter(cx, Role::Observer(None));
            return Ok(());
        }
        if self.lifecycle.is_disk_stalled() && !self.is_only_voter() {
            self.await_disk(cx);
            return Ok(());
        }
        let leader = self.role.leader(self.local.key.id);
        if cx.planted.has(Planted::PRE_VOTE_FORGETS_VOTE) {
            let forgotten = ElectionState {
                voted: None,
                ..self.next_state(self.epoch())
            };
            self.election_store.restore(forgotten);
        }
        let mut votes = self.new_votes();
        if !self.membership.has_voters() {
            votes.require_witnesses(&self.peers.witnesses);
        }
        // A new cluster needs every vote, so a node that withholds its own cannot bootstrap one. Its pre-votes still find a leader.
        let may_bootstrap = !self.peers.was_reset && self.peers.bootstrap_denial.is_none();
        if self.membership.has_voters() || may_bootstrap {
            votes.grant(self.membership.voters(), self.local.key);
        }
        let could_win = votes.are_enough_of(self.membership.voters());
        self.enter(cx, Role::Prospective { leader, votes });
        if could_win {
            self.become_candidate(cx)
        } else {
            Ok(())
        }
    }

    /// Becomes a candidate in the next epoch. Vote requests wait until the self-vote is durable.
    pub(super) fn become_candidate(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        debug_assert!(
            self.bootstrap_denial().is_none(),
            "a node that may not bootstrap wins no pre-vote"
        );
        let last = self.epoch();
        let epoch = last
            .0
            .checked_add(1)
            .map(Epoch)
            .ok_or(RaftError::NoMoreEpochs { epoch: last })?;
        let next = self.next_state(epoch);
        let state = ElectionState {
            voted: Some(self.local.key),
            is_bootstrap_voter: next.is_bootstrap_voter
                || (!self.membership.has_voters() && !self.is_only_voter()),
            ..next
        };
        self.decide(cx, state);
        let votes = self.new_votes();
        self.enter(cx, Role::Candidate { votes });
        self.count_own_vote(cx)
    }

    /// Returns whether a candidate's vote for itself is safe.
    pub(super) fn may_campaign(&self, cx: &RaftContext<'_>) -> bool {
        let is_directory_durable = self.bootstrap.is_directory_durable();
        cx.planted.has(Planted::CHECKPOINT_BEFORE_DATA)
            || self.bootstrap.is_active()
            || (self.election_store.has_own_vote(self.local.key)
                && (is_directory_durable || self.is_only_voter()))
    }

    pub(super) fn count_own_vote(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        if !self.may_campaign(cx) {
            return Ok(());
        }
        if let Role::Candidate { votes } = &mut self.role
            && votes.is_open(self.local.key.id)
        {
            votes.grant(self.membership.voters(), self.local.key);
            // Restart the election timeout, so that a slow disk does not shorten it.
            let until = self.timing.election_deadline(cx.now.instant);
            let deadline = self.timing.role_deadline().map(|_| until);
            self.timing.set_role_deadline(deadline);
        }
        self.maybe_lead(cx)
    }

    pub(super) fn on_election_state_written(
        &mut self,
        cx: &mut RaftContext<'_>,
        completion: Completion,
    ) -> Result<(), RaftError> {
        let path = self.state_path();
        let is_durable = self
            .election_store
            .on_completion(cx.storage, completion)
            .map_err(|fault| RaftError::Storage { path, fault })?;
        if is_durable {
            self.count_own_vote(cx)?;
            self.release_votes();
            self.maybe_finish_bootstrap(cx);
        }
        Ok(())
    }

    /// Becomes leader once elected, when the log is appendable and its directory is durable.
    pub(super) fn maybe_lead(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let Role::Candidate { votes } = &self.role else {
            return Ok(());
        };
        let is_elected = votes.are_enough_of(self.membership.voters());
        let is_directory_durable =
            self.bootstrap.is_directory_durable() || self.bootstrap.is_active();
        if !is_elected || !self.log.is_appendable() || !is_directory_durable {
            return Ok(());
        }
        let leader = Leader::new(self.log.end(), cx.now.instant, votes.granted());
        self.membership.on_leader_seen();
        self.enter(cx, Role::Leader(leader));
        self.maybe_begin(cx)
    }

    /// Appends the epoch's first entries. In a new cluster they include the voter set and the bootstrap records, so the leader
    /// first needs every voter's directory id.
    pub(super) fn maybe_begin(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let Role::Leader(leader) = &self.role else {
            return Ok(());
        };
        if leader.has_begun() || self.awaits_bootstrap() {
            return Ok(());
        }
        let initial_voters = if self.membership.has_voters() {
            None
        } else {
            let mut voters = self.voters().clone().with_directory_of(self.local.key);
            for voter in self.voters().iter() {
                if let Some(directory) = leader.directory_of(voter.id) {
                    let id = voter.id;
                    voters = voters.with_directory_of(ReplicaKey { id, directory });
                }
            }
            if !voters.all_directories_known() {
                return Ok(());
            }
            Some(voters)
        };
        let granting_voters = leader.granting_voters().to_vec();
        self.append_first_entries(cx, granting_voters, initial_voters)
    }

    /// Makes the leader of a new cluster wait for [`Self::bootstrap`] before it appends anything.
    pub(crate) const fn defer_bootstrap(&mut self) {
        self.bootstrap.set_deferred(true);
    }

    /// Returns whether this replica leads a new cluster and waits for [`Self::bootstrap`].
    pub(crate) const fn awaits_bootstrap(&self) -> bool {
        self.bootstrap.is_deferred()
            && !self.membership.has_voters()
            && !self.lifecycle.is_closing()
            && matches!(self.phase, super::Phase::Running)
            && matches!(self.role, Role::Leader(_))
    }

    /// Replaces the configured first records of a new cluster and lets the leader append them.
    pub(crate) fn bootstrap(&mut self, cx: &mut RaftContext<'_>, records: Vec<bytes::Bytes>) {
        self.config.bootstrap_records = records;
        self.bootstrap.set_deferred(false);
        let begun = self.maybe_begin(cx);
        self.finish(cx, begun);
    }

    fn append_first_entries(
        &mut self,
        cx: &mut RaftContext<'_>,
        granting_voters: Vec<NodeId>,
        initial_voters: Option<VoterSet>,
    ) -> Result<(), RaftError> {
        let change = LeaderChange {
            leader: self.local.key.id,
            voters: self.voters().iter().map(|voter| voter.id).collect(),
            granting_voters,
        };
        let mut control = vec![ControlRecord::LeaderChange(change)];
        if let Some(voters) = initial_voters {
            control.push(ControlRecord::current_kraft_version());
            control.push(ControlRecord::Voters(voters.clone()));
            self.membership
                .append(voters, self.log.end(), self.local.key);
        }
        self.append_content(cx, Content::Control(control))?;
        if !self.commits.has_data() && !self.config.bootstrap_records.is_empty() {
            let records = self.config.bootstrap_records.clone();
            self.append_content(cx, Content::Data(records))?;
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.begin(self.log.end());
        }
        if self.bootstrap.is_active() && !self.commits.has_data() {
            // The host has no earlier records to apply, so its first append can share the bootstrap's fsync.
            self.announce();
        }
        self.retry_delayed_fetches(cx);
        Ok(())
    }

    /// Returns the voters in the order of their ids.
    #[must_use]
    pub(crate) const fn voters(&self) -> &VoterSet {
        self.membership.voters()
    }

    pub(super) fn state_path(&self) -> FilePath {
        self.log.dir().join(quorum_state::FILE_NAME)
    }
}
