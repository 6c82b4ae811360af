//! Runs the integration tests of librdkafka and franz-go against three processes.
//!
//! Every test must pass unless `exceptions.txt` lists it. Arguments select tests by prefix (`kgo/`, `librdkafka/0081`); an
//! exception runs only when named in full. `--against-kafka` runs the selection against Apache Kafka.

mod suites;

use std::{env, fs, path::Path, process::ExitCode, sync::Mutex, thread, time::Instant};

use seedlog_test_support::{paths, tools, trio::Trio};

use crate::suites::{Case, Outcome};

/// The tests mostly wait.
const PARALLEL: usize = 6;

fn main() -> ExitCode {
    let (kafka, filters): (Vec<String>, Vec<String>) = env::args()
        .skip(1)
        .partition(|argument| argument == "--against-kafka");
    let kafka = (!kafka.is_empty()).then(|| tools::install("kafka-jars", "kafka-4.4.0"));
    let installed = tools::install("client-suites", "client-suites");
    let cases = select(suites::cases(&installed), &filters);
    assert!(!cases.is_empty(), "no test matches {filters:?}");
    let mut failed = 0;
    for cases in cases.chunk_by(|a, b| a.cluster == b.cluster) {
        let work = paths::target()
            .join("tmp/client-suites")
            .join(&cases[0].cluster);
        let file = paths::workspace().join("node/tests/stages/client_suites/server.properties");
        let settings = fs::read_to_string(file).expect("the file is in the repository");
        let settings = settings + &cases[0].broker_settings();
        let mut trio = Trio::with(&work, 9000, None, &settings);
        match &kafka {
            Some(distribution) => trio.start_kafka(distribution),
            None => trio.start(&[1, 2, 3]),
        }
        let brokers: Vec<String> = trio.addresses().iter().map(ToString::to_string).collect();
        failed += run(cases, &installed, &brokers.join(","), &work);
    }
    println!("{} passed, {failed} failed", cases.len() - failed);
    ExitCode::from(u8::from(failed > 0))
}

fn select(mut cases: Vec<Case>, filters: &[String]) -> Vec<Case> {
    let exceptions: Vec<&str> = include_str!("exceptions.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .flat_map(str::split_whitespace)
        .collect();
    for name in &exceptions {
        assert!(
            cases.iter().any(|case| case.name == *name),
            "exceptions.txt lists the unknown test {name}"
        );
    }
    cases.retain(|case| {
        let matches =
            filters.is_empty() || filters.iter().any(|filter| case.name.starts_with(filter));
        filters.contains(&case.name) || (matches && !exceptions.contains(&case.name.as_str()))
    });
    cases
}

/// Returns the number of tests that did not pass.
fn run(cases: &[Case], installed: &Path, brokers: &str, work: &Path) -> usize {
    let queue = Mutex::new(cases.iter().rev());
    let next = || queue.lock().expect("no worker panics").next();
    let worker = || {
        let mut failed = 0;
        while let Some(case) = next() {
            let log = work.join(case.name.replace('/', "-")).with_extension("log");
            let started = Instant::now();
            let outcome = case.run(installed, brokers, &log);
            println!("{outcome:?} {} in {:.0?}", case.name, started.elapsed());
            if outcome != Outcome::Passed {
                println!("    see {}", log.display());
                failed += 1;
            }
        }
        failed
    };
    thread::scope(|scope| {
        let workers = [(); PARALLEL].map(|()| scope.spawn(worker));
        workers
            .map(|worker| worker.join().expect("no worker panics"))
            .iter()
            .sum()
    })
}
