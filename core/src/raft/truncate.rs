//! Truncates a diverging log suffix, or the whole log when a snapshot replaces it.
//!
//! ```text
//! lower the flushed offset durably ── truncate the log ── drop the entries or load the snapshot
//! ```
//!
//! Meanwhile the replica neither fetches nor starts an election. A leader change does not abort a truncation, because entries that
//! a leader lacked were never committed.

use crate::{ids::Offset, planted::Planted};

use super::{
    Phase, Raft,
    config::RaftContext,
    control::ControlRecord,
    entry::{Content, Entry},
    error::RaftError,
    event::RaftEvent,
    messages::LogPosition,
    snapshot::{Snapshot, SnapshotId},
    voters::VoterSet,
};

#[derive(Debug)]
pub(super) enum Truncation {
    /// Everything from an offset on.
    End(Offset),
    /// The whole log, which the snapshot replaces.
    All(SnapshotId, Box<Snapshot>),
}

impl Raft {
    /// Truncates the diverging suffix, given the leader's diverging epoch and its end offset.
    pub(super) fn truncate_to_leader(
        &mut self,
        cx: &mut RaftContext<'_>,
        leader: LogPosition,
    ) -> Result<(), RaftError> {
        let own_end = self
            .log
            .end_of(leader.epoch)
            .map_or_else(|| self.log.end(), |(_, end)| end);
        let shared = own_end.min(leader.end);
        // Truncate at a batch boundary.
        let end = self
            .commits
            .uncommitted()
            .iter()
            .find(|entry| entry.next_offset > shared)
            .map_or(shared, |entry| entry.base_offset.min(shared));
        if end < self.high_watermark() {
            return Err(RaftError::Diverged {
                committed: self.high_watermark(),
                leader: leader.end,
                epoch: leader.epoch,
            });
        }
        if end < self.log.end() {
            self.log.begin_truncation(cx, Truncation::End(end));
        }
        Ok(())
    }

    /// A planted bug: truncates to the local high watermark.
    pub(super) fn plant_early_truncation(&mut self, cx: &mut RaftContext<'_>) {
        let end = self.high_watermark();
        if cx.planted.has(Planted::TRUNCATE_TO_WATERMARK)
            && self.log.is_open()
            && !self.is_truncating_or_installing()
            && end > 0
            && self.log.end() > end
        {
            self.log.begin_truncation(cx, Truncation::End(end));
        }
    }

    pub(super) fn on_truncated(&mut self, cx: &mut RaftContext<'_>) -> Result<(), RaftError> {
        match self.log.take_truncation() {
            Some(Truncation::End(_)) => {
                self.forget_entries();
                Ok(())
            }
            Some(Truncation::All(id, snapshot)) => {
                self.restore_snapshot(
                    id,
                    *snapshot,
                    cx.planted.has(Planted::SNAPSHOT_KEEPS_OLD_VOTERS),
                );
                self.snapshots.finish_install(cx.storage, id);
                if matches!(self.phase, Phase::Loading(_)) {
                    self.replay_from(cx, id.end_offset)
                } else {
                    Ok(())
                }
            }
            None => Ok(()),
        }
    }

    /// Drops the truncated entries and reverts their voter sets.
    fn forget_entries(&mut self) {
        let end = self.log.end();
        self.commits.truncate(end);
        let latest = self.commits.uncommitted().iter().rev().find_map(voters_of);
        self.membership.truncate(end, latest, &self.config.voters);
    }

    /// Replaces the in-memory state with a snapshot's. `keeps_stale_voters` is a planted bug.
    pub(super) fn restore_snapshot(
        &mut self,
        id: SnapshotId,
        snapshot: Snapshot,
        keeps_stale_voters: bool,
    ) {
        self.commits.restore(id, snapshot.last_timestamp);
        self.membership.restore(snapshot.voters, keeps_stale_voters);
        self.snapshots.restarted();
        self.outbox.emit(RaftEvent::SnapshotLoaded {
            end_offset: id.end_offset,
            epoch: id.epoch,
            records: snapshot.records,
        });
    }
}

pub(super) fn voters_of(entry: &Entry) -> Option<VoterSet> {
    let Content::Control(records) = &entry.content else {
        return None;
    };
    records.iter().rev().find_map(|record| match record {
        ControlRecord::Voters(voters) => Some(voters.clone()),
        ControlRecord::LeaderChange(_)
        | ControlRecord::SnapshotHeader { .. }
        | ControlRecord::SnapshotFooter
        | ControlRecord::KraftVersion { .. } => None,
    })
}
