use std::collections::BTreeSet;

use clap::{Args, FromArgMatches};

use super::{super::plan::Coverage, *};
use crate::plan;

pub(crate) fn args(options: &str) -> TestArgs {
    let words = format!("test --input in --output out {options} -- app");
    let matches = TestArgs::augment_args(clap::Command::new("test"))
        .get_matches_from(words.split_whitespace());
    TestArgs::from_arg_matches(&matches).unwrap()
}

fn copier() -> Profile {
    Profile {
        topics: vec!["out".to_owned()],
        regular_topics: ["out".to_owned()].into(),
        writes_regularly: true,
        uses_groups: true,
        shows_progress: true,
        commit: Some("OffsetCommit"),
        apis: ["Produce", "Fetch", "OffsetCommit", "Heartbeat", "JoinGroup"].into(),
        ..Profile::default()
    }
}

fn sink() -> Profile {
    let step = |number| ProxyStep {
        proxy: "DB".to_owned(),
        number,
        label: None,
        is_http: false,
        has_ids: number == 2,
        is_main: number == 2,
    };
    Profile {
        topics: Vec::new(),
        regular_topics: BTreeSet::new(),
        writes_regularly: false,
        steps: vec![step(1), step(2)],
        ..copier()
    }
}

fn transactional() -> Profile {
    Profile {
        is_transactional: true,
        commit: Some("TxnOffsetCommit"),
        apis: ["Produce", "Fetch", "EndTxn"].into(),
        ..copier()
    }
}

fn chosen(app: &Profile, options: &str, seed: u64, earlier: &Coverage) -> Vec<Entry> {
    let args = args(options);
    plan::choose(&build(app, &args), &args, seed, earlier)
}

/// Returns the outcome and the call of each chosen cell.
fn cells(app: &Profile, options: &str) -> Vec<String> {
    let entries = chosen(app, options, 1, &Coverage::default());
    entries
        .iter()
        .map(|it| it.names().last().unwrap().to_string())
        .collect()
}

pub(crate) fn entry_of_sink(name: &str) -> Entry {
    chosen(&sink(), &format!("--only {name}"), 1, &Coverage::default()).remove(0)
}

#[test]
fn each_name_selects_its_own_fault_alone() {
    for app in [copier(), sink(), transactional()] {
        let table = build(&app, &args("--only none"));
        for entry in &table {
            for name in entry.names() {
                let parsed: Selector = name.to_string().parse().unwrap();
                assert_eq!(parsed.check_target(&["DB"]), Ok(()), "{name}");
                assert_eq!(
                    plan::named(&Vec::from_iter(&table), &parsed),
                    [entry],
                    "{name}"
                );
            }
        }
    }
}

#[test]
fn a_general_name_means_the_cell_that_suits_the_application() {
    let names = "kill-before-output,kill-before-commit,drop-commit-response,zombie,restart";
    for (app, expected) in [
        (
            copier(),
            "kill-before:Produce kill-before:OffsetCommit lose-response:OffsetCommit zombie:Produce restart:Produce",
        ),
        (
            sink(),
            "kill-after:OffsetCommit kill-before:OffsetCommit lose-response:OffsetCommit zombie:OffsetCommit restart:Fetch",
        ),
        (
            transactional(),
            "kill-before:Produce kill-after:EndTxn lose-response:EndTxn zombie:TxnOffsetCommit restart:Produce",
        ),
    ] {
        assert_eq!(cells(&app, &format!("--only {names}")).join(" "), expected);
        let usual = cells(&app, "");
        assert!(
            expected
                .split(' ')
                .all(|cell| usual.iter().any(|it| it == cell)),
            "{usual:?}"
        );
    }
    assert_eq!(
        cells(&copier(), "--only hold-topic:out,hold-topic"),
        ["kill-before:Produce/out"; 2]
    );
    assert_eq!(
        BTreeSet::from_iter(cells(&sink(), "--only proxy-kill:DB")),
        ["kill-after:DB/1", "kill-after:DB/2"]
            .map(String::from)
            .into()
    );
}

#[test]
fn skipping_a_fault_skips_its_long_and_backlog_forms() {
    let has_rejection = |options| {
        cells(&copier(), options)
            .iter()
            .any(|it| it.starts_with("reject"))
    };
    assert!(has_rejection("") && has_rejection("--skip reject-produce+backlog"));
    assert!(!has_rejection("--skip reject-produce") && !has_rejection("--skip reject:Produce"));
}

#[test]
fn skipping_a_lost_response_skips_it_at_each_topic() {
    let (app, args) = (
        Profile {
            topics: vec!["out".to_owned(), "dead".to_owned()],
            ..copier()
        },
        args("--skip drop-produce-response"),
    );
    let table = build(&app, &args);
    let lost = Vec::from_iter(table.iter().filter(|it| {
        it.cell()
            .is_some_and(|it| it.outcome == Outcome::LoseResponse && it.call.is_output())
    }));
    assert!(lost.len() == 12 && lost.iter().all(|it| args.skips(it)));
}

#[test]
fn a_seed_orders_the_faults_within_their_priority() {
    let plan = |seed| chosen(&sink(), "", seed, &Coverage::default());
    assert!(plan(1) == plan(1) && plan(1) != plan(2));
    assert!(
        plan(1)
            .split_last()
            .unwrap()
            .1
            .is_sorted_by_key(|it| it.priority)
    );
}

#[test]
fn the_long_backlog_comes_last_and_with_quick_only_on_request() {
    for (options, is_last) in [
        ("", true),
        ("--quick", false),
        ("--quick --backlog 9", true),
    ] {
        let names = cells(&copier(), options);
        let position = names.iter().position(|it| it == "long-backlog");
        assert_eq!(position, is_last.then_some(names.len() - 1), "{options}");
    }
    assert!(args("--backlog 9 --skip long-backlog").validate().is_err());
    assert!(args("--backlog 9 --only restart").validate().is_err());
}

#[test]
fn an_early_commit_brings_its_kill_into_a_quick_run() {
    for commits_early in [false, true] {
        let names = cells(
            &Profile {
                commits_early,
                ..copier()
            },
            "--quick",
        );
        assert_eq!(
            names.contains(&"kill-at-early-commit".to_owned()),
            commits_early
        );
    }
}

#[test]
fn later_runs_try_every_fault_once_and_then_start_again() {
    for options in ["", "--quick", "--quick --patience 300"] {
        let (args, mut coverage, mut names) = (args(options), Coverage::default(), Vec::new());
        let table = build(&sink(), &args);
        while names.is_empty() || !coverage.is_new() {
            let plan = plan::choose(&table, &args, names.len() as u64, &coverage);
            assert!(!plan.is_empty());
            plan.iter().for_each(|it| coverage.add(&it.name, true));
            names.extend(plan.into_iter().map(|it| it.name));
            coverage.wrap_around(&table, &args);
        }
        assert_eq!(
            (names.len(), BTreeSet::from_iter(&names).len()),
            (table.len(), table.len())
        );
    }
}
