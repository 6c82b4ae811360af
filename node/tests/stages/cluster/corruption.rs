//! One flipped bit on one disk, as an operator meets it. kcat reads with its defaults, which verify no CRC.

use std::{
    fs,
    net::SocketAddr,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_core::protocol::messages::{
    AlterPartitionReassignmentsRequestData, ElectLeadersRequestData,
    alter_partition_reassignments_request as alter,
};
use seedlog_test_support::{
    broker::Site,
    data::now_ms,
    paths,
    raw::{Batch, Connection},
    tools,
    trio::{Trio, metadata_of},
};

use crate::scenarios::{Scenario, Setting};

pub(crate) const ALL: [(&str, Scenario); 9] = [
    ("log start offset", |setting| {
        log_start(setting, &paths::binary())
    }),
    ("base offset within the log", |setting| {
        lagging_follower(setting, 7, 0x80)
    }),
    ("base offset beyond the log", |setting| {
        lagging_follower(setting, 1, 0x01)
    }),
    ("leader epoch of a batch", |setting| {
        lagging_follower(setting, 15, 0x01)
    }),
    ("value in an old segment", value),
    ("leader epoch checkpoint", |setting| {
        epoch_checkpoint(setting, &paths::binary())
    }),
    ("journal headers", journal_headers),
    ("middle segment", middle_segment),
    ("metadata log", metadata_log),
];

const TOPIC: &str = "orders";
const FIRST_SEGMENT: &str = "00000000000000000000.log";
/// Each segment holds about 130 batches of one record.
const VALUE_BYTES: usize = 8_000;

/// The nodes run `writer` until the corruption.
pub(crate) fn log_start(setting: &Setting, writer: &Path) -> String {
    let (mut trio, leader) = start(setting, writer);
    append(trio.addresses()[leader - 1], 0..1_000);
    let deleted = Connection::to(trio.addresses()[leader - 1]).delete_records(TOPIC, 0, 100);
    assert_eq!(deleted.expect("a response"), (100, 0));
    assert!(trio.stop(leader).success());

    replace(
        &trio
            .site_mut(leader)
            .log_dir()
            .join("log-start-offset-checkpoint"),
        "orders 0 100",
        "orders 0 900",
    );
    trio.install(leader, &paths::binary());
    trio.start(&[leader]);
    trio.await_in_sync();
    elect(&trio, leader);
    verify(trio.addresses()[leader - 1], 100..1_000);
    let result = verify_every_replica(&trio, leader, 100..1_000);
    assert_logged(trio.site_mut(leader), "log-start-offset-checkpoint");
    result
}

/// Flips bits of the header of batch 100 on a running leader in epoch 2, and starts a follower that needs it.
fn lagging_follower(setting: &Setting, position: usize, bits: u8) -> String {
    let (mut trio, leader, lagging) = with_lagging_follower(setting);
    for node in [6 - leader - lagging, leader] {
        elect(&trio, node);
    }
    flip(&first_segment(&mut trio, leader), 100, position, bits);
    trio.start(&[lagging]);
    let result = verify_every_replica(&trio, lagging, 0..300);
    assert_logged(trio.site_mut(leader), "partition is offline");
    result
}

fn value(setting: &Setting) -> String {
    let (mut trio, leader, lagging) = with_lagging_follower(setting);
    flip(&first_segment(&mut trio, leader), 100, 1_000, 0x01);
    trio.start(&[lagging]);
    verify_every_replica(&trio, leader, 0..300);

    // This time a consumer meets it first, in bytes that the leader has already served.
    elect(&trio, leader);
    flip(&first_segment(&mut trio, leader), 100, 1_000, 0x01);
    verify(trio.addresses()[0], 0..300);
    verify_every_replica(&trio, leader, 0..300)
}

/// The node runs `writer` until the corruption.
pub(crate) fn epoch_checkpoint(setting: &Setting, writer: &Path) -> String {
    let mut site = single_node(setting);
    site.install(writer);
    for offsets in [0..10, 10..30] {
        let process = site.start();
        append(site.address(), offsets);
        assert!(process.stop().success());
    }
    let checkpoint = site.partition(TOPIC, 0).join("leader-epoch-checkpoint");
    replace(&checkpoint, " 10\n", " 18\n");
    let report = recover(&site, &["-t", TOPIC, "-p", "0"]);
    assert!(!report.contains("--accept-data-loss"), "{report}");

    site.install(&paths::binary());
    let process = site.start();
    verify(site.address(), 0..30);
    assert!(process.stop().success());
    assert_logged(&site, "orders-0/leader-epoch-checkpoint");
    assert!(
        fs::read_to_string(checkpoint)
            .expect("a checkpoint")
            .contains(" 10\n")
    );
    "rebuilt from the batches".to_owned()
}

fn journal_headers(setting: &Setting) -> String {
    let site = single_node(setting);
    let process = site.start();
    append(site.address(), 0..30);
    process.kill();
    let journal = site.log_dir().join("journal");
    let mut bytes = fs::read(&journal).expect("a journal");
    for header in [0, 4096] {
        bytes[header + 10] ^= 1;
    }
    fs::write(&journal, &bytes).expect("a writable journal");

    let _process = site.start();
    append(site.address(), 30..40);
    verify(site.address(), 0..40);
    let copies = files_in(&site.log_dir(), ".corrupt");
    assert!(copies.len() == 1 && fs::read(&copies[0]).expect("a file") == bytes);
    "set aside unchanged".to_owned()
}

fn middle_segment(setting: &Setting) -> String {
    let (mut trio, node) = start(setting, &paths::binary());
    append(trio.addresses()[node - 1], 0..300);
    assert!(trio.stop(node).success());
    let directory = trio.site_mut(node).partition(TOPIC, 0);
    let segments = files_in(&directory, ".log");
    assert_eq!(segments.len(), 3);
    for extension in ["log", "index", "timeindex"] {
        fs::remove_file(segments[1].with_extension(extension)).expect("a file");
    }

    trio.start(&[node]);
    trio.await_in_sync();
    assert_eq!(files_in(&directory, ".log"), segments, "in the ISR");
    verify_every_replica(&trio, node, 0..300)
}

/// A node of three fetches the log again. A single node needs its operator, and has lost even the cluster's first records.
fn metadata_log(setting: &Setting) -> String {
    let segment = |site: &Site| site.partition("__cluster_metadata", 0).join(FIRST_SEGMENT);
    let (mut trio, node) = start(setting, &paths::binary());
    append(trio.addresses()[node - 1], 0..30);
    assert!(trio.stop(node).success());
    flip(&segment(trio.site_mut(node)), 3, 65, 0x01);
    trio.start(&[node]);
    verify_every_replica(&trio, node, 0..30);
    assert_eq!(
        files_in(&trio.site_mut(node).log_dir(), "-corrupt").len(),
        1
    );

    let site = single_node(setting);
    let process = site.start();
    append(site.address(), 0..30);
    assert!(process.stop().success());
    fs::write(segment(&site), "").expect("a writable segment");
    let (_, log) = site.start_rejected();
    assert!(
        log.contains(FIRST_SEGMENT) && log.contains("--salvage-metadata"),
        "{log}"
    );
    let report = recover(&site, &["--salvage-metadata", "--accept-data-loss"]);
    assert!(report.contains("orders: 0"), "{report}");
    let _process = site.start();
    verify(site.address(), 0..30);
    "fetched again, or salvaged".to_owned()
}

fn directory(setting: &Setting) -> &Path {
    tools::install("client-tools", "clients");
    &setting.dir
}

fn single_node(setting: &Setting) -> Site {
    Site::new(&directory(setting).join("single"), None, "")
}

/// Also returns the leader.
fn start(setting: &Setting, binary: &Path) -> (Trio, usize) {
    let mut trio = Trio::with(
        directory(setting),
        setting.session_timeout_ms,
        None,
        "seedlog.scrub.bytes.per.second=0\n",
    );
    (1..=3).for_each(|id| trio.install(id, binary));
    trio.start(&[1, 2, 3]);
    trio.create(TOPIC, 1, &[("segment.bytes", "1048576")]);
    let leader = leader_at(trio.addresses()[0]).expect("the topic is in sync");
    (trio, leader)
}

/// Also returns the leader, and the stopped follower that has 10 of the 300 records.
fn with_lagging_follower(setting: &Setting) -> (Trio, usize, usize) {
    let (mut trio, leader) = start(setting, &paths::binary());
    let lagging = leader % 3 + 1;
    append(trio.addresses()[leader - 1], 0..10);
    assert!(trio.stop(lagging).success());
    append(trio.addresses()[leader - 1], 10..300);
    (trio, leader, lagging)
}

fn leader_at(address: SocketAddr) -> Option<usize> {
    metadata_of(TOPIC, address)
        .ok()?
        .partitions
        .get(&0)?
        .leader?
        .try_into()
        .ok()
}

fn elect(trio: &Trio, node: usize) {
    let address = trio.addresses()[node - 1];
    let replicas = (1..=3).cycle().skip(node - 1).take(3).collect();
    let partition = alter::ReassignablePartition::default().with_replicas(Some(replicas));
    let topic = alter::ReassignableTopic::default()
        .with_name(TOPIC.to_owned().into())
        .with_partitions(vec![partition]);
    let reassignment = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    trio.wait_for("the preferred leader", || {
        let mut connection = Connection::open(address).ok()?;
        connection.call(0, &reassignment).ok()?;
        connection
            .call(
                2,
                &ElectLeadersRequestData::default().with_topic_partitions(None),
            )
            .ok()?;
        leader_at(address).filter(|leader| *leader == node)
    });
}

/// Uses acks=all, because the cases stop the leader at once.
fn append(leader: SocketAddr, offsets: Range<i64>) {
    let mut connection = Connection::to(leader);
    connection.await_topic(TOPIC);
    for offset in offsets {
        let batch = Batch::of(&[format!("{offset:0VALUE_BYTES$}").into()], now_ms());
        let produced = connection.produce(TOPIC, -1, &[(0, batch.bytes)]);
        let produced = produced.expect("a response")[0];
        assert_eq!((produced.error, produced.base_offset), (0, offset));
    }
}

fn verify_every_replica(trio: &Trio, first: usize, offsets: Range<i64>) -> String {
    for node in (1..=3).cycle().skip(first - 1).take(3) {
        trio.await_in_sync();
        elect(trio, node);
        verify(trio.addresses()[node - 1], offsets.clone());
    }
    format!("{} records on each replica", offsets.count())
}

fn verify(address: SocketAddr, offsets: Range<i64>) {
    let mut kcat = Command::new("timeout");
    kcat.args(["60", "kcat", "-C", "-e", "-t", TOPIC, "-f", "%o %s\n", "-b"]);
    let output = stdout_of(kcat.arg(address.to_string()));
    assert_eq!(output.lines().count(), offsets.clone().count());
    for (line, offset) in output.lines().zip(offsets) {
        assert!(
            line == format!("{offset} {offset:0VALUE_BYTES$}"),
            "the record at {offset} differs"
        );
    }
}

fn recover(site: &Site, arguments: &[&str]) -> String {
    let mut command = Command::new(paths::binary());
    stdout_of(
        command
            .arg("recover")
            .args(arguments)
            .arg("--log-dir")
            .arg(site.log_dir()),
    )
}

fn stdout_of(command: &mut Command) -> String {
    let output = command.output().expect("the program starts");
    assert!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn first_segment(trio: &mut Trio, node: usize) -> PathBuf {
    trio.site_mut(node).partition(TOPIC, 0).join(FIRST_SEGMENT)
}

fn flip(segment: &Path, batch: usize, position: usize, bits: u8) {
    let bytes = fs::read(segment).expect("a segment");
    let at = Batch::split(&bytes)[..batch]
        .iter()
        .fold(position, |at, batch| at + batch.bytes.len());
    let file = fs::File::options().write(true).open(segment);
    file.and_then(|file| file.write_all_at(&[bytes[at] ^ bits], at as u64))
        .expect("a writable segment");
}

fn replace(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).expect("a checkpoint");
    assert!(text.contains(from), "{text}");
    fs::write(path, text.replace(from, to)).expect("a writable checkpoint");
}

fn files_in(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").flatten();
    let mut paths: Vec<PathBuf> = entries
        .map(|it| it.path())
        .filter(|it| it.to_string_lossy().ends_with(suffix))
        .collect();
    paths.sort();
    paths
}

fn assert_logged(site: &Site, text: &str) {
    let log = site.read_log();
    assert!(
        log.contains(text),
        "{} lacks {text:?}",
        site.log().display()
    );
}
