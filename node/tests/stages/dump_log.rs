//! Verifies Seedlog's files with Kafka's DumpLogSegments: segments of all codecs, both kinds of index, and the epoch checkpoint.
//!
//! Run it with `cargo test --test dump_log`; it installs Kafka's tools below `target/` first (see `.ci/client-tools`).

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord, ProducerState};
use seedlog_test_support::{
    broker::Site,
    client::{CODECS, Client as _, Produce, Record},
    data::now_ms,
    program::Program,
    raw::{Batch, Connection},
    tools,
};

const TOPIC: &str = "dumped";
const PARTITIONS: [i32; 3] = [0, 1, 2];
/// Per client, codec, partition and run.
const RECORDS: usize = 150;

fn main() {
    let tools = tools::install("client-tools", "clients");
    let work = Path::new(env!("CARGO_TARGET_TMPDIR")).join("dump-log");
    let site = Site::new(&work, None, "");
    let mut produced = 0;
    for (run, end) in ["stopped", "killed", "stopped again"]
        .into_iter()
        .enumerate()
    {
        let process = site.start();
        let mut connection =
            Connection::open(site.address()).expect("a ready broker accepts connections");
        if run == 0 {
            let created = connection
                .create_topic(TOPIC, 3, &[("segment.bytes", "1048576")])
                .expect("a response");
            assert_eq!(created, 0, "creating the topic");
        }
        produced += fill(&site, &tools, &work, run);
        let batches = PARTITIONS.map(|partition| {
            let batches = connection.read_all(TOPIC, partition, 0);
            batches.expect("the partition is readable")
        });
        if end == "killed" {
            process.kill();
        } else {
            assert!(process.stop().success(), "the broker ends in good order");
        }
        for (partition, batches) in PARTITIONS.into_iter().zip(&batches) {
            let dir = site.partition(TOPIC, partition);
            check(&dir, &tools, end, produced, batches);
        }
        check_silence(&site, &tools);
    }
    check_producer_snapshot(&site, &tools);
    println!("4 passed, 0 failed");
}

/// Kafka reads our producer snapshot, whose last entry for a producer is its latest batch.
fn check_producer_snapshot(site: &Site, tools: &Path) {
    let process = site.start();
    let mut connection = Connection::to(site.address());
    connection.await_topic("idempotent");
    for base_sequence in 0..7 {
        let mut builder = BatchBuilder::new(Compression::None).producer(ProducerState {
            producer_id: 42,
            producer_epoch: 3,
            base_sequence,
        });
        let batch = builder
            .append(&NewRecord::default())
            .and_then(|()| builder.build())
            .expect("a valid batch");
        let produced = connection.produce("idempotent", -1, &[(0, batch.to_vec())]);
        assert_eq!(produced.expect("a response")[0].error, 0);
    }
    assert!(process.stop().success(), "a clean shutdown");
    let output = dump(
        tools,
        &[],
        &files(&site.partition("idempotent", 0), "snapshot"),
        &[],
    );
    // Kafka keeps the last entry of each producer.
    let last = output
        .lines()
        .rfind(|line| line.starts_with("producerId: 42 "))
        .unwrap_or_default();
    for field in [
        "producerId: 42 ",
        "producerEpoch: 3 ",
        "lastSequence: 6 ",
        "lastOffset: 6 ",
    ] {
        assert!(last.contains(field), "{field}: {output}");
    }
}

/// Produces to each partition with two clients and each codec, with out-of-order timestamps. Returns the records per partition.
fn fill(site: &Site, tools: &Path, work: &Path, run: usize) -> usize {
    let now = now_ms();
    let mut clients = Program::all(tools, &site.address().to_string(), work);
    let mut produced = 0;
    for client in clients
        .iter_mut()
        .filter(|client| ["java", "confluent-kafka"].contains(&client.name()))
    {
        for (codec, age) in CODECS.into_iter().zip([3, 5, 1, 4, 2]) {
            let record = |number: usize| {
                let time = now - age * 60_000 + i64::try_from(number % 50).expect("small");
                let value = noise(run * 1000 + number, 3000);
                PARTITIONS.map(|partition| Record {
                    timestamp: Some(time),
                    ..Record::of(partition, &value)
                })
            };
            let records: Vec<Record> = (0..RECORDS).flat_map(record).collect();
            let job = Produce {
                topic: TOPIC,
                codec,
                acks: "all",
                records: &records,
            };
            let offsets = client
                .produce(job)
                .unwrap_or_else(|e| panic!("{} produces {codec}: {e}", client.name()));
            assert_eq!(offsets.len(), records.len(), "all are acknowledged");
            produced += RECORDS;
        }
    }
    produced
}

/// Returns slightly compressible text.
fn noise(seed: usize, size: usize) -> String {
    let mut state = u64::try_from(seed).expect("a small number") ^ 0x9e37_79b9_7f4a_7c15;
    let letter = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        char::from(b'a' + state.to_be_bytes()[0] % 16)
    };
    (0..size).map(letter).collect()
}

/// The tool must print no warnings for files that start at offset 0.
fn check_silence(site: &Site, tools: &Path) {
    let first = |partition| {
        let logs = files(&site.partition(TOPIC, partition), "log");
        logs.into_iter().next().expect("a partition has a segment")
    };
    let logs = PARTITIONS.map(first);
    let printed = dump(tools, &["--deep-iteration"], &logs, &[]);
    let mixed = CODECS
        .iter()
        .filter(|codec| printed.contains(&format!("compresscodec: {codec}")));
    assert!(mixed.count() >= 2, "segments of mixed compression");
}

fn check(dir: &Path, tools: &Path, end: &str, produced: usize, batches: &[Batch]) {
    let logs = files(dir, "log");
    assert!(logs.len() >= 3, "{} segments", logs.len());
    let printed = dump(tools, &["--deep-iteration"], &logs, &first_offsets(&logs));
    let records = printed
        .lines()
        .filter(|line| line.starts_with("| offset: "))
        .count();
    assert_eq!(records, produced, "records that the tool found");
    let headers = printed
        .lines()
        .filter(|line| line.starts_with("baseOffset: "))
        .count();
    assert_eq!(headers, batches.len(), "batches that the tool found");
    for codec in CODECS {
        assert!(
            printed.contains(&format!("compresscodec: {codec}")),
            "no batch of {codec}"
        );
    }
    for bad in ["isvalid: false", "Found ", "Mismatch"] {
        assert!(!printed.contains(bad), "the tool printed {bad:?}");
    }
    let indexes = [files(dir, "index"), files(dir, "timeindex")].concat();
    assert_eq!(
        indexes.len(),
        2 * logs.len(),
        "each segment has both indexes"
    );
    let printed = dump(tools, &["--index-sanity-check"], &indexes, &[]);
    // The active segment's in-memory index entries are only rebuilt at the next start.
    let lost = usize::from(end == "killed" || !has_indexed_batch(&logs[logs.len() - 1]));
    let passed = printed
        .lines()
        .filter(|line| line.ends_with("passed sanity check."))
        .count();
    assert!(
        (indexes.len() - lost..=indexes.len()).contains(&passed),
        "the tool printed\n{printed}"
    );
    let printed = dump(tools, &["--verify-index-only"], &indexes, &[]);
    let more = printed
        .lines()
        .filter(|line| !line.starts_with("Dumping ") && !line.ends_with(" is empty."));
    assert_eq!(more.count(), 0, "the tool printed\n{printed}");
    let entries: u64 = files(dir, "timeindex")
        .iter()
        .map(|file| size(file) / 12)
        .sum();
    assert!(entries >= 3, "there is something in the indexes to verify");
    let epochs = check_epochs(dir, batches);
    println!(
        "{end:<14} {} segments, {} batches, {records} records, {entries} time index entries, epochs {epochs:?}",
        logs.len(),
        batches.len()
    );
}

/// As in Kafka, the offset index is empty until a batch starts after `index.interval.bytes`.
fn has_indexed_batch(log: &Path) -> bool {
    let batches = Batch::split(&fs::read(log).expect("the segment is readable"));
    let before_last = batches.iter().rev().skip(1);
    before_last.map(|batch| batch.bytes.len()).sum::<usize>() > 4096
}

/// Returns the tool's expected warnings: it warns about every valid segment that does not start at offset 0.
fn first_offsets(logs: &[PathBuf]) -> Vec<String> {
    let offset = |log: &PathBuf| log.file_stem()?.to_str()?.parse::<u64>().ok();
    let later = logs
        .iter()
        .filter_map(|log| Some((log, offset(log).filter(|offset| *offset > 0)?)));
    let lines = later.flat_map(|(log, offset)| {
        [
            format!("Non-consecutive offsets in {}", log.display()),
            format!("  -1 is followed by {offset}"),
        ]
    });
    lines.collect()
}

/// Runs the tool, which must succeed and print only `expected` to standard error.
fn dump(tools: &Path, options: &[&str], files: &[PathBuf], expected: &[String]) -> String {
    let names: Vec<String> = files
        .iter()
        .map(|file| file.display().to_string())
        .collect();
    let mut command = Command::new("java");
    command
        .args([
            "-Xmx256m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-cp",
        ])
        .arg(tools.join("jars/*"));
    command
        .arg("org.apache.kafka.tools.DumpLogSegments")
        .args(options)
        .args(["--files", &names.join(",")]);
    let output = command.output().expect("java starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    let expected: BTreeSet<&str> = expected.iter().map(String::as_str).collect();
    let printed: BTreeSet<&str> = errors.lines().filter(|line| !line.is_empty()).collect();
    assert!(
        output.status.success() && printed == expected,
        "{options:?}: {}\n{errors}",
        output.status
    );
    String::from_utf8(output.stdout).expect("the tool prints UTF-8")
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir)
        .expect("the partition has a directory")
        .map(|entry| entry.expect("an entry").path());
    let mut files: Vec<PathBuf> = entries
        .filter(|path| path.extension().is_some_and(|ours| ours == extension))
        .collect();
    files.sort();
    files
}

fn size(file: &Path) -> u64 {
    fs::metadata(file).expect("the file is there").len()
}

/// Parses the leader epoch checkpoint, whose last entry is its checksum, and checks each batch's epoch against it.
fn check_epochs(dir: &Path, batches: &[Batch]) -> Vec<(i32, i64)> {
    let text =
        fs::read_to_string(dir.join("leader-epoch-checkpoint")).expect("the checkpoint is text");
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some("0"), "the version");
    let count: usize = lines
        .next()
        .and_then(|line| line.parse().ok())
        .expect("a count");
    let entry = |line: &str| {
        let (epoch, offset) = line.split_once(' ').expect("an epoch and an offset");
        (
            epoch.parse().expect("an epoch"),
            offset.parse().expect("an offset"),
        )
    };
    let checksum = lines.next_back();
    assert!(
        checksum.is_some_and(|it| it.starts_with("#crc32c ")),
        "{text}"
    );
    let entries: Vec<(i32, i64)> = lines.map(entry).collect();
    assert_eq!(entries.len() + 1, count, "{text}");
    assert!(
        entries.is_sorted_by(|left, right| left.0 < right.0 && left.1 < right.1),
        "{text}"
    );
    assert!(text.ends_with('\n'), "the last line is whole");
    for batch in batches {
        let held = entries
            .iter()
            .rfind(|(_, start)| *start <= batch.base_offset());
        assert_eq!(
            held.map(|(epoch, _)| *epoch),
            Some(batch.leader_epoch()),
            "{} in {text}",
            batch.base_offset()
        );
    }
    entries
}
