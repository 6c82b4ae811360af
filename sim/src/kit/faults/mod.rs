//! The kit's faults: how each is injected and ended, and how random ones are drawn.

mod long;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use self::long::LongFaults;
use super::world::{TEST, World};
use crate::{
    disk::Survival,
    network::{Ends, NetworkPath},
    plan::{ClockFault, Fault, Glob, PlannedDiskFault, node_id},
    random::Streams,
    time::SimTime,
    trace::StepKind,
};
use seedlog_core::ids::NodeId;

/// The duration of a fault that lasts until the test ends it: 35 years.
const UNTIL_HEALED_MS: u64 = 1 << 40;
/// The longest time between two random faults.
const GAP_MS_MAX: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victim {
    /// By node index.
    Broker(usize),
    /// By process index.
    Application(usize),
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    Crash(Victim),
    Pause(Victim),
    Isolate(Victim),
    PowerLoss(usize),
    Device(usize, DeviceFault),
    /// Separates these brokers from the other brokers.
    Partition(BTreeSet<usize>),
}

/// A fault of a broker's disk or clock.
#[derive(Clone, Copy, Debug)]
pub(super) enum DeviceFault {
    FullDisk,
    StalledDisk { for_ms: u64 },
    FailedFsync,
    ClockJump { by_ms: i64 },
}

impl DeviceFault {
    fn planned(self, node: NodeId, for_ms: u64) -> Fault {
        let disk = |fault| Fault::Disk { node, fault };
        match self {
            Self::FullDisk => disk(PlannedDiskFault::Full { room: 0, for_ms }),
            Self::StalledDisk { for_ms } => disk(PlannedDiskFault::Stall {
                for_ms,
                syncs_only: false,
            }),
            Self::FailedFsync => disk(PlannedDiskFault::FailSync {
                file: Glob::new("*"),
                times: 1,
            }),
            Self::ClockJump { by_ms } => Fault::Clock {
                node,
                fault: ClockFault::Jump { by_ms },
            },
        }
    }
}

/// Marks a fault as drawn from the seed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Drawn {
    number: u64,
    for_ms: u64,
    /// The timeout setting that a long fault is sized for.
    outlasts: Option<&'static str>,
}

/// A line of the fault plan.
pub(super) struct Injected {
    pub(super) at: SimTime,
    /// `None` if the test named the fault.
    pub(super) number: Option<u64>,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Start(Victim),
    Resume(usize),
    Reconnect(usize),
    /// For so many milliseconds.
    SuspendTest(u64),
    ResumeTest,
}

pub(super) struct Faults {
    streams: Streams,
    /// The random faults that shrinking has kept.
    only: Option<BTreeSet<u64>>,
    next_number: u64,
    /// When the next random fault is, and when they stop.
    random: Option<(SimTime, SimTime)>,
    /// Ordered by time.
    due: Vec<(SimTime, Due)>,
    /// Crashes that wait for so many more steps of a process.
    armed: BTreeMap<u64, (usize, u64, Drawn)>,
    long: LongFaults,
    pub(super) injected: Vec<Injected>,
}

impl Faults {
    pub(super) const fn new(
        seed: u64,
        only: Option<BTreeSet<u64>>,
        timeout_limit: Duration,
    ) -> Self {
        Self {
            streams: Streams::new(seed),
            only,
            next_number: 0,
            random: None,
            due: Vec::new(),
            armed: BTreeMap::new(),
            long: LongFaults::new(seed, timeout_limit),
            injected: Vec::new(),
        }
    }

    pub(super) fn next_at(&self) -> SimTime {
        let due = self.due.first().map_or(SimTime::NEVER, |(at, _)| *at);
        self.random.map_or(due, |(at, _)| at.min(due))
    }

    pub(super) fn restart_at(&mut self, at: SimTime, victim: Victim) {
        self.schedule(at, Due::Start(victim));
    }

    pub(super) fn start_random(&mut self, now: SimTime, duration: Duration) {
        self.long.window = duration;
        self.draw_between(now, now + duration);
    }

    fn draw_between(&mut self, now: SimTime, end: SimTime) {
        self.next_number += 1;
        let at = now.plus_millis(
            self.streams
                .numbered("kit-gap", self.next_number)
                .within(0..=GAP_MS_MAX),
        );
        self.random = Some((at.min(end), end));
    }

    pub(super) fn cancel(&mut self) {
        self.random = None;
        self.due.clear();
        self.long.busy_until = SimTime::START;
        self.disarm();
    }

    fn disarm(&mut self) {
        self.armed.clear();
        self.long.aimed.clear();
    }

    fn schedule(&mut self, at: SimTime, due: Due) {
        self.due.insert(
            self.due.partition_point(|(other, _)| *other <= at),
            (at, due),
        );
    }
}

impl World {
    pub(super) fn inject(&mut self, action: &Action, drawn: Option<Drawn>) {
        if drawn.is_some() && self.is_in_effect(action) {
            return;
        }
        self.partitions.extend(self.cluster.known_partitions());
        let (actor, mut text) = self.describe(action);
        if let Some(drawn) = drawn {
            text += &format!(" for {:?}", Duration::from_millis(drawn.for_ms));
            text.extend(drawn.outlasts.map(|setting| format!(", beyond {setting}")));
        }
        self.log_fault(&actor, text, drawn);
        let Some(end) = self.perform(action, drawn.map_or(UNTIL_HEALED_MS, |drawn| drawn.for_ms))
        else {
            return;
        };
        self.faults.due.retain(|(_, due)| *due != end);
        if let Some(drawn) = drawn {
            self.faults
                .schedule(self.cluster.now().plus_millis(drawn.for_ms), end);
        }
    }

    pub(super) fn heal(&mut self) {
        self.log_fault("cluster", "all faults end".to_owned(), None);
        self.faults.cancel();
        self.cluster.end_faults();
        // An application may hold a `Sim` too.
        self.end(Due::ResumeTest);
        for index in TEST + 1..self.processes.len() {
            self.end(Due::Reconnect(index));
            self.end(Due::Resume(index));
            if !self.processes[index].is_finished {
                self.start(Victim::Application(index));
            }
        }
    }

    pub(super) fn is_running(&self, victim: Victim) -> bool {
        match victim {
            Victim::Broker(node) => self.cluster.is_node_running(node),
            Victim::Application(index) => self.processes[index].is_running(),
        }
    }

    pub(super) fn run_due_faults(&mut self) {
        let now = self.cluster.now();
        while self.faults.due.first().is_some_and(|(at, _)| *at <= now) {
            let (_, due) = self.faults.due.remove(0);
            self.record_end(due);
            self.end(due);
        }
        match self.faults.random.take_if(|(at, _)| *at <= now) {
            Some((at, end)) if at < end => {
                self.strike_overdue();
                self.draw(self.faults.next_number);
                self.faults.draw_between(at, end);
            }
            Some(_) => self.faults.disarm(),
            None => {}
        }
    }

    /// A broker's response has reached a process, which has not acted on it yet.
    pub(super) fn on_step(&mut self, index: usize) {
        let mut fired = None;
        self.faults.armed.retain(|_, (process, steps, drawn)| {
            *steps -= u64::from(*process == index);
            if *steps == 0 {
                fired = Some(*drawn);
            }
            *steps > 0
        });
        if fired.is_some() {
            self.inject(&Action::Crash(Victim::Application(index)), fired);
        }
        self.on_response(index);
    }

    /// Each fault has its own stream, so dropping one leaves the others as they were.
    fn draw(&mut self, number: u64) {
        let long = self.draw_long(number);
        if self
            .faults
            .only
            .as_ref()
            .is_some_and(|only| !only.contains(&number))
        {
            return;
        }
        if let Some(aimed) = long {
            return self.faults.long.aimed.push(aimed);
        }
        let mut stream = self.faults.streams.numbered("kit-fault", number);
        let drawn = Drawn {
            number,
            for_ms: stream.magnitude(100..=15_000),
            outlasts: None,
        };
        let node = stream.index(self.addresses.len());
        let victim = match self.processes.len() - 1 {
            applications @ 1.. if stream.one_in(2) => {
                Victim::Application(TEST + 1 + stream.index(applications))
            }
            _ => Victim::Broker(node),
        };
        let action = match (stream.below(6), victim) {
            (0, _) => Action::Pause(victim),
            (1, _) => Action::Isolate(victim),
            (2, _) | (3, Victim::Broker(_)) => Action::Crash(victim),
            (4, Victim::Broker(_)) => Action::PowerLoss(node),
            (_, Victim::Broker(_)) => Action::Partition([node].into()),
            // Application bugs lie between two calls, in windows too short for a random time to hit.
            (_, Victim::Application(index)) => {
                self.faults
                    .armed
                    .insert(number, (index, stream.within(1..=6), drawn));
                return;
            }
        };
        self.inject(&action, Some(drawn));
    }

    /// The end of a random fault must not end one that the test injected.
    fn is_in_effect(&self, action: &Action) -> bool {
        match *action {
            Action::Pause(Victim::Application(index))
                if self.processes[index].condition.is_paused.get() =>
            {
                true
            }
            Action::Isolate(Victim::Application(index)) => {
                self.processes[index].condition.is_isolated.get()
            }
            Action::Crash(victim) | Action::Pause(victim) => !self.is_running(victim),
            Action::PowerLoss(node) => !self.cluster.is_node_running(node),
            Action::Isolate(Victim::Broker(_)) | Action::Partition(_) | Action::Device(..) => false,
        }
    }

    /// Returns what ends the fault, unless the cluster does.
    fn perform(&mut self, action: &Action, for_ms: u64) -> Option<Due> {
        match *action {
            Action::Crash(victim @ Victim::Application(index)) => {
                self.processes[index].kill(&mut self.cluster);
                return Some(Due::Start(victim));
            }
            Action::Pause(Victim::Application(index)) => {
                self.processes[index]
                    .set_paused(self.processes[index].is_running(), &mut self.cluster);
                return Some(Due::Resume(index));
            }
            Action::Isolate(Victim::Application(index)) => {
                self.processes[index].set_isolated(true, &mut self.cluster);
                return Some(Due::Reconnect(index));
            }
            Action::Crash(victim @ Victim::Broker(node)) => {
                self.cluster.apply(&Fault::crash(node, for_ms));
                return Some(Due::Start(victim));
            }
            Action::PowerLoss(node) => {
                self.cluster
                    .apply(&Fault::power_loss(node, for_ms, Survival::Scattered));
                return Some(Due::Start(Victim::Broker(node)));
            }
            Action::Pause(Victim::Broker(node)) => self.cluster.apply(&Fault::Pause {
                node: node_id(node),
                for_ms,
            }),
            Action::Isolate(Victim::Broker(node)) => self.block(node, Ends::All, for_ms),
            Action::Device(node, fault) => {
                self.cluster.apply(&fault.planned(node_id(node), for_ms))
            }
            Action::Partition(ref side) => {
                for other in (0..self.addresses.len()).filter(|node| !side.contains(node)) {
                    side.iter()
                        .for_each(|node| self.block(*node, Ends::Node(node_id(other)), for_ms));
                }
            }
        }
        None
    }

    fn block(&mut self, node: usize, others: Ends, for_ms: u64) {
        for (from, to) in [
            (Ends::Node(node_id(node)), others),
            (others, Ends::Node(node_id(node))),
        ] {
            self.cluster.apply(&Fault::NetworkPartition {
                blocked: NetworkPath::all_listeners(from, to),
                for_ms,
            });
        }
    }

    fn end(&mut self, due: Due) {
        match due {
            Due::Start(Victim::Application(index)) if self.processes[index].is_finished => {}
            Due::Start(victim) => self.start(victim),
            Due::Resume(index) => self.processes[index].set_paused(false, &mut self.cluster),
            Due::Reconnect(index) => self.processes[index].set_isolated(false, &mut self.cluster),
            Due::SuspendTest(for_ms) => self.suspend_test(for_ms),
            Due::ResumeTest => self.processes[TEST].set_tasks_paused(false),
        }
    }

    /// What an application does on its return is often the bug, so the timeline shows the steps around it.
    fn record_end(&mut self, due: Due) {
        let (index, text) = match due {
            Due::Resume(index) if self.processes[index].condition.is_paused.get() => {
                (index, "resumed")
            }
            Due::Reconnect(index) => (index, "reconnected"),
            _ => return,
        };
        let name = &self.processes[index].name;
        self.cluster
            .record_step(StepKind::Fault, name, text.to_owned());
    }

    fn describe(&self, action: &Action) -> (String, String) {
        let (victim, text) = match *action {
            Action::Crash(victim) => (victim, "crash, down"),
            Action::Pause(victim) => (victim, "paused"),
            Action::Isolate(victim) => (victim, "isolated"),
            Action::PowerLoss(node) => (Victim::Broker(node), "power loss, down"),
            Action::Device(node, DeviceFault::FullDisk) => (Victim::Broker(node), "disk full"),
            Action::Device(node, DeviceFault::StalledDisk { for_ms }) => {
                return (
                    format!("broker {}", node_id(node)),
                    format!("disk stalled for {for_ms} ms"),
                );
            }
            Action::Device(node, DeviceFault::FailedFsync) => {
                (Victim::Broker(node), "next fsync fails")
            }
            Action::Device(node, DeviceFault::ClockJump { by_ms }) => {
                return (
                    format!("broker {}", node_id(node)),
                    format!("clock jumps by {by_ms} ms"),
                );
            }
            Action::Partition(ref side) => {
                let ids: Vec<usize> = side.iter().map(|node| node + 1).collect();
                return (
                    "network".to_owned(),
                    format!("{ids:?} partitioned from the other brokers"),
                );
            }
        };
        let actor = match victim {
            Victim::Broker(node) => format!("broker {}", node + 1),
            Victim::Application(index) => self.processes[index].name.to_string(),
        };
        (actor, text.to_owned())
    }

    fn log_fault(&mut self, actor: &str, text: String, drawn: Option<Drawn>) {
        let (at, number) = (self.cluster.now(), drawn.map(|drawn| drawn.number));
        self.faults.injected.push(Injected {
            at,
            number,
            text: format!("{actor}: {text}"),
        });
        self.cluster.record_step(StepKind::Fault, actor, text);
    }
}
