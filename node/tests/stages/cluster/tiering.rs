//! Tiered storage on a real S3 server.

use std::{fs, path::Path, thread, time::Duration};

use seedlog::client::{self, Record, connect};
use seedlog_test_support::{
    application::wait_until,
    client::{Client as _, Consume, Start},
    features,
    program::Program,
    tiering::{self, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST},
    tools,
};

use crate::{
    observe::{self, HTTP},
    raw::{Batch, Connection},
    recovery::await_whole,
    scenarios::{Scenario, Setting},
    seaweedfs::{SECRET, SeaweedFs},
    trio::{TOPIC, Trio},
};

pub(crate) const ALL: [(&str, Scenario); 2] = [
    ("tiered book page", book_page),
    ("tiered faults and restore", faults_and_restore),
];

const NODES: [usize; 3] = [1, 2, 3];
const LOCAL_BYTES: usize = 1 << 20;
const VALUE_BYTES: usize = 10_000;

struct Cluster {
    trio: Trio,
    /// The values of committed transactions, without their padding.
    committed: Vec<String>,
}

fn book_page(setting: &Setting) -> String {
    let server = SeaweedFs::new(&setting.dir.join("store"));
    tiering::follow_the_book(&setting.dir, &server.store());
    "the commands run as printed".to_owned()
}

fn faults_and_restore(setting: &Setting) -> String {
    let tools = tools::install("client-tools", "clients");
    let mut server = SeaweedFs::new(&setting.dir.join("store"));
    let mut cluster = Cluster::start(setting, &server);
    cluster.kill_leader();
    cluster.assert_group_resumes(0);
    cluster.outage(&mut server);
    cluster.kill_leader();
    cluster.kill_leader();
    cluster.await_tiered();
    assert!(cluster.committed.len() * VALUE_BYTES > 10 * LOCAL_BYTES);
    cluster.assert_clients_read(&tools, &setting.dir);

    cluster.restore();
    cluster.assert_group_resumes(100);
    cluster.produce(|_| {});
    cluster.await_tiered();
    cluster.assert_clients_read(&tools, &setting.dir);
    for id in NODES {
        let listing = cluster.run(&format!("config list --broker {id} --all"));
        let site = cluster.trio.site_mut(id);
        for text in [listing, site.read_log(), observe::http(site, "/metrics")] {
            assert!(!text.contains(SECRET), "node {id} shows the secret");
        }
    }
    format!(
        "three clients read {} records exactly once",
        cluster.committed.len()
    )
}

/// Writes 3 MB, of which every fourth transaction aborts, and returns the committed values.
#[tokio::main(flavor = "current_thread")]
async fn transact(bootstrap: &str, round: usize) -> client::Result<Vec<String>> {
    let client = connect(bootstrap)?;
    let mut producer = client.transactional_producer("writer").await?;
    let mut committed = Vec::new();
    for number in 0..30 {
        let outcome = if number % 4 == 2 { "abort" } else { "commit" };
        let values: Vec<String> = (0..10)
            .map(|at| format!("{outcome}-{round}-{number}-{at}"))
            .collect();
        let mut transaction = producer.begin().await?;
        let ended = async {
            for value in &values {
                transaction
                    .send(Record::new(TOPIC, format!("{value:VALUE_BYTES$}")))
                    .await?;
            }
            // An abort drops the records that are not sent yet.
            tokio::time::sleep(Duration::from_millis(30)).await;
            if outcome == "abort" {
                transaction.abort().await
            } else {
                transaction.commit().await
            }
        }
        .await;
        match ended {
            Ok(()) if outcome == "commit" => committed.extend(values),
            Ok(()) | Err(client::Error::Aborted(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(committed)
}

impl Cluster {
    fn start(setting: &Setting, server: &SeaweedFs) -> Self {
        let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, HTTP);
        for id in NODES {
            server.store().attach(trio.site_mut(id));
        }
        trio.start(&NODES);
        let bytes = LOCAL_BYTES.to_string();
        trio.create(
            TOPIC,
            1,
            &[
                ("remote.storage.enable", "true"),
                ("segment.bytes", &bytes),
                ("local.retention.bytes", &bytes),
            ],
        );
        let mut cluster = Self {
            trio,
            committed: Vec::new(),
        };
        cluster.produce(|_| {});
        cluster
    }

    fn bootstrap(&self) -> String {
        NODES
            .map(|id| self.trio.addresses()[id - 1].to_string())
            .join(",")
    }

    fn offset(&self, timestamp: i64) -> i64 {
        tiering::offset(&self.trio.addresses(), TOPIC, timestamp)
    }

    fn run(&mut self, line: &str) -> String {
        let site = self.trio.site_mut(1);
        tiering::shell(site, site.address(), &format!("seedlog {line}")).expect(line)
    }

    /// Returns the sum of a metric's series on the leader.
    fn metric(&mut self, name: &str) -> Option<u64> {
        let leader = self.trio.leader(0);
        let metrics = observe::http(self.trio.site_mut(leader), "/metrics");
        let series = metrics
            .lines()
            .filter(|it| it.split([' ', '{']).next() == Some(name));
        series
            .filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok())
            .reduce(|sum, it| sum + it)
    }

    /// Returns the base offsets of a node's segments.
    fn segments(&mut self, id: usize) -> Vec<i64> {
        let entries = fs::read_dir(self.trio.site_mut(id).partition(TOPIC, 0));
        let entries = entries.expect("the node has a replica").flatten();
        entries
            .filter_map(|it| it.file_name().to_str()?.strip_suffix(".log")?.parse().ok())
            .collect()
    }

    /// Runs transactions, with a fault among them.
    fn produce(&mut self, fault: impl FnOnce(&mut Trio)) {
        let (bootstrap, round, end) = (self.bootstrap(), self.committed.len(), self.offset(LATEST));
        let producer = thread::spawn(move || transact(&bootstrap, round));
        wait_until("a segment of new records", || {
            producer.is_finished() || self.offset(LATEST) > end + 120
        });
        fault(&mut self.trio);
        let committed = producer
            .join()
            .expect("no panic")
            .expect("every transaction ends");
        assert!(!committed.is_empty(), "no transaction committed");
        self.committed.extend(committed);
    }

    fn kill_leader(&mut self) {
        let leader = self.trio.leader(0);
        self.produce(|trio| trio.kill(&[leader]));
        self.trio.start(&[leader]);
        await_whole(&self.trio);
    }

    fn await_tiered(&mut self) {
        // A commit is acknowledged before its marker is written.
        wait_until("the last marker", || {
            self.run("transaction open --json").trim() == "[]"
        });
        wait_until("the uploads", || {
            self.offset(EARLIEST_PENDING_UPLOAD) == self.offset(LATEST)
        });
        for id in NODES {
            wait_until("local retention", || self.segments(id).len() <= 3);
        }
        wait_until("the remote size", || {
            self.metric("seedlog_remote_log_bytes") > Some(0)
        });
    }

    fn outage(&mut self, server: &mut SeaweedFs) {
        self.await_tiered();
        assert_eq!(self.metric("seedlog_remote_store_up"), Some(1));
        self.produce(|_| server.kill());
        wait_until("the failure's metric and log line", || {
            let leader = self.trio.leader(0);
            let log = self.trio.site_mut(leader).read_log();
            log.lines()
                .any(|it| it.contains("tiered storage failed") && it.contains("PUT "))
                && self.metric("seedlog_remote_store_up") == Some(0)
        });
        let local_start = self.offset(EARLIEST_LOCAL);
        assert!(local_start > 0);
        self.produce(|_| {});
        assert_eq!(self.offset(EARLIEST_LOCAL), local_start);
        assert!(self.metric("seedlog_remote_upload_lag_records") > Some(0));

        // Without the store, the new replica can only have fetched the local tail.
        let follower = self.trio.leader(0) % 3 + 1;
        self.trio.kill(&[follower]);
        self.trio.replace_disk(follower);
        self.trio.start(&[follower]);
        await_whole(&self.trio);
        wait_until("a replica of the local tail", || {
            self.segments(follower).into_iter().min() == Some(local_start)
        });

        server.start();
        self.await_tiered();
    }

    /// Reads all batches, with the aborted ones and the markers.
    fn batches(&self) -> Vec<Batch> {
        let (end, mut batches) = (self.offset(LATEST), Vec::new());
        self.trio.wait_for("the whole log", || {
            let mut leader = Connection::to(self.trio.addresses()[self.trio.leader(0) - 1]);
            let next = batches.last().map_or(0, Batch::next_offset);
            batches.extend(Batch::split(&leader.fetch(TOPIC, 0, next, 0).ok()?.records));
            (next >= end).then_some(())
        });
        batches
    }

    fn restore(&mut self) {
        let (before, address) = (self.batches(), self.trio.addresses()[0]);
        assert!(
            before
                .iter()
                .flat_map(Batch::values)
                .any(|it| it.starts_with(b"abort"))
        );
        let uploaded = format!("{TOPIC}-0: offsets 0 to {},", self.offset(LATEST) - 1);
        let old_producer = features::producer_id(address);
        self.trio.kill(&NODES);
        for id in NODES {
            self.trio.replace_disk(id);
        }
        tiering::restore(self.trio.site_mut(1), &[&uploaded]);
        self.trio.start(&[1]);
        self.trio.start(&[2, 3]);
        await_whole(&self.trio);
        wait_until("a healthy cluster", || observe::check(address).is_ok());
        assert!(self.batches() == before, "the restored log differs");
        assert!(features::producer_id(address) > old_producer + 1_000_000);
    }

    /// Consumes and commits a hundred records.
    fn assert_group_resumes(&mut self, from: usize) {
        let output = self.run(&format!("consume {TOPIC} -g readers --from-beginning --isolation-level read_committed -n 100 --timeout-ms 30000"));
        let values: Vec<&str> = output.split_whitespace().collect();
        assert_eq!(values, &self.committed[from..from + 100]);
    }

    fn assert_clients_read(&self, tools: &Path, logs: &Path) {
        let job = Consume {
            is_read_committed: true,
            ..Consume::of(TOPIC, 0, Start::Offset(0), self.committed.len())
        };
        let programs = Program::all(tools, &self.bootstrap(), logs).into_iter();
        for mut program in programs.filter(|it| it.name() != "kafka-python") {
            let name = program.name();
            let records = program.consume(&job).expect(name);
            let values: Vec<&str> = records
                .iter()
                .map(|it| it.value.as_deref().unwrap_or_default().trim_end())
                .collect();
            assert_eq!(values, self.committed, "{name}");
            // Only a marker follows, so there is no duplicate after the count either.
            assert_eq!(
                records.last().and_then(|it| it.offset),
                Some(self.offset(LATEST) - 2),
                "{name}"
            );
        }
    }
}
