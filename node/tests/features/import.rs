//! A start on Kafka's directory. The stage `import` has running clients, and compares with Kafka itself.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_core::protocol::messages::InitProducerIdRequestData;
use seedlog_test_support::{
    broker::Site,
    paths::{self, temp_dir},
    raw::Connection,
    shell,
};

/// Kafka's ACLs allow this test's clients nothing, and the committed offset may be years old.
const SETTINGS: &str = "node.id=1\nauthorizer.class.name=\noffsets.retention.minutes=100000000\n";

fn kafka_site(dir: &Path) -> Site {
    let site = Site::standalone(dir, SETTINGS);
    let archive = paths::workspace().join("chaos-tests/tests/kafka-4.4.0.tar.gz");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive).current_dir(site.log_dir());
    assert!(tar.status().unwrap().success());
    site
}

fn kafka_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.is_file() {
            files.insert(path.clone(), fs::read(path).unwrap());
        } else if !path.ends_with("seedlog.imported") {
            files.extend(kafka_files(&path));
        }
    }
    files
}

/// Runs `seedlog import`, and returns whether it succeeded, with all its output.
fn import(site: &Site, options: &[&str]) -> (bool, String) {
    let mut command = Command::new(paths::binary());
    command.args(["import", "--config"]);
    command.arg(site.log_dir().with_file_name("server.properties"));
    let output = command.args(options).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

#[test]
fn first_start_serves_kafkas_data_and_leaves_its_files_alone() {
    let dir = temp_dir();
    let site = kafka_site(dir.path());
    let before = kafka_files(&site.log_dir());
    let (_, error) = site.start_rejected();
    assert!(error.contains("seedlog.import.kafka=true"), "{error}");
    let (is_ok, report) = import(&site, &["--dry-run"]);
    assert!(is_ok && report.contains("space needed"), "{report}");
    assert!(!site.log_dir().join("seedlog.imported").exists());

    site.configure("seedlog.import.kafka=true\n");
    let broker = site.start();
    let address = broker.address().to_string();
    let run = |line: &str| {
        let output = shell::run(&address, line, b"");
        assert!(
            output.status.success(),
            "{line}: {}",
            shell::errors(&output)
        );
        String::from_utf8(output.stdout).unwrap()
    };
    let status = run("cluster status --check");
    assert!(
        status.contains("MkU3OEVBNTcwNTJENDM2Qg")
            && status.contains("Kafka's files on broker 1 hold"),
        "{status}"
    );
    assert!(run("consume orders --from-beginning --exit-at-end").starts_with("5\n6\n"));
    assert!(run("consume orders --group billing --exit-at-end").starts_with("20\n"));
    assert!(run("consume table --from-beginning --exit-at-end").ends_with("29\n30\n"));
    let payments =
        run("consume payments --from-beginning --exit-at-end --isolation-level read_committed");
    assert_eq!(payments, "committed\ncommitted\n");
    assert!(run("user list").contains("app"));

    // Kafka had handed out its first block of ids.
    let request = InitProducerIdRequestData::default().with_transactional_id(None);
    let mut client = Connection::to(broker.address());
    assert!(client.call(1, &request).unwrap().producer_id >= 1_000);

    // Appends and deletions reach a segment that has Kafka's inode.
    let shared = site.log_dir().join("large-0/00000000000000000000.log");
    assert_eq!(shared.metadata().unwrap().nlink(), 2);
    assert_eq!(client.append("large", b"new").unwrap(), 30);
    assert_eq!(client.values("large").len(), 31);
    broker.kill();

    let broker = site.start();
    let mut client = Connection::to(broker.address());
    assert_eq!(client.values("large").len(), 31);
    client.delete_topic("large").unwrap();
    assert!(broker.stop().success());
    assert!(kafka_files(&site.log_dir()) == before);
}

#[test]
fn kafkas_files_are_removed_only_from_a_stopped_node_that_has_all_their_records() {
    let dir = temp_dir();
    let site = kafka_site(dir.path());
    assert!(
        import(&site, &["--remove-kafka"])
            .1
            .contains("has not been imported")
    );
    assert!(import(&site, &[]).0);
    assert!(import(&site, &[]).1.contains("already imported"));
    let broker = site.start();
    assert!(import(&site, &["--remove-kafka"]).1.contains("in use"));
    assert!(broker.stop().success());

    // As after a start of Kafka.
    fs::write(
        site.log_dir().join("orders-0/leader-epoch-checkpoint"),
        "0\n2\n0 5\n2 30\n",
    )
    .unwrap();
    assert!(
        site.start_rejected()
            .1
            .contains("have changed since the import")
    );
    assert!(!import(&site, &["--remove-kafka"]).0);
    assert!(import(&site, &["--remove-kafka", "--accept-data-loss"]).0);
    assert!(kafka_files(&site.log_dir()).is_empty());

    let broker = site.start();
    assert_eq!(Connection::to(broker.address()).values("large").len(), 30);
    assert!(broker.stop().success());
}

#[test]
fn kafkas_leftovers_stop_no_start_and_are_reported() {
    let dir = temp_dir();
    let site = kafka_site(dir.path());
    let path = |name: &str| site.log_dir().join(name);
    let identity = fs::read(path("meta.properties")).unwrap();
    let reports_files = || {
        let broker = site.start();
        assert_eq!(Connection::to(broker.address()).values("large").len(), 30);
        let status = shell::run(&broker.address().to_string(), "cluster status", b"");
        assert!(broker.stop().success());
        String::from_utf8_lossy(&status.stdout).contains("Kafka's files on broker 1 hold")
    };
    assert!(import(&site, &[]).0);

    // The operator frees space by hand.
    fs::remove_dir_all(path("large-0")).unwrap();
    fs::remove_file(path("orders-0/00000000000000000000.log")).unwrap();
    assert!(reports_files());

    // A removal is interrupted after its first step.
    fs::remove_file(path("meta.properties")).unwrap();
    assert!(reports_files());
    assert!(import(&site, &["--remove-kafka"]).0);
    assert!(!reports_files());

    // Kafka's image formats the directory, and fails.
    fs::write(path("meta.properties"), identity).unwrap();
    fs::create_dir(path("__cluster_metadata-0")).unwrap();
    fs::write(path("__cluster_metadata-0/00000000000000000000.log"), "x").unwrap();
    assert!(reports_files());
    assert!(import(&site, &["--remove-kafka"]).0);
    assert!(kafka_files(&site.log_dir()).is_empty());
}

#[test]
fn removal_spares_a_partition_that_only_kafka_has() {
    let dir = temp_dir();
    let site = kafka_site(dir.path());
    assert!(import(&site, &[]).0);
    let before = kafka_files(&site.log_dir());

    fs::remove_dir_all(site.log_dir().join("seedlog.imported/orders-0")).unwrap();
    let (is_ok, error) = import(&site, &["--remove-kafka"]);
    assert!(!is_ok && error.contains("may be the only copy"), "{error}");
    assert_eq!(kafka_files(&site.log_dir()), before);
    assert!(import(&site, &["--remove-kafka", "--accept-data-loss"]).0);
}

#[test]
fn mistakes_cost_none_of_kafkas_files() {
    let dir = temp_dir();
    let site = kafka_site(dir.path());
    let before = kafka_files(&site.log_dir());
    for wrong in [dir.path().to_owned(), site.log_dir().join("orders-0")] {
        let (_, error) = import(
            &site,
            &["--override", &format!("log.dirs={}", wrong.display())],
        );
        assert!(error.contains("Kafka's data is in"), "{error}");
    }

    let mut recover = Command::new(paths::binary());
    recover.args("recover -t orders -p 0 --accept-data-loss --log-dir".split(' '));
    assert!(
        !recover
            .arg(site.log_dir())
            .output()
            .unwrap()
            .status
            .success()
    );

    // An emptied import must not pass for one.
    fs::create_dir(site.log_dir().join("seedlog.imported")).unwrap();
    assert!(site.start_rejected().1.contains("is not their import"));
    assert!(!import(&site, &["--remove-kafka", "--accept-data-loss"]).0);
    assert!(kafka_files(&site.log_dir()) == before);
}
