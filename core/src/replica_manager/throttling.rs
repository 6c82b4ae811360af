//! The follower's side of the replication throttle: a replica leaves the fetch session while its budget is overdrawn.

use std::collections::BTreeSet;

use super::Env;
use crate::{
    replication::{ByteRateLimiter, Delivery, Partition, RateLimit, SlotId},
    time::Instant,
};

#[derive(Debug)]
pub(super) struct FetchThrottle {
    throttle: ByteRateLimiter,
    /// Throttled replicas that are below the leader's high watermark. One that has reached it may hold it back, and is exempt.
    lagging: BTreeSet<SlotId>,
    paused: BTreeSet<SlotId>,
    resume_at: Option<Instant>,
}

impl FetchThrottle {
    pub(super) const NEW: Self = Self {
        throttle: ByteRateLimiter::NEW,
        lagging: BTreeSet::new(),
        paused: BTreeSet::new(),
        resume_at: None,
    };

    /// Charges a response that the replica has appended.
    pub(super) fn on_fetched(&mut self, env: &Env<'_>, partition: &Partition, delivery: &Delivery) {
        self.forget(delivery.slot);
        if let Some(limit) = limit(env, partition) {
            self.throttle
                .charge(env.io.now.instant, limit, delivery.response.records.len());
            if partition.log().end() < delivery.response.high_watermark {
                self.lagging.insert(delivery.slot);
            }
        }
    }

    /// Returns whether a replica must wait; [`Self::resumed`] returns it later.
    pub(super) fn pauses(&mut self, env: &Env<'_>, slot: SlotId, partition: &Partition) -> bool {
        if self.lagging.contains(&slot)
            && let Some(limit) = limit(env, partition)
            && let Err(at) = self.throttle.credit(env.io.now.instant, limit)
        {
            self.paused.insert(slot);
            self.resume_at = Some(self.resume_at.unwrap_or(at).min(at));
            return true;
        }
        false
    }

    pub(super) fn resumed(&mut self, now: Instant) -> BTreeSet<SlotId> {
        match self.resume_at.take_if(|at| *at <= now) {
            Some(_) => std::mem::take(&mut self.paused),
            None => BTreeSet::new(),
        }
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.lagging.remove(&slot);
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.resume_at
    }
}

fn limit(env: &Env<'_>, partition: &Partition) -> Option<RateLimit> {
    env.cluster()
        .replication_limit(partition, partition.assignment().local)
}
