//! Compares digests to check that a run is a pure function of its scenario and seed.

use std::{collections::BTreeSet, process::Command};

use seedlog_chaos_tests::{seeds, swarm::Family, sweep};
use seedlog_core::planted::PlantedSet;
use seedlog_sim::{
    broker::real_brokers,
    cluster::CONSEQUENCES,
    plan::{Fault, Trigger},
    report::Report,
    run::Watch,
};

const CHILD: &str = "SEEDLOG_DIGEST_CHILD";

/// The first seeds of each swarm: most kinds of faults take effect in one of them. `.ci/long swarm` runs 64.
const SEEDS: u64 = 8;

/// How many seeds are searched for one in which a rare kind of fault takes effect.
const SEEDS_LOOKED_AT: u64 = 2_000;

/// The factor by which fault times are divided, so that a short run includes all faults.
const TIME_COMPRESSION: u64 = 7;

/// Runs a swarm seed with its minute of faults compressed into a few seconds.
fn run(family: Family, seed: u64, watch: &Watch) -> Report {
    let scenario = family.scenario(seed, PlantedSet::NONE);
    let mut plan = scenario.planned().clone();
    for fault in &mut plan.faults {
        if let Trigger::At(millis) = &mut fault.when {
            *millis /= TIME_COMPRESSION;
        }
    }
    let scenario = scenario
        .plan(plan)
        .lasting_ms(10_000)
        .at_least_acknowledged(0, 0);
    scenario.run_watched(seed, &real_brokers(), watch)
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Digest {
    seed: u64,
    digest: u64,
    /// Whether all checkers held.
    is_ok: bool,
    /// The kinds of faults that took effect.
    faults: BTreeSet<&'static str>,
}

fn digests(family: Family, seeds: &[u64], watch: &Watch) -> Vec<Digest> {
    let mut digests = Vec::new();
    sweep::run(
        seeds.iter().copied(),
        2,
        |seed| run(family, seed, watch),
        |report, _| {
            let faults = report.tally.faults.iter();
            let effective = faults.filter(|(_, tally)| tally.effective > 0);
            digests.push(Digest {
                seed: report.seed,
                digest: report.digest,
                is_ok: report.is_ok(),
                faults: effective.map(|(kind, _)| *kind).collect(),
            });
            true
        },
    );
    digests.sort_unstable_by_key(|digest| digest.seed);
    digests
}

/// Returns the swarm and seeds that the parent process requested.
fn requested_seeds() -> Option<(Family, Vec<u64>)> {
    let requested = std::env::var(CHILD).ok()?;
    let mut words = requested.split(' ');
    let family = Family::named(words.next()?)?;
    Some((family, words.filter_map(seeds::parse).collect()))
}

/// Prints digests when run as a child process of a test below; does nothing otherwise.
#[test]
fn child_prints_digests() {
    if let Some((family, seeds)) = requested_seeds() {
        for Digest { seed, digest, .. } in digests(family, &seeds, &Watch::default()) {
            println!("digest {seed} {digest:016x}");
        }
    }
}

/// Digests are equal across processes, with checkers and traces on or off, and with other runs in parallel.
#[test]
fn digest_is_a_function_of_the_seed() {
    compare(Family::Single);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn digest_of_a_cluster_is_a_function_of_the_seed() {
    compare(Family::Cluster);
}

fn compare(family: Family) {
    if requested_seeds().is_some() {
        return;
    }
    let here = digests_of_all_kinds(family);
    let seeds: Vec<u64> = here.iter().map(|digest| digest.seed).collect();
    let requested = seeds.iter().map(|seed| format!(" {seed}"));
    let own = std::env::current_exe().expect("a test knows its own path");
    let output = Command::new(own)
        .args(["--exact", "child_prints_digests", "--nocapture"])
        .env(
            CHILD,
            family.name().to_owned() + &requested.collect::<String>(),
        )
        .output()
        .expect("a test can start itself");
    let text = String::from_utf8_lossy(&output.stdout);
    let there: Vec<&str> = text
        .lines()
        .filter_map(|line| line.split_once("digest ").map(|(_, rest)| rest))
        .collect();
    let lines: Vec<String> = here
        .iter()
        .map(|Digest { seed, digest, .. }| format!("{seed} {digest:016x}"))
        .collect();
    assert_eq!(lines, there, "two processes differ");
    let unwatched = Watch {
        checkers: false,
        trace_lines: 0,
        ..Watch::default()
    };
    // A checker failure ends a run early, so its digest differs from the run without checkers.
    let sound = here
        .iter()
        .zip(digests(family, &seeds, &unwatched))
        .filter(|(seen, _)| seen.is_ok);
    for (watched, unwatched) in sound {
        let digest = |seen: &Digest| (seen.seed, seen.digest);
        assert_eq!(digest(watched), digest(&unwatched));
    }
}

/// Some kinds are planned only as the follow-up of another step.
fn may_cause(fault: &Fault, kind: &str) -> bool {
    fault.kind() == kind || matches!(fault, Fault::After(_, _, next) if next.kind() == kind)
}

/// Runs the first seeds, plus one for each kind of fault that they miss, to cover all of the swarm's faults.
fn digests_of_all_kinds(family: Family) -> Vec<Digest> {
    let first = seeds::seeds(SEEDS);
    let mut all = digests(family, &first, &Watch::default());
    if all.len() < usize::try_from(SEEDS).unwrap_or(usize::MAX) {
        return all;
    }
    for kind in family.kinds() {
        if all.iter().any(|digest| digest.faults.contains(kind)) {
            continue;
        }
        let plans = |seed: &u64| {
            let scenario = family.scenario(*seed, PlantedSet::NONE);
            let faults = &scenario.planned().faults;
            let is_standing = kind.starts_with("standing-");
            CONSEQUENCES.contains(&kind)
                || faults.iter().any(|fault| {
                    may_cause(&fault.what, kind) || is_standing && fault.when == Trigger::Heal
                })
        };
        let mut others = (SEEDS..SEEDS_LOOKED_AT).filter(plans);
        let found = others.find_map(|seed| {
            let ran = digests(family, &[seed], &Watch::default()).pop();
            ran.filter(|digest| digest.faults.contains(kind))
        });
        all.push(found.unwrap_or_else(|| panic!("no run has {kind}")));
    }
    all.sort_unstable_by_key(|digest| digest.seed);
    all.dedup();
    all
}

/// No single observer changes the digest, but another seed does.
#[test]
fn watching_changes_nothing() {
    let run = |seed, watch: &Watch| run(Family::Single, seed, watch);
    let usual = run(3, &Watch::default()).digest;
    for (checkers, trace_lines) in [(true, 0), (false, 4_000)] {
        let watch = Watch {
            checkers,
            trace_lines,
            ..Watch::default()
        };
        assert_eq!(run(3, &watch).digest, usual);
    }
    assert_ne!(run(4, &Watch::default()).digest, usual);
}
