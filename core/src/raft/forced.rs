//! A quorum that an operator forced onto one replica, and how it fences the replicas of the old quorum.
//!
//! Forcing is one atomic write: a snapshot that lists a single voter, far beyond every epoch and offset of the old quorum. The
//! epoch gap is the fence, so neither the wire nor the disk needs a new format:
//!
//! - A replica whose epoch is [`EPOCH_GAP`] or more ahead of its log is *superseded*. It neither votes nor stands for election
//!   until it has replaced its log with the leader's snapshot. The epoch is durable, so this survives a restart.
//! - No request may open such a gap, or one bad request would disable a quorum. Replicas learn the epoch from responses.
//! - The first election after a start waits briefly for all voters, so that two old disks hear from the forced one in time.

use crate::ids::{Epoch, Offset};

use super::{
    Raft, config::RaftContext, error::RaftError, messages::PeerRequest, role::Role,
    snapshot::SnapshotId,
};

/// More elections than a replica can miss.
const EPOCH_GAP: i32 = 1 << 20;
/// More records than a replica can miss.
const OFFSET_GAP: Offset = 1 << 32;
/// How long the first pre-vote that has a majority waits for the other voters.
const FIRST_PRE_VOTE_WAIT_MS: u64 = 250;

fn is_beyond_gap(epoch: Epoch, known: Epoch) -> bool {
    epoch.0.saturating_sub(known.0) >= EPOCH_GAP
}

/// Returns the id of a forced snapshot: a whole gap beyond an old replica that is a whole gap ahead of this one.
///
/// The offset is at least the wall clock. Logs that were forced separately then share no offset, so they cannot mix unnoticed.
pub(super) fn snapshot_id(epoch: Epoch, log_end: Offset, wall_ms: i64) -> Option<SnapshotId> {
    Some(SnapshotId {
        end_offset: log_end.checked_add(2 * OFFSET_GAP)?.max(wall_ms),
        epoch: Epoch(epoch.0.checked_add(2 * EPOCH_GAP)?),
    })
}

impl Raft {
    /// Returns whether this replica knows of a forced quorum that its log predates.
    pub(super) fn is_superseded(&self) -> bool {
        is_beyond_gap(self.epoch(), self.last_position().epoch)
    }

    /// Returns whether `offset` is of a log that a forced quorum has superseded, and a restart would not forget that.
    pub(crate) fn is_superseded_offset(&self, offset: Offset) -> bool {
        is_beyond_gap(
            self.election_store.durable().epoch,
            self.last_position().epoch,
        ) && offset < self.log.end().saturating_add(OFFSET_GAP)
    }

    /// Returns whether a request's epoch is so far ahead that it could make this replica appear superseded.
    pub(super) fn opens_epoch_gap(&self, request: &PeerRequest) -> bool {
        let epoch = match request {
            PeerRequest::Vote(request) => request.epoch,
            PeerRequest::BeginQuorumEpoch(request) => request.epoch,
            PeerRequest::EndQuorumEpoch(request) => request.epoch,
            PeerRequest::Fetch(_) | PeerRequest::FetchSnapshot(_) => return false,
        };
        epoch.0.saturating_sub(self.epoch().0) >= EPOCH_GAP / 4
    }

    /// Returns whether a snapshot beyond the log was forced, and so need not have come from a leader.
    pub(super) fn is_forced_snapshot(&self, id: SnapshotId) -> bool {
        is_beyond_gap(id.epoch, self.log.latest_epoch().unwrap_or_default())
    }

    /// Returns the epoch of a forced snapshot that `quorum-state` does not know yet.
    pub(super) fn forced_epoch(&self, stored: Epoch) -> Option<Epoch> {
        let id = self.snapshots.latest()?;
        let is_unused = self.voters().len() == 1 && self.log.end() == id.end_offset;
        (is_unused && is_beyond_gap(id.epoch, stored)).then_some(id.epoch)
    }

    /// Stands for election. Before the first leader since the start, voters that have not responded get a little longer.
    pub(super) fn on_pre_vote_won(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        let is_complete = matches!(&self.role, Role::Prospective { votes, .. }
            if !self.voters().iter().any(|voter| votes.is_open(voter.id)));
        if is_complete || self.membership.has_had_leader() {
            return self.become_candidate(cx);
        }
        let until = cx.now.instant.plus_millis(FIRST_PRE_VOTE_WAIT_MS);
        let current = self.timing.role_deadline().unwrap_or(until);
        self.timing.set_role_deadline(Some(current.min(until)));
        Ok(())
    }
}
