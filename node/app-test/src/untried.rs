//! What a run did not show: the faults that it left out, and why it was weaker than usual.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    TestArgs,
    backlog::{Need, Sizing},
    history::History,
    limits::Limit,
    plan::Coverage,
    report::{FaultReport, wrapped},
    table::{Entry, Incident, Selector},
    timing::Timing,
};

/// With fewer records for each partition, a backlog is about one poll.
const BURST_PER_PARTITION_MIN: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct Untried {
    faults: Vec<Selector>,
    calls: BTreeMap<String, FaultCount>,
    /// The long faults that ended without a reaction.
    outlasted: Vec<String>,
    weaknesses: Vec<String>,
    /// How busy the processors were, if the application had to compete for them.
    busy_percent: Option<u64>,
    backlog: Option<Need>,
    /// The first limit that the application exceeded under the long backlog.
    exceeded_limit: Option<Limit>,
}

#[derive(Debug, Default)]
struct FaultCount {
    untried: usize,
    all: usize,
}

impl Untried {
    /// `coverage` includes this run.
    pub(crate) fn new(table: &[Entry], coverage: &Coverage, faults: &[FaultReport]) -> Self {
        let outlasted = faults.iter().filter(|it| it.aftermath.was_outlasted);
        let unfinished = faults.iter().filter(|it| it.aftermath.is_unfinished);
        let mut untried = Self {
            outlasted: outlasted.map(|it| it.entry.name.to_string()).collect(),
            weaknesses: unfinished
                .map(|it| {
                    format!(
                        "the run went on before the commit that follows {}",
                        it.entry.name
                    )
                })
                .collect(),
            ..Self::default()
        };
        for entry in table {
            let call = entry
                .cell()
                .map_or_else(|| "no call".to_owned(), |it| it.call.to_string());
            let count = untried.calls.entry(call).or_default();
            count.all += 1;
            if !coverage.has_fired(&entry.name) {
                count.untried += 1;
                untried.faults.push(entry.name.clone());
            }
        }
        untried
    }

    /// Notes where a slow application or machine has reduced the load.
    pub(crate) fn with_load(
        mut self,
        args: &TestArgs,
        timing: &Timing,
        rate: f64,
        busy_percent: Option<u64>,
    ) -> Self {
        self.busy_percent = busy_percent;
        let workload = &args.workload;
        if !workload.is_fed() {
            return self;
        }
        let wanted = BURST_PER_PARTITION_MIN * workload.partitions.unsigned_abs();
        if timing.burst < wanted.min(2 * workload.rate) {
            self.weaknesses
                .push(format!("a backlog had only {} records", timing.burst));
        }
        if rate < f64::from(workload.rate) / 2.0 {
            self.weaknesses.push(format!(
                "the input fell to {rate:.0} of {} records per second",
                workload.rate
            ));
        }
        self
    }

    /// Only a long backlog measures the pace well enough to name a larger one.
    pub(crate) fn with_backlog(
        mut self,
        history: &History,
        faults: &[FaultReport],
        sizing: &Sizing,
    ) -> Self {
        if let Some(fault) = faults.iter().rfind(|it| it.entry.is(Incident::LongBacklog)) {
            let mut overruns = history.overruns_since(fault.time.start);
            let first = overruns
                .find(|it| it.time.start >= fault.time.start && it.time.end <= fault.time.end);
            self.exceeded_limit = first.map(|it| it.limit);
            self.backlog = sizing.untried();
        }
        self
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Describes how other programs have weakened the faults, if they have.
    pub(crate) fn weakness_from_load(&self) -> Option<String> {
        self.busy_percent.and_then(|_| self.weakness())
    }

    fn weakness(&self) -> Option<String> {
        let reason = self.busy_percent.map_or_else(
            || "the application is slow".to_owned(),
            |it| format!("other programs kept the machine {it} % busy"),
        );
        (!self.weaknesses.is_empty())
            .then(|| format!("{reason}, so {}", self.weaknesses.join(", and ")))
    }

    pub(crate) const fn backlog(&self) -> Option<Need> {
        self.backlog
    }

    pub(crate) const fn exceeded_limit(&self) -> Option<Limit> {
        self.exceeded_limit
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.faults.is_empty() {
            lines.push(format!(
                "left:   {} of {} faults are untried; --json names them, and --for takes them in turn",
                self.faults.len(),
                self.calls.values().map(|it| it.all).sum::<usize>()
            ));
            let calls = self.calls.iter().filter(|(_, count)| count.untried > 0);
            let calls = Vec::from_iter(
                calls.map(|(call, count)| format!("{call} {} of {}", count.untried, count.all)),
            );
            lines.extend(wrapped("", &calls, ", "));
        }
        if !self.outlasted.is_empty() {
            lines.push("limit:  the application waited for longer than --patience, so its timeout is untested at".to_owned());
            lines.extend(wrapped("", &self.outlasted, " "));
        }
        lines.extend(self.weakness().map(|it| format!("weaker: {it}")));
        lines
    }

    pub(crate) fn names_json(&self) -> Value {
        self.faults.iter().map(ToString::to_string).collect()
    }

    pub(crate) fn weaknesses_json(&self) -> Value {
        json!(self.weaknesses)
    }
}
