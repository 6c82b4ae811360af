//! Startup preserves foreign files in the log directory, and never bootstraps a second cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::{Process, Site, free_ports},
    node::start_all,
    preload::{self, HEADLESS_NAME},
    tools,
};

use crate::{
    observe,
    raw::Connection,
    scenarios::Setting,
    trio::{TOPIC, Trio},
};

const METADATA_LOG: &str = "__cluster_metadata-0";

/// Returns every file below a directory with its content, and every directory with none.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("the directory exists") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.append(&mut contents(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

fn write(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().expect("a parent")).expect("a directory can be created");
    fs::write(path, content).expect("a file can be written");
}

fn rename(from: &Path, to: &Path) {
    fs::rename(from, to).expect("the entry can be moved");
}

#[track_caller]
fn assert_rejected(site: &Site, status: i32, reason: &str) {
    let before = contents(&site.log_dir());
    let (code, log) = site.start_rejected();
    assert!(
        code == Some(status) && log.contains(reason),
        "{code:?}: {log}"
    );
    assert!(
        contents(&site.log_dir()) == before,
        "the rejected start changed the directory"
    );
}

/// Writes and reads 100 records with franz-go.
pub(crate) struct Records(pub(crate) Applications);

impl Records {
    pub(crate) fn new(setting: &Setting, brokers: &[SocketAddr]) -> Self {
        let tools = tools::install("client-tools", "clients");
        Self(Applications::new(
            &tools,
            brokers,
            &setting.dir.join("clients"),
        ))
    }

    fn values(prefix: &str) -> Vec<String> {
        (0..100)
            .map(|number| format!("{prefix}{number:03}"))
            .collect()
    }

    pub(crate) fn produce(&self, prefix: &str) {
        self.0
            .start("franz-go", "produce", &[TOPIC])
            .feed(&Self::values(prefix));
    }

    /// Checks that a group receives exactly the records of one prefix, and commits them.
    pub(crate) fn consume(&self, group: &str, prefix: &str) {
        let mut member = self.0.start("franz-go", "consume", &[TOPIC, group]);
        wait_until("100 records", || member.deliveries().len() >= 100);
        member.stop();
        let mut values: Vec<String> = member.deliveries().into_iter().map(|it| it.value).collect();
        values.sort();
        assert_eq!(values, Self::values(prefix));
    }
}

fn fill(setting: &Setting, site: &Site) -> (Process, Records) {
    let (node, records) = (site.start(), Records::new(setting, &[site.address()]));
    let created = Connection::to(site.address()).create_replicated(TOPIC, (3, 1), &[]);
    assert_eq!(created.expect("a response"), 0);
    records.produce("a");
    (node, records)
}

pub(crate) fn foreign_directories(setting: &Setting) -> String {
    let site = Site::new(&setting.dir.join("node"), None, "file.delete.delay.ms=0");
    let dir = site.log_dir();
    let mut foreign = vec![
        "backup-do-not-delete",
        "backup-2024",
        "load-0.old-delete",
        "load-00",
    ];
    let truncated = format!("load-0.{}-truncated", "0".repeat(32));
    foreign.push(&truncated);
    for name in foreign.iter().chain(&["notes-0"]) {
        write(&dir.join(name).join("precious"), name);
    }
    let (node, records) = fill(setting, &site);
    assert!(node.stop().success());

    let metadata =
        fs::read(dir.join("load-0/partition.metadata")).expect("the partition has an id");
    write(&dir.join("copy-2025/partition.metadata"), metadata);
    write(
        &dir.join("gone-0/partition.metadata"),
        "version: 0\ntopic_id: u8K8Zwj-6lyMeZW4dkhkFg",
    );
    let deleted = dir.join(format!("old-0.{}-delete", "a".repeat(32)));
    write(&deleted.join("00000000000000000000.log"), "");
    foreign.push("copy-2025");
    let all = || {
        foreign
            .iter()
            .map(|name| contents(&dir.join(name)))
            .collect::<Vec<_>>()
    };
    let before = all();
    let node = site.start();
    wait_until("Seedlog's own leftovers to go", || {
        !deleted.exists() && !dir.join("gone-0").exists()
    });
    records.consume("group", "a");

    // A topic that needs the name of a foreign directory must not take its files along when it is deleted.
    let mut client = Connection::to(site.address());
    client.await_topic("notes");
    records
        .0
        .start("franz-go", "produce", &["notes"])
        .feed(&["one".to_owned()]);
    assert_eq!(client.delete_topic("notes").expect("a response"), 0);
    wait_until("the deletion", || !dir.join("notes-0").exists());
    assert!(node.stop().success());
    assert!(all() == before, "a foreign directory has changed");
    let kept = contents(&dir)
        .into_iter()
        .find(|(_, content)| content == b"notes-0");
    let (path, _) = kept.expect("the file is kept");
    assert!(
        path.to_string_lossy().ends_with("-stray/precious"),
        "{path:?}"
    );
    format!("{} directories untouched", foreign.len())
}

pub(crate) fn rejected(setting: &Setting) -> String {
    let site = Site::new(&setting.dir.join("node"), None, "");
    let (node, records) = fill(setting, &site);
    assert!(node.stop().success());
    let (dir, elsewhere) = (site.log_dir(), setting.dir.join("node/elsewhere"));
    assert!(dir.join(".kafka_cleanshutdown").exists());
    // Kafka removes its lock file when it stops.
    fs::remove_file(dir.join(".lock")).expect("there is a lock file");

    site.configure("node.id=7\ncontroller.quorum.voters=7@127.0.0.1:0");
    assert_rejected(&site, 1, "belongs to node 1");
    site.configure("node.id=1\ncontroller.quorum.voters=1@127.0.0.1:0");

    let (log, meta) = (dir.join(METADATA_LOG), dir.join("meta.properties"));
    rename(&log, &elsewhere);
    assert_rejected(&site, 1, "is missing or empty, but load-0");
    write(&log.join("00000000000000000000.log"), "");
    assert_rejected(&site, 1, "is missing or empty, but load-0");
    write(&log.join("00000000000000000000.log"), "records");
    write(
        &log.join("00000000000000000009-0000000001.checkpoint.deleted"),
        "",
    );
    write(
        &log.join("quorum-state"),
        r#"{"leaderId":1,"leaderEpoch":2,"votedId":-1,"data_version":0}"#,
    );
    assert_rejected(&site, 1, "Apache Kafka");
    fs::remove_dir_all(&log).expect("the directory can be removed");
    rename(&meta, &elsewhere.join("meta"));
    let backup = dir.join("meta.properties.backup");
    rename(&backup, &elsewhere.join("backup"));
    assert_rejected(&site, 1, "meta.properties is missing");
    rename(&elsewhere.join("meta"), &meta);
    rename(&elsewhere.join("backup"), &backup);
    rename(&elsewhere, &log);

    let _node = site.start();
    assert!(observe::log(&site).contains("found clean-shutdown marker"));
    records.consume("group", "a");
    "five rejected starts, then a clean one".to_owned()
}

pub(crate) fn all_metadata_logs_missing(setting: &Setting) -> String {
    let mut trio = Trio::new(&setting.dir, setting.session_timeout_ms, None);
    trio.begin();
    let records = Records::new(setting, &trio.addresses());
    records.produce("a");
    trio.kill(&[1, 2, 3]);
    for id in 1..=3 {
        let site = trio.site_mut(id);
        let (log, elsewhere) = (
            site.log_dir().join(METADATA_LOG),
            site.log().with_file_name("elsewhere"),
        );
        rename(&log, &elsewhere);
        assert_rejected(site, 1, "is missing or empty");
        rename(&elsewhere, &log);
    }
    trio.start(&[1, 2, 3]);
    records.consume("group", "a");
    "no voter starts without its metadata log".to_owned()
}

pub(crate) fn headless_service(setting: &Setting) -> String {
    let [client, controller] = free_ports().map(|address| address.port());
    let mut sites = [1, 2, 3].map(|id| {
        let settings = format!(
            "node.id={id}\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://127.0.0.{id}:{client},CONTROLLER://127.0.0.{id}:{controller}\n\
             controller.quorum.bootstrap.servers={HEADLESS_NAME}:{controller}"
        );
        let address = SocketAddr::from(([127, 0, 0, id], client));
        Site::with(&setting.dir.join(format!("node-{id}")), address, &settings)
    });
    for site in &mut sites {
        preload::install(site);
        assert_rejected(
            site,
            2,
            "controller.quorum.bootstrap.servers: headless.test",
        );
    }
    // The remedy works, and the members of a cluster may use the shared name.
    let each = [1, 2, 3]
        .map(|id| format!("127.0.0.{id}:{controller}"))
        .join(",");
    for servers in [each, format!("{HEADLESS_NAME}:{controller}")] {
        for site in &sites {
            site.configure(&format!("controller.quorum.bootstrap.servers={servers}"));
        }
        let _nodes = start_all(sites.each_ref(), std::time::Duration::from_mins(2));
        wait_until("three brokers", || {
            Connection::to(sites[0].address())
                .brokers()
                .is_ok_and(|count| count == 3)
        });
    }
    let cluster_id = |site: &Site| {
        let meta = fs::read_to_string(site.log_dir().join("meta.properties")).expect("an identity");
        meta.lines()
            .find(|line| line.starts_with("cluster.id="))
            .expect("a cluster id")
            .to_owned()
    };
    assert_eq!(
        sites.iter().map(cluster_id).collect::<BTreeSet<_>>().len(),
        1
    );
    "rejected on three nodes; one cluster with a list".to_owned()
}
