//! `seedlog test`: runs an unmodified application under faults, and judges it by what the brokers saw.
//!
//! This crate is internal: any release may change it.

#![expect(missing_docs, reason = "an internal crate")]

mod activity;
mod args;
mod backlog;
mod brokers;
mod doubts;
mod early_commits;
mod exercised;
mod feeder;
mod history;
mod incarnation;
mod input_ids;
mod instances;
mod judge;
mod limits;
mod logs;
mod machine;
mod options;
mod overtakes;
mod plan;
mod proxy;
mod recorder;
mod report;
mod run;
mod scenarios;
mod shrink;
mod story;
mod summary;
mod table;
mod template;
mod timeline;
mod timing;
mod untried;

use std::{fs, path::Path, process::ExitCode, time::Instant};

use seedlog_commands::{
    bootstrap::{CommandError, block_on},
    json,
    output::{print, print_error, print_note},
};
use seedlog_server::{logging, signals::StopSignals, sys};

use self::{
    args::Guarantee,
    plan::Coverage,
    report::{Report, RunReport, Verdict},
};
pub use self::{args::TestArgs, options::Options};

const NO_VERDICT: u8 = 2;
const INTERRUPTED: u8 = 130;

/// Runs the test.
pub fn run(args: &TestArgs) -> ExitCode {
    if std::env::var_os("SEEDLOG_LOG").is_some() {
        logging::start();
    }
    let status = block_on(async {
        let mut signals = StopSignals::listen()?;
        // Dropping a run kills its processes.
        tokio::select! {
            status = run_and_report(args) => status,
            () = signals.recv() => Ok(INTERRUPTED),
        }
    });
    ExitCode::from(status.unwrap_or_else(|error| {
        print_error(error);
        NO_VERDICT
    }))
}

async fn run_and_report(args: &TestArgs) -> Result<u8, CommandError> {
    // A bad path must not cost a whole run, and neither an interrupted run nor an invalid option may leave an old verdict.
    args.reports
        .junit
        .iter()
        .chain(&args.reports.html)
        .try_for_each(|path| write(path, ""))?;
    args.validate()
        .map_err(|error| CommandError::Message(error.into()))?;

    let seed = args.search.seed.map_or_else(
        || sys::random().map(|bytes| u32::from_ne_bytes(bytes).into()),
        Ok,
    )?;
    let failure = |error: String| CommandError::Message(error.into());
    let runs = explore(args, seed).await.map_err(failure)?;
    let last = runs.last().expect("--runs is at least 1");
    let (seed, repeat) = (last.seed, last.repeat.clone());
    let mut report = Report {
        seed,
        repeat,
        runs,
        shrunk: None,
    };
    // Shrinking takes minutes, and may be interrupted.
    write_files(args, &report)?;
    if !args.reports.json {
        report.text(args).iter().try_for_each(print)?;
    }
    if args.search.shrink && report.verdict() == Verdict::Violated {
        match shrink::shrink(args, report.worst()).await {
            Ok(shrunk) => report.shrunk = Some(shrunk),
            Err(error) => print_error(format!("cannot shrink: {error}")),
        }
        write_files(args, &report)?;
    }
    if args.reports.json {
        json::print(report.json())?;
    } else {
        report.shrunk_lines().iter().try_for_each(print)?;
    }
    Ok(report.verdict().exit_status())
}

/// Runs a seed, and with --for the following ones on the faults that are left, until one does not pass.
async fn explore(args: &TestArgs, mut seed: u64) -> run::Result<Vec<RunReport>> {
    let (start, mut runs, mut coverage) = (Instant::now(), Vec::new(), Coverage::default());
    loop {
        let earlier = coverage.clone();
        for number in 1..=args.search.runs {
            print_note(format_args!(
                "seed {seed}, run {number} of {}",
                args.search.runs
            ));
            let run = run::run(args, seed, &earlier).await?;
            coverage = run.coverage.clone();
            runs.push(run);
        }
        if args.search.duration.is_none_or(|it| start.elapsed() >= it)
            || runs.iter().any(|it| it.verdict() != Verdict::Passed)
        {
            return Ok(runs);
        }
        seed = seed.wrapping_add(1);
    }
}

fn write_files(args: &TestArgs, report: &Report) -> Result<(), CommandError> {
    args.reports
        .junit
        .iter()
        .try_for_each(|path| write(path, &report.junit()))?;
    args.reports
        .html
        .iter()
        .try_for_each(|path| write(path, &timeline::page(report)))
}

fn write(path: &Path, text: &str) -> Result<(), CommandError> {
    fs::write(path, text).map_err(|error| {
        CommandError::Message(format!("cannot write {}: {error}", path.display()).into())
    })
}
