//! Broker startup and shutdown, and their messages.

use std::{
    fs::{self, File},
    process::{Command, Output, Stdio},
    time::{Duration, Instant},
};

use seedlog_core::protocol::messages::{ApiVersionsRequestData, StreamsGroupHeartbeatRequestData};
use seedlog_test_support::{
    broker::{Process, Site},
    features::levels_of,
    paths::{binary, temp_dir},
    raw::Connection,
};

fn rejected(arguments: &[&str]) -> String {
    let Output { status, stderr, .. } = Command::new(binary()).args(arguments).output().unwrap();
    assert_ne!(status.code(), Some(0));
    String::from_utf8(stderr).unwrap()
}

/// The server is a crate of another name, which must not show in the released targets.
#[test]
fn log_targets_are_module_paths_under_seedlog() {
    let dir = temp_dir();
    let log = dir.path().join("log");
    let mut broker = Process::spawn(
        Command::new(binary())
            .args(["dev", "--listen", "127.0.0.1:0"])
            .current_dir(dir.path())
            .env("SEEDLOG_LOG", "seedlog::node=info,seedlog::logging=info")
            .env("SEEDLOG_LOG_FORMAT", "json")
            .stdout(Stdio::piped())
            .stderr(File::create(&log).unwrap()),
    );
    assert!(broker.ready(Duration::from_secs(60)));
    assert!(broker.stop().success());
    let log = fs::read_to_string(log).unwrap();
    for target in ["seedlog::node", "seedlog::logging"] {
        assert!(log.contains(&format!(r#""target":"{target}""#)), "{log}");
    }
}

#[test]
fn connections_are_limited_as_the_cluster_is_configured_to_at_any_time() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "").start();
    let mut first = Connection::to(broker.address());
    first.await_topic("known");
    first.configure_brokers("max.connections.per.ip", "1");
    let mut second = Connection::to(broker.address());
    assert!(second.append("known", b"none").is_err(), "one too many");
    first.configure_brokers("max.connections.per.ip", "2");
    let mut second = Connection::to(broker.address());
    assert_eq!(second.append("known", b"one").unwrap(), 0);
    broker.stop();
}

#[test]
fn a_stop_is_quick_while_clients_are_connected() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "").start();
    let _idle = Connection::to(broker.address());
    let mut busy = Connection::to(broker.address());
    busy.await_topic("busy");
    let begin = Instant::now();
    assert!(broker.stop().success());
    assert!(begin.elapsed() < Duration::from_secs(3));
}

#[test]
fn startup_errors_suggest_a_fix() {
    let dir = temp_dir();
    let file = dir.path().join("server.properties");
    let file_text = file.to_str().unwrap();
    let message = rejected(&["start", "--config", file_text]);
    assert!(message.contains("cannot read"), "{message}");

    fs::write(&file, "listeners=SSL://localhost:9092\n").unwrap();
    let message = rejected(&["start", "--config", file_text]);
    assert!(message.contains("TLS"), "{message}");

    let message = rejected(&["start", "--config", file_text, "--override", "listeners"]);
    assert!(message.contains("NAME=VALUE"), "{message}");

    let message = rejected(&["dev", "--listen", "9092"]);
    assert!(message.contains("HOST:PORT"), "{message}");

    let message = rejected(&["dev", "--data", "a,b"]);
    assert!(message.contains("comma"), "{message}");

    let message = rejected(&["strat"]);
    assert!(message.contains("start"), "{message}");
}

#[test]
fn locked_directory_is_reported() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "").start();
    let data = dir.path().join("data");
    let data = data.to_str().unwrap();
    let message = rejected(&["dev", "--listen", "127.0.0.1:0", "--data", data]);
    assert!(message.contains("in use by another process"), "{message}");
    broker.stop();
}

/// A config copied from Kafka points at Kafka's log directory, whose metadata is the only record of what its logs are.
#[test]
fn kafka_log_directory_is_rejected_and_unchanged() {
    let dir = temp_dir();
    let data = dir.path().join("kafka-logs");
    let metadata = data.join("__cluster_metadata-0");
    fs::create_dir_all(&metadata).unwrap();
    let files = [
        (
            data.join("meta.properties"),
            "version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\ndirectory.id=u8K8Zwj-6lyMeZW4dkhkFg\n",
        ),
        (
            metadata.join("quorum-state"),
            "{\"clusterId\":\"\",\"leaderId\":1,\"leaderEpoch\":2,\"votedId\":-1,\"appliedOffset\":0,\
             \"currentVoters\":[{\"voterId\":1}],\"data_version\":0}",
        ),
        (metadata.join("00000000000000000000.log"), "records"),
    ];
    for (path, text) in &files {
        fs::write(path, text).unwrap();
    }
    let file = dir.path().join("server.properties");
    let settings = format!(
        "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nlog.dirs={}\n",
        data.display()
    );
    fs::write(&file, settings).unwrap();
    let message = rejected(&["start", "--config", file.to_str().unwrap()]);
    assert!(message.contains("Apache Kafka"), "{message}");
    for (path, text) in &files {
        assert_eq!(fs::read_to_string(path).unwrap(), *text);
    }
}

/// Java's locks and those of other programs do not see each other.
#[test]
fn directory_locked_by_kafka_is_in_use() {
    let dir = temp_dir();
    let file = File::create(dir.path().join(".lock")).unwrap();
    let lock = rustix::fs::FlockOperation::NonBlockingLockExclusive;
    rustix::fs::fcntl_lock(&file, lock).unwrap();
    let data = dir.path().to_str().unwrap();
    let message = rejected(&["dev", "--listen", "127.0.0.1:0", "--data", data]);
    assert!(message.contains("in use by another process"), "{message}");
}

/// franz-go guesses the release from the list of APIs, and web consoles read `metadata.version`.
#[test]
fn tools_see_kafka_4_3() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "").start();
    assert_eq!(levels_of(broker.address(), ["metadata.version"]), [33]);
    let mut client = Connection::to(broker.address());
    let apis = client
        .call(0, &ApiVersionsRequestData::default())
        .unwrap()
        .api_keys;
    assert!((83..=92).all(|key| apis.iter().any(|it| it.api_key == key)));
    assert_eq!(
        client
            .call(0, &StreamsGroupHeartbeatRequestData::default())
            .unwrap()
            .error_code,
        35
    );
}

#[test]
fn the_log_names_a_streams_application_that_needs_the_classic_protocol() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let broker = site.start();
    let request =
        StreamsGroupHeartbeatRequestData::default().with_group_id("word\ncount".to_owned().into());
    Connection::to(broker.address()).call(0, &request).unwrap();
    seedlog_test_support::application::wait_until("the remedy in the log", || {
        let parts = ["set group.protocol=classic", "ncount", "\" at 127.0.0.1"];
        site.read_log()
            .lines()
            .any(|line| parts.iter().all(|it| line.contains(it)))
    });
}
