//! Tests three processes under load with kills, pauses, network partitions and restarts, at replication factor 3,
//! `min.insync.replicas=2` and acks=all. No acknowledged record may be lost or changed, no record may be duplicated, and the
//! replicas of every log must end up identical.
//!
//! Run it with `cargo test --test cluster`. After `--`: scenario name filters, `--session-timeout=MS` to set
//! `broker.session.timeout.ms`, `--seed=N`. `SEEDLOG_BIN` overrides the binary under test. Each scenario prints the longest time
//! for which a partition acknowledged nothing. `--upgrade` runs the upgrade scenarios instead, from the release that
//! `SEEDLOG_OLD_BIN` names. `--security` runs those of TLS and SASL, `--corruption` those of corrupt files, and `--beside-kafka`
//! those that run on Apache Kafka too. `--tiered` runs those of tiered storage, which need SeaweedFS, and `--linking` those of links from Kafka.

mod acls;
mod compacted;
mod corruption;
mod elastic;
mod growth;
mod hosts;
mod java;
mod kafka_parity;
mod linking;
mod load;
mod log_shapes;
mod lone_survivor;
mod observe;
mod outages;
mod quorum;
mod recovery;
mod scenarios;
mod seaweedfs;
mod security;
mod share_dead_letters;
mod share_delivery;
mod share_groups;
mod share_tools;
mod stalled_disk;
mod starts;
mod streams;
mod tiering;
mod toolbox;
mod upgrade;
mod upgrade_full_stop;
mod verify;

use std::{
    path::Path,
    process::ExitCode,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use seedlog_test_support::{links, raw, trio};

struct Arguments {
    session_timeout_ms: u64,
    seed: u64,
    scenarios: &'static [(&'static str, scenarios::Scenario)],
    words: Vec<String>,
}

fn main() -> ExitCode {
    let Some(arguments) = arguments() else {
        eprintln!(
            "expected words, --session-timeout=MS, --seed=N, --upgrade, --security, --corruption, --beside-kafka, --tiered, --linking"
        );
        return ExitCode::from(2);
    };
    let Arguments {
        session_timeout_ms,
        seed,
        scenarios: all,
        words,
    } = arguments;
    println!("broker.session.timeout.ms={session_timeout_ms}, seed {seed}");
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("cluster");
    let mut passed = 0;
    for &(name, scenario) in all {
        if !(words.is_empty() || words.iter().any(|word| name.contains(word))) {
            continue;
        }
        println!("{name}");
        let from = Instant::now();
        let setting = scenarios::Setting {
            dir: work.join(name.replace(' ', "-")),
            session_timeout_ms,
            seed,
        };
        // A failing scenario ends the process, which leaves its directory intact for inspection.
        let summary = scenario(&setting);
        println!(
            "ok {name}: {summary} ({:.1} s)",
            from.elapsed().as_secs_f32()
        );
        passed += 1;
    }
    println!("{passed} passed, 0 failed");
    if passed > 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn arguments() -> Option<Arguments> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let mut found = Arguments {
        session_timeout_ms: 9_000,
        seed: now.unwrap_or(Duration::ZERO).as_secs(),
        scenarios: &scenarios::ALL,
        words: Vec::new(),
    };
    for word in std::env::args().skip(1) {
        match word.split_once('=') {
            Some(("--session-timeout", value)) => found.session_timeout_ms = value.parse().ok()?,
            Some(("--seed", value)) => found.seed = value.parse().ok()?,
            None if word == "--upgrade" => found.scenarios = upgrade::scenarios(),
            None if word == "--corruption" => found.scenarios = &corruption::ALL,
            None if word == "--linking" => found.scenarios = &linking::ALL,
            None if word == "--tiered" => found.scenarios = &tiering::ALL,
            None if word == "--security" => found.scenarios = &security::ALL,
            None if word == "--beside-kafka" => found.scenarios = &kafka_parity::ALL,
            _ if word.starts_with('-') => return None,
            _ => found.words.push(word),
        }
    }
    Some(found)
}
