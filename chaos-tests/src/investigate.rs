//! The commands that work on one run: `repro`, `shrink` and `explain`.

use std::{
    error::Error,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use seedlog_chaos_tests::{
    capsule::Capsule, drill, focused::Profile, regression, seeds, shrink, swarm::Family,
};
use seedlog_sim::{plan::Fault, report::Report, run::Watch};

use crate::{Outcome, family, planted};

#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// A seed (decimal or 0x hexadecimal) or the path of a capsule file.
    #[arg(value_name = "SEED_OR_FILE")]
    what: PathBuf,
    /// Enable a planted bug by name or id; `chaos bugs` lists them. `none` disables a capsule's bug.
    #[arg(long, value_name = "BUG")]
    planted: Option<String>,
    /// Simulate three to five brokers instead of one; a capsule records this itself.
    #[arg(long)]
    cluster: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Shrink {
    #[command(flatten)]
    run: Run,
    /// Also write a Rust test that runs the result to this file, such as chaos-tests/tests/lost_write.rs.
    #[arg(long, value_name = "FILE")]
    emit_test: Option<PathBuf>,
    /// Directory for the capsule of a shrunk seed.
    #[arg(long, default_value = "target/chaos")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    run: Run,
    /// Also write an interactive timeline as one self-contained page.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Also print the fault plan and this many unfiltered trace lines, counted from the end.
    #[arg(long, default_value_t = 0)]
    lines: usize,
}

impl Run {
    fn seed(&self) -> Option<u64> {
        self.what.to_str().and_then(seeds::parse)
    }

    fn disables_bug(&self) -> bool {
        self.planted.as_deref() == Some("none")
    }

    fn capsule(&self, seed: Option<u64>) -> Result<Capsule, Box<dyn Error>> {
        let bug = planted(self.planted.as_deref().filter(|_| !self.disables_bug()))?;
        if let Some(seed) = seed {
            if !self.cluster && Profile::of(seed).is_none() {
                eprintln!(
                    "note: running the single-broker swarm; a seed of the cluster swarm needs --cluster"
                );
            }
            return Ok(Capsule::of(family(self.cluster), seed, bug));
        }
        let text = fs::read_to_string(&self.what).map_err(|error| failure(&self.what, &error))?;
        let mut capsule = Capsule::from_text(&text).map_err(|error| failure(&self.what, &error))?;
        if self.cluster && capsule.family != Family::Cluster {
            eprintln!("note: ignoring --cluster; this capsule is from the single-broker swarm");
        }
        if self.planted.is_some() {
            capsule.bug = bug;
        }
        Ok(capsule)
    }

    fn report(&self, watch: &Watch) -> Result<Report, Box<dyn Error>> {
        let capsule = self.capsule(self.seed())?;
        let report = capsule.run(watch);
        // A seed needs no file, and a pipe cannot be read again.
        if self.seed().is_some() || !self.what.is_file() || self.what == Path::new("/dev/stdin") {
            return Ok(report);
        }
        let flags = if self.disables_bug() {
            " --planted none"
        } else {
            ""
        };
        Ok(replayed_from(report, &self.what, &capsule, flags))
    }
}

fn replayed_from(report: Report, file: &Path, capsule: &Capsule, flags: &str) -> Report {
    let what = file.to_string_lossy();
    report
        .replayed_by(drill::repro_command(&what, capsule.family, capsule.bug) + flags)
        .explained_by(drill::explain_command(&what, capsule.family, capsule.bug) + flags)
}

pub(crate) fn repro(run: &Run) -> Outcome {
    let report = run.report(&seeds::watch())?;
    print(&report.to_string())?;
    Ok(report.is_ok())
}

fn faults(capsule: &Capsule) -> usize {
    let all = capsule.plan.faults.iter();
    all.filter(|fault| !matches!(fault.what, Fault::Limit { .. }))
        .count()
}

pub(crate) fn shrink(arguments: &Shrink) -> Outcome {
    let run = &arguments.run;
    // `shrink` accepts a capsule whose file name is a number.
    let seed = run.seed().filter(|_| !run.what.is_file());
    let capsule = run.capsule(seed)?;
    let mut path = match seed {
        Some(seed) => {
            let bug = capsule
                .bug
                .map(|bug| format!("-{}", bug.id()))
                .unwrap_or_default();
            arguments
                .out
                .join(format!("{seed:#x}-{}{bug}.plan", capsule.family.name()))
        }
        None => run.what.clone(),
    };
    path.as_mut_os_string().push(".min");

    // Each gain is saved at once, so that an interrupted search leaves its best capsule.
    let mut saved = Ok(());
    let mut on_progress = |best: &shrink::Shrunk| {
        saved = write(&path, &best.capsule.to_string());
        eprintln!(
            "run {}: {} faults, in {}",
            best.runs,
            faults(&best.capsule),
            path.display()
        );
    };
    let Some(shrunk) = shrink::shrink(&capsule, &mut on_progress) else {
        outln!("it does not fail");
        return Ok(false);
    };
    saved?;

    outln!("{}", replayed_from(shrunk.report, &path, &capsule, ""));
    outln!(
        "{} faults of {} left after {} runs: {}",
        faults(&shrunk.capsule),
        faults(&capsule),
        shrunk.runs,
        path.display()
    );
    if let Some(file) = &arguments.emit_test {
        write(file, &regression::source(&shrunk.capsule))?;
        outln!("test: {}", file.display());
        let unplanted = Capsule {
            bug: None,
            ..shrunk.capsule
        };
        if capsule.bug.is_some() && !unplanted.run(&Watch::default()).is_ok() {
            eprintln!("warning: the test also fails without the planted bug");
        }
    }
    Ok(true)
}

pub(crate) fn explain(arguments: &Explain) -> Outcome {
    let report = arguments.run.report(&Watch {
        shown_lines: arguments.lines,
        ..Watch::timeline()
    })?;
    print(&format!("{report:#}"))?;
    if let Some(file) = &arguments.html {
        write(file, &report.html().expect("the run recorded its timeline"))?;
        print(&format!("timeline: {}", file.display()))?;
    }
    Ok(true)
}

/// Tolerates a reader that takes only the verdict, such as `head`.
pub(crate) fn print(text: &str) -> io::Result<()> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    let directory = file.parent().map_or(Ok(()), fs::create_dir_all);
    directory
        .and_then(|()| fs::write(file, text))
        .map_err(|error| failure(file, &error))
}

fn failure(file: &Path, error: &dyn Error) -> String {
    format!("{}: {error}", file.to_string_lossy().escape_debug())
}
