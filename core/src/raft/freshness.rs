//! Tracks the latest time at which this replica is known to have had every committed record.
//!
//! | role | that time |
//! | --- | --- |
//! | follower or observer | when it sent the last Fetch whose high watermark it has reached; a response may be delayed for any time |
//! | leader | when a majority had last fetched |
//! | leader that is the only voter | always |
//!
//! A deposed leader's responses count until check-quorum makes it resign.

use super::{Raft, role::Role};
use crate::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Freshness {
    current_at: Option<Instant>,
    /// While this replica leads: when a majority had last fetched.
    contact: Option<Instant>,
    /// Fetches that arrive earlier may have waited in a socket while this process was paused and the voters elected a successor.
    trusted_from: Instant,
}

impl Freshness {
    /// Returns `None` until the replica has caught up for the first time.
    pub(crate) const fn current_at(&self) -> Option<Instant> {
        self.current_at
    }

    /// Call this after every input of the replica, once its committed records are applied.
    pub(crate) fn observe(&mut self, raft: &Raft, now: Instant) {
        let previous = self.contact.take();
        let proven = match &raft.role {
            Role::Leader(leader) if raft.is_leader() => {
                self.contact = leader.majority_contact(raft.voters(), raft.local.key);
                if let Some((previous, contact)) = previous.zip(self.contact)
                    && contact > raft.timing.fetch_deadline(previous)
                {
                    self.trusted_from = raft.timing.fetch_deadline(contact);
                }
                Some(self.contact.unwrap_or(Instant::NEVER)).filter(|at| *at >= self.trusted_from)
            }
            role => role.high_watermark_at().filter(|_| raft.is_caught_up()),
        };
        self.current_at = self.current_at.map(|at| at.min(now)).max(proven);
    }
}
