//! Looks for the fewest faults that repeat a violation.

use std::{fs, mem::discriminant};

use seedlog_commands::output::print_note;

use super::{
    TestArgs,
    plan::Coverage,
    report::RunReport,
    run::{Result, SHORT_TIMEOUT},
    table::Selector,
};
use crate::run;

const RUNS: u32 = 5;
const FAILURES_MIN: u32 = 4;
pub(crate) const RUNS_MAX: u32 = 30;

#[derive(Debug)]
pub(crate) struct Reproduction {
    pub(crate) command: String,
    pub(crate) faults: Vec<String>,
    pub(crate) failures: u32,
    pub(crate) runs: u32,
}

struct Search<'a> {
    args: &'a TestArgs,
    failed: &'a RunReport,
    runs: u32,
    best: Option<Reproduction>,
}

/// Tries no fault, the suspected faults alone and in pairs, and then each other fault. Returns `None` if none failed.
pub(crate) async fn shrink(args: &TestArgs, failed: &RunReport) -> Result<Option<Reproduction>> {
    let selector = |index: usize| failed.faults[index].entry.name.clone();
    let suspects = Vec::from_iter(failed.findings.iter().flat_map(|it| &it.suspects).copied());
    let mut candidates = Vec::from_iter(suspects.iter().map(|it| vec![selector(*it)]));
    if let Some(&first) = suspects.first() {
        let before = (0..first).rfind(|it| failed.faults[*it].has_fired);
        // The start of the application occurs only once.
        let again = before.is_some().then_some(first);
        candidates.extend(
            again
                .into_iter()
                .chain(before)
                .map(|it| vec![selector(it), selector(first)]),
        );
    }
    let mut others = Vec::from_iter(failed.faults.iter().filter(|it| it.has_fired));
    others.sort_by_key(|it| it.kills == 0);
    let suspected = candidates.len();
    candidates.extend(others.iter().map(|it| vec![it.entry.name.clone()]));
    let mut search = Search {
        args,
        failed,
        runs: 0,
        best: None,
    };
    // Otherwise the first suspect would get the blame for a plain bug.
    if search.fails_often(&[Selector::NONE], false).await? {
        return Ok(search.best);
    }
    for (index, faults) in candidates.iter().enumerate() {
        let is_new = !candidates[..index].contains(faults);
        if is_new
            && search.runs + RUNS <= RUNS_MAX
            && search.fails_often(faults, index < suspected).await?
        {
            break;
        }
    }
    Ok(search.best)
}

impl Search<'_> {
    async fn fails_often(&mut self, faults: &[Selector], is_suspected: bool) -> Result<bool> {
        let names = Vec::from_iter(faults.iter().map(Selector::to_string));
        let (mut args, mut failures, mut runs) = (self.args.clone(), 0, 0);
        args.faults.only = faults.to_vec();
        while runs < RUNS && (failures > 0 || runs <= u32::from(is_suspected)) {
            (runs, self.runs) = (runs + 1, self.runs + 1);
            print_note(format_args!(
                "shrinking, trial {} of at most {RUNS_MAX}: --only {}",
                self.runs,
                names.join(",")
            ));
            let run = run::run(&args, self.failed.seed, &Coverage::default()).await?;
            match &run.directory {
                Some(directory) if args.reports.keep => {
                    print_note(format_args!("output: {}", directory.display()))
                }
                directory => drop(directory.as_ref().map(fs::remove_dir_all)),
            }
            print_note(format_args!(
                "trial {} {}: {}",
                self.runs,
                run.verdict().name(),
                run.headline()
            ));
            if run.findings.iter().any(|it| {
                self.failed
                    .findings
                    .iter()
                    .any(|known| discriminant(&known.symptom) == discriminant(&it.symptom))
            }) {
                failures += 1;
                // This run has shown for how long missing ids still arrive.
                if let (Some(wait), None) = (run.wait, args.settle) {
                    args.settle = Some(
                        (wait.last_arrival + SHORT_TIMEOUT)
                            .as_secs()
                            .min(args.timeout),
                    );
                }
            }
        }
        if failures > self.best.as_ref().map_or(0, |it| it.failures) {
            let mut options = args.search.options.clone().without(&["runs"]);
            if let Some(seconds) = args.settle {
                options = options.with("settle", seconds);
            }
            args.search.options = options;
            let command = args.repeat(self.failed.seed, &names);
            self.best = Some(Reproduction {
                command,
                faults: names,
                failures,
                runs,
            });
        }
        Ok(failures >= FAILURES_MIN)
    }
}
