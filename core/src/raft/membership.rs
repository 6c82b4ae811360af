//! Tracks the latest and the committed voter set, and this replica's status in them.

use super::{ReplicaKey, VoterSet};
use crate::ids::Offset;

#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The latest voter set in the log, committed or not; the configured one until the log has one.
    voters: VoterSet,
    committed: Option<VoterSet>,
    /// Whether the log or a snapshot contains a voter set.
    has_voters: bool,
    /// The offset of the latest voter set, if that removed this replica.
    removed_at: Option<Offset>,
    /// The leader's high watermark when this replica began to fetch into an empty log. A voter set below it that lists this
    /// replica proves that the replica lost its log.
    history_end: Offset,
    /// Whether a leader has confirmed that this replica, whose log is empty, is not a voter.
    is_confirmed_new: bool,
    /// Whether this replica has led, or fetched from a leader, since its start.
    has_had_leader: bool,
    /// Whether the voter set may have changed since the host last looked.
    has_changed: bool,
}

impl Membership {
    pub(super) fn new(voters: VoterSet) -> Self {
        Self {
            voters,
            ..Self::default()
        }
    }

    pub(super) const fn voters(&self) -> &VoterSet {
        &self.voters
    }

    pub(super) const fn has_voters(&self) -> bool {
        self.has_voters
    }

    pub(super) const fn removed_at(&self) -> Option<Offset> {
        self.removed_at
    }

    pub(super) const fn history_end(&self) -> Offset {
        self.history_end
    }

    pub(super) const fn is_confirmed_new(&self) -> bool {
        self.is_confirmed_new
    }

    pub(super) const fn has_had_leader(&self) -> bool {
        self.has_had_leader
    }

    pub(super) const fn committed(&self) -> Option<&VoterSet> {
        self.committed.as_ref()
    }

    /// Puts the voter set at `offset` of the log into effect.
    pub(super) fn append(&mut self, voters: VoterSet, offset: Offset, local: ReplicaKey) {
        let is_removed = self.has_voters && self.voters.contains(local) && !voters.contains(local);
        self.removed_at = is_removed.then_some(offset);
        self.voters = voters;
        self.has_voters = true;
        self.has_changed = true;
    }

    pub(super) fn commit(&mut self, voters: VoterSet) {
        assert!(self.has_voters, "committed a voter set before its append");
        self.committed = Some(voters);
    }

    /// Reverts to the latest uncommitted voter set below `end`, or else the committed one, or else the configured one.
    pub(super) fn truncate(
        &mut self,
        end: Offset,
        latest: Option<VoterSet>,
        configured: &VoterSet,
    ) {
        let known = latest.or_else(|| self.committed.clone());
        self.has_voters = known.is_some();
        self.voters = known.unwrap_or_else(|| configured.clone());
        self.removed_at.take_if(|at| *at >= end);
        self.has_changed = true;
    }

    /// Loads a snapshot's voter set. `keeps_stale` is a planted bug.
    pub(super) fn restore(&mut self, voters: VoterSet, keeps_stale: bool) {
        if !(keeps_stale && self.has_voters) {
            self.voters = voters.clone();
        }
        self.committed = Some(voters);
        self.removed_at = None;
        self.has_voters = true;
        self.has_changed = true;
    }

    pub(super) fn take_changed(&mut self) -> bool {
        self.has_voters && std::mem::take(&mut self.has_changed)
    }

    pub(super) fn on_fetch_into_empty_log(&mut self, high_watermark: Option<Offset>) {
        self.history_end = high_watermark.unwrap_or(0).max(1);
    }

    pub(super) const fn confirm_new(&mut self) {
        self.is_confirmed_new = true;
    }

    pub(super) const fn on_leader_seen(&mut self) {
        self.has_had_leader = true;
    }
}
