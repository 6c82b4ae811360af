//! The deadlines of promotions, and the leases of the commands that copy records after a cutover.
//!
//! They are monotonic times of the active controller, so no wall clock can extend them. A new controller knows none: it cancels
//! every promotion, and gives a lease to the first command that asks. That command's writes check their offsets anyway.

use std::collections::BTreeMap;

use crate::{
    controller::{
        decide::{ApiError, links::invalid},
        image::MetadataImage,
    },
    ids::Uuid,
    protocol::private::linking::CheckpointUpdate,
    time::Instant,
};

#[derive(Debug, Default)]
pub(super) struct LinkLeases {
    promotions: BTreeMap<Promotion, Instant>,
    /// When to cancel the promotions of earlier controllers.
    sweep_at: Option<Instant>,
    /// By link.
    copies: BTreeMap<Uuid, Lease>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Promotion {
    link: Uuid,
    /// `None` for the whole link, with the topics that it gains meanwhile.
    topic: Option<Uuid>,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    owner: u64,
    expires: Instant,
}

impl LinkLeases {
    pub(super) fn begin(now: Instant, image: &MetadataImage) -> Self {
        Self {
            sweep_at: image.links.all().next().map(|_| now),
            ..Self::default()
        }
    }

    pub(super) fn on_promote(&mut self, link: Uuid, topics: Option<&[Uuid]>, deadline: Instant) {
        if let Some(topics) = topics {
            for &topic in topics {
                let topic = Some(topic);
                self.promotions.insert(Promotion { link, topic }, deadline);
            }
        } else {
            self.promotions.retain(|earlier, _| earlier.link != link);
            self.promotions
                .insert(Promotion { link, topic: None }, deadline);
        }
    }

    /// Takes, renews or releases a link's lease.
    pub(super) fn on_checkpoint(
        &mut self,
        now: Instant,
        link: Uuid,
        update: &CheckpointUpdate,
    ) -> Result<(), ApiError> {
        self.copies.retain(|_, lease| lease.expires > now);
        let holder = self.copies.get(&link).map(|lease| lease.owner);
        if holder.is_some_and(|owner| owner != update.owner) {
            return Err(invalid(format!(
                "Another copy-back or late-records command runs for this link. If it was killed, try again in {} s.",
                CheckpointUpdate::LEASE_MS / 1_000
            )));
        }
        if update.is_last {
            self.copies.remove(&link);
        } else {
            let lease = Lease {
                owner: update.owner,
                expires: now.plus_millis(CheckpointUpdate::LEASE_MS),
            };
            self.copies.insert(link, lease);
        }
        Ok(())
    }

    pub(super) fn has_promotion_ended(
        &self,
        now: Instant,
        link: Uuid,
        topic: Option<Uuid>,
    ) -> bool {
        let deadline = |topic| self.promotions.get(&Promotion { link, topic });
        deadline(topic)
            .or_else(|| deadline(None))
            .is_none_or(|deadline| *deadline <= now)
    }

    /// Call this once the promotions that have ended are cancelled.
    pub(super) fn forget_ended(&mut self, now: Instant) {
        self.sweep_at = None;
        self.promotions.retain(|_, deadline| *deadline > now);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.promotions.values().copied().chain(self.sweep_at).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: Uuid = Uuid([1; 16]);
    const TOPIC: Uuid = Uuid([2; 16]);
    const OTHER: Uuid = Uuid([3; 16]);

    const fn at(millis: u64) -> Instant {
        Instant::ORIGIN.plus_millis(millis)
    }

    #[test]
    fn later_promotion_of_another_topic_extends_no_deadline() {
        let mut leases = LinkLeases::default();
        assert!(leases.has_promotion_ended(at(0), LINK, Some(TOPIC)));
        leases.on_promote(LINK, Some(&[TOPIC]), at(10));
        leases.on_promote(LINK, Some(&[OTHER]), at(50));
        assert_eq!(leases.deadline(), Some(at(10)));
        let ended = [TOPIC, OTHER].map(|id| leases.has_promotion_ended(at(10), LINK, Some(id)));
        assert_eq!(ended, [true, false]);

        leases.on_promote(LINK, None, at(20));
        assert!(!leases.has_promotion_ended(at(19), LINK, Some(TOPIC)));
        assert!(leases.has_promotion_ended(at(20), LINK, Some(OTHER)));
        leases.forget_ended(at(20));
        assert_eq!(leases.deadline(), None);
    }

    #[test]
    fn second_copy_is_rejected_until_the_first_ends_or_falls_silent() {
        let mut leases = LinkLeases::default();
        let mut is_accepted = |millis, owner, is_last| {
            let update = CheckpointUpdate {
                owner,
                checkpoints: Vec::new(),
                is_last,
            };
            leases.on_checkpoint(at(millis), LINK, &update).is_ok()
        };
        assert!(is_accepted(0, 1, false));
        assert!(!is_accepted(1, 2, false));
        assert!(is_accepted(2, 1, true));
        assert!(is_accepted(3, 2, false));
        assert!(!is_accepted(CheckpointUpdate::LEASE_MS, 1, false));
        assert!(is_accepted(CheckpointUpdate::LEASE_MS + 3, 1, false));
    }
}
