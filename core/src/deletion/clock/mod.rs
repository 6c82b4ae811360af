//! The time by which state expires, and the time that a node puts on new records.
//!
//! | use | time |
//! | --- | --- |
//! | expiry | the earlier of this node's clock and the majority's: other clocks are a veto, never a substitute |
//! | timestamps | this node's clock, unless most of all nodes have contradicted it since it last jumped ahead |
//! | tokens | this node's clock |
//!
//! Every node reports its clock with each fetch of the metadata log, and the quorum leader returns the time of the majority. Times
//! are kept as offsets from the monotonic clock, so they stay valid without a quorum and through any jump. A delayed message can only
//! make a time earlier.
//!
//! The caller must pass every reading of the driver's clocks to [`Clock::observe`].

mod comparison;
mod conditions;
#[cfg(test)]
mod model;
mod own;

use std::collections::BTreeSet;

use self::{
    comparison::{Comparison, SAMPLE_MS},
    own::OwnClock,
};
use crate::{
    config::{Layers, broker_keys},
    ids::NodeId,
    planted::{Planted, PlantedSet},
    protocol::private::{ClockReading, MajorityTime},
    time::{Instant, Now, Timestamp},
};

/// After a pause of the process, the messages in its sockets have old times.
const PAUSE_MS: u64 = 5_000;
const DRAIN_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
struct Limits {
    tolerance_ms: i64,
    jump_wait_ms: u64,
}

impl Limits {
    /// Returns `None` for an invalid dynamic config, which a controller that does not know the setting may have stored.
    fn read(layers: &Layers<'_>) -> Option<Self> {
        Some(Self {
            tolerance_ms: layers.get(broker_keys::SEEDLOG_CLOCK_TOLERANCE_MS)?,
            jump_wait_ms: (layers.get(broker_keys::SEEDLOG_CLOCK_JUMP_WAIT_MS)?).unsigned_abs(),
        })
    }

    const fn differ(self, one: i64, other: i64) -> bool {
        one.abs_diff(other) > self.tolerance_ms.unsigned_abs()
    }

    /// Returns whether `time` is later than `other` by more than the tolerance.
    const fn is_ahead(self, time: i64, other: i64) -> bool {
        time.saturating_sub(other) > self.tolerance_ms
    }
}

#[derive(Debug)]
pub(crate) struct Clock {
    node_id: NodeId,
    limits: Limits,
    /// `None` before the first input.
    own: Option<OwnClock>,
    started_at: Instant,
    /// Until then, the times in messages are ignored.
    drains_until: Instant,
    /// Until then, the majority's time may rest on readings from before this node's clock jumped ahead.
    outdated_until: Instant,
    /// `Some` on the quorum leader.
    comparison: Option<Comparison>,
    /// As offsets; `None` until the first result since the start.
    majority: Option<MajorityTime>,
    /// The offset for timestamps, while the majority contradicts this node's clock.
    correction: Option<i64>,
    planted: PlantedSet,
}

impl Clock {
    pub(crate) fn new(node_id: NodeId, layers: &Layers<'_>, planted: PlantedSet) -> Self {
        Self {
            node_id,
            limits: Limits::read(layers).expect("static settings are validated"),
            own: None,
            started_at: Instant::NEVER,
            drains_until: Instant::ORIGIN,
            outdated_until: Instant::ORIGIN,
            comparison: None,
            majority: None,
            correction: None,
            planted,
        }
    }

    pub(crate) fn configure(&mut self, layers: &Layers<'_>) {
        if let Some(limits) = Limits::read(layers) {
            self.limits.jump_wait_ms = limits.jump_wait_ms;
        }
    }

    /// Takes the driver's clocks, and returns the time for new records.
    pub(crate) fn observe(&mut self, now: Now) -> Now {
        self.started_at = self.started_at.min(now.instant);
        let own = self.own.get_or_insert_with(|| OwnClock::new(now));
        let before = *own;
        own.observe(now, self.majority.map(|time| time.reached), self.limits);
        let offsets = own.offsets;

        // A paused process has heard nobody, and the messages that it reads next are old.
        if before.seen_at.plus_millis(PAUSE_MS) < now.instant
            && let Some(comparison) = &mut self.comparison
        {
            comparison.on_pause(now.instant);
        }
        let pause_ms = PAUSE_MS.max(self.limits.tolerance_ms.unsigned_abs() / 2);
        if before.seen_at.plus_millis(pause_ms) < now.instant {
            self.drains_until = now.instant.plus_millis(DRAIN_MS);
        }

        if self.limits.is_ahead(offsets.wall, before.offsets.wall) {
            // All clocks may have jumped together, and the clients' too, as after a sleep of their machine.
            self.outdated_until = now.instant.plus_millis(SAMPLE_MS + DRAIN_MS);
            self.correction = None;
        }

        // The two clocks round differently.
        let has_moved = offsets.wall.abs_diff(before.offsets.wall) > 1
            || offsets.steady.abs_diff(before.offsets.steady) > 1;
        if has_moved {
            // A timestamp that is too early can lose a record, so a jump back is judged before the next comparison.
            let is_behind = |time: &MajorityTime| self.limits.is_ahead(time.low, offsets.wall);
            if let Some(time) = self.majority.filter(is_behind) {
                self.adopt(time);
            }
            self.compare(now.instant);
        }

        Now {
            wall: timestamp(self.correction.unwrap_or(offsets.wall), now.instant),
            ..now
        }
    }

    /// Sets the voters and the registered brokers while this node leads the quorum, and `None` otherwise.
    pub(crate) fn set_members(&mut self, now: Instant, members: Option<BTreeSet<NodeId>>) {
        let Some(members) = members else {
            self.comparison = None;
            return;
        };
        let comparison = self.comparison.get_or_insert_with(|| Comparison::new(now));
        comparison.set_members(members);
        self.compare(now);
    }

    /// Takes the clock in a Fetch.
    pub(crate) fn on_follower(&mut self, now: Instant, id: NodeId, reading: ClockReading) {
        if let Some(comparison) = self
            .comparison
            .as_mut()
            .filter(|_| self.drains_until <= now)
        {
            comparison.record(now, id, reading.plus(-millis(now)));
            self.compare(now);
        }
    }

    pub(crate) fn on_leader(&mut self, now: Instant, time: MajorityTime) {
        if self.drains_until <= now {
            self.adopt(time.plus(-millis(now)));
        }
    }

    /// Returns [`Timestamp::NONE`], by which nothing expires, until a majority has confirmed a time.
    pub(crate) fn expiry_time(&self, now: Instant) -> Timestamp {
        let own = self.own.map_or(Timestamp::NONE, |own| {
            timestamp(own.offsets.earliest(), now)
        });
        if self.majority.is_none() && self.planted.has(Planted::UNCONFIRMED_CLOCK_EXPIRES) {
            return own;
        }
        self.reached_time(now).min(own)
    }

    /// Returns the time that a majority has reached, or [`Timestamp::NONE`].
    pub(crate) fn reached_time(&self, now: Instant) -> Timestamp {
        (self.majority).map_or(Timestamp::NONE, |time| timestamp(time.reached, now))
    }

    /// Undoes the correction in a time that [`Self::observe`] has returned.
    pub(crate) fn uncorrected(&self, now: Now) -> Now {
        match self.own.filter(|_| self.correction.is_some()) {
            Some(own) => Now {
                wall: timestamp(own.offsets.wall, now.instant),
                ..now
            },
            None => now,
        }
    }

    /// Returns the clock that this node reports.
    pub(crate) fn reading(&self) -> Option<ClockReading> {
        self.own.map(|own| own.offsets.plus(millis(own.seen_at)))
    }

    /// Returns the time that the quorum leader sends.
    pub(crate) fn majority_time(&self, now: Instant) -> Option<MajorityTime> {
        let majority = self.majority.filter(|_| self.comparison.is_some());
        majority.map(|time| time.plus(millis(now)))
    }

    pub(super) const fn started_at(&self) -> Instant {
        self.started_at
    }

    fn compare(&mut self, now: Instant) {
        let (Some(comparison), Some(own)) = (&mut self.comparison, self.own) else {
            return;
        };
        comparison.record(now, self.node_id, own.offsets);

        let waits = !self.planted.has(Planted::MINORITY_DECIDES_TIME);
        let wait_ms = if waits { self.limits.jump_wait_ms } else { 0 };
        if let Some(time) = comparison.decide(now, self.majority, wait_ms) {
            self.adopt(time);
        }
    }

    fn adopt(&mut self, time: MajorityTime) {
        assert!(time.low <= time.high, "no majority contradicts every clock");
        let Some(own) = self.own else { return };
        self.majority = Some(time);
        // While nodes are down, the range can include the wrong clock. A correction outlasts that.
        let wall = own.offsets.wall;
        let best = (self.correction.unwrap_or(wall)).clamp(time.low, self.latest(time));
        self.correction = self.limits.differ(best, wall).then_some(best);
    }

    /// Returns the latest offset that the majority does not contradict.
    fn latest(&self, time: MajorityTime) -> i64 {
        let jumped = self.own.filter(|own| own.seen_at < self.outdated_until);
        jumped.map_or(time.high, |own| time.high.max(own.offsets.wall))
    }
}

fn timestamp(offset: i64, now: Instant) -> Timestamp {
    Timestamp::from_millis(offset.saturating_add(millis(now)))
}

fn millis(instant: Instant) -> i64 {
    (instant.as_nanos() / 1_000_000).cast_signed()
}

/// Returns `now` as if the wall clock had not been set since `before`.
pub(crate) fn without_jump(before: Now, now: Now) -> Now {
    let elapsed = millis(now.instant) - millis(before.instant);
    let steady = before.wall.as_millis().saturating_add(elapsed);
    // The two clocks round differently.
    if steady.abs_diff(now.wall.as_millis()) <= 1 {
        return now;
    }
    Now {
        wall: Timestamp::from_millis(steady),
        ..now
    }
}
