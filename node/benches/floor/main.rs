//! Measures the cost per gigabyte against a floor: a minimal baseline server.
//!
//! Each round restarts every subject, in rotating order, sends it the same workload over a real socket, and reads its CPU time and
//! how often its threads slept. Ratios within one run hold on any machine; absolute figures do not.
//!
//! ```text
//! cargo bench -p seedlog --bench floor [-- produce|durable|fetch|fsync|loop|threads|tls|embedded|compaction|failover|quorum|turns|plans …]
//!     [--rounds N] [--mebibytes N] [--request BYTES] [--partitions N] [--idle N]
//!     [--gate RATIO]
//! ```
//!
//! `loop`, `tls`, `quorum` and `turns` also measure the binary in `SEEDLOG_BENCH_BASELINE`. `SEEDLOG_BENCH_ROUNDS` is the default of `--rounds`.

#![expect(
    clippy::unwrap_used,
    reason = "a benchmark that cannot go on has nothing better to do"
)]

use std::{path::PathBuf, process::ExitCode};

mod batch;
mod client;
mod cluster;
mod compaction;
mod driver;
mod embedded;
mod event_loop;
mod failover;
mod floor;
mod fsync;
mod measure;
mod plans;
mod probe;
mod quorum;
mod report;
#[path = "../kafka/rounds.rs"]
mod rounds;
mod subject;
mod threads;
mod tls;
mod turns;
mod work;

use measure::Sample;
use subject::Subject;
use work::{Plan, Work};

fn main() -> ExitCode {
    if let Some(code) = subject::run_as_subject() {
        return code;
    }
    let plan = Plan::from_arguments();
    let mut passed = true;
    for work in plan.works() {
        passed &= compare(work, &plan);
    }
    if plan.selects("fsync") {
        fsync::run(&scratch());
    }
    if plan.selects("loop") {
        event_loop::run(&plan, &scratch());
    }
    if plan.selects("threads") {
        threads::run(&plan, &scratch());
    }
    if plan.selects("tls") {
        tls::run(&plan, &scratch());
    }
    if plan.selects("embedded") {
        embedded::run(&plan);
    }
    if plan.selects("compaction") {
        compaction::run(&plan, &scratch());
    }
    if plan.selects("failover") {
        passed &= failover::run(&plan, &scratch());
    }
    if plan.selects("quorum") {
        passed &= quorum::run(&plan, &scratch());
    }
    if plan.selects("turns") {
        turns::run(&plan, &scratch());
    }
    if plan.selects("plans") {
        plans::run(&plan, &scratch());
    }
    if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs all rounds of one kind of work; `false` when the gate is missed.
fn compare(work: Work, plan: &Plan) -> bool {
    let subjects = Subject::of(work);
    let mut samples: Vec<Vec<Sample>> = vec![Vec::new(); subjects.len()];
    println!(
        "\n{work}: {} rounds of {} MiB",
        plan.rounds,
        work.bytes(plan) >> 20
    );
    for round in 0..plan.rounds {
        for turn in 0..subjects.len() {
            // The order changes, so that no subject always finds the memory that another has warmed.
            let at = (turn + round) % subjects.len();
            let sample = measure::run(subjects[at], work, plan, &scratch());
            eprintln!("round {} {:>8}: {sample}", round + 1, subjects[at].name());
            samples[at].push(sample);
        }
    }
    report::print(&subjects, &samples, plan)
}

/// Returns a directory on the build's disk, to avoid tmpfs.
fn scratch() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
}
