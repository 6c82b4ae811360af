//! The three lines of a pass: what held, under what, and whether a longer run is worth it.

use std::time::Duration;

use super::{
    TestArgs,
    args::Guarantee,
    report::{FaultReport, RunReport},
    table::{Incident, Kind, Outcome},
};

/// `runs` have all passed.
pub(crate) fn lines(args: &TestArgs, runs: &[RunReport]) -> [String; 3] {
    [
        format!(
            "PASSED: {}",
            held(args, runs.iter().map(|it| it.input_ids).sum())
        ),
        format!("under:  {}", conditions(args, runs)),
        format!("next:   {}", next_step(args, runs)),
    ]
}

fn held(args: &TestArgs, ids: usize) -> String {
    let workload = &args.workload;
    let how_often = match workload.expect {
        Some(Guarantee::ExactlyOnce) => "exactly once",
        _ => "at least once",
    };
    let mut parts = Vec::new();
    if !workload.outputs.is_empty() {
        parts.push(format!(
            "all {ids} input records reached the output {how_often}"
        ));
    }
    if workload.ordered {
        parts.push("the records of each key kept their order".to_owned());
    }
    if args.check.is_some() {
        parts.push(match ids {
            1.. if parts.is_empty() => format!("your check passed on {ids} input records"),
            _ => "your check passed".to_owned(),
        });
    }
    parts.push("no acknowledged write was lost".to_owned());
    listed(&parts, ", and")
}

fn conditions(args: &TestArgs, runs: &[RunReport]) -> String {
    let fired = || {
        runs.iter()
            .flat_map(|it| &it.faults)
            .filter(|it| it.has_fired)
    };
    let mut kinds = Vec::from_iter(
        KINDS
            .into_iter()
            .filter(|kind| fired().any(|it| kind_of(it) == Some(kind)))
            .map(str::to_owned),
    );
    let backlog = runs.iter().map(|it| it.exercised.backlog()).max();
    kinds.extend(
        backlog
            .filter(|it| *it > 0)
            .map(|it| format!("a backlog of {it} records")),
    );

    let seconds = runs.iter().map(|it| it.seconds).sum::<Duration>().as_secs();
    let (first, last) = (runs[0].seed, runs[runs.len() - 1].seed);
    let seeds = match runs.len() {
        1 => format!("seed {first}"),
        count if first == last => format!("{count} runs of seed {first}"),
        _ => format!("seeds {first} to {last}"),
    };
    let skipped = if args.faults.skip.is_empty() {
        ""
    } else {
        ", without those of --skip"
    };
    match fired().count() {
        0 => format!("no fault, in {seconds} s ({seeds})"),
        1 => format!(
            "1 fault in {seconds} s ({seeds}): {}",
            listed(&kinds, " and")
        ),
        count => format!(
            "{count} faults in {seconds} s ({seeds}{skipped}): {}",
            listed(&kinds, " and")
        ),
    }
}

const KINDS: [&str; 8] = [
    KILLS, RESTARTS, PAUSES, REBALANCES, FAILURES, DELAYS, BROKERS, BAD_INPUT,
];
const KILLS: &str = "kills";
const RESTARTS: &str = "restarts";
const PAUSES: &str = "pauses";
const REBALANCES: &str = "rebalances";
const FAILURES: &str = "failed requests";
const DELAYS: &str = "slow requests";
const BROKERS: &str = "broker failures";
const BAD_INPUT: &str = "bad input";

const fn kind_of(fault: &FaultReport) -> Option<&'static str> {
    Some(match &fault.entry.kind {
        Kind::Cell(cell) => match cell.outcome {
            Outcome::Reject | Outcome::Refuse | Outcome::LoseResponse => FAILURES,
            Outcome::Delay | Outcome::DelayResponse => DELAYS,
            Outcome::KillBefore | Outcome::KillAfter | Outcome::HoldOne => KILLS,
            Outcome::Rebalance => REBALANCES,
            Outcome::Zombie => PAUSES,
            Outcome::Restart => RESTARTS,
            Outcome::Failover => BROKERS,
        },
        Kind::Incident(incident) => match incident {
            Incident::KillBeforeFirstCommit
            | Incident::KillUnderBacklog
            | Incident::KillAtEarlyCommit => KILLS,
            Incident::AbortedInput | Incident::BadInput(_) => BAD_INPUT,
            Incident::BrokerKill
            | Incident::BrokerPause
            | Incident::BrokerPartition
            | Incident::BrokerOutage => BROKERS,
            Incident::LongBacklog => return None,
        },
    })
}

/// A reason not to merge never appears here: it makes the run inconclusive.
fn next_step(args: &TestArgs, runs: &[RunReport]) -> String {
    // The last run knows which faults all have left, but only one of them may have had the long backlog.
    let search = &args.search;
    let last = runs.last().expect("--runs is at least 1");
    let mut text = if !args.faults.only.is_empty() {
        "this covers the faults of --only. A run without --only tries the others.".to_owned()
    } else if last.untried.is_empty() {
        "enough to merge. Every fault was tried, so a longer run adds little.".to_owned()
    } else if search.duration.is_some() {
        "enough to merge. A longer --for goes on with less likely faults.".to_owned()
    } else if search.quick {
        "enough to merge a small change. Before a release, run it without --quick for more faults and a long backlog.".to_owned()
    } else {
        "enough to merge. The other faults are less likely to find a bug; leave them to a nightly --for 1h.".to_owned()
    };

    for topic in last.exercised.unwritten_topics().filter(|topic| {
        runs.iter()
            .all(|run| run.exercised.unwritten_topics().any(|it| it == *topic))
    }) {
        text += &format!(" Nothing went to {topic:?}, so that path is untested.");
    }
    if runs.iter().any(|it| it.exercised.was_input_slow()) {
        text += " The input was too slow for a larger backlog.";
    }
    if let Some(need) = runs.iter().find_map(|it| it.untried.backlog()) {
        text += &format!(" Not tried: {need}.");
    }
    text
}

fn listed(items: &[String], conjunction: &str) -> String {
    match items {
        [first @ .., last] if !first.is_empty() => {
            format!("{}{conjunction} {last}", first.join(", "))
        }
        _ => items.concat(),
    }
}
