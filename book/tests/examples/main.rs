//! The book's example applications and the async client, in the simulator and on real clusters.

#![expect(clippy::unwrap_used, reason = "a helper that fails, fails its test")]

mod balance;
mod billing;
mod cache;
mod client;
mod consumer;
mod counter;
mod kit;
mod real;
mod retry;
mod tokio_route;
mod zombie;

use std::{env, process::Command};

/// Runs an ignored test in two new processes: once over its seeds, and once as its replay line says.
fn assert_found_and_replayed(test: &str, expected: &[&str]) {
    let run = |variables: Vec<(&str, &str)>| {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args(["--ignored", "--exact", test])
            .env_clear()
            .envs(variables);
        let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
        let report = output
            .lines()
            .skip_while(|line| !line.starts_with("FAILED"))
            .take_while(|line| !line.starts_with("note:"));
        assert!(
            expected.iter().all(|text| output.contains(text)) && !output.contains("warning"),
            "{output}"
        );
        // Only the search knows how many faults there were before shrinking.
        report
            .filter(|line| !line.starts_with("faults"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let found = run(Vec::new());
    let replay = found.last().unwrap();
    assert!(
        replay.starts_with("replay: SEEDLOG_SEED=") && replay.ends_with(test),
        "{replay}"
    );
    assert_eq!(
        run(replay
            .split(' ')
            .filter_map(|word| word.split_once('='))
            .collect()),
        found
    );
}

#[test]
fn early_commit_is_found_within_20_seeds_and_replays() {
    assert_found_and_replayed("billing::buggy_form", &["orders without an invoice"]);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn double_count_is_found_within_20_seeds_and_replays() {
    assert_found_and_replayed("counter::buggy_form", &["the total is wrong"]);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn zombie_write_is_found_within_20_seeds_and_replays() {
    assert_found_and_replayed(
        "zombie::buggy_form",
        &["a status went back", "paused for", ", beyond "],
    );
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn cache_kept_across_a_rebalance_is_found_within_20_seeds_and_replays() {
    assert_found_and_replayed(
        "cache::buggy_form",
        &["the balances are wrong", ", beyond "],
    );
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn retry_after_maybe_written_is_found_within_20_seeds_and_replays() {
    assert_found_and_replayed(
        "retry::buggy_form",
        &[
            "payouts are not unique",
            "isolated for",
            ", beyond ",
            "delivery.timeout.ms expired",
        ],
    );
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn zombie_between_a_read_and_a_write_is_found_within_20_seeds_and_replays() {
    assert_found_and_replayed(
        "balance::buggy_form",
        &["the balances are wrong", "paused for", ", beyond "],
    );
}
