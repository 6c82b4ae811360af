//! A cluster's clocks against true time. Fewer than half of them are wrong, and nodes stop, start and lose messages at random.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::Clock;
use crate::{
    config::StaticConfig,
    deletion::Agreement,
    ids::NodeId,
    planted::{Planted, PlantedSet},
    test_model::{assert_finds, assert_holds, require},
    time::{Instant, Now, Timestamp},
};

const START_MS: i64 = 1_800_000_000_000;
const STEP_MS: i64 = 2_000;
const FAULTY_STEPS: i64 = 60;
const CALM_STEPS: i64 = 8;
/// The default of `seedlog.clock.tolerance.ms`.
const TOLERANCE_MS: i64 = 60_000;

struct Node {
    id: NodeId,
    may_be_wrong: bool,
    skew_ms: i64,
    /// `None` while the node is down.
    clock: Option<Clock>,
}

/// Skews of every size, from a minute to a year.
fn draw_skew(rng: &mut ChaCha8Rng) -> i64 {
    [-1, 0, 1][rng.random_range(0..3)] * (TOLERANCE_MS + (1 << rng.random_range(10..35)))
}

impl Node {
    /// Returns the time that the node puts on new records.
    fn observe(&mut self, elapsed_ms: i64) -> Option<Now> {
        Some(self.clock.as_mut()?.observe(Now {
            instant: Instant::ORIGIN.plus_millis(elapsed_ms.unsigned_abs()),
            wall: Timestamp::from_millis(START_MS + elapsed_ms + self.skew_ms),
        }))
    }
}

/// Lets the running nodes fetch from `leader`. Each fetch fails with the chance `loss`.
fn exchange(nodes: &mut [Node], leader: usize, now: Instant, loss: f64, rng: &mut ChaCha8Rng) {
    let members = || nodes.iter().map(|node| node.id).collect();
    let mut members = Some(members());
    for (index, node) in nodes.iter_mut().enumerate() {
        if let Some(clock) = &mut node.clock {
            clock.set_members(now, members.take_if(|_| index == leader));
        }
    }

    for index in (0..nodes.len()).filter(|index| *index != leader && !rng.random_bool(loss)) {
        let [follower, leader] = nodes.get_disjoint_mut([index, leader]).unwrap();
        if let (Some(clock), Some(leader)) = (&mut follower.clock, &mut leader.clock) {
            leader.on_follower(now, follower.id, clock.reading().unwrap());
            if let Some(time) = leader.majority_time(now) {
                clock.on_leader(now, time);
            }
        }
    }
}

fn case(rng: &mut ChaCha8Rng, planted: PlantedSet) -> Result<(), String> {
    let fixed = StaticConfig::default();
    let count = rng.random_range(1..=7);
    let mut nodes = Vec::from_iter((0..count).map(|id| {
        let may_be_wrong = id < (count - 1) / 2;
        Node {
            id: NodeId(id),
            may_be_wrong,
            skew_ms: if may_be_wrong { draw_skew(rng) } else { 0 },
            clock: None,
        }
    }));
    let mut leader = 0;
    let start_chance = [0.02, 0.1, 0.5][rng.random_range(0..3)];

    for step in 0..FAULTY_STEPS + CALM_STEPS {
        let is_faulty = step < FAULTY_STEPS;
        let elapsed_ms = step * STEP_MS;
        for node in &mut nodes {
            if is_faulty && node.may_be_wrong && rng.random_bool(0.05) {
                node.skew_ms = draw_skew(rng);
            }
            node.clock.take_if(|_| is_faulty && rng.random_bool(0.03));
            if node.clock.is_none() && (!is_faulty || rng.random_bool(start_chance)) {
                node.clock = Some(Agreement::new(node.id, &fixed, planted).clock);
            }
            node.observe(elapsed_ms);
        }
        if is_faulty && rng.random_bool(0.05) {
            leader = rng.random_range(0..nodes.len());
        }

        let now = Instant::ORIGIN.plus_millis(elapsed_ms.unsigned_abs());
        exchange(
            &mut nodes,
            leader,
            now,
            if is_faulty { 0.2 } else { 0.0 },
            rng,
        );
        for node in &nodes {
            let expiry = node
                .clock
                .as_ref()
                .map_or(Timestamp::NONE, |clock| clock.expiry_time(now));
            let early_ms = expiry.as_millis() - START_MS - elapsed_ms;
            require!(
                early_ms <= 0,
                "node {} of {count} expires state {early_ms} ms early",
                node.id
            );
        }
    }

    // With all nodes up, the majority is right.
    let elapsed_ms = (FAULTY_STEPS + CALM_STEPS) * STEP_MS;
    for node in &mut nodes {
        let now = node.observe(elapsed_ms).unwrap();
        let error_ms = now.wall.as_millis() - START_MS - elapsed_ms;
        require!(
            error_ms.abs() <= TOLERANCE_MS,
            "node {} stamps records {error_ms} ms off",
            node.id
        );

        let expiry = node.clock.as_ref().unwrap().expiry_time(now.instant);
        let is_due = node.may_be_wrong || expiry.as_millis() == START_MS + elapsed_ms;
        require!(
            is_due,
            "node {} has a correct clock, but expires state late",
            node.id
        );
    }
    Ok(())
}

#[test]
fn wrong_minority_never_expires_state_early_and_is_outvoted_once_all_nodes_run() {
    assert_holds(case);
}

#[test]
fn planted_bugs_are_found() {
    assert_finds(case, Planted::MINORITY_DECIDES_TIME, "early");
    assert_finds(case, Planted::UNCONFIRMED_CLOCK_EXPIRES, "early");
}
