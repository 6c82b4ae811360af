//! Runs many seeds in parallel and aggregates their results and coverage.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use seedlog_core::capacity::Capacity;
use seedlog_sim::{
    cluster::{CONSEQUENCES, FaultTally},
    plan::Audit,
    report::{ACTIVITIES, Report},
};

use crate::{coverage, pairs::Pairs, swarm::Family};

/// The minimum activity of a run. A run below any of these thresholds is idle and proves little.
pub const BUSY: Busy = Busy {
    simulated: Duration::from_secs(60),
    acknowledged: 500,
    faults: 10,
};

/// The amount of activity in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Busy {
    /// The simulated duration.
    pub simulated: Duration,
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// Faults that took effect, excluding those caused by another fault.
    pub faults: u64,
}

impl Busy {
    /// Extracts the activity from a report.
    #[must_use]
    pub fn of(report: &Report) -> Self {
        Self {
            simulated: report.simulated,
            acknowledged: report.tally.acknowledged,
            faults: report.tally.effective_faults(),
        }
    }

    /// Whether every field is at least that of `least`.
    #[must_use]
    pub fn reaches(&self, least: &Self) -> bool {
        self.simulated >= least.simulated
            && self.acknowledged >= least.acknowledged
            && self.faults >= least.faults
    }

    /// Picks the value of each field independently.
    fn each(runs: &[Self], pick: impl Fn(usize) -> usize) -> Self {
        Self {
            simulated: nth(runs.iter().map(|run| run.simulated), &pick),
            acknowledged: nth(runs.iter().map(|run| run.acknowledged), &pick),
            faults: nth(runs.iter().map(|run| run.faults), &pick),
        }
    }
}

impl fmt::Display for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} simulated seconds, {} acknowledged writes, {} effective faults",
            self.simulated.as_secs_f64(),
            self.acknowledged,
            self.faults
        )
    }
}

fn nth<T: Ord + Default>(values: impl Iterator<Item = T>, pick: impl Fn(usize) -> usize) -> T {
    let mut values: Vec<T> = values.collect();
    values.sort_unstable();
    let at = pick(values.len());
    values.into_iter().nth(at).unwrap_or_default()
}

/// The results of a sweep. Each run is failed, idle or counted.
#[derive(Clone, Debug, Default)]
pub struct Sweep {
    /// Runs that did enough and in which no checker failed.
    pub counted: Vec<Busy>,
    /// The seeds of idle runs, with their activity.
    pub idle: Vec<(u64, Busy)>,
    /// Seeds whose run failed, and the checker that failed first.
    pub failed: Vec<(u64, &'static str)>,
    /// Counted runs in which a partition changed its leader with writes in flight.
    moved: usize,
    /// The number of leader epochs that ended without a record.
    unwritten_epochs: u64,
    kinds: BTreeMap<&'static str, FaultTally>,
    events: BTreeMap<&'static str, u64>,
    activity: BTreeMap<&'static str, u64>,
    /// In how many runs each capacity was full.
    filled: BTreeMap<Capacity, u64>,
    pairs: Pairs,
    /// Counted runs with idempotent producers or groups.
    with_applications: usize,
    allowed: BTreeMap<&'static str, u64>,
    strict: usize,
    allowed_when_strict: BTreeSet<&'static str>,
    steps: u64,
    simulated: Duration,
    busy: Duration,
}

impl Sweep {
    /// Records a run and its wall time.
    pub fn add(&mut self, report: &Report, took: Duration) {
        self.busy += took;
        if report.is_strict() {
            self.strict += 1;
            self.allowed_when_strict
                .extend(report.findings.allowed.keys());
        }
        self.steps += report.steps;
        self.simulated += report.simulated;
        let done = Busy::of(report);
        if let Some(checker) = report.failed_checker() {
            self.failed.push((report.seed, checker));
            return;
        }
        if !done.reaches(&BUSY) {
            self.idle.push((report.seed, done));
            return;
        }
        self.counted.push(done);
        self.moved += usize::from(report.tally.leader_changes > 0);
        self.unwritten_epochs += report.tally.unwritten_epochs;
        for (kind, tally) in &report.tally.faults {
            let sum = self.kinds.entry(kind).or_default();
            sum.fired += tally.fired;
            sum.effective += tally.effective;
            sum.skipped += tally.skipped;
        }
        self.with_applications += usize::from(!report.activity.is_empty());
        self.add_coverage(report);
        self.pairs.add(report);
        for (what, count) in &report.findings.allowed {
            *self.allowed.entry(what).or_default() += count;
        }
    }

    /// Counts the APIs, jobs and audits of a run, but not the run itself.
    pub fn add_coverage(&mut self, report: &Report) {
        for (name, count) in &report.tally.events {
            *self.events.entry(name).or_default() += count;
        }
        for (name, count) in &report.activity {
            *self.activity.entry(name).or_default() += count;
        }
        for capacity in report.filled_capacities() {
            *self.filled.entry(capacity).or_default() += 1;
        }
    }

    /// Returns the names of the capacities that no run filled, each with the reason if no run of this swarm can.
    #[must_use]
    pub fn never_full(&self, family: Family) -> Vec<(&'static str, Option<&'static str>)> {
        let all = Capacity::ALL.iter();
        all.filter(|it| !self.filled.contains_key(it))
            .map(|it| (it.name(), coverage::why_never_full(*it, family)))
            .collect()
    }

    /// Returns how many runs there were.
    #[must_use]
    pub fn runs(&self) -> usize {
        self.counted.len() + self.idle.len() + self.failed.len()
    }

    /// Returns how often a kind of fault took effect.
    #[must_use]
    pub fn effective(&self, kind: &str) -> u64 {
        self.kinds.get(kind).map_or(0, |tally| tally.effective)
    }

    /// Returns the kinds of faults among `kinds` that never took effect.
    #[must_use]
    pub fn missing<'a>(&self, kinds: &[&'a str]) -> Vec<&'a str> {
        let never = |kind: &&&str| self.effective(kind) == 0;
        kinds.iter().filter(never).copied().collect()
    }

    /// Returns the [`ACTIVITIES`] of idempotent producers and groups that no counted run had.
    #[must_use]
    pub fn missing_activities(&self) -> Vec<&'static str> {
        let all = ACTIVITIES.iter().copied();
        all.filter(|name| !self.activity.contains_key(name))
            .collect()
    }

    /// Returns the served APIs, timer-driven jobs and audits that no counted run had.
    #[must_use]
    pub fn never_ran(&self, family: Family) -> Vec<&'static str> {
        let mut names = coverage::required(family);
        names.extend(Audit::ALL.iter().map(|audit| audit.name()));
        names.retain(|name| !self.events.contains_key(name) && !self.activity.contains_key(name));
        names
    }

    /// Returns the number of counted runs in which a leader changed with writes in flight.
    #[must_use]
    pub const fn moved(&self) -> usize {
        self.moved
    }

    /// Returns the median of each field over the counted runs.
    #[must_use]
    pub fn medians(&self) -> Busy {
        Busy::each(&self.counted, |count| count / 2)
    }

    /// Returns the minimum of each field over the counted runs.
    #[must_use]
    pub fn least(&self) -> Busy {
        Busy::each(&self.counted, |_| 0)
    }

    fn write_counts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (title, is_api) in [("brokers said:", false), ("\nrequests:", true)] {
            f.write_str(title)?;
            for (name, count) in &self.events {
                if name.starts_with(char::is_uppercase) == is_api {
                    write!(f, " {name} {count}")?;
                }
            }
        }
        write!(f, "\napplications, in {} runs:", self.with_applications)?;
        for (name, count) in &self.activity {
            write!(f, " {name} {count}")?;
        }
        f.write_str("\nruns that filled each capacity:")?;
        for (capacity, runs) in &self.filled {
            write!(f, " {} {runs}", capacity.name())?;
        }
        Ok(())
    }
}

impl fmt::Display for Sweep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let busy = self.busy.as_secs_f64().max(f64::MIN_POSITIVE);
        writeln!(
            f,
            "{} runs: {} count, {} idle, {} failed",
            self.runs(),
            self.counted.len(),
            self.idle.len(),
            self.failed.len()
        )?;
        writeln!(
            f,
            "budget: {} strict, {} lossy",
            self.strict,
            self.runs() - self.strict
        )?;
        writeln!(f, "medians: {}", self.medians())?;
        writeln!(f, "least:   {}", self.least())?;
        writeln!(
            f,
            "speed: {:.0} simulated seconds and {:.0} events a second of one core",
            self.simulated.as_secs_f64() / busy,
            self.steps as f64 / busy
        )?;
        if self.moved > 0 {
            let (moved, unwritten) = (self.moved, self.unwritten_epochs);
            writeln!(
                f,
                "a leader changed while writes were under way in {moved} runs, and without a record since the one before {unwritten} times"
            )?;
        }
        writeln!(f, "faults: kind, moment came, took effect, refused")?;
        for (kind, tally) in &self.kinds {
            let suffix = if CONSEQUENCES.contains(kind) {
                "  part of another"
            } else {
                ""
            };
            writeln!(
                f,
                "  {kind:<14} {:>8} {:>8} {:>8}{suffix}",
                tally.fired, tally.effective, tally.skipped
            )?;
        }
        self.write_counts(f)?;
        write!(f, "{}", self.pairs)?;
        for (what, count) in &self.allowed {
            write!(f, "\nallowed: {what}, {count} times")?;
        }
        for what in &self.allowed_when_strict {
            write!(f, "\nalso in strict runs: {what}")?;
        }
        for (seed, done) in &self.idle {
            write!(f, "\nidle: {seed:#x}, {done}")?;
        }
        for (seed, checker) in &self.failed {
            write!(f, "\nfailed: {seed:#x} {checker}")?;
        }
        Ok(())
    }
}

/// Runs seeds on `jobs` threads. `each` receives every report and returns whether to continue.
///
/// A run does not depend on the thread that executes it.
pub fn run(
    seeds: impl Iterator<Item = u64> + Send,
    jobs: usize,
    make: impl Fn(u64) -> Report + Sync,
    mut each: impl FnMut(&Report, Duration) -> bool,
) {
    let seeds = std::sync::Mutex::new(seeds);
    let stop = AtomicBool::new(false);
    let (sender, reports) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            let (sender, seeds, stop, make) = (sender.clone(), &seeds, &stop, &make);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let next = seeds.lock().ok().and_then(|mut seeds| seeds.next());
                    let Some(seed) = next else { return };
                    let began = Instant::now();
                    let report = make(seed);
                    if sender.send((report, began.elapsed())).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for (report, took) in reports {
            if !each(&report, took) {
                stop.store(true, Ordering::Relaxed);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn did(seconds: u64, acknowledged: u64, faults: u64) -> Busy {
        Busy {
            simulated: Duration::from_secs(seconds),
            acknowledged,
            faults,
        }
    }

    #[test]
    fn run_below_any_threshold_is_idle() {
        assert!(did(60, 500, 10).reaches(&BUSY));
        for idle in [did(59, 900, 30), did(90, 499, 30), did(90, 900, 9)] {
            assert!(!idle.reaches(&BUSY), "{idle}");
        }
    }

    #[test]
    fn median_and_minimum_are_per_field() {
        let sweep = Sweep {
            counted: vec![did(60, 900, 12), did(61, 500, 30), did(70, 600, 10)],
            ..Sweep::default()
        };
        assert_eq!(sweep.medians(), did(61, 600, 12));
        assert_eq!(sweep.least(), did(60, 500, 10));
        assert_eq!(Sweep::default().medians(), Busy::default());
    }

    #[test]
    fn kind_that_never_took_effect_is_missing() {
        let mut sweep = Sweep::default();
        let happened = FaultTally {
            effective: 1,
            ..FaultTally::default()
        };
        sweep.kinds.insert("crash", happened);
        sweep.kinds.insert("pause", FaultTally::default());
        assert_eq!(
            sweep.missing(&["crash", "pause", "wipe"]),
            ["pause", "wipe"]
        );
    }
}
