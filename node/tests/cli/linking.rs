//! `seedlog link` between two Seedlog clusters.

use std::{
    env, fs,
    process::{Command, Stdio},
};

use seedlog_core::{
    protocol::{
        ErrorCode,
        messages::{OffsetCommitRequestData, offset_commit_request::OffsetCommitRequestTopic},
        private::{Carrier, linking::SyncStamp},
    },
    recording::Reader,
};
use seedlog_test_support::{
    broker::{Process, Site, free_ports, http},
    features::{commit, committed, eventually, text},
    linked_node::{Broker, SETTINGS},
    linking::{Side, Writer, assert_absent},
    paths::{self, temp_dir},
    raw::Connection,
    security::{Certificates, PASSWORD, jaas, login},
    trio::Trio,
};

use crate::{column, running::wait_until};

#[test]
fn failover_aborts_open_transactions_and_the_old_primary_returns_as_a_standby() {
    let ((mut source, old), data) = (Broker::start(""), temp_dir());
    let options = [
        "--brokers",
        "3",
        "--override",
        "seedlog.link.sync.interval.ms=100",
    ];
    let target = Process::dev(data.path(), &options, Stdio::null());
    let new = Side(target.addresses().to_vec());
    old.ok("topic create t");
    let mut first = Writer::new(&old, "t", None);
    let mut local = Writer::new(&new, "t", Some("id"));
    let mut open = Writer::new(&old, "t", Some("id"));
    // The id, epoch and sequence collide.
    first.state = local.state;
    first.write("a b");
    open.state.base_sequence = if open.state == local.state { 2 } else { 0 };
    commit(old.0[0], "t", 1);
    new.follow_book("Mirror", &old);
    open.write("open");
    // The group's output may be in the open transaction.
    commit(old.0[0], "t", 2);
    wait_until("the offsets wait", || {
        new.ok("link status old")
            .contains("has yet to reach offset 3")
    });
    new.await_status("t", "end_offset", 3);

    new.call(3, &local.add_partition().unwrap(), |it| {
        it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            - ErrorCode::PolicyViolation.code()
    });

    source.node.kill();
    new.await_status("t", "lag", ());
    new.fails("link status old --check", "unknown");
    let printed = new.follow_book("Fail over", &old);
    assert!(
        printed
            .lines()
            .any(|it| it.split_whitespace().eq(["t", "0", "3", "0", "1"])),
        "{printed}"
    );

    local.transact("c d", true);
    assert_eq!(new.read("t"), "a b c d");
    assert_eq!(committed(new.0[0]), Some(1));

    new.follow_book("Finish", &old);
    source.node.start();
    old.ok("topic delete t");
    // One broker cannot hold three replicas.
    old.ok(&format!(
        "link create old --source {} --force",
        new.servers()
    ));
    assert_eq!(old.assert_mirrors(&new, "t", 0), 5);
}

#[test]
fn mirror_follows_partitions_configs_and_the_log_start_but_yields_to_local_state() {
    let ((_source, old), (mut target, new)) = (Broker::start(""), Broker::start(""));
    old.ok("topic create t");
    let mut writer = Writer::new(&old, "t", None);
    writer.write("a b");
    writer.write("c d");
    old.ok("topic trim t -p 0 --before-offset 3");
    commit(old.0[0], "t", 4);
    old.produce("taken", "theirs");
    new.produce("taken", "ours");
    new.fails(
        &format!("link create x --source {}", new.servers()),
        "own id",
    );
    new.ok(&format!(
        "link create x --source {} --topics t,u",
        old.servers()
    ));
    for line in ["status x --check", "promote x", "copy-back x"] {
        new.fails(&format!("link {line}"), "has no topics");
    }
    let printed = new.ok(&format!("link create old --source {}", old.servers()));
    assert!(printed.contains("topic taken is not mirrored"), "{printed}");
    new.fails("link promote old", "topic taken is not mirrored");
    new.assert_mirrors(&old, "t", 0);
    eventually("the offset", || committed(new.0[0]));
    commit(new.0[0], "t", 3);

    target.node.kill();
    writer.write("e f");
    old.ok("topic trim t --all");
    old.ok("topic alter t --partitions 2 --config retention.bytes=77777");
    old.produce("t -p 1", "g");
    target.node.start();
    new.await_status("t", "skipped_offsets", 2);
    assert_eq!([0, 1].map(|it| new.assert_mirrors(&old, "t", it)), [0, 1]);
    assert!(new.ok("topic describe t").contains("retention.bytes=77777"));
    wait_until("the group's turn", || {
        new.ok("link status old").contains("is in use here")
    });
    assert_eq!(
        (committed(new.0[0]), &*new.read("taken")),
        (Some(3), "ours")
    );
}

#[test]
fn throttled_copy_shows_its_progress_and_expires_only_after_the_cutover() {
    let settings =
        "seedlog.link.fetch.max.bytes.per.second=100000\nlog.retention.check.interval.ms=20";
    let ((_source, old), (_target, new)) = (Broker::start(""), Broker::start(settings));
    old.ok("topic create t --config retention.ms=1");
    let mut writer = Writer::new(&old, "t", None);
    for _ in 0..40 {
        writer.write(&"x".repeat(5_000));
    }
    let printed = new.follow_book("Mirror", &old);
    assert!(printed.contains("partitions caught up, lag"), "{printed}");
    assert_eq!(new.assert_mirrors(&old, "t", 0), 40);
    new.ok("link pause old");
    new.follow_book("Fail over", &old);
    new.fails("link status old --check", "sees no writes");
    new.produce("t", "late");
    wait_until("retention", || new.leader("t", 0).0 == [41, 41]);
    assert!(new.follow_book("Go back", &old).contains("40 to 40 of t-0"));
}

#[test]
fn tiered_mirror_serves_uploaded_records_and_follows_the_log_start() {
    let store = temp_dir();
    let settings = format!(
        "remote.log.storage.system.enable=true\nseedlog.remote.storage.url=file://{}\n\
         remote.log.manager.task.interval.ms=50\nlog.retention.check.interval.ms=50",
        store.path().display()
    );
    let ((_source, old), (target, new)) = (Broker::start(""), Broker::start(&settings));
    let await_upload = |end: i64| {
        target.await_metric(&format!(
            r#"local_start_offset{{topic="t",partition="0"}} {end}"#
        ))
    };
    old.produce("t", "a b");
    new.follow_book("Mirror", &old);
    new.ok("topic alter t --config remote.storage.enable=true --config local.retention.ms=1");
    await_upload(2);
    old.ok("topic trim t -p 0 --before-offset 1");
    assert_eq!(new.assert_mirrors(&old, "t", 0), 1);
    new.ok("link pause old");
    old.produce("t", "c");
    old.ok("topic trim t --all");
    old.produce("t", "d");
    new.ok("link resume old");
    await_upload(4);
    assert_eq!(new.assert_mirrors(&old, "t", 0), 1);
}

#[test]
fn forced_quorum_pauses_the_link_and_offsets_follow_again_after_it() {
    let ((_source, old), (mut target, new)) = (Broker::start(""), Broker::start(""));
    old.produce("t", "a b");
    commit(old.0[0], "t", 1);
    new.follow_book("Mirror", &old);
    assert!(target.node.stop().success());
    let data = target.node.site.log_dir();
    new.ok(&format!(
        "recover --log-dir {} --force-quorum --accept-data-loss",
        data.display()
    ));
    target.node.start();
    new.await_status("t", "state", "paused");
    await_check(&new, Some("link old is paused"));
    new.ok("cluster status --check --rolling");
    commit(old.0[0], "t", 2);
    new.ok("link resume old");
    wait_until("the offset", || committed(new.0[0]) == Some(2));
    await_check(&new, None);
}

fn await_check(side: &Side, problem: Option<&str>) {
    wait_until(problem.unwrap_or("a healthy cluster"), || {
        match side.shell("seedlog cluster status --check") {
            Ok(_) => problem.is_none(),
            Err(text) => problem.is_some_and(|it| text.contains(it)),
        }
    });
}

#[test]
fn cluster_is_unhealthy_while_one_leader_lacks_the_links_file() {
    let ((_source, old), directory) = (Broker::start(""), temp_dir());
    let settings = format!(
        "{SETTINGS}seedlog.link.config.dir={}/node-$ID\n",
        directory.path().display()
    );
    let mut trio = Trio::with(directory.path(), 9_000, None, &settings);
    let write = |id: usize| {
        let path = directory.path().join(format!("node-{id}/old.properties"));
        fs::write(path, format!("bootstrap.servers={}\n", old.servers())).unwrap();
    };
    (1..=3).for_each(write);
    trio.start(&[1, 2, 3]);
    let new = Side(trio.addresses().to_vec());
    old.ok("topic create t --partitions 3");
    new.ok("link create old");
    new.await_status("t", "state", "mirroring");

    // Broker 1 is the syncer. A changed link connects again.
    fs::remove_file(directory.path().join("node-3/old.properties")).unwrap();
    new.ok("link pause old");
    await_check(&new, Some("link old is paused"));
    new.ok("link resume old");
    await_check(&new, Some("broker 3 cannot copy records"));
    write(3);
    await_check(&new, None);

    // A failed partition is no failing fetch, although the link still fetches another.
    old.ok("topic create u --partitions 3");
    new.await_status("u", "state", "mirroring");
    old.ok("topic delete t");
    wait_until("only the failed mirror is reported", || {
        let status = new.ok("cluster status");
        status.contains("no longer mirrors t-") && !status.contains("cannot copy")
    });
}

#[test]
fn changed_source_stops_the_partition_until_a_confirmed_resync() {
    let ((_source, old), (target, new)) = (Broker::start(""), Broker::start(""));
    old.produce("recreated", "a");
    old.produce("deleted", "a");
    new.follow_book("Mirror", &old);
    new.ok("link pause old");
    old.ok("topic delete recreated deleted");
    old.produce("recreated", "x y z");
    old.ok("topic trim recreated -p 0 --before-offset 2");
    new.ok("link resume old");

    new.await_status("recreated", "cause", "topic_recreated");
    new.await_status("deleted", "cause", "topic_deleted");
    target.await_metric(r#"state="failed",cause="topic_recreated"} 1"#);
    target.await_metric(r#"condition{kind="mirror_failed"} 1"#);
    assert!(http(&target.node.site, "/").contains("failed: the topic was recreated"));
    assert_eq!(column(&new.ok("link list"), "STATE"), ["failed"]);
    new.fails("link promote old", "does not follow the source");
    new.fails("link resync old", "--accept-data-loss");
    assert_eq!(new.read("recreated"), "a");
    new.fails("link resync old --accept-data-loss", "does not offer all");
    assert_eq!(new.assert_mirrors(&old, "recreated", 0), 1);
    assert_eq!(new.read("deleted"), "a");
}

#[test]
fn gap_that_is_too_short_for_its_aborts_deletes_nothing_until_a_resync() {
    let ((_source, old), (_target, new)) = (Broker::start(""), Broker::start(""));
    old.produce("t", "a");
    for id in ["one", "two"] {
        Writer::new(&old, "t", Some(id)).write("open");
    }
    new.ok(&format!("link create old --source {}", old.servers()));
    new.assert_mirrors(&old, "t", 0);
    new.ok("link pause old");
    old.produce("t", "skipped");
    old.ok("topic trim t --all");
    old.produce("t", "b");
    new.ok("link resume old");

    new.await_status("t", "cause", "compacted");
    assert_eq!(new.read("t"), "a");
    new.ok("link resync old --accept-data-loss");
    assert_eq!(new.assert_mirrors(&old, "t", 0), 1);
}

#[test]
fn registry_reads_its_mirror_and_skips_ids_after_a_failover() {
    let addresses: [_; 2] = free_ports();
    let [(source, old), (_target, new)] =
        addresses.map(|it| Broker::start(&format!("seedlog.schema.registry.listener={it}")));
    let register = |at: usize, kind: &str| {
        let file = source.directory.path().join("schema.avsc");
        fs::write(&file, format!("\"{kind}\"")).unwrap();
        let line = format!(
            "seedlog schema register {kind} {} --json --timeout-ms 2000 --schema-registry http://{}",
            file.display(),
            addresses[at]
        );
        old.shell(&line).map(|it| {
            it.parse::<serde_json::Value>().unwrap()["id"]
                .as_i64()
                .unwrap()
        })
    };
    assert_eq!(register(0, "int"), Ok(1));
    // A read creates `_schemas` here, and the mirror replaces it.
    let list = format!("schema list --schema-registry http://{}", addresses[1]);
    assert!(!new.ok(&list).contains("int"));
    new.follow_book("Mirror", &old);
    assert!(new.ok(&list).contains("int"));
    assert_eq!(register(0, "float"), Ok(2));
    wait_until("the second schema", || new.ok(&list).contains("float"));
    assert!(register(1, "long").unwrap_err().contains("is a mirror"));
    new.follow_book("Fail over", &old);
    assert_eq!(register(1, "int"), Ok(1));
    assert!(register(1, "long").unwrap() > 100);

    // A registry with schemas keeps its topic, and still takes more.
    let back = old.ok(&format!("link create back --source {}", new.servers()));
    assert!(back.contains("The registry here has schemas"), "{back}");
    assert_eq!(register(0, "double"), Ok(3));
}

#[test]
fn secrets_stay_in_the_links_file() {
    let (files, directory, [plain, secure]) = (Certificates::generate(), temp_dir(), free_ports());
    let settings = format!(
        "listeners=PLAINTEXT://{plain},SASL_SSL://{secure}\nsasl.enabled.mechanisms=PLAIN\n{}listener.name.sasl_ssl.plain.sasl.jaas.config={}",
        files.key_store("node"),
        jaas(
            "PLAIN",
            "link",
            PASSWORD,
            &format!("user_link=\"{PASSWORD}\"")
        )
    );
    let (_source, old) = (
        Site::with(directory.path(), plain, &settings).start(),
        Side(vec![plain]),
    );
    let recordings = files.directory().join("recordings");
    let (mut target, new) = Broker::start(&format!(
        "seedlog.link.config.dir={}\nseedlog.record.dir={}",
        files.directory().display(),
        recordings.display()
    ));
    let write = |password: &str| {
        let settings = files.client("SASL_SSL", &login("PLAIN", "link", password));
        fs::write(
            files.directory().join("old.properties"),
            format!("bootstrap.servers={secure}\n{settings}{PASSWORD}\n"),
        )
        .unwrap();
    };
    old.produce("t", "a");
    write(PASSWORD);
    new.ok("link create old");
    new.assert_mirrors(&old, "t", 0);

    new.ok(&format!("link alter old --source {secure}"));
    new.await_status(
        "t",
        "error",
        "old.properties exists, so the link must have no --source",
    );
    write(&format!("{PASSWORD}-old"));
    new.ok("link alter old --source ''");
    wait_until("the login fails", || {
        new.ok("link status old").contains("Authentication failed")
    });
    write(PASSWORD);
    old.produce("t", "b");
    assert_eq!(new.assert_mirrors(&old, "t", 0), 2);

    assert!(target.node.stop().success());
    assert_absent(target.directory.path(), PASSWORD);
    let recording = fs::read_dir(recordings)
        .unwrap()
        .map(|it| it.unwrap().path())
        .find(|it| it.extension().is_some_and(|it| it == "rec"))
        .unwrap();
    let (mut reader, mut bytes) = (
        Reader::new(fs::File::open(&recording).unwrap()).unwrap(),
        Vec::new(),
    );
    while let Some(entry) = reader.next_entry().unwrap() {
        entry.encode(&mut bytes);
    }
    let recorded = String::from_utf8_lossy(&bytes);
    assert!(recorded.contains("Authentication failed") && !recorded.contains(PASSWORD));
    new.ok(&format!("replay {}", recording.display()));
}

#[test]
fn commands_need_valid_input_and_cluster_rights() {
    let (_node, new) = Broker::start(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true",
    );
    new.fails("link create ../old", "A link's name");
    new.fails("link create old --topics '('", "not a regular expression");
    new.fails("link create old --source nowhere", "needs a port");
    new.fails("link failover old", "there is no link");
    new.produce("t", "a");
    commit(new.0[0], "t", 1);
    new.ok("acl add admin --cluster --operation all --force");
    for line in ["link create old --dry-run", "link pause old", "link list"] {
        new.fails(line, "CLUSTER_AUTHORIZATION_FAILED");
    }
    let as_link = OffsetCommitRequestData {
        group_id: text("g"),
        topics: vec![
            OffsetCommitRequestTopic::default()
                .with_name(text("t"))
                .with_partitions(vec![Default::default()]),
        ],
        ..Default::default()
    }
    .with_payload(&SyncStamp::default());
    let response = Connection::to(new.0[0]).call(9, &as_link).unwrap();
    assert_eq!(
        response.topics[0].partitions[0].error_code,
        ErrorCode::ClusterAuthorizationFailed.code()
    );
    Broker::start("seedlog.initial.metadata.version=5")
        .1
        .fails("link create old", "seedlog.metadata.version=6");
}

/// `links.tar.gz` is never regenerated. This test wrote it, with `SEEDLOG_FIXTURE` set to its path.
#[test]
fn stored_mirror_keeps_its_producers_and_offsets_apart() {
    let ((_source, old), (mut target, new)) = (
        Broker::start(""),
        Broker::start("metadata.log.max.record.bytes.between.snapshots=1024"),
    );
    old.ok("topic create t --config retention.ms=-1");
    Writer::new(&old, "t", None).write("a");
    commit(old.0[0], "t", 1);
    new.follow_book("Mirror", &old);
    Writer::new(&old, "t", Some("id")).write("open");
    new.await_status("t", "end_offset", 2);
    new.ok("link pause old");
    assert!(target.node.stop().success());
    let data = target.node.site.log_dir();
    let tar =
        |command: &mut Command| assert!(command.current_dir(&data).status().unwrap().success());
    if let Some(archive) = env::var_os("SEEDLOG_FIXTURE") {
        tar(Command::new("tar")
            .args(["--numeric-owner", "-czf"])
            .arg(archive)
            .arg("."));
    }
    for is_archived in [false, true] {
        if is_archived {
            fs::remove_dir_all(&data)
                .and_then(|()| fs::create_dir(&data))
                .unwrap();
            tar(Command::new("tar")
                .arg("-xzf")
                .arg(paths::workspace().join("node/tests/broker/formats/links.tar.gz")));
        }
        target.node.start();
        new.fails("produce -t t --no-idempotence", "POLICY_VIOLATION");
        assert_eq!(committed(new.0[0]), Some(1));
        new.ok("link failover old");
        let mut writer = Writer::new(&new, "t", None);
        assert_eq!((writer.state.producer_id, writer.write("b")), (0, 3));
        target.node.kill();
        target.node.start();
        writer.state.base_sequence = 0;
        assert_eq!(writer.write("b"), 3, "a retry");
        assert_eq!(new.read("t"), "a b");
        target.node.kill();
    }
}
