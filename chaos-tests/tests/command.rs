//! The `chaos` command, from a failure to its cause.

#![expect(clippy::unwrap_used, reason = "test helpers")]

use std::{env, fs, path::Path, process::Command, sync::LazyLock};

use seedlog_chaos_tests::{capsule::Capsule, drill, shrink::shrink, swarm::Family};
use seedlog_core::{
    ids::NodeId,
    planted::{Planted, PlantedSet},
};
use seedlog_sim::{
    broker::real_brokers,
    group::{Group, Protocol},
    history::Acks,
    plan::{Fault, Trigger},
    run::Watch,
    scenario::{FlushPolicy, Producers, Scenario},
};
use tempfile::tempdir;

const CHAOS: &str = env!("CARGO_BIN_EXE_seedlog-chaos-tests");

/// Arguments of a short run in which a follower truncates a client's committed record.
static TRUNCATION: LazyLock<String> = LazyLock::new(|| {
    let seed = (0..64).find(|seed| {
        let report = drill::run(Family::Cluster, *seed, Some(Planted::B13));
        report.failed_checker() == Some("TruncBelowHW")
            && report.findings.failed[0].seen.contains(" t0-")
    });
    format!(
        "{} --cluster --planted truncate-to-watermark",
        seed.unwrap()
    )
});

/// Returns stdout followed by stderr.
fn output(command: &mut Command, status: i32) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(status), "{command:?}\n{text}");
    text
}

/// Runs a printed line in a shell, with the built binary in place of `cargo run`.
fn shell(directory: &Path, line: &str, status: i32) -> String {
    let line = line.replace("cargo run --bin seedlog-chaos-tests --", "\"$0\"");
    output(
        Command::new("sh")
            .args(["-c", &line, CHAOS])
            .current_dir(directory),
        status,
    )
}

fn chaos(directory: &Path, arguments: &str, status: i32) -> String {
    shell(directory, &format!("\"$0\" {arguments}"), status)
}

fn after<'a>(text: &'a str, label: &str) -> &'a str {
    let rest = text
        .lines()
        .find_map(|line| Some(line.split_once(label)?.1));
    rest.unwrap_or_else(|| panic!("no {label:?} in\n{text}"))
}

fn assert_replays(directory: &Path, report: &str, status: i32) {
    let again = shell(directory, after(report, "replay: "), status);
    assert_eq!(after(&again, "digest "), after(report, "digest "));
    assert_eq!(after(&again, "replay: "), after(report, "replay: "));
}

/// Compiles a test file against the library that was built last, and runs it.
fn run_test(directory: &Path, source: &str, status: i32) -> String {
    // Cargo gives each build of a package a directory of its own.
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().map(Result::unwrap);
    let builds =
        entries(&Path::new(CHAOS).with_file_name("build")).flat_map(|it| entries(&it.path()));
    let outputs = Vec::from_iter(builds.map(|it| it.path().join("out")));
    let libraries = outputs.iter().flat_map(|it| entries(it)).filter(|file| {
        let name = file.file_name().into_string().unwrap();
        name.starts_with("libseedlog_chaos_tests-") && name.ends_with(".rlib")
    });
    let library = libraries
        .max_by_key(|file| file.metadata().unwrap().modified().unwrap())
        .unwrap();
    fs::write(directory.join("emitted.rs"), source).unwrap();
    output(
        Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()))
            .args([
                "--edition=2024",
                "--test",
                "-Dwarnings",
                "-Cstrip=debuginfo",
                "emitted.rs",
            ])
            .args(
                outputs
                    .iter()
                    .map(|it| format!("-Ldependency={}", it.display())),
            )
            .arg(format!(
                "--extern=seedlog_chaos_tests={}",
                library.path().display()
            ))
            .current_dir(directory),
        0,
    );
    output(&mut Command::new(directory.join("emitted")), status)
}

#[test]
fn failure_is_one_screen_and_its_explanation_follows_the_record() {
    let directory = tempdir().unwrap();
    let report = chaos(directory.path(), &format!("repro {}", *TRUNCATION), 1);
    assert!(report.starts_with("FAILED TruncBelowHW"), "{report}");
    assert!(report.lines().count() <= 24, "{report}");
    assert!(after(&report, "observed:  ").starts_with("broker "));
    let explained = shell(directory.path(), after(&report, "explain: "), 0);
    assert_eq!(after(&explained, "digest "), after(&report, "digest "));
    assert!(explained.lines().count() <= 70, "{explained}");
    // The failure is the last loss. A replica may also drop the record before its commit.
    let steps = [
        explained.find("appended offset"),
        explained.find("committed offset"),
        explained.rfind("LOST offset"),
    ];
    assert!(
        steps.map(|it| it.expect(&explained)).is_sorted(),
        "{explained}"
    );
    for internal in ["partition_ref", "node 0", "NodeId", "Some(", "{"] {
        assert!(
            !report.contains(internal) && !explained.contains(internal),
            "{explained}"
        );
    }
}

#[test]
fn printed_replay_line_repeats_the_run() {
    let directory = tempdir().unwrap();
    let directory = directory.path();
    let mut edited = Capsule::of(Family::Single, 3, Some(Planted::B33));
    edited.plan.faults.truncate(2);
    fs::write(directory.join("-it's $a.plan"), edited.to_string()).unwrap();
    assert_replays(directory, &edited.run(&Watch::default()).to_string(), 1);
    for (arguments, status) in [
        (
            "hunt --seeds 1 --from 5 --cluster --planted ack-before-fsync --out .",
            1,
        ),
        ("repro 0x5.plan", 1),
        ("shrink 0x5.plan", 0),
        ("repro 0x5.plan.min", 1),
        ("repro 2 --planted B33", 1),
        ("explain 2 --cluster --planted B33 --lines 10", 0),
        (r#"repro -- "-it's \$a.plan""#, 1),
    ] {
        assert_replays(directory, &chaos(directory, arguments, status), 1);
    }
    assert_replays(
        directory,
        &chaos(directory, "repro 0x5.plan.min --planted none", 0),
        0,
    );
}

#[test]
fn emitted_test_fails_with_its_bug_and_passes_without() {
    let directory = tempdir().unwrap();
    let directory = directory.path();
    let shrunk = chaos(
        directory,
        &format!("shrink {} --emit-test new/test.rs", *TRUNCATION),
        0,
    );
    assert_replays(directory, &shrunk, 1);
    let source = fs::read_to_string(directory.join("new/test.rs")).unwrap();
    let failed = run_test(directory, &source, 101);
    assert_eq!(after(&failed, "digest "), after(&shrunk, "digest "));
    assert!(after(&failed, "replay: ").ends_with("--test emitted"));
    let passed = run_test(directory, &source.replace("# planted: B13\n", ""), 0);
    assert!(passed.contains("1 passed"), "{passed}");
}

#[test]
fn shrinking_reduces_faults_time_clients_and_topics() {
    let text = r#"# seed: 0
# planted: strays-before-metadata
{"when":{"At":1000},"what":{"Pause":{"node":0,"for_ms":10}}}
{"when":{"At":4000},"what":{"Crash":{"node":0,"down_ms":20}}}"#;
    let capsule = Capsule::from_text(text).unwrap();
    let original = capsule.run(&Watch::default()).to_string();
    assert!(original.contains("3 topics, 7 partitions"), "{original}");
    let mut saved = Vec::new();
    let shrunk = shrink(&capsule, &mut |best| saved.push(best.capsule.clone())).unwrap();
    assert!(saved.len() > 2 && saved.last() == Some(&shrunk.capsule));
    let report = shrunk.report.to_string();
    assert!(
        report.contains("1 topic, 1 partition, 1 client,"),
        "{report}"
    );
    assert_eq!(shrunk.report.tally.effective_faults(), 1);
    assert!(
        matches!(shrunk.capsule.plan.faults[0].when, Trigger::At(..500)),
        "{report}"
    );
    assert!(
        matches!(shrunk.capsule.lasting_ms, Some(..2_000)),
        "{report}"
    );
}

#[test]
fn fault_is_reported_after_it_has_left_the_trace() {
    let report = Scenario::new("command", "fault_is_reported")
        .topic("orders", 1, FlushPolicy::Durable)
        .producers(Producers::new(1, Acks::All))
        .fault_at(
            500,
            Fault::Crash {
                node: NodeId(1),
                down_ms: 20,
            },
        )
        .planted(PlantedSet::only(Planted::B76))
        .run_watched(
            0,
            &real_brokers(),
            &Watch {
                trace_lines: 1,
                ..Watch::default()
            },
        );
    assert!(!report.trace.contains("crash"));
    assert!(
        report
            .to_string()
            .contains("broker 1   crash, down for 20ms"),
        "{report}"
    );
}

#[test]
fn page_escapes_names() {
    let report = Scenario::new("command", "page_escapes_names")
        .topic("orders", 1, FlushPolicy::Durable)
        .group(Group::new("</script>\u{1b}/*STYLE*/").members(1, Protocol::Eager))
        .lasting_ms(1_000)
        .run_watched(0, &real_brokers(), &Watch::timeline());
    let page = report.html().unwrap();
    assert_eq!(page.matches("</script>").count(), 2);
    assert!(page.contains(r"group \u003c/script>\\u{1b}/*STYLE*/: rebalance"));
}

#[test]
fn every_bug_is_listed_under_a_name_that_selects_it() {
    let table = chaos(Path::new("."), "bugs", 0);
    assert_eq!(table.lines().count(), Planted::ALL.len() + 1);
    for (row, bug) in table.lines().skip(1).zip(Planted::ALL) {
        for name in row.split_whitespace().take(2) {
            let capsule = Capsule::from_text(&format!("# seed: 0\n# planted: {name}"));
            assert_eq!(capsule.unwrap().bug, Some(bug));
        }
        assert!(row.ends_with('.'), "{row}");
    }
}

#[test]
fn mistakes_are_named() {
    let directory = tempdir().unwrap();
    let limit = r#"{"when":{"At":0},"what":{"Limit":{"part":"raeders","to":0}}}"#;
    fs::write(directory.path().join("typo"), format!("# seed: 0\n{limit}")).unwrap();
    for (arguments, status, message) in [
        ("repro 0 --planted B33", 1, "needs --cluster"),
        ("explain 0 --planted nope", 2, "`chaos bugs` lists them"),
        ("shrink missing.plan", 2, "missing.plan: "),
        ("repro typo", 2, "limit on \"raeders\""),
        ("explain 0 --planted B33 --html typo/page", 2, "typo/page: "),
    ] {
        let text = chaos(directory.path(), arguments, status);
        assert!(text.contains(message), "{arguments}: {text}");
    }
}

#[test]
fn closed_pipe_does_not_change_the_exit_status() {
    for (arguments, status) in [("bugs", 0), ("find --bug B13 --runs 0", 1)] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(CHAOS);
        command.args(arguments.split(' ')).stdout(writer);
        assert_eq!(output(&mut command, status), "");
    }
}
