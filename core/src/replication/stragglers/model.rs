//! One busy partition whose followers fetch at drawn speeds, checked against the table of [`super`].

use std::{ops::RangeInclusive, time::Duration};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{Straggler, Stragglers, Verdict};
use crate::{
    ids::{NodeId, Offset},
    planted::{Planted, PlantedSet},
    replication::SlotId,
    test_model::{assert_finds, assert_holds, require},
    time::Instant,
};

/// Time passes in ticks, and the leader appends one record in each.
type Tick = Offset;

const TICK_MS: u64 = 20;
const TIMEOUT: Tick = 50;
const PROBATION: Tick = 10 * TIMEOUT;
const SICK: usize = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Illness {
    /// One follower sends nothing.
    Silent,
    /// Each turnaround of one follower is long, but shorter than the timeout.
    Slow,
    /// All followers take longer than the timeout.
    Overload,
}

#[derive(Clone, Copy, Debug, Default)]
struct Follower {
    /// What its last request has acknowledged.
    end: Offset,
    responded_at: Tick,
    requests_at: Tick,
    removed_at: Option<Tick>,
}

struct Model {
    machine: Stragglers,
    followers: Vec<Follower>,
    straggler: Option<Straggler>,
    illness: Illness,
    ill: RangeInclusive<Tick>,
    /// After its illness, the sick follower has one short pause in about this many ticks.
    hiccup_period: Tick,
    next_hiccup: Tick,
}

fn instant(tick: Tick) -> Instant {
    Instant::ORIGIN.plus_millis(tick.unsigned_abs() * TICK_MS)
}

fn node(index: usize) -> NodeId {
    NodeId(index.try_into().unwrap())
}

impl Model {
    fn turnaround(&mut self, index: usize, now: Tick, rng: &mut ChaCha8Rng) -> Tick {
        let is_ill =
            self.ill.contains(&now) && (index == SICK || self.illness == Illness::Overload);
        if is_ill {
            return match self.illness {
                Illness::Silent => self.ill.end() + 1 - now,
                Illness::Slow => rng.random_range(TIMEOUT / 2..TIMEOUT),
                // All recover together. One that lags behind that would be worse than the others.
                Illness::Overload => rng
                    .random_range(3 * TIMEOUT..=7 * TIMEOUT / 2)
                    .min(self.ill.end() + 1 - now),
            };
        }
        if index == SICK && now >= self.next_hiccup {
            self.next_hiccup = now + self.hiccup_period;
            return rng.random_range(TIMEOUT / 3..=TIMEOUT / 2);
        }
        rng.random_range(1..=3)
    }

    /// The leader always has records, so it responds at once.
    fn fetch(&mut self, now: Tick, rng: &mut ChaCha8Rng) {
        for index in 0..self.followers.len() {
            if self.followers[index].requests_at > now {
                continue;
            }
            self.machine
                .on_request(node(index), instant(now), instant(now));
            self.machine.on_response(node(index), instant(now));

            let requests_at = now + self.turnaround(index, now, rng);
            let follower = &mut self.followers[index];
            follower.end = std::mem::replace(&mut follower.responded_at, now);
            follower.requests_at = requests_at;
        }
    }

    /// Returns the follower that leaves the ISR now.
    fn review(&mut self, now: Tick) -> Option<usize> {
        let isr = || {
            (0..self.followers.len()).filter(|index| self.followers[*index].removed_at.is_none())
        };
        let high_watermark = isr().map(|index| self.followers[index].end).min();
        let behind = Vec::from_iter(
            isr().filter(|index| Some(self.followers[*index].end) == high_watermark),
        );
        let [index] = behind[..] else {
            self.straggler = None;
            return None;
        };
        let others = Vec::from_iter(isr().filter(|other| *other != index).map(node));

        let known = self
            .straggler
            .filter(|it| (it.node, it.end) == (node(index), high_watermark));
        let straggler = self.straggler.insert(
            known.unwrap_or_else(|| Straggler::new(node(index), high_watermark, instant(now))),
        );
        if others.is_empty() || self.machine.review_at(straggler) > Some(instant(now)) {
            return None;
        }
        straggler.on_reviewed(instant(now));
        (self.machine.review(straggler, &others, instant(now)) != Verdict::Wait).then_some(index)
    }
}

fn case(rng: &mut ChaCha8Rng, planted: PlantedSet) -> Result<(), String> {
    let begins = rng.random_range(TIMEOUT..2 * TIMEOUT);
    let ends = begins + rng.random_range(10 * TIMEOUT..25 * TIMEOUT);
    let mut model = Model {
        machine: Stragglers::default(),
        followers: vec![Follower::default(); rng.random_range(2..=4)],
        straggler: None,
        illness: [Illness::Silent, Illness::Slow, Illness::Overload][rng.random_range(0..3)],
        ill: begins..=ends,
        hiccup_period: rng.random_range(5 * TIMEOUT..9 * TIMEOUT),
        next_hiccup: ends + 4 * TIMEOUT,
    };
    let timeout = Duration::from_millis(TIMEOUT.unsigned_abs() * TICK_MS);
    model.machine.configure(timeout, Instant::ORIGIN, planted);

    let mut first_removal = None;
    for now in 0..ends + PROBATION + 6 * TIMEOUT {
        model.fetch(now, rng);
        if let Some(index) = model.review(now) {
            let is_worse = index == SICK && model.illness != Illness::Overload && now > begins;
            require!(
                is_worse,
                "follower {index} leaves at {now}, although it is like the others"
            );
            model.machine.bar(node(index), SlotId::new(0).unwrap());
            model.followers[index].removed_at = Some(now);
            first_removal.get_or_insert(now);
        }
        while let Some((released, _)) = model.machine.pop_released(instant(now), |_, _| true) {
            let removed_at = model.followers[SICK].removed_at.take();
            require!(
                released == node(SICK) && now > ends,
                "follower {released} returns at {now}, while it is ill"
            );
            require!(
                removed_at.is_none_or(|at| now >= at + PROBATION - TIMEOUT),
                "the probation is too short"
            );
        }
    }

    let allowed = match model.illness {
        Illness::Silent => 3 * TIMEOUT / 2,
        Illness::Slow => 6 * TIMEOUT,
        Illness::Overload => return Ok(()),
    };
    let is_in_time = first_removal.is_some_and(|at| at <= begins + allowed);
    require!(
        is_in_time,
        "{:?} from {begins} leaves at {first_removal:?}",
        model.illness
    );
    require!(
        model.followers[SICK].removed_at.is_none(),
        "a follower that has recovered stays out"
    );
    Ok(())
}

#[test]
fn only_a_follower_that_is_worse_than_the_others_leaves_and_it_returns_after_its_probation() {
    assert_holds(case);
}

#[test]
fn planted_bugs_are_found() {
    assert_finds(case, Planted::STRAGGLER_JUDGED_ALONE, "like the others");
    assert_finds(case, Planted::HICCUP_RENEWS_PROBATION, "stays out");
}
