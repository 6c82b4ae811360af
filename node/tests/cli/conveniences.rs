//! Short forms, notices, `dump`, `bench` and completions.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, Output},
};

use seedlog_test_support::{
    broker::{Process, free_ports},
    paths::{binary, temp_dir},
};
use serde_json::{Value, json};

use crate::{Broker, command, errors, numbers, run};

fn offline(arguments: &[&str]) -> Output {
    Command::new(binary()).args(arguments).output().unwrap()
}

fn documents(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn first_error_line(address: &str, line: &str) -> String {
    let mut process = command(address, line).spawn().unwrap();
    let first = BufReader::new(process.stderr.take().unwrap())
        .lines()
        .next();
    assert!(process.try_wait().unwrap().is_none(), "{line} has exited");
    process.kill().and_then(|()| process.wait()).unwrap();
    first.unwrap().unwrap()
}

#[test]
fn records_are_read_as_json_from_the_end_and_by_time() {
    let broker = Broker::start();
    broker.ok("topic create t -p 1 -r 1", b"");
    broker.ok(
        "produce t --key-separator : --null-literal - -H h=1",
        b"a:1\nb:-\n-:\xff\x1b\n",
    );
    let records = documents(&broker.ok("consume t --last 2 -e --json --iso-time", b""));
    let fields = records
        .iter()
        .map(|it| json!([it["offset"], it["key"], it["value"]]));
    assert_eq!(
        fields.collect::<Value>(),
        json!([[1, "b", null], [2, null, { "base64": "/xs=" }]])
    );
    assert_eq!(records[0]["headers"], json!([{ "key": "h", "value": "1" }]));
    let time = records[1]["timestamp"].as_str().unwrap();
    let found = broker.ok(&format!("consume t --timestamp {time} -e --json"), b"");
    assert!(found.contains(r#""offset":2"#), "{found}");
    assert_eq!(broker.ok("consume t --timestamp 9999-01-01 -e", b""), "");
    assert_eq!(
        broker
            .ok("consume t --last 9 -e --json", b"")
            .lines()
            .count(),
        3
    );
}

#[test]
fn notices_explain_a_new_topic_a_wait_and_a_closed_port() {
    let broker = Broker::start();
    let created = errors(&run(&broker.address, "produce typo", b"x\n"));
    assert!(
        created.contains("typo did not exist") && created.contains("1 record sent"),
        "{created}"
    );
    assert!(!errors(&run(&broker.address, "produce typo", b"x\n")).contains("did not exist"));
    assert!(first_error_line(&broker.address, "consume typo").contains("--from-beginning"));
    let [closed] = free_ports();
    for line in ["topic list", "group list", "acl list"] {
        let notice = first_error_line(&closed.to_string(), &format!("{line} --timeout-ms 600000"));
        assert!(notice.ends_with("; retrying"), "{notice}");
    }
}

#[test]
fn address_and_credentials_come_from_the_environment() {
    let broker = Broker::start();
    let with = |name: &str, value: &str| {
        let mut command = Command::new(binary());
        command
            .args(["topic", "list"])
            .env("SEEDLOG_BOOTSTRAP_SERVER", &broker.address);
        command.env(name, value).output().unwrap()
    };
    assert!(with("SEEDLOG_COMMAND_CONFIG", "").status.success());
    assert!(errors(&with("SEEDLOG_COMMAND_CONFIG", "missing")).contains("cannot read missing"));
}

#[test]
fn dev_takes_settings_reports_its_ports_and_stops_without_warnings() {
    let (data, logs) = (temp_dir(), temp_dir());
    let log = logs.path().join("log");
    let arguments = ["--brokers", "3", "--override", "num.partitions=164"];
    let cluster = Process::dev(data.path(), &arguments, fs::File::create(&log).unwrap());
    let address = cluster.address().to_string();
    assert!(
        run(&address, "produce t", numbers(100).as_bytes())
            .status
            .success()
    );
    let configs = run(&address, "config list --broker 1 --json", b"").stdout;
    let configs: Vec<Value> = serde_json::from_slice(&configs).unwrap();
    let value =
        |name: &str| configs.iter().find(|it| it["name"] == name).unwrap()["value"].to_string();
    assert_eq!(value("num.partitions"), r#""164""#);
    for name in ["listeners", "advertised.listeners"] {
        assert!(
            value(name).contains(&format!("PLAINTEXT://{address},")),
            "{}",
            value(name)
        );
    }
    let before = fs::read_to_string(&log).unwrap().len();
    assert!(cluster.stop().success());
    let log = fs::read_to_string(&log).unwrap();
    let (_, shutdown) = log[before..].split_once("shutting down").unwrap();
    let mut warnings = shutdown
        .lines()
        .filter(|line| line.contains("WARN") || line.contains("ERROR"));
    // A busy machine may cause this one at any time.
    assert!(
        warnings.all(|line| line.contains("event loop iteration")),
        "{shutdown}"
    );
    assert_eq!(
        offline(&["dev", "--override", "log.dirs=x"]).status.code(),
        Some(2)
    );
}

#[test]
fn dump_prints_the_records_that_a_killed_broker_had_only_in_its_journal() {
    let broker = Broker::start();
    let values = ["one", "two", "three", "four", "<five>"];
    for value in values {
        broker.ok("produce t", value.as_bytes());
    }
    broker.process.kill();
    let segment = broker.data.path().join(format!("t-0/{:020}.log", 0));
    let mut bytes = fs::read(&segment).unwrap();
    // On a slow machine the write has come before the kill. Tear it.
    if String::from_utf8_lossy(&bytes).contains("<five>") {
        bytes.truncate(bytes.len() - 5);
        fs::write(&segment, &bytes).unwrap();
    }

    let output = offline(&["dump", segment.to_str().unwrap(), "--records", "--json"]);
    assert!(output.status.success(), "{}", errors(&output));
    let lines = documents(&String::from_utf8(output.stdout).unwrap());
    let dumped = Vec::from_iter(lines.iter().filter_map(|line| line["value"].as_str()));
    assert_eq!(dumped, values);
    assert_eq!(fs::read(&segment).unwrap(), bytes);

    // Without the journal's headers, the output may lack acknowledged records.
    let journal = broker.data.path().join("journal");
    let mut bytes = fs::read(&journal).unwrap();
    bytes[..8192].fill(0xff);
    fs::write(&journal, bytes).unwrap();
    let output = offline(&["dump", segment.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    assert!(errors(&output).contains("the journal is corrupt"));
}

#[test]
fn dump_prints_a_segment_and_reports_where_it_is_corrupt() {
    let broker = Broker::start();
    broker.ok("produce t --compression-type zstd", b"one\n\x1b[2J\n");
    broker.ok("produce t", b"three\n");
    assert!(broker.process.stop().success());
    let segment = fs::read(broker.data.path().join(format!("t-0/{:020}.log", 0))).unwrap();
    let dump = |bytes: &[u8], flag: &str| {
        let copy = broker.data.path().join("copy.log");
        fs::write(&copy, bytes).unwrap();
        let output = offline(&["dump", copy.to_str().unwrap(), "--records", flag]);
        (
            output.status.code(),
            errors(&output),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    let (status, _, text) = dump(&segment, "--json");
    let lines = documents(&text);
    let values: Vec<_> = lines
        .iter()
        .filter_map(|line| line["value"].as_str())
        .collect();
    assert_eq!((status, values), (Some(0), vec!["one", "\x1b[2J", "three"]));
    assert_eq!(lines[0]["codec"], "zstd");
    assert!(!dump(&segment, "--").2.contains('\x1b'));

    let mut flipped = segment.clone();
    flipped[62] ^= 1;
    let (status, problem, text) = dump(&flipped, "--");
    assert!(
        status == Some(1) && problem.contains("position 0: CRC mismatch"),
        "{problem}"
    );
    assert!(
        text.contains("crc_valid=false") && text.contains("three"),
        "{text}"
    );
    for (bytes, cause) in [
        (&segment[..segment.len() - 1], "incomplete"),
        (&[0x7f; 99], "magic"),
    ] {
        let (status, problem, _) = dump(bytes, "--");
        assert!(status == Some(1) && problem.contains(cause), "{problem}");
    }
}

#[test]
fn bench_counts_the_records_that_the_topic_has() {
    let broker = Broker::start();
    broker.ok("topic create t", b"");
    let report = &documents(&broker.ok(
        "bench t --rate 200 --seconds 1 --record-size 10 --json",
        b"",
    ))[0];
    let topic = &documents(&broker.ok("topic describe t --offsets --json", b""))[0][0];
    assert_eq!(report["records"], topic["partitions"][0]["end_offset"]);
    assert!(
        (1..=200).contains(&report["records"].as_u64().unwrap()),
        "{report}"
    );
    let latency = |name: &str| report["latency_ms"][name].as_f64().unwrap();
    assert!(
        0.0 < latency("p50") && latency("p50") <= latency("max"),
        "{report}"
    );
}

#[test]
fn completions_know_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = String::from_utf8(offline(&["completions", shell]).stdout).unwrap();
        assert!(
            script.contains("elect-leaders") && script.contains("bootstrap-server"),
            "{shell}"
        );
    }
}
