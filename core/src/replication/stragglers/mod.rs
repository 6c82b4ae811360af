//! Decides when one follower is so much slower than the others that it leaves the ISR before `replica.lag.time.max.ms`.
//!
//! A *straggler* is the only replica that holds a high watermark back. Under load some follower always is, so the evidence is its
//! *turnaround*: the time from a Fetch response to its next request. That does not grow with the backlog, and it is compared with
//! the turnarounds of the other followers. With `seedlog.replica.stall.timeout.ms` as T:
//!
//! | the straggler | leaves | returns |
//! | --- | --- | --- |
//! | sends no Fetch for T longer than the others | every ISR in which it then straggles | after 10 T in which no row would have removed it |
//! | has long turnarounds that add up to 3 T, less a quarter of the time | the same | the same |
//! | fetches, but not this partition for 3 T | this ISR | once it has fetched its backlog |

#[cfg(test)]
mod model;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::SlotId;
use crate::{
    config::broker_keys,
    ids::{NodeId, Offset},
    planted::{Planted, PlantedSet},
    time::Instant,
};

pub(crate) const STALL_TIMEOUT: &str = broker_keys::SEEDLOG_REPLICA_STALL_TIMEOUT_MS.name();

/// A timeout is counted in reviews, so that a pause of the leader itself counts as one.
const REVIEWS_PER_TIMEOUT: u32 = 5;
const SLOW_TIMEOUTS: u32 = 3;
const PROBATION_TIMEOUTS: u32 = 10;
/// A long turnaround is forgotten after this many times its length.
const DEBT_TIME_FACTOR: u32 = 4;

/// The follower that alone holds a partition's high watermark back, for as long as it stays at one offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Straggler {
    pub(super) node: NodeId,
    pub(super) end: Option<Offset>,
    since: Instant,
    reviewed_at: Instant,
    reviews: u32,
}

impl Straggler {
    pub(super) const fn new(node: NodeId, end: Option<Offset>, now: Instant) -> Self {
        Self {
            node,
            end,
            since: now,
            reviewed_at: now,
            reviews: 0,
        }
    }

    pub(super) const fn on_reviewed(&mut self, now: Instant) {
        self.reviewed_at = now;
        self.reviews += 1;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait,
    /// The follower does not fetch this partition.
    Stuck,
    /// The follower is on probation.
    Slow,
    /// The same, and it sends nothing at all.
    Silent,
}

/// One follower's fetches, over all partitions.
#[derive(Debug, Default)]
struct Follower {
    /// The last response; in the future while a request is being served.
    silent_from: Option<Instant>,
    parked_at: Instant,
    /// The latest first.
    turnarounds: [Duration; 4],
    /// Set if a partition has waited for it in this turnaround: what the other followers needed.
    awaited: Option<Duration>,
    /// When its long turnarounds will be forgotten.
    debt_until: Instant,
    probation_until: Option<Instant>,
    /// The partitions that it may not rejoin during its probation.
    barred: BTreeSet<SlotId>,
    /// It reports that itself, and is not named as slow.
    is_disk_full: bool,
}

impl Follower {
    fn silence(&self, now: Instant) -> Duration {
        self.silent_from.map_or(Duration::MAX, |at| now.since(at))
    }

    fn longest_turnaround(&self) -> Duration {
        self.turnarounds.into_iter().max().unwrap_or_default()
    }
}

/// A leader's record of its followers.
#[derive(Debug, Default)]
pub(crate) struct Stragglers {
    /// Zero turns early removal off.
    timeout: Duration,
    followers: BTreeMap<NodeId, Follower>,
    /// The earliest end of a probation.
    deadline: Option<Instant>,
    has_changed: bool,
    /// The partitions whose topics list throttled replicas.
    throttled: BTreeSet<SlotId>,
    planted: PlantedSet,
}

impl Stragglers {
    pub(crate) fn configure(&mut self, timeout: Duration, now: Instant, planted: PlantedSet) {
        self.planted = planted;
        if std::mem::replace(&mut self.timeout, timeout) != timeout {
            let nodes: Vec<NodeId> = self.slow().collect();
            for node in nodes {
                self.forget(node, now);
            }
        }
    }

    /// A throttle applies only outside the ISR. Below the write rate, it would keep a removed follower out for good.
    pub(crate) fn set_throttled(&mut self, slot: SlotId, is_throttled: bool) {
        if is_throttled {
            self.throttled.insert(slot);
        } else {
            self.throttled.remove(&slot);
        }
    }

    pub(super) fn is_throttled(&self, slot: SlotId) -> bool {
        self.throttled.contains(&slot)
    }

    /// Ends a follower's probation and forgets its past, which says nothing about a new process.
    pub(super) fn forget(&mut self, node: NodeId, now: Instant) {
        if let Some(follower) = self.followers.get_mut(&node) {
            *follower = Follower {
                silent_from: Some(now),
                probation_until: follower.probation_until.map(|_| now),
                barred: std::mem::take(&mut follower.barred),
                ..Follower::default()
            };
            self.update_deadline();
        }
    }

    /// Notes the state of a follower's disk. Its delays on a full disk say nothing about its speed afterwards.
    pub(crate) fn set_disk_full(&mut self, node: NodeId, is_full: bool, now: Instant) {
        if is_full {
            let follower = self.followers.entry(node).or_default();
            self.has_changed |= !std::mem::replace(&mut follower.is_disk_full, true);
        } else if self.has_full_disk(node) {
            self.forget(node, now);
        }
    }

    pub(crate) fn has_full_disk(&self, node: NodeId) -> bool {
        let follower = self.followers.get(&node);
        follower.is_some_and(|follower| follower.is_disk_full)
    }

    /// A Fetch has arrived, whose long poll ends at `deadline`.
    pub(crate) fn on_request(&mut self, node: NodeId, now: Instant, deadline: Instant) {
        let follower = self.followers.entry(node).or_default();
        let before = follower.silent_from.replace(deadline + self.timeout);
        let turnaround = before.map_or(Duration::ZERO, |at| now.since(at));
        follower.turnarounds.rotate_right(1);
        follower.turnarounds[0] = turnaround;
        let awaited = follower.awaited.take();
        if !self.timeout.is_zero() && turnaround > self.interval() {
            self.on_delay(node, turnaround, awaited, now);
        }
    }

    fn on_delay(
        &mut self,
        node: NodeId,
        turnaround: Duration,
        awaited: Option<Duration>,
        now: Instant,
    ) {
        let others = awaited.unwrap_or_else(|| {
            let healthy = self.followers.iter().filter(|(id, it)| {
                **id != node && it.probation_until.is_none() && it.silence(now) < self.probation()
            });
            let turnarounds = healthy.map(|(_, it)| it.longest_turnaround());
            turnarounds.max().unwrap_or_default()
        });
        if turnaround.saturating_sub(self.interval()) <= others.saturating_add(others / 2) {
            return;
        }
        let follower = self.followers.entry(node).or_default();
        // No partition waits for a follower on probation, so each of its turnarounds counts as if one had.
        let is_on_probation = follower.probation_until.is_some();
        if awaited.is_none() && !is_on_probation {
            return;
        }
        // The limit keeps a long illness from outweighing a recovery.
        let debt_max = self.timeout * SLOW_TIMEOUTS * DEBT_TIME_FACTOR;
        let debt = follower.debt_until.since(now) + turnaround.min(self.timeout) * DEBT_TIME_FACTOR;
        follower.debt_until = now + debt.min(debt_max);
        let was_silent = turnaround.saturating_sub(others) >= self.timeout
            || self.planted.has(Planted::HICCUP_RENEWS_PROBATION);
        if debt >= debt_max || is_on_probation && was_silent {
            self.begin_probation(node, now);
        }
    }

    pub(crate) fn on_parked(&mut self, node: NodeId, now: Instant) {
        self.followers.entry(node).or_default().parked_at = now;
    }

    pub(crate) fn on_response(&mut self, node: NodeId, now: Instant) {
        self.followers.entry(node).or_default().silent_from = Some(now);
    }

    /// Returns when a straggler is next due for [`Self::review`].
    pub(super) fn review_at(&self, straggler: &Straggler) -> Option<Instant> {
        let last = (!self.timeout.is_zero()).then_some(straggler.reviewed_at)?;
        if straggler.reviews >= SLOW_TIMEOUTS * REVIEWS_PER_TIMEOUT {
            // It probably has to stay, in many partitions.
            return Some(last + self.timeout);
        }
        if straggler.reviews > 0 || !self.is_slow(straggler.node) {
            return Some(last + self.interval());
        }
        // A slow follower costs each further partition only a short silence, which may have begun earlier.
        let silent_from = self.followers[&straggler.node].silent_from;
        Some(last.max(silent_from.unwrap_or(last).min(last) + self.interval() / 5))
    }

    /// Judges a straggler against other followers of its partition.
    pub(super) fn review(
        &mut self,
        straggler: &Straggler,
        others: &[NodeId],
        now: Instant,
    ) -> Verdict {
        assert!(
            !others.contains(&straggler.node),
            "a straggler is not its own measure"
        );
        let others = others
            .iter()
            .filter_map(|node| self.followers.get(node))
            .map(|it| it.longest_turnaround().max(it.silence(now)))
            .max()
            .unwrap_or_default();

        // Only the time in which this partition has waited counts against the follower.
        let follower = self.followers.entry(straggler.node).or_default();
        let silence = follower.silence(now).min(now.since(straggler.since));
        follower.awaited = (!silence.is_zero()).then_some(others);

        // If all followers are slow, the cause is the leader or the load, and a smaller ISR would not help.
        let excess = if self.planted.has(Planted::STRAGGLER_JUDGED_ALONE) {
            silence
        } else {
            silence.saturating_sub(others)
        };
        if straggler.reviews >= REVIEWS_PER_TIMEOUT && excess >= self.timeout {
            self.begin_probation(straggler.node, now);
            Verdict::Silent
        } else if follower.probation_until.is_some() {
            Verdict::Slow
        } else if straggler.reviews >= SLOW_TIMEOUTS * REVIEWS_PER_TIMEOUT
            && straggler.end.is_some()
            // A fetch that names the partition would not have waited.
            && follower.parked_at > straggler.since + self.timeout
        {
            Verdict::Stuck
        } else {
            Verdict::Wait
        }
    }

    /// Records that a slow follower stays out of a partition's ISR until [`Self::pop_released`] returns it.
    pub(super) fn bar(&mut self, node: NodeId, slot: SlotId) {
        self.followers.entry(node).or_default().barred.insert(slot);
    }

    /// Ends one probation that is over. `is_barred` tells whether this broker still keeps a follower out of a partition's ISR.
    pub(super) fn pop_released(
        &mut self,
        now: Instant,
        is_barred: impl Fn(NodeId, SlotId) -> bool,
    ) -> Option<(NodeId, BTreeSet<SlotId>)> {
        while self.deadline.is_some_and(|at| at <= now) {
            let mut followers = self.followers.iter_mut();
            let (&node, follower) = followers
                .find(|(_, it)| it.probation_until == self.deadline)
                .expect("the deadline is the end of a probation");
            follower.barred.retain(|slot| is_barred(node, *slot));
            let is_silent = follower.silence(now) > self.timeout && !self.timeout.is_zero();
            if is_silent && !follower.barred.is_empty() {
                self.begin_probation(node, now);
                continue;
            }
            (follower.probation_until, follower.debt_until) = (None, now);
            let barred = std::mem::take(&mut follower.barred);
            self.has_changed = true;
            self.update_deadline();
            return Some((node, barred));
        }
        None
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Iterates over the followers on probation.
    pub(crate) fn slow(&self) -> impl Iterator<Item = NodeId> {
        let nodes = self.followers.keys().copied();
        nodes.filter(|node| self.is_slow(*node))
    }

    /// Returns whether [`Self::slow`] has changed since the last call.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    fn is_slow(&self, node: NodeId) -> bool {
        let follower = self.followers.get(&node);
        follower.is_some_and(|it| it.probation_until.is_some())
    }

    fn begin_probation(&mut self, node: NodeId, now: Instant) {
        let until = now + self.probation();
        let follower = self.followers.entry(node).or_default();
        self.has_changed |= follower.probation_until.replace(until).is_none();
        self.update_deadline();
    }

    fn update_deadline(&mut self) {
        let ends = self.followers.values().filter_map(|it| it.probation_until);
        self.deadline = ends.min();
    }

    fn interval(&self) -> Duration {
        self.timeout / REVIEWS_PER_TIMEOUT
    }

    fn probation(&self) -> Duration {
        self.timeout * PROBATION_TIMEOUTS
    }
}
