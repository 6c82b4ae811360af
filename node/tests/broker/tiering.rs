//! Tiered storage on one node, with a directory as the store.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use seedlog_core::protocol::ErrorCode;
use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site},
    data::now_ms,
    features::eventually,
    paths::{self, temp_dir},
    raw::{Batch, Connection},
    tiering::{
        EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
        Store, offset, restore, shell,
    },
};
use tempfile::TempDir;

use crate::replay::{recordings, reproduced};

const END: i64 = 35;
/// Ten records fill a segment, and only the active one stays on disk.
const LOCAL_START: i64 = 30;
const TIERED: (&str, &str) = ("remote.storage.enable", "true");

struct Fixture {
    site: Site,
    store: Store,
    dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = temp_dir();
        let store = Store::directory(&dir.path().join("store"));
        Self {
            site: store.node(&dir.path().join("node")),
            store,
            dir,
        }
    }

    /// Starts the node, and fills the topic `t`.
    fn start(&self) -> Process {
        let process = self.site.start();
        fill(process.address(), "t", |_| now_ms());
        process
    }

    /// Returns the chunks and indexes, in offset order.
    fn objects(&self) -> Vec<PathBuf> {
        let mut found = files(&self.dir.path().join("store/segments"));
        found.sort();
        found
    }

    fn first_chunk(&self) -> PathBuf {
        let mut objects = self.objects().into_iter();
        objects
            .find(|it| it.extension().is_some_and(|kind| kind == "chunk"))
            .unwrap()
    }
}

fn files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.flat_map(|it| files(&it.path())).collect()
}

fn value(offset: i64) -> Vec<u8> {
    offset.to_be_bytes().repeat(12_500)
}

fn fill(address: SocketAddr, topic: &str, timestamp: impl Fn(i64) -> i64) {
    create(address, topic);
    append(address, topic, timestamp);
}

fn create(address: SocketAddr, topic: &str) {
    let mut connection = Connection::to(address);
    let configs = [
        TIERED,
        ("segment.bytes", "1048576"),
        ("local.retention.bytes", "1"),
    ];
    assert_eq!(connection.create_topic(topic, 1, &configs).unwrap(), 0);
}

fn append(address: SocketAddr, topic: &str, timestamp: impl Fn(i64) -> i64) {
    let mut connection = Connection::to(address);
    assert_eq!(offset(&[address], topic, LATEST), 0);
    for at in 0..END {
        let batch = Batch::of(&[value(at)], timestamp(at));
        let produced = connection.produce(topic, -1, &[(0, batch.bytes)]).unwrap();
        assert_eq!(produced[0].error, 0);
    }
    wait_until("the uploads", || {
        offset(&[address], topic, LATEST_TIERED) == END - 1
    });
    wait_until("local retention", || {
        offset(&[address], topic, EARLIEST_LOCAL) == LOCAL_START
    });
}

#[track_caller]
fn assert_holds_from(process: &Process, start: i64) {
    let bounds = [EARLIEST, LATEST].map(|it| offset(process.addresses(), "t", it));
    assert_eq!(bounds, [start, END]);
    let batches = Connection::to(process.address())
        .read_after_start("t", 0, start)
        .unwrap();
    let found = batches.iter().map(|it| (it.base_offset(), it.values()));
    assert!(found.eq((start..END).map(|at| (at, vec![value(at)]))));
}

#[test]
fn list_offsets_spans_both_tiers() {
    let (fixture, base) = (Fixture::new(), now_ms());
    let process = fixture.site.start();
    fill(process.address(), "t", |at| base + 10 * at);
    for (timestamp, expected) in [
        (EARLIEST, 0),
        (MAX_TIMESTAMP, END - 1),
        (EARLIEST_PENDING_UPLOAD, END),
        (0, 0),
        (base + 125, 13),
        (base + 290, LOCAL_START - 1),
        (base + 291, LOCAL_START),
        (base + 10 * END, -1),
    ] {
        assert_eq!(
            offset(process.addresses(), "t", timestamp),
            expected,
            "{timestamp}"
        );
    }
    fill(process.address(), "peak", |at| base - (at - 13).abs());
    assert_eq!(offset(process.addresses(), "peak", MAX_TIMESTAMP), 13);
}

#[test]
fn delete_records_survives_a_kill_and_deletes_objects() {
    let fixture = Fixture::new();
    let process = fixture.start();
    let first = fixture.first_chunk();
    let deleted = Connection::to(process.address()).delete_records("t", 0, 15);
    assert_eq!(deleted.unwrap(), (15, 0));
    process.kill();
    let process = fixture.site.start();
    wait_until("the first chunk's deletion", || !first.exists());
    assert_holds_from(&process, 15);
    let below = Connection::to(process.address()).fetch("t", 0, 14, 0);
    assert_eq!(below.unwrap().error, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn topic_deletion_empties_the_store() {
    let fixture = Fixture::new();
    let process = fixture.start();
    assert!(!fixture.objects().is_empty());
    shell(&fixture.site, process.address(), "seedlog topic delete t").unwrap();
    wait_until("an empty store", || fixture.objects().is_empty());
}

#[test]
fn disabling_needs_the_delete_flag_and_empties_the_store() {
    let fixture = Fixture::new();
    let process = fixture.start();
    let alter = |flags: &str| {
        shell(
            &fixture.site,
            process.address(),
            &format!("seedlog topic alter t {flags}"),
        )
    };
    for flags in [
        "--config remote.storage.enable=false",
        "--delete-config remote.storage.enable",
    ] {
        let error = alter(flags).unwrap_err();
        assert!(error.contains("remote.log.delete.on.disable"), "{error}");
    }
    let disable = "--config remote.storage.enable=false --config remote.log.delete.on.disable=true";
    alter("--config seedlog.protected=true").unwrap();
    assert!(alter(disable).unwrap_err().contains("protected"));
    assert_holds_from(&process, 0);

    alter("--delete-config seedlog.protected").unwrap();
    alter(disable).unwrap();
    wait_until("an empty store", || fixture.objects().is_empty());
    assert_holds_from(&process, LOCAL_START);
}

#[test]
fn compacted_topics_are_rejected() {
    let fixture = Fixture::new();
    let process = fixture.site.start();
    let mut connection = Connection::to(process.address());
    for policy in ["compact", "compact,delete"] {
        let error = connection.create_topic("t", 1, &[TIERED, ("cleanup.policy", policy)]);
        assert_eq!(error.unwrap(), ErrorCode::InvalidConfig.code());
    }
    assert_eq!(connection.create_topic("t", 1, &[TIERED]).unwrap(), 0);
    let line = "seedlog topic alter t --config cleanup.policy=compact";
    let error = shell(&fixture.site, process.address(), line).unwrap_err();
    assert!(error.contains("cleanup.policy=delete"), "{error}");
}

#[test]
fn corrupt_chunk_is_never_served() {
    let fixture = Fixture::new();
    let process = fixture.start();
    let chunk = fixture.first_chunk();
    let mut bytes = fs::read(&chunk).unwrap();
    bytes[1000] ^= 0xff;
    fs::write(chunk, bytes).unwrap();
    let mut connection = Connection::to(process.address());
    for _ in 0..2 {
        let error = eventually("a fetch error", || {
            let fetched = connection.fetch("t", 0, 0, 0).unwrap();
            assert!(fetched.records.is_empty());
            (fetched.error != 0).then_some(fetched.error)
        });
        assert_eq!(error, ErrorCode::KafkaStorageError.code());
    }
    wait_until("the log line", || {
        fixture
            .site
            .read_log()
            .contains("of t-0 are missing or corrupt")
    });
    assert_eq!(connection.read_all("t", 0, 10).unwrap().len(), 25);
}

#[test]
fn restored_cluster_outlives_a_deletion_in_the_old_one() {
    let fixture = Fixture::new();
    let old = fixture.start();
    let objects = fixture.objects();
    let new = fixture.store.node(&fixture.dir.path().join("new"));
    restore(&new, &["t-0: offsets 0 to 34,"]);
    let process = new.start();
    shell(&fixture.site, old.address(), "seedlog topic delete t").unwrap();
    wait_until("the old objects' deletion", || {
        !objects.iter().any(|it| it.exists())
    });
    assert_holds_from(&process, 0);
}

#[test]
fn recording_replays_without_the_store() {
    let fixture = Fixture::new();
    let records = fixture.dir.path().join("recordings");
    fixture
        .site
        .configure(&format!("seedlog.record.dir={}", records.display()));
    let process = fixture.start();
    assert_holds_from(&process, 0);
    assert!(process.stop().success());
    fs::remove_dir_all(fixture.dir.path().join("store")).unwrap();
    reproduced(&recordings(&records)[0], "");
}

#[test]
fn dev_has_a_store_that_topic_describe_shows() {
    let dir = temp_dir();
    let arguments = [
        "--tiered",
        "--override",
        "seedlog.remote.upload.max.wait.ms=400",
        "--override",
        "log.retention.check.interval.ms=100",
    ];
    let process = Process::dev(dir.path(), &arguments, Stdio::null());
    fill(process.address(), "t", |_| now_ms());
    assert_holds_from(&process, 0);
    let output = Command::new(paths::binary())
        .args(["topic", "describe", "t", "--offsets", "-b"])
        .arg(process.address().to_string())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        text.contains("RemoteSize: 350")
            && text.contains(&format!("LocalStartOffset: {LOCAL_START}\t")),
        "{output:?}"
    );
}

/// Returns a node whose quorum was forced on metadata from between the two steps.
fn force_on_old_metadata(
    fixture: &Fixture,
    before: impl Fn(SocketAddr),
    lost: impl Fn(SocketAddr),
) -> Process {
    let run = |script: &str| {
        shell(
            &fixture.site,
            fixture.site.address(),
            &format!("DATA=$(sed -n 's/^log.dirs=//p' server.properties)\n{script}"),
        )
        .unwrap()
    };
    let process = fixture.site.start();
    before(process.address());
    assert!(process.stop().success());
    run("cp -r $DATA/__cluster_metadata-0 old");
    let process = fixture.site.start();
    lost(process.address());
    assert!(process.stop().success());
    run(
        "rm -r $DATA/__cluster_metadata-0; mv old $DATA/__cluster_metadata-0; seedlog recover --log-dir $DATA --force-quorum --accept-data-loss",
    );
    fixture.site.start()
}

#[test]
fn forced_quorum_on_old_metadata_keeps_the_later_log_start() {
    let fixture = Fixture::new();
    let trim = |address| {
        let first = fixture.first_chunk();
        shell(
            &fixture.site,
            address,
            "seedlog topic trim t -p 0 --before-offset 20",
        )
        .unwrap();
        wait_until("the sweep", || !first.exists());
    };
    let process = force_on_old_metadata(&fixture, |it| fill(it, "t", |_| now_ms()), trim);
    wait_until("the log start", || {
        offset(process.addresses(), "t", EARLIEST) == 20
    });
    assert_holds_from(&process, 20);
}

#[test]
fn forced_quorum_on_old_metadata_keeps_the_later_uploads() {
    let fixture = Fixture::new();
    let process = force_on_old_metadata(
        &fixture,
        |it| create(it, "t"),
        |it| append(it, "t", |_| now_ms()),
    );
    let take_over =
        "eval \"$(seedlog cluster status | grep -o 'seedlog config set .*' || echo false)\"";
    wait_until("the takeover", || {
        shell(&fixture.site, process.address(), take_over).is_ok()
    });
    wait_until("the remote log", || {
        offset(process.addresses(), "t", LATEST_TIERED) == END - 1
    });
    assert_holds_from(&process, 0);
}

#[test]
fn nothing_local_is_deleted_while_the_store_lacks_committed_objects() {
    let fixture = Fixture::new();
    let process = fixture.start();
    let (store, away) = (
        fixture.dir.path().join("store"),
        fixture.dir.path().join("away"),
    );
    assert!(process.stop().success());
    fs::rename(&store, &away).unwrap();
    fs::create_dir(&store).unwrap();
    let process = fixture.site.start();
    assert_eq!(offset(process.addresses(), "t", LATEST), END);
    let mut connection = Connection::to(process.address());
    for at in END..END + 20 {
        assert_eq!(
            connection
                .produce("t", -1, &[(0, Batch::of(&[value(at)], now_ms()).bytes)])
                .unwrap()[0]
                .error,
            0
        );
    }
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(
        [EARLIEST_LOCAL, LATEST_TIERED].map(|it| offset(process.addresses(), "t", it)),
        [LOCAL_START, END - 1]
    );
    fs::rename(away.join("segments"), store.join("segments")).unwrap();
    wait_until("local retention", || {
        offset(process.addresses(), "t", EARLIEST_LOCAL) == LOCAL_START + 20
    });
}
