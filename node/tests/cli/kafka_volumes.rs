//! `seedlog import` on partial and unusual volumes, which are edits of real ones. The stage `import` has Kafka write such volumes.
//!
//! `kafka-4.4.0-share-group.tar.gz` comes from `node/tests/stages/import/volumes.py --only share_group --fixture FILE`.

use std::{
    fs,
    os::unix::fs::symlink,
    path::PathBuf,
    process::Command,
    time::{SystemTime, UNIX_EPOCH},
};

use seedlog_core::{
    batch::{BatchBuilder, BatchIter, Compression, Marker, NewRecord, ProducerState, Records},
    ids::Epoch,
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site},
    paths::{self, temp_dir},
    raw::Connection,
    shell,
};
use tempfile::TempDir;

/// Kafka's ACLs allow this test's clients nothing, and the committed offset may be years old.
const SETTINGS: &str = "node.id=1\nauthorizer.class.name=\noffsets.retention.minutes=100000000\n";
const METADATA: &str = "__cluster_metadata-0";
const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";

struct Volume {
    site: Site,
    _dir: TempDir,
}

impl Volume {
    /// Of a killed Kafka. `orders` has offsets 5 to 29 in segments of ten, `large` has 30 records, and `table` is compacted.
    fn new() -> Self {
        Self::of("chaos-tests/tests/kafka-4.4.0.tar.gz")
    }

    fn of(archive: &str) -> Self {
        let dir = temp_dir();
        let site = Site::standalone(dir.path(), SETTINGS);
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(paths::workspace().join(archive));
        assert!(tar.current_dir(site.log_dir()).status().unwrap().success());
        Self { site, _dir: dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.site.log_dir().join(name)
    }

    fn segment(&self, dir: &str, base: i64) -> PathBuf {
        self.path(&format!("{dir}/{base:020}.log"))
    }

    /// Removes the files of a directory whose names begin with one of the prefixes.
    fn remove(&self, dir: &str, prefixes: &[String]) {
        for entry in fs::read_dir(self.path(dir)).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            if prefixes.iter().any(|it| name.starts_with(it)) {
                fs::remove_file(entry.path()).unwrap();
            }
        }
    }

    fn remove_segment(&self, dir: &str, base: i64) {
        self.remove(dir, &[format!("{base:020}")]);
    }

    fn edit(&self, dir: &str, base: i64, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = fs::read(self.segment(dir, base)).unwrap();
        change(&mut bytes);
        fs::write(self.segment(dir, base), bytes).unwrap();
    }

    /// Appends a batch to a log of one segment.
    fn append(&self, dir: &str, batch: &[u8]) {
        self.edit(dir, 0, |bytes| {
            let last = BatchIter::new(bytes, 0)
                .last()
                .map(|it| it.unwrap().header());
            let offset = last.map_or(0, |it| it.next_offset().unwrap());
            let epoch = last.map_or(Epoch(0), |it| it.partition_leader_epoch());
            let (offset, epoch) = (offset.to_be_bytes(), epoch.0.to_be_bytes());
            bytes.extend([&offset[..], &batch[8..12], &epoch[..], &batch[16..]].concat());
        });
    }

    fn append_record(&self, dir: &str, timestamp: i64, key: Option<&[u8]>, value: &[u8]) {
        let mut batch = BatchBuilder::new(Compression::None);
        (batch.append(&NewRecord::new(timestamp, key, Some(value)))).unwrap();
        self.append(dir, &batch.build().unwrap());
    }

    /// Returns the time of Kafka's last write to its metadata.
    fn stopped_ms(&self) -> i64 {
        let bytes = fs::read(self.segment(METADATA, 0)).unwrap();
        let batches = BatchIter::new(&bytes, 0);
        let times = batches.map(|it| it.unwrap().header().max_timestamp());
        times.max().unwrap()
    }

    fn append_metadata(&self, record: &[&[u8]]) {
        self.append_record(METADATA, self.stopped_ms(), None, &record.concat());
    }

    /// Registers the broker again, as a release with this highest `metadata.version` does.
    fn register(&self, level: u8) {
        let feature = [&[2][..], &text("metadata.version"), &[0, 1, 0, level, 0]].concat();
        self.append_metadata(&[&[1, 0, 0, 0, 0, 0, 1], &[0; 24], &[1], &feature, &[0, 0, 0]]);
    }

    fn run_import(&self, options: &str) -> (bool, String) {
        let mut command = Command::new(paths::binary());
        command.args(["import", "--config"]);
        command.arg(self.site.log_dir().with_file_name("server.properties"));
        let output = command.args(options.split_whitespace()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    }

    fn refuses(&self, expected: &[&str]) {
        let (is_ok, text) = self.run_import("");
        assert!(
            !is_ok && expected.iter().all(|it| text.contains(it)),
            "{expected:?}: {text}"
        );
        assert!(!self.path("seedlog.imported").exists());
    }

    /// Returns the report and the running node.
    fn import(&self, options: &str) -> (String, Node) {
        let (is_ok, report) = self.run_import(options);
        assert!(is_ok, "{report}");
        (report, Node(self.site.start()))
    }
}

struct Node(Process);

impl Node {
    fn run(&self, line: &str) -> String {
        let output = shell::run(&self.0.address().to_string(), line, b"");
        assert!(
            output.status.success(),
            "{line}: {}",
            shell::errors(&output)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    fn offsets(&self, topic: &str) -> Vec<i64> {
        let lines = self.run(&format!(
            "consume {topic} --from-beginning --exit-at-end --print-offset"
        ));
        let offset = |line: &str| {
            let mut numbers = line.split(|it: char| !it.is_ascii_digit());
            numbers.find_map(|it| it.parse().ok()).unwrap()
        };
        lines.lines().map(offset).collect()
    }

    fn append(&self, topic: &str) -> i64 {
        let mut client = Connection::to(self.0.address());
        client.await_topic(topic);
        client.append(topic, b"end").unwrap()
    }
}

/// A string of Kafka's flexible encoding.
fn text(text: &str) -> Vec<u8> {
    [&[text.len() as u8 + 1], text.as_bytes()].concat()
}

#[test]
fn partial_log_stops_the_import_until_its_loss_is_allowed() {
    type Case = (fn(&Volume), &'static str, &'static [std::ops::Range<i64>]);
    let remove: fn(&Volume) = |it| fs::remove_dir_all(it.path("orders-0")).unwrap();
    let unmount: fn(&Volume) = |it| {
        fs::remove_dir_all(it.path("orders-0")).unwrap();
        symlink(it.path("unmounted/orders-0"), it.path("orders-0")).unwrap();
    };
    let cases: [Case; 9] = [
        (remove, "orders-0 is missing", &[]),
        (unmount, "cannot be reached", &[]),
        (
            |it| it.remove("orders-0", &[String::new()]),
            "has no segments",
            &[],
        ),
        (
            |it| it.remove("orders-0", &["0".to_owned()]),
            "has no segments",
            &[],
        ),
        (
            |it| it.remove_segment("orders-0", 0),
            "offsets 5 to 9",
            &[10..20, 20..30],
        ),
        (
            |it| it.remove_segment("orders-0", 10),
            "offsets 10 to 19",
            &[5..10, 20..30],
        ),
        (
            |it| it.remove_segment("orders-0", 20),
            "offsets 20 to 29",
            &[5..10, 10..20],
        ),
        (
            |it| it.edit("orders-0", 20, |bytes| bytes.truncate(360)),
            "offsets 25 to 29",
            &[5..20, 20..25],
        ),
        (
            |it| it.edit("orders-0", 10, |bytes| bytes[135] ^= 1),
            "offsets 11 to 11",
            &[5..11, 12..30],
        ),
    ];

    for (corruption, expected, kept) in cases {
        let volume = Volume::new();
        corruption(&volume);
        volume.refuses(&[expected, "--allow missing-records"]);

        let (report, node) = volume.import("--allow missing-records");
        assert!(report.contains(expected), "{report}");
        assert_eq!(
            node.offsets("orders"),
            Vec::from_iter(kept.iter().cloned().flatten())
        );
        assert_eq!(node.append("orders"), 30, "{expected}");
    }
}

#[test]
fn emptied_segment_of_a_compacted_log_stops_the_import() {
    let volume = Volume::new();
    volume.edit("table-0", 0, Vec::clear);
    volume.refuses(&["table-0/00000000000000000000.log has been emptied"]);
    volume.import("--allow missing-records");
}

#[test]
fn volume_without_its_recovery_points_stops_the_import() {
    let volume = Volume::new();
    let checkpoint = volume.path("recovery-point-offset-checkpoint");
    fs::write(&checkpoint, "0\n9\norders 0").unwrap();
    volume.refuses(&["is missing or corrupt"]);
    fs::remove_file(checkpoint).unwrap();
    volume.refuses(&["is missing or corrupt"]);
    assert_eq!(
        volume
            .import("--allow missing-records")
            .1
            .offsets("orders")
            .len(),
        25
    );
}

#[test]
fn node_that_imports_by_its_setting_names_the_setting_for_a_partial_volume() {
    let volume = Volume::new();
    volume.site.configure("seedlog.import.kafka=true\n");
    volume.remove_segment("orders-0", 10);
    let (_, error) = volume.site.start_rejected();
    assert!(error.contains("KAFKA_SEEDLOG_IMPORT_ALLOW"), "{error}");

    (volume.site).configure("seedlog.import.allow=changed-acls, missing-records\n");
    assert_eq!(Node(volume.site.start()).offsets("orders").len(), 15);
}

#[test]
fn partition_without_a_directory_is_imported_only_if_kafka_was_killed_as_it_created_it() {
    let with_new_topic = || {
        let (volume, one) = (Volume::new(), [2, 0, 0, 0, 1]);
        let created_ms = volume.stopped_ms() + 1;
        let topic = [&[1, 2, 0][..], &text("new"), &[7; 16], &[0]];
        let partition = [
            &[1, 3, 0, 0, 0, 0, 0][..],
            &[7; 16],
            &one,
            &one,
            &[1, 1],
            &one[1..],
            &[0; 9],
        ];
        for record in [topic.concat(), partition.concat()] {
            volume.append_record(METADATA, created_ms, None, &record);
        }
        volume
    };
    let (report, _) = with_new_topic().import("");
    assert!(
        report.contains("new-0 is missing, since Kafka was killed"),
        "{report}"
    );

    // No checkpoint names a partition in another log directory.
    let volume = with_new_topic();
    fs::write(volume.path(".kafka_cleanshutdown"), "").unwrap();
    volume.refuses(&["new-0 is missing"]);
    let volume = with_new_topic();
    volume.append_record(METADATA, volume.stopped_ms() + 60_000, None, &[1, 20, 0, 0]);
    volume.refuses(&["new-0 is missing"]);

    // The directory of the metadata alone.
    let volume = Volume::new();
    for entry in fs::read_dir(volume.path(""))
        .unwrap()
        .map(|it| it.unwrap().path())
    {
        if entry.is_dir() && !entry.ends_with(METADATA) {
            fs::remove_dir_all(entry).unwrap();
        }
    }
    volume.remove(
        "",
        &["re".to_owned(), "log-".to_owned(), "cleaner".to_owned()],
    );
    volume.refuses(&["orders-0 is missing", "large-0 is missing"]);
}

#[test]
fn missing_metadata_and_a_missing_segment_of_a_compacted_log_stop_the_import() {
    let volume = Volume::new();
    volume.edit(METADATA, 0, |bytes| {
        let batches = BatchIter::new(bytes, 0).map(|it| it.unwrap().bytes());
        let earlier = batches.take_while(|it| !it.windows(5).any(|it| it == b"large"));
        let len = earlier.map(<[u8]>::len).sum();
        bytes.truncate(len);
    });
    volume.refuses(&["Kafka has served large-0"]);

    let volume = Volume::new();
    fs::write(volume.segment("table-0", 25).with_extension("index"), "").unwrap();
    volume.refuses(&["table-0/00000000000000000025.log is missing"]);
}

#[test]
fn unreadable_batch_that_kafka_has_deleted_does_not_matter() {
    // The first batch gets a wrong checksum, and then the version of an old format.
    for (position, bits) in [(65, 1), (16, 3)] {
        let volume = Volume::new();
        volume.edit("orders-0", 0, |bytes| bytes[position] ^= bits);
        assert_eq!(volume.import("").1.offsets("orders"), Vec::from_iter(5..30));
    }

    // Only the index leads past a corrupt length.
    let volume = Volume::new();
    volume.edit("large-0", 0, |bytes| bytes[8] ^= 0x40);
    fs::write(
        volume.path("log-start-offset-checkpoint"),
        "0\n2\norders 0 5\nlarge 0 2\n",
    )
    .unwrap();
    assert_eq!(volume.import("").1.offsets("large"), Vec::from_iter(2..30));
}

#[test]
fn preallocated_end_of_a_segment_is_no_torn_write() {
    let volume = Volume::new();
    volume.edit("orders-0", 20, |bytes| bytes.resize(1 << 20, 0));
    let (report, node) = volume.import("");
    assert!(!report.contains("torn"), "{report}");
    assert_eq!(node.append("orders"), 30);
}

#[test]
fn log_whose_leader_epoch_falls_is_served_from_a_copy() {
    let volume = Volume::new();
    volume.edit("large-0", 0, |bytes| {
        let size = bytes.len() / 14;
        bytes.chunks_mut(size).for_each(|batch| batch[15] = 5);
    });
    let before = fs::read(volume.segment("large-0", 0)).unwrap();
    let (report, node) = volume.import("");
    assert!(report.contains("leader epoch falls"), "{report}");
    assert_eq!(node.append("large"), 30);

    let batches = Connection::to(node.0.address())
        .read_all("large", 0, 0)
        .unwrap();
    let epochs = Vec::from_iter(batches.iter().map(|it| it.leader_epoch()));
    assert!(epochs[..30] == [0; 30] && epochs[30] > 5, "{epochs:?}");
    assert!(fs::read(volume.segment("large-0", 0)).unwrap() == before);
}

#[test]
fn timestamps_in_seconds_stop_the_import_only_if_kafka_has_kept_them_for_long() {
    let stamped = |age_s: i64| {
        let volume = Volume::new();
        volume.append_metadata(&[b"\x01\x04\x00\x02\x09payments\x0dretention.ms\x00\x00"]);
        fs::remove_file(volume.path(HIGH_WATERMARKS)).unwrap();
        volume.edit("payments-0", 0, Vec::clear);
        volume.append_record("payments-0", volume.stopped_ms() / 1000 - age_s, None, b"x");
        volume
    };
    assert!(stamped(60).import("").0.contains("timestamps in seconds"));

    let volume = stamped(86_400);
    volume.refuses(&["log.retention.ms=604800000"]);
    volume.import("--override log.retention.ms=604800000");
}

#[test]
fn cluster_id_with_padding_is_kept() {
    let volume = Volume::new();
    let meta = "version=1\nnode.id=1\ncluster.id=ciWo7IWazngRchmPES6q5A\\=\\=\n";
    fs::write(volume.path("meta.properties"), meta).unwrap();
    let status = volume.import("").1.run("cluster status");
    assert!(
        status.contains("Cluster ciWo7IWazngRchmPES6q5A==\n"),
        "{status}"
    );
}

#[test]
fn acl_that_would_act_differently_stops_the_import() {
    for (level, host, is_same) in [
        (21, "127.0.0.0/8", false),
        (33, "127.0.0.0/8", true),
        (33, "::1", false),
    ] {
        let volume = Volume::new();
        volume.site.unset("authorizer.class.name");
        (volume.site).configure(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n",
        );
        volume.register(level);
        let (name, principal) = (text("orders"), text("User:bob"));
        volume.append_metadata(&[
            &[1, 18, 0],
            &[9; 16],
            &[2],
            &name,
            &[3],
            &principal,
            &text(host),
            &[3, 3, 0],
        ]);

        if !is_same {
            volume.refuses(&[host, "--allow changed-acls"]);
        }
        let (is_ok, report) = volume.run_import(if is_same { "" } else { "--allow changed-acls" });
        assert!(is_ok && report.contains(host) != is_same, "{report}");
    }
}

#[test]
fn kafka_3_keeps_its_default_for_future_timestamps() {
    let name = "log.message.timestamp.after.max.ms";
    for (level, options, is_kept) in [
        (21, "", true),
        (22, "", false),
        (21, format!("--override {name}=5").as_str(), false),
    ] {
        let volume = Volume::new();
        volume.register(level);
        let (report, node) = volume.import(options);
        assert_eq!(report.contains(name), is_kept, "{report}");
        assert_eq!(
            node.run("config list").contains(&i64::MAX.to_string()),
            is_kept
        );
    }
}

#[test]
fn streams_group_keeps_its_offsets() {
    let volume = Volume::new();
    volume.append_record(
        "__consumer_offsets-1",
        0,
        Some(b"\0\x11\0\x07billing"),
        &[0, 0],
    );
    volume.refuses(&["billing is a streams group", "--allow no-streams-groups"]);
    let (_, node) = volume.import("--allow no-streams-groups");
    assert!(
        node.run("consume orders --group billing --exit-at-end")
            .starts_with("20\n")
    );
}

#[test]
fn share_group_goes_on_where_it_was() {
    // Of the 20 records in two partitions, the group has accepted seven.
    let volume = Volume::of("node/tests/cli/kafka-4.4.0-share-group.tar.gz");
    let (_, node) = volume.import("");
    let rest = node.run("consume jobs --share-group workers -n 13");
    assert_eq!(node.append("jobs"), 10);
    let last = node.run("consume jobs --share-group workers -n 1");
    assert_eq!((rest.lines().count(), last.as_str()), (13, "end\n"));
}

/// Replaces the transactions in `payments` with the steps of one producer: `+` adds the partition, a digit is a record, `c` and `a`
/// commit and abort, and `C` and `A` do so without a marker.
fn with_transactions(steps: &str, is_v2: bool) -> Volume {
    let (volume, log) = (Volume::new(), "__transaction_state-1");
    let states = fs::read(volume.segment(log, 0)).unwrap();
    let first = Records::open(&states, 1 << 20).unwrap();
    let key = first.iter().next().unwrap().unwrap().key;
    fs::remove_file(volume.path(HIGH_WATERMARKS)).unwrap();
    volume.edit(log, 0, Vec::clear);
    volume.edit("payments-0", 0, Vec::clear);

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let write_state = |state: u8, epoch: i16, ms: i64| {
        let partitions = [&[2][..], &text("payments"), &[2, 0, 0, 0, 0, 0]].concat();
        let partitions = if state < 4 { &partitions[..] } else { &[1] };
        let tags = if is_v2 { &[1, 2, 2, 0, 2][..] } else { &[0] };
        let (timeout, time) = (900_000_i32.to_be_bytes(), ms.to_be_bytes());
        let value = [
            &[0, 1][..],
            &[0; 8],
            &epoch.to_be_bytes(),
            &timeout,
            &[state],
            partitions,
            &time,
            &time,
            tags,
        ];
        volume.append_record(log, ms, key, &value.concat());
    };

    let (mut producer_epoch, mut base_sequence) = (0, 0);
    for (ms, step) in (now.as_millis() as i64 - 1000..)
        .step_by(10)
        .zip(steps.bytes())
    {
        if step == b'+' {
            write_state(1, producer_epoch, ms);
        } else if step.is_ascii_digit() {
            let producer = ProducerState {
                producer_id: 0,
                producer_epoch,
                base_sequence,
            };
            let mut batch = BatchBuilder::new(Compression::None)
                .producer(producer)
                .transactional(true);
            batch
                .append(&NewRecord::new(ms, None, Some(&[step])))
                .unwrap();
            volume.append("payments-0", &batch.build().unwrap());
            base_sequence += 1;
        } else {
            let is_commit = step.eq_ignore_ascii_case(&b'c');
            producer_epoch += i16::from(is_v2);
            write_state(3 - u8::from(is_commit), producer_epoch, ms);
            if step.is_ascii_lowercase() {
                let marker = Marker {
                    producer_id: 0,
                    producer_epoch,
                    coordinator_epoch: 0,
                    is_commit,
                };
                volume.append("payments-0", &marker.to_batch(ms + 1).to_bytes());
            }
            write_state(5 - u8::from(is_commit), producer_epoch, ms + 2);
        }
    }
    volume
}

/// Returns the committed records, once no transaction is open in the partition.
fn committed(node: &Node) -> String {
    node.append("payments");
    let read = || {
        node.run("consume payments --from-beginning --exit-at-end --isolation-level read_committed")
    };
    wait_until("the transactions to end", || read().ends_with("end\n"));
    read().replace("end", "").replace('\n', "")
}

#[test]
fn transaction_without_its_marker_ends_as_its_coordinator_has_logged() {
    for (steps, is_v2, expected) in [
        ("+1c+23C", false, "123"),
        ("+1c+23A", false, "1"),
        ("+1a+2C+3C", false, "23"),
        ("+1a+2C+", false, "2"),
        ("+1c+2C+A", false, "12"),
        ("+1c+2A+3", false, "1"),
        ("+1c+2A+3C", true, "13"),
        ("+1c+2C+3", true, "12"),
    ] {
        let volume = with_transactions(steps, is_v2);
        let (report, node) = volume.import("");
        assert_eq!(committed(&node), expected, "{steps}");

        // The open transaction is aborted only if it may have records among the others.
        let is_fenced = steps.ends_with('3');
        assert_eq!(report.contains("is fenced"), is_fenced, "{steps}: {report}");
    }

    let (report, _) = with_transactions("+1c+2", false).import("");
    assert!(!report.contains("marker"), "{report}");
}

#[test]
fn records_of_an_unknown_transaction_stop_the_import_until_an_outcome_is_chosen() {
    for (steps, all) in [("+1c+2C+3", "123"), ("+1c+2A+3C", "123"), ("+1c2", "12")] {
        for (outcome, expected) in [("commit", all), ("abort", "1")] {
            let volume = with_transactions(steps, false);
            volume.refuses(&["(producer 0) in payments-0 end, from offset 2 on"]);
            let (_, node) = volume.import(&format!("--unresolved-transactions {outcome}"));
            assert_eq!(committed(&node), expected, "{steps}");
        }
    }
}
