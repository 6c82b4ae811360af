//! The `chaos` command: hunt for failures, replay, shrink and explain them, and drill with planted bugs.

/// Like `println!`, but the command still finishes and returns its verdict if the reader has closed the pipe.
macro_rules! outln {
    ($($argument:tt)*) => {
        if let Err(error) = $crate::investigate::print(&format!($($argument)*)) {
            eprintln!("cannot write to stdout: {error}");
            std::process::exit(2);
        }
    };
}

mod find;
mod investigate;

use std::{
    cell::Cell,
    collections::BTreeMap,
    error::Error,
    fs,
    ops::Range,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::{Parser, Subcommand};
use seedlog_chaos_tests::{
    capsule::{Capsule, fingerprint},
    drill::{self, DRILLS, Search},
    focused::{PROFILES, Profile},
    seeds,
    swarm::Family,
    sweep::{self, BUSY, Busy, Sweep},
};
use seedlog_core::planted::Planted;
use seedlog_sim::report::Report;

#[derive(Debug, Parser)]
#[command(
    name = "chaos",
    about = "Find, replay and shrink failures in deterministically simulated clusters"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run random scenarios until one fails or --minutes or --seeds is reached.
    Hunt(Hunt),
    /// Run a fixed number of seeds and report fault and workload coverage.
    ///
    /// Exits with status 1 if a checker fails, or if most runs are idle. A run is idle below 60 simulated seconds, 500
    /// acknowledged writes or 10 effective faults. Each focused profile of the swarm also runs once per 30 seeds.
    Sweep(SweepArguments),
    /// Replay a seed or a capsule (a saved seed and fault plan) and print its report.
    Repro(investigate::Run),
    /// Minimise the faults, duration, clients and topics of a failing run, and write its capsule to FILE.min.
    Shrink(investigate::Shrink),
    /// Print the faults and events that led to a failure.
    Explain(investigate::Explain),
    /// List the planted bugs.
    Bugs,
    /// Enable each planted bug in turn and verify that the checkers detect it.
    Drill(DrillArguments),
    /// Find one seed for each planted bug of both swarms, starting from the recorded ones.
    Find(find::Arguments),
    /// Run short scenarios that each stress one mechanism.
    Focus(Focus),
}

#[derive(Debug, clap::Args)]
struct Focus {
    /// The profiles to run; all by default.
    #[arg(value_parser = PROFILES.iter().map(|profile| profile.name).collect::<Vec<_>>())]
    profiles: Vec<String>,
    /// Number of runs per profile.
    #[arg(long, default_value_t = 10)]
    seeds: u16,
    /// Enable a planted bug by name or id; `chaos bugs` lists them.
    #[arg(long)]
    planted: Option<String>,
    /// Number of threads; defaults to the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
    /// Directory for the capsules of failed runs.
    #[arg(long, default_value = "target/chaos")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
struct Hunt {
    /// Stop after this many minutes.
    #[arg(long)]
    minutes: Option<u64>,
    /// Stop after this many seeds.
    #[arg(long)]
    seeds: Option<u64>,
    /// First seed (decimal or 0x hexadecimal).
    #[arg(long, default_value = "0")]
    from: String,
    /// Number of threads; defaults to the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
    /// Continue after a failure.
    #[arg(long)]
    keep_going: bool,
    /// Enable a planted bug by name or id; `chaos bugs` lists them.
    #[arg(long)]
    planted: Option<String>,
    /// Directory for the capsules of failed runs.
    #[arg(long, default_value = "target/chaos")]
    out: PathBuf,
    /// Simulate three to five brokers instead of one.
    #[arg(long)]
    cluster: bool,
}

#[derive(Debug, clap::Args)]
struct SweepArguments {
    /// Simulate three to five brokers instead of one.
    #[arg(long)]
    cluster: bool,
    /// Also fail if a kind of fault, request or job never occurred, or a capacity never filled. With fresh seeds, that can happen by chance.
    #[arg(long)]
    require_coverage: bool,
    /// Only print the seeds of the swarm and its profiles, without replacements for idle runs.
    #[arg(long)]
    list: bool,
    /// Number of runs, not counting idle ones.
    #[arg(long, default_value_t = 2_000)]
    seeds: u64,
    /// First seed (decimal or 0x hexadecimal).
    #[arg(long, default_value = "0")]
    from: String,
    /// Number of threads; defaults to the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
    /// Directory for the capsules of failed runs.
    #[arg(long, default_value = "target/chaos")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
struct DrillArguments {
    /// Test the bugs that need three to five brokers.
    #[arg(long)]
    cluster: bool,
    /// Test only this bug, by name or id; can be repeated.
    #[arg(long)]
    bug: Vec<String>,
    /// Maximum number of seeds per bug.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// Move on once this many seeds have detected the bug; by default all seeds run.
    #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
    enough: usize,
    /// Turn this check off, to see what the others find.
    #[arg(long, value_parser = ["WriteAhead", "MemoryReplay", "StaleRequest"])]
    without: Option<String>,
    /// Number of threads; defaults to the number of cores.
    #[arg(long)]
    jobs: Option<usize>,
}

type Outcome = Result<bool, Box<dyn Error>>;

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Hunt(hunt) => run_hunt(&hunt),
        Command::Sweep(arguments) => run_sweep(&arguments),
        Command::Repro(run) => investigate::repro(&run),
        Command::Shrink(arguments) => investigate::shrink(&arguments),
        Command::Explain(arguments) => investigate::explain(&arguments),
        Command::Find(arguments) => find::run(&arguments),
        Command::Focus(focus) => run_focus(&focus),
        Command::Bugs => list_bugs(),
        Command::Drill(arguments) => run_drill(&arguments),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

const fn family(cluster: bool) -> Family {
    if cluster {
        Family::Cluster
    } else {
        Family::Single
    }
}

fn cores(jobs: Option<usize>) -> usize {
    jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from))
}

fn planted(id: Option<&str>) -> Result<Option<Planted>, String> {
    id.map(bug).transpose()
}

fn bug(name: &str) -> Result<Planted, String> {
    drill::bug(name).ok_or_else(|| {
        format!(
            "no planted bug is named {}; `chaos bugs` lists them",
            name.escape_debug()
        )
    })
}

fn list_bugs() -> Outcome {
    let row = |id: &str, name: &str, swarm: &str, description: &str| {
        format!("{id:<5} {name:<27} {swarm:<8} {description}\n")
    };
    let mut table = row("ID", "NAME", "SWARM", "DESCRIPTION");
    for bug in Planted::ALL {
        let drill = DRILLS.iter().find(|drill| drill.bug == bug);
        let swarm = drill.map_or("-", |drill| drill.family.name());
        table += &row(bug.id(), bug.name(), swarm, bug.description());
    }
    outln!("{}", table.trim_end());
    Ok(true)
}

fn run_hunt(hunt: &Hunt) -> Outcome {
    let first =
        seeds::parse(&hunt.from).ok_or("--from must be a decimal or 0x hexadecimal number")?;
    let count = match (hunt.seeds, hunt.minutes) {
        (Some(seeds), _) => seeds,
        (None, Some(_)) => u64::MAX - first,
        (None, None) => return Err("--minutes or --seeds is required".into()),
    };
    let end = hunt
        .minutes
        .map(|minutes| Instant::now() + Duration::from_secs(60 * minutes));
    let job = Job {
        family: family(hunt.cluster),
        seeds: first..first.saturating_add(count),
        jobs: cores(hunt.jobs),
        bug: planted(hunt.planted.as_deref())?,
        out: &hunt.out,
    };
    let sweep = job.run(|report| {
        let in_time = end.is_none_or(|end| Instant::now() < end);
        in_time && (report.is_ok() || hunt.keep_going)
    })?;
    outln!("{sweep}");
    Ok(sweep.failed.is_empty())
}

fn run_focus(focus: &Focus) -> Outcome {
    let mut passes = true;
    for profile in PROFILES {
        if focus.profiles.is_empty() || focus.profiles.iter().any(|name| name == profile.name) {
            let job = Job {
                family: profile.family,
                seeds: 0..focus.seeds.into(),
                jobs: cores(focus.jobs),
                bug: planted(focus.planted.as_deref())?,
                out: &focus.out,
            };
            passes &= job.run_profile(profile, |_| {})?;
        }
    }
    Ok(passes)
}

fn run_sweep(arguments: &SweepArguments) -> Outcome {
    let first =
        seeds::parse(&arguments.from).ok_or("--from must be a decimal or 0x hexadecimal number")?;
    let family = family(arguments.cluster);
    if arguments.list {
        return list_seeds(family, first, arguments.seeds);
    }
    let job = Job {
        family,
        seeds: first..first.saturating_add(with_spares(arguments.seeds)),
        jobs: cores(arguments.jobs),
        bug: None,
        out: &arguments.out,
    };
    let wanted = Cell::new(arguments.seeds);
    let mut sweep = job.run(|report| {
        // Idle runs are replaced by further seeds.
        if Busy::of(report).reaches(&BUSY) || !report.is_ok() {
            wanted.set(wanted.get().saturating_sub(1));
        }
        wanted.get() > 0
    })?;
    outln!("{sweep}");
    let mut missing = sweep.missing(&family.kinds());
    missing.extend(sweep.missing_activities());
    let enough = sweep.counted.len() + sweep.failed.len() >= usize::try_from(arguments.seeds)?;
    if !enough {
        outln!("too few runs count: {}", sweep.counted.len());
    }
    let job = Job {
        seeds: first..first.saturating_add(arguments.seeds / SEEDS_PER_PROFILE_RUN),
        ..job
    };
    let (mut runs, mut failed) = (sweep.runs(), sweep.failed.len());
    for profile in PROFILES
        .iter()
        .filter(|profile| profile.family == family && !job.seeds.is_empty())
    {
        job.run_profile(profile, |report| {
            runs += 1;
            failed += usize::from(!report.is_ok());
            sweep.add_coverage(report);
        })?;
    }
    missing.extend(sweep.never_ran(family));
    for kind in &missing {
        outln!("never took effect: {kind}");
    }
    for (capacity, reason) in sweep.never_full(family) {
        match reason {
            Some(reason) => outln!("never full, as expected: {capacity} ({reason})"),
            None => {
                outln!("never full: {capacity}");
                missing.push(capacity);
            }
        }
    }
    let is_covered = enough && (missing.is_empty() || !arguments.require_coverage);
    match (failed, is_covered) {
        (0, true) => outln!("PASSED: no guarantee broke in {runs} runs"),
        (0, false) => {
            outln!("INCOMPLETE: no guarantee broke in {runs} runs, but they covered too little")
        }
        _ => outln!("FAILED: a guarantee broke in {failed} of {runs} runs"),
    }
    Ok(failed == 0 && is_covered)
}

const SEEDS_PER_PROFILE_RUN: u64 = 30;

fn list_seeds(family: Family, first: u64, count: u64) -> Outcome {
    let seeds = |count| first..first.saturating_add(count);
    let profiles = PROFILES.iter().filter(|it| it.family == family);
    let focused =
        profiles.flat_map(|it| seeds(count / SEEDS_PER_PROFILE_RUN).map(|run| it.seed(run)));
    for seed in seeds(count).chain(focused) {
        outln!("{seed:#x}");
    }
    Ok(true)
}

/// Returns the run limit for reaching `seeds` non-idle runs. Only a broken swarm needs more.
const fn with_spares(seeds: u64) -> u64 {
    seeds.saturating_mul(2).saturating_add(10)
}

/// Seeds to run, and what to do about failures.
struct Job<'a> {
    family: Family,
    seeds: Range<u64>,
    jobs: usize,
    bug: Option<Planted>,
    out: &'a Path,
}

impl Job<'_> {
    /// Runs seeds while `go_on` returns true, and writes a capsule for each failure.
    fn run(&self, go_on: impl Fn(&Report) -> bool) -> Result<Sweep, Box<dyn Error>> {
        let began = Instant::now();
        let (mut sweep, mut last_progress, mut failure) = (Sweep::default(), began, None);
        let make = |seed| drill::run(self.family, seed, self.bug);
        sweep::run(self.seeds.clone(), self.jobs, make, |report, took| {
            sweep.add(report, took);
            if last_progress.elapsed() > Duration::from_secs(10) {
                last_progress = Instant::now();
                let (runs, idle, failed) = (sweep.runs(), sweep.idle.len(), sweep.failed.len());
                let seconds = began.elapsed().as_secs();
                eprintln!("{seconds:>6}s {runs} runs, {idle} idle, {failed} failed");
            }
            if !report.is_ok() {
                outln!("{report}");
                match self.write_capsule(report) {
                    Ok(path) => outln!("capsule: {}", path.display()),
                    Err(error) => failure = Some(error),
                }
            }
            go_on(report)
        });
        outln!("wall time: {:.1} s", began.elapsed().as_secs_f64());
        match failure {
            Some(error) => Err(error.into()),
            None => Ok(sweep),
        }
    }

    /// Runs a profile once for each seed. Returns whether all runs passed.
    fn run_profile(&self, profile: &Profile, mut each: impl FnMut(&Report)) -> Outcome {
        let (mut runs, mut failures) = (0, Vec::new());
        let seeds = self.seeds.clone().map(|run| profile.seed(run));
        sweep::run(
            seeds,
            self.jobs,
            |seed| drill::run(self.family, seed, self.bug),
            |report, _| {
                runs += 1;
                each(report);
                if !report.is_ok() {
                    outln!("{report}");
                    failures.push(self.write_capsule(report));
                }
                true
            },
        );
        let failures: Vec<_> = failures.into_iter().collect::<Result<_, _>>()?;
        for path in &failures {
            outln!("capsule: {}", path.display());
        }
        outln!(
            "profile {}: {} of {runs} failed",
            profile.name,
            failures.len()
        );
        Ok(failures.is_empty())
    }

    fn write_capsule(&self, report: &Report) -> std::io::Result<PathBuf> {
        let mut capsule = Capsule::of(self.family, report.seed, self.bug);
        capsule.fails = fingerprint(report);
        let path = self.out.join(format!("{:#x}.plan", report.seed));
        fs::create_dir_all(self.out)?;
        fs::write(&path, capsule.to_string())?;
        Ok(path)
    }
}

fn run_drill(arguments: &DrillArguments) -> Outcome {
    let family = family(arguments.cluster);
    let search = Search {
        seeds: arguments.seeds,
        enough: arguments.enough,
        jobs: cores(arguments.jobs),
    };
    let wanted: Vec<Planted> = arguments
        .bug
        .iter()
        .map(|id| bug(id))
        .collect::<Result<_, _>>()?;
    let has_drill = |bug: &&Planted| {
        DRILLS
            .iter()
            .any(|it| it.bug == **bug && it.family == family)
    };
    if let Some(bug) = wanted.iter().find(|bug| !has_drill(bug)) {
        let id = bug.id();
        let message = format!(
            "this swarm has no drill for {id}; it is in the other swarm (--cluster), or only a unit test finds it"
        );
        return Err(message.into());
    }
    let drills = DRILLS.iter().filter(|drill| {
        drill.family == family && (wanted.is_empty() || wanted.contains(&drill.bug))
    });
    outln!("bug | first seed that finds it | seeds that find it | first checker, how often");
    // A seed is run without the bug when it first fails with one.
    let mut without = BTreeMap::new();
    let mut all = true;
    for drill in drills {
        let survey = drill::survey_without(drill, &search, arguments.without.as_deref(), |seed| {
            *without
                .entry(seed)
                .or_insert_with(|| !drill::run(family, seed, None).is_ok())
        });
        outln!("{survey}");
        all &= survey.is_found_as_named();
    }
    let failing = without.values().filter(|fails| **fails).count();
    outln!(
        "without a bug, of {} seeds: {failing} failed",
        without.len()
    );
    Ok(all && failing == 0)
}
