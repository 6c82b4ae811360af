//! Commits for partitions that a member no longer owns.

use std::collections::BTreeSet;

use seedlog_core::time::{Instant, Now};

use super::{Member, profile::Identity};
use crate::{
    application::{GroupObservation, Offsets, paired_tenure},
    history::PartitionRef,
};

/// A frozen process that still believes in its assignment.
#[derive(Debug)]
pub(super) struct Zombie {
    pub(super) identity: Identity,
    pub(super) offsets: Offsets,
    pub(super) wakes_at: Instant,
}

impl Member {
    /// A group that was deleted starts its epochs again, and a member keeps its ID. If it joins at an epoch that its zombie has
    /// had, the zombie's commit would be a valid request of the new member.
    pub(super) fn end_zombie_of_deleted_group(&mut self) {
        let joined = &self.process.identity;
        let is_valid_again = |it: &mut Zombie| {
            it.identity.member_id == joined.member_id && it.identity.epoch >= joined.epoch
        };
        if let Some(zombie) = self.zombie.take_if(is_valid_again) {
            let tenure = zombie.identity.tenure;
            self.observe(GroupObservation::Ended { tenure });
        }
    }

    /// An asynchronous commit from before a revocation leaves late, with the previous epoch and partitions of several owners.
    pub(super) fn delay_commit(&mut self, now: Now, kept: &BTreeSet<PartitionRef>) {
        let offsets: Offsets = self.fetcher.positions().collect();
        let partition_refs = &offsets.keys().copied().collect::<BTreeSet<_>>() - kept;
        if partition_refs.is_empty() || self.zombie.is_some() || self.stream.one_in(2) {
            return;
        }
        // The claim on the revoked partitions is a tenure of its own.
        let tenure = paired_tenure(self.process.identity.tenure);
        self.observe(GroupObservation::Owns {
            tenure,
            partition_refs,
        });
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
