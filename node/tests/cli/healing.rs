//! Real processes that die, or lose a replica.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    application::wait_until,
    broker::Site,
    paths::{binary, temp_dir},
    raw::Connection,
    trio::{TOPIC, Trio},
};

use crate::{errors, numbers, run};

const SEGMENT: &str = "00000000000000000000.log";
/// No session expires during a test.
const SESSION_MS: u64 = 3_600_000;

fn ok(address: &str, line: &str, input: &str) -> String {
    text(&run(address, line, input.as_bytes()))
}

fn text(output: &Output) -> String {
    assert!(output.status.success(), "{}", errors(output));
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn bootstrap(trio: &Trio) -> String {
    trio.addresses()
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// Flips a bit just past the middle of the first segment; returns the new content.
fn corrupt(partition: &Path) -> Vec<u8> {
    let mut bytes = fs::read(partition.join(SEGMENT)).unwrap();
    let at = bytes.len() / 2 + 30;
    bytes[at] ^= 1;
    fs::write(partition.join(SEGMENT), &bytes).unwrap();
    bytes
}

fn saved_segments(log_dir: &Path) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(log_dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.to_string_lossy().ends_with("-corrupt"))
        .filter_map(|path| fs::read(path.join(SEGMENT)).ok())
        .collect()
}

#[test]
fn killed_nodes_fail_over_and_return_without_any_timeout() {
    let dir = temp_dir();
    let mut trio = Trio::with(
        dir.path(),
        SESSION_MS,
        None,
        "controller.quorum.fetch.timeout.ms=3600000\n",
    );
    trio.begin();
    // At least one of them is the active controller when it dies.
    for node in 1..=3 {
        trio.kill(&[node]);
        ok(
            &bootstrap(&trio),
            &format!("produce -t {TOPIC} -p 0"),
            &format!("{node}\n"),
        );
        trio.start(&[node]);
        trio.await_in_sync();
    }
    assert_eq!(
        ok(
            &bootstrap(&trio),
            &format!("consume -t {TOPIC} --from-beginning -n 3"),
            ""
        ),
        numbers(3)
    );
}

#[test]
fn missing_and_corrupt_replicas_are_fetched_again() {
    let dir = temp_dir();
    let mut trio = Trio::with(
        dir.path(),
        9_000,
        None,
        "broker.heartbeat.interval.ms=200\n",
    );
    trio.begin();
    ok(
        &bootstrap(&trio),
        &format!("produce -t {TOPIC} -p 0"),
        &numbers(100),
    );
    let original = trio.log_bytes(1, 0);
    for node in 1..=3 {
        let data = dir.path().join(format!("node-{node}/data"));
        let partition = data.join(format!("{TOPIC}-0"));
        let mut saved = Vec::new();
        if node == 1 {
            assert!(trio.stop(node).success());
            fs::remove_dir_all(&partition).unwrap();
        } else {
            trio.kill(&[node]);
            saved.push(corrupt(&partition));
        }
        trio.start(&[node]);
        trio.await_in_sync();
        assert_eq!(trio.log_bytes(node, 0), original, "node {node}");
        assert_eq!(saved_segments(&data), saved, "node {node}");
    }
}

fn await_offline_count(address: &str, count: usize) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !ok(address, "cluster status", "").contains(&format!(", {count} offline")) {
        assert!(
            Instant::now() < deadline,
            "{}",
            ok(address, "cluster status", "")
        );
        thread::sleep(Duration::from_millis(20));
    }
}

fn recover(log_dir: &Path, arguments: &str) -> Output {
    Command::new(binary())
        .arg("recover")
        .arg("--log-dir")
        .arg(log_dir)
        .args(arguments.split(' '))
        .output()
        .unwrap()
}

#[test]
fn last_replica_is_offline_until_its_loss_is_accepted() {
    let dir = temp_dir();
    let site = Site::new(dir.path(), None, "");
    let (address, data) = (site.address().to_string(), dir.path().join("data"));
    let broker = site.start();
    let mut connection = Connection::to(site.address());
    for topic in ["corrupt", "missing", "restored"] {
        connection.await_topic(topic);
        for _ in 0..10 {
            connection.append(topic, b"old").unwrap();
        }
    }
    assert!(broker.stop().success());
    let corrupted = corrupt(&site.partition("corrupt", 0));
    fs::remove_dir_all(site.partition("missing", 0)).unwrap();
    fs::rename(site.partition("restored", 0), dir.path().join("backup")).unwrap();

    let broker = site.start();
    await_offline_count(&address, 2);
    // A log that was closed cleanly is verified when it is read.
    let fetched = Connection::to(site.address()).fetch("corrupt", 0, 5, 0);
    assert_ne!(fetched.unwrap().error, 0);
    await_offline_count(&address, 3);
    for (arguments, error) in [
        ("-t corrupt -p 0 --accept-data-loss", "in use"),
        ("-t corrupt -p 1", "no such replica"),
        ("-t ../data/corrupt -p 0", "not a valid topic name"),
        ("-t __cluster_metadata -p 0", "metadata log"),
    ] {
        let output = recover(&data, arguments);
        assert!(
            output.status.code() == Some(1) && errors(&output).contains(error),
            "{output:?}"
        );
    }
    assert!(broker.stop().success());

    for (topic, loss) in [
        ("corrupt", "loses offsets 5 to 9"),
        ("missing", "loses offsets 0 to 9"),
    ] {
        // The second run shows that the first changed nothing.
        for flag in ["", " --accept-data-loss"] {
            let output = text(&recover(&data, &format!("-t {topic} -p 0{flag}")));
            assert!(output.contains(loss), "{output}");
        }
    }
    fs::remove_dir_all(site.partition("restored", 0)).unwrap();
    fs::rename(dir.path().join("backup"), site.partition("restored", 0)).unwrap();
    let _broker = site.start();
    await_offline_count(&address, 0);
    let mut connection = Connection::to(site.address());
    for (topic, kept) in [("corrupt", 5_u8), ("missing", 0), ("restored", 10)] {
        assert_eq!(connection.append(topic, b"new").unwrap(), i64::from(kept));
        assert_eq!(connection.values(topic).len(), usize::from(kept) + 1);
    }
    assert_eq!(saved_segments(&data), [corrupted]);
}

#[test]
fn recovery_reports_a_missing_first_or_middle_segment_of_a_compacted_log() {
    let dir = temp_dir();
    let site = Site::new(dir.path(), None, "");
    let (address, data) = (site.address().to_string(), dir.path().join("data"));
    let broker = site.start();
    let mut connection = Connection::to(site.address());
    for topic in ["first", "middle"] {
        connection.await_topic(topic);
        for _ in 0..10 {
            connection.append(topic, b"old").unwrap();
        }
    }
    assert!(broker.stop().success());
    for topic in ["first", "middle"] {
        let partition = site.partition(topic, 0);
        let bytes = fs::read(partition.join(SEGMENT)).unwrap();
        let batch = bytes.len() / 10;
        fs::write(partition.join("cleaner-checkpoint"), "").unwrap();
        fs::write(partition.join(SEGMENT), &bytes[..3 * batch]).unwrap();
        fs::write(
            partition.join("00000000000000000005.log"),
            &bytes[5 * batch..],
        )
        .unwrap();
    }
    fs::remove_file(site.partition("first", 0).join(SEGMENT)).unwrap();
    let broker = site.start();
    for topic in ["first", "middle"] {
        wait_until("a storage error", || {
            let fetched = Connection::to(site.address()).fetch(topic, 0, 3, 0);
            fetched.unwrap().error != 0
        });
    }
    await_offline_count(&address, 2);
    assert!(broker.stop().success());

    for (topic, loss) in [
        ("first", "loses offsets 0 to 4"),
        ("middle", "loses offsets 3 to 9"),
    ] {
        for flag in ["", " --accept-data-loss"] {
            let output = text(&recover(&data, &format!("-t {topic} -p 0{flag}")));
            assert!(output.contains(loss), "{output}");
        }
    }
    let _broker = site.start();
    await_offline_count(&address, 0);
    let mut connection = Connection::to(site.address());
    assert_eq!(connection.read_after_start("first", 0, 5).unwrap().len(), 5);
    assert_eq!(connection.append("first", b"new").unwrap(), 10);
    assert_eq!(connection.append("middle", b"new").unwrap(), 3);
}

#[test]
fn scrub_repairs_a_running_replica_that_no_client_reads() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 9_000, None, "seedlog.scrub.interval.ms=200\n");
    trio.begin();
    ok(
        &bootstrap(&trio),
        &format!("produce -t {TOPIC} -p 0"),
        &numbers(100),
    );
    let original = trio.log_bytes(1, 0);
    for node in 1..=3 {
        let home = dir.path().join(format!("node-{node}"));
        let partition = home.join(format!("data/{TOPIC}-0"));
        if node == 1 {
            fs::remove_file(partition.join(SEGMENT)).unwrap();
        } else {
            corrupt(&partition);
        }
        trio.wait_for("the repair", || {
            (fs::read(partition.join(SEGMENT)).ok()? == original).then_some(())
        });
        trio.await_in_sync();
        let log = fs::read_to_string(home.join("broker.log")).unwrap();
        assert!(log.contains("scrub found a bad segment"), "{log}");
    }
}

#[test]
fn replication_prefers_the_plaintext_listener_and_logs_a_mismatch() {
    let dir = temp_dir();
    let mut trio = Trio::new(dir.path(), 9_000, None);
    let edit = |node: usize, from: &str, to: &str| {
        let path = dir.path().join(format!("node-{node}/server.properties"));
        fs::write(&path, fs::read_to_string(&path).unwrap().replace(from, to)).unwrap();
    };
    let rename = |from: &str, to: &str| edit(1, &format!("{from}:"), &format!("{to}:"));
    for node in 1..=3 {
        edit(node, "inter.broker.listener.name=INSIDE\n", "");
    }
    // Node 1 now lists EXT, which the others lack, before PLAINTEXT.
    rename("PLAINTEXT", "EXT");
    rename("INSIDE", "PLAINTEXT");
    trio.start(&[1, 2, 3]);
    let address = trio.addresses()[1].to_string();
    ok(
        &address,
        "topic create all --partitions 3 --config min.insync.replicas=3",
        "",
    );
    for partition in 0..3 {
        ok(&address, &format!("produce -t all -p {partition}"), "1\n");
    }
    trio.kill(&[1]);
    rename("PLAINTEXT", "OTHER");
    trio.start(&[1]);
    trio.wait_for("the warning", || {
        let log = fs::read_to_string(dir.path().join("node-2/broker.log")).unwrap();
        log.contains("cannot replicate from broker 1").then_some(())
    });
}
