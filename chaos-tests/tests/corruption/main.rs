//! The corruption enumeration: every file of one node, corrupted in every way of [`edits`], in every [`Situation`].
//!
//! `SEEDLOG_CASE` selects the cases whose name contains it, `SEEDLOG_STRIDE` every nth of those, and `SEEDLOG_TRACE`
//! prints the brokers' events. `SEEDLOG_LEVEL=4` shows what the formats without checksums cannot withstand.

mod edits;
mod history;
mod operator;
mod requests;
mod world;

use std::sync::{
    Mutex,
    atomic::{AtomicUsize, Ordering},
};

use seedlog_core::event::Event;
use seedlog_sim::{
    disk::Survival,
    plan::{Fault, node_id},
};

use crate::{
    edits::Edit,
    history::History,
    world::{FOR_GOOD_MS, Failure, Step, World, equal},
};

/// Longer than a broker serves its own writes without reading them.
const AGE_MS: u64 = 2_500;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    /// Leads every partition and the quorum.
    Leader,
    /// The same, while another node has missed half of the data. That node starts after the corruption.
    Source,
    /// The same with a trimmed metadata log, so that the other node needs a snapshot. Only that log's files are corrupted.
    SnapshotSource,
    Follower,
    Single,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Running,
    Stopped,
    Killed,
    PowerLost,
}

#[derive(Clone, Copy, Debug)]
struct Situation(Role, State);

const SITUATIONS: [Situation; 12] = [
    Situation(Role::Leader, State::Running),
    Situation(Role::Leader, State::Killed),
    Situation(Role::Source, State::Running),
    Situation(Role::Source, State::Stopped),
    Situation(Role::SnapshotSource, State::Running),
    Situation(Role::SnapshotSource, State::Killed),
    Situation(Role::Follower, State::Running),
    Situation(Role::Follower, State::Stopped),
    Situation(Role::Follower, State::PowerLost),
    Situation(Role::Single, State::Running),
    Situation(Role::Single, State::Stopped),
    Situation(Role::Single, State::PowerLost),
];

impl Situation {
    /// Returns the cluster just before the corruption, and the node that it hits.
    fn set_up(self) -> Step<(World, History, usize)> {
        let Self(role, state) = self;
        let nodes = if role == Role::Single { 1 } else { 3 };
        let mut scenario = history::scenario(nodes);
        if let Ok(level) = std::env::var("SEEDLOG_LEVEL") {
            scenario = scenario.property("seedlog.initial.metadata.version", &level);
        }
        if state != State::PowerLost {
            // Otherwise the records are above the recovery point, and in the journal.
            scenario = scenario.property("log.flush.offset.checkpoint.interval.ms", "2000");
        }
        if role == Role::SnapshotSource {
            scenario = scenario.property("metadata.max.retention.bytes", "1");
        }
        let mut world = World::new(&scenario, nodes.into());
        let mut history = History::start(&mut world)?;
        let leader = world.retry(World::controller)?;
        let [follower, other] = [1, 2].map(|step| (leader + step) % world.nodes);
        world.retry(|world| world.lead(follower))?;
        history.write(&mut world, follower)?;

        // The second half has another leader epoch.
        if role == Role::Single {
            world.stop(leader);
            world.start();
        }
        world.retry(|world| world.lead(leader))?;
        if matches!(role, Role::Source | Role::SnapshotSource) {
            world.stop(other);
        }
        if role == Role::SnapshotSource {
            world.grow_metadata_log(leader)?;
        }
        history.write(&mut world, leader)?;
        world.sleep(AGE_MS);

        let node = if role == Role::Follower {
            follower
        } else {
            leader
        };
        if (role, state) == (Role::Source, State::Stopped) {
            // The node stays the leader in the metadata, as no quorum can elect another.
            world.kill(follower);
        }
        match state {
            State::Running => {}
            State::Stopped => world.stop(node),
            State::Killed => world.kill(node),
            State::PowerLost => {
                let (down_ms, survival) = (FOR_GOOD_MS, Survival::Nothing);
                world.cluster.strike(Fault::PowerLoss {
                    node: node_id(node),
                    down_ms,
                    survival,
                });
            }
        }
        Ok((world, history, node))
    }

    fn cases(self) -> Vec<Case> {
        let (world, _, node) = self.set_up().expect("the set-up succeeds");
        let disk = world.cluster.disk(node);
        let mut cases = Vec::new();
        for (path, _) in disk.files() {
            let edits = disk
                .read_file(&path)
                .map(|bytes| edits::edits(&path, bytes));
            let case = |edit| Case {
                situation: self,
                path: path.clone(),
                edit,
            };
            cases.extend(edits.into_iter().flatten().map(case));
        }
        cases.retain(|case| {
            self.0 != Role::SnapshotSource || case.path.starts_with("__cluster_metadata")
        });
        cases
    }
}

struct Case {
    situation: Situation,
    path: String,
    edit: Edit,
}

impl Case {
    fn name(&self) -> String {
        let Situation(role, state) = self.situation;
        format!("{role:?} {state:?} {} {:?}", self.path, self.edit)
    }

    fn run(&self) -> Step {
        let (mut world, mut history, node) = self.situation.set_up()?;
        self.edit.apply(world.cluster.disk_mut(node), &self.path);
        world.start();
        if self.situation.1 == State::Running {
            self.verify(&mut world, &mut history, node)?;
            // Most files are read only at a start.
            world.kill(node);
            world.start();
        }
        for step in 0..world.nodes {
            let leader = (node + step) % world.nodes;
            self.verify(&mut world, &mut history, leader)?;
        }
        world.retry(World::controller).map(drop)
    }

    fn verify(&self, world: &mut World, history: &mut History, leader: usize) -> Step {
        let mut result = history.verify(world, leader);
        if world.nodes > 1 {
            let mut alarms = world.take_alarms().into_iter();
            equal(
                alarms.find(|it| matches!(it, Event::Fatal { .. })),
                None,
                "an exit",
            )?;
        } else if matches!(result, Err(Failure::Unavailable(_))) {
            operator::recover(world, history, &self.path, self.edit)?;
            result = history.verify(world, leader);
        }
        result
    }
}

fn check_every(stride: usize) {
    let filter = std::env::var("SEEDLOG_CASE").unwrap_or_default();
    let stride = std::env::var("SEEDLOG_STRIDE").map_or(stride, |it| it.parse().expect("a number"));
    let all = SITUATIONS.into_iter().flat_map(Situation::cases);
    let cases: Vec<Case> = all
        .filter(|case| case.name().contains(&filter))
        .step_by(stride)
        .collect();
    assert!(!cases.is_empty(), "no case matches {filter:?}");
    let (queue, failed) = (Mutex::new(cases.iter()), AtomicUsize::new(0));
    let next = || queue.lock().expect("no thread panics with the lock").next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(case) = next() {
                    if let Err(Failure::Unavailable(seen) | Failure::Wrong(seen)) = case.run() {
                        println!("FAILED {}: {seen}", case.name());
                        failed.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner();
    println!("{failed} of {} cases failed", cases.len());
    assert_eq!(failed, 0);
}

#[test]
fn a_slice_of_the_corruptions_loses_nothing() {
    check_every(97);
}

#[test]
#[ignore = ".ci/long corruption"]
fn no_corruption_of_one_file_loses_anything() {
    check_every(1);
}

#[test]
#[should_panic = "unknown kind"]
fn file_of_an_unknown_kind_fails_the_enumeration() {
    edits::edits("orders-0/new-checkpoint", b"0\n");
}
