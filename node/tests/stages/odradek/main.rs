//! The server checks of odradek-accept (package `odradek-acceptance`) against one broker and against three.
//!
//! Every check must pass; the SASL exchanges run against a separate broker. The list of checks must be that of `baseline.json`.
//! Run it with `cargo test --test odradek`; it installs the tool below `target/` first (see `.ci/odradek`). After `--`:
//! `--write-baseline` rewrites the baseline from one broker; `--against-kafka` tests Apache Kafka instead and only prints its
//! failures. `SEEDLOG_BIN` overrides the binary under test.

mod router;

use std::{
    collections::BTreeMap,
    env, fs,
    net::SocketAddr,
    path::Path,
    process::{Command, ExitCode},
};

use seedlog_test_support::{broker, tools};

use serde_json::Value;

use crate::{
    broker::{Process, Site},
    router::Router,
};

/// The tool's user and mechanism.
const SASL: &str = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
    seedlog.scram.initial.users=SCRAM-SHA-256=[name=conformance,password=conformance]";

fn main() -> ExitCode {
    let mut arguments = env::args().skip(1);
    let option = arguments.next();
    if arguments.next().is_some()
        || !matches!(
            option.as_deref(),
            None | Some("--write-baseline" | "--against-kafka")
        )
    {
        eprintln!("expected nothing, --write-baseline or --against-kafka");
        return ExitCode::from(2);
    }
    let tool = tools::install("odradek", "odradek-0.1.0").join("bin/odradek-accept");
    let baseline = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stages/odradek/baseline.json");
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("odradek");
    let sasl_broker = Site::standalone(&work.join("sasl"), SASL).start();
    let sasl = sasl_broker.address().to_string();
    match option.as_deref() {
        None => check(&tool, &baseline, &work, &sasl),
        Some("--write-baseline") => {
            let (_process, addresses) = start(1, &work);
            let run = Run::of(
                &tool,
                addresses[0],
                &[
                    "--write-baseline".as_ref(),
                    &baseline,
                    "--sasl-server".as_ref(),
                    sasl.as_ref(),
                ],
            );
            run.report("one broker")
        }
        Some(_) => {
            let kafka = tools::install("kafka-jars", "kafka-4.4.0");
            let site = Site::new(&work.join("kafka"), None, "");
            let _process = site.start_kafka(&kafka);
            Run::of(&tool, site.address(), &[]).report("Apache Kafka")
        }
    }
}

/// Checks a single broker, then a cluster of three through each of its brokers.
fn check(tool: &Path, baseline: &Path, work: &Path, sasl: &str) -> ExitCode {
    let mut failed = 0;
    let mut passed = 0;
    let mut judge = |name: &str, run: &Run| {
        let wrong = run.wrong();
        for line in &wrong {
            println!("WRONG {name}: {line}");
        }
        let held = wrong.is_empty();
        if held {
            println!("ok    {name}: {}", run.summary());
        }
        *(if held { &mut passed } else { &mut failed }) += 1;
    };
    let compared = [
        "--baseline".as_ref(),
        baseline,
        "--sasl-server".as_ref(),
        sasl.as_ref(),
    ];
    let (one, addresses) = start(1, work);
    judge("one broker", &Run::of(tool, addresses[0], &compared));
    drop(one);

    // Sequentially, because some checks require a response within 250 ms.
    for entry in 0..3 {
        // A new cluster each time: the tool reuses its group ids and leaves members behind.
        let (_three, addresses) = start(3, work);
        let router = Router::before(addresses, entry);
        let run = Run::of(tool, router, &compared);
        judge(&format!("three brokers through broker {}", entry + 1), &run);
    }
    println!("{passed} passed, {failed} failed");
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn start(brokers: u16, work: &Path) -> (Process, Vec<SocketAddr>) {
    let dir = work.join(format!("{brokers}-brokers"));
    if dir.exists() {
        fs::remove_dir_all(&dir).expect("the directory of an earlier run can be removed");
    }
    fs::create_dir_all(&dir).expect("a directory below target/ can be created");
    let log = fs::File::create(dir.join("broker.log")).expect("a file below target/ can be made");
    let dev = Process::dev(&dir.join("data"), &["--brokers", &brokers.to_string()], log);
    let addresses = dev.addresses().to_vec();
    (dev, addresses)
}

/// The results of one run of the tool.
struct Run {
    /// By check: its outcome, with details unless it passed.
    outcomes: BTreeMap<String, (String, String)>,
    /// How the outcomes differ from the baseline, if they were compared.
    differs: Option<String>,
}

impl Run {
    fn of(tool: &Path, address: SocketAddr, more: &[&Path]) -> Self {
        let mut command = Command::new("timeout");
        command.arg("300").arg(tool).arg("--json").arg("--server");
        let output = command.arg(address.to_string()).args(more).output();
        let output = output.expect("the tool starts");
        let message = String::from_utf8_lossy(&output.stderr);
        let report: Value = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|e| panic!("the tool reports in JSON, not ({e}): {message}"));
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let outcome = |outcome: &Value| {
            let observed = ["details", "reason"]
                .map(|name| text(&outcome[name]))
                .concat();
            (text(&outcome["id"]), (text(&outcome["status"]), observed))
        };
        let outcomes = report["outcomes"].as_array().into_iter().flatten();
        let compared = more.iter().any(|word| *word == Path::new("--baseline"));
        Self {
            outcomes: outcomes.map(outcome).collect(),
            differs: (compared && !output.status.success()).then(|| message.trim().to_owned()),
        }
    }

    /// Returns the problems that fail the test.
    fn wrong(&self) -> Vec<String> {
        let mut wrong = Vec::new();
        for (name, (status, observed)) in &self.outcomes {
            if status != "pass" {
                wrong.push(format!("{name}: {status}: {observed}"));
            }
        }
        if self.outcomes.is_empty() {
            wrong.push("the tool checked nothing".to_owned());
        }
        wrong.extend(self.differs.clone());
        wrong
    }

    fn summary(&self) -> String {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for (status, _) in self.outcomes.values() {
            *counts.entry(status).or_default() += 1;
        }
        let counts = counts
            .iter()
            .map(|(status, count)| format!("{count} {status}"));
        counts.collect::<Vec<_>>().join(", ")
    }

    /// Prints the checks that did not pass.
    fn report(&self, name: &str) -> ExitCode {
        for (check, (status, observed)) in &self.outcomes {
            if status != "pass" {
                println!("{status} {check}: {observed}");
            }
        }
        println!("{name}: {}", self.summary());
        ExitCode::SUCCESS
    }
}
