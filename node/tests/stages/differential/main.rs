//! The differential suite: Apache Kafka and Seedlog get the same raw requests, and their normalised responses must be equal,
//! except for the listed known differences.
//!
//! Run it with `cargo test --test differential`. It needs a Java runtime and Maven (which fetches Kafka once). After `--`:
//! `--cluster` compares three nodes of each instead of one, with cases of their own; `--separate` gives the one broker a separate
//! controller; case name filters; `--list`; `--show` prints the first cluster's responses; `--against-kafka` compares Kafka with
//! itself, which shows that normalising is stable; `--kafka HOST:PORT` and `--seedlog HOST:PORT` use running brokers.
//! `SEEDLOG_BIN` overrides the binary under test.

mod batch;
mod cases;
mod cluster;
mod fake_brokers;
mod known;
mod normalise;
mod report;
mod run;
mod schema;
mod setup;
mod timed;
mod wire;

use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    thread,
};

use seedlog_test_support::{broker, raw};
use serde_json::Value;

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
    separate: bool,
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
            "--separate" => options.separate = true,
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
    // Timed cases need brokers with settings of their own.
    let starts_brokers = options.kafka.is_none() && options.seedlog.is_none() && !options.separate;
    let mut timed = cases::timed(&schemas);
    let wanted =
        |case: &Case| complete || options.words.iter().any(|word| case.name.contains(word));
    cases.retain(wanted);
    timed.retain(|case| starts_brokers && !options.cluster && wanted(case));
    if options.list {
        cases
            .iter()
            .chain(&timed)
            .for_each(|case| println!("{}", case.name));
        println!("{} cases", cases.len() + timed.len());
        return Ok(true);
    }
    let known = KnownDifferences::read(&root.join("tests/stages/differential").join(table))?;
    let clusters = start(options, &distribution)?;
    let mut report = Report::new(clusters[0].name(), clusters[1].name());
    let mut judge = |case: &Case, [left, right]: [Vec<Value>; 2]| {
        if options.show {
            report.show(case, &left);
        }
        let (excused, unexpected) = differences(&left, &right)
            .into_iter()
            .partition(|d| !options.against_kafka && known.excuses(&case.name, d));
        report.case(case, excused, unexpected);
    };
    let kafka = Software::Kafka(distribution);
    let other = if options.against_kafka {
        &kafka
    } else {
        &Software::Seedlog
    };
    let (results, in_order) = timed::run_alongside(&schemas, &timed, [&kafka, other], || {
        run_in_order(&schemas, &cases, clusters, &mut judge)
    });
    in_order?;
    timed
        .iter()
        .zip(results)
        .for_each(|(case, transcripts)| judge(case, transcripts));
    let stale = if complete && !options.against_kafka && !options.separate {
        known.stale()
    } else {
        Vec::new()
    };
    if complete && !options.against_kafka {
        report.usage(&known.usage());
    }
    let well = report.finish(&stale);
    if well {
        // After a failure the directory stays, as the brokers' logs may explain a difference.
        let _left_over = std::fs::remove_dir_all(work_dir());
    }
    Ok(well)
}

/// Runs each case against both clusters and passes the transcripts to `judge`.
fn run_in_order(
    schemas: &Schemas,
    cases: &[Case],
    [mut left, mut right]: [Cluster; 2],
    mut judge: impl FnMut(&Case, [Vec<Value>; 2]),
) -> Result<(), String> {
    for (number, case) in cases.iter().enumerate() {
        // In parallel, because many cases mostly wait.
        let transcripts = thread::scope(|scope| {
            let first = scope.spawn(|| transcript(schemas, &mut left, case, number, 'a'));
            let second = transcript(schemas, &mut right, case, number, 'b');
            [first.join().expect("the case ran to its end"), second]
        });
        judge(case, transcripts);
        for cluster in [&mut left, &mut right] {
            if let Some(node) = cluster.lost() {
                let name = cluster.name();
                return Err(format!("{name}'s node {node} ended during {}", case.name));
            }
        }
    }
    Ok(())
}

/// Runs one case against one cluster. Both get topic names of the same length, and none is used twice.
fn transcript(
    schemas: &Schemas,
    cluster: &mut Cluster,
    case: &Case,
    number: usize,
    side: char,
) -> Vec<Value> {
    let prefix = format!("d{side}{:05}x{number:03}-", std::process::id() % 100_000);
    let mut run = Run::new(schemas, cluster, &prefix);
    (case.script)(&mut run);
    run.into_transcript()
}

/// Where Kafka's jars and schemas are, fetched by Maven on first use.
fn kafka_distribution(root: &Path) -> Result<PathBuf, String> {
    let script = root.join("../.ci/kafka-jars");
    let dir = target_dir().join("../kafka-4.4.0");
    let output = Command::new(&script)
        .arg(&dir)
        .stderr(Stdio::inherit())
        .output();
    let output = output.map_err(|e| format!("{}: {e}", script.display()))?;
    if output.status.success() {
        Ok(dir)
    } else {
        Err("Maven could not fetch Kafka".to_owned())
    }
}

fn target_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
}

/// Where the brokers of this run keep their settings, data and logs.
fn work_dir() -> PathBuf {
    target_dir().join(format!("differential-{}", std::process::id()))
}

fn start(options: &Options, distribution: &Path) -> Result<[Cluster; 2], String> {
    let work = work_dir();
    let running = |name: &str, address: &String| {
        let parsed = address.parse().map_err(|e| format!("{address}: {e}"));
        parsed.map(|address| Cluster::running(name, address))
    };
    let size = if options.cluster { 3 } else { 1 };
    let kafka = Software::Kafka(distribution.to_owned());
    let started = |name: &str, directory: &str, software: &Software| {
        let work = work.join(directory);
        match options.separate {
            true => Cluster::with_separate_controller(name, software, &work),
            false => Cluster::start(name, software, &work, size, ""),
        }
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
