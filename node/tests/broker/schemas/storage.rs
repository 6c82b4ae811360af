//! The topic `_schemas`: its owner, and its state after a kill, a takeover, a restore and a replay.

use std::{fs, io::Write, net::TcpStream};

use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord},
    protocol::ErrorCode,
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site},
    data::now_ms,
    paths::{temp_dir, workspace},
    raw::Connection,
    tiering::{Store, restore, shell},
    trio::{Trio, metadata_of},
};
use serde_json::{Map, Value};

use super::{Client, ON, address_and_order};
use crate::replay::{recordings, reproduced};

const TOPIC: &str = "_schemas";

/// The highest id belongs to a schema that is deleted permanently.
const CHANGES: &str = r#"POST /subjects/a/versions int => id 1
    POST /subjects/a/versions long => id 2
    POST /subjects/b/versions boolean => id 3
    DELETE /subjects/a/versions/1 => 1
    DELETE /subjects/b => [1]
    DELETE /subjects/b?permanent=true => [1]
    PUT /config/a {"compatibility":"FULL"} => ok
    PUT /mode/imported {"mode":"IMPORT"} => ok"#;

const STATE: &str = r#"GET /subjects?deleted=true => ["a"]
    GET /subjects/a/versions => [2]
    GET /schemas/ids/1/schema => "int"
    POST /subjects/a/versions long => id 2
    GET /schemas/ids/3 => error 40403
    GET /config/a => {"compatibilityLevel":"FULL"}
    POST /subjects/imported/versions string@3 => error 42205 once named"#;

/// Creates the topic as another registry would.
fn create_topic(broker: &Process, partitions: i32) -> Connection {
    let mut connection = Connection::to(broker.address());
    let configs = [("cleanup.policy", "compact")];
    assert_eq!(
        connection
            .create_topic(TOPIC, partitions, &configs)
            .unwrap(),
        0
    );
    connection.await_topic(TOPIC);
    connection
}

/// Returns the error code.
fn produce(connection: &mut Connection, key: &str, value: Option<&str>) -> i16 {
    let mut batch = BatchBuilder::new(Compression::None);
    let record = NewRecord {
        timestamp: now_ms(),
        key: Some(key.as_bytes()),
        value: value.map(str::as_bytes),
        headers: &[],
    };
    batch.append(&record).unwrap();
    let batches = [(0, batch.build().unwrap().to_vec())];
    connection.produce(TOPIC, -1, &batches).unwrap()[0].error
}

#[test]
fn state_and_deleted_ids_survive_kills_and_compaction() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), &format!("{ON}log.cleaner.backoff.ms=50"));
    let broker = site.start();
    Client::of(&site).check(CHANGES);
    broker.kill();

    let broker = site.start();
    Client::of(&site).check(STATE);
    let mut connection = Connection::to(broker.address());
    let has_deleted_schema = |connection: &mut Connection| {
        let batches = connection.read_after_start(TOPIC, 0, 0).unwrap();
        batches
            .iter()
            .any(|it| String::from_utf8_lossy(&it.bytes).contains("boolean"))
    };
    assert!(has_deleted_schema(&mut connection));
    connection.configure_topic(TOPIC, "max.compaction.lag.ms", "1");
    wait_until("compaction", || !has_deleted_schema(&mut connection));
    broker.kill();

    let (_broker, client) = (site.start(), Client::of(&site));
    client.check(STATE);
    client.check("POST /subjects/b/versions string => id 4");
}

#[test]
fn clients_may_write_to_the_topic_only_while_the_registry_is_off() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let broker = site.start();
    assert_eq!(
        produce(&mut create_topic(&broker, 1), "not JSON", Some("{")),
        0
    );
    broker.kill();

    site.configure(ON);
    let broker = site.start();
    Client::of(&site).check("POST /subjects/a/versions int => id 1");
    let (mut connection, rejected) = (
        Connection::to(broker.address()),
        ErrorCode::InvalidTopicException.code(),
    );
    assert_eq!(produce(&mut connection, "key", None), rejected);
    assert_eq!(connection.delete_records(TOPIC, 0, 1).unwrap().1, rejected);
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_without_the_setting_has_no_registry_thread_or_topic() {
    for (settings, is_on) in [("", false), (ON, true)] {
        let dir = temp_dir();
        let site = Site::standalone(dir.path(), settings);
        let broker = site.start();
        if is_on {
            Client::of(&site).check("POST /subjects/a/versions int => id 1");
        }
        let threads = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
        let names: String = threads
            .filter_map(|it| fs::read_to_string(it.ok()?.path().join("comm")).ok())
            .collect();
        assert_eq!(
            names.contains("seedlog-schemas") || names.contains("seedlog-parser"),
            is_on,
            "{names}"
        );
        assert_eq!(site.partition(TOPIC, 0).exists(), is_on);
    }
}

#[test]
fn a_takeover_from_karapace_keeps_its_responses_and_its_deleted_ids() {
    let fixture = workspace().join("node/tests/stages/registry/karapace");
    let read = |name| fs::read_to_string(fixture.join(name)).unwrap();
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let broker = site.start();
    let (mut connection, mut last_id) = (create_topic(&broker, 1), 0);
    for line in read("schemas.jsonl").lines() {
        let record: Value = serde_json::from_str(line).unwrap();
        let (key, value) = (record["key"].as_str().unwrap(), record["value"].as_str());
        assert_eq!(produce(&mut connection, key, value), 0);
        let id = value.and_then(|it| serde_json::from_str::<Value>(it).ok()?["id"].as_u64());
        last_id = last_id.max(id.unwrap_or(0));
    }
    assert!(broker.stop().success());

    site.configure(ON);
    let (_broker, client) = (site.start(), Client::of(&site));
    let expected: Map<String, Value> = serde_json::from_str(&read("expected.json")).unwrap();
    assert!(expected.len() > 20);
    for (path, response) in expected {
        let mut found = client.call(&format!("GET {path}"));
        if let Some(fields) = found.as_object_mut() {
            // Confluent's responses have these, and Karapace's may not.
            let added = ["guid", "deleted", "subject", "version", "id"];
            fields.retain(|name, value| {
                !response[name].is_null() || !(added.contains(&name.as_str()) || value == "AVRO")
            });
        }
        assert_eq!(found, response, "{path}");
    }
    client.check(&format!(
        "POST /subjects/new/versions boolean => id {}",
        last_id + 1
    ));
}

#[test]
fn a_takeover_logs_what_it_does_not_support() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let broker = site.start();
    let mut connection = create_topic(&broker, 1);
    for (key, value) in [
        (r#"{"keytype":"CONFIG","subject":"a"}"#, r#"{"alias":"b"}"#),
        (
            r#"{"keytype":"SCHEMA","subject":":.eu:a","version":1}"#,
            r#"{"id":1,"schema":"\"long\""}"#,
        ),
    ] {
        assert_eq!(produce(&mut connection, key, Some(value)), 0);
    }
    assert!(broker.stop().success());

    site.configure(ON);
    let _broker = site.start();
    Client::of(&site).check(
        "POST /subjects/b/versions int => id 2
        GET /schemas/ids/1?subject=a => error 40403 another context",
    );
    for item in ["alias in /config/a", "the schemas of context .eu"] {
        wait_until(item, || site.read_log().contains(item));
    }
}

#[test]
fn a_topic_with_several_partitions_is_not_taken_over() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    create_topic(&site.start(), 2);
    site.configure(ON);
    let _broker = site.start();
    Client::of(&site).check("GET /subjects => error 50001 one partition");
}

#[test]
fn a_restore_from_the_object_store_keeps_the_ids_and_skips_those_it_may_lack() {
    let dir = temp_dir();
    let store = Store::directory(&dir.path().join("store"));
    let [old, new] = ["old", "new"].map(|name| store.node(&dir.path().join(name)));
    old.configure(ON);
    new.configure(ON);
    let broker = old.start();
    Client::of(&old).check(CHANGES);
    wait_until("a backup of the last change", || {
        shell(
            &old,
            broker.address(),
            "grep -q IMPORT ../store/backups/*/schemas/*.backup",
        )
        .is_ok()
    });
    restore(&new, &["_schemas: the schema registry"]);
    broker.kill();

    let (_broker, client) = (new.start(), Client::of(&new));
    client.check(STATE);
    client.check("POST /subjects/b/versions string => id 100004");
}

const RESTORE: &str = r#"rm -r "$LOGS"; mv backup "$LOGS"; seedlog recover --log-dir "$LOGS" --restored --accept-data-loss"#;
const BACK_UP: &str = r#"cp -r "$LOGS" backup"#;

fn on_stopped_node(site: &Site, script: &str) {
    shell(
        site,
        site.address(),
        &format!("LOGS='{}'\n{script}", site.log_dir().display()),
    )
    .unwrap();
}

fn run_once(site: &Site, requests: &str) {
    let _broker = site.start();
    Client::of(site).check(requests);
}

#[test]
fn a_restored_node_skips_the_ids_that_its_backup_lacks_once() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), ON);
    let run = |requests| run_once(&site, requests);
    run("POST /subjects/a/versions int => id 1");
    on_stopped_node(&site, BACK_UP);
    run("POST /subjects/b/versions long => id 2");
    on_stopped_node(&site, RESTORE);
    run("POST /subjects/c/versions string => id 100002");
    run(r#"POST /subjects/d/versions boolean => id 100003
        GET /schemas/ids/2 => error 40403
        PUT /mode/b {"mode":"IMPORT"} => ok
        POST /subjects/b/versions long@2 => id 2"#);
}

#[test]
fn a_node_whose_backup_predates_the_registry_skips_ids_once() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), ON);
    assert!(site.start().stop().success());
    assert!(!site.partition(TOPIC, 0).exists());
    on_stopped_node(&site, BACK_UP);
    run_once(&site, "POST /subjects/a/versions int => id 1");
    on_stopped_node(&site, RESTORE);
    run_once(&site, "POST /subjects/b/versions long => id 100001");
    run_once(&site, "POST /subjects/c/versions string => id 100002");
}

#[test]
fn each_truncation_of_the_log_skips_ids_once() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), ON);
    // A clean stop leaves nothing in the journal that would repair the segment.
    let run = |requests: &str| {
        let broker = site.start();
        Client::of(&site).check(requests);
        assert!(broker.stop().success());
    };
    let recover = r#"seedlog recover --log-dir "$LOGS" -t _schemas -p 0 --accept-data-loss"#;
    let segment = site.partition(TOPIC, 0).join("00000000000000000000.log");
    run("POST /subjects/a/versions int => id 1");
    let valid = fs::read(&segment).unwrap();
    on_stopped_node(&site, recover);
    run("POST /subjects/b/versions long => id 2");
    // The second truncation also loses the first skip.
    for id in [100_002, 200_002] {
        fs::write(&segment, &valid).unwrap();
        on_stopped_node(&site, recover);
        run(&format!("POST /subjects/c/versions string => id {id}"));
    }
    run(r#"POST /subjects/d/versions boolean => id 200003
        GET /schemas/ids/1/schema => "int"
        GET /schemas/ids/2 => error 40403
        GET /schemas/ids/100002 => error 40403"#);
}

#[test]
fn a_restored_only_replica_in_a_cluster_skips_the_ids_that_its_backup_lacks() {
    let dir = temp_dir();
    let mut trio = Trio::with(
        dir.path(),
        9_000,
        None,
        &format!("{ON}offsets.topic.replication.factor=1\n"),
    );
    trio.begin();
    Client::of(trio.site_mut(1)).check("POST /subjects/a/versions int => id 1");
    let id = (1..=3)
        .find(|id| trio.site_mut(*id).partition(TOPIC, 0).exists())
        .unwrap();
    for (script, request) in [
        (BACK_UP, "POST /subjects/b/versions long => id 2"),
        (RESTORE, "POST /subjects/c/versions string => id 100002"),
    ] {
        assert!(trio.stop(id).success());
        on_stopped_node(trio.site_mut(id), script);
        trio.start(&[id]);
        Client::of(trio.site_mut(id)).check(request);
    }
}

#[test]
fn an_unclean_election_skips_the_ids_that_the_new_leader_lacks() {
    let dir = temp_dir();
    let settings = format!("{ON}offsets.topic.replication.factor=2\nmin.insync.replicas=1\n");
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings);
    trio.begin();
    Client::of(trio.site_mut(1)).check("POST /subjects/a/versions int => id 1");
    let replicas: Vec<usize> = (1..=3)
        .filter(|id| trio.site_mut(*id).partition(TOPIC, 0).exists())
        .collect();
    let [stale, current] = replicas.try_into().unwrap();
    assert!(trio.stop(stale).success());
    Client::of(trio.site_mut(current)).check("POST /subjects/b/versions long => id 2");
    assert!(trio.stop(current).success());
    trio.start(&[stale]);
    let site = trio.site_mut(stale);
    wait_until("an unclean election", || {
        let _ = shell(
            site,
            site.address(),
            "seedlog cluster elect-leaders --unclean --topic _schemas",
        );
        metadata_of(TOPIC, site.address())
            .is_ok_and(|it| it.partitions[&0].leader == i32::try_from(stale).ok())
    });
    Client::of(site).check("POST /subjects/c/versions string => id 100002");
}

#[test]
fn a_recording_replays_registry_commands() {
    let dir = temp_dir();
    let (site, records) = (
        Site::standalone(dir.path(), ON),
        dir.path().join("recordings"),
    );
    site.configure(&format!("seedlog.record.dir={}", records.display()));
    let broker = site.start();
    Client::of(&site).check(CHANGES);
    assert!(broker.stop().success());
    let output = reproduced(&recordings(&records)[0], "");
    assert!(output.contains(TOPIC), "{output}");
}

#[test]
fn registry_starts_only_when_the_upgrade_is_finalized() {
    let dir = temp_dir();
    let site = Site::standalone(
        dir.path(),
        &format!("{ON}seedlog.initial.metadata.version=4"),
    );
    let (broker, client) = (site.start(), Client::of(&site));
    client.check("POST /subjects/a/versions int => error 50001 seedlog cluster upgrade");
    assert!(
        Connection::to(broker.address())
            .topics()
            .unwrap()
            .is_empty()
    );
    shell(&site, broker.address(), "seedlog cluster upgrade").unwrap();
    wait_until("the new level", || client.call("GET /subjects").is_array());
    client.check("POST /subjects/a/versions int => id 1");
}

#[test]
fn lookup_by_id_does_not_wait_for_a_read_that_cannot_commit() {
    let dir = temp_dir();
    let mut trio = Trio::with(
        dir.path(),
        600_000,
        None,
        &format!("{ON}replica.lag.time.max.ms=600000\n"),
    );
    trio.begin();
    let clients = [1, 2, 3].map(|id| Client::of(trio.site_mut(id)));
    clients
        .iter()
        .for_each(|it| it.check("POST /subjects/a/versions int => id 1"));
    let address = trio.addresses()[0];
    let leader = usize::try_from(
        metadata_of(TOPIC, address).unwrap().partitions[&0]
            .leader
            .unwrap(),
    )
    .unwrap();
    assert_eq!(
        Connection::to(address).delete_topic(TOPIC).unwrap(),
        ErrorCode::PolicyViolation.code()
    );

    // The paused follower stays in the ISR.
    trio.pause(leader % 3 + 1);
    for client in [&clients[leader - 1], &clients[(leader + 1) % 3]] {
        let mut read = TcpStream::connect(client.address).unwrap();
        read.write_all(b"GET /subjects HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .unwrap();
        (0..5).for_each(|_| client.check("GET /schemas/ids/1 => ok"));
    }
}

#[test]
fn references_are_served_below_min_isr_and_append_nothing() {
    let (dir, (address, order)) = (temp_dir(), address_and_order());
    let settings = format!("{ON}offsets.topic.replication.factor=2\nmin.insync.replicas=2\n");
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings);
    trio.begin();
    let client = Client::of(trio.site(1));
    client.check(&format!("POST /subjects/address/versions {address} => ok"));
    let guid = &client.call(&format!("POST /subjects/orders/versions {order}"))["guid"];
    let reads = format!(
        "GET /schemas/ids/2?subject=orders&format=resolved => ok
        GET /schemas/guids/{} => ok
        GET /subjects/address/versions/1?deleted=true => id 1
        GET /subjects/address/versions/1 => id 1",
        guid.as_str().unwrap()
    );
    let leader = metadata_of(TOPIC, trio.addresses()[0]).unwrap().partitions[&0].leader;
    let leader = usize::try_from(leader.unwrap()).unwrap();
    let mut connection = Connection::to(trio.addresses()[leader - 1]);
    let mut batches = || connection.read_all(TOPIC, 0, 0).unwrap().len();
    // The follower learns that the schemas are committed at the latest with these barriers.
    (0..2).for_each(|_| client.check("GET /subjects => ok"));
    let before = batches();
    client.check(&reads);
    assert_eq!(batches(), before);

    assert!(trio.stop(leader).success());
    for site in trio.running() {
        Client::of(site).check(&reads);
    }
}
