//! `kafka-acls` and `kafka-configs` manage ACLs and quotas, which bind real clients and survive `kill -9`.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use seedlog_test_support::{application::Applications, tools};

use crate::{
    scenarios::Setting,
    trio::{Trio, WITH_ACLS},
};

#[track_caller]
fn assert_mentions(output: &str, words: &[&str]) {
    assert!(
        words.iter().all(|word| output.contains(word)),
        "{words:?} in {output}"
    );
}

/// Writes a user's client properties and returns the flag that names them.
fn login(setting: &Setting, user: &str) -> String {
    let file = setting.dir.join(format!("{user}.properties"));
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" password=\"secret\";"
    );
    fs::write(&file, properties).expect("a file under target/ can be written");
    format!("--command-config {}", file.display())
}

fn kcat_as_alice(applications: &Applications, arguments: &str) -> String {
    let login = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=alice -X sasl.password=secret";
    let output = Command::new("kcat")
        .args(["-b", applications.bootstrap()])
        .args(login.split(' '))
        .args(arguments.split(' '))
        .output()
        .expect("kcat runs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

pub(crate) fn tools_manage_acls_and_quotas(setting: &Setting) -> String {
    let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, WITH_ACLS);
    trio.start(&[1, 2, 3]);
    let applications = Applications::new(
        &tools::install("client-tools", "clients"),
        &trio.addresses(),
        &setting.dir.join("clients"),
    );
    let [admin, alice] = ["admin", "alice"].map(|user| login(setting, user));
    let acls = |arguments: &str| {
        applications
            .tool("AclCommand", &format!("{admin} {arguments}"))
            .finish()
    };
    let configs = |arguments: &str| {
        applications
            .tool("ConfigCommand", &format!("{admin} {arguments}"))
            .finish()
    };
    let rule = "--allow-principal User:alice --producer --consumer --topic shop. --group shop. --resource-pattern-type prefixed";
    acls(&format!("--add {rule}"));
    configs(
        "--alter --entity-type users --entity-name alice --add-config producer_byte_rate=20000,request_percentage=55,controller_mutation_rate=0.5",
    );
    configs("--alter --entity-type clients --entity-default --add-config consumer_byte_rate=25000");
    trio.kill(&[1, 2, 3]);
    trio.start(&[1, 2, 3]);
    assert_mentions(
        &acls("--list --topic shop.orders --resource-pattern-type match"),
        &["PREFIXED", "User:alice", "WRITE", "READ"],
    );
    assert_mentions(
        &configs("--describe --entity-type users"),
        &[
            "alice",
            "producer_byte_rate=20000",
            "request_percentage=55",
            "controller_mutation_rate=0.5",
        ],
    );
    assert_mentions(
        &configs("--describe --entity-type clients"),
        &["default", "consumer_byte_rate=25000"],
    );

    let produced = round_trip(&applications, &alice);

    assert_mentions(
        &kcat_as_alice(&applications, "-L -t other"),
        &["Topic authorization failed"],
    );
    assert_mentions(
        &kcat_as_alice(&applications, "-L"),
        &[" 1 topics", "shop.orders"],
    );
    acls(&format!("--remove --force {rule}"));
    configs("--alter --entity-type users --entity-name alice --delete-config producer_byte_rate");
    assert!(!configs("--describe --entity-type users").contains("producer_byte_rate"));
    assert_mentions(&kcat_as_alice(&applications, "-L"), &[" 0 topics"]);
    format!("400 kB under a quota of 20 kB/s took {produced:.1?}")
}

/// Returns how long the producer took.
fn round_trip(applications: &Applications, alice: &str) -> Duration {
    // 400 kB are 20 seconds of the produce quota, of which 10 pass at once.
    let (lines, began) = (vec!["x".repeat(1000); 400], Instant::now());
    applications
        .tool(
            "ConsoleProducer",
            &format!("{alice} --topic shop.orders --request-timeout-ms 30000"),
        )
        .feed(&lines);
    let produced = began.elapsed();
    let consume =
        format!("{alice} --topic shop.orders --group shop.app --from-beginning --max-messages 400");
    assert!(
        applications
            .tool("consumer.ConsoleConsumer", &consume)
            .finish()
            .lines()
            .eq(&lines)
    );
    assert!(produced > Duration::from_secs(9), "{produced:?}");
    produced
}
