//! A Kafka Streams word count with `exactly_once_v2`, while brokers and the application are killed.

use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    path::Path,
    process::ChildStdin,
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

use seedlog_core::protocol::messages::ListTransactionsRequestData;
use seedlog_test_support::{
    application::{Applications, Running, wait_until},
    tools,
};

use crate::{
    java,
    raw::Connection,
    scenarios::Setting,
    trio::{PARTITIONS, TOPIC, Trio},
};

const GROUP: &str = "words";
const OUTPUT: &str = "counts";
const CHANGELOG: &str = "words-counts-changelog";
const SESSION_TIMEOUT_MS: u64 = 3_000;
const SETTINGS: &str = "log.cleaner.backoff.ms=1000\noffsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n";

type Counts = BTreeMap<String, u64>;

pub(crate) fn word_count(setting: &Setting) -> String {
    let tools = tools::install("client-tools", "clients");
    let mut trio = Trio::with(&setting.dir, SESSION_TIMEOUT_MS, None, SETTINGS);
    trio.begin();
    trio.create(OUTPUT, PARTITIONS, &[]);
    let clients = setting.dir.join("clients");
    let applications = Applications::new(&tools, &trio.addresses(), &clients);
    let state = clients.join("state").display().to_string();
    let start = || applications.start("streams", "count", &[TOPIC, OUTPUT, &state]);
    let mut streams = start();
    let mut reader = applications.start("streams", "read", &[OUTPUT]);
    let mut producer = applications.start("java", "produce", &[TOPIC]);
    let (running, stopped) = mpsc::channel();
    let input = producer.input();
    let feeder = thread::spawn(move || feed(input, &stopped));

    await_progress(&mut streams, &mut reader);
    for round in 0..5 {
        let (role, node) = match round {
            1 => ("group coordinator", java::coordinator(&trio, GROUP)),
            3 => ("changelog leader", changelog_leader(&trio)),
            _ => ("transaction coordinator", busy_coordinator(&trio)),
        };
        trio.kill(&[node]);
        println!("  killed node {node}, the {role}");
        await_progress(&mut streams, &mut reader);
        trio.start(&[node]);
        trio.await_in_sync();
        if round == 2 {
            wait_until("a compacted changelog", || is_compacted(&trio));
            busy_coordinator(&trio);
            drop(streams);
            fs::remove_dir_all(&state).expect("the application has local state");
            println!("  killed the application and removed its state");
            streams = start();
        }
        await_progress(&mut streams, &mut reader);
    }
    drop(running);
    let expected = feeder.join().expect("the producer reads its input");
    producer.finish();
    wait_until("every word to be counted", || {
        streams.output();
        let counts = counts(&mut reader);
        expected
            .iter()
            .all(|(word, count)| counts.get(word) >= Some(count))
    });
    streams.stop();
    reader.stop();
    assert_eq!(counts(&mut reader), expected);

    assert!(trio.stop(1).success());
    drop(trio);
    let words = expected.values().sum();
    let kept = dump_logs(&applications, &setting.dir.join("node-1/data"));
    assert!(
        (1..words).contains(&kept),
        "{kept} changelog records for {words} words"
    );
    format!("{words} words counted exactly once; the changelog keeps {kept} records")
}

/// Writes lines until the channel closes. One word of each recurs throughout, so it depends on restored state. The other soon
/// goes out of use, so pending input cannot mask a wrong count.
fn feed(mut input: ChildStdin, stopped: &Receiver<()>) -> Counts {
    let mut counts = Counts::new();
    let mut line = 0;
    while stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
        let words = [format!("common{}", line % 17), format!("rare{}", line / 25)];
        writeln!(input, "{}", words.join(" ")).expect("the producer runs");
        for word in words {
            *counts.entry(word).or_default() += 1;
        }
        line += 1;
    }
    counts
}

/// The latest committed counts. Each word must have counted 1, 2, 3 and so on.
fn counts(reader: &mut Running) -> Counts {
    let mut counts = Counts::new();
    for record in reader.deliveries() {
        let (word, count) = record.value.split_once('=').expect("word=count");
        let expected = counts.entry(word.to_owned()).or_default();
        *expected += 1;
        assert_eq!(count.parse(), Ok(*expected), "{record:?}");
    }
    counts
}

/// Waits for new committed output in every partition, three times: the first may stem from before the last fault.
fn await_progress(streams: &mut Running, reader: &mut Running) {
    for _ in 0..3 {
        let before = reader.deliveries().len();
        wait_until("committed output in every partition", || {
            // Panics if the application has failed.
            streams.output();
            let new = reader.deliveries().split_off(before);
            (0..PARTITIONS).all(|partition| new.iter().any(|record| record.partition == partition))
        });
    }
}

/// Waits for an open transaction and returns its coordinator.
fn busy_coordinator(trio: &Trio) -> usize {
    let request = ListTransactionsRequestData::default()
        .with_state_filters(vec!["Ongoing".to_owned().into()]);
    trio.wait_for("an open transaction", || {
        (1..).zip(trio.addresses()).find_map(|(node, address)| {
            let response = Connection::open(address).ok()?.call(0, &request).ok()?;
            (!response.transaction_states.is_empty()).then_some(node)
        })
    })
}

fn changelog_leader(trio: &Trio) -> usize {
    crate::share_groups::leader(trio, CHANGELOG, 0)
}

/// Whether whole batches are missing from partition 0 of the changelog.
fn is_compacted(trio: &Trio) -> bool {
    let mut leader = Connection::to(trio.addresses()[changelog_leader(trio) - 1]);
    let batches = leader.read_all(CHANGELOG, 0, 0).unwrap_or_default();
    batches
        .windows(2)
        .any(|pair| pair[0].next_offset() < pair[1].base_offset())
}

/// Reads a stopped broker's logs with DumpLogSegments and returns the number of data records in the changelog.
fn dump_logs(applications: &Applications, data: &Path) -> u64 {
    let dump = |topic: &str, option: &str, wanted: &[&str]| {
        let files: Vec<String> = (0..PARTITIONS)
            .flat_map(|partition| {
                fs::read_dir(data.join(format!("{topic}-{partition}"))).expect("a replica")
            })
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| {
                path.extension()
                    .is_some_and(|kind| kind == "log" || kind == "txnindex")
            })
            .map(|path| path.display().to_string())
            .collect();
        let output = applications
            .offline_tool("DumpLogSegments", &[option, "--files", &files.join(",")])
            .finish();
        for text in wanted {
            assert!(output.contains(text), "{topic}: no {text:?}");
        }
        for text in [
            "isvalid: false",
            "Found ",
            "Error at offset",
            "Unknown record",
        ] {
            assert!(!output.contains(text), "{topic}: {text:?}");
        }
        output
    };
    dump(
        "__transaction_state",
        "--transaction-log-decoder",
        &["words-", CHANGELOG],
    );
    let changelog = dump(
        CHANGELOG,
        "--deep-iteration",
        &["isTransactional: true", "endTxnMarker: COMMIT"],
    );
    let records = changelog
        .lines()
        .filter(|line| line.starts_with("| offset: ") && !line.contains("endTxnMarker"));
    records.count().try_into().expect("a small log")
}
