//! The `find` command: one seed for each planted bug, by the cheapest route.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use seedlog_chaos_tests::{
    drill::{self, DRILLS, Drill, RECORDED_SEEDS},
    focused::{PROFILES, Profile},
    sweep,
};

use crate::{Outcome, bug, cores};

/// How often the profile of a stale seed runs before any other scenario does.
const SAME_PROFILE_RUNS: u64 = 40;
const HEADER: &str = "# Swarm, planted bug, and a seed that found it. Written by `chaos find --pin`; a stale seed only costs time.\n";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Find only this bug, by name or id; can be repeated.
    #[arg(long)]
    bug: Vec<String>,
    /// Maximum number of runs per bug.
    #[arg(long, default_value_t = 600)]
    runs: usize,
    /// Read the recorded seeds from this file, normally chaos-tests/drill-seeds.txt, and update it after each bug.
    #[arg(long, value_name = "FILE")]
    pin: Option<PathBuf>,
    /// Number of threads; defaults to the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
}

/// Whether a seed of a swarm passes without a bug. Many bugs share a seed.
type Baselines = BTreeMap<(&'static str, u64), bool>;

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    let wanted: Vec<_> = arguments
        .bug
        .iter()
        .map(|name| bug(name))
        .collect::<Result<_, _>>()?;
    let recorded = match &arguments.pin {
        Some(file) => fs::read_to_string(file).map_err(|error| format!("{file:?}: {error}"))?,
        None => RECORDED_SEEDS.to_owned(),
    };
    let mut seeds: Vec<_> = DRILLS
        .iter()
        .map(|drill| drill.recorded_seed(&recorded))
        .collect();
    let (mut baselines, mut missed) = (Baselines::new(), 0);
    for (index, drill) in DRILLS.iter().enumerate() {
        if !wanted.is_empty() && !wanted.contains(&drill.bug) {
            continue;
        }
        let found = search(drill, seeds[index], arguments, &mut baselines);
        missed += usize::from(found.is_none());
        seeds[index] = found.or(seeds[index]);
        if let Some(file) = &arguments.pin {
            let lines: String = DRILLS
                .iter()
                .zip(&seeds)
                .filter_map(|(drill, seed)| {
                    Some(format!(
                        "{} {} {:#x}\n",
                        drill.family.name(),
                        drill.bug.id(),
                        (*seed)?
                    ))
                })
                .collect();
            fs::write(file, format!("{HEADER}{lines}"))
                .map_err(|error| format!("{file:?}: {error}"))?;
        }
    }
    baselines.retain(|_, passes| !*passes);
    for (family, seed) in baselines.keys() {
        outln!("{family} {seed:#x} fails without a planted bug");
    }
    outln!("{missed} not found");
    Ok(missed == 0 && baselines.is_empty())
}

/// Returns a seed that passes without the bug and fails an expected checker with it, and prints the result.
fn search(
    drill: &Drill,
    recorded: Option<u64>,
    arguments: &Arguments,
    baselines: &mut Baselines,
) -> Option<u64> {
    let (family, id) = (drill.family.name(), drill.bug.id());
    let (mut found, mut runs, mut unexpected) = (None, 0, BTreeSet::new());
    let mut seeds = candidates(drill, recorded).take(arguments.runs);
    // The first seed usually finds the bug, so it runs alone.
    let mut width = 1;
    while found.is_none() {
        let batch: Vec<u64> = seeds.by_ref().take(width).collect();
        if batch.is_empty() {
            outln!(
                "{family} {id} NOT FOUND in {runs} runs; other checkers that failed: {unexpected:?}"
            );
            return None;
        }
        runs += batch.len();
        let mut failures = BTreeMap::new();
        sweep::run(
            batch.into_iter(),
            width,
            |seed| drill::run(drill.family, seed, Some(drill.bug)),
            |report, _| {
                failures.extend(
                    drill
                        .first_checker(report)
                        .map(|checker| (report.seed, checker)),
                );
                true
            },
        );
        unexpected.extend(failures.values().copied());
        found = failures.into_iter().find(|(seed, checker)| {
            drill.checkers.contains(checker)
                && *baselines
                    .entry((family, *seed))
                    .or_insert_with(|| drill::run(drill.family, *seed, None).is_ok())
        });
        width = cores(arguments.jobs).max(1);
    }
    let (seed, checker) = found?;
    outln!("{family} {id} {seed:#x} {checker}, {runs} runs");
    Some(seed)
}

/// Lists the likeliest seeds first: the recorded one, its profile, and then all profiles and the swarm in turns.
fn candidates(drill: &Drill, recorded: Option<u64>) -> impl Iterator<Item = u64> {
    let similar = recorded
        .and_then(Profile::of)
        .into_iter()
        .flat_map(|profile| (0..SAME_PROFILE_RUNS).map(|run| profile.seed(run)));
    let rounds = (0..).flat_map(|round: u64| {
        let profiles = PROFILES
            .iter()
            .filter(|profile| profile.family == drill.family);
        profiles
            .map(move |profile| profile.seed(round))
            .chain(round * 8..(round + 1) * 8)
    });
    let mut tried = BTreeSet::new();
    recorded
        .into_iter()
        .chain(similar)
        .chain(rounds)
        .filter(move |seed| tried.insert(*seed))
}
