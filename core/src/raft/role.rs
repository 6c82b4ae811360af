//! Defines the Raft roles and the state that each one owns.

use std::collections::BTreeSet;

use crate::{
    ids::{NodeId, Offset},
    time::Instant,
};

use super::{
    install::Download,
    leader::Leader,
    quorum_state::ElectionState,
    voters::{ReplicaKey, VoterSet},
};

/// A replica's role. The transitions are the table in the [module's documentation](super).
#[derive(Debug)]
pub(super) enum Role {
    /// A voter that knows no leader it could follow.
    Unattached {
        /// The leader of this epoch, if it is known but not in the voter set.
        leader: Option<NodeId>,
    },
    /// A voter that follows the leader of this epoch.
    Follower(FollowerState),
    /// A voter that requests pre-votes, without bumping the epoch or voting (KIP-996).
    Prospective {
        /// The last leader known in this epoch.
        leader: Option<NodeId>,
        votes: Votes,
    },
    /// A voter that has voted for itself in this epoch.
    Candidate {
        votes: Votes,
    },
    Leader(Leader),
    /// A voter that led this epoch, or may have before a restart. Peers may hold entries of the epoch that it has lost, so it
    /// neither leads this epoch again nor votes for another candidate in it.
    Resigned(ResignedState),
    /// Not a voter according to its own log. It votes only for a candidate whose later log lists it.
    Observer(Option<FollowerState>),
}

/// The state of a voter or observer that fetches from a known leader.
#[derive(Debug)]
pub(super) struct FollowerState {
    leader: NodeId,
    /// Whether the leader has responded to a fetch.
    has_fetched: bool,
    /// Whether the last fetch was lost. The next one does not wait, or connections that break more often than a long poll ends
    /// would depose a live leader.
    is_retry: bool,
    /// The leader's high watermark, taken only from non-diverging responses.
    high_watermark: Option<Offset>,
    /// When the last fetch was sent.
    fetch_sent_at: Option<Instant>,
    /// When the last fetch that reported a high watermark was sent.
    high_watermark_at: Option<Instant>,
    /// The snapshot being fetched.
    download: Option<Download>,
}

impl FollowerState {
    pub(super) const fn new(leader: NodeId) -> Self {
        Self {
            leader,
            has_fetched: false,
            is_retry: false,
            high_watermark: None,
            fetch_sent_at: None,
            high_watermark_at: None,
            download: None,
        }
    }

    pub(super) const fn leader(&self) -> NodeId {
        self.leader
    }

    pub(super) const fn set_fetched(&mut self, has_fetched: bool) {
        self.has_fetched = has_fetched;
    }

    pub(super) const fn on_fetch_lost(&mut self) {
        self.is_retry = true;
    }

    /// Returns whether the fetch that is sent now repeats a lost one.
    pub(super) fn begin_fetch(&mut self, now: Instant) -> bool {
        self.fetch_sent_at = Some(now);
        std::mem::take(&mut self.is_retry)
    }

    pub(super) fn update_high_watermark(&mut self, reported: Option<Offset>) {
        self.high_watermark = self.high_watermark.max(reported);
        if reported.is_some() {
            self.high_watermark_at = self.fetch_sent_at;
        }
    }

    /// A replica that needs a snapshot is behind, whatever the leader reported before.
    pub(super) fn set_download(&mut self, download: Download) {
        self.high_watermark = None;
        self.download = Some(download);
    }

    pub(super) const fn take_download(&mut self) -> Option<Download> {
        self.download.take()
    }
}

/// The EndQuorumEpoch requests of a resigned leader. Empty after a restart.
#[derive(Debug, Default)]
pub(super) struct ResignedState {
    preferred: Vec<ReplicaKey>,
    unacknowledged: BTreeSet<NodeId>,
}

impl ResignedState {
    pub(super) fn new(preferred: Vec<ReplicaKey>) -> Self {
        Self {
            unacknowledged: preferred.iter().map(|key| key.id).collect(),
            preferred,
        }
    }

    pub(super) fn preferred(&self) -> &[ReplicaKey] {
        &self.preferred
    }

    pub(super) const fn unacknowledged(&self) -> &BTreeSet<NodeId> {
        &self.unacknowledged
    }

    pub(super) fn acknowledge(&mut self, voter: NodeId) {
        self.unacknowledged.remove(&voter);
    }
}

impl Role {
    /// Returns the role in which a replica starts.
    ///
    /// A self-vote means that it was a candidate and perhaps the leader. A leader does not persist its own id, because the vote
    /// already protects the epoch and that saves a write.
    #[must_use]
    pub(super) fn at_start(state: &ElectionState, voters: &VoterSet, local: ReplicaKey) -> Self {
        if !voters.contains(local) {
            return Self::Observer(state.leader.map(FollowerState::new));
        }
        if state.voted == Some(local) || state.leader == Some(local.id) {
            return Self::Resigned(ResignedState::default());
        }
        match state.leader {
            Some(leader) if voters.get(leader).is_some() => {
                Self::Follower(FollowerState::new(leader))
            }
            leader => Self::Unattached { leader },
        }
    }

    const fn follower(&self) -> Option<&FollowerState> {
        match self {
            Self::Follower(state) | Self::Observer(Some(state)) => Some(state),
            _ => None,
        }
    }

    pub(super) const fn follower_mut(&mut self) -> Option<&mut FollowerState> {
        match self {
            Self::Follower(state) | Self::Observer(Some(state)) => Some(state),
            _ => None,
        }
    }

    /// For requests to the leader and their responses. No request outlives the role that sent it.
    pub(super) const fn expect_follower(&mut self) -> &mut FollowerState {
        self.follower_mut().expect("only a follower fetches")
    }

    pub(super) fn has_fetched(&self) -> bool {
        self.follower().is_some_and(|state| state.has_fetched)
    }

    pub(super) fn leader_high_watermark(&self) -> Option<Offset> {
        self.follower()?.high_watermark
    }

    /// Returns a time at which the leader had committed no more than [`Self::leader_high_watermark`].
    pub(super) fn high_watermark_at(&self) -> Option<Instant> {
        self.follower()?.high_watermark_at
    }

    pub(super) fn download(&self) -> Option<&Download> {
        self.follower()?.download.as_ref()
    }

    /// Turns a follower into an observer, or the reverse, and keeps its fetch state.
    pub(super) fn toggle_voter(&mut self) {
        *self = match std::mem::replace(self, Self::Observer(None)) {
            Self::Follower(state) => Self::Observer(Some(state)),
            Self::Observer(Some(state)) => Self::Follower(state),
            other => unreachable!("{} follows no leader", other.name()),
        };
    }

    #[must_use]
    pub(super) const fn leader(&self, local: NodeId) -> Option<NodeId> {
        match self {
            Self::Leader(_) => Some(local),
            Self::Follower(state) | Self::Observer(Some(state)) => Some(state.leader),
            Self::Unattached { leader } | Self::Prospective { leader, .. } => *leader,
            Self::Candidate { .. } | Self::Observer(None) | Self::Resigned(_) => None,
        }
    }

    /// Returns whether this role leads or follows. Other roles may still name a dead leader.
    #[must_use]
    pub(super) const fn is_led(&self) -> bool {
        matches!(
            self,
            Self::Leader(_) | Self::Follower(_) | Self::Observer(Some(_))
        )
    }

    /// Returns whether this role gives way to a leader of its own epoch.
    #[must_use]
    pub(super) const fn may_follow(&self) -> bool {
        match self {
            Self::Unattached { .. }
            | Self::Prospective { .. }
            | Self::Candidate { .. }
            | Self::Resigned(_)
            | Self::Observer(None) => true,
            Self::Follower(_) | Self::Leader(_) | Self::Observer(Some(_)) => false,
        }
    }

    /// Returns Kafka's name of the role.
    #[must_use]
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Unattached { .. } => "Unattached",
            Self::Follower(_) => "Follower",
            Self::Prospective { .. } => "Prospective",
            Self::Candidate { .. } => "Candidate",
            Self::Leader(_) => "Leader",
            Self::Resigned(_) => "Resigned",
            Self::Observer(_) => "Observer",
        }
    }
}

/// Votes received in one election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Votes {
    granted: BTreeSet<NodeId>,
    rejected: BTreeSet<NodeId>,
    /// The bootstrap election is unanimous, or a majority that lost its disks could bootstrap a second cluster.
    needs_all: bool,
    /// Bootstrap servers that must agree in addition to the voters.
    witnesses: Vec<NodeId>,
}

impl Votes {
    #[must_use]
    pub(super) fn new(needs_all: bool) -> Self {
        Self {
            needs_all,
            ..Self::default()
        }
    }

    /// Counts a vote only if both node id and directory id match a voter.
    pub(super) fn grant(&mut self, voters: &VoterSet, from: ReplicaKey) {
        if voters.contains(from) {
            self.granted.insert(from.id);
        }
    }

    pub(super) fn require_witnesses(&mut self, witnesses: &[NodeId]) {
        self.witnesses = witnesses.to_vec();
    }

    /// Notes a bootstrap server's pre-vote, which counts only if that server is a witness.
    pub(super) fn confirm(&mut self, server: NodeId) {
        self.granted.insert(server);
    }

    pub(super) fn reject(&mut self, from: NodeId) {
        self.rejected.insert(from);
    }

    /// Returns whether a voter has not responded yet.
    #[must_use]
    pub(super) fn is_open(&self, voter: NodeId) -> bool {
        !self.granted.contains(&voter) && !self.rejected.contains(&voter)
    }

    fn needed(&self, voters: &VoterSet) -> usize {
        if self.needs_all {
            voters.len()
        } else {
            voters.majority()
        }
    }

    /// Returns whether enough of the voter set has granted its vote: a majority, or all where all are needed.
    #[must_use]
    pub(super) fn are_enough_of(&self, voters: &VoterSet) -> bool {
        let granted = voters
            .iter()
            .filter(|voter| self.granted.contains(&voter.id));
        !voters.is_empty()
            && granted.count() >= self.needed(voters)
            && self.witnesses.iter().all(|id| self.granted.contains(id))
    }

    /// Returns whether too many voters have rejected the candidate for it to win.
    #[must_use]
    pub(super) fn are_lost(&self, voters: &VoterSet) -> bool {
        let left = voters
            .iter()
            .filter(|voter| !self.rejected.contains(&voter.id));
        left.count() < self.needed(voters)
    }

    /// Returns the voters that granted their votes, without bootstrap servers.
    #[must_use]
    pub(super) fn granted(&self) -> Vec<NodeId> {
        self.granted.range(NodeId(0)..).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::{Epoch, Uuid},
        raft::voters::Voter,
    };

    fn key(id: i32, directory: u8) -> ReplicaKey {
        ReplicaKey {
            id: NodeId(id),
            directory: Uuid([directory; 16]),
        }
    }

    fn voters(ids: impl IntoIterator<Item = i32>) -> VoterSet {
        VoterSet::new(
            ids.into_iter()
                .map(|id| Voter::without_endpoints(NodeId(id), Some(key(id, 1).directory))),
        )
    }

    #[test]
    fn vote_of_a_non_voter_or_of_another_disk_is_not_counted() {
        let set = voters(1..=3);
        let mut votes = Votes::default();
        votes.grant(&set, key(1, 1));
        votes.grant(&set, key(1, 1));
        votes.grant(&set, key(2, 9));
        votes.grant(&set, key(7, 1));
        assert!(!votes.are_enough_of(&set));
        votes.grant(&set, key(3, 1));
        assert!(votes.are_enough_of(&set));
        assert_eq!(votes.granted(), [NodeId(1), NodeId(3)]);
    }

    #[test]
    fn bootstrap_election_needs_every_vote() {
        let set = voters(1..=3);
        let mut votes = Votes::new(true);
        votes.grant(&set, key(1, 1));
        votes.grant(&set, key(3, 1));
        assert!(!votes.are_enough_of(&set));
        assert!(!votes.are_lost(&set));
        assert!(votes.is_open(NodeId(2)));
        votes.reject(NodeId(2));
        assert!(votes.are_lost(&set));
    }

    #[test]
    fn election_is_lost_once_no_majority_is_left() {
        let set = voters(1..=3);
        let mut votes = Votes::new(false);
        votes.reject(NodeId(2));
        assert!(!votes.are_lost(&set));
        votes.reject(NodeId(3));
        assert!(votes.are_lost(&set));
    }

    #[test]
    fn empty_voter_set_has_no_majority() {
        assert!(!Votes::default().are_enough_of(&VoterSet::default()));
    }

    #[test]
    fn role_at_start_follows_from_the_durable_state() {
        let local = key(1, 1);
        let set = voters(1..=3);
        let start = |leader: Option<i32>, voted: Option<ReplicaKey>| {
            let state = ElectionState {
                epoch: Epoch(4),
                leader: leader.map(NodeId),
                voted,
                is_bootstrap_voter: false,
            };
            let role = Role::at_start(&state, &set, local);
            (role.name(), role.leader(local.id))
        };
        assert_eq!(start(None, Some(local)), ("Resigned", None));
        assert_eq!(start(Some(1), None), ("Resigned", None));
        assert_eq!(start(Some(2), None), ("Follower", Some(NodeId(2))));
        assert_eq!(start(Some(9), None), ("Unattached", Some(NodeId(9))));
        assert_eq!(start(None, Some(key(2, 1))), ("Unattached", None));
        let others = voters(2..=4);
        let observer = Role::at_start(&ElectionState::default(), &others, local);
        assert!(matches!(observer, Role::Observer(None)));
    }
}
