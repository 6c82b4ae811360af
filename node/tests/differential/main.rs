//! The differential suite: Apache Kafka and Seedlog get the same raw requests, and their normalised answers must be
//! equal, but for the differences that are listed with their reasons.
//!
//! Run it with `cargo test -p seedlog --test differential`. It needs a Java runtime and Maven (which fetches Kafka once).
//! After `--`: `--cluster` compares three nodes of each instead of one, with cases of their own; words that case names must
//! contain; `--list`; `--show` prints what the first cluster said; `--against-kafka` compares Kafka with itself, which shows
//! that normalising is stable; `--kafka HOST:PORT` and `--seedlog HOST:PORT` use brokers that already run. `SEEDLOG_BIN`
//! names another binary than the one just built.

mod batch;
mod cases;
mod cluster;
mod ghosts;
mod known;
mod normalise;
mod report;
mod run;
mod schema;
mod setup;
mod wire;

use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    thread,
};

use seedlog_test_support::{broker, raw};

use crate::{
    cases::Case,
    cluster::{Cluster, Software},
    known::KnownDifferences,
    normalise::differences,
    report::Report,
    run::Run,
    schema::Schemas,
};

#[derive(Debug, Default)]
struct Options {
    words: Vec<String>,
    list: bool,
    show: bool,
    against_kafka: bool,
    /// Whether there are three nodes on each side.
    cluster: bool,
    kafka: Option<String>,
    seedlog: Option<String>,
}

fn main() -> ExitCode {
    match options().and_then(|options| compare_all(&options)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(reason) => {
            eprintln!("the differential suite could not run: {reason}");
            ExitCode::from(2)
        }
    }
}

fn options() -> Result<Options, String> {
    let mut options = Options::default();
    let mut arguments = env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--list" => options.list = true,
            "--show" => options.show = true,
            "--against-kafka" => options.against_kafka = true,
            "--cluster" => options.cluster = true,
            "--kafka" => options.kafka = Some(arguments.next().ok_or("--kafka HOST:PORT")?),
            "--seedlog" => options.seedlog = Some(arguments.next().ok_or("--seedlog HOST:PORT")?),
            flag if flag.starts_with('-') => return Err(format!("no option is called {flag}")),
            word => options.words.push(word.to_owned()),
        }
    }
    Ok(options)
}

fn compare_all(options: &Options) -> Result<bool, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let distribution = kafka_distribution(root)?;
    let schemas = Schemas::read(&distribution.join("messages"));
    let (mut cases, table) = if options.cluster {
        (
            cases::of_a_cluster(&schemas),
            "known_differences_of_clusters",
        )
    } else {
        (cases::all(&schemas), "known_differences")
    };
    let complete = options.words.is_empty();
    cases.retain(|case| complete || options.words.iter().any(|word| case.name.contains(word)));
    if options.list {
        cases.iter().for_each(|case| println!("{}", case.name));
        println!("{} cases", cases.len());
        return Ok(true);
    }
    let known = KnownDifferences::read(&root.join("tests/differential").join(table))?;
    let [mut left, mut right] = start(options, &distribution)?;
    let mut report = Report::new(left.name(), right.name());
    for (number, case) in cases.iter().enumerate() {
        let [said, answered] = if options.cluster {
            // Cases that stop nodes wait most of the time.
            thread::scope(|scope| {
                let said = scope.spawn(|| transcript(&schemas, &mut left, case, number, 'a'));
                let answered = transcript(&schemas, &mut right, case, number, 'b');
                [said.join().expect("the case ran to its end"), answered]
            })
        } else {
            // Some cases take the time.
            [(&mut left, 'a'), (&mut right, 'b')]
                .map(|(cluster, side)| transcript(&schemas, cluster, case, number, side))
        };
        if options.show {
            report.show(case, &said);
        }
        let found = differences(&said, &answered);
        let (excused, kept) = found
            .into_iter()
            .partition(|d| !options.against_kafka && known.excuses(&case.name, d));
        report.case(case, excused, kept);
        for cluster in [&mut left, &mut right] {
            if let Some(node) = cluster.lost() {
                let name = cluster.name();
                return Err(format!("{name}'s node {node} ended during {}", case.name));
            }
        }
    }
    let stale = if complete && !options.against_kafka {
        known.stale()
    } else {
        Vec::new()
    };
    if complete && !options.against_kafka {
        report.usage(&known.usage());
    }
    let well = report.finish(&stale);
    if well {
        // Kept otherwise: the brokers' logs may explain a difference.
        let _left_over = std::fs::remove_dir_all(work_folder());
    }
    Ok(well)
}

/// Runs one case against one cluster. Both get topic names of the same length, and none is used twice.
fn transcript(
    schemas: &Schemas,
    cluster: &mut Cluster,
    case: &Case,
    number: usize,
    side: char,
) -> Vec<serde_json::Value> {
    let prefix = format!("d{side}{:05}x{number:03}-", std::process::id() % 100_000);
    let mut run = Run::new(schemas, cluster, &prefix);
    (case.script)(&mut run);
    run.into_transcript()
}

/// Where Kafka's jars and schemas are, fetched by Maven on first use.
fn kafka_distribution(root: &Path) -> Result<PathBuf, String> {
    let script = root.join("../.ci/kafka-jars");
    let folder = target_folder().join("../kafka-4.3.1");
    let output = Command::new(&script)
        .arg(&folder)
        .stderr(Stdio::inherit())
        .output();
    let output = output.map_err(|e| format!("{}: {e}", script.display()))?;
    if output.status.success() {
        Ok(folder)
    } else {
        Err("Maven could not fetch Kafka".to_owned())
    }
}

fn target_folder() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
}

/// Where the brokers of this run keep their settings, data and logs.
fn work_folder() -> PathBuf {
    target_folder().join(format!("differential-{}", std::process::id()))
}

fn start(options: &Options, distribution: &Path) -> Result<[Cluster; 2], String> {
    let work = work_folder();
    let running = |name: &str, address: &String| {
        let parsed = address.parse().map_err(|e| format!("{address}: {e}"));
        parsed.map(|address| Cluster::running(name, address))
    };
    let size = if options.cluster { 3 } else { 1 };
    let kafka = Software::Kafka(distribution.to_owned());
    let started = |name: &str, folder: &str, software: &Software| {
        Cluster::start(name, software, &work.join(folder), size)
    };
    let left = match &options.kafka {
        Some(address) => running("Kafka", address)?,
        None => started("Kafka", "kafka", &kafka),
    };
    let right = match &options.seedlog {
        _ if options.against_kafka => started("Kafka again", "kafka-again", &kafka),
        Some(address) => running("Seedlog", address)?,
        None => started("Seedlog", "seedlog", &Software::Seedlog),
    };
    Ok([left, right])
}
