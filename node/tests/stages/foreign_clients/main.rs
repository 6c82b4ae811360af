//! Third-party clients against the broker: a matrix of producers, codecs and consumers, edge cases, and applications on default
//! settings. The filter `dev/defaults/` is a short smoke test with every client.
//!
//! The last check is a rolling restart of three brokers while all clients produce and consume.
//!
//! Run it with `cargo test --test foreign_clients`; it installs the clients below `target/` first (see `.ci/client-tools`). After
//! `--`: check name filters; `--against-kafka` runs everything but the restarts against Apache Kafka, to show that the checks
//! require only Kafka's behaviour. `SEEDLOG_BIN` overrides the binary under test.

mod cases;
mod defaults;
mod embedded;
mod kcat;
mod matrix;
mod rolling;
mod suite;

use std::{env, fs, path::Path, process::ExitCode};

use seedlog_test_support::{broker, client, program, proxy, raw, tools, trio};

use crate::suite::Suite;

fn main() -> ExitCode {
    let (flags, words): (Vec<String>, Vec<String>) =
        env::args().skip(1).partition(|word| word.starts_with('-'));
    let against_kafka = match flags.as_slice() {
        [] => false,
        [flag] if flag == "--against-kafka" => true,
        flags => {
            eprintln!("unknown options {flags:?}; there is only --against-kafka");
            return ExitCode::from(2);
        }
    };
    let tools = tools::install("client-tools", "clients");
    let kafka = against_kafka.then(|| tools::install("kafka-jars", "kafka-4.4.0"));
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("foreign-clients");
    fs::create_dir_all(&work).expect("a directory below target/ can be created");
    let mut suite = Suite::start(&work, &tools, kafka.clone());
    let wanted = |name: &str| words.is_empty() || words.iter().any(|word| name.contains(word));
    matrix::run(&mut suite, &wanted);
    cases::run(&mut suite, &wanted);
    defaults::run(&mut suite, &wanted, &tools, &work, kafka.as_deref());
    if !against_kafka && wanted("embedded_cluster") {
        suite.check("embedded_cluster: kcat", |_| {
            embedded::kill_and_restart().map_err(|error| error.to_string())
        });
    }
    if !against_kafka && wanted("rolling_restart") {
        rolling::run(&mut suite, &tools, &work.join("rolling"));
    }
    if suite.finish() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
