//! The time by which state expires, and the correction of a wall clock that the other nodes contradict.
//!
//! Every node reports its clock with each fetch of the metadata log, and the quorum leader returns the time of the majority. Times
//! are kept as offsets from the monotonic clock, so they stay valid without a quorum and through any jump. A delayed message can only
//! make a time earlier.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    config::Layers,
    ids::NodeId,
    protocol::{
        clock::{ClockReading, MajorityTime},
        health::{Condition, ConditionKind},
    },
    time::{Instant, Now, Timestamp},
};

/// A node that has not fetched for this long no longer counts.
const SAMPLE_MS: u64 = 10_000;
/// After a pause of the process, the messages in its sockets have old times.
const PAUSE_MS: u64 = 5_000;
const DRAIN_MS: u64 = 1_000;
/// With fewer voters, one of them would decide alone, so the brokers' clocks count too.
const VOTERS_MIN: usize = 3;
const SAMPLES_MAX: usize = 1_000;

/// The nodes whose clocks the quorum leader compares.
#[derive(Debug, Default)]
pub(crate) struct Members {
    pub(crate) voters: BTreeSet<NodeId>,
    /// The registered brokers, and whether each is unfenced.
    pub(crate) brokers: BTreeMap<NodeId, bool>,
}

#[derive(Debug)]
pub(crate) struct Clock {
    node_id: NodeId,
    tolerance_ms: i64,
    jump_wait_ms: u64,
    /// `None` before the first input.
    own: Option<(Instant, ClockReading)>,
    started_at: Instant,
    jumped_at: Option<Instant>,
    drains_until: Instant,
    /// `Some` on the quorum leader.
    members: Option<Members>,
    /// A node of an older release has no reading.
    samples: BTreeMap<NodeId, (Instant, Option<ClockReading>)>,
    /// Whether the samples of this leader have given a result.
    has_majority: bool,
    majority: Option<MajorityTime>,
    /// Whether a majority has agreed on one time since the start.
    was_settled: bool,
    /// Replaces this node's clock while the majority contradicts it.
    correction: Option<i64>,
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

impl Clock {
    pub(crate) fn new(node_id: NodeId, layers: &Layers<'_>) -> Self {
        let number = |name| layers.broker_number(name).expect("it has a default");
        Self {
            node_id,
            tolerance_ms: number("seedlog.clock.tolerance.ms"),
            jump_wait_ms: number("seedlog.clock.jump.wait.ms").unsigned_abs(),
            own: None,
            started_at: Instant::NEVER,
            jumped_at: None,
            drains_until: Instant::ORIGIN,
            members: None,
            samples: BTreeMap::new(),
            has_majority: false,
            majority: None,
            was_settled: false,
            correction: None,
        }
    }

    /// Takes the driver's clocks, and returns the time for new records. Of two candidates that is the later, which keeps them longer.
    pub(crate) fn observe(&mut self, now: Now) -> Now {
        let wall = now.wall.as_millis().saturating_sub(millis(now.instant));
        let first = (now.instant, ClockReading { wall, steady: wall });
        self.started_at = self.started_at.min(now.instant);
        let (seen_at, before) = self.own.unwrap_or(first);
        if seen_at.plus_millis(PAUSE_MS.max(self.tolerance_ms.unsigned_abs() / 2)) < now.instant {
            self.drains_until = now.instant.plus_millis(DRAIN_MS);
        }
        if self.differ(wall, before.wall) {
            self.jumped_at = Some(now.instant);
        }
        let is_confirmed = self
            .majority
            .is_some_and(|it| !self.differ(wall, it.reached) && !self.differ(wall, it.high));
        let is_back = !self.differ(wall, before.steady);
        self.jumped_at.take_if(|at| {
            is_back || is_confirmed || at.plus_millis(self.jump_wait_ms) <= now.instant
        });
        let own = ClockReading {
            wall,
            steady: self.jumped_at.map_or(wall, |_| before.steady),
        };
        self.own = Some((now.instant, own));
        // The two clocks round differently.
        if own
            .wall
            .abs_diff(before.wall)
            .max(own.steady.abs_diff(before.steady))
            > 1
        {
            self.compare(now.instant);
        }
        let offset = self.correction.unwrap_or_else(|| own.latest());
        Now {
            wall: Timestamp::from_millis(offset.saturating_add(millis(now.instant))),
            ..now
        }
    }

    /// Returns [`Timestamp::NONE`], by which nothing expires, until a majority has confirmed a time.
    pub(crate) fn expiry_time(&self, now: Now) -> Timestamp {
        self.majority.map_or(Timestamp::NONE, |it| {
            Timestamp::from_millis(it.plus(millis(now.instant)).reached).min(now.wall)
        })
    }

    pub(super) const fn started_at(&self) -> Instant {
        self.started_at
    }

    pub(crate) fn reading(&self) -> Option<ClockReading> {
        self.own.map(|(at, own)| own.plus(millis(at)))
    }

    /// Returns the time that the quorum leader sends.
    pub(crate) fn majority_time(&self, now: Instant) -> Option<MajorityTime> {
        let majority = self.majority.filter(|_| self.has_majority);
        majority.map(|it| it.plus(millis(now)))
    }

    /// Sets the members while this node leads the quorum.
    pub(crate) fn set_members(&mut self, now: Instant, members: Option<Members>) {
        if members.is_none() {
            self.samples.clear();
            self.has_majority = false;
        }
        self.members = members;
        self.compare(now);
    }

    pub(crate) fn on_follower(&mut self, now: Instant, id: NodeId, reading: Option<ClockReading>) {
        let members = self.members.as_ref().filter(|_| self.drains_until <= now);
        // A broker counts before it registers, or a sole voter's clock would correct its own.
        if members.is_some_and(|it| it.voters.contains(&id) || self.samples.len() < SAMPLES_MAX) {
            let offsets = reading.map(|it| it.plus(-millis(now)));
            self.samples.insert(id, (now, offsets));
            self.compare(now);
        }
    }

    pub(crate) fn on_leader(&mut self, now: Instant, time: MajorityTime) {
        if self.drains_until <= now {
            self.adopt(time.plus(-millis(now)));
        }
    }

    /// A leader of an older release compares nothing, which leaves this node's own clock.
    pub(crate) fn on_older_leader(&mut self) {
        if let Some(time) = self.own.and_then(|(_, own)| majority_of(&[own], 1)) {
            self.adopt(time);
        }
    }

    fn compare(&mut self, now: Instant) {
        let (Some(members), Some((_, own))) = (&self.members, self.own) else {
            return;
        };
        self.samples.insert(self.node_id, (now, Some(own)));
        self.samples
            .retain(|_, (at, _)| now < at.plus_millis(SAMPLE_MS));
        let mut time = self.majority_among(members.voters.iter());
        if members.voters.len() < VOTERS_MIN {
            // After a stop of all nodes the brokers are fenced, and a voter that starts first would decide alone.
            let awaits_all =
                self.majority.is_none() && now < self.started_at.plus_millis(self.jump_wait_ms);
            let brokers = members
                .brokers
                .iter()
                .filter(|(_, is_unfenced)| awaits_all || **is_unfenced);
            let nodes: BTreeSet<&NodeId> = (members.voters.iter())
                .chain(brokers.map(|it| it.0))
                .chain(self.samples.keys())
                .collect();
            let all = self.majority_among(nodes.into_iter());
            time = time.zip(all).map(|(voters, all)| MajorityTime {
                reached: voters.reached.min(all.reached),
                ..all
            });
        }
        if let Some(time) = time {
            self.has_majority = true;
            self.adopt(time);
        }
    }

    fn majority_among<'a>(&self, ids: impl Iterator<Item = &'a NodeId>) -> Option<MajorityTime> {
        let (mut readings, mut count) = (Vec::new(), 0);
        for id in ids {
            let sample = self.samples.get(id).map(|(_, reading)| *reading);
            count += usize::from(sample != Some(None));
            readings.extend(sample.flatten());
        }
        majority_of(&readings, count)
    }

    fn adopt(&mut self, time: MajorityTime) {
        let Some((_, own)) = self.own else { return };
        self.majority = Some(time);
        // While a voter is down, the range can include a wrong clock. Without an earlier verdict, its end keeps records longest.
        let known = self.correction.unwrap_or_else(|| own.latest());
        self.was_settled |= !self.differ(time.low, time.high);
        let best = if self.was_settled { known } else { time.high }.clamp(time.low, time.high);
        self.correction = self.differ(best, own.latest()).then_some(best);
    }

    const fn differ(&self, one: i64, other: i64) -> bool {
        one.abs_diff(other) > self.tolerance_ms.unsigned_abs()
    }

    /// Describes the wrong clocks: on the quorum leader those of all nodes, elsewhere its own.
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        let Some(((_, own), time)) = self.own.zip(self.majority) else {
            return Vec::new();
        };
        let others = self.samples.iter().filter(|(id, _)| **id != self.node_id);
        let mut messages: Vec<String> = others
            .filter_map(|(id, (_, reading))| Some((*id, (*reading)?)))
            .chain([(self.node_id, own)])
            .filter_map(|(id, reading)| self.describe(id, reading, time))
            .collect();
        if messages.is_empty() && self.differ(time.reached, time.high) {
            messages.push(format!(
                "the wall clocks of the nodes are {} apart and no time has a majority, so records expire by the earlier one; \
                 correct the clocks, and start the nodes that are down",
                span(time.reached, time.high)
            ));
        }
        let condition = |message| Condition::new(ConditionKind::Clock, message);
        messages.into_iter().map(condition).collect()
    }

    fn describe(&self, id: NodeId, reading: ClockReading, time: MajorityTime) -> Option<String> {
        let ClockReading { wall, steady } = reading;
        let nearest = wall.min(time.high).max(time.reached);
        if self.differ(wall, steady) {
            Some(format!(
                "the wall clock of node {id} jumped {} {}; correct it, or if it is right, restart the node or wait for \
                 seedlog.clock.jump.wait.ms",
                if wall > steady { "ahead" } else { "back" },
                span(wall, steady),
            ))
        } else {
            self.differ(wall, nearest).then(|| {
                format!(
                    "the wall clock of node {id} is {} {} the majority's, and is ignored; correct it",
                    span(wall, nearest),
                    if wall > nearest { "ahead of" } else { "behind" },
                )
            })
        }
    }
}

/// Returns `None` unless there are readings of a majority of `count` nodes.
fn majority_of(readings: &[ClockReading], count: usize) -> Option<MajorityTime> {
    let sorted = |time: fn(ClockReading) -> i64| {
        let mut times: Vec<i64> = readings.iter().copied().map(time).collect();
        times.sort_unstable();
        times
    };
    let majority = count / 2 + 1;
    let spare = readings.len().checked_sub(majority)?;
    let latest = sorted(ClockReading::latest);
    Some(MajorityTime {
        reached: sorted(ClockReading::earliest)[spare],
        low: latest[spare],
        high: latest[majority - 1],
    })
}

/// Rounds coarsely, so that a message stays the same from one comparison to the next.
fn span(one: i64, other: i64) -> String {
    let millis = one.abs_diff(other);
    let units = [
        (86_400_000, "days"),
        (3_600_000, "hours"),
        (60_000, "minutes"),
    ];
    let unit = units.into_iter().find(|(unit, _)| millis >= unit * 9 / 5);
    let (unit, name) = unit.unwrap_or((1_000, "seconds"));
    format!("{} {name}", millis.saturating_add(unit / 2) / unit)
}
