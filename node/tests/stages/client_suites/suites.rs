//! Lists and runs the tests of each suite, one process per test.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
    sync::LazyLock,
};

use seedlog_test_support::{
    issuer::{Issuer, Key},
    security::PASSWORD,
};

/// librdkafka's name for a cluster with `auto.create.topics.enable=false`.
const NO_AUTO_CREATE: &str = "noautocreate";

/// A cluster whose clients must authenticate. A failed login is rejected at once: librdkafka's 0142 fails if the client drops its
/// coordinator while it waits for that response.
const SASL: &str = "sasl";
const SASL_BROKER: &str = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
    listener.name.plaintext.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\nconnections.max.reauth.ms=10000\n\
    listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_client=test;\n\
    connection.failed.authentication.delay.ms=0\nseedlog.scram.initial.users=SCRAM-SHA-256=[name=client,password=test]\n";
const SASL_CLIENT: &str = "security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\nsasl.username=client\nsasl.password=test\n";

/// A cluster whose clients log in with tokens.
const OIDC: &str = "oidc";
/// librdkafka's OAUTHBEARER subtests, by a part of their titles. The others in these files need a cloud's token service.
const OIDC_SUBTESTS: [(&str, &str); 9] = [
    (
        "0126-login",
        "and consumer with oidc configuration: client_credentials",
    ),
    (
        "0126-subject",
        "and consumer with oidc configuration: Sub claim",
    ),
    (
        "0126-no-subject",
        "authentication failure with oidc configuration: Sub claim",
    ),
    ("0126-bad-tokens", "OAUTHBEARER/OIDC failing with"),
    (
        "0126-share-login",
        "share consumer with oidc configuration: client_credentials",
    ),
    (
        "0126-share-subject",
        "share consumer with oidc configuration: Sub claim",
    ),
    (
        "0126-share-no-subject",
        "share consumer auth failure with oidc configuration: Sub claim",
    ),
    (
        "0126-share-bad-tokens",
        "OAUTHBEARER/OIDC share consumer failing with",
    ),
    ("0142-tokens", "test reauthentication with oauthbearer"),
];

static ISSUER: LazyLock<Issuer> = LazyLock::new(|| Issuer::start(Key::rsa));

/// These tests change ACLs or broker configs, expect to see no other test's groups, or must flush 5,000 times in two minutes.
const ISOLATED: [&str; 5] = ["0081", "0109", "0115", "0119", "0174"];

/// librdkafka's 0180 waits for its fetch connection to be idle for 3 to 5 s. With a heartbeat every 5 s, the client also closes
/// the coordinator's connection as idle, and each close sends a Metadata request that can keep the other one in use.
const FAST_HEARTBEATS: &str = "fast-heartbeats";
const FAST_HEARTBEATS_BROKER: &str =
    "group.share.min.heartbeat.interval.ms=2000\ngroup.share.heartbeat.interval.ms=2000\n";

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Case {
    /// Tests with the same value share a cluster.
    pub(crate) cluster: String,
    /// `kgo/NAME` or `librdkafka/NUMBER`.
    pub(crate) name: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    Skipped,
    Failed,
}

/// Returns the tests that use a broker, ordered by cluster.
pub(crate) fn cases(installed: &Path) -> Vec<Case> {
    let read =
        |file: &str| fs::read_to_string(installed.join(file)).expect("the suite is installed");
    let mut cases = BTreeSet::new();
    for name in read("kgo.tests").lines() {
        cases.insert(Case {
            cluster: if name.contains("SCRAM") { SASL } else { "kgo" }.to_owned(),
            name: format!("kgo/{name}"),
        });
    }
    for entry in read("librdkafka/tests/test.c").split(" _TEST(") {
        if !entry.starts_with('0') || entry.contains("TEST_F_LOCAL") {
            continue;
        }
        let number = &entry[..4];
        let cluster = match number {
            "0126" => continue,
            "0180" => FAST_HEARTBEATS,
            "0135" | "0142" => SASL,
            _ if entry.contains(NO_AUTO_CREATE) => NO_AUTO_CREATE,
            _ if ISOLATED.contains(&number) => number,
            _ => "default",
        };
        cases.insert(Case {
            cluster: cluster.to_owned(),
            name: format!("librdkafka/{number}"),
        });
    }
    cases.extend(OIDC_SUBTESTS.map(|(name, _)| Case {
        cluster: OIDC.to_owned(),
        name: format!("librdkafka/{name}"),
    }));
    cases.into_iter().collect()
}

impl Case {
    pub(crate) fn broker_settings(&self) -> String {
        match self.cluster.as_str() {
            NO_AUTO_CREATE => "auto.create.topics.enable=false\n".to_owned(),
            FAST_HEARTBEATS => FAST_HEARTBEATS_BROKER.to_owned(),
            SASL => SASL_BROKER.to_owned(),
            OIDC => SASL_BROKER.to_owned() + &ISSUER.broker_settings("plaintext"),
            _ => String::new(),
        }
    }

    fn login(&self) -> String {
        match self.cluster.as_str() {
            SASL => SASL_CLIENT.to_owned(),
            OIDC => format!(
                "security.protocol=sasl_plaintext\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc\n\
                 sasl.oauthbearer.client.id=client\nsasl.oauthbearer.client.secret={PASSWORD}\n\
                 sasl.oauthbearer.token.endpoint.url={}\n",
                ISSUER.url("token")
            ),
            _ => String::new(),
        }
    }

    pub(crate) fn run(&self, installed: &Path, brokers: &str, log: &Path) -> Outcome {
        let (suite, test) = self.name.split_once('/').expect("a name has two parts");
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", "1200"]);
        let subtest = OIDC_SUBTESTS.iter().find(|(name, _)| *name == test);
        if let Some((_, title)) = subtest {
            command
                .env("SUBTESTS", title)
                .env("VALID_OIDC_URL", ISSUER.url("token"))
                .env("EXPIRED_TOKEN_OIDC_URL", ISSUER.url("token/expired"))
                .env("INVALID_OIDC_URL", ISSUER.url("token/forged"));
        }
        let (line_start, verdict) = if suite == "kgo" {
            // Alone in a process, this test learns only from its first run that the broker has KIP-848.
            let runs = if test == "TestGroupSimple" { "2" } else { "1" };
            command
                .arg(installed.join("kgo"))
                .args([
                    "-test.v",
                    "-test.count",
                    runs,
                    "-test.run",
                    &format!("^{test}$"),
                ])
                .envs([("KGO_SEEDS", brokers), ("KGO_TEST_SCRAM_SEEDS", brokers)])
                .env("KGO_TEST_SCRAM", "client:test")
                .env("KGO_TEST_RECORDS", "20000");
            ("--- ".to_owned(), "PASS")
        } else {
            let config = log.with_extension("conf");
            let (login, test) = (self.login(), &test[..4]);
            fs::write(&config, format!("bootstrap.servers={brokers}\n{login}"))
                .expect("target/ is writable");
            let scenario = if self.cluster != NO_AUTO_CREATE {
                "default"
            } else {
                NO_AUTO_CREATE
            };
            command
                .current_dir(installed.join("librdkafka/tests"))
                .arg(installed.join("build/tests/test-runner"))
                .args(["-L", "-s", scenario])
                .env("TEST_KAFKA_VERSION", "4.3.1")
                // `CI` is the suite's mode for a shared machine.
                .envs([("TESTS", test), ("BROKERS", brokers), ("CI", "true")])
                .env("RDKAFKA_TEST_CONF", config)
                .env("KAFKA_PATH", installed.join("kafka"));
            (format!("= Test {test}_"), "PASSED")
        };
        let file = File::create(log).expect("target/ is writable");
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("a free descriptor"))
            .stderr(file);
        let status = command.status().expect("the test starts");
        let output = fs::read(log).expect("the log exists");
        let output = String::from_utf8_lossy(&output);
        let mut verdicts = output.lines().filter(|line| line.contains(&line_start));
        let has_run =
            subtest.is_none_or(|(_, title)| output.contains(title) && !output.contains(": SKIP"));
        if !status.success() || verdicts.clone().any(|line| line.contains("FAIL")) {
            Outcome::Failed
        } else if has_run && verdicts.any(|line| line.contains(verdict)) {
            Outcome::Passed
        } else {
            Outcome::Skipped
        }
    }
}
