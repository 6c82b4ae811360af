//! A replica of a compacted topic is incomplete or stale, returns and leads.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_core::{
    batch::{BatchHeader, Records},
    protocol::messages::{self as m, alter_partition_reassignments_request as alter},
};
use seedlog_test_support::{application::Applications, tools};

use crate::{
    raw::{Batch, Connection},
    scenarios::Setting,
    trio::{TOPIC, Trio},
};

/// A marker stays for as long as its producer is known.
const SETTINGS: &str = "log.cleaner.backoff.ms=200\nproducer.id.expiration.ms=2000\nproducer.id.expiration.check.interval.ms=500\n\
    offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n";

struct Table {
    trio: Trio,
    applications: Applications,
    /// The preferred leader, whose replica becomes incomplete or stale.
    node: usize,
    data: PathBuf,
}

impl Table {
    fn create(setting: &Setting, configs: &[(&str, &str)]) -> Self {
        let tools = tools::install("client-tools", "clients");
        let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, SETTINGS);
        trio.start(&[1, 2, 3]);
        trio.create(
            TOPIC,
            1,
            &[&[("cleanup.policy", "compact")], configs].concat(),
        );
        let node = trio.leader(0);
        Self {
            applications: Applications::new(
                &tools,
                &trio.addresses(),
                &setting.dir.join("clients"),
            ),
            trio,
            node,
            data: setting.dir.join(format!("node-{node}/data")),
        }
    }

    fn send(&self, command: &str, lines: &[impl ToString]) {
        let lines: Vec<String> = lines.iter().map(ToString::to_string).collect();
        self.applications
            .start("table", command, &[TOPIC])
            .feed(&lines);
    }

    fn stop(&mut self) {
        assert!(self.trio.stop(self.node).success());
    }

    fn start(&mut self) {
        self.trio.start(&[self.node]);
        self.trio.await_in_sync();
    }

    /// Moves leadership back to the affected replica, and reads the topic.
    fn keys(&self) -> Vec<String> {
        let request = m::ElectLeadersRequestData::default()
            .with_topic_partitions(None)
            .with_timeout_ms(10_000);
        self.trio.wait_for("the preferred leader", || {
            self.other_node().call(2, &request).ok()?;
            (self.trio.leader(0) == self.node).then_some(())
        });
        let output = self.applications.start("table", "keys", &[TOPIC]).finish();
        output.lines().map(str::to_owned).collect()
    }

    fn other_node(&self) -> Connection {
        Connection::to(self.trio.addresses()[self.node % 3])
    }

    fn reassign(&self, nodes: &[usize]) {
        let replicas = nodes
            .iter()
            .map(|node| i32::try_from(*node).expect("a small id"));
        let partition =
            alter::ReassignablePartition::default().with_replicas(Some(replicas.collect()));
        let topic = alter::ReassignableTopic::default()
            .with_name(TOPIC.to_owned().into())
            .with_partitions(vec![partition]);
        let request = m::AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
        self.trio.wait_for("the reassignment", || {
            let response = self.other_node().call(0, &request).ok()?;
            (response.responses.first()?.partitions.first()?.error_code == 0).then_some(())
        });
    }

    fn expiring(setting: &Setting) -> Self {
        let table = Self::create(
            setting,
            &[
                ("max.compaction.lag.ms", "500"),
                ("delete.retention.ms", "500"),
            ],
        );
        table.send("write", &["deleted=1", "kept=1"]);
        table.send("begin", &["aborted=1"]);
        table
    }

    /// Deletes a key and aborts the open transaction, and waits until the leader has no trace of either.
    fn delete_and_abort(&self) {
        self.send("commit", &["committed=1"]);
        self.send("write", &["deleted"]);
        self.trio
            .wait_for("the tombstone and the abort marker to expire", || {
                // Each write makes another pass due.
                self.send("write", &["kept=2"]);
                let mut leader =
                    Connection::open(self.trio.addresses()[self.trio.leader(0) - 1]).ok()?;
                let (mut markers, mut tombstones) = (0, 0);
                for batch in leader.read_all(TOPIC, 0, 0).ok()? {
                    let is_control = BatchHeader::read(&batch.bytes)
                        .expect("a batch")
                        .attributes()
                        .is_control();
                    for record in Records::open(&batch.bytes, 1 << 20)
                        .expect("a batch")
                        .iter()
                        .flatten()
                    {
                        markers += u32::from(is_control);
                        tombstones += u32::from(record.value.is_none());
                    }
                }
                // The commit marker stays with its record.
                ((markers, tombstones) == (1, 0)).then_some(())
            });
    }

    fn return_and_verify(mut self) -> String {
        self.start();
        assert_eq!(self.keys(), ["committed", "kept"]);
        self.trio.wait_for("the stale directory to go", || {
            names_ending(&self.data, "-stale").is_empty().then_some(())
        });
        "neither the deleted key nor the aborted record returned".to_owned()
    }
}

fn names_ending(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the directory exists");
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    paths.retain(|path| path.to_string_lossy().ends_with(suffix));
    paths.sort();
    paths
}

pub(crate) fn missing_segments(setting: &Setting) -> String {
    let mut table = Table::create(setting, &[("segment.bytes", "1048576")]);
    let keys: Vec<String> = (0..600).map(|key| format!("{key:03}")).collect();
    let lines: Vec<String> = keys
        .iter()
        .map(|key| format!("{key}={}", "x".repeat(10_000)))
        .collect();
    table.send("write", &lines);
    for (repairs, index) in [(1, 2), (2, 0)] {
        table.stop();
        let segments = names_ending(&table.data.join(format!("{TOPIC}-0")), ".log");
        assert!(segments.len() > 4, "{segments:?}");
        for extension in ["log", "index", "timeindex"] {
            fs::remove_file(segments[index].with_extension(extension)).expect("the file exists");
        }
        table.start();
        assert_eq!(table.keys(), keys);
        table.trio.wait_for("the repair", || {
            (names_ending(&table.data, "-corrupt").len() == repairs).then_some(())
        });
        table.trio.await_in_sync();
        assert_eq!(table.keys(), keys);
    }
    "600 keys without a middle segment, and without the first".to_owned()
}

pub(crate) fn restored(setting: &Setting) -> String {
    let mut table = Table::expiring(setting);
    let copy = table.data.with_file_name("copy");
    table.stop();
    let status = Command::new("cp")
        .arg("-a")
        .args([&table.data, &copy])
        .status();
    assert!(status.expect("cp starts").success());
    table.start();
    table.delete_and_abort();
    table.stop();
    fs::remove_dir_all(&table.data)
        .and_then(|()| fs::rename(&copy, &table.data))
        .expect("the copy can be restored");
    table.return_and_verify()
}

pub(crate) fn reassigned(setting: &Setting) -> String {
    let mut table = Table::expiring(setting);
    let nodes = [table.node, table.node % 3 + 1, (table.node + 1) % 3 + 1];
    table.stop();
    table.reassign(&nodes[1..]);
    table.delete_and_abort();
    table.reassign(&nodes);
    table.return_and_verify()
}

/// Compaction replaces a value with a newer one, which an unclean election then truncates.
pub(crate) fn truncated(setting: &Setting) -> String {
    let configs = [
        ("max.compaction.lag.ms", "500"),
        ("min.insync.replicas", "1"),
        ("unclean.leader.election.enable", "true"),
    ];
    let mut table = Table::create(setting, &configs);
    let (node, other) = (table.node, table.node % 3 + 1);
    let await_isr = |trio: &Trio, isr: &[usize]| {
        trio.wait_for("the ISR", || {
            let mut metadata = trio.metadata()?.partitions;
            let mut found = metadata.remove(&0)?.in_sync;
            found.retain(|id| !isr.contains(&(id.unsigned_abs() as usize)));
            found.is_empty().then_some(())
        });
    };
    table.reassign(&[node, other]);
    await_isr(&table.trio, &[node, other]);
    table.send("write", &["replaced=old", "kept=1"]);
    assert!(table.trio.stop(other).success());
    await_isr(&table.trio, &[node]);
    table.send("write", &["replaced=new"]);
    table.trio.wait_for("the old value to go", || {
        table.send("write", &["later=1"]);
        let mut leader = Connection::open(table.trio.addresses()[node - 1]).ok()?;
        let batches = leader.read_all(TOPIC, 0, 0).ok()?;
        let mut values = batches.iter().flat_map(Batch::values);
        values.all(|value| value != b"old"[..]).then_some(())
    });
    table.stop();
    table.trio.start(&[other]);
    table.trio.wait_for("the unclean election", || {
        let leader = table.trio.metadata()?.partitions.get(&0)?.leader?;
        (leader.unsigned_abs() as usize == other).then_some(())
    });
    table.trio.start(&[node]);
    assert_eq!(table.keys(), ["kept", "replaced"]);
    "the truncated replica has the old value again".to_owned()
}
