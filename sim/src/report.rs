//! The report of a run: the verdict, the relevant faults and the command that replays it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use seedlog_core::capacity::Capacity;

use crate::{
    checker::Findings,
    cluster::{Tally, fault_budget::STRICT_RUN},
    plan::Plan,
    timeline::{Names, Timeline},
};

/// What idempotent producers, group members and transactional clients count in [`Report::activity`]. A sweep must see each.
pub const ACTIVITIES: &[&str] = &[
    "producer-id",
    "idempotent-write",
    "idempotent-retry",
    "sequence-gap",
    "eager-assignment",
    "cooperative-assignment",
    "consumer-assignment",
    "static-assignment",
    "manual-assignment",
    "member-fenced",
    "commit",
    "commit-fenced",
    "offset-fetch",
    "shipped-write",
    "shipped-retry",
    "shipped-assignment",
    "shipped-commit",
    "txn-v1-commit",
    "txn-v2-commit",
    "txn-abort",
    "txn-restart",
    "txn-late-write",
    "txn-late-end",
    "txn-late-marker",
    "txn-final-read",
    "shipped-txn-commit",
    "share-delivery",
    "share-redelivery",
    "share-renew",
    "share-stall",
    "share-crash",
    "share-close",
    "share-admin",
    "share-no-lag",
    "schema-registration",
    "schema-conflict",
    "schema-lookup",
    "schema-soft-delete",
    "schema-permanent-delete",
    "schema-config",
    "schema-final-read",
    "mirror-read",
    "mirror-write-rejected",
    "mirror-failed",
    "mirror-skipped",
    "mirrored-offset",
    "link-promoted",
    "link-failed-over",
    "failover-abort",
    "write-after-cutover",
    "late-write-reported",
];

/// One event can fail many checkers; the one-screen report shows this many.
const FINDINGS_SHOWN: usize = 2;

/// The result of a run. `{}` prints one screen, verdict first; `{:#}` adds the events that led to the failure.
#[derive(Clone, Debug)]
pub struct Report {
    pub(crate) test: (String, String),
    /// Replaces the test in the replay line.
    pub(crate) command: Option<String>,
    pub(crate) explain_command: Option<String>,
    /// The scenario in one line.
    pub(crate) scenario: String,
    pub(crate) names: Names,
    pub(crate) timeline: Option<Timeline>,
    pub(crate) prints_trace: bool,
    pub(crate) filled: BTreeSet<Capacity>,
    /// The seed.
    pub seed: u64,
    /// The fault plan; with it the run can be replayed, or edited, without the seed that drew it.
    pub plan: Plan,
    /// The checkers' findings.
    pub findings: Findings,
    /// The run's counters.
    pub tally: Tally,
    /// How often each of [`ACTIVITIES`] happened.
    pub activity: BTreeMap<&'static str, u64>,
    /// How much time passed in the simulation.
    pub simulated: Duration,
    /// How many events happened.
    pub steps: u64,
    /// The digest of the whole run: its events, draws, length, end state and verdict.
    pub digest: u64,
    /// The last lines of the trace, if the run failed.
    pub trace: String,
    /// The faults that were injected, if the run failed.
    pub fault_lane: String,
    /// The per-event digests, if they were recorded.
    pub journal: Option<Vec<u64>>,
    /// The description of the requested event.
    pub described: Option<String>,
}

impl Report {
    /// Whether no checker failed.
    #[must_use]
    pub const fn is_ok(&self) -> bool {
        self.findings.failed.is_empty()
    }

    /// Whether the run was [strict](crate::scenario::Scenario::strict).
    #[must_use]
    pub fn is_strict(&self) -> bool {
        self.tally.events.contains_key(STRICT_RUN)
    }

    /// Returns the capacities that were full at some time.
    pub fn filled_capacities(&self) -> impl Iterator<Item = Capacity> {
        self.filled.iter().copied()
    }

    /// Returns the checker that failed first.
    #[must_use]
    pub fn failed_checker(&self) -> Option<&'static str> {
        self.findings.failed.first().map(|finding| finding.checker)
    }

    /// Returns the checkers that failed first: several may look at the same event.
    pub fn first_failed(&self) -> impl Iterator<Item = &'static str> {
        let first = self.findings.failed.first().map(|finding| finding.step);
        let failed = self.findings.failed.iter();
        failed
            .take_while(move |finding| Some(finding.step) == first)
            .map(|finding| finding.checker)
    }

    /// Sets the command that replays a run which its test does not reproduce, such as one with a planted bug or an edited plan.
    #[must_use]
    pub fn replayed_by(mut self, command: String) -> Self {
        self.command = Some(command);
        self
    }

    /// Sets the command that a failure suggests for its timeline.
    #[must_use]
    pub fn explained_by(mut self, command: String) -> Self {
        self.explain_command = Some(command);
        self
    }

    /// Renders a run made with [`Watch::timeline`](crate::run::Watch::timeline) as a self-contained page; `None` if it has no trace.
    #[must_use]
    pub fn html(&self) -> Option<String> {
        self.timeline.as_ref().map(|timeline| timeline.page(self))
    }

    /// Returns the command that replays the run.
    #[must_use]
    pub fn replay(&self) -> String {
        if let Some(command) = &self.command {
            return command.clone();
        }
        let (file, name) = &self.test;
        let seed = self.seed;
        format!("SEEDLOG_SEED={seed:#x} cargo test --test {file} -- {name}")
    }

    /// Panics with the report if a checker failed.
    ///
    /// # Panics
    ///
    /// Panics if the run failed.
    pub fn assert_ok(&self) {
        assert!(self.is_ok(), "{self}");
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prints_trace = self.prints_trace && !self.trace.is_empty();
        let is_full = f.alternate() || prints_trace;
        let mut failed = self.findings.failed.iter();
        for finding in failed
            .by_ref()
            .take(if is_full { usize::MAX } else { FINDINGS_SHOWN })
        {
            let (checker, at, step) = (finding.checker, finding.at.to_string(), finding.step);
            writeln!(f, "FAILED {checker} at {} (event {step})", at.trim_start())?;
            writeln!(
                f,
                "  guarantee: {}",
                self.names.translate(&finding.guarantee)
            )?;
            writeln!(f, "  observed:  {}", self.names.translate(&finding.seen))?;
        }
        if let more @ 1.. = failed.len() {
            writeln!(f, "further findings: {more}")?;
        }
        if self.is_ok() && f.alternate() {
            writeln!(f, "PASSED")?;
        }
        writeln!(f, "scenario: {}", self.scenario)?;
        match &self.timeline {
            Some(timeline) if f.alternate() => timeline.write_causes(f)?,
            Some(timeline) if !self.is_ok() => timeline.write_faults(f)?,
            _ => {}
        }
        if prints_trace {
            writeln!(f, "\n---- what went on ----\n{}", self.trace)?;
            writeln!(f, "\n---- faults ----\n{}", self.fault_lane)?;
            writeln!(f, "\n---- fault plan ----\n{}", self.plan.to_text())?;
        }
        if self.is_ok() || is_full {
            for (what, count) in &self.findings.allowed {
                writeln!(f, "allowed: {what} ({count} times)")?;
            }
        }
        writeln!(
            f,
            "{:.3} simulated seconds, {} events, {} acknowledged writes, {} effective faults, digest {:016x}",
            self.simulated.as_secs_f64(),
            self.steps,
            self.tally.acknowledged,
            self.tally.effective_faults(),
            self.digest
        )?;
        if let Some(command) = &self.explain_command
            && !self.is_ok()
            && !f.alternate()
        {
            writeln!(f, "explain: {command}")?;
        }
        write!(f, "replay: {}", self.replay())
    }
}
