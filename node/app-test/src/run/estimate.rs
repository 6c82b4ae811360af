//! Estimates the time that a run has left, from the application's pace so far.

use std::time::Duration;

use super::{
    super::table::{Entry, Incident},
    Run,
};

/// A fault waits for its call, and for the commit after it.
const PERIODS_PER_FAULT: f64 = 2.0;
/// What the table's costs allow for a process to start and to join its group.
const USUAL_RESTART: Duration = Duration::from_secs(3);

/// The time by which a fault takes longer with this application than the table says.
#[derive(Debug)]
pub(super) struct Estimate {
    excess_seconds: f64,
    faults: u32,
}

impl Estimate {
    /// The guess from the application's period and its first restart counts as one fault.
    pub(super) fn new(period: Duration, restart: Duration) -> Self {
        let restart = restart.saturating_sub(USUAL_RESTART + period);
        Self {
            excess_seconds: PERIODS_PER_FAULT * period.as_secs_f64() + restart.as_secs_f64(),
            faults: 1,
        }
    }

    /// A long fault ends whenever the application reacts, and a backlog has an estimate of its own, so neither says anything.
    pub(super) fn add(&mut self, entry: &Entry, took: Duration) {
        if !entry.name.is_long && !entry.is(Incident::LongBacklog) {
            self.excess_seconds += took.as_secs_f64() - entry.cost(Duration::ZERO).as_secs_f64();
            self.faults += 1;
        }
    }

    pub(super) fn seconds_left(&self, run: &Run<'_>, plan: &[Entry]) -> u64 {
        let excess = self.excess_seconds / f64::from(self.faults);
        let seconds = |entry: &Entry| {
            let usual = if entry.is(Incident::LongBacklog) {
                run.sizing().time(run.args.faults.backlog)
            } else {
                entry.cost(run.args.patience())
            };
            (usual.as_secs_f64() + excess).max(1.0)
        };
        // The end of the run waits for a last commit.
        let ending = run.timing.period().as_secs_f64() + excess.max(0.0);
        (plan.iter().map(seconds).sum::<f64>() + ending) as u64
    }
}
