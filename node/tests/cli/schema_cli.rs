//! The commands and the embedded cluster with a schema registry.

use std::{
    fs,
    path::Path,
    process::{Command, Output, Stdio},
};

use seedlog::embedded::Cluster;
use seedlog_test_support::paths::temp_dir;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{errors, running::Running};

const ORDER: &str = r#"{"id":"seedlog-0000001"}"#;
const FILES: [(&str, &str); 6] = [
    (
        "order.avsc",
        r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"string"}]}"#,
    ),
    (
        "priced.txt",
        r#"{"type":"record","name":"Order","fields":[{"name":"price","type":"int"}]}"#,
    ),
    (
        "cart.avsc",
        r#"{"type":"record","name":"Cart","fields":[{"name":"order","type":"Order"}]}"#,
    ),
    (
        "order.proto",
        r#"syntax = "proto3"; message Other { int32 n = 1; } message Order { string id = 1; }"#,
    ),
    (
        "order.json",
        r#"{"type":"object","properties":{"id":{"type":"string"}}}"#,
    ),
    ("order", ORDER),
];

/// Runs scripts in a directory with [`FILES`].
struct Shell {
    directory: TempDir,
    bootstrap: String,
    url: String,
}

impl Shell {
    fn new() -> Self {
        let directory = temp_dir();
        for (name, text) in FILES {
            fs::write(directory.path().join(name), format!("{text}\n")).unwrap();
        }
        Self {
            directory,
            bootstrap: String::new(),
            url: String::new(),
        }
    }

    fn with_dev(brokers: u8) -> (Self, Running) {
        let mut shell = Self::new();
        let script = format!(
            "exec seedlog dev --brokers {brokers} --listen 127.0.0.1:0 --schema-registry 127.0.0.1:0"
        );
        let mut dev = Running(
            shell
                .command(&script)
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        );
        let lines = dev.lines();
        let next = |prefix: &str| {
            lines
                .take(1)
                .strip_prefix(prefix)
                .unwrap()
                .trim()
                .to_owned()
        };
        shell.url = next("schema-registry url=");
        shell.bootstrap = next("ready bootstrap=");
        (shell, dev)
    }

    fn command(&self, script: &str) -> Command {
        let binaries = Path::new(env!("CARGO_BIN_EXE_seedlog")).parent().unwrap();
        let mut command = Command::new("sh");
        command
            .args(["-ec", script])
            .current_dir(self.directory.path())
            .env(
                "PATH",
                format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()),
            )
            .env("TMPDIR", self.directory.path())
            .env("SEEDLOG_BOOTSTRAP_SERVER", &self.bootstrap)
            .env("SCHEMA_REGISTRY_URL", &self.url);
        command
    }

    #[track_caller]
    fn exits(&self, script: &str, status: i32, error: &str) -> String {
        let output: Output = self.command(script).output().unwrap();
        assert!(
            output.status.code() == Some(status) && errors(&output).contains(error),
            "{script}: {output:?}"
        );
        assert!(!errors(&output).contains("secret"), "{script}: {output:?}");
        String::from_utf8_lossy(&output.stdout)
            .trim_end()
            .to_owned()
    }

    #[track_caller]
    fn ok(&self, script: &str) -> String {
        self.exits(script, 0, "")
    }

    #[track_caller]
    fn json(&self, script: &str) -> Value {
        serde_json::from_str(&self.ok(script)).unwrap()
    }
}

#[test]
fn schemas_are_registered_listed_shown_and_checked() {
    let (shell, _dev) = Shell::with_dev(1);
    assert_eq!(
        shell.json("seedlog schema register 'a/b c+' order.avsc --json")["id"],
        1
    );
    shell.ok("seedlog schema register cart cart.avsc --reference 'Order=a/b c+:1'");
    assert_eq!(shell.ok("seedlog schema list"), "a/b c+\ncart");
    assert_eq!(shell.ok("seedlog schema list cart"), "1");
    assert_eq!(shell.json("seedlog schema show --id 1")["name"], "Order");
    assert_eq!(
        shell.json("seedlog schema show cart --json")["references"],
        json!([{ "name": "Order", "subject": "a/b c+", "version": 1 }])
    );
    shell.ok("seedlog schema check 'a/b c+' order.avsc");
    let reasons = shell.exits(
        "seedlog schema check 'a/b c+' priced.txt --type avro",
        1,
        "incompatible",
    );
    assert!(
        reasons.contains("READER_FIELD_MISSING_DEFAULT_VALUE"),
        "{reasons}"
    );
    shell.ok(r#"echo '{"order":{"id":"a"}}' | seedlog produce carts --schema cart"#);
    assert_eq!(
        shell.json("seedlog consume carts --from-beginning -e --decode")["order"]["id"],
        "a"
    );
    for (script, status, error) in [
        (
            "seedlog schema register 'a/b c+' priced.txt --type avro",
            1,
            "price",
        ),
        ("seedlog schema register a priced.txt", 1, "--type"),
        (
            "seedlog schema register a cart.avsc --reference Order",
            2,
            "SUBJECT:VERSION",
        ),
        ("seedlog schema show missing", 1, "40401"),
        (
            "seedlog schema list --schema-registry http://a:secret@${SCHEMA_REGISTRY_URL#*//}",
            1,
            "basic.auth.user.info",
        ),
        (
            "seedlog produce carts --schema cart < order",
            1,
            "line 1: the value does not match",
        ),
        (
            "seedlog produce carts --schema missing.avsc < order",
            1,
            "is not a file",
        ),
    ] {
        shell.exits(script, status, error);
    }
}

#[test]
fn a_file_of_records_may_have_a_byte_order_mark_and_blank_lines() {
    let (shell, _dev) = Shell::with_dev(1);
    let text = format!("\u{feff}{ORDER}\r\n\r\n");
    fs::write(shell.directory.path().join("saved"), text).unwrap();
    shell.ok("seedlog produce orders --schema order.avsc < saved");
    assert_eq!(
        shell.ok("seedlog consume orders --from-beginning -e --decode"),
        ORDER
    );
}

#[test]
fn a_schema_file_may_have_an_upper_case_extension_and_lines_that_end_in_cr() {
    let (shell, _dev) = Shell::with_dev(1);
    let text = "syntax = \"proto3\";\r// An order\rmessage Order { string id = 1; }\r";
    fs::write(shell.directory.path().join("saved.PROTO"), text).unwrap();
    shell.ok("seedlog schema register a saved.PROTO");
    assert!(shell.ok("seedlog schema show a").contains("message Order"));
    shell.exits(
        ": > none.avsc; seedlog schema register b none.avsc",
        1,
        "none.avsc is empty",
    );
}

#[test]
fn each_format_round_trips_and_keeps_ids_as_plain_bytes() {
    let (shell, _dev) = Shell::with_dev(1);
    for (topic, options) in [("avsc", ""), ("proto", "--message Order"), ("json", "")] {
        shell.ok(&format!(
            "seedlog produce {topic} --schema order.{topic} {options} < order"
        ));
        let consume = format!("seedlog consume {topic} --from-beginning -e");
        assert_eq!(shell.ok(&format!("{consume} --decode")), ORDER);
        // `seedlog test` relies on this.
        let raw = shell.ok(&consume);
        assert!(
            raw.starts_with('\0') && raw.contains("seedlog-0000001"),
            "{raw:?}"
        );
    }
    assert_eq!(
        shell.ok("seedlog schema list"),
        "avsc-value\njson-value\nproto-value"
    );
    shell.ok(r"printf '\0\0\0\0\1\2k:\0\0\0\1\1v\n' | seedlog produce keys --key-separator :");
    let record = shell.exits(
        "seedlog consume keys --from-beginning -e --decode --json",
        0,
        "unknown schema id 257",
    );
    let record: Value = serde_json::from_str(&record).unwrap();
    assert_eq!(record["key"], json!({ "id": "k" }));
    assert_eq!(record["value"], "\0\0\0\u{1}\u{1}v");
}

#[test]
fn groups_do_not_pass_a_record_whose_schema_is_unavailable() {
    let (shell, _dev) = Shell::with_dev(1);
    shell.ok("echo before | seedlog produce t; seedlog produce t --schema order.avsc < order; echo after | seedlog produce t");
    shell.ok("seedlog group reset-offsets s --share -t t --to-earliest --execute");
    for (options, rest) in [
        ("-g g --from-beginning -e", format!("{ORDER}\nafter")),
        (
            "--share-group s -n 3 --timeout-ms 60000",
            format!("before\n{ORDER}\nafter"),
        ),
    ] {
        let consume = format!("seedlog consume t --decode {options}");
        let broken = format!("{consume} --schema-registry $SCHEMA_REGISTRY_URL/missing");
        assert_eq!(
            shell.exits(&broken, 1, "cannot decode t-0 at offset 1"),
            "before"
        );
        assert_eq!(shell.ok(&consume), rest);
    }
}

#[test]
fn each_dev_broker_serves_its_printed_url() {
    let (shell, _dev) = Shell::with_dev(3);
    shell.ok("seedlog schema register a order.avsc");
    let list = |url: &str| shell.ok(&format!("seedlog schema list --schema-registry {url}"));
    assert_eq!(Vec::from_iter(shell.url.split(',').map(list)), ["a"; 3]);
    shell.exits(
        "seedlog dev --brokers 2 --data two --listen 127.0.0.1:0 --schema-registry 127.0.0.1:65535",
        2,
        "65535",
    );
}

#[test]
fn the_client_fails_over_and_an_embedded_broker_keeps_its_url() {
    let builder = Cluster::builder(3)
        .setting("broker.session.timeout.ms", "3000")
        .setting("broker.heartbeat.interval.ms", "300");
    let mut cluster = builder.schema_registry().start().unwrap();
    let mut shell = Shell::new();
    shell.url = cluster.schema_registry_url().unwrap();
    shell.ok("seedlog schema register a order.avsc");
    let list = "seedlog schema list --timeout-ms 60000";
    cluster.kill(1).unwrap();
    assert_eq!(shell.ok(list), "a");
    shell.url = shell.url.split(',').next().unwrap().to_owned();
    shell.exits(list, 1, "no schema registry is available");
    cluster.restart(1).unwrap();
    assert_eq!(shell.ok(list), "a");
}

#[test]
fn no_registry_request_of_an_application_fails_under_broker_faults() {
    let shell = Shell::new();
    let application = r#"
        while :; do seedlog schema show in-value --timeout-ms 90000 2>> failures; sleep 0.1; done &
        seedlog consume in --from-beginning --decode -b {bootstrap} | seedlog produce out --schema in-value -b {bootstrap}"#;
    let mut test = shell.command(&format!(
        r#"seedlog test --json --seed 1 --instances 1 --input in --output out --expect at-least-once \
        --only broker-kill,broker-pause,broker-partition,broker-outage \
        --schema order.avsc --template '{{"id":"{{id}}"}}' --check 'seedlog schema list > subjects' -- sh -c '{application}'"#
    ));
    let run = seedlog_test_support::app_test::clean_run(&test.output().unwrap());
    let mut faults = run["faults"].as_array().unwrap().iter();
    assert!(faults.any(|it| it["kind"] == "broker-outage"), "{run}");
    assert_eq!(shell.ok("cat failures subjects"), "in-value");
}

#[test]
fn a_run_with_unusable_input_has_no_verdict() {
    for (options, error) in [
        (
            "--schema-registry --output _schemas",
            "belongs to the schema registry",
        ),
        ("--input in --schema order.avsc", "--template"),
        (
            "--input in --schema order.avsc --template '{id}'",
            "--template: invalid JSON",
        ),
    ] {
        Shell::new().exits(
            &format!("seedlog test --brokers 1 {options} -- true"),
            2,
            error,
        );
    }
}

#[test]
fn numbers_keep_their_digits_or_are_rejected() {
    let (shell, _dev) = Shell::with_dev(1);
    let record = r#"{"n":123456789012345678901}"#;
    shell.ok(&format!(
        "echo '{record}' | seedlog produce a --schema order.json"
    ));
    for flags in ["", "--decode", "--decode --json"] {
        let output = shell.ok(&format!("seedlog consume a --from-beginning -e {flags}"));
        assert!(output.contains(record), "{output}");
    }
    shell.ok(
        r#"echo '{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}' > price.avsc
        printf '"19.99"\n5\n' | seedlog produce b --schema price.avsc"#,
    );
    shell.exits(
        "echo 19.999 | seedlog produce b --schema b-value",
        1,
        "scale 2",
    );
    let prices = shell.ok("seedlog consume b --from-beginning -e --decode");
    assert_eq!(prices, "\"19.99\"\n\"5.00\"");
}
