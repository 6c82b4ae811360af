//! Commits for partitions that a member no longer owns.

use std::collections::BTreeSet;

use seedlog_core::time::{Instant, Now};

use super::{Member, profile::Identity};
use crate::{
    application::{GroupObservation, Offsets, paired_tenure},
    history::Place,
};

/// A frozen process that still believes in its assignment.
#[derive(Debug)]
pub(super) struct Zombie {
    pub(super) identity: Identity,
    pub(super) offsets: Offsets,
    pub(super) wakes_at: Instant,
}

impl Member {
    /// An asynchronous commit from before a revocation leaves late, with the previous epoch and partitions of several owners.
    pub(super) fn delay_commit(&mut self, now: Now, kept: &BTreeSet<Place>) {
        let offsets: Offsets = self.fetcher.positions().collect();
        let places = &offsets.keys().copied().collect::<BTreeSet<_>>() - kept;
        if places.is_empty() || self.zombie.is_some() || self.stream.one_in(2) {
            return;
        }
        // The claim on the revoked partitions is a tenure of its own.
        let tenure = paired_tenure(self.process.identity.tenure);
        self.observe(GroupObservation::Owns { tenure, places });
        self.zombie = Some(Zombie {
            identity: Identity {
                tenure,
                ..self.process.identity.clone()
            },
            offsets,
            wakes_at: now.instant.plus_millis(self.stream.within(500..=5_000)),
        });
    }
}
