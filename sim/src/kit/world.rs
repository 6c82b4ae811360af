//! The state of the run on this thread: the cluster, the processes and the faults.
//!
//! Clients also report from inside the cluster's events, while the world is borrowed, so their requests go through a mailbox.

use std::{
    cell::RefCell,
    collections::{BTreeSet, VecDeque},
    rc::{Rc, Weak},
    task::{Context, Waker},
    time::Duration,
};

use seedlog_client::runtime::Endpoint;
use seedlog_core::{client::Address, ids::TopicPartition};

use super::{
    execution::Watchdog,
    faults::{Faults, Victim},
    process::{Main, Pid, Process, VirtualClock},
    tokio_support,
};
use crate::{
    cluster::Cluster, scenario::Scenario, time::SimTime, trace::StepKind, workload::Bridge,
};

/// The process of the test body.
pub(super) const TEST: usize = 0;
pub(super) const TEST_NAME: &str = "the test";
/// How long after an error an application is restarted, as its supervisor would.
const RESTART_MS: u64 = 1_000;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    static MAILBOX: RefCell<VecDeque<(Pid, Request)>> = const { RefCell::new(VecDeque::new()) };
    /// Wakes the task that calls `turn`.
    static WAKER: RefCell<Option<Waker>> = const { RefCell::new(None) };
}

pub(super) enum Request {
    Drive(Endpoint),
    Step(String),
    OwnStep,
    Exit(Result<(), String>),
}

/// A failure of the user's code.
pub(super) struct Problem {
    /// The first line: for a panic, its location.
    pub(super) signature: String,
    pub(super) text: String,
}

impl Problem {
    pub(super) fn new(mut text: String) -> Self {
        if let Some(hint) = tokio_support::hint(&text) {
            text = format!("{text}\n{hint}");
        }
        Self {
            signature: text.lines().next().unwrap_or_default().to_owned(),
            text,
        }
    }
}

pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) addresses: Vec<Address>,
    pub(super) processes: Vec<Process>,
    pub(super) faults: Faults,
    pub(super) problem: Option<Problem>,
    /// What the test body waits for. An entry expires when its wait ends.
    pub(super) waits: Vec<Weak<str>>,
    /// Every partition seen so far, because brokers that are down list none.
    pub(super) partitions: BTreeSet<TopicPartition>,
    pub(super) clock: VirtualClock,
    watchdog: Watchdog,
}

pub(super) fn install(world: World) {
    WORLD.set(Some(world));
}

pub(super) fn take() -> World {
    drop((MAILBOX.take(), WAKER.take()));
    WORLD.take().expect("the world was installed")
}

/// Advances the world to the current time and runs `work` on it.
pub(super) fn with<T>(work: impl FnOnce(&mut World) -> T) -> T {
    wake();
    borrow(work)
}

pub(super) fn post(pid: Pid, request: Request) {
    MAILBOX.with_borrow_mut(|mailbox| mailbox.push_back((pid, request)));
    wake();
}

/// A task of an application waits. With no call to a client pending, that is for a step of its own.
pub(super) fn on_yield(pid: Pid) {
    let has_new_client =
        MAILBOX.with_borrow(|mailbox| mailbox.iter().any(|it| matches!(it.1, Request::Drive(_))));
    WORLD.with_borrow(|world| {
        let world = world.as_ref().expect("tasks run inside their world");
        let process = &world.processes[pid.index];
        if !has_new_client
            && process
                .endpoints
                .iter()
                .all(|(_, it)| it.pending_calls().is_none())
        {
            process.has_own_steps.set(true);
            if world.awaits_own_step(pid.index) {
                post(pid, Request::OwnStep);
            }
        }
    });
}

/// Does everything that is due. Returns when the next turn is, or `None` once the run is over.
pub(super) fn turn(
    context: &mut Context<'_>,
    deadline: SimTime,
    limit: Duration,
) -> Option<SimTime> {
    WAKER.with_borrow_mut(|waker| {
        waker.get_or_insert_with(|| context.waker().clone());
    });
    borrow(|world| {
        let deadline = deadline + world.clock.suspended();
        if world.cluster.now() >= deadline && !world.is_over() {
            world.fail(world.hang(limit));
        }
        if world.is_over() {
            world.finish();
            return None;
        }
        for index in 0..world.processes.len() {
            let called = world.processes[index].flush(context, &mut world.cluster);
            world.on_call(index, &called);
        }
        Some(
            world
                .cluster
                .next_event_at()
                .min(world.faults.next_at())
                .min(deadline),
        )
    })
}

fn wake() {
    WAKER.with_borrow(|waker| waker.iter().for_each(Waker::wake_by_ref));
}

fn borrow<T>(work: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| {
        let world = world
            .as_mut()
            .expect("a `Sim` and its clients work only inside their own run");
        world.catch_up();
        work(world)
    })
}

impl World {
    pub(super) fn new(
        cluster: Cluster,
        scenario: &Scenario,
        clock: VirtualClock,
        faults: Faults,
        watchdog: Watchdog,
    ) -> Self {
        Self {
            cluster,
            addresses: scenario.addresses(),
            processes: Vec::new(),
            faults,
            problem: None,
            waits: Vec::new(),
            partitions: BTreeSet::new(),
            clock,
            watchdog,
        }
    }

    pub(super) fn add_process(&mut self, name: &str, main: Main) {
        let index = self.processes.len();
        self.processes.push(Process::new(name, index, main));
        self.start(Victim::Application(index));
    }

    /// Starts a broker or an application unless it is running.
    pub(super) fn start(&mut self, victim: Victim) {
        match victim {
            Victim::Broker(node) => self.cluster.start_node(node),
            Victim::Application(index) if !self.processes[index].is_running() => {
                self.processes[index].start(self.clock.clone(), self.watchdog.clone());
                self.record(index, "started".to_owned());
            }
            Victim::Application(_) => {}
        }
    }

    /// Ends the run, unless it has failed already.
    pub(super) fn fail(&mut self, problem: Problem) {
        if !self.has_failed() {
            // Reports rewrite the text of a finding unless it is quoted.
            self.cluster.fail(
                "Application",
                "the test passes",
                format!("{:?}", problem.text),
            );
            self.problem = Some(problem);
        }
    }

    const fn has_failed(&self) -> bool {
        !self.cluster.checkers().findings().failed.is_empty()
    }

    fn is_over(&self) -> bool {
        self.has_failed() || self.processes[TEST].is_finished
    }

    fn catch_up(&mut self) {
        self.cluster.run(self.clock.now(), |_| false);
        while let Some((pid, request)) = MAILBOX.with_borrow_mut(VecDeque::pop_front) {
            let process = &mut self.processes[pid.index];
            match request {
                _ if process.pid != pid || !process.is_running() => {}
                Request::Drive(endpoint) => {
                    let control = endpoint.control();
                    process.timeouts.extend(control.timeouts());
                    let bridge = Bridge::new(
                        endpoint,
                        self.addresses.clone(),
                        Rc::clone(&process.condition),
                    );
                    process
                        .endpoints
                        .push((self.cluster.add_client(Box::new(bridge)), control));
                }
                Request::Step(text) => {
                    self.record(pid.index, text);
                    self.on_step(pid.index);
                }
                Request::OwnStep => self.on_own_step(pid.index),
                Request::Exit(result) => self.on_exit(pid.index, result),
            }
        }
        self.run_due_faults();
    }

    fn on_exit(&mut self, index: usize, result: Result<(), String>) {
        let process = &mut self.processes[index];
        process.kill(&mut self.cluster);
        match result {
            Ok(()) => {
                process.is_finished = true;
                self.record(index, "finished".to_owned());
            }
            Err(error) if index == TEST => self.fail(Problem::new(format!(
                "{TEST_NAME} returned an error: {error}"
            ))),
            Err(error) => {
                process.errors = (process.errors.0 + 1, error.clone());
                self.record(index, format!("exited: {error}"));
                self.faults.restart_at(
                    self.cluster.now().plus_millis(RESTART_MS),
                    Victim::Application(index),
                );
            }
        }
    }

    fn record(&mut self, index: usize, text: String) {
        // If there are applications, the test body only feeds and checks them.
        let kind = if index == TEST && self.processes.len() > 1 {
            StepKind::Detail
        } else {
            StepKind::Application
        };
        self.cluster
            .record_step(kind, &self.processes[index].name, text);
    }

    fn hang(&self, limit: Duration) -> Problem {
        let mut lines = vec![format!(
            "the test hung: it did not end within {limit:?} of simulated time (Simulation::time_limit)"
        )];
        let mut waits: Vec<String> = self
            .waits
            .iter()
            .filter_map(Weak::upgrade)
            .map(|wait| wait.to_string())
            .collect();
        lines.extend(
            self.processes
                .iter()
                .map(|process| process.status(std::mem::take(&mut waits))),
        );
        let down = (0..self.addresses.len()).filter(|node| !self.cluster.is_node_running(*node));
        lines.extend(down.map(|node| format!("broker {} is down", node + 1)));
        Problem::new(lines.join("\n"))
    }

    fn finish(&mut self) {
        self.faults.cancel();
        for process in &mut self.processes {
            process.kill(&mut self.cluster);
        }
        if !self.has_failed() {
            self.cluster.end_faults();
        }
    }
}
