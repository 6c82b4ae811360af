//! Steps of the tiered storage tests that work with any store.

use std::{
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_core::protocol::messages::{
    ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic,
};

use crate::{
    application::wait_until,
    broker::Site,
    features::{eventually, text},
    paths,
    raw::Connection,
};

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

const QUICK: &str = "remote.log.manager.task.interval.ms=100\nseedlog.remote.upload.max.wait.ms=400\n\
    seedlog.remote.sweep.interval.ms=1000\nlog.retention.check.interval.ms=100\ngroup.initial.rebalance.delay.ms=0\n\
    offsets.topic.num.partitions=2\ntransaction.state.log.num.partitions=2\n";

/// What a node needs to reach a store.
#[derive(Debug, Default)]
pub struct Store {
    pub url: String,
    /// Further lines of `server.properties`.
    pub settings: String,
    pub environment: Vec<(&'static str, PathBuf)>,
}

impl Store {
    pub fn directory(path: &Path) -> Self {
        fs::create_dir_all(path).expect("a directory below target/ can be created");
        Self {
            url: format!("file://{}", path.display()),
            ..Self::default()
        }
    }

    /// Configures a node as the book does, with short intervals.
    pub fn attach(&self, site: &mut Site) {
        site.configure(&format!("{QUICK}{}", self.settings));
        site.set_environment(&self.environment);
        let script = format!("STORE='{}'\n{}", self.url, block("Configure", 0));
        shell(site, site.address(), &script).expect("the settings are appended");
    }

    /// Sets up a single node with this store.
    pub fn node(&self, dir: &Path) -> Site {
        let mut site = Site::standalone(dir, "");
        self.attach(&mut site);
        site
    }
}

/// Runs a script in a node's directory. Returns its standard output, or after a failure its standard error.
pub fn shell(site: &Site, bootstrap: SocketAddr, script: &str) -> Result<String, String> {
    let output = Command::new("sh")
        .arg("-euc")
        .arg(format!("seedlog() {{ \"$0\" \"$@\"; }}\n{script}"))
        .arg(
            env::current_dir()
                .expect("a working directory")
                .join(paths::binary()),
        )
        .current_dir(&site.dir)
        .envs(site.environment())
        .env("SEEDLOG_BOOTSTRAP_SERVER", bootstrap.to_string())
        .output()
        .expect("sh runs");
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Returns the `sh` block with this index under a heading of the book's page.
fn block(heading: &str, index: usize) -> String {
    let page = paths::workspace().join("book/src/operations/tiered-storage.md");
    let page = fs::read_to_string(page).expect("the page exists");
    let section = page.split("\n## ").find(|it| it.starts_with(heading));
    let block = section.and_then(|it| it.split("```sh\n").nth(index + 1)?.split("```").next());
    block.expect("the page has this block").to_owned()
}

/// Restores a cluster on an empty node, once the report has all `expected` texts.
pub fn restore(site: &Site, expected: &[&str]) {
    let run = |index| shell(site, site.address(), &block("Restore", index));
    wait_until(&format!("a report with {expected:?}"), || {
        let report = run(0);
        println!("{report:?}");
        report.is_ok_and(|report| expected.iter().all(|it| report.contains(it)))
    });
    assert!(!site.log_dir().join("meta.properties").exists());
    run(1).expect("the restore succeeds");
}

/// Sends ListOffsets for partition 0, until one of the brokers responds as its leader.
pub fn offset(brokers: &[SocketAddr], topic: &str, timestamp: i64) -> i64 {
    offset_in(brokers, (topic, 0), timestamp)
}

/// Like [`offset`], for any partition.
pub fn offset_in(brokers: &[SocketAddr], (topic, index): (&str, i32), timestamp: i64) -> i64 {
    let topic = ListOffsetsTopic::default()
        .with_name(text(topic))
        .with_partitions(vec![
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_timestamp(timestamp),
        ]);
    let request = ListOffsetsRequestData::default()
        .with_replica_id(-1)
        .with_timeout_ms(30_000)
        .with_topics(vec![topic]);
    eventually(&format!("the offset for timestamp {timestamp}"), || {
        brokers.iter().find_map(|address| {
            let response = Connection::open(*address).ok()?.call(11, &request).ok()?;
            let partition = &response.topics[0].partitions[0];
            (partition.error_code == 0).then_some(partition.offset)
        })
    })
}

/// Runs every command of the book's page on an empty store.
pub fn follow_the_book(dir: &Path, store: &Store) {
    let [old, new] = ["old", "new"].map(|name| store.node(&dir.join(name)));
    let process = old.start();
    let output = shell(&old, process.address(), &block("Tier", 0)).expect("a tiered topic");
    assert!(output.contains("\n1\n2\n3\n"), "{output}");
    restore(&new, &["orders-0: offsets 0 to 999,", "Offsets: 1,"]);
    process.kill();

    let process = new.start();
    let run = |heading: &str, index| {
        shell(&new, process.address(), &block(heading, index)).expect(heading)
    };
    let start = || offset(process.addresses(), "orders", EARLIEST);
    assert_eq!(offset(process.addresses(), "orders", LATEST), 1000);
    let bounded = format!("{} --timeout-ms 30000", block("Restore", 2).trim_end());
    assert_eq!(
        shell(&new, process.address(), &bounded).as_deref(),
        Ok("4\n5\n6\n")
    );
    run("Disable", 0);
    assert_eq!(
        Connection::to(process.address()).values("orders").len(),
        1000
    );
    run("Disable", 1);
    wait_until("the log to start at the local tail", || start() == 1000);
}
