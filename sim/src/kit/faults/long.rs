//! Long faults: a pause or an isolation of an application that outlasts one of its client's timeouts.
//!
//! A test feeds its input and heals within seconds, which would cut such a fault short. So the test body is suspended for most of it,
//! with its sleeps, its random faults and its time limit. To the test, the fault is as short as any other.

use std::time::Duration;

use seedlog_client::runtime::Timeout;

use super::{Action, Drawn, Due, GAP_MS_MAX, Victim};
use crate::{
    kit::world::{TEST, TEST_NAME, World},
    time::SimTime,
    trace::StepKind,
};

/// How many faults of one `random_faults` call are long on average, whatever its duration. Each costs a minute or more to simulate.
const EXPECTED_COUNT: u64 = 2;
/// How long the test continues after a fault has struck, so that input piles up for a successor.
const LEAD_MS_MAX: u64 = 3_000;
/// How long a fault waits for its event. An idle or stalled application has none, and its timeouts must be crossed too.
const WAIT_MS: u64 = 4_000;
/// How long the test stays suspended after the fault, so that its later input meets a stable group.
const SETTLE_MS: u64 = 5_000;

pub(super) struct LongFaults {
    /// Longer timeouts are ignored.
    limit: Duration,
    /// The duration of the present `random_faults` call.
    pub(super) window: Duration,
    /// Starts at the seed, so that consecutive seeds take the timeouts in turn.
    turn: u64,
    pub(super) aimed: Vec<Aimed>,
    /// When the last one is over.
    pub(super) busy_until: SimTime,
}

/// A fault that waits for its moment.
pub(super) struct Aimed {
    process: usize,
    timeout: Timeout,
    /// How many more responses (for a lease) or calls it lets pass.
    skips: u64,
    /// It counts the waits outside the client, such as for a database, instead of responses.
    is_between_steps: bool,
    /// From then on it needs no event.
    overdue_at: SimTime,
    action: Action,
    drawn: Drawn,
    lead_ms: u64,
}

impl LongFaults {
    pub(super) const fn new(seed: u64, limit: Duration) -> Self {
        Self {
            limit,
            window: Duration::ZERO,
            turn: seed,
            aimed: Vec::new(),
            busy_until: SimTime::START,
        }
    }
}

impl World {
    /// Returns `None` if the fault with this number is a short one.
    pub(super) fn draw_long(&mut self, number: u64) -> Option<Aimed> {
        let long = &mut self.faults.long;
        let mut stream = self.faults.streams.numbered("kit-long-fault", number);
        let window_ms = u64::try_from(long.window.as_millis()).unwrap_or(u64::MAX);
        let expected_faults = window_ms / (GAP_MS_MAX / 2);
        if long.limit.is_zero()
            || stream.below(expected_faults.max(4 * EXPECTED_COUNT)) >= EXPECTED_COUNT
        {
            return None;
        }
        let candidates: Vec<(usize, Vec<Timeout>)> = (TEST + 1..self.processes.len())
            .filter(|index| !self.processes[*index].is_finished)
            .map(|index| {
                let timeouts = self.processes[index].timeouts.iter().copied();
                let timeouts =
                    timeouts.filter(|timeout| Duration::from_millis(timeout.millis) <= long.limit);
                (index, Vec::from_iter(timeouts))
            })
            .filter(|(_, timeouts)| !timeouts.is_empty())
            .collect();
        if candidates.is_empty() {
            return None;
        }
        let (process, timeouts) = stream.pick(&candidates);
        let timeout = timeouts[(long.turn % timeouts.len() as u64) as usize];
        long.turn = long.turn.wrapping_add(1);
        let victim = Victim::Application(*process);
        let mut aimed = Aimed {
            process: *process,
            timeout,
            is_between_steps: false,
            // The next response of an idle consumer brings records, which a zombie then processes late.
            skips: if stream.one_in(3) {
                stream.within(1..=5)
            } else {
                0
            },
            overdue_at: self.cluster.now().plus_millis(WAIT_MS),
            action: if timeout.is_lease && !stream.one_in(4) {
                Action::Pause(victim)
            } else {
                Action::Isolate(victim)
            },
            drawn: Drawn {
                number,
                // Brokers look for expired transactions every 10 s, and a successor needs time to take over.
                for_ms: timeout.millis + stream.within(10_000..=20_000),
                outlasts: Some(timeout.setting),
            },
            lead_ms: stream.within(0..=LEAD_MS_MAX),
        };
        if timeout.is_lease && self.processes[*process].has_own_steps.get() && !stream.one_in(4) {
            (aimed.is_between_steps, aimed.action, aimed.skips) =
                (true, Action::Pause(victim), stream.within(0..=5));
        }
        Some(aimed)
    }

    /// Whether a fault counts the waits of a process outside its client.
    pub(in crate::kit) fn awaits_own_step(&self, index: usize) -> bool {
        self.faults
            .long
            .aimed
            .iter()
            .any(|it| it.process == index && it.is_between_steps)
    }

    pub(in crate::kit) fn on_own_step(&mut self, index: usize) {
        self.strike(index, |it| it.is_between_steps);
    }

    pub(super) fn on_response(&mut self, index: usize) {
        self.strike(index, |it| it.timeout.is_lease && !it.is_between_steps);
    }

    /// A process has called a client that has these timeouts.
    pub(in crate::kit) fn on_call(&mut self, index: usize, timeouts: &[Timeout]) {
        self.strike(index, |it| {
            !it.timeout.is_lease && timeouts.contains(&it.timeout)
        });
    }

    /// Counts an event for the faults that wait for it, and injects the first that is due.
    fn strike(&mut self, index: usize, waits_for_it: impl Fn(&Aimed) -> bool) {
        let Some(position) = self.find_aimed(|aimed| aimed.process == index && waits_for_it(aimed))
        else {
            return;
        };
        match &mut self.faults.long.aimed[position].skips {
            0 => self.inject_long(position),
            skips => *skips -= 1,
        }
    }

    /// Injects the first fault that has waited too long for its event.
    pub(super) fn strike_overdue(&mut self) {
        let now = self.cluster.now();
        if let Some(position) = self.find_aimed(|aimed| now >= aimed.overdue_at) {
            self.inject_long(position);
        }
    }

    /// Long faults do not overlap.
    fn find_aimed(&self, is_due: impl Fn(&Aimed) -> bool) -> Option<usize> {
        if self.cluster.now() < self.faults.long.busy_until {
            return None;
        }
        let mut waiting = self.faults.long.aimed.iter();
        waiting.position(|aimed| is_due(aimed) && !self.is_in_effect(&aimed.action))
    }

    fn inject_long(&mut self, position: usize) {
        let now = self.cluster.now();
        let aimed = self.faults.long.aimed.remove(position);
        self.inject(&aimed.action, Some(aimed.drawn));
        let total_ms = aimed.drawn.for_ms + SETTLE_MS;
        self.faults.long.busy_until = now.plus_millis(total_ms);
        self.faults.schedule(
            now.plus_millis(aimed.lead_ms),
            Due::SuspendTest(total_ms - aimed.lead_ms),
        );
    }

    pub(super) fn suspend_test(&mut self, for_ms: u64) {
        let duration = Duration::from_millis(for_ms);
        self.processes[TEST].set_tasks_paused(true);
        self.clock.add_suspension(for_ms);
        if let Some((next, end)) = &mut self.faults.random {
            (*next, *end) = (next.plus_millis(for_ms), end.plus_millis(for_ms));
        }
        for aimed in &mut self.faults.long.aimed {
            aimed.overdue_at = aimed.overdue_at.plus_millis(for_ms);
        }
        self.faults
            .schedule(self.cluster.now() + duration, Due::ResumeTest);
        let text = format!("suspended for {duration:?}");
        self.cluster.record_step(StepKind::Fault, TEST_NAME, text);
    }
}
