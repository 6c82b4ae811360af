//! A copy of a cluster's disks starts with the same store, while the original runs.

use std::{path::Path, process::Command};

use seedlog_test_support::{broker::Site, features::eventually, paths::temp_dir, tiering::shell};

use super::{
    NODES, Nodes, Topic,
    bucket::{Bucket, PREFIX},
    single_node,
    stores::{OFFLOADED, tiered_trio},
};

const TAKEOVER: &str = "seedlog config set seedlog.remote.storage.takeover=";

/// Both have 300 records in the backup.
#[derive(Clone, Copy)]
struct Topics {
    orders: Topic,
    archive: Topic,
}

fn fill(original: &Nodes<'_>) -> Topics {
    let [orders, archive] = ["orders", "archive"].map(|it| original.create(it, 1, OFFLOADED));
    for topic in [orders, archive] {
        original.produce(topic, 0..300, 0);
        original.await_uploaded(topic, 300);
        original.await_deleted(topic, 200);
    }
    Topics { orders, archive }
}

pub(super) fn copy_disk(from: &Site, to: &Site) {
    let mut command = Command::new("cp");
    command
        .arg("-a")
        .arg(from.log_dir().join("."))
        .arg(to.log_dir());
    assert!(command.status().unwrap().success());
}

fn recover(site: &Site, flags: &str) {
    let line = format!("seedlog recover --log-dir data {flags} --accept-data-loss");
    shell(site, site.address(), &line).unwrap();
}

/// Uses the copy as a drill would, and asserts that the original is unharmed.
fn drill(bucket: &Bucket, topics: Topics, original: &Nodes<'_>, copy: &Nodes<'_>) {
    let Topics { orders, archive } = topics;
    original.produce(orders, 400..600, 0);
    original.await_uploaded(orders, 600);
    let objects = bucket.objects(PREFIX);
    copy.assert_holds(archive, 0..300);
    copy.run("topic delete archive");
    let drill = copy.create("drill", 1, OFFLOADED);
    copy.produce(drill, 0..300, 0);
    copy.await_warning("store_not_owned", &["only reads the object store"], || {
        assert_eq!(
            bucket.objects(PREFIX),
            objects,
            "the copy changed the store"
        );
        copy.assert_on_disk(drill);
    });

    original.produce(orders, 600..1000, 0);
    original.assert_offloads(orders, 1000);
    original.assert_holds(archive, 0..300);
    original.await_healthy(&[]);
}

/// Asserts that a restore from the bucket would bring back the original, and nothing of the copy.
fn assert_backups_are_the_originals(dir: &Path, bucket: &Bucket) {
    let mut empty = single_node(&dir.join("empty"), "");
    bucket.attach(&mut empty, PREFIX);
    let line = "seedlog recover --from-remote server.properties";
    // The report fails if the original replaces a backup meanwhile.
    let report = eventually("a report", || shell(&empty, empty.address(), line).ok());
    for expected in [
        "orders-0: offsets 0 to 999,",
        "archive-0: offsets 0 to 299,",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    assert!(!report.contains("drill"), "{report}");
}

/// Once the original is gone, the command of the warning makes the copy upload.
fn take_over(bucket: &Bucket, copy: &Nodes<'_>) {
    // A command that was printed before the original's last claim does not void that claim.
    let warning = copy.await_check("a command for the last claim", &[], |_, output| {
        let command = format!("{TAKEOVER}{}", bucket.claim()?);
        let line = output.lines().find(|it| it.ends_with(&command));
        line.map(str::to_owned)
    });
    copy.run_remedy(&warning);
    copy.assert_offloads(
        Topic {
            name: "drill",
            partitions: 1,
        },
        300,
    );
    copy.assert_reads(("orders", 0), 0..300);
    copy.await_healthy(&[]);
}

enum Backup {
    /// Of a stopped node, and declared with `recover` as the book says.
    Restored,
    /// Of a stopped node, and just started.
    Plain,
    /// Of a running node, and just started.
    Snapshot,
}

fn drill_of_a_single_node(backup: &Backup) {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let [first, second] = ["original", "copy"].map(|name| {
        let mut site = single_node(&dir.path().join(name), "");
        bucket.attach(&mut site, PREFIX);
        site
    });
    let (original, copy) = (Nodes(vec![&first]), Nodes(vec![&second]));
    let mut process = first.start();
    let topics = fill(&original);
    if matches!(backup, Backup::Snapshot) {
        process.pause();
        copy_disk(&first, &second);
        process.resume();
    } else {
        assert!(process.stop().success());
        copy_disk(&first, &second);
        process = first.start();
    }
    original.produce(topics.orders, 300..400, 0);
    if !matches!(backup, Backup::Snapshot) {
        // A restarted cluster watches the store before it claims it, and until then a plain copy may claim it first.
        original.await_uploaded(topics.orders, 400);
    }
    if matches!(backup, Backup::Restored) {
        recover(&second, "--restored");
    }

    let mut second_process = second.start();
    drill(&bucket, topics, &original, &copy);
    assert_backups_are_the_originals(dir.path(), &bucket);
    process.kill();
    if !matches!(backup, Backup::Restored) {
        assert!(second_process.stop().success());
        recover(&second, "--force-quorum --survivors 1");
        second_process = second.start();
    }
    take_over(&bucket, &copy);
    second_process.kill();
}

#[test]
fn restored_node_leaves_the_original_unharmed() {
    drill_of_a_single_node(&Backup::Restored);
}

#[test]
fn plain_copy_leaves_the_original_unharmed() {
    drill_of_a_single_node(&Backup::Plain);
}

#[test]
fn snapshot_of_a_running_node_leaves_the_original_unharmed() {
    drill_of_a_single_node(&Backup::Snapshot);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn forced_quorum_on_a_backup_leaves_the_original_cluster_unharmed() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let [mut original, mut copy] =
        ["original", "copy"].map(|it| tiered_trio(&dir.path().join(it), &bucket));
    original.start(&NODES);
    let topics = fill(&Nodes::of(&original));
    Nodes::of(&original).await_healthy(&[]);
    original.pause(1);
    copy_disk(original.site(1), copy.site(1));
    original.resume(1);
    Nodes::of(&original).await_healthy(&[]);
    Nodes::of(&original).produce(topics.orders, 300..400, 0);

    recover(copy.site(1), "--force-quorum");
    copy.start(&[1]);
    copy.start(&[2, 3]);
    drill(&bucket, topics, &Nodes::of(&original), &Nodes::of(&copy));
    assert_backups_are_the_originals(dir.path(), &bucket);
    original.kill(&NODES);
    take_over(&bucket, &Nodes::of(&copy));
}
