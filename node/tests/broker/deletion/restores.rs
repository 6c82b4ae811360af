//! Restores from a store that has lost objects, or whose cluster still runs.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use seedlog_test_support::{
    broker::Site,
    features::eventually,
    paths::{self, temp_dir},
    tiering::shell,
};

use super::{
    NODES, Nodes,
    bucket::{Bucket, PREFIX},
    single_node,
    stores::{OFFLOADED, tiered_trio},
};

const APPLY: &str = "--accept-data-loss";

fn node(dir: &Path, name: &str, bucket: &Bucket) -> Site {
    let mut site = single_node(&dir.join(name), "");
    bucket.attach(&mut site, PREFIX);
    site
}

fn command(site: &Site, flags: &[&str]) -> Command {
    let mut command = Command::new(std::path::absolute(paths::binary()).unwrap());
    command
        .args(["recover", "--from-remote", "server.properties"])
        .args(flags)
        .current_dir(site.log().parent().unwrap())
        .envs(site.environment());
    command
}

#[track_caller]
fn recover(site: &Site, flags: &[&str], status: i32, expected: &[&str]) -> String {
    let output = command(site, flags).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.code() == Some(status) && expected.iter().all(|it| text.contains(it)),
        "{}: {text}",
        output.status
    );
    text
}

fn delete(bucket: &Bucket, suffix: &str) {
    let mut keys = bucket.objects(PREFIX);
    keys.retain(|it| it.ends_with(&format!("0000{suffix}")));
    assert!(!keys.is_empty(), "{suffix}");
    keys.iter().for_each(|it| bucket.delete(it));
}

/// Returns the values that a consumer gets, which are their offsets. The MinIO stage has a foreign one.
fn consume(site: &Site) -> Vec<i64> {
    let line = match std::env::var_os("SEEDLOG_MINIO_BIN") {
        Some(_) => "timeout 60 kcat -Cqe -t orders -b $SEEDLOG_BOOTSTRAP_SERVER",
        None => "seedlog consume orders --from-beginning --exit-at-end --timeout-ms 60000",
    };
    let output = shell(site, site.address(), line).unwrap();
    output
        .split_whitespace()
        .map(|it| it.parse().unwrap())
        .collect()
}

/// The cluster that wrote the bucket runs `binary`.
fn restores_around_losses(binary: &Path) {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let [mut old, new] = ["old", "new"].map(|it| node(dir.path(), it, &bucket));
    old.install(binary);
    let process = old.start();
    let orders = Nodes(vec![&old]).create("orders", 1, OFFLOADED);
    Nodes(vec![&old]).produce(orders, 0..2000, 0);
    Nodes(vec![&old]).assert_offloads(orders, 2000);
    eventually("a backup", || {
        command(&new, &[])
            .output()
            .unwrap()
            .status
            .success()
            .then_some(())
    });
    process.kill();
    ["300.chunk", "799.index", "1900.chunk"]
        .iter()
        .for_each(|it| delete(&bucket, it));

    let gaps = [
        "orders-0: offsets 300 to 399 are missing",
        "orders-0: offsets 1900 to 1999 are missing",
    ];
    for flags in [&[][..], &[APPLY]] {
        assert_eq!(
            recover(&new, flags, 3, &gaps).matches("Incomplete").count(),
            2
        );
    }
    let _process = new.start();
    Nodes(vec![&new]).produce(orders, 2000..2100, 0);
    assert!(
        consume(&new)
            .into_iter()
            .eq((0..300).chain(400..1900).chain(2000..2100))
    );
    Nodes(vec![&new]).await_healthy(&[]);

    old.install(&paths::binary());
    let _process = old.start();
    Nodes(vec![&old]).assert_reads(("orders", 0), 800..1900);
}

#[test]
fn restore_takes_what_is_intact_and_names_the_rest() {
    restores_around_losses(&paths::binary());
}

#[test]
#[ignore = "needs SEEDLOG_OLD_BIN: .ci/long upgrade"]
fn bucket_of_a_release_is_read_and_restored() {
    restores_around_losses(Path::new(&std::env::var_os("SEEDLOG_OLD_BIN").unwrap()));
}

#[test]
fn shorter_default_retention_of_the_new_node_deletes_nothing() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let old = node(dir.path(), "old", &bucket);
    let process = old.start();
    let orders = Nodes(vec![&old]).create("orders", 1, OFFLOADED);
    Nodes(vec![&old]).produce(orders, 0..1000, 0);
    Nodes(vec![&old]).assert_offloads(orders, 1000);
    process.kill();

    let mut new = single_node(
        &dir.path().join("new"),
        "log.retention.ms=1\nlog.retention.bytes=1\n",
    );
    bucket.attach(&mut new, PREFIX);
    recover(
        &new,
        &[APPLY],
        0,
        &[
            "log.retention.ms=604800000 is now",
            "log.retention.bytes=-1 is now",
        ],
    );
    let _process = new.start();
    Nodes(vec![&new]).produce(orders, 1000..2000, 0);
    Nodes(vec![&new]).assert_offloads(orders, 2000);
    assert!(consume(&new).into_iter().eq(0..2000));
}

#[test]
fn operator_skips_exactly_a_lost_range() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let site = node(dir.path(), "old", &bucket);
    let (_process, nodes) = (site.start(), Nodes(vec![&site]));
    let orders = nodes.create(
        "orders",
        1,
        "remote.storage.enable=true local.retention.ms=1",
    );
    nodes.produce(orders, 0..1000, 0);
    nodes.await_deleted(orders, 1000);
    // Intact records are served in spite of the setting.
    nodes.run("topic alter orders --config seedlog.remote.skip.offsets=0:0-199");
    for (suffix, range) in [("300.chunk", "300 to 399"), ("999.index", "900 to 999")] {
        delete(&bucket, suffix);
        nodes.run_remedy(&nodes.await_warning("objects_missing", &[range], || {}));
        nodes.await_healthy(&[]);
    }
    assert!(consume(&site).into_iter().eq((0..300).chain(400..900)));
    nodes.await_healthy(&[]);
    assert!(!site.read_log().contains("tiered storage failed"));
}

#[test]
fn corrupt_backups_cost_only_their_content() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let [old, new] = ["old", "new"].map(|it| node(dir.path(), it, &bucket));
    let (process, nodes) = (old.start(), Nodes(vec![&old]));
    let orders = nodes.create("orders", 2, OFFLOADED);
    nodes.produce(orders, 0..300, 0);
    nodes.assert_offloads(orders, 300);
    let backups = |kind| {
        Vec::from_iter(
            bucket
                .list(PREFIX, "backups")
                .into_iter()
                .filter(|it| it.contains(kind) && it.ends_with(".backup")),
        )
    };
    eventually("generations", || {
        nodes.run("consume orders -g billing --from-beginning -n 1");
        (backups("/groups-").len() >= 3 && backups("/manifest-").len() >= 2).then_some(())
    });
    process.kill();
    for kind in ["/groups-", "/metadata/"] {
        bucket.corrupt(backups(kind).last().unwrap());
    }
    recover(
        &new,
        &[],
        3,
        &[
            "group offsets come from an earlier backup",
            "ACLs come from an earlier backup",
            "orders-1: offsets 0 to 299",
        ],
    );
    backups("/metadata/")
        .iter()
        .for_each(|it| bucket.corrupt(it));
    for flags in [&[APPLY, "--no-copy"][..], &[APPLY]] {
        recover(
            &new,
            flags,
            3,
            &["only tiered topics are restored", "configs of topic orders"],
        );
    }
    let before = backups("/manifest-").len();
    let _process = new.start();
    eventually("backups of idle partitions", || {
        (backups("/manifest-").len() >= before + 2).then_some(())
    });
    Nodes(vec![&new]).assert_holds(orders, 0..300);
}

#[test]
fn topic_is_backed_up_although_the_first_broker_cannot() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let mut trio = tiered_trio(dir.path(), &bucket);
    bucket.console().attach(trio.site_mut(1));
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    nodes.create("plain", 1, "");
    let orders = nodes.create("orders", 3, OFFLOADED);
    nodes.elect(2, orders);
    nodes.produce(orders, 0..300, 0);
    eventually("an upload", || bucket.objects(PREFIX).pop_first());
    recover(
        &node(dir.path(), "new", &bucket),
        &[],
        0,
        &["orders-2: ", "plain: not tiered"],
    );
}

#[test]
fn cluster_serves_before_the_copy_and_the_old_one_deletes_nothing_meanwhile() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let [old_site, new_site] = ["old", "new"].map(|it| node(dir.path(), it, &bucket));
    let (_process, old, new) = (
        old_site.start(),
        Nodes(vec![&old_site]),
        Nodes(vec![&new_site]),
    );
    let orders = old.create("orders", 1, OFFLOADED);
    old.produce(orders, 0..500, 0);
    old.assert_offloads(orders, 500);
    let objects = bucket.objects(PREFIX);
    recover(&new_site, &[APPLY, "--no-copy"], 0, &["can serve now"]);
    old.await_warning("restore_unfinished", &["none is deleted"], || {});
    old.run("topic delete orders");
    let process = new_site.start();
    new.await_warning("restore_unfinished", &["still reads"], || {});
    assert_eq!(bucket.objects(PREFIX), objects);
    new.produce(orders, 500..700, 0);
    new.assert_offloads(orders, 700);

    recover(
        &new_site,
        &[APPLY, "--cluster-id", "other"],
        1,
        &["another cluster"],
    );
    bucket.corrupt(
        bucket
            .list(PREFIX, "clusters")
            .iter()
            .find(|it| it.contains("/source-"))
            .unwrap(),
    );
    recover(
        &new_site,
        &[APPLY],
        0,
        &["copied 7 of 7 segments", "may be deleted"],
    );
    eventually("the deletion", || {
        bucket.objects(PREFIX).is_disjoint(&objects).then_some(())
    });
    process.kill();
    let _process = new_site.start();
    new.assert_holds(orders, 0..700);
    new.await_healthy(&[]);
    old.await_healthy(&[]);
    recover(&new_site, &[APPLY], 1, &["no unfinished copy"]);
}

#[test]
fn node_does_not_start_on_an_unfinished_restore() {
    let dir = temp_dir();
    let site = single_node(dir.path(), "");
    std::fs::create_dir_all(site.log_dir()).unwrap();
    std::fs::write(site.log_dir().join("unfinished-restore"), [0; 32]).unwrap();
    assert!(
        site.start_rejected()
            .1
            .contains("repeat seedlog recover --from-remote")
    );
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn ten_thousand_segments_survive_two_kills_of_the_restore() {
    const END: i64 = 50_000;
    let dir = temp_dir();
    let bucket = Bucket::Directory(dir.path().join("bucket"));
    let [old_site, new_site] = ["old", "new"].map(|it| node(dir.path(), it, &bucket));
    let (process, old, new) = (
        old_site.start(),
        Nodes(vec![&old_site]),
        Nodes(vec![&new_site]),
    );
    let orders = old.create("orders", 20, OFFLOADED);
    old.produce(orders, 0..END, 0);
    old.await_uploaded(orders, END);
    process.kill();
    let objects = bucket.objects(PREFIX);
    let mut process = None;
    for round in 0..2 {
        let mut restore = command(&new_site, &[APPLY])
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(restore.stderr.take().unwrap()).lines();
        assert!(lines.any(|it| it.unwrap().ends_with("of 10000 segments")));
        restore.kill().unwrap();
        assert!(!restore.wait().unwrap().success());
        process.get_or_insert_with(|| new_site.start());
        new.produce(orders, END + 100 * round..END + 100 * round + 100, 0);
    }
    recover(&new_site, &[APPLY], 0, &["copied 10000 of 10000 segments"]);
    objects.iter().for_each(|it| bucket.delete(it));
    new.assert_holds(orders, 0..END + 200);
}
